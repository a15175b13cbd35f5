//! The volumes that belong together, and the order in which their project stops and starts.

use super::compose::deploy;
use super::groups::mounting;
use super::release::{after, problems};
use super::world::*;
use crate::control::volume as control;
use crate::model::*;
use crate::store::{Change, View};
use crate::unit::Unit;
use crate::volume_move::plan;
use crate::{Cause, NodeId, standby, volume};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

/// `web` takes requests and has no volume. It needs `db`, and so does `worker`. All data is on node 1.
fn shop(edit: impl FnOnce(&mut [ServiceSpec; 4])) -> World {
    let mut world = World::upgraded(3);
    let set_others = |world: &mut World, availability| {
        [2, 3].into_iter().for_each(|node| world.edit_node(node, |node| node.spec.availability = availability));
    };
    let needs_db = |spec| after("db", DependencyCondition::Healthy, spec);
    let mut specs = [
        mounting("db", 1, &["data", "wal"]),
        mounting("cache", 1, &["keys"]),
        needs_db(mounting("worker", 1, &["uploads"])),
        needs_db(mounting("web", 1, &[])),
    ];
    specs[3].endpoint.routes.push(Route::new("shop.example.com", 80));
    for spec in &mut specs[..3] {
        spec.task.standby = Some(StandbyPolicy { failover_after: Some(MINUTE), ..StandbyPolicy::default() });
    }
    edit(&mut specs);
    world.fate("db:1", Fate::ReadyAfter(3 * SECOND));
    set_others(&mut world, Availability::Pause);
    deploy(&mut world, specs);
    world.pass(MINUTE);
    set_others(&mut world, Availability::Active);
    world
}

fn unit_of(world: &World, name: &str) -> Vec<String> {
    let view = world.view();
    Unit::of(&view, view.volume_by_name(name).unwrap()).names
}

fn runs(view: &View, service: &str) -> bool {
    view.tasks().any(|task| task.service_name == service && task.status.state == TaskState::Running)
}

#[test]
fn a_projects_volumes_on_one_node_are_one_unit_with_one_standby() {
    let world = shop(|_| {});
    let view = world.view();
    assert_eq!(Unit::tied_to(&view, view.volume_by_name("wal").unwrap()).names, ["data", "wal"]);
    assert_eq!(unit_of(&world, "keys"), ["data", "keys", "uploads", "wal"]);
    assert_eq!(Vec::from_iter(standby::groups(&view).iter().map(standby::Group::list)), ["data, keys, uploads, wal"]);
}

#[test]
fn a_lost_projects_parts_are_promoted_apart_if_their_standbys_are_of_different_rounds() {
    for (age, expected) in [(0, 1), (1, 3)] {
        let mut world = shop(|_| {});
        let with_standby = |record: &Volume| {
            let time = crate::WallTime(if record.name == "keys" { 1000 - age } else { 1000 });
            let copy = StandbyCopy { node: NodeId(2), lineage: 7, time, cost: RoundCost::default() };
            let current = Some(CurrentCopy::of(&CopyStamp::new(7, CopyOrigin::Local)));
            Volume { current, standby: Some(Standby { copy: Some(copy), ..Standby::default() }), ..record.clone() }
        };
        let changes = world.view().volumes().map(|record| Change::Replace(with_standby(record).into())).collect();
        world.change(changes);
        world.node_state(1, NodeState::Down);
        assert_eq!(standby::groups(&world.view()).len(), expected);
    }
}

#[test]
fn volumes_that_cannot_leave_their_node_do_not_hold_the_others_back() {
    let world = shop(|specs| specs[1].task.placement.constraints.push("node.hostname==host1".into()));
    assert_eq!(unit_of(&world, "keys"), ["keys"]);
    assert_eq!(unit_of(&world, "data"), ["data", "uploads", "wal"]);
}

#[test]
fn a_drain_takes_a_projects_data_to_where_the_rest_of_it_has_gone() {
    for to in [2, 3].map(NodeId) {
        let mut world = shop(|specs| specs.iter_mut().for_each(|spec| spec.task.standby = None));
        world.apply(&control::start_move(&world.view(), "keys", to, world.now).unwrap());
        let view = world.view();
        let unit = plan::for_drain(&view, view.volume_by_name("data").unwrap());
        assert_eq!(unit.names, ["data", "uploads", "wal"]);
        assert_eq!(plan::destinations(&view, &unit)[0], to);
    }
}

