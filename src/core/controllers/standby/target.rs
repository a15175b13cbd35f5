//! Chooses the node for a group's standby. A new one needs a full copy, so the node that has the data is kept through a
//! reboot or a short drain, and is replaced when it fails.

use super::{Group, promotion, switch_over};
use crate::image::copies::is_ready;
use crate::model::{Availability, Node, NodeState};
use crate::store::View;
use crate::{NodeId, WallTime, maintenance, volume};
use std::collections::BTreeSet;

/// Why no round can start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum NoTarget {
    /// That is no failure of the standby.
    #[error("its node is expected back")]
    Away,
    #[error(
        "no other node can run its tasks; add a host, or check their constraints, reservations, host ports and replicas per node"
    )]
    NoNode,
}

/// What one leader remembers of a group's targets.
#[derive(Debug, Default)]
pub(super) struct Targets {
    /// That of the last round, which may have most of the data even if that round failed.
    pub last: Option<NodeId>,
    /// Those that have failed by their own fault, such as a full disk. Each is tried again once all have.
    pub avoided: BTreeSet<NodeId>,
}

impl Targets {
    pub fn choose(&mut self, view: &View, group: &Group, now: WallTime) -> Result<NodeId, NoTarget> {
        let recorded = recorded(view, group).map(|node| node.id);
        if let Some(node) = recorded.filter(|node| is_absent_briefly(view, group, now) && !self.avoided.contains(node))
        {
            return if is_ready(view, node) { Ok(node) } else { Err(NoTarget::Away) };
        }
        let nodes = group.targets(view);
        if nodes.iter().all(|node| self.avoided.contains(node)) {
            self.avoided.clear();
        }
        let rank = |node: &NodeId| (self.avoided.contains(node), Some(*node) != recorded, Some(*node) != self.last);
        // A copy on a drained node is better than none.
        let fallback = recorded.filter(|node| is_ready(view, *node));
        nodes.into_iter().min_by_key(rank).or(fallback).ok_or(NoTarget::NoNode)
    }
}

/// The node with the most recent copy, also if a restore has outdated that.
fn recorded<'a>(view: &'a View, group: &Group) -> Option<&'a Node> {
    let copies = group.unit.records(view).filter_map(|record| record.standby.as_ref()?.copy);
    let elsewhere = copies.filter(|copy| copy.node != group.unit.node);
    // Of the standbys that a project had for its parts, the largest stays.
    view.node(elsewhere.max_by_key(|copy| copy.cost.size_bytes)?.node).map(|node| &**node)
}

/// Whether the standby's node takes no tasks, and has not done so for longer than a reboot may take.
pub(super) fn is_absent_briefly(view: &View, group: &Group, now: WallTime) -> bool {
    let Some(node) = recorded(view, group).filter(|node| !node.has_failed_disk() && !node.has_left()) else {
        return false;
    };
    let is_recent = |since: WallTime| now.since(since) < promotion::reboot_time(view, group);
    match node.status.state {
        _ if maintenance::is_away(view, node.id) => true,
        NodeState::Disconnected | NodeState::Unknown => true,
        NodeState::Down => is_recent(node.status.since),
        NodeState::Ready if node.is_shutting_down() => true,
        // Volumes that have to leave their own node cannot wait for it.
        NodeState::Ready if switch_over::is_leaving(view, group) => false,
        NodeState::Ready => node.spec.availability != Availability::Active && is_recent(node.meta.updated.wall),
    }
}

/// Whether the standby's node takes no tasks and is no longer waited for, and another node could have the standby.
pub(super) fn is_outdated(view: &View, group: &Group, now: WallTime) -> bool {
    let is_unusable = group.copy(view).is_some_and(|copy| volume::obstacle(view, copy.node).is_some());
    is_unusable && !is_absent_briefly(view, group, now) && !group.targets(view).is_empty()
}

/// Whether maintenance keeps rounds from running, on either side.
pub(super) fn is_in_maintenance(view: &View, group: &Group) -> bool {
    let nodes = recorded(view, group).map(|node| node.id).into_iter().chain([group.unit.node]);
    nodes.into_iter().any(|node| maintenance::is_away(view, node))
}
