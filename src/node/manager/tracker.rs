//! Serves `swarm-image-tracker/1`: the leader feeds nodes' reports and queries to the [`Tracker`] of its term, and other
//! managers redirect to the leader. Reports and claims last as long as the stream that made them.

use super::addresses::Addresses;
use super::write::Writer;
use crate::clock::Clock;
use crate::transport::{Endpoint, FrameReceiver, FrameSender, IMAGE_TRACKER, Peer, ServeGuard, Stream};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use swarm_core::NodeId;
use swarm_core::distribution::{Answer, Query, Tracker};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use wire::pb::images::{self as pb, from_tracker::Message as Reply, to_tracker::Message as Request};
use wire::{Message, Wire};

/// For the first request of a stream, and for a node to read a reply.
const IO_TIMEOUT: Duration = Duration::from_secs(10);
/// A waiting query is decided again at least this often, and its node hears that the leader is alive.
const WAIT_PERIOD: Duration = Duration::from_secs(1);
/// Each waiting query adds this to the pause of all, which bounds the work for any number of nodes.
const PAUSE_PER_WAITER: Duration = Duration::from_millis(2);

#[derive(Clone)]
struct Server {
    writer: Writer,
    addresses: Addresses,
    clock: Clock,
    /// It lives as long as a stream of its term does.
    current: Arc<Mutex<Weak<Term>>>,
}

struct Term {
    number: u64,
    state: Mutex<State>,
    /// Wakes the waiting queries.
    changed: watch::Sender<()>,
}

struct State {
    tracker: Tracker,
    /// The ticket of the stream on which each node has reported last.
    reporters: BTreeMap<NodeId, u64>,
}

/// One stream. Dropping it withdraws its report and its claims.
struct Session {
    server: Server,
    term: Arc<Term>,
    node: NodeId,
    ticket: u64,
    sender: FrameSender,
}

pub(super) fn serve(endpoint: &Endpoint, writer: Writer, addresses: Addresses, clock: Clock) -> ServeGuard {
    let server = Server { writer, addresses, clock, current: Arc::default() };
    endpoint.serve(&IMAGE_TRACKER, move |peer: Peer, stream: Stream| server.clone().accept(peer, stream))
}

async fn receive(receiver: &mut FrameReceiver) -> Option<Request> {
    pb::ToTracker::decode(receiver.receive().await.ok()??).ok()?.message
}

async fn send(sender: &mut FrameSender, reply: Reply) -> Option<()> {
    timeout(IO_TIMEOUT, sender.send(pb::FromTracker { message: Some(reply) }.encode_to_vec())).await.ok()?.ok()
}

impl Server {
    async fn accept(self, peer: Peer, stream: Stream) {
        let (mut sender, mut receiver) = stream.split();
        let (Some(identity), Ok(Some(first))) = (peer.identity, timeout(IO_TIMEOUT, receive(&mut receiver)).await)
        else {
            return;
        };
        let mut leadership = self.writer.raft.leadership();
        let state = *leadership.borrow_and_update();
        if !state.is_leader {
            let address = state.leader.and_then(|leader| self.addresses.of(&self.writer.feed.view(), leader));
            send(
                &mut sender,
                Reply::Redirect(pb::Redirect { leader: state.leader.to_wire(), address: address.to_wire() }),
            )
            .await;
            return sender.finish();
        }
        let term = self.term(state.term);
        let mut session = Session { server: self, term, node: identity.node, ticket: rand::random(), sender };
        let converse = async {
            let mut request = Some(first);
            while let Some(next) = request
                && session.handle(next).await.is_some()
            {
                request = receive(&mut receiver).await;
            }
        };
        tokio::select! {
            () = converse => {}
            _ = leadership.wait_for(|now| !now.is_leader || now.term != state.term) => {}
        }
    }

    fn term(&self, number: u64) -> Arc<Term> {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        current.upgrade().filter(|term| term.number == number).unwrap_or_else(|| {
            let state = State { tracker: Tracker::new(self.clock.mono()), reporters: BTreeMap::new() };
            let term = Arc::new(Term { number, state: Mutex::new(state), changed: watch::Sender::new(()) });
            *current = Arc::downgrade(&term);
            term
        })
    }
}

impl Session {
    fn state(&self) -> MutexGuard<'_, State> {
        self.term.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// `None` ends the stream.
    async fn handle(&mut self, request: Request) -> Option<()> {
        let now = self.server.clock.mono();
        let reply = match request {
            Request::Report(report) => {
                let images = Wire::from_wire(report.images).ok()?;
                let mut state = self.state();
                state.reporters.insert(self.node, self.ticket);
                state.tracker.report(self.node, images);
                self.term.changed.send_replace(());
                Reply::Reported(pb::Empty {})
            }
            Request::Query(query) => self.query(&Query::from_wire(query).ok()?).await?,
            Request::Progress(_) => {
                self.state().tracker.progress(now, self.ticket);
                return Some(());
            }
            Request::Done(_) => {
                self.state().tracker.finish(now, self.ticket, true);
                return None;
            }
            Request::Verify(verify) => {
                let grant =
                    self.state().tracker.grant(verify.ticket, NodeId::from_wire(verify.requester).ok()?, self.node);
                let denied = || Reply::Unavailable("the leader has not granted this download".to_owned());
                grant.map_or_else(denied, |grant| Reply::Grant(grant.to_wire()))
            }
        };
        send(&mut self.sender, reply).await
    }

    async fn query(&mut self, query: &Query) -> Option<Reply> {
        let (mut changed, mut last_sent) = (self.term.changed.subscribe(), None::<Instant>);
        loop {
            let (now, view) = (self.server.clock.mono(), self.server.writer.feed.view());
            let answer = self.state().tracker.query(now, &view, self.ticket, self.node, query);
            let reason = match answer {
                Answer::Peer(source) => {
                    let address = self.server.addresses.of(&view, source.node).to_wire();
                    return Some(Reply::Peer(pb::Peer {
                        source: Some(source.to_wire()),
                        address,
                        ticket: self.ticket,
                    }));
                }
                Answer::Registry(note) => return Some(Reply::Registry(note)),
                Answer::Unavailable(reason) => return Some(Reply::Unavailable(reason)),
                Answer::Wait(reason) => reason,
            };
            if last_sent.is_none_or(|at| at.elapsed() >= WAIT_PERIOD) {
                send(&mut self.sender, Reply::Wait(reason)).await?;
                last_sent = Some(Instant::now());
            }
            let waiters = u32::try_from(self.term.changed.receiver_count()).unwrap_or(u32::MAX);
            let pause = sleep((PAUSE_PER_WAITER * waiters).min(WAIT_PERIOD * 3));
            // A timeout is as good as a change: claims expire with time.
            let _ = tokio::join!(pause, timeout(WAIT_PERIOD, changed.changed()));
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let mut state = self.state();
        state.tracker.finish(self.server.clock.mono(), self.ticket, false);
        if state.reporters.get(&self.node) == Some(&self.ticket) {
            state.reporters.remove(&self.node);
            state.tracker.forget(self.node);
        }
        self.term.changed.send_replace(());
    }
}
