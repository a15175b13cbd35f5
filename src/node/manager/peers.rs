//! Log messages between managers: one stream to each, a short queue before it. What does not fit or does
//! not arrive is dropped and said so; the log sends it again.

use super::addresses::Addresses;
use super::machine::StoreFeed;
use super::raft::LogHandle;
use super::transfer::{self};
use crate::raft::Outgoing;
use crate::transport::{Endpoint, Expect, Peer, RAFT, Stream};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;
use swarm_core::NodeId;
use swarm_core::consensus::as_question;
use swarm_core::model::NodeRole;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use wire::{Message, pb};

/// Messages waiting for one peer: two or three rounds of appends in flight.
const QUEUE: usize = 256;
/// To reach a peer.
const DIAL: Duration = Duration::from_secs(2);
/// Before a peer that could not be reached is dialled again.
const PAUSE: Duration = Duration::from_millis(250);

/// Sends what comes out of the log to whom it is for, until `stop`.
pub async fn send_all(way: Way, mut outgoing: mpsc::Receiver<Outgoing>, log: LogHandle, stop: CancellationToken) {
    let mut peers: BTreeMap<NodeId, mpsc::Sender<Outgoing>> = BTreeMap::new();
    while let Some(Some(message)) = stop.run_until_cancelled(outgoing.recv()).await {
        let queue = peers.entry(message.to).or_insert_with(|| {
            let (queue, waiting) = mpsc::channel(QUEUE);
            let sender = Sender { way: way.clone(), log: log.clone(), failures: 0 };
            tokio::spawn(sender.run(message.to, waiting, stop.clone()));
            queue
        });
        if let Err(full) = queue.try_send(message) {
            lost(&log, &full.into_inner());
        }
    }
}

/// How peers are reached.
#[derive(Clone)]
pub struct Way {
    pub endpoint: Endpoint,
    pub addresses: Addresses,
    pub feed: StoreFeed,
    /// Sends snapshots, which would delay messages on their reserved thread.
    pub daemon: tokio::runtime::Handle,
}

struct Sender {
    way: Way,
    log: LogHandle,
    /// Of dialling, so far: each time another address is tried.
    failures: usize,
}

impl Sender {
    async fn run(mut self, node: NodeId, mut waiting: mpsc::Receiver<Outgoing>, stop: CancellationToken) {
        let mut stream: Option<Stream> = None;
        // At most one; it is aborted when this task ends.
        let mut transfers = JoinSet::new();
        while let Some(Some(message)) = stop.run_until_cancelled(waiting.recv()).await {
            if message.snapshot {
                while transfers.try_join_next().is_some() {}
                // Raft repeats a snapshot that takes long. The transfer in progress reports for both.
                if transfers.is_empty() {
                    transfers.spawn_on(self.transfer(node, message), &self.way.daemon);
                }
                continue;
            }
            match stop.run_until_cancelled(self.send(node, &message, &mut stream)).await {
                None => return,
                Some(Ok(())) => {}
                Some(Err(reason)) => {
                    tracing::debug!(%node, reason, "failed to send a Raft message");
                    stream = None;
                    lost(&self.log, &message);
                    // What waited meanwhile is old by now.
                    while let Ok(old) = waiting.try_recv() {
                        lost(&self.log, &old);
                    }
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }

    /// The address to try now; it changes with each failure to dial.
    fn address(&self, node: NodeId) -> Option<SocketAddr> {
        let all = self.way.addresses.all_of(&self.way.feed.view(), node);
        all.get(self.failures.checked_rem(all.len())?).copied()
    }

    /// Sends a snapshot and reports the result to Raft.
    fn transfer(&self, node: NodeId, message: Outgoing) -> impl Future<Output = ()> + use<> {
        let (endpoint, log, address) = (self.way.endpoint.clone(), self.log.clone(), self.address(node));
        async move {
            let Some(address) = address else { return lost(&log, &message) };
            let Err(error) = transfer::send(&endpoint, node, address, message.bytes.clone()).await else {
                return log.report_snapshot(message.raft_id, true);
            };
            tracing::warn!(%node, %error, "failed to send a snapshot");
            tokio::time::sleep(PAUSE).await;
            lost(&log, &message);
        }
    }

    async fn send(&mut self, node: NodeId, message: &Outgoing, stream: &mut Option<Stream>) -> Result<(), String> {
        if stream.is_none() {
            let address = self.address(node).ok_or("the node's address is unknown")?;
            let opened = self.way.endpoint.open(address, Expect::Node(node), &RAFT, DIAL).await;
            *stream = Some(match opened {
                Ok((_, stream)) => stream,
                Err(error) => {
                    self.failures = self.failures.wrapping_add(1);
                    return Err(error.to_string());
                }
            });
        }
        let Some(open) = stream.as_mut() else { return Err("cannot open a stream".to_owned()) };
        let envelope = pb::raft::Envelope { message: message.bytes.clone() };
        open.send(envelope.encode_to_vec()).await.map_err(|error| error.to_string())
    }
}

fn lost(log: &LogHandle, message: &Outgoing) {
    log.report_unreachable(message.raft_id);
    if message.snapshot {
        log.report_snapshot(message.raft_id, false);
    }
}

/// Serves the messages of one peer: who it is was proven by its certificate. Of a former manager's nothing counts but
/// that it speaks: a majority of those who were given up would go on as a cluster of their own until they are told.
pub async fn receive(peer: Peer, mut stream: Stream, log: LogHandle) {
    let Some(identity) = peer.identity.filter(|identity| identity.role == NodeRole::Manager) else { return };
    loop {
        let frame = match stream.receive().await {
            Ok(Some(frame)) => frame,
            Ok(None) => return,
            Err(error) => {
                tracing::debug!(%error, "Raft message stream ended");
                return;
            }
        };
        match pb::raft::Envelope::decode(frame) {
            Ok(envelope) if peer.former => {
                if let Some(question) = as_question(&envelope.message) {
                    log.step(identity.node, question);
                }
            }
            Ok(envelope) => log.step(identity.node, envelope.message),
            Err(error) => {
                tracing::warn!(%error, "cannot decode a Raft message");
                return;
            }
        }
    }
}
