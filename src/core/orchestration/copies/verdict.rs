//! Judges a volume's record by what the nodes have reported. Placement, pruning, restores and the status all act on this
//! one verdict.

use super::standing::{Located, Seen, Standing, report, seen, share_address, standings};
use super::unreadable_on;
use crate::model::*;
use crate::store::View;
use crate::{NodeId, volume};
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Nothing speaks against the recorded copy.
    Use,
    /// The recorded node can no longer write, and this node has its data.
    Follow(NodeId, Fault),
    /// The data may well exist, so it must be neither replaced nor given up.
    Wait(Doubt),
    /// The recorded node is down, removed or without the data, and no node that is up has it.
    Lost(Fault),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// This node has not reported since a recovery.
    Unreported(NodeId),
    /// This node cannot read its copy.
    Unreadable(NodeId),
    /// A user has to choose a copy, or bring one back.
    Conflict(Fault),
}

/// What speaks against the recorded copy. Both are `None` if its node is merely down or removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    pub mismatch: Option<CopyMismatch>,
    /// The node with the best candidate.
    pub rival: Option<NodeId>,
}

/// An unreadable copy or an outdated report of a node that may be up never leads to [`Verdict::Lost`].
pub fn judge(view: &View, record: &Volume) -> Verdict {
    let is_away = view.is_node_lost(record.node);
    if !is_away && seen(view, record.node, &record.name) == Seen::Unreadable {
        return Verdict::Wait(Doubt::Unreadable(record.node));
    }
    let mismatch = mismatch(view, record);
    let rival = best_candidate(view, record);
    let rival = rival.filter(|(_, copy)| is_away || mismatch.is_some() || is_newer(view, record, copy));
    let fault = Fault { mismatch, rival: rival.map(|(node, _)| node) };
    if let Some((node, _)) = rival.filter(|it| is_known(view, record, it.0) && has_yielded(view, record, *it, mismatch))
    {
        return Verdict::Follow(node, fault);
    }
    let is_within_reach = || candidates(view, record).any(|(node, _)| !view.is_node_lost(node));
    let is_gone = matches!(mismatch, Some(CopyMismatch::Missing | CopyMismatch::Unrelated));
    if (is_away || is_gone) && !is_within_reach() {
        let unreadable =
            || unreadable_on(view, &record.name).find(|node| !view.is_node_lost(*node)).map(Doubt::Unreadable);
        return awaited(view).map(Doubt::Unreported).or_else(unreadable).map_or(Verdict::Lost(fault), Verdict::Wait);
    }
    match (mismatch, rival) {
        (None, None) if is_awaited(view, record.node) => Verdict::Wait(Doubt::Unreported(record.node)),
        (None, None) => Verdict::Use,
        _ => Verdict::Wait(Doubt::Conflict(fault)),
    }
}

/// A node that may still be up and has not reported since a recovery. It could have the newest copy of any volume.
pub fn awaited(view: &View) -> Option<NodeId> {
    view.disks().filter(|disk| disk.is_outdated).map(|disk| disk.node).find(|node| is_awaited(view, *node))
}

fn is_awaited(view: &View, node: NodeId) -> bool {
    let can_report = |node: &Arc<Node>| node.status.state != NodeState::Down;
    view.disk(node).is_some_and(|disk| disk.is_outdated) && view.node(node).is_some_and(can_report)
}

/// Whether the store's stamp of the node's copy is up to date.
fn is_known(view: &View, record: &Volume, node: NodeId) -> bool {
    matches!(seen(view, node, &record.name), Seen::Present(_))
}

/// The recorded node's copy as the record accepts it; `None` without an up-to-date report or a current copy.
pub(super) fn own(view: &View, record: &Volume) -> Option<Result<CopyStamp, CopyMismatch>> {
    let found = report(view, record.node)?.copies.get(&record.name);
    Some(record.current.as_ref()?.check(found.map(|copy| &copy.stamp)))
}

fn mismatch(view: &View, record: &Volume) -> Option<CopyMismatch> {
    if record.current.is_some() {
        return own(view, record)?.err();
    }
    let is_absent = seen(view, record.node, &record.name) == Seen::Absent;
    (is_absent && was_used(view, record)).then_some(CopyMismatch::Missing)
}

/// Whether the record or a task shows that a container has started with the volume on the recorded node.
pub fn was_used(view: &View, record: &Volume) -> bool {
    let has_written = |task: &Arc<Task>| {
        task.node == Some(record.node) && task.status.container.is_some() && volume::has_started(task)
    };
    record.was_used || view.tasks_of_volume(record.id).any(has_written)
}

pub(super) fn candidates<'a>(view: &'a View, record: &'a Volume) -> impl Iterator<Item = Located<'a>> {
    standings(view, record)
        .filter(|(.., standing)| *standing == Standing::Candidate)
        .map(|(node, copy, _)| (node, copy))
}

fn best_candidate<'a>(view: &'a View, record: &'a Volume) -> Option<Located<'a>> {
    let lineage = record.current.as_ref()?.lineage;
    candidates(view, record).max_by_key(|(node, HeldCopy { stamp, .. })| {
        (stamp.parent == lineage, stamp.generation, !view.is_node_lost(*node))
    })
}

/// Whether tasks have written to `copy` what the recorded node does not have.
pub(super) fn is_newer(view: &View, record: &Volume, copy: &HeldCopy) -> bool {
    let recorded = |current: &CurrentCopy| CopyStamp {
        generation: current.generation,
        ..CopyStamp::new(current.lineage, CopyOrigin::Local)
    };
    let own = own(view, record).and_then(Result::ok).or(record.current.as_ref().map(recorded));
    copy.stamp.origin == CopyOrigin::Local && own.is_some_and(|own| copy.stamp.supersedes(&own))
}

/// Whether the recorded node can no longer write to the data that `node` has. One that is merely down may be running
/// while `node` is a clone of it, but a clone's copy is never newer.
fn has_yielded(view: &View, record: &Volume, (node, copy): Located<'_>, mismatch: Option<CopyMismatch>) -> bool {
    let Some(holder) = view.node(record.node) else { return true };
    let has_joined_again = || {
        let mut others = view.nodes().filter(|it| it.id != holder.id && share_address(view, it.id, holder.id));
        others.any(|it| {
            it.id == node || it.status.state == NodeState::Ready && it.display_name() == holder.display_name()
        })
    };
    match holder.status.state {
        NodeState::Down => {
            // Between two nodes that are down and have the same copy, the record would go back and forth.
            let has_successor = || !view.is_node_lost(node) && (holder.has_left() || has_joined_again());
            mismatch.is_some() || is_newer(view, record, copy) || has_successor()
        }
        _ => mismatch.is_some() && volume::is_idle(view, &record.name),
    }
}
