//! The leader's membership loop: promotes learners, removes demoted managers from the Raft group, records the group in
//! the store, and advances CA and gossip key rotations. The daemon and the simulator both run it.

use crate::consensus::Change as ConfChange;
use crate::model::{NodeRole, RaftMember};
use crate::store::{Change, Txn, View};
use crate::trust::{continue_ca_rotation, continue_gossip_rotation};
use crate::{NodeId, WallTime};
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
}

/// The membership changes that one leader has in flight.
#[derive(Debug, Default)]
pub struct Membership {
    in_flight: BTreeMap<u64, ConfChange>,
}

impl Membership {
    /// Time between polls: membership changes are rare and never urgent.
    pub const POLL_INTERVAL: Duration = Duration::from_millis(250);

    /// Compares the Raft group, `members`, with the roles in `view`.
    pub fn poll(&mut self, view: &View, members: &[(NodeId, RaftMember)], term: u64, wall: WallTime) -> MembershipPlan {
        // Without a cluster object the store is not loaded, and without members Raft has stopped.
        if view.cluster().is_none() || members.is_empty() {
            return MembershipPlan::default();
        }
        let needed = members.iter().filter_map(|(node, member)| needed_change(view, *node, *member));
        let start = needed.filter(|change| self.in_flight.insert(change.raft_id(), *change) != Some(*change)).collect();
        let mut txn = Txn { term: Some(term), wall, preconditions: Vec::new(), changes: corrections(view, members) };
        // Both rotations replace the cluster object, so they take turns.
        if let Some((precondition, change)) =
            continue_ca_rotation(view).or_else(|| continue_gossip_rotation(view, wall))
        {
            txn.preconditions.push(precondition);
            txn.changes.push(change);
        }
        MembershipPlan { start, write: (!txn.changes.is_empty()).then_some(txn) }
    }

    /// A change ended, successfully or not. If it is still needed, the next poll starts it again.
    pub fn finished(&mut self, change: ConfChange) {
        self.in_flight.retain(|_, running| *running != change);
    }
}

fn needed_change(view: &View, node: NodeId, RaftMember { raft_id, voter }: RaftMember) -> Option<ConfChange> {
    if view.node(node).is_some_and(|node| node.spec.role == NodeRole::Manager) {
        (!voter).then_some(ConfChange::Promote { raft_id })
    } else {
        Some(ConfChange::Remove { raft_id })
    }
}

/// Changes for the nodes whose stored Raft membership differs from the real one.
fn corrections(view: &View, members: &[(NodeId, RaftMember)]) -> Vec<Change> {
    view.nodes()
        .filter_map(|node| {
            let raft = members.iter().find(|(id, _)| *id == node.id).map(|(_, member)| *member);
            (node.raft != raft).then_some(Change::NodeRaft { node: node.id, raft })
        })
        .collect()
}
