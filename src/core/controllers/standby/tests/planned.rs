//! Drains and shutdowns.

use super::*;
use crate::control::volume as control;

fn drained() -> Scene {
    let mut scene = Scene::new(None);
    scene.edit_node(1, |node| node.spec.availability = Availability::Drain);
    scene.run(2);
    scene
}

#[test]
fn a_drain_switches_all_volumes_over_in_one_move_without_a_problem() {
    let scene = drained();
    assert_eq!((scene.switched(), scene.problems()), (2, String::new()));
    let moves = Vec::from_iter(crate::volume_move::plan::moves(&scene.view()));
    assert_eq!((moves.len(), moves[0].to), (1, NodeId(2)));
}

#[test]
fn a_drain_does_not_wait_for_a_standby_on_another_drained_node() {
    let mut scene = Scene::new(None);
    [2, 1].into_iter().for_each(|id| scene.edit_node(id, |node| node.spec.availability = Availability::Drain));
    assert!(switch_over::is_awaited(&scene.view(), &scene.group(), scene.now()));
    scene.run(3);
    assert_eq!(scene.record("data").moving.map(|moving| moving.to), Some(NodeId(3)));
}

#[test]
fn a_switch_over_that_was_cancelled_is_not_started_again_at_once() {
    let mut scene = drained();
    for name in ["data", "wal"] {
        scene.harness.commit(&control::cancel_move(&scene.view(), name, "cancelled", scene.now()).unwrap());
    }
    scene.run(290);
    assert_eq!(scene.switched(), 0);
    scene.run(15);
    assert_eq!(scene.switched(), 2);
}

#[test]
fn a_node_that_shuts_down_waits_for_a_round_after_its_writer_has_stopped() {
    let mut scene = Scene::new(None);
    scene.announce(1, LABEL_SHUTTING_DOWN);
    scene.run(20);
    assert_eq!((scene.may_stop, scene.switched()), (Some(false), 0));

    let stopped = scene.now();
    scene.end_lease();
    scene.run(3);
    assert!(scene.group().copy(&scene.view()).unwrap().time >= stopped);
    assert_eq!((scene.may_stop, scene.switched()), (Some(false), 2));
}

#[test]
fn a_node_that_shuts_down_does_not_wait_for_rounds_that_fail() {
    let mut scene = Scene::new(None);
    scene.announce(1, LABEL_SHUTTING_DOWN);
    scene.lose(NodeId(2));
    scene.end_lease();
    scene.run(15);
    assert_eq!(scene.may_stop, Some(true));
}
