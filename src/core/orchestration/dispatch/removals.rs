//! Confirms to a node that no other node sends new connections to its stopping tasks.
//!
//! The node names the tasks. Once the store shows that a task is out of load balancing for good, every node that has it
//! as an endpoint is asked to acknowledge the network state it was last sent. Nothing is stored: a node names its tasks
//! again in each new session, and stops waiting by its own timeout. That is extended while the leader says that it
//! waits for nodes that are connected, and so only slow.
//!
//! The state that a node was last sent is not all that it may have in effect. So a node is also asked if it has not
//! acknowledged a state that took the task's endpoint away, or any state in its present session.
//!
//! A session has at most one question outstanding, and one answer covers every earlier removal. So a node sends no more
//! acknowledgements than it gets network updates, and none while no task stops.

use super::{Dispatch, Effects, Message, Session, SessionId};
use crate::fabric::FabricDelta;
use crate::model::{Health, NodeState, Task};
use crate::store::View;
use crate::{NodeId, TaskId, WallTime};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A node that has been down for this long is not about to reconnect, and no longer slows stops down.
pub const LONG_DOWN: Duration = Duration::from_secs(60);
/// Withdrawn endpoints that are remembered for one session.
pub(super) const WITHDRAWN_MAX: usize = 512;

/// One session's part in removals.
#[derive(Debug, Default)]
pub(super) struct Acks {
    /// The tasks that it named last.
    named: BTreeSet<TaskId>,
    /// The index of the network state that it has acknowledged, and whether all of it was applied.
    applied: Option<(u64, bool)>,
    asked: Option<u64>,
    /// The index of the newest network state that it has applied completely.
    complete: Option<u64>,
    /// Live tasks whose endpoints were taken away since then, with the index of the network state that did so.
    withdrawn: BTreeMap<TaskId, u64>,
    /// The index at which `withdrawn` last overflowed: until that is applied, the node may have any endpoint.
    overflowed: u64,
}

impl Acks {
    /// Notes a change that is sent to the node. A live task loses its endpoint when its service stops publishing or is
    /// removed, when its node goes down, and when the receiving node leaves its networks.
    pub(super) fn sent(&mut self, view: &View, change: &FabricDelta) {
        let is_live = |id: &TaskId| view.task(*id).is_some_and(|task| !task.status.state.is_terminal());
        self.withdrawn.extend(change.removed_endpoints.iter().copied().filter(is_live).map(|id| (id, change.index)));
        if self.withdrawn.len() > WITHDRAWN_MAX {
            self.withdrawn.clear();
            self.overflowed = change.index;
        }
    }

    /// Whether the node may still send to one of these live tasks, even if it is not in the state it was last sent.
    fn may_have_withdrawn(&self, tasks: &[TaskId]) -> bool {
        self.complete.is_none_or(|complete| complete < self.overflowed)
            || tasks.iter().any(|task| self.withdrawn.contains_key(task))
    }
}

/// Tasks of one node that wait for the same acknowledgements.
#[derive(Debug)]
struct Round {
    tasks: Vec<TaskId>,
    /// A log index at which they were out of load balancing.
    index: u64,
    waiting: BTreeSet<NodeId>,
    /// Not asked because they have long been down. One that returns before the round ends is asked then.
    gone: Vec<NodeId>,
    confirmed: bool,
}

#[derive(Debug, Default)]
pub(super) struct Removals {
    /// Named, but the store does not show them removed yet: the report of a failed health check is still in flight.
    early: BTreeMap<SessionId, BTreeSet<TaskId>>,
    rounds: BTreeMap<RoundId, Round>,
    /// The rounds that wait for each node.
    awaited: BTreeMap<NodeId, BTreeSet<RoundId>>,
    begun: u64,
}

/// The session that named the tasks, and a serial number.
type RoundId = (SessionId, u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    Applied,
    Pending,
    /// The node has long been down.
    Gone,
    /// The node cannot say: it has just gone down, or failed to apply the state.
    Unknown,
}

impl Removals {
    /// The session has ended.
    pub(super) fn forget(&mut self, session: SessionId) {
        self.early.remove(&session);
        self.cancel(session, |_| true);
    }

    fn cancel(&mut self, session: SessionId, is_obsolete: impl Fn(&Round) -> bool) {
        for (id, round) in self.rounds.extract_if((session, 0)..=(session, u64::MAX), |_, round| is_obsolete(round)) {
            for node in round.waiting {
                if self.awaited.get_mut(&node).is_some_and(|rounds| rounds.remove(&id) && rounds.is_empty()) {
                    self.awaited.remove(&node);
                }
            }
        }
    }
}

