//! The leader's membership loop: promotes learners, removes demoted managers from the Raft group, records the group in
//! the store, advances CA and gossip key rotations, and elects managers. The daemon and the simulator both run it.

use crate::consensus::{Change as ConfChange, MemberStatus};
use crate::managers::{self, RoleChange, Tracker};
use crate::model::{NodeRole, RaftMember};
use crate::store::{Change, Txn, View};
use crate::trust::{continue_ca_rotation, continue_gossip_rotation};
use crate::{Mono, WallTime};
use std::collections::BTreeMap;
use std::time::Duration;

/// What to do after one poll.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MembershipPlan {
    /// Run these concurrently, so that a learner that never catches up blocks nobody else, and report the end of each
    /// to [`Membership::finished`]. A change supersedes an earlier one of the same member.
    pub start: Vec<ConfChange>,
    /// Propose this. If it fails, the next poll returns it again.
    pub write: Option<Txn>,
    /// What `write` does, if it elects or demotes a manager.
    pub role_change: Option<RoleChange>,
}

/// The membership changes that one leader has in flight.
#[derive(Debug, Default)]
pub struct Membership {
    in_flight: BTreeMap<u64, ConfChange>,
    tracker: Tracker,
}

impl Membership {
    /// Time between polls: membership changes are rare and never urgent.
    pub const POLL_INTERVAL: Duration = Duration::from_millis(250);

    /// Compares the Raft group, `members`, with the roles in `view`.
    pub fn poll(
        &mut self,
        view: &View,
        members: &[MemberStatus],
        term: u64,
        now: Mono,
        wall: WallTime,
    ) -> MembershipPlan {
        // Without a cluster object the store is not loaded, and without members Raft has stopped.
        if view.cluster().is_none() || members.is_empty() {
            return MembershipPlan::default();
        }
        let election = self.tracker.poll(view, members, now);
        let needed = members.iter().filter_map(|member| needed_change(view, members, member));
        let needed =
            needed.filter(|change| !(election.withholds_votes && matches!(change, ConfChange::Promote { .. })));
        let start = needed.filter(|change| self.in_flight.insert(change.raft_id(), *change) != Some(*change)).collect();
        let mut txn = Txn { term: Some(term), wall, preconditions: Vec::new(), changes: corrections(view, members) };
        // Both rotations replace the cluster object, so they take turns.
        if let Some((precondition, change)) =
            continue_ca_rotation(view).or_else(|| continue_gossip_rotation(view, wall))
        {
            txn.preconditions.push(precondition);
            txn.changes.push(change);
        }
        // Roles change only while the store agrees with the Raft group.
        match election.change.filter(|_| txn.changes.is_empty()) {
            Some((change, write)) => {
                MembershipPlan { start, write: Some(Txn { term: txn.term, wall, ..write }), role_change: Some(change) }
            }
            None => MembershipPlan { start, write: (!txn.changes.is_empty()).then_some(txn), role_change: None },
        }
    }

    /// A change ended, successfully or not. If it is still needed, the next poll starts it again.
    pub fn finished(&mut self, change: ConfChange) {
        self.in_flight.retain(|_, running| *running != change);
    }
}

fn needed_change(view: &View, members: &[MemberStatus], member: &MemberStatus) -> Option<ConfChange> {
    let raft_id = member.raft_id;
    match view.node(member.node) {
        Some(node) if node.spec.role == NodeRole::Manager => (!member.voter).then_some(ConfChange::Promote { raft_id }),
        // A voter that died a moment ago still counts as reachable. An operator's demotion probes the others first;
        // for the leader's own, a majority of them must have stored it.
        Some(node) if member.voter && managers::policy(view).is_on() => {
            let others = || members.iter().filter(|other| other.voter && other.raft_id != raft_id);
            let stored = others().filter(|other| other.match_index >= Some(node.meta.version)).count();
            (stored > others().count() / 2).then_some(ConfChange::Remove { raft_id })
        }
        Some(_) | None => Some(ConfChange::Remove { raft_id }),
    }
}

/// Changes for the nodes whose stored Raft membership differs from the real one.
fn corrections(view: &View, members: &[MemberStatus]) -> Vec<Change> {
    view.nodes()
        .filter_map(|node| {
            let member = members.iter().find(|member| member.node == node.id);
            let raft = member.map(|member| RaftMember { raft_id: member.raft_id, voter: member.voter });
            (node.raft != raft).then_some(Change::NodeRaft { node: node.id, raft })
        })
        .collect()
}
