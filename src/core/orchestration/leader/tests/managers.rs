//! Elected managers, against a Raft group that carries out every change at once.

use super::members::member;
use super::world::{World, node};
use crate::consensus::{Change as ConfChange, MemberStatus};
use crate::control::{self, KeyRotation, Refusal};
use crate::leader::Membership;
use crate::managers::Reason::{self, *};
use crate::managers::{ZONE_LABEL, on_join, problem};
use crate::model::*;
use crate::store::{Change, Object};
use crate::{Mono, NodeId};
use std::collections::BTreeSet;

/// The default waits, in seconds.
const LOST: u64 = 300;
const STABLE: u64 = 120;

struct Rig {
    world: World,
    membership: Membership,
    members: Vec<MemberStatus>,
    now: Mono,
    /// Nodes that do not replicate the log.
    silent: BTreeSet<u128>,
    changes: Vec<(u128, Reason)>,
}

impl Rig {
    /// Nodes from 1 to `voters` vote, all `nodes` are eligible, and `wanted` managers are elected.
    fn new(nodes: u128, voters: u128, wanted: u32) -> Self {
        let mut world = World::upgraded(nodes);
        for id in 1..=nodes {
            let role = if id <= voters { NodeRole::Manager } else { NodeRole::Worker };
            world.edit_node(id, |node| (node.spec.role, node.spec.manager_eligible) = (role, true));
        }
        world.settings(|spec| spec.managers.count = wanted);
        let members = (1..=voters).map(|id| member(id, id as u64, true)).collect();
        let (membership, silent) = (Membership::default(), BTreeSet::new());
        Self { world, membership, members, now: Mono(0), silent, changes: Vec::new() }
    }

    /// The same, once all nodes are stable.
    fn stable(nodes: u128, voters: u128) -> Self {
        let mut rig = Self::new(nodes, voters, voters as u32);
        assert_eq!(rig.pass(STABLE + 1), []);
        rig
    }

    /// Polls once a second, and returns the changes of role.
    fn pass(&mut self, seconds: u64) -> Vec<(u128, Reason)> {
        (0..seconds).for_each(|_| self.poll());
        std::mem::take(&mut self.changes)
    }

    /// Polls up to the next change of role.
    fn next(&mut self) -> (u128, Reason) {
        (0..LOST * 20).find_map(|_| self.pass(1).pop()).expect("a role changes")
    }

    fn poll(&mut self) {
        self.now.0 += 1000;
        let view = self.world.view();
        for node in view.nodes().filter(|node| node.spec.role == NodeRole::Manager) {
            if !self.silent.contains(&node.id.0) && self.members.iter().all(|member| member.node != node.id) {
                self.members.push(member(node.id.0, self.now.0 + node.id.0 as u64, false));
            }
        }
        for member in &mut self.members {
            member.replicating = !self.silent.contains(&member.node.0);
            member.match_index = if member.replicating { Some(view.index()) } else { member.match_index };
        }
        let plan = self.membership.poll(&view, &self.members, 1, self.now, self.world.now);
        for change in plan.start {
            let at = self.members.iter().position(|member| member.raft_id == change.raft_id()).unwrap();
            match change {
                ConfChange::Promote { .. } => self.members[at].voter = self.members[at].replicating,
                ConfChange::Remove { .. } | ConfChange::AddLearner { .. } => drop(self.members.remove(at)),
            }
            self.membership.finished(change);
        }
        plan.write.iter().for_each(|txn| self.world.apply(txn));
        self.changes.extend(plan.role_change.map(|change| (change.node.0, change.reason)));
    }

    fn set_state(&mut self, id: u128, state: NodeState) {
        self.world.node_state(id, state);
        if state == NodeState::Ready {
            self.silent.remove(&id);
        } else {
            self.silent.insert(id);
        }
    }

    fn zones(&mut self, zones: &str) {
        for (id, zone) in (1..).zip(zones.chars()) {
            self.world.edit_node(id, |node| drop(node.spec.labels.insert(ZONE_LABEL.into(), zone.into())));
        }
    }

