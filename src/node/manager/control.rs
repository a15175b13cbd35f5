//! What managers answer: writes for other managers, certificates, joining the group, leaving.

use super::addresses::Addresses;
use super::join::{self, Issuer};
use super::raft::ProposeError;
use super::write::{WriteError, Writer};
use crate::clock::Clock;
use crate::transport::Peer;
use bytes::Bytes;
use pki::{PeerIdentity, random_bytes};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::control::Refusal;
use swarm_core::model::{NetworkWish, NodeRole};
use swarm_core::store::{Change, Conflict, ObjectRef, Precondition, Txn, View};
use swarm_core::trust::begin_gossip_rotation;
use swarm_core::{NodeId, Sensitive, TaskId, audit_log, control};
use wire::pb::control::{FailureKind, reply::Reply, request::Request};
use wire::{Message, Wire, pb};

/// Longest wait for the allocator to give a container its addresses: less than whoever asks waits.
const ADDRESSES_WAIT: Duration = Duration::from_secs(3);
/// Enough for several lost packets.
const DIAL_BACK_TIMEOUT: Duration = Duration::from_secs(2);

/// What answering needs.
#[derive(Clone)]
pub struct Answering {
    pub node: NodeId,
    pub writer: Writer,
    pub addresses: Addresses,
    pub issuer: Arc<Issuer>,
    pub sealing_key: Sensitive<[u8; 32]>,
    pub clock: Clock,
}

impl Answering {
    /// One call of the control conversation.
    pub async fn control(&self, peer: Peer, request: Bytes) -> Option<Bytes> {
        let identity = peer.identity?;
        let reply = match pb::control::Request::decode(request).ok().and_then(|request| request.request) {
            Some(request) => self.answer(identity, peer.address, request).await,
            None => failure(FailureKind::Invalid, "unknown request (the sender may run a newer version of swarm)"),
        };
        Some(pb::control::Reply { reply: Some(reply) }.encode_to_vec().into())
    }

    async fn answer(&self, peer: PeerIdentity, source: SocketAddr, request: Request) -> Reply {
        match request {
            Request::Submit(txn) => {
                // The certificate may outlive the role.
                let known = self.writer.feed.view().node(peer.node).is_some_and(|n| n.spec.role == NodeRole::Manager);
                if peer.role != NodeRole::Manager || !known {
                    return failure(FailureKind::Denied, "only managers may write to the cluster store");
                }
                match Txn::from_wire(txn) {
                    Ok(txn) => self.submit(&txn).await,
                    Err(error) => failure(FailureKind::Invalid, &error.to_string()),
                }
            }
            Request::Renew(request) => match self.issuer.renew(&self.writer, peer, &request.csr_der).await {
                Ok(identity) => Reply::Renewed(pb::trust::RenewReply { identity: Some(identity) }),
                Err(refusal) => refusal.into_reply(),
            },
            Request::JoinRaft(join) => self.join_raft(peer, join.raft_id).await,
            Request::Leave(leave) => self.leave(peer, leave.force).await,
            Request::AttachContainer(wish) => self.attach_container(peer, wish).await,
            Request::KeepContainers(kept) => self.keep_containers(peer, &kept).await,
            Request::Audit(audit) => self.audit(peer, audit).await,
            Request::DialBack(request) => self.dial_back(peer.node, source, &request.addr).await,
            Request::Leader(_) => match self.leader() {
                Some(leader) => {
                    let nodes = self.writer.replicating_here().await;
                    let replicating = nodes.iter().flatten().map(Wire::to_wire).collect();
                    Reply::Leader(pb::control::Leader { replicating, ..leader })
                }
                None => failure(FailureKind::NoLeader, "the cluster has no leader"),
            },
        }
    }

    /// Only to an address that is the node's: no member can have a manager send to others.
    async fn dial_back(&self, node: NodeId, source: SocketAddr, target: &str) -> Reply {
        let source = swarm_core::path::tunnel_node(source).is_none().then(|| source.ip().to_canonical());
        let known = self.addresses.all_of(&self.writer.feed.view(), node);
        let is_own = |target: &SocketAddr| Some(target.ip()) == source || known.iter().any(|it| it.ip() == target.ip());
        let Some((target, prober)) =
            target.parse().ok().filter(is_own).zip(self.writer.endpoint.on_ephemeral_port().ok())
        else {
            return failure(FailureKind::Invalid, "cannot connect to that address");
        };
        let reached = prober.accepts_connection(node, target, DIAL_BACK_TIMEOUT).await;
        Reply::DialledBack(pb::control::DialledBack { reached, source: source.to_wire().unwrap_or_default() })
    }