/// Unlike a task that is merely not ready, it never gets traffic again. A revivable task may be wanted again.
fn is_removed(task: &Task) -> bool {
    let is_unhealthy = task.status.container.as_ref().is_some_and(|container| container.health == Health::Unhealthy);
    (!task.is_wanted() && !task.revivable) || is_unhealthy || task.status.state.is_terminal()
}

impl Dispatch {
    /// `tasks` are all that the session's node is waiting for now.
    pub(super) fn draining(&mut self, wall: WallTime, session: SessionId, tasks: BTreeSet<TaskId>, out: &mut Effects) {
        let Some(open) = self.sessions.get_mut(&session) else { return };
        let mut early = self.removals.early.remove(&session).unwrap_or_default();
        early.retain(|task| tasks.contains(task));
        early.extend(tasks.difference(&open.acks.named));
        self.removals.cancel(session, |round| !round.tasks.iter().any(|task| tasks.contains(task)));
        open.acks.named = tasks;
        self.begin_round(wall, session, early, out);
    }

    pub(super) fn network_applied(
        &mut self,
        wall: WallTime,
        session: SessionId,
        (index, complete): (u64, bool),
        out: &mut Effects,
    ) {
        let Some(open) = self.sessions.get_mut(&session).filter(|open| open.acks.asked == Some(index)) else { return };
        (open.acks.asked, open.acks.applied) = (None, Some((index, complete)));
        if complete {
            open.acks.complete = Some(index);
            open.acks.withdrawn.retain(|_, at| *at > index);
        }
        let node = open.node;
        self.recheck(wall, [node], out);
    }

    /// In answer to a heartbeat.
    pub(super) fn report_slow_removals(&self, session: SessionId, out: &mut Effects) {
        let rounds = self.removals.rounds.range((session, 0)..=(session, u64::MAX)).map(|(_, round)| round);
        let slow = rounds.filter(|round| round.waiting.iter().any(|node| self.session_of(*node).is_some()));
        let tasks: Vec<TaskId> = slow.flat_map(|round| round.tasks.iter().copied()).collect();
        if !tasks.is_empty() {
            out.sends.push((session, Message::Removing { tasks }));
        }
    }

    /// After a commit that changed `nodes`, once its assignments have been sent.
    pub(super) fn advance_removals(&mut self, wall: WallTime, nodes: Vec<NodeId>, out: &mut Effects) {
        for (session, tasks) in std::mem::take(&mut self.removals.early) {
            self.begin_round(wall, session, tasks, out);
        }
        self.recheck(wall, nodes, out);
    }

    /// Looks again at the rounds that wait for these nodes.
    pub(super) fn recheck(&mut self, wall: WallTime, nodes: impl IntoIterator<Item = NodeId>, out: &mut Effects) {
        for node in nodes {
            for id in self.removals.awaited.remove(&node).unwrap_or_default() {
                self.poll(wall, id, node, out);
            }
        }
    }

    /// Takes the answer of a node that the round waits for, and finishes the round with the last one.
    fn poll(&mut self, wall: WallTime, id: RoundId, node: NodeId, out: &mut Effects) {
        let Some(index) = self.removals.rounds.get(&id).map(|round| round.index) else { return };
        let answer = self.answer_of(wall, node, index, out);
        if answer == Answer::Pending {
            self.removals.awaited.entry(node).or_default().insert(id);
            return;
        }
        let Some(mut round) = self.removals.rounds.remove(&id) else { return };
        round.confirmed &= answer != Answer::Unknown;
        round.waiting.remove(&node);
        round.gone.extend((answer == Answer::Gone).then_some(node));
        let is_back = |node: &mut NodeId| !self.is_absent(*node);
        let back: Vec<NodeId> =
            if round.waiting.is_empty() { round.gone.extract_if(.., is_back).collect() } else { Vec::new() };
        round.waiting.extend(&back);
        if round.waiting.is_empty() {
            out.sends.push((id.0, Message::Removed { tasks: round.tasks, confirmed: round.confirmed }));
            return;
        }
        self.removals.rounds.insert(id, round);
        back.into_iter().for_each(|node| self.poll(wall, id, node, out));
    }

    fn is_absent(&self, node: NodeId) -> bool {
        self.session_of(node).is_none() && self.view.node(node).is_some_and(|it| it.status.state == NodeState::Down)
    }

