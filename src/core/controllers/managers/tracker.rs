//! Measures how long each node has been healthy or unhealthy, and turns a decision into a transaction.
//!
//! The timers run on one leader's monotonic clock and start with its term. So neither a clock that is set nor an outage
//! of the whole cluster makes a manager look lost.

use super::decide::{Decision, Facts, Group, RoleChange};
use super::{policy, unchanged, with_spec};
use crate::consensus::MemberStatus;
use crate::consensus::limits::PROMOTE_LAG_ENTRIES_MAX;
use crate::model::{ManagerPolicy, Node, NodeRole, NodeSpec, NodeState, RaftMember};
use crate::store::{ObjectRef, Precondition, Txn, View};
use crate::{Mono, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// A new leader changes no role for this long: it has yet to learn who answers.
const TAKEOVER_WAIT: Duration = Duration::from_secs(3);
/// A node that has just joined and has never failed is stable after this: the operator is waiting for it.
const NEW_NODE_WAIT: Duration = Duration::from_secs(3);
/// The shortest time that a promoted node gets to join the Raft group and catch up.
const CATCH_UP_MIN: Duration = Duration::from_secs(30);
/// Each failure as a manager doubles the time that a node must be stable, up to this many times.
const BACKOFF_DOUBLINGS_MAX: u32 = 4;

#[derive(Clone, Copy, Debug)]
struct History {
    role: NodeRole,
    is_healthy: bool,
    since: Mono,
    /// It joined in this term, and has neither failed nor changed its role.
    is_new: bool,
    /// How often it was demoted while unhealthy.
    failures: u32,
}

/// What one leader has seen of the nodes.
#[derive(Debug, Default)]
pub struct Tracker {
    began: Option<Mono>,
    nodes: BTreeMap<NodeId, History>,
}

/// The result of [`Tracker::poll`].
#[derive(Debug, Default)]
pub struct Outcome {
    /// Learners must not become voters yet.
    pub withholds_votes: bool,
    /// The next change, and its transaction without term and time.
    pub change: Option<(RoleChange, Txn)>,
}

impl Tracker {
    /// Records the state of the nodes and decides. `members` is the Raft group as its leader sees it.
    pub fn poll(&mut self, view: &View, members: &[MemberStatus], now: Mono) -> Outcome {
        // Also while election is off, so that turning it on does not start with a wait.
        self.observe(view, members, now);
        let began = *self.began.get_or_insert(now);
        let policy = policy(view);
        if !policy.is_on() {
            return Outcome::default();
        }
        let facts = |node| self.facts(view, node, members, &policy, now);
        let nodes: Vec<Facts<'_>> = involved(view).filter_map(facts).collect();
        let group = Group::new(policy.count, &nodes);
        let change = match group.decide() {
            Decision::Change(change) if now.since(began) >= TAKEOVER_WAIT => {
                write(view, change).map(|txn| (change, txn))
            }
            _waits => None,
        };
        Outcome { withholds_votes: group.withholds_votes(), change }
    }

    fn observe(&mut self, view: &View, members: &[MemberStatus], now: Mono) {
        self.nodes.retain(|id, _| view.node(*id).is_some());
        for node in view.nodes() {
            let (role, is_healthy) = (node.spec.role, is_healthy(node, members));
            let first = History { role, is_healthy, since: now, is_new: self.began.is_some(), failures: 0 };
            let history = self.nodes.entry(node.id).or_insert(first);
            if (history.role, history.is_healthy) != (role, is_healthy) {
                let failed = history.role == NodeRole::Manager && role == NodeRole::Worker && !history.is_healthy;
                let is_new = history.is_new && history.role == role && is_healthy;
                *history = History { is_new, failures: history.failures + u32::from(failed), ..first };
            } else if !is_healthy && is_away(view, node) {
                history.since = now;
            }
        }
    }

    fn facts<'a>(
        &self,
        view: &View,
        node: &'a Node,
        members: &[MemberStatus],
        policy: &ManagerPolicy,
        now: Mono,
    ) -> Option<Facts<'a>> {
        let history = self.nodes.get(&node.id)?;
        let member = members.iter().find(|member| member.node == node.id);
        let unchanged_for = now.since(history.since);
        let lost_after = match member.is_some_and(|member| member.voter) {
            true => policy.lost_after(),
            false => policy.lost_after().max(CATCH_UP_MIN),
        };
        let stable_after = match history.is_new {
            true => NEW_NODE_WAIT,
            false => policy.stable_after().saturating_mul(1 << history.failures.min(BACKOFF_DOUBLINGS_MAX)),
        };
        Some(Facts {
            node,
            member: member.map(|member| RaftMember { raft_id: member.raft_id, voter: member.voter }),
            is_leader: member.is_some_and(|member| member.leader),
            is_healthy: history.is_healthy,
            is_away: is_away(view, node),
            is_lost: !history.is_healthy && unchanged_for >= lost_after,
            is_stable: history.is_healthy && unchanged_for >= stable_after,
            unchanged_for,
            has_socket_user: member.is_some() && crate::group::has_socket_user(view, node.id),
        })
    }
}

/// The nodes that a decision depends on.
pub(super) fn involved(view: &View) -> impl Iterator<Item = &Node> {
    let all = view.nodes().map(|node| &**node);
    all.filter(|node| node.spec.manager_eligible || node.spec.role == NodeRole::Manager || node.raft.is_some())
}

/// Whether the node is within its restart grace, or has its turn in a maintenance or upgrade run.
pub(super) fn is_away(view: &View, node: &Node) -> bool {
    node.status.state == NodeState::Disconnected || crate::maintenance::is_away(view, node.id)
}

/// See [`Facts::is_healthy`]. A manager is judged by Raft alone: its node may be ready while its disk has failed.
fn is_healthy(node: &Node, members: &[MemberStatus]) -> bool {
    let Some(member) = members.iter().find(|member| member.node == node.id) else {
        return node.spec.role == NodeRole::Worker && node.status.state == NodeState::Ready;
    };
    let newest = members.iter().filter_map(|member| member.match_index).max().unwrap_or(0);
    let has_caught_up = member.match_index.is_some_and(|index| index > 0 && newest - index <= PROMOTE_LAG_ENTRIES_MAX);
    member.replicating && (member.voter || has_caught_up)
}

/// The preconditions cover all that the decision read. So it cannot overtake an operator's change, nor be applied
/// together with an earlier decision whose outcome was unknown.
fn write(view: &View, change: RoleChange) -> Option<Txn> {
    let node = view.node(change.node)?;
    let cluster = Precondition::Version(ObjectRef::Cluster, view.cluster()?.meta.version);
    let preconditions = involved(view).map(unchanged).chain([cluster]).collect();
    let changes = vec![with_spec(node, NodeSpec { role: change.role(), ..node.spec.clone() })];
    Some(Txn { preconditions, changes, ..Txn::default() })
}