    async fn submit(&self, txn: &Txn) -> Reply {
        // The sender does not see what other managers have in flight.
        let feed = &self.writer.feed;
        let _reserved = match feed.quota.admit(&feed.view(), txn, wire::encode_entry(txn).len()) {
            Ok(reserved) => reserved,
            Err(full) => return refused(&full.into()),
        };
        match self.writer.propose_for_other(txn).await {
            Ok(index) => Reply::Submitted(pb::control::Submitted { index }),
            Err(ProposeError::NotDone) => self.not_leader(),
            Err(ProposeError::Overloaded) => refused(&WriteError::Overloaded),
            Err(ProposeError::Uncertain) => failure(FailureKind::Uncertain, "the outcome of the write is unknown"),
        }
    }

    /// Appends the audit records that a node delivers.
    async fn audit(&self, peer: PeerIdentity, audit: pb::raft::AuditRecords) -> Reply {
        if !self.leads() {
            return self.not_leader();
        }
        let records = match Wire::from_wire(audit.records) {
            Ok(records) => records,
            Err(error) => return failure(FailureKind::Invalid, &error.to_string()),
        };
        match audit_log::accept(&self.writer.feed.view(), peer.node, records, self.clock.wall()) {
            Ok(txn) => self.submit(&txn).await,
            Err(refusal) => failure(FailureKind::Denied, &refusal.to_string()),
        }
    }

    fn leader(&self) -> Option<pb::control::Leader> {
        let (leader, _) = self.writer.raft.leader()?;
        let addr = self.addresses.of(&self.writer.feed.view(), leader)?;
        Some(pb::control::Leader { node: leader.to_wire(), addr: addr.to_wire(), ..Default::default() })
    }

    /// Who to ask instead.
    pub fn not_leader(&self) -> Reply {
        let leader = self.leader().filter(|leader| leader.node != self.node.to_wire());
        let kind = if leader.is_some() { FailureKind::NotLeader } else { FailureKind::NoLeader };
        let message = "this manager is not the leader".to_owned();
        Reply::Failure(pb::control::Failure { kind: kind as i32, message, leader })
    }

    pub(super) fn leads(&self) -> bool {
        self.writer.raft.leader() == Some((self.node, true))
    }

    /// A manager asks to be let into the group: as a learner first.
    async fn join_raft(&self, peer: PeerIdentity, raft_id: u64) -> Reply {
        if !self.leads() {
            return self.not_leader();
        }
        let view = self.writer.feed.view();
        let wanted = view.node(peer.node).is_some_and(|node| node.spec.role == NodeRole::Manager);
        if peer.role != NodeRole::Manager || !wanted {
            let words = "this node does not have the manager role (promote it with: swarm node promote)";
            return failure(FailureKind::Denied, words);
        }
        // An earlier membership of this node is void: its log is gone.
        let earlier = self.writer.raft.members().await.into_iter().find(|member| member.node == peer.node);
        if let Some(earlier) = earlier.as_ref().filter(|earlier| earlier.raft_id != raft_id)
            && let Err(reason) = self.writer.raft.remove(earlier.raft_id).await
        {
            return failure(FailureKind::NoLeader, &reason);
        }
        // Asked again, because the answer was lost: it is in already.
        let again = earlier.is_some_and(|earlier| earlier.raft_id == raft_id);
        if !again && let Err(reason) = self.writer.raft.add_learner(raft_id, peer.node).await {
            return failure(FailureKind::NoLeader, &reason);
        }
        let members = self.writer.raft.members().await;
        let peers = members.into_iter().filter_map(|member| {
            let addr = self.addresses.of(&view, member.node)?;
            Some(pb::control::RaftPeer {
                raft_id: member.raft_id,
                node: member.node.to_wire(),
                addr: addr.to_wire(),
                voter: member.voter,
            })
        });
        let sealing_key = self.sealing_key.expose().to_vec();
        let cluster = view.cluster();
        let unlock_key = match cluster.map(|cluster| self.issuer.unlock_key(cluster)).transpose() {
            Ok(key) => key.flatten().map(|key| key.bytes().expose().to_vec()).unwrap_or_default(),
            Err(error) => return failure(FailureKind::Denied, &error.to_string()),
        };
        let settings_version = cluster.map_or(0, |cluster| cluster.meta.version);
        let peers = peers.collect();
        Reply::JoinedRaft(pb::control::JoinedRaft { peers, sealing_key, unlock_key, settings_version })
    }