    fn begin_round(&mut self, wall: WallTime, session: SessionId, named: BTreeSet<TaskId>, out: &mut Effects) {
        let Some(own) = self.sessions.get(&session).map(|open| open.node) else { return };
        let view = self.view.clone();
        let (mut tasks, mut unknown) = (Vec::new(), Vec::new());
        for id in named {
            // The tasks of a node that is down are in nobody's state, so it is not known who still sends to them.
            match view.task(id).filter(|task| task.node == Some(own) && !view.is_node_down(own)) {
                Some(task) if is_removed(task) => tasks.push(id),
                Some(_) => drop(self.removals.early.entry(session).or_default().insert(id)),
                None => unknown.push(id),
            }
        }
        if !unknown.is_empty() {
            out.sends.push((session, Message::Removed { tasks: unknown, confirmed: false }));
        }
        if tasks.is_empty() {
            return;
        }
        // A sidecar's connections go to its main task.
        let endpoint = |id: &TaskId| view.task(*id).and_then(|task| task.network_of).unwrap_or(*id);
        let waiting = self.possible_senders(own, &tasks.iter().map(endpoint).collect::<Vec<_>>());
        if waiting.is_empty() {
            out.sends.push((session, Message::Removed { tasks, confirmed: true }));
            return;
        }
        self.removals.begun += 1;
        let id = (session, self.removals.begun);
        let round = Round { tasks, index: view.index(), waiting: waiting.clone(), gone: Vec::new(), confirmed: true };
        self.removals.rounds.insert(id, round);
        waiting.into_iter().for_each(|node| self.poll(wall, id, node, out));
    }

    /// The nodes that may still send to these tasks of node `own`.
    fn possible_senders(&self, own: NodeId, tasks: &[TaskId]) -> BTreeSet<NodeId> {
        let stored = || tasks.iter().filter_map(|id| self.view.task(*id));
        let is_attached = stored().any(|task| !task.attachments.is_empty());
        // An ended task has left every state, and who had it is not recorded.
        let has_ended = stored().any(|task| task.status.state.is_terminal());
        let holders = self.topology.holders(tasks);
        let has_endpoint = |open: &Session| {
            holders.as_ref().is_none_or(|holders| holders.contains(&open.node))
                && tasks.iter().any(|task| open.network.has_endpoint(&self.view, *task))
        };
        let open = self
            .sessions
            .values()
            .filter(|open| has_ended || open.acks.may_have_withdrawn(tasks) || has_endpoint(open));
        // What a node without a session has is not known.
        let absent = self.nodes.iter().filter(|(_, presence)| presence.session.is_none()).map(|(node, _)| *node);
        open.map(|open| open.node).chain(absent).filter(|node| is_attached || *node == own).collect()
    }

    /// Whether the node has applied the network state of log index `index`. Asks it if that is still open.
    fn answer_of(&mut self, wall: WallTime, node: NodeId, index: u64, out: &mut Effects) -> Answer {
        let session = self.session_of(node);
        let Some(stored) = self.view.node(node) else { return Answer::Applied };
        if self.is_absent(node) {
            return if wall.since(stored.status.since) >= LONG_DOWN { Answer::Gone } else { Answer::Unknown };
        }
        let Some((session, open)) = session.and_then(|id| Some((id, self.sessions.get_mut(&id)?))) else {
            return Answer::Pending;
        };
        // Commits that do not concern a node are not sent to it, so its newest state may have a lower index.
        let sent = open.network.index;
        match open.acks.applied.filter(|(applied, _)| *applied >= index.min(sent)) {
            Some((_, true)) => Answer::Applied,
            Some((_, false)) => Answer::Unknown,
            None => {
                if open.acks.asked.is_none() {
                    open.acks.asked = Some(sent);
                    out.sends.push((session, Message::ConfirmNetwork { index: sent }));
                }
                Answer::Pending
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::is_removed;
    use crate::NodeId;
    use crate::dispatch::tests::task;
    use crate::model::{Task, TaskState};
    use crate::store::Object;

    #[test]
    fn a_task_that_may_be_revived_is_not_removed() {
        let Object::Task(task) = task(1, NodeId(1)) else { panic!("a task") };
        let stopped = |revivable| Task { desired: TaskState::Shutdown, revivable, ..(*task).clone() };
        assert!(is_removed(&stopped(false)));
        assert!(!is_removed(&stopped(true)));
    }
}
