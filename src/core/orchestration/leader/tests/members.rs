//! The membership loop.

use super::world::World;
use crate::consensus::Change::{Promote, Remove};
use crate::consensus::MemberStatus;
use crate::leader::Membership;
use crate::model::{NodeRole, RaftMember};
use crate::{Mono, NodeId};

/// A member that keeps up with the log. Node 1 leads.
pub fn member(node: u128, raft_id: u64, voter: bool) -> MemberStatus {
    let (node, leader) = (NodeId(node), node == 1);
    MemberStatus { raft_id, node, voter, leader, reachable: true, replicating: true, match_index: Some(1) }
}

#[test]
fn a_demotion_supersedes_a_promotion_and_each_change_is_started_once() {
    let (mut world, mut membership) = (World::new(2), Membership::default());
    (1..=2).for_each(|id| world.edit_node(id, |node| node.spec.role = NodeRole::Manager));
    let learner = RaftMember { raft_id: 20, voter: false };
    let members = [member(1, 10, true), member(2, 20, false)];
    let plan = membership.poll(&world.view(), &members, 1, Mono(0), world.now);
    assert_eq!(plan.start, [Promote { raft_id: 20 }]);
    world.change(plan.write.unwrap().changes);
    assert_eq!(world.view().node(NodeId(2)).unwrap().raft, Some(learner));
    assert_eq!(membership.poll(&world.view(), &members, 1, Mono(0), world.now), Default::default());

    world.edit_node(2, |node| node.spec.role = NodeRole::Worker);
    assert_eq!(membership.poll(&world.view(), &members, 1, Mono(0), world.now).start, [Remove { raft_id: 20 }]);
    membership.finished(Promote { raft_id: 20 });
    assert_eq!(
        membership.poll(&world.view(), &members, 1, Mono(0), world.now).start,
        [],
        "the removal is still running"
    );
    membership.finished(Remove { raft_id: 20 });
    assert_eq!(membership.poll(&world.view(), &members, 1, Mono(0), world.now).start, [Remove { raft_id: 20 }]);
}