    /// A node leaves: a manager goes out of the group first.
    async fn leave(&self, peer: PeerIdentity, force: bool) -> Reply {
        if !self.leads() {
            // A join may have failed because the host cannot reach the leader.
            let is_stranded = self.writer.feed.view().node(peer.node).is_some_and(|node| never_had_session(node));
            return if is_stranded { self.strike_off(peer).await } else { self.not_leader() };
        }
        let member = self.writer.raft.members().await.into_iter().find(|member| member.node == peer.node);
        let images = swarm_core::image::copies::last_held_by(&self.writer.feed.view(), peer.node);
        if let Some(image) = images.first().filter(|_| !force && member.is_none()) {
            let message = format!(
                "this node has the last copy of image {image}, which a service needs: drain the node, wait until \
                 \"swarm image ls --cluster\" shows another copy, and leave again; or leave with --force"
            );
            return failure(FailureKind::Denied, &message);
        }
        if let Some(member) = member {
            if !force {
                return failure(FailureKind::Denied, "the node is a manager: demote it first, or leave with --force");
            }
            if peer.node == self.node {
                // A leader cannot take itself out: it hands over, and asks the next one.
                if let Err(error) = self.writer.raft.log().transfer_leader(None).await {
                    return failure(FailureKind::NoLeader, &error.to_string());
                }
                return failure(FailureKind::NoLeader, "leadership was transferred; retry on the new leader");
            }
            let demoted = self.demote(peer.node).await;
            if let Err(error) = demoted {
                return refused(&error);
            }
            if let Err(reason) = self.writer.raft.remove(member.raft_id).await {
                return failure(FailureKind::NoLeader, &reason);
            }
        }
        self.strike_off(peer).await
    }

    /// Writes that a node is gone, and begins to change the gossip keys it knows.
    async fn strike_off(&self, peer: PeerIdentity) -> Reply {
        let wall = self.clock.wall();
        let view = self.writer.feed.view();
        let change = match view.node(peer.node) {
            // Joining failed half way, and nothing of it stays. It may count as down by now.
            Some(node) if never_had_session(node) => Change::Delete(ObjectRef::Node(peer.node)),
            Some(node) => super::sessions::left(peer.node, wall, node.status.addr),
            None => return Reply::Left(pb::control::Left {}),
        };
        let Ok(key) = random_bytes() else {
            return failure(FailureKind::NoLeader, "the system's random number generator failed");
        };
        let rotation = begin_gossip_rotation(&view, Sensitive::new(key));
        let (preconditions, mut changes): (Vec<_>, Vec<_>) = rotation.into_iter().unzip();
        // Its containers are on no network of the cluster any more, whether the node is remembered or not.
        changes.extend(control::without_containers(&view, peer.node, &BTreeSet::new()));
        changes.push(change);
        changes.extend(audit_log::departure(&view, peer.node, rand::random(), wall));
        let txn = Txn { wall, preconditions, changes, ..Txn::default() };
        match if self.leads() { self.writer.propose(&txn).await } else { self.writer.submit(&txn).await } {
            // Someone wrote of the cluster meanwhile: the node asks again.
            Err(WriteError::Refused(Conflict::OutOfSequence { .. })) => {
                failure(FailureKind::NoLeader, "the cluster was modified concurrently")
            }
            Ok(_) => Reply::Left(pb::control::Left {}),
            Err(error) => refused(&error),
        }
    }

    /// Sets the wanted role, so that the group does not take the node back.
    async fn demote(&self, node: NodeId) -> Result<(), WriteError> {
        let view = self.writer.feed.view();
        let Some(known) = view.node(node) else { return Ok(()) };
        let mut demoted = (**known).clone();
        demoted.spec.role = NodeRole::Worker;
        demoted.spec.manager_eligible = false;
        let object = ObjectRef::Node(node);
        let txn = Txn {
            wall: self.clock.wall(),
            preconditions: vec![Precondition::Version(object, known.meta.version)],
            changes: vec![Change::Replace(demoted.into())],
            ..Txn::default()
        };
        self.writer.propose(&txn).await.map(|_| ())
    }

