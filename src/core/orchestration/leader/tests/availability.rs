//! A minimum of available replicas, named endpoints, and volumes that are replaced with their node.

use super::volumes::mount;
use super::world::*;
use crate::control::volume as control;
use crate::model::*;
use crate::plan::{service_reason, serving};
use crate::store::Change;
use crate::{NodeId, ServiceId};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

/// Three replicas of which two must be up, each on a node of its own.
fn trio(nodes: u128, edit: impl FnOnce(&mut ServiceSpec)) -> (World, ServiceId) {
    let (mut world, mut spec) = (World::upgraded(nodes), replicated("db", "db:1", 3));
    (spec.min_available, spec.task.placement.max_replicas_per_node) = (Some(2), 1);
    spec.update = Some(UpdateConfig { parallelism: 0, ..UpdateConfig::default() });
    edit(&mut spec);
    world.fate("db:1", Fate::ReadyAfter(Duration::from_secs(5)));
    let db = world.create(spec);
    world.pass(MINUTE);
    (world, db)
}

fn per_slot(placement: &'static str) -> impl FnOnce(&mut ServiceSpec) {
    move |spec| {
        spec.task.container.mounts = vec![mount("db-{{.Task.Slot}}")];
        let MountSource::Volume { labels, .. } = &mut spec.task.container.mounts[0].source else { panic!("a volume") };
        labels.insert(LABEL_PLACEMENT.into(), placement.into());
    }
}

fn keep_two(world: &mut World, db: ServiceId) {
    world.watch = Some(Box::new(move |view| assert!(serving(view, db).count() >= 2)));
}

fn node_of(world: &World, db: ServiceId, slot: u64) -> u128 {
    world
        .tasks(db)
        .iter()
        .find(|task| task.slot == slot && task.is_wanted())
        .and_then(|task| task.node)
        .map_or(0, |node| node.0)
}

#[test]
fn an_update_of_all_at_once_leaves_the_minimum_up() {
    let (mut world, db) = trio(3, |_| ());
    keep_two(&mut world, db);
    world.update(db, |spec| spec.task.force_update += 1);
    world.pass(5 * MINUTE);
    assert_eq!(world.update_state(db).unwrap().0, UpdateState::Completed);
}

#[test]
fn an_update_waits_while_a_replica_is_down_and_says_so() {
    let (mut world, db) = trio(3, per_slot("pinned"));
    let node = node_of(&world, db, 1);
    world.node_state(node, NodeState::Down);
    keep_two(&mut world, db);
    world.update(db, |spec| spec.task.force_update += 1);
    world.pass(5 * MINUTE);
    let reason = service_reason(&world.view(), &world.service(db)).unwrap();
    assert!(reason.starts_with("the update waits: 2 replicas are up, and min-available is 2"), "{reason}");
    let moved = control::start_move(&world.view(), "db-2", NodeId(node_of(&world, db, 3)), world.now);
    assert!(moved.unwrap_err().to_string().contains("fewer replicas up than its min-available"));
    world.node_state(node, NodeState::Ready);
    world.pass(5 * MINUTE);
    assert_eq!(world.update_state(db).unwrap().0, UpdateState::Completed);
}

fn problems(world: &World) -> Vec<String> {
    let health = crate::health::assess(&world.view(), true, &crate::health::Measurements::default(), world.now);
    health.problems.into_iter().filter(|problem| problem.name == "db").map(|problem| problem.message).collect()
}

#[test]
fn status_names_an_update_that_waits_although_all_replicas_are_up() {
    let (mut world, db) = trio(3, |spec| spec.min_available = Some(3));
    assert_eq!(problems(&world), [""; 0]);
    world.update(db, |spec| spec.task.force_update += 1);
    world.pass(MINUTE);
    assert!(problems(&world)[0].starts_with("the update waits: 3 replicas are up"));
}

#[test]
fn drains_take_one_replica_at_a_time() {
    let (mut world, db) = trio(5, |_| ());
    keep_two(&mut world, db);
    let drained = [1, 2, 3].map(|slot| node_of(&world, db, slot));
    drained.iter().for_each(|node| world.edit_node(*node, |node| node.spec.availability = Availability::Drain));
    world.pass(5 * MINUTE);
    // Two nodes are left, so the third replica has stopped and waits.
    assert!(world.running(db).iter().all(|task| !drained.contains(&task.node.unwrap().0)));
    let last = world.running(db)[0].node.unwrap().0;
    world.edit_node(last, |node| node.spec.availability = Availability::Drain);
    world.pass(MINUTE);
    assert!(
        service_reason(&world.view(), &world.service(db)).unwrap().starts_with(&format!("leaving host{last} waits"))
    );
}