#[test]
fn no_service_runs_without_its_database_during_a_cutover_and_none_is_a_problem() {
    let mut world = shop(|_| {});
    let names = unit_of(&world, "data");
    world.watch = Some(Box::new(|view| {
        let is_up = view.tasks().any(|task| task.service_name == "db" && task.is_up());
        assert!(is_up || !runs(view, "web") && !runs(view, "worker"));
    }));
    world.apply(&control::start_moves(&world.view(), &names, NodeId(2), world.now).unwrap());
    let view = world.view();
    world.apply(&plan::for_each(&names, |name| control::begin_cutover(&view, name, world.now)).unwrap());
    world.pass(20 * SECOND);
    assert!(names.iter().all(|name| volume::is_ready_for_cutover(&world.view(), name)));
    assert_eq!((runs(&world.view(), "web"), problems(&world)), (false, vec![]));

    let view = world.view();
    world.apply(&plan::for_each(&names, |name| control::finish_move(&view, name, None, world.now)).unwrap());
    assert!(world.wait(5 * SECOND, |view| ["db", "cache", "worker", "web"].iter().all(|name| runs(view, name))));
}

#[test]
fn after_the_promotion_for_a_failed_disk_the_database_starts_first() {
    for has_crashed in [false, true] {
        let mut world = shop(|_| {});
        let names = unit_of(&world, "data");
        let view = world.view();
        let promotion = Promotion {
            started: world.now,
            from: "host1".into(),
            lineage: 0,
            copied: world.now,
            is_automatic: true,
            loss: None,
            stream: None,
        };
        let source = RestoreSource { standby: Some(promotion), ..RestoreSource::default() };
        let moving =
            VolumeMove { phase: MovePhase::Cutover, restore: Some(source), ..VolumeMove::new(NodeId(2), world.now) };
        let promoted = |record: &Volume| Volume { moving: Some(moving.clone()), ..record.clone() };
        let mut changes = Vec::from_iter(view.volumes().map(|record| Change::Replace(promoted(record).into())));
        let db = view.tasks().find(|task| task.service_name == "db").unwrap();
        let failed = TaskStatus { state: TaskState::Failed, ..db.status.clone() };
        changes.extend(has_crashed.then_some(Change::TaskStatus { task: db.id, status: failed }));
        world.change(changes);
        world.pass(20 * SECOND);

        world.watch = Some(Box::new(|view| {
            assert!(view.tasks().any(|task| task.service_name == "db" && task.is_up()) || !runs(view, "worker"));
        }));
        let view = world.view();
        world.apply(&plan::for_each(&names, |name| control::finish_move(&view, name, None, world.now)).unwrap());
        assert!(world.wait(10 * SECOND, |view| runs(view, "worker")));
    }
}

#[test]
fn a_published_port_waits_for_a_task_whose_volume_is_being_cut_over() {
    let port = PortConfig { target_port: 80, published_port: 8080, ..PortConfig::default() };
    let mut world = shop(|specs| specs[1].endpoint.ports.push(port));
    world.apply(&control::start_move(&world.view(), "keys", NodeId(2), world.now).unwrap());
    world.apply(&control::begin_cutover(&world.view(), "keys", world.now).unwrap());
    world.pass(5 * SECOND);
    let fabric = crate::fabric::derive(&world.view(), NodeId(3));
    let awaited = fabric.endpoints.values().filter(|endpoint| endpoint.name.starts_with("cache."));
    assert_eq!(Vec::from_iter(awaited.map(|endpoint| (endpoint.is_awaited, endpoint.receives))), [(true, false)]);
}

#[test]
fn a_task_that_ends_with_its_host_again_and_again_is_restarted_at_once() {
    let mut world = shop(|specs| specs[1].task.restart.delay = 10 * SECOND);
    let cache = world.view().service_by_name("cache").unwrap().id;
    for _ in 0..6 {
        let task = world.only(cache);
        let status = TaskStatus { state: TaskState::Failed, cause: Cause::ContainerLost, ..task.status.clone() };
        world.change(vec![Change::TaskStatus { task: task.id, status: TaskStatus { timestamp: world.now, ..status } }]);
        world.pass(SECOND);
        assert_eq!((runs(&world.view(), "cache"), problems(&world)), (true, vec![]));
    }
}
