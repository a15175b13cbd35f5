//! Leases of tasks that are to run once at most: granted to nodes that are here, and waited for of those that are lost.
//!
//! See `crate::lease` for why two such tasks never run.

use super::{Dispatch, Effects, Message, SessionId};
use crate::lease::task_over_after;
use crate::model::{NodeState, TaskState, TaskStatus};
use crate::store::Change;
use crate::{Mono, NodeId, TaskId, WallTime};
use std::collections::{BTreeMap, BTreeSet};

/// Heartbeats to be answered with a lease, and what nodes were given up.
#[derive(Debug, Default)]
pub(super) struct Leases {
    /// The last heartbeat of each session that waits for a quorum to be asked.
    waiting: BTreeMap<SessionId, u64>,
    /// Those it is being asked for.
    asked: Option<BTreeMap<SessionId, u64>>,
    /// Tasks that were decided to be over. The decision stands, written or not: their nodes are granted nothing until
    /// it is in the store.
    over: BTreeSet<TaskId>,
}

impl Dispatch {
    /// A heartbeat of a node with such tasks asks for a lease.
    pub(super) fn ask_lease(&mut self, session: SessionId, sequence: u64, out: &mut Effects) {
        let Some(node) = self.sessions.get(&session).map(|open| open.node) else { return };
        let cached = self.nodes.get(&node).and_then(|presence| presence.has_leases);
        let has_leases = cached.unwrap_or_else(|| self.has_leases(node));
        self.nodes.entry(node).and_modify(|presence| presence.has_leases = Some(has_leases));
        if !has_leases {
            return;
        }
        self.leases.waiting.insert(session, sequence);
        self.ask_quorum(out);
    }

    /// One question at a time; a heartbeat that comes meanwhile waits for the next.
    fn ask_quorum(&mut self, out: &mut Effects) {
        if self.leases.asked.is_none() && !self.leases.waiting.is_empty() {
            self.leases.asked = Some(std::mem::take(&mut self.leases.waiting));
            out.confirm = true;
        }
    }

    pub(super) fn confirmed(&mut self, now: Mono, leads: bool, out: &mut Effects) {
        let asked = self.leases.asked.take().unwrap_or_default();
        for (session, sequence) in asked.into_iter().filter(|_| leads) {
            let Some(node) = self.sessions.get(&session).map(|open| open.node) else { continue };
            if self.is_fenced(node) {
                self.dirty.insert(node);
            } else if !self.is_given_up(node) {
                self.presence(node).last_lease = now;
                out.sends.push((session, Message::Lease { sequence }));
            }
        }
        self.ask_quorum(out);
    }

    /// A task on a disk that hangs may never report its end. So a node with a failed disk is treated like one that is cut
    /// off, if a standby can take its place: it gets no lease, and its tasks are over when the last one has passed.
    fn is_fenced(&self, node: NodeId) -> bool {
        let view = &self.view;
        let has_standby = || view.volumes().any(|record| record.node == node && record.standby_copy().is_some());
        view.node(node).is_some_and(|node| node.has_failed_disk()) && has_standby()
    }

    fn is_given_up(&self, node: NodeId) -> bool {
        self.leases.over.iter().any(|id| self.view.task(*id).is_some_and(|task| task.node == Some(node)))
    }

    /// What was decided and is in the store now, or has no task any more.
    pub(super) fn forget_over(&mut self) {
        let view = &self.view;
        self.leases.over.retain(|id| view.task(*id).is_some_and(|task| !task.status.state.is_terminal()));
    }

    /// Whether anything with a lease may still be on a node.
    pub(super) fn has_leases(&self, node: NodeId) -> bool {
        self.view.tasks_of_node(node).any(|task| task_over_after(task).is_some())
    }

    /// Of a lost node, the tasks whose lease and grace have passed for certain. Only of one that the store shows as down
    /// or disconnected. A restart grace does not extend a lease, so the task's replacement need not wait for it.
    pub(super) fn over(&mut self, now: Mono, wall: WallTime, node: NodeId) -> Vec<Change> {
        let is_fenced = self.is_fenced(node);
        let Some(presence) = self.nodes.get_mut(&node) else { return Vec::new() };
        let state = self.view.node(node).map(|node| node.status.state);
        let is_lost =
            presence.session.is_none() && matches!(state, None | Some(NodeState::Down | NodeState::Disconnected));
        presence.over_at = None;
        // After a leader change, every tick asks this of every node that has not reconnected yet.
        if !is_lost && !is_fenced && self.leases.over.is_empty() {
            return Vec::new();
        }
        let mut changes = Vec::new();
        for task in self.view.tasks_of_node(node) {
            let Some(after) = task_over_after(task) else { continue };
            let at = if is_lost { presence.lost_since } else { presence.last_lease } + after;
            if !self.leases.over.contains(&task.id) {
                if !is_lost && !is_fenced {
                    continue;
                }
                if at > now {
                    presence.over_at = Some(presence.over_at.map_or(at, |earlier| earlier.min(at)));
                    continue;
                }
                self.leases.over.insert(task.id);
            }
            let fault = if is_fenced { "its node's disk has failed" } else { "its node is unreachable" };
            let status = TaskStatus {
                state: TaskState::Orphaned,
                timestamp: wall,
                message: "orphaned".to_owned(),
                err: format!("{fault} and its {} lease has expired", crate::lease::kind(task)),
                cause: crate::Cause::LeaseExpired,
                ..task.status.clone()
            };
            changes.push(Change::TaskStatus { task: task.id, status });
        }
        changes
    }
}
