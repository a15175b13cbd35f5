//! The rejoin protocol, by which a restored manager asks the surviving nodes what they run and gives them its address.
//!
//! A node obeys only a manager's certificate, and only while it has no session with a leader. So a backup that is
//! restored beside the running cluster cannot take its nodes away.

use crate::agent::Records;
use crate::manager::Addresses;
use crate::transport::{CONTROL, Endpoint, Expect, Peer, REJOIN, ServeGuard, Stream, TransportError};
use backup::RestoreError;
use futures_util::{StreamExt as _, stream};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::NodeId;
use swarm_core::model::{NodeRole, Task};
use swarm_core::restore::Survivor;
use swarm_core::store::View;
use tokio::sync::watch;
use tokio::time::timeout;
use wire::{Message, Wire, WireError, decode_addresses, encode_addresses, pb};

/// For a node's first answer, dialling included.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// For all task records of a node, and their total size.
const RECORDS_TIMEOUT: Duration = Duration::from_secs(30);
const RECORDS_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Nodes that are called at the same time.
pub(super) const CALLS_MAX: usize = 256;

/// Why a node's answer is missing.
#[derive(Debug, thiserror::Error)]
pub(super) enum CallError {
    #[error(transparent)]
    Transport(#[from] TransportError),
    #[error(transparent)]
    Wire(#[from] WireError),
    #[error("its task records exceeded the time or size limit")]
    Limit,
}

/// The node's side of the protocol.
#[derive(Clone)]
pub struct Responder {
    pub hostname: String,
    /// Whether the agent has a session.
    pub connected: watch::Receiver<bool>,
    pub addresses: Addresses,
    pub records: Records,
}

impl Responder {
    /// Answers while the guard lives.
    pub fn serve(self, endpoint: &Endpoint) -> ServeGuard {
        endpoint.serve(&REJOIN, move |peer: Peer, stream: Stream| {
            let responder = self.clone();
            async move {
                if responder.respond(peer, stream).await.is_none() {
                    tracing::warn!(peer = %peer.address, "a rejoin request was rejected or interrupted");
                }
            }
        })
    }

    async fn respond(self, peer: Peer, mut stream: Stream) -> Option<()> {
        // Checked here, since the transport admits as managers only those that this node already knows.
        let manager = peer.identity.filter(|identity| identity.role == NodeRole::Manager)?.node;
        let request = timeout(ANSWER_TIMEOUT, stream.receive()).await.ok()?.ok()??;
        let request = pb::backup::RejoinRequest::decode(request).ok()?;
        let has_leader = *self.connected.borrow();
        let mut tasks = Vec::new();
        match request.manager_addr.as_str() {
            _ if has_leader => {}
            "" => {
                let records = self.records.clone();
                tasks = tokio::task::spawn_blocking(move || records.tasks()).await.ok()?.ok()?;
            }
            address => {
                let address = address.parse().ok()?;
                tracing::info!(%manager, %address, "the cluster was restored from a backup; rejoining its manager");
                self.addresses.managers.replace([(manager, address)]);
                self.addresses.managers.set_leader(manager, address);
            }
        }
        let gossip = self.addresses.gossip.borrow().clone();
        let alive = gossip.members.iter().filter(|(_, member)| member.alive);
        let peers = encode_addresses(&alive.map(|(node, member)| (*node, member.control)).collect());
        stream
            .send(pb::backup::RejoinReply { has_leader, hostname: self.hostname, peers }.encode_to_vec())
            .await
            .ok()?;
        for task in tasks {
            stream.send(task.to_wire().encode_to_vec()).await.ok()?;
        }
        stream.finish();
        Some(())
    }
}

/// Sends one request; with `manager`, the address that the node is to turn to.
pub(super) async fn call(
    endpoint: &Endpoint,
    (node, address): (NodeId, SocketAddr),
    manager: Option<SocketAddr>,
) -> Result<(pb::backup::RejoinReply, Stream), CallError> {
    let request = pb::backup::RejoinRequest { manager_addr: manager.map(|at| at.to_string()).unwrap_or_default() };
    let (mut stream, reply) =
        endpoint.open_answered(address, Expect::Node(node), &REJOIN, request.encode_to_vec(), ANSWER_TIMEOUT).await?;
    stream.finish();
    Ok((pb::backup::RejoinReply::decode(reply).map_err(WireError::from)?, stream))
}

/// Asks every node in `addresses` what it runs, and then the nodes that those know of. Changes nothing on any node.
/// `addresses` is updated with what was learned. Fails if the backed-up cluster, or one of its managers, still runs.
pub async fn survey(
    endpoint: &Endpoint,
    backup: &View,
    addresses: &mut BTreeMap<NodeId, SocketAddr>,
) -> Result<Vec<Survivor>, RestoreError> {
    let mut survivors: Vec<Survivor> = Vec::new();
    let mut round = addresses.clone();
    for _ in 0..2 {
        let calls = stream::iter(std::mem::take(&mut round)).map(|target| ask(endpoint, backup, target));
        let answers: Vec<_> = calls.buffer_unordered(CALLS_MAX).collect().await;
        for answer in answers {
            let Some(Answer { survivor, address, peers }) = answer? else { continue };
            addresses.insert(survivor.node, address);
            survivors.push(survivor);
            round.extend(peers);
        }
        round.retain(|node, at| addresses.get(node) != Some(at) && survivors.iter().all(|one| one.node != *node));
    }
    Ok(survivors)
}

struct Answer {
    survivor: Survivor,
    address: SocketAddr,
    peers: BTreeMap<NodeId, SocketAddr>,
}

/// `None`: the node does not answer.
async fn ask(endpoint: &Endpoint, backup: &View, target: (NodeId, SocketAddr)) -> Result<Option<Answer>, RestoreError> {
    let (node, address) = target;
    let (is_manager, called) = tokio::join!(runs_a_manager(endpoint, target), call(endpoint, target, None));
    if called.as_ref().is_ok_and(|(reply, _)| reply.has_leader) {
        return Err(RestoreError::ClusterRunning { name: backup.node_name(node) });
    }
    if is_manager {
        return Err(RestoreError::ManagerRunning { name: backup.node_name(node) });
    }
    let answer = async {
        let (reply, stream) = called?;
        let tasks = timeout(RECORDS_TIMEOUT, read_tasks(stream)).await.map_err(|_| CallError::Limit)??;
        let survivor = Survivor { node, hostname: reply.hostname, tasks };
        Ok::<_, CallError>(Answer { survivor, address, peers: decode_addresses(reply.peers)? })
    };
    Ok(answer
        .await
        .inspect_err(|error| tracing::info!(%node, %address, %error, "node did not respond to the rejoin request"))
        .ok())
}

/// Managers of every version answer this, with or without a quorum.
async fn runs_a_manager(endpoint: &Endpoint, (node, address): (NodeId, SocketAddr)) -> bool {
    let query = pb::control::Request { request: Some(pb::control::request::Request::Leader(Default::default())) };
    endpoint.call(address, Expect::Node(node), &CONTROL, query.encode_to_vec(), ANSWER_TIMEOUT).await.is_ok()
}

async fn read_tasks(mut stream: Stream) -> Result<Vec<Arc<Task>>, CallError> {
    let (mut tasks, mut bytes) = (Vec::new(), 0);
    while let Some(frame) = stream.receive().await? {
        bytes += frame.len();
        if bytes > RECORDS_BYTES_MAX {
            return Err(CallError::Limit);
        }
        tasks.push(Arc::new(Task::from_wire(pb::objects::Task::decode(frame).map_err(WireError::from)?)?));
    }
    Ok(tasks)
}