    /// A container of the node that asks gets its places on networks; answered when it has its addresses.
    async fn attach_container(&self, peer: PeerIdentity, wish: pb::control::AttachContainer) -> Reply {
        if !self.leads() {
            return self.not_leader();
        }
        let Ok(id) = TaskId::from_wire(wish.id) else {
            return failure(FailureKind::Invalid, "the request has no valid container ID");
        };
        let wanted = wish.networks.into_iter().map(|one| {
            let read = |text: String| (!text.is_empty()).then(|| text.parse()).transpose();
            let (address, address6) = (read(one.address)?, read(one.address6)?);
            Ok::<_, std::net::AddrParseError>(NetworkWish {
                network: one.network,
                aliases: one.aliases,
                address,
                address6,
                ..NetworkWish::default()
            })
        });
        let Ok(wanted) = wanted.collect::<Result<Vec<_>, _>>() else {
            return failure(FailureKind::Invalid, "the container requests an invalid IP address");
        };
        let (view, now) = (self.writer.feed.view(), self.clock.wall());
        match control::attach_container(&view, (id, peer.node), &wish.name, &wanted, now) {
            Err(refusal @ Refusal::NotNow(_)) => return failure(FailureKind::InUse, &refusal.to_string()),
            Err(refusal) => return failure(FailureKind::Denied, &refusal.to_string()),
            Ok(None) => {}
            Ok(Some(txn)) => match self.writer.propose(&txn).await {
                Ok(_) => {}
                // Someone wrote of it meanwhile: the node asks again.
                Err(WriteError::Refused(Conflict::OutOfSequence { .. } | Conflict::Exists { .. })) => {
                    return failure(FailureKind::NoLeader, "the container was modified concurrently");
                }
                Err(error) => return refused(&error),
            },
        }
        let mut views = self.writer.feed.views.clone();
        let has_addresses = |view: &View| view.attachment(id).is_none_or(|one| !one.waits());
        let given = tokio::time::timeout(ADDRESSES_WAIT, views.wait_for(has_addresses)).await;
        let view = match given {
            Ok(Ok(view)) => view.clone(),
            Ok(Err(_)) | Err(_) => self.writer.feed.view(),
        };
        attached(&view, (id, peer.node), wanted.len())
    }

    /// Nothing is kept for containers that are gone, or are on networks no more.
    async fn keep_containers(&self, peer: PeerIdentity, kept: &pb::control::KeepContainers) -> Reply {
        if !self.leads() {
            return self.not_leader();
        }
        let ids: Result<BTreeSet<TaskId>, _> = kept.ids.iter().cloned().map(TaskId::from_wire).collect();
        let Ok(ids) = ids else { return failure(FailureKind::Invalid, "the request has an invalid container ID") };
        let txn = control::keep_containers(&self.writer.feed.view(), peer.node, &ids, self.clock.wall());
        match txn {
            Some(txn) => match self.writer.propose(&txn).await {
                Ok(_) => Reply::ContainersKept(pb::control::ContainersKept {}),
                Err(error) => refused(&error),
            },
            None => Reply::ContainersKept(pb::control::ContainersKept {}),
        }
    }

    /// One call of the joining conversation.
    pub async fn join(&self, peer: Peer, request: Bytes) -> Option<Bytes> {
        let reply = match pb::trust::JoinRequest::decode(request) {
            Ok(request) => self.issuer.join(self, peer.address.ip().to_canonical(), request).await,
            Err(_) => Err(join::Refusal::invalid(
                "cannot decode the join request (the node may run a newer version of swarm)",
            )),
        };
        let reply = match reply {
            Ok(joined) => pb::trust::joined::Result::Reply(joined),
            Err(refusal) => pb::trust::joined::Result::Refusal(refusal.message),
        };
        Some(pb::trust::Joined { result: Some(reply) }.encode_to_vec().into())
    }
}

/// The answer for a container that asked for so many places. It may have lost them since: to its node that left, or to
/// another request of it.
fn attached(view: &View, (id, node): (TaskId, NodeId), wanted: usize) -> Reply {
    if view.node(node).is_none() {
        return failure(FailureKind::Denied, "this node is no longer part of the swarm");
    }
    let Some(one) = view.attachment(id) else {
        return failure(FailureKind::NotFound, "the container was disconnected from its networks during the request");
    };
    if one.waits() {
        let words = format!("no address for container {}: {}", one.name, one.pending_reason);
        return failure(FailureKind::InUse, &words);
    }
    let networks = places(view, id);
    if networks.len() < wanted {
        let words = format!(
            "container {} is attached to only {} of the {wanted} networks it requested",
            one.name,
            networks.len()
        );
        return failure(FailureKind::NotFound, &words);
    }
    Reply::ContainerAttached(pb::control::ContainerAttached { networks })
}

fn never_had_session(node: &swarm_core::model::Node) -> bool {
    node.description.as_ref().is_none_or(|description| description.wireguard_key == [0; 32])
}