    fn voters(&self) -> Vec<u128> {
        self.members.iter().filter(|member| member.voter).map(|member| member.node.0).collect()
    }

    fn problem(&self) -> String {
        let replicating = self.members.iter().filter(|member| member.replicating).map(|member| member.node).collect();
        problem(&self.world.view(), &replicating).unwrap_or_default()
    }

    fn update(&mut self, id: u128, edit: impl FnOnce(&mut NodeSpec)) -> Result<(), Refusal> {
        let view = self.world.view();
        let node = view.node(NodeId(id)).unwrap();
        let mut spec = node.spec.clone();
        edit(&mut spec);
        control::update_node(&view, node.id, node.meta.version, spec, self.world.now).map(|txn| self.world.apply(&txn))
    }

    fn join(&mut self, id: u128, token: NodeRole) {
        let mut node = node(id);
        (node.spec.role, node.spec.manager_eligible) = on_join(self.world.view().cluster().unwrap(), token);
        self.world.change(vec![Change::Create(node.into())]);
    }
}

fn set_count(world: &mut World, count: u32) -> Result<(), Refusal> {
    let view = world.view();
    let cluster = view.cluster().unwrap();
    let spec = ClusterSpec { managers: ManagerPolicy { count, ..ManagerPolicy::default() }, ..cluster.spec.clone() };
    control::update_cluster(&view, cluster.meta.version, spec, KeyRotation::default(), world.now)
        .map(|txn| world.apply(&txn))
}

#[test]
fn one_manager_becomes_three_once_two_eligible_hosts_have_joined_and_caught_up() {
    let mut rig = Rig::new(1, 1, 3);
    rig.pass(1);
    rig.join(2, NodeRole::Manager);
    rig.join(3, NodeRole::Worker);
    assert_eq!(rig.pass(LOST), [], "two voters are worse than one");
    assert!(rig.problem().starts_with("1 of 3 managers: waiting for 1 more eligible node;"), "{}", rig.problem());
    rig.join(4, NodeRole::Manager);
    rig.silent.insert(4);
    assert_eq!(rig.pass(20), [(2, TooFew), (4, TooFew)]);
    assert_eq!(rig.voters(), [1], "node 2 has caught up, but waits for node 4");
    rig.silent.clear();
    assert_eq!(rig.pass(LOST), []);
    assert_eq!((rig.voters(), rig.problem()), (vec![1, 2, 4], String::new()));
}

#[test]
fn a_single_manager_stays_alone_when_one_of_its_two_learners_dies() {
    let mut rig = Rig::new(3, 1, 3);
    rig.silent.insert(3);
    assert_eq!([rig.next(), rig.next()], [(2, TooFew), (3, TooFew)]);
    rig.set_state(3, NodeState::Down);
    assert_eq!(rig.pass(LOST), [(3, Failed), (2, NotNeeded)]);
    assert_eq!(rig.members.len(), 1);
}

#[test]
fn a_lost_manager_is_demoted_only_after_the_wait_and_once_its_replacement_votes() {
    let mut rig = Rig::stable(5, 3);
    rig.set_state(2, NodeState::Down);
    assert_eq!(rig.pass(LOST), []);
    assert_eq!(rig.problem(), "host2 is replaced once it has been unreachable for 5m0s");
    rig.silent.insert(4);
    assert_eq!(rig.pass(60), [(4, ReplacesLost(NodeId(2)))]);
    assert_eq!(rig.problem(), "host4 was promoted and is catching up");
    rig.silent.remove(&4);
    assert_eq!(rig.next(), (2, Unreachable));
    assert_eq!(rig.voters(), [1, 2, 3, 4]);
    rig.pass(5);
    rig.set_state(2, NodeState::Ready);
    assert_eq!(rig.pass(LOST * 2), []);
    assert_eq!(rig.voters(), [1, 3, 4]);
}

