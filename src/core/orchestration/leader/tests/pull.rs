//! An update pulls the new image before it stops a task.

use super::world::*;
use crate::model::*;
use crate::plan::service_reason;
use crate::{ServiceId, TaskId};
use std::time::Duration;

fn web(failure_action: FailureAction) -> (World, ServiceId) {
    let mut world = World::upgraded(2);
    let update = Some(UpdateConfig { failure_action, ..UpdateConfig::default() });
    let web = world.create(ServiceSpec { update, ..replicated("web", "web:1", 3) });
    world.settle();
    (world, web)
}

fn ids(world: &World, service: ServiceId) -> Vec<TaskId> {
    world.tasks(service).iter().inspect(|task| assert!(task.is_wanted() && task.is_up())).map(|task| task.id).collect()
}

#[test]
fn an_image_that_cannot_be_pulled_stops_no_task() {
    for (action, state) in [
        (FailureAction::Pause, UpdateState::Paused),
        (FailureAction::Continue, UpdateState::Paused),
        (FailureAction::Rollback, UpdateState::RollbackCompleted),
    ] {
        let (mut world, web) = web(action);
        let before = ids(&world, web);
        world.fate("web:typo", Fate::Rejected);
        world.update(web, |spec| spec.task.container.image = "web:typo".into());
        world.pass(Duration::from_secs(60));
        assert_eq!(ids(&world, web), before, "{action:?}");
        let (found, message) = world.update_state(web).unwrap();
        assert_eq!(found, state);
        assert!(
            state != UpdateState::Paused || message.starts_with("update paused: cannot pull web:typo on node host")
        );
    }
}

#[test]
fn the_same_update_pulls_again() {
    let (mut world, web) = web(FailureAction::Pause);
    world.fate("web:2", Fate::Rejected);
    world.update(web, |spec| spec.task.container.image = "web:2".into());
    world.settle();
    world.fate("web:2", Fate::Runs);
    world.update(web, |_| {});
    world.pass(Duration::from_secs(60));
    assert_eq!(world.update_state(web).unwrap().0, UpdateState::Completed);
    assert!(world.running(web).iter().all(|task| task.spec.container.image == "web:2"));
}

#[test]
fn tasks_run_on_during_the_pull_and_are_replaced_on_the_nodes_that_pulled() {
    let (mut world, web) = web(FailureAction::Pause);
    let nodes = |world: &World| world.running(web).iter().map(|task| task.node).collect::<Vec<_>>();
    let (before, placed) = (ids(&world, web), nodes(&world));
    // It would be the scheduler's first choice.
    world.change(vec![crate::store::Change::Create(node(3).into())]);
    world.registry_hangs = true;
    world.update(web, |spec| spec.task.container.image = "web:2".into());
    world.pass(Duration::from_secs(600));
    assert_eq!(ids(&world, web), before);
    assert!(service_reason(&world.view(), &world.service(web)).unwrap().starts_with("pulling web:2 on node host"));
    world.registry_hangs = false;
    world.pass(Duration::from_secs(60));
    assert_eq!(world.update_state(web).unwrap().0, UpdateState::Completed);
    assert_eq!(nodes(&world), placed);
}

#[test]
fn an_init_image_that_cannot_be_pulled_stops_no_task() {
    let (mut world, web) = web(FailureAction::Pause);
    let before = ids(&world, web);
    world.fate("init:typo", Fate::Rejected);
    let init =
        InitContainer { image: "init:typo".into(), process: Hook { command: vec!["true".into()], ..Hook::default() } };
    world.update(web, |spec| spec.task.container.pre_start = vec![init]);
    world.pass(Duration::from_secs(60));
    assert_eq!(ids(&world, web), before);
    assert!(world.update_state(web).unwrap().1.contains("cannot pull web:1 or init:typo"));
}
