//! Which copy a volume's record follows when its holder cannot continue.

use super::volumes::mount;
use super::world::*;
use crate::NodeId;
use crate::model::*;
use crate::store::Change;
use std::time::Duration;

const HOLDER: u128 = 1;
/// The holder's host, after it has joined again.
const REJOINED: u128 = 2;
const MOVE_TARGET: u128 = 3;
const RESTORE_TARGET: u128 = 4;

fn live() -> CopyStamp {
    CopyStamp { generation: 4, ..CopyStamp::new(7, CopyOrigin::Local) }
}

fn sealed(stamp: CopyStamp) -> CopyStamp {
    CopyStamp { handover: Some(Handover { move_id: "lost".into(), to: NodeId(MOVE_TARGET) }), ..stamp }
}

fn restored() -> CopyStamp {
    CopyStamp { parent: live().lineage, generation: 1, ..CopyStamp::new(8, CopyOrigin::Move) }
}

fn world_with(copies: &[(u128, CopyStamp)]) -> World {
    let mut world = World::upgraded(4);
    for (node, host) in [(HOLDER, 1), (REJOINED, 1), (MOVE_TARGET, 3), (RESTORE_TARGET, 4)] {
        world.edit_node(node, |node| {
            node.status.addr = Some([10, 0, 0, host].into());
            node.description.as_mut().unwrap().hostname = format!("host{host}");
        });
    }
    for (node, stamp) in copies {
        let copy = HeldCopy { stamp: stamp.clone(), content: CopyContent::Data, disowned: false };
        let changed = [("data".to_owned(), copy)].into();
        world.change(vec![Change::NodeVolumes { node: NodeId(*node), changed, gone: Vec::new() }]);
    }
    world
}

/// The node that the record of the live copy names once its holder is down.
fn successor(copies: &[(u128, CopyStamp)], cancelled: &[&str]) -> u128 {
    let mut world = world_with(copies);
    world.node_state(HOLDER, NodeState::Down);
    let cancelled = cancelled.iter().map(ToString::to_string).collect();
    let current = Some(CurrentCopy { cancelled, ..CurrentCopy::of(&live()) });
    world.change(vec![Change::Create(Volume { current, ..Volume::new("data", NodeId(HOLDER)) }.into())]);
    world.lead();
    world.view().volume_by_name("data").unwrap().node.0
}

#[test]
fn a_handover_counts_after_its_source_has_joined_again() {
    let copies = [(REJOINED, sealed(live())), (MOVE_TARGET, live().delivered())];
    assert_eq!(successor(&copies, &["another"]), MOVE_TARGET);
    assert_eq!(successor(&copies, &["lost"]), REJOINED);
}

#[test]
fn an_unused_restore_does_not_replace_live_data() {
    assert_eq!(successor(&[(REJOINED, live()), (RESTORE_TARGET, restored())], &[]), REJOINED);
}

#[test]
fn an_unused_restore_does_not_replace_moved_data() {
    let copies = [(HOLDER, sealed(live())), (MOVE_TARGET, live().delivered()), (RESTORE_TARGET, restored())];
    assert_eq!(successor(&copies, &["restore"]), MOVE_TARGET);
}

#[test]
fn an_unused_restore_does_not_replace_missing_data() {
    let unrelated = CopyStamp::new(9, CopyOrigin::Image);
    assert_eq!(successor(&[(HOLDER, unrelated), (RESTORE_TARGET, restored())], &[]), HOLDER);
}

#[test]
fn an_unused_restore_does_not_hide_a_loss_from_the_next_restore() {
    let mut world = world_with(&[(HOLDER, live()), (RESTORE_TARGET, restored())]);
    world.node_state(HOLDER, NodeState::Down);
    let record = Volume { current: Some(CurrentCopy::of(&live())), ..Volume::new("data", NodeId(HOLDER)) };
    assert!(crate::backup::recovery::is_lost(&world.view(), &record));
}

#[test]
fn a_restore_is_followed_if_it_was_used_or_made_in_place() {
    let used = CopyStamp { generation: 3, origin: CopyOrigin::Local, ..restored() };
    assert_eq!(successor(&[(REJOINED, live()), (RESTORE_TARGET, used)], &[]), RESTORE_TARGET);
    assert_eq!(successor(&[(REJOINED, restored())], &[]), REJOINED);
}

#[test]
fn an_adopted_copy_that_moved_before_its_first_use_is_followed() {
    let adopted = CopyStamp { generation: 0, origin: CopyOrigin::Local, ..restored() };
    assert_eq!(successor(&[(MOVE_TARGET, adopted.delivered()), (HOLDER, sealed(adopted))], &[]), MOVE_TARGET);
}

#[test]
fn without_a_record_the_user_chooses_between_live_data_and_an_unused_restore() {
    let mut world = world_with(&[(HOLDER, live()), (RESTORE_TARGET, restored())]);
    let mut spec = replicated("db", "db:1", 1);
    spec.task.container.mounts = vec![mount("data")];
    let db = world.create(spec);
    world.pass(Duration::from_secs(60));
    let task = world.only(db);
    assert_eq!(task.node, None);
    assert!(task.status.err.contains("swarm volume adopt data"), "{}", task.status.err);
}