/// Addresses of a container, with what its node must know of the networks before its own state names them.
fn places(view: &View, container: TaskId) -> Vec<pb::control::ContainerNetwork> {
    let places = view.attachment(container).into_iter().flat_map(|one| &one.addresses);
    let known = places.filter_map(|place| {
        let network = view.network(place.network)?;
        let given = network.allocation.as_ref()?;
        Some(pb::control::ContainerNetwork {
            place: Some(place.to_wire()),
            name: network.spec.name.clone(),
            subnet: given.subnet.to_wire(),
            gateway: given.gateway.to_wire(),
            overlay_id: given.overlay_id,
            internal: network.spec.internal,
            mtu_max: network.spec.mtu_max(),
            policy: network.spec.policy.to_wire(),
            further: given.further.to_wire(),
            parent: network.spec.parent().cloned(),
            wiring: Some(network.spec.wiring().to_wire()),
        })
    });
    known.collect()
}

pub(super) fn failure(kind: FailureKind, message: &str) -> Reply {
    Reply::Failure(pb::control::Failure { kind: kind as i32, message: message.to_owned(), leader: None })
}

fn refused(error: &WriteError) -> Reply {
    let kind = match error {
        WriteError::Refused(Conflict::OutOfSequence { .. }) => FailureKind::OutOfSequence,
        WriteError::Refused(_) => FailureKind::Conflict,
        WriteError::NoLeader | WriteError::Overloaded => FailureKind::NoLeader,
        WriteError::Uncertain => FailureKind::Uncertain,
        WriteError::TooLarge { .. } | WriteError::Full(_) => FailureKind::Invalid,
    };
    failure(kind, &error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_core::NetworkId;
    use swarm_core::model::{
        Attachment, Meta, Network, NetworkAllocation, NetworkSpec, NetworkTarget, Node, NodeSpec, NodeStatus,
        TaskAttachment,
    };
    use swarm_core::store::{Object, Store};

    const NODE: NodeId = NodeId(1);
    const BOX: TaskId = TaskId(5);

    fn node() -> Object {
        let (spec, status) = (NodeSpec::default(), NodeStatus::default());
        let (meta, certificate_role) = (Meta::default(), NodeRole::Worker);
        Node { id: NODE, meta, spec, description: None, status, raft: None, certificate_role }.into()
    }

    fn network(id: u128) -> Object {
        let allocation = NetworkAllocation {
            subnet: "10.0.1.0/24".parse().expect("a subnet"),
            gateway: "10.0.1.1".parse().expect("an address"),
            overlay_id: 9,
            further: Vec::new(),
        };
        let (id, meta, spec) = (NetworkId(id), Meta::default(), NetworkSpec::default());
        let network =
            Network { id, meta, spec, allocation: Some(allocation), pending_reason: String::new(), removing: false };
        Object::Network(Arc::new(network))
    }

    fn attachment(places: u8) -> Object {
        let place = |last: u8| TaskAttachment {
            network: NetworkId(last.into()),
            addr: [10, 0, 1, last].into(),
            aliases: Vec::new(),
            addr6: None,
        };
        let networks = vec![NetworkTarget::on(NetworkId(2)), NetworkTarget::on(NetworkId(3))];
        let (meta, name, pending_reason) = (Meta::default(), "box".to_owned(), "the pool is empty".to_owned());
        let addresses = (2..2 + places).map(place).collect();
        Object::Attachment(Arc::new(Attachment {
            id: BOX,
            meta,
            node: NODE,
            name,
            networks,
            addresses,
            pending_reason,
        }))
    }

    #[test]
    fn a_container_has_all_of_its_places_or_hears_why_not() {
        let answer = |objects: Vec<Object>| match attached(&Store::restore(9, objects).view(), (BOX, NODE), 2) {
            Reply::ContainerAttached(reply) => Ok(reply.networks.len()),
            Reply::Failure(failure) => Err((failure.kind(), failure.message)),
            other => panic!("{other:?}"),
        };
        assert_eq!(answer(vec![node(), network(2), network(3), attachment(2)]), Ok(2));
        let refused = |kind, words: &str| Err((kind, words.to_owned()));
        let gone = "this node is no longer part of the swarm";
        assert_eq!(answer(vec![network(2), network(3), attachment(2)]), refused(FailureKind::Denied, gone));
        let taken = "the container was disconnected from its networks during the request";
        assert_eq!(answer(vec![node(), network(2)]), refused(FailureKind::NotFound, taken));
        let none = "no address for container box: the pool is empty";
        assert_eq!(answer(vec![node(), network(2), attachment(0)]), refused(FailureKind::InUse, none));
        let few = "container box is attached to only 1 of the 2 networks it requested";
        assert_eq!(answer(vec![node(), network(2), attachment(2)]), refused(FailureKind::NotFound, few));
    }
}
