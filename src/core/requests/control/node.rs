//! Update and remove nodes.

use super::{Refusal, check_version, txn};
use crate::model::*;
use crate::store::{Change, Object, ObjectRef, Precondition, Txn, View, fits};
use crate::trust::begin_gossip_rotation;
use crate::{NodeId, Sensitive, WallTime, copies, location, spec};
use std::collections::BTreeSet;
use std::sync::Arc;

fn find(view: &View, id: NodeId) -> Result<&Arc<Node>, Refusal> {
    view.node(id).ok_or_else(|| Refusal::NotFound(format!("node {id} not found")))
}

/// Replaces what users may set of a node. A demotion is refused when the managers left would have no quorum.
pub fn update_node(view: &View, id: NodeId, version: u64, spec: NodeSpec, now: WallTime) -> Result<Txn, Refusal> {
    let old = find(view, id)?;
    check_version(version, old.meta.version)?;
    let spec = crate::managers::on_update(view, old, spec)?;
    spec::node(&spec)?;
    fits::node(view, &spec, id)?;
    let public = spec.labels.get(location::PUBLIC_LABEL);
    public
        .filter(|_| public != old.spec.labels.get(location::PUBLIC_LABEL))
        .map_or(Ok(()), |it| location::check_public(it))?;
    if old.spec.role == NodeRole::Worker && spec.role == NodeRole::Manager && location::is_outbound_only(old) {
        return Err(Refusal::NotNow(location::no_manager(&format!("node {}", old.display_name()))));
    }
    if spec.availability != old.spec.availability && crate::maintenance::has_drained(view, id) {
        return Err(Refusal::NotNow(format!(
            "node {} is drained for maintenance, which restores its availability; to end that early, run \"swarm node \
             maintain\" with --skip or --cancel",
            old.display_name()
        )));
    }
    let mut preconditions = vec![Precondition::Version(ObjectRef::Node(id), version)];
    if old.spec.role == NodeRole::Manager && spec.role == NodeRole::Worker {
        check_demotion(view, old, |_| true)?;
        // Two managers demoted at once by two users must not both pass on the same snapshot.
        let others = managers(view).filter(|node| node.id != id);
        preconditions.extend(others.map(|node| Precondition::Version(ObjectRef::Node(node.id), node.meta.version)));
    }
    let new = Node { spec, ..(**old).clone() };
    Ok(txn(now, preconditions, vec![Change::Replace(Object::from(new))]))
}

fn managers(view: &View) -> impl Iterator<Item = &Arc<Node>> {
    view.nodes().filter(|node| node.spec.role == NodeRole::Manager)
}

/// Whether the managers left without `node` would have a quorum. The store learns of a death some seconds late, so
/// whoever can ask them now gives `answers`.
pub fn check_demotion(view: &View, node: &Node, answers: impl Fn(NodeId) -> bool) -> Result<(), Refusal> {
    let left: Vec<_> = managers(view).filter(|other| other.id != node.id).collect();
    if left.is_empty() {
        return Err(Refusal::NotNow("attempting to demote the last manager of the swarm".to_owned()));
    }
    // A manager on its way in has no vote yet.
    let voters: Vec<_> = left.iter().filter(|other| other.raft.is_some_and(|raft| raft.voter)).collect();
    let there = |other: &&&&Arc<Node>| other.status.state == NodeState::Ready && answers(other.id);
    let reachable = voters.iter().filter(there).count();
    if reachable < voters.len() / 2 + 1 {
        return Err(Refusal::NotNow(format!(
            "can't demote node {}: only {reachable} of the {} managers left are reachable, which would be a loss of quorum",
            node.display_name(),
            voters.len()
        )));
    }
    Ok(())
}

/// Makes `id` the only manager: the others are lost, and what comes back of them is a worker. With `availability`, it
/// is that from now on.
pub fn only_manager(view: &View, id: NodeId, availability: Option<Availability>, now: WallTime) -> Txn {
    let role = |node: &Node| if node.id == id { NodeRole::Manager } else { NodeRole::Worker };
    let spec = |node: &Node| match availability {
        Some(availability) if node.id == id => NodeSpec { role: role(node), availability, ..node.spec.clone() },
        Some(_) | None => NodeSpec { role: role(node), ..node.spec.clone() },
    };
    let changed = view.nodes().map(|node| Node { spec: spec(node), ..(**node).clone() });
    let changed = changed.filter(|new| view.node(new.id).is_some_and(|old| old.spec != new.spec));
    let mut txn = super::maintenance::pause(view, "the cluster was recovered with --force-new-cluster", now);
    txn.changes.extend(changed.map(|node| Change::Replace(node.into())));
    let records = view
        .volumes()
        .filter(|volume| volume.moving.is_some() || !volume.stale.is_empty() || volume.stream().is_some());
    txn.changes.extend(records.map(|old| Change::Replace(copies::after_recovery(view, old, "a recovery").into())));
    txn.changes.extend(copies::outdate_reports(view));
    if let Some(cluster) = view.cluster().filter(|_| crate::feature::level(view) >= 5) {
        let recovered = Cluster { recovered: Some(cluster.next_rewind(now)), ..(**cluster).clone() };
        txn.changes.push(Change::Replace(Object::Cluster(Arc::new(recovered))));
    }
    txn.changes.extend(view.monitor().map(|record| Change::Replace(record.after_recovery(now).into())));
    txn
}

/// Forgets a node, and what containers it has on networks: one that is down, or any worker with `force`. It knows the
/// gossip keys; `key`, random, is the next.
pub fn remove_node(
    view: &View,
    id: NodeId,
    force: bool,
    key: Sensitive<[u8; 32]>,
    now: WallTime,
) -> Result<Txn, Refusal> {
    let node = find(view, id)?;
    let name = node.display_name();
    if node.is_being_demoted() {
        return Err(Refusal::NotNow(format!(
            "node {name} was demoted but is still a member of the raft cluster. It can be removed once enough of the other managers are reachable"
        )));
    }
    if node.spec.role == NodeRole::Manager {
        return Err(Refusal::NotNow(format!(
            "node {name} is a cluster manager and is a member of the raft cluster. It must be demoted to worker before removal"
        )));
    }
    if !force && node.status.state == NodeState::Ready {
        return Err(Refusal::NotNow(format!("node {name} is not down and can't be removed")));
    }
    let object = ObjectRef::Node(id);
    let mut changes = super::without_containers(view, id, &BTreeSet::new());
    changes.push(Change::Delete(object));
    let mut removal = txn(now, vec![Precondition::Version(object, node.meta.version)], changes);
    // Only the node's report says that these were removed. Without it they would count as lost data.
    for record in view.volumes().filter(|record| record.node == id && crate::copies::is_gone(view, record)) {
        removal.append(super::volume::give_up(view, record, crate::model::GiveUpReason::Released, now));
    }
    if let Some((precondition, rotation)) = begin_gossip_rotation(view, key) {
        removal.preconditions.push(precondition);
        removal.changes.push(rotation);
    }
    Ok(removal)
}