#[test]
fn absences_shorter_than_the_wait_and_the_restart_grace_do_not_add_up() {
    let mut rig = Rig::stable(4, 3);
    for state in [NodeState::Down, NodeState::Ready, NodeState::Down, NodeState::Ready] {
        rig.set_state(2, state);
        assert_eq!(rig.pass(LOST - 1), []);
    }
    rig.set_state(2, NodeState::Disconnected);
    assert_eq!(rig.pass(LOST * 2), []);
    rig.set_state(2, NodeState::Down);
    assert_eq!(rig.pass(LOST - 1), []);
}

#[test]
fn a_manager_under_maintenance_is_replaced_only_once_the_run_has_paused() {
    let mut rig = Rig::stable(4, 3);
    let timeout = std::time::Duration::from_secs(3600);
    let action = MaintenanceAction::Lock(LockHolder { name: "patch".to_owned(), ends_with_reboot: true });
    let spec = MaintenanceSpec { action, drain: false, force: false, timeout };
    let (txn, _) = control::maintenance::start(&rig.world.view(), 1, spec, &[NodeId(2)], rig.world.now).unwrap();
    rig.world.apply(&txn);
    let set_run = |rig: &mut Rig, state| {
        let mut stored = Maintenance::clone(rig.world.view().maintenance().unwrap());
        let (node, phase, waiting, services) = (NodeId(2), StepPhase::Running, String::new(), Vec::new());
        let step = MaintenanceStep { id: 1, node, phase, since: None, waiting, restore: None, services, result: None };
        (stored.run.state, stored.run.step) = (state, Some(step));
        rig.world.change(vec![Change::Replace(Object::Maintenance(stored.into()))]);
    };
    set_run(&mut rig, MaintenanceState::Running);
    rig.set_state(2, NodeState::Down);
    assert_eq!(rig.pass(LOST * 2), []);
    set_run(&mut rig, MaintenanceState::Paused);
    assert_eq!(rig.pass(LOST - 1), []);
    assert_eq!(rig.pass(10), [(4, ReplacesLost(NodeId(2))), (2, Unreachable)]);
}

#[test]
fn a_promotion_is_cancelled_when_the_lost_manager_returns() {
    let mut rig = Rig::stable(4, 3);
    rig.set_state(2, NodeState::Down);
    rig.silent.insert(4);
    rig.next();
    rig.set_state(2, NodeState::Ready);
    assert_eq!(rig.pass(LOST * 2), [(4, NotNeeded)]);
    assert_eq!(rig.voters(), [1, 2, 3]);
}

#[test]
fn a_candidate_that_dies_gives_way_to_the_next() {
    let mut rig = Rig::stable(5, 3);
    rig.set_state(2, NodeState::Down);
    rig.silent.insert(4);
    rig.next();
    rig.set_state(4, NodeState::Down);
    assert_eq!(rig.pass(20), [(4, Failed), (5, ReplacesLost(NodeId(2))), (2, Unreachable)]);
}

#[test]
fn a_candidate_that_never_catches_up_is_tried_less_and_less_often() {
    let mut rig = Rig::stable(4, 3);
    rig.set_state(2, NodeState::Down);
    rig.silent.insert(4);
    rig.next();
    for backoff in [2, 4, 8] {
        assert_eq!(rig.next(), (4, Failed));
        assert_eq!(rig.pass(STABLE * backoff), []);
        assert_eq!(rig.pass(2), [(4, ReplacesLost(NodeId(2)))]);
    }
}

#[test]
fn a_new_leader_waits_again_but_completes_a_replacement_at_once() {
    let mut rig = Rig::stable(4, 3);
    rig.set_state(2, NodeState::Down);
    rig.pass(LOST - 1);
    rig.membership = Membership::default();
    assert_eq!(rig.pass(LOST), []);
    assert_eq!(rig.next(), (4, ReplacesLost(NodeId(2))));
    rig.membership = Membership::default();
    assert_eq!(rig.pass(10), [(2, Unreachable)]);
}

