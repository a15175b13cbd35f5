//! `failover_after`, and hosts that are half lost.

use super::*;
use crate::control::volume as control;
use crate::controller::{Effect, Input};

#[test]
fn a_promotion_comes_after_failover_after_and_names_the_lost_writes() {
    let mut scene = Scene::automatic();
    let copied = scene.group().copy(&scene.view()).unwrap().time;
    let lost = scene.now();
    scene.lose_source();
    scene.run(20);
    scene.end_lease();
    scene.run(8);
    assert_eq!(scene.promoted(), 0);
    scene.run(3);
    let promotion = scene.record("data").promotion().cloned().unwrap();
    let loss = promotion.loss.unwrap();
    assert_eq!((promotion.copied, loss.noticed), (copied, lost));
    assert!(loss.fenced > lost + 25 * SECOND && loss.fenced <= lost + 30 * SECOND, "{loss:?}");
    assert!(status::given_up(&promotion).starts_with(&format!("the writes from {} to ", copied.rfc3339())));
}

#[test]
fn the_bound_on_lost_writes_ends_with_the_loss() {
    for (behind, waited, expected) in [(60, 3000, 2), (100, 40, 0)] {
        let mut scene = Scene::automatic();
        scene.failing = Some(NodeId(1));
        scene.run(behind);
        scene.lose_source();
        scene.harness.now.leader = scene.now() + waited * SECOND;
        scene.end_lease();
        scene.run(3);
        assert_eq!(scene.promoted(), expected, "{}", scene.problems());
    }
}

#[test]
fn a_promotion_takes_over_from_a_move_in_any_phase() {
    for (to, is_cut_over) in [(2, false), (2, true), (3, false), (3, true)] {
        let mut scene = Scene::automatic();
        let names = scene.group().unit.names;
        scene.harness.commit(&control::start_moves(&scene.view(), &names, NodeId(to), scene.now()).unwrap());
        assert_eq!(scene.switched(), if to == 2 { 2 } else { 0 });
        for name in names.iter().filter(|_| is_cut_over) {
            scene.harness.commit(&control::begin_cutover(&scene.view(), name, scene.now()).unwrap());
        }
        scene.run(1);
        scene.lose_source();
        scene.end_lease();
        scene.run(33);
        assert_eq!((scene.promoted(), scene.record("data").moving.unwrap().to), (2, NodeId(2)));
    }
}

#[test]
fn a_failed_disk_under_a_live_node_is_a_loss_and_its_writer_is_waited_for() {
    let mut scene = Scene::automatic();
    scene.announce(1, LABEL_FAILED_DISK);
    scene.run(28);
    assert!(scene.promoted() == 0 && scene.problems().contains("unless the disk returns"), "{}", scene.problems());
    scene.run(5);
    assert_eq!(scene.promoted(), 2);
    assert!(!crate::volume::is_ready_for_cutover(&scene.view(), "data"));
    scene.end_lease();
    assert!(crate::volume::is_ready_for_cutover(&scene.view(), "data"));
}

#[test]
fn a_target_is_kept_through_a_reboot_and_replaced_when_it_fails() {
    type Fault = fn(&mut Scene);
    let faults: [(Fault, u128); 3] = [
        (|scene| scene.lose(NodeId(2)), 2),
        (|scene| scene.edit_node(2, |node| node.spec.availability = Availability::Drain), 2),
        (|scene| scene.announce(2, LABEL_FAILED_DISK), 3),
    ];
    for (fault, at_first) in faults {
        let mut scene = Scene::automatic();
        fault(&mut scene);
        scene.run(20);
        assert_eq!((scene.target(), scene.problems()), (Some(at_first), String::new()));
        scene.run(30);
        assert_eq!(scene.target(), Some(3));
    }
}

#[test]
fn a_target_that_never_responds_is_replaced() {
    let mut scene = Scene::automatic();
    scene.harness.now.mono = scene.harness.now.mono + 10 * SECOND;
    let view = scene.view();
    let unanswered = scene.harness.driver.input(scene.harness.now, &view, Input::Wake);
    let is_open =
        |effect: &Effect<Request>| matches!(effect, Effect::Call(_, Request::Node(_, Operation::Open { .. })));
    assert!(unanswered.iter().any(is_open));
    scene.run(55);
    assert_eq!(scene.target(), Some(2));
    scene.run(15);
    assert_eq!(scene.target(), Some(3));
}
