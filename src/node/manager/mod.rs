//! A manager: its copy of the store, its share of the log, and what it answers to others.
//!
//! Started by the node when its certificate says manager, stopped when it says worker again. The tasks of
//! a leader are made by [`leader::LeaderTerm`] and nowhere else.

mod addresses;
mod alone;
mod autoscale;
mod certificates;
mod control;
mod controllers;
mod expired;
mod join;
mod leader;
mod machine;
mod maintenance;
mod measure;
mod members;
mod orchestrate;
mod peers;
mod quota;
mod raft;
mod reach;
mod sessions;
mod snapshot;
mod tracker;
mod transfer;
mod unlock;
mod write;

pub use addresses::Addresses;
pub use alone::stand_alone;
pub use controllers::Controllers;
pub use join::{IssuedClient, Issuer, new_node};
pub use machine::{News, StoreFeed, StoreMachine};
pub use measure::ca_certificate;
pub use quota::{StoreFull, Usage};
pub use raft::Member;
pub use unlock::seal_unlock_key;
pub use write::{WriteError, Writer};

use crate::backup::recall;
use crate::certificates::Distribution;
use crate::clock::{Clock, TermClock};
use crate::raft::{LeaderState, RaftError, start as start_log};
use crate::storage::DataKey;
use crate::transport::{CONTROL, DISPATCH, Endpoint, JOIN, Peer, RAFT, SNAPSHOT, ServeGuard, Stream};
use control::Answering;
use leader::{LeaderParts, LeaderTerm};
use raft::RaftHandle;
use sessions::SessionOffer;
use std::net::IpAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use swarm_core::consensus::Stop;
use swarm_core::control::Refusal;
use swarm_core::model::NodeDescription;
use swarm_core::store::{Change, Txn};
use swarm_core::{NodeId, Sensitive, feature};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use wire::{Message, Wire, pb};

/// Log messages on their way out: the log does not wait for more.
const OUTGOING: usize = 4096;
/// A node that opened a session says who it is within this time.
const OPENING: Duration = Duration::from_secs(3);

/// Between a term that ended from inside and the next attempt to lead.
const TERM_PAUSE: Duration = Duration::from_millis(500);

/// What a manager is made of.
pub struct ManagerParts<'a> {
    pub node: NodeId,
    pub log_path: &'a Path,
    /// Lists the nodes that have not rejoined since a restore.
    pub recall_path: std::path::PathBuf,
    pub data_key: &'a DataKey,
    pub sealing_key: Sensitive<[u8; 32]>,
    pub endpoint: Endpoint,
    pub addresses: Addresses,
    pub clock: Clock,
}

/// How a manager's share of the log ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ManagerEnd {
    /// As it was told.
    Stopped,
    /// The group goes on without it: what it has on disk is worth nothing any more.
    Removed,
    /// Disk or log failed; it is still a member, and what is on disk counts.
    Failed(String),
}

/// A running manager. Dropping it does not stop it: see [`Manager::stop`].
pub struct Manager {
    writer: Writer,
    issuer: Arc<Issuer>,
    sealing_key: Sensitive<[u8; 32]>,
    stop: CancellationToken,
    ended: watch::Receiver<Option<ManagerEnd>>,
    threads: TaskTracker,
    _serving: (ServeGuard, [ServeGuard; 5]),
}

type CurrentTerm = Arc<Mutex<Option<LeaderTerm>>>;

impl Manager {
    /// Takes part in the group with the log at `log_path`.
    pub async fn start(parts: ManagerParts<'_>) -> Result<Self, RaftError> {
        Self::start_with(parts, Controllers::new()).await
    }