#[test]
fn without_a_candidate_or_a_quorum_a_lost_manager_keeps_its_vote() {
    let mut rig = Rig::stable(4, 3);
    rig.update(4, |spec| spec.manager_eligible = false).unwrap();
    rig.set_state(2, NodeState::Down);
    assert_eq!(rig.pass(LOST * 2), []);
    assert!(rig.problem().starts_with("no eligible node is ready to replace host2;"), "{}", rig.problem());
    rig.update(4, |spec| spec.manager_eligible = true).unwrap();
    rig.set_state(3, NodeState::Down);
    assert_eq!(rig.pass(LOST * 2), []);
}

#[test]
fn a_lower_number_demotes_the_unreachable_first_and_never_the_leader() {
    let mut rig = Rig::stable(5, 5);
    rig.set_state(3, NodeState::Down);
    set_count(&mut rig.world, 1).unwrap();
    assert_eq!(rig.pass(30), [(3, Unreachable), (5, TooMany), (4, TooMany), (2, TooMany)]);
    assert_eq!(rig.voters(), [1]);
}

#[test]
fn a_voter_stays_in_the_group_until_a_majority_of_the_others_has_stored_its_demotion() {
    let mut rig = Rig::stable(3, 3);
    set_count(&mut rig.world, 1).unwrap();
    assert_eq!(rig.next(), (3, TooMany));
    rig.set_state(2, NodeState::Down);
    assert_eq!(rig.next(), (2, Unreachable));
    assert_eq!(rig.voters(), [1, 2, 3], "nodes 1 and 2 alone would have no quorum");
    rig.pass(10);
    assert_eq!(rig.voters(), [1]);
}

#[test]
fn managers_spread_over_zones_and_then_stay() {
    let mut rig = Rig::stable(6, 3);
    rig.zones("aa");
    assert_eq!(rig.pass(LOST), [], "not while a manager's zone is unknown");
    rig.zones("aaabbc");
    assert_eq!(rig.pass(LOST * 3), [(4, Spreads), (3, TooMany), (6, Spreads), (2, TooMany)]);
    rig.set_state(4, NodeState::Down);
    assert_eq!(rig.next(), (5, ReplacesLost(NodeId(4))));
}

#[test]
fn a_drained_node_is_chosen_last() {
    let mut rig = Rig::stable(5, 3);
    rig.update(4, |spec| spec.availability = Availability::Drain).unwrap();
    rig.set_state(2, NodeState::Down);
    assert_eq!(rig.next().0, 5);
}

#[test]
fn an_operator_can_retire_a_manager_but_not_promote_one() {
    let mut rig = Rig::stable(5, 3);
    let refusal = rig.update(4, |spec| spec.role = NodeRole::Manager).unwrap_err();
    assert!(refusal.to_string().contains("--manager-eligible host4"), "{refusal}");
    rig.update(2, |spec| spec.manager_eligible = false).unwrap();
    assert_eq!(rig.pass(20), [(4, ReplacesIneligible(NodeId(2))), (2, Ineligible)]);
    rig.update(5, |spec| spec.manager_eligible = false).unwrap();
    rig.update(3, |spec| spec.role = NodeRole::Worker).unwrap();
    assert_eq!(rig.pass(LOST * 2), [], "a demotion by hand is not undone");
    assert_eq!(rig.voters(), [1, 4]);
}

#[test]
fn turning_it_on_makes_only_the_managers_eligible_and_off_changes_no_role() {
    let mut rig = Rig::new(3, 1, 0);
    assert_eq!(rig.pass(LOST), []);
    assert_eq!(on_join(rig.world.view().cluster().unwrap(), NodeRole::Manager), (NodeRole::Manager, false));
    (1..=3).for_each(|id| rig.update(id, |spec| spec.manager_eligible = false).unwrap());
    for count in [2, 4, 9] {
        assert!(set_count(&mut rig.world, count).unwrap_err().to_string().contains("use 1, 3, 5 or 7"));
    }
    set_count(&mut rig.world, 3).unwrap();
    let eligible: Vec<bool> = rig.world.view().nodes().map(|node| node.spec.manager_eligible).collect();
    assert_eq!(eligible, [true, false, false]);
}