#[test]
fn a_named_endpoint_has_its_own_address_and_its_task_is_updated_last() {
    let mut world = World::upgraded(3);
    let mut spec = replicated("db", "db:1", 3);
    spec.task.networks =
        vec![NetworkTarget::on(world.network(NetworkSpec { name: "back".into(), ..NetworkSpec::default() }))];
    let probe = EndpointProbe::defaults(ProbeAction::Tcp { port: 80 });
    spec.task.container.endpoints = vec![EndpointProbe { name: "primary".into(), probe }];
    let db = world.create(spec);
    world.pass(MINUTE);
    let endpoint = world.service(db).endpoint.clone();
    assert!(endpoint.named[0].vips.len() == 1 && endpoint.named[0].vips[0].addr != endpoint.vips[0].addr);

    assert!(problems(&world)[0].starts_with("no task passes the probe of endpoint primary"));
    let first = world.running(db).into_iter().find(|task| task.slot == 1).unwrap();
    let container = Some(ContainerStatus { endpoints: vec!["primary".into()], ..ContainerStatus::default() });
    world.change(vec![Change::TaskStatus { task: first.id, status: TaskStatus { container, ..first.status.clone() } }]);
    assert_eq!(problems(&world), [""; 0]);
    world.update(db, |spec| spec.task.force_update += 1);
    world.pass(5 * MINUTE);
    let mut new = world.running(db);
    new.sort_by_key(|task| task.meta.created.index);
    assert_eq!(new.iter().map(|task| task.slot).collect::<Vec<_>>(), [2, 3, 1]);
    assert_eq!(world.service(db).endpoint.named, endpoint.named);
}

#[test]
fn a_replaceable_volume_is_given_up_only_late_for_a_spare_node_and_with_replicas_to_copy_from() {
    let lose = |placement, nodes, lost: &[u64], time| {
        let (mut world, db) = trio(nodes, per_slot(placement));
        let homes: Vec<u128> = lost.iter().map(|slot| node_of(&world, db, *slot)).collect();
        homes.iter().for_each(|node| world.node_state(*node, NodeState::Down));
        world.silent.extend(homes.iter().map(|node| NodeId(*node)));
        world.pass(time);
        world.view().volume_by_name("db-1").is_none_or(|record| record.node != NodeId(homes[0]))
            && serving(&world.view(), db).count() == 3
    };
    assert!(lose(PLACEMENT_REPLACEABLE, 4, &[1], 7 * MINUTE));
    assert!(!lose(PLACEMENT_REPLACEABLE, 4, &[1], 4 * MINUTE));
    assert!(!lose(PLACEMENT_REPLACEABLE, 3, &[1], 7 * MINUTE));
    assert!(!lose(PLACEMENT_REPLACEABLE, 5, &[1, 2], 20 * MINUTE));
    assert!(!lose("pinned", 4, &[1], 7 * MINUTE));
}

#[test]
fn a_replaceable_volume_that_its_node_has_lost_is_given_up_once_that_node_is_down() {
    let (mut world, db) = trio(4, per_slot(PLACEMENT_REPLACEABLE));
    let (home, task) = (NodeId(node_of(&world, db, 1)), world.tasks(db).into_iter().find(|task| task.slot == 1));
    world.silent.insert(home);
    let emptied = Change::NodeVolumes { node: home, changed: Copies::new(), gone: vec!["db-1".into()] };
    world.change(vec![emptied, Change::Delete(crate::store::ObjectRef::Task(task.unwrap().id))]);
    world.pass(MINUTE);
    world.node_state(home.0, NodeState::Down);
    world.pass(7 * MINUTE);
    assert_eq!(serving(&world.view(), db).count(), 3);
}

#[test]
fn the_release_of_a_replaceable_volume_is_void_if_its_node_returns_before_it_is_committed() {
    let (mut world, db) = trio(4, per_slot(PLACEMENT_REPLACEABLE));
    let home = node_of(&world, db, 1);
    world.node_state(home, NodeState::Down);
    world.silent.insert(NodeId(home));
    world.pass(MINUTE);
    let rng = &mut <rand::rngs::StdRng as rand::SeedableRng>::seed_from_u64(1);
    let decided = crate::leader::step(&world.view(), world.now + 6 * MINUTE, &crate::leader::Scope::All, rng);
    let releases = |view: crate::store::View| {
        let mut store = crate::store::Store::from_view(view);
        let _ = decided.txns.iter().try_for_each(|txn| store.apply(store.view().index() + 1, 1, txn).map(drop));
        store.view().volume_by_name("db-1").is_none_or(|record| record.node != NodeId(home))
    };
    assert!(releases(world.view()));
    world.node_state(home, NodeState::Ready);
    assert!(!releases(world.view()));
}

#[test]
fn a_task_whose_volume_was_released_is_not_revived() {
    let (mut world, db) = trio(4, per_slot(PLACEMENT_REPLACEABLE));
    let (home, old) = (node_of(&world, db, 1), world.tasks(db).into_iter().find(|task| task.slot == 1).unwrap());
    // The replacement is assigned, but does not start.
    world.silent.extend((1..=4).map(NodeId));
    world.node_state(home, NodeState::Down);
    world.pass(7 * MINUTE);
    assert!(world.view().volume_by_name("db-1").is_none());
    world.node_state(home, NodeState::Ready);
    world.pass(MINUTE);
    assert!(!world.view().task(old.id).unwrap().is_wanted());
}