    pub(crate) async fn start_with(parts: ManagerParts<'_>, controllers: Controllers) -> Result<Self, RaftError> {
        let raft_io = crate::reserved::RAFT_IO.thread().map_err(RaftError::Threads)?;
        let (machine, feed) = StoreMachine::new(parts.clock.clone());
        let (outgoing, to_send) = mpsc::channel(OUTGOING);
        let running = start_log(parts.log_path, parts.data_key, machine, outgoing).await?;
        let stop = CancellationToken::new();
        let log = running.handle.clone();
        let inbox = log.clone();
        let receive = move |peer: Peer, stream: Stream| peers::receive(peer, stream, inbox.clone());
        let raft = parts.endpoint.serve_on(&raft_io, &RAFT, receive).map_err(RaftError::Threads)?;
        let way = peers::Way {
            endpoint: parts.endpoint.clone(),
            addresses: parts.addresses.clone(),
            feed: feed.clone(),
            daemon: tokio::runtime::Handle::current(),
        };
        tokio::spawn(raft_io.spawn(peers::send_all(way, to_send, log.clone(), stop.clone())));
        let recall = recall::run(parts.recall_path, parts.endpoint.clone(), parts.addresses.clone(), feed.clone());
        tokio::spawn(stop.clone().run_until_cancelled_owned(recall));
        let writer = Writer {
            leader_lost: Default::default(),
            raft: RaftHandle::new(log.clone()),
            feed,
            endpoint: parts.endpoint.clone(),
            managers: parts.addresses.managers.clone(),
        };
        let (ended, ended_seen) = watch::channel(None);
        tokio::spawn(async move {
            let end = match running.ended.await {
                Ok(Ok(())) => ManagerEnd::Stopped,
                Ok(Err(RaftError::Stopped(Stop::Removed))) => ManagerEnd::Removed,
                Ok(Err(error)) => ManagerEnd::Failed(crate::error::chain(&error)),
                Err(error) => ManagerEnd::Failed(error.to_string()),
            };
            ended.send_replace(Some(end));
        });
        let issuer = Arc::new(Issuer::new(&parts.sealing_key, parts.clock.clone()));
        let answering = Answering {
            node: parts.node,
            writer: writer.clone(),
            addresses: parts.addresses.clone(),
            issuer: issuer.clone(),
            sealing_key: parts.sealing_key.clone(),
            clock: parts.clock.clone(),
        };
        let term = CurrentTerm::default();
        // Each term begins with a clock of its own.
        let clock = TermClock::begin(parts.clock, writer.feed.time(), &writer.feed.view());
        let threads = TaskTracker::new();
        let leader_parts = LeaderParts {
            endpoint: parts.endpoint.clone(),
            writer: writer.clone(),
            addresses: parts.addresses,
            clock,
            certificates: Distribution::default(),
            controllers,
            maintenance_report: watch::Sender::default(),
            threads: threads.clone(),
        };
        tokio::spawn(lead(leader_parts, term.clone(), stop.clone()));
        let serving = (raft, serve(&parts.endpoint, answering, term, log));
        Ok(Self { writer, issuer, sealing_key: parts.sealing_key, stop, ended: ended_seen, threads, _serving: serving })
    }

    /// Reads and writes of the store.
    pub fn writer(&self) -> &Writer {
        &self.writer
    }

    /// Makes certificates.
    pub fn issuer(&self) -> &Arc<Issuer> {
        &self.issuer
    }

    /// Opens the CA's key in the store; a backup needs it.
    pub(crate) fn sealing_key(&self) -> &Sensitive<[u8; 32]> {
        &self.sealing_key
    }

    /// How the manager ended; `None` while it runs.
    pub fn ended(&self) -> watch::Receiver<Option<ManagerEnd>> {
        self.ended.clone()
    }

    /// Waits until the others know that this member left the group, `within` a time.
    pub async fn wait_removed(&self, within: Duration) {
        let mut ended = self.ended.clone();
        // Whoever waits too long leaves anyway: the removal is committed.
        let _ = timeout(within, ended.wait_for(Option::is_some)).await;
    }

    /// Hands leadership over if it has it, and closes the log.
    pub async fn stop(self) {
        let voters = self.writer.raft.members().await.iter().filter(|member| member.voter).count();
        if self.writer.raft.leader().is_some_and(|(_, own)| own)
            && voters > 1
            && let Err(error) = self.writer.raft.log().transfer_leader(None).await
        {
            tracing::debug!(%error, "failed to transfer leadership");
        }
        self.stop.cancel();
        self.writer.raft.log().shutdown().await;
        let mut ended = self.ended.clone();
        // An error means that it has ended.
        let _ = ended.wait_for(Option::is_some).await;
        self.threads.close();
        self.threads.wait().await;
    }
}

fn serve(endpoint: &Endpoint, answering: Answering, term: CurrentTerm, log: raft::LogHandle) -> [ServeGuard; 5] {
    let control = answering.clone();
    let joining = answering.clone();
    let Answering { writer, addresses, clock, .. } = answering.clone();
    [
        tracker::serve(endpoint, writer, addresses, clock),
        endpoint.serve(&SNAPSHOT, move |peer: Peer, stream: Stream| transfer::receive(peer, stream, log.clone())),
        endpoint.serve_calls(&CONTROL, move |peer, request| {
            let control = control.clone();
            async move { control.control(peer, request).await }
        }),
        endpoint.serve_calls(&JOIN, move |peer, request| {
            let joining = joining.clone();
            async move { joining.join(peer, request).await }
        }),
        endpoint
            .serve_on_network(&DISPATCH, move |peer, stream| session(answering.clone(), term.clone(), peer, stream)),
    ]
}

