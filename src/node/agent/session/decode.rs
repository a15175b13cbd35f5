//! Reads and decodes the leader's messages of one session.

use super::{ClusterInfo, FromSession};
use crate::transport::FrameReceiver;
use std::net::SocketAddr;
use swarm_core::autoscale::Sampling;
use swarm_core::dispatch::Assignments;
use swarm_core::fabric::FabricState;
use swarm_core::model::NodeRole;
use swarm_core::{NodeId, WallTime};
use tokio::sync::mpsc;
use wire::{Message, Wire, WireError, pb};

/// What a manager said.
pub(super) enum Heard {
    Message(FromSession),
    /// In answer to the heartbeat of this number.
    Lease(u64),
    /// A heartbeat is to be sent now.
    Challenge,
    RestartAck,
    Maintenance(Option<swarm_core::maintenance::Instruction>),
    /// The network state with this index is to be acknowledged.
    ConfirmNetwork(u64),
    Certificates(pb::dispatch::Certificates),
    /// A heartbeat was acknowledged at this time by the leader's clock.
    LeaderTime(WallTime),
    /// Another daemon, at this address, holds the node's session.
    Duplicate(SocketAddr),
}

impl Heard {
    /// Whether it is a lease, or assigns a task that needs one.
    pub fn concerns_lease(&self) -> bool {
        matches!(self, Self::Lease(_))
            || matches!(self, Self::Message(FromSession::Assigned(work)) if work.tasks.iter().any(|it| it.spec.lease().is_some()))
    }
}

/// `held`: the network state whose digests opened the session.
pub(super) async fn read(
    mut receiver: FrameReceiver,
    mut held: FabricState,
    incoming: mpsc::Sender<Result<Option<Heard>, String>>,
) {
    let mut parts = None;
    loop {
        let message = match receiver.receive().await {
            Ok(Some(frame)) => understand(&frame, &mut parts, &mut held),
            Ok(None) => return,
            Err(error) => Err(error.to_string()),
        };
        let last = message.is_err();
        if incoming.send(message).await.is_err() || last {
            return;
        }
    }
}

/// A message of the manager; `None` for a mere sign of life, and for a part whose rest (gathered in `parts`) is
/// still to come.
fn understand(
    frame: &[u8],
    parts: &mut Option<pb::dispatch::Assignments>,
    held: &mut FabricState,
) -> Result<Option<Heard>, String> {
    use pb::dispatch::to_node::Message as To;
    let wrong = |error: WireError| {
        format!("cannot decode the manager's message (it may run a newer version of swarm): {error}")
    };
    let message = pb::dispatch::ToNode::decode(frame).map_err(|error| wrong(error.into()))?;
    let message = match message.message {
        Some(To::Assignments(part)) => {
            let more = part.more;
            let whole = match parts.take() {
                Some(gathered) => join(gathered, part)?,
                None => part,
            };
            if more {
                *parts = Some(whole);
                return Ok(None);
            }
            let (omitted, held) = (whole.omitted, std::mem::take(held));
            let mut assignments = Assignments::from_wire(whole).map_err(wrong)?;
            if let Some((state, omitted)) = assignments.fabric.as_mut().zip(omitted) {
                crate::resume::restore(state, omitted, &held);
            }
            Some(FromSession::Assigned(Box::new(assignments)))
        }
        Some(To::StatusesAck(ack)) => Some(FromSession::Acked(ack.sequence)),
        Some(To::Cluster(info)) => Some(FromSession::Cluster(cluster_info(info).map_err(wrong)?)),
        Some(To::Sampling(sampling)) => Some(FromSession::Sampling(Sampling::from_wire(sampling).map_err(wrong)?)),
        Some(To::Failure(failure)) => return Err(failure.message),
        Some(To::Lease(lease)) => return Ok(Some(Heard::Lease(lease.sequence))),
        Some(To::Certificates(changes)) => return Ok(Some(Heard::Certificates(changes))),
        Some(To::ConfirmNetwork(index)) => return Ok(Some(Heard::ConfirmNetwork(index))),
        Some(To::Removed(removed)) => {
            let tasks = removed.tasks.into_iter().map(Wire::from_wire).collect::<Result<_, _>>().map_err(wrong)?;
            Some(FromSession::TasksRemoved { tasks, confirmed: removed.confirmed })
        }
        Some(To::Removing(it)) => Some(FromSession::Removing(Wire::from_wire(it.tasks).map_err(wrong)?)),
        Some(To::Challenge(_)) => return Ok(Some(Heard::Challenge)),
        Some(To::RestartAck(_)) => return Ok(Some(Heard::RestartAck)),
        Some(To::Maintenance(wanted)) => {
            return Ok(Some(Heard::Maintenance(Wire::from_wire(wanted.instruction).map_err(wrong)?)));
        }
        Some(To::Duplicate(duplicate)) => {
            return Ok(Some(Heard::Duplicate(SocketAddr::from_wire(duplicate.original).map_err(wrong)?)));
        }
        Some(To::HeartbeatAck(ack)) if ack.wall != 0 => return Ok(Some(Heard::LeaderTime(WallTime(ack.wall)))),
        Some(To::HeartbeatAck(_) | To::Opened(_)) | None => None,
    };
    Ok(message.map(Heard::Message))
}

/// Assignments of a node in all: a thousand tasks of 4 KiB are 4 MiB.
const ASSIGNMENTS_BYTES_MAX: usize = 256 * 1024 * 1024;

fn join(
    mut gathered: pb::dispatch::Assignments,
    part: pb::dispatch::Assignments,
) -> Result<pb::dispatch::Assignments, String> {
    gathered.tasks.extend(part.tasks);
    gathered.secrets.extend(part.secrets);
    gathered.configs.extend(part.configs);
    if gathered.encoded_len() > ASSIGNMENTS_BYTES_MAX {
        return Err(format!("the manager's assignments exceed the limit of {ASSIGNMENTS_BYTES_MAX} bytes"));
    }
    Ok(gathered)
}

fn cluster_info(info: pb::dispatch::ClusterInfo) -> Result<ClusterInfo, WireError> {
    let address = |m: pb::trust::ManagerAddress| Ok((NodeId::from_wire(m.node)?, SocketAddr::from_wire(m.addr)?));
    Ok(ClusterInfo {
        public: crate::managers::public_addresses(&info.managers)?,
        names: info.managers.iter().flat_map(|manager| manager.names.clone()).collect(),
        managers: info.managers.into_iter().map(address).collect::<Result<_, WireError>>()?,
        gossip_keys: Vec::from_wire(info.gossip_keys)?,
        role: NodeRole::from_wire(info.role)?,
        authorities: info.authorities,
        image_policy: Option::from_wire(info.image_policy)?.unwrap_or_default(),
    })
}