/// Begins and ends leader terms as the log says.
async fn lead(parts: LeaderParts, current: CurrentTerm, stop: CancellationToken) {
    let mut leadership = parts.writer.raft.leadership();
    let set = |term: Option<LeaderTerm>| *current.lock().unwrap_or_else(PoisonError::into_inner) = term;
    let mut last_leader = None;
    loop {
        let state = *leadership.borrow_and_update();
        let (term, view) = (state.term, || parts.writer.feed.view());
        let lost = parts.writer.leader_lost.borrow().unwrap_or_else(std::time::SystemTime::now);
        parts.writer.leader_lost.send_replace(state.leader.is_none().then_some(lost));
        match (std::mem::replace(&mut last_leader, state.leader), state.leader) {
            (Some(old), None) => {
                tracing::warn!(node = view().node_name(old), term, "lost the leader; no changes until one is elected");
            }
            (old, Some(new)) if old != Some(new) => {
                tracing::info!(node = view().node_name(new), term, "a leader was elected");
            }
            _ => {}
        }
        // The agent of this node finds the new leader without waiting for the old one.
        if let Some(leader) = state.leader
            && let Some(address) = parts.addresses.of(&parts.writer.feed.view(), leader)
        {
            parts.addresses.managers.set_leader(leader, address);
        }
        let same =
            |now: &LeaderState| (now.is_leader, now.term, now.leader) == (state.is_leader, state.term, state.leader);
        let over = if state.is_leader {
            tracing::info!(term = state.term, "this manager is now the leader");
            let feed = &parts.writer.feed;
            let clock = TermClock::begin(parts.clock.host().clone(), feed.time(), &feed.view());
            let term = LeaderTerm::begin(
                state.term,
                LeaderParts { clock, certificates: Distribution::default(), ..parts.clone() },
            );
            let over = term.ended();
            set(Some(term));
            over
        } else {
            set(None);
            CancellationToken::new()
        };
        tokio::select! {
            () = stop.cancelled() => break,
            // A leader task that ended leaves a leader that does not lead: the term begins anew.
            () = over.cancelled() => {
                set(None);
                tokio::time::sleep(TERM_PAUSE).await;
            }
            changed = async { leadership.wait_for(|now| !same(now)).await.map(drop) } => if changed.is_err() { break },
        }
    }
    set(None);
}

/// A node opens a session: taken in by the leader, sent on by the others.
async fn session(answering: Answering, current: CurrentTerm, peer: Peer, mut stream: Stream) {
    let Some(identity) = peer.identity else { return };
    let opening = match timeout(OPENING, stream.receive()).await {
        Ok(Ok(Some(frame))) => opening(&frame),
        Ok(Ok(None) | Err(_)) | Err(_) => return,
    };
    let Ok((description, addr, open)) = opening else {
        tracing::warn!(
            node = %identity.node,
            "cannot decode the node's description (it may run a newer version of swarm)"
        );
        return;
    };
    if answering.leads()
        && let Err(refusal) = feature::admit_session(&answering.writer.feed.view(), &description)
    {
        record_refused(&answering, identity.node, description, &refusal).await;
        let kind = pb::control::FailureKind::Denied as i32;
        return refuse(stream, pb::control::Failure { kind, message: refusal.to_string(), leader: None }).await;
    }
    let offer = Box::new(SessionOffer {
        node: identity.node,
        addr: addr.unwrap_or(peer.address.ip().to_canonical()),
        description,
        certificates: open.certificates,
        held: open.held,
        stream,
    });
    let rejected = {
        let term = current.lock().unwrap_or_else(PoisonError::into_inner);
        match term.as_ref() {
            Some(term) => term.offer(offer).err(),
            None => Some(offer),
        }
    };
    let Some(offer) = rejected else { return };
    let wire::pb::control::reply::Reply::Failure(failure) = answering.not_leader() else { return };
    refuse(offer.stream, failure).await;
}

async fn refuse(mut stream: Stream, failure: pb::control::Failure) {
    let message = pb::dispatch::ToNode { message: Some(pb::dispatch::to_node::Message::Failure(failure)) };
    if stream.send(message.encode_to_vec()).await.is_ok() {
        stream.finish();
    }
}

/// Stores the description of a node that gets no session. Its feature level decides when a pause ends, and lets the status
/// name a node that is too old.
async fn record_refused(answering: &Answering, node: NodeId, description: NodeDescription, refusal: &Refusal) {
    let view = answering.writer.feed.view();
    if view.node(node).is_none_or(|stored| stored.description.as_ref() == Some(&description)) {
        return;
    }
    tracing::warn!(node = description.hostname, reason = %refusal, "refused a session");
    let changes = vec![Change::NodeDescription { node, description }];
    // The node asks again within seconds, which repeats a write that failed.
    if let Err(error) = answering.writer.propose(&Txn { wall: answering.clock.wall(), changes, ..Txn::default() }).await
    {
        tracing::debug!(%error, "failed to store the node's description");
    }
}

type Opening = (NodeDescription, Option<IpAddr>, pb::dispatch::Open);

fn opening(frame: &[u8]) -> Result<Opening, wire::WireError> {
    let message = pb::dispatch::FromNode::decode(frame)?;
    let Some(pb::dispatch::from_node::Message::Open(mut open)) = message.message else {
        return Err(wire::WireError::Missing("FromNode.open"));
    };
    let description = open.description.take().ok_or(wire::WireError::Missing("Open.description"))?;
    let addr = match open.addr.as_str() {
        "" => None,
        text => Some(IpAddr::from_wire(text.to_owned())?),
    };
    Ok((NodeDescription::from_wire(description)?, addr, open))
}
