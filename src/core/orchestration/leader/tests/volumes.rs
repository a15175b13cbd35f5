//! Tasks stay with their local named volumes.

use super::world::*;
use crate::control::volume as control;
use crate::model::*;
use crate::plan::{service_reason, waiting_reason};
use crate::store::{Change, ObjectRef};
use crate::{NodeId, ServiceId, VolumeId, leader, volume};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

pub(super) fn mount(name: &str) -> Mount {
    let source = MountSource::volume(name);
    Mount { target: format!("/mnt/{}", name.len()), source, read_only: false }
}

fn with_volume(name: &str, replicas: u64, volume: &str) -> ServiceSpec {
    let mut spec = replicated(name, "db:1", replicas);
    spec.task.container.mounts = vec![mount(volume)];
    spec
}

fn set_opt_out(spec: &mut ServiceSpec, opts_out: bool) {
    let MountSource::Volume { labels, .. } = &mut spec.task.container.mounts[0].source else { panic!("a volume") };
    *labels = opts_out.then(|| (LABEL_PLACEMENT.into(), PLACEMENT_ANY.into())).into_iter().collect();
}

fn set_availability(world: &mut World, node: u128, availability: Availability) {
    world.edit_node(node, |node| node.spec.availability = availability);
}

/// Service `db` with volume `data` on host1, which other tasks make the scheduler's last choice.
fn database(mut world: World) -> (World, ServiceId) {
    [2, 3].into_iter().for_each(|node| set_availability(&mut world, node, Availability::Pause));
    let db = world.create(with_volume("db", 1, "data"));
    let mut ballast = replicated("ballast", "ballast:1", 5);
    ballast.task.placement.constraints = vec!["node.hostname==host1".into()];
    world.create(ballast);
    world.settle();
    [2, 3].into_iter().for_each(|node| set_availability(&mut world, node, Availability::Active));
    (world, db)
}

fn runs_on(world: &World, service: ServiceId) -> u128 {
    let task = world.only(service);
    assert!(task.is_up(), "{task:#?}");
    task.node.unwrap().0
}

fn reason(world: &World, service: ServiceId) -> String {
    waiting_reason(&world.view(), &world.only(service), world.now).unwrap_or_default()
}

fn recorded(world: &World) -> Option<u128> {
    world.view().volume_by_name("data").map(|volume| volume.node.0)
}

#[test]
fn a_task_stays_through_updates_rollbacks_and_crashes_at_either_feature_level() {
    for world in [World::new(3), World::upgraded(3)] {
        let (mut world, db) = database(world);
        world.update(db, |spec| spec.task.force_update += 1);
        world.pass(MINUTE);
        world.fate("db:2", Fate::FailsAfter(Duration::from_secs(1)));
        world.update(db, |spec| spec.task.container.image = "db:2".into());
        world.pass(2 * MINUTE);
        assert!(world.tasks(db).iter().all(|task| task.node == Some(NodeId(1))));
        world.rollback(db);
        world.pass(MINUTE);
        assert_eq!(runs_on(&world, db), 1);
    }
}

#[test]
fn a_task_waits_for_its_node_however_long_and_keeps_its_container() {
    for world in [World::new(3), World::upgraded(3)] {
        let (mut world, db) = database(world);
        let first = world.only(db).id;
        world.node_state(1, NodeState::Down);
        world.pass(48 * 60 * MINUTE);
        assert_eq!(reason(&world, db), "waiting for volume data on host1, which is down");
        world.node_state(1, NodeState::Ready);
        world.settle();
        assert_eq!((world.only(db).id, runs_on(&world, db)), (first, 1));
    }
}

#[test]
fn a_drain_leaves_the_task_running_and_an_update_waits_for_the_node() {
    let (mut world, db) = database(World::upgraded(3));
    let first = world.only(db).id;
    set_availability(&mut world, 1, Availability::Drain);
    world.update(db, |spec| spec.task.force_update += 1);
    world.pass(MINUTE);
    assert_eq!((world.only(db).id, runs_on(&world, db)), (first, 1));
    let waiting = service_reason(&world.view(), &world.service(db));
    assert_eq!(waiting.unwrap(), "waiting for volume data on host1, which is drained");
    assert_eq!(crate::audit::audit_settled(&world.view()), []);
    set_availability(&mut world, 1, Availability::Active);
    world.pass(MINUTE);
    assert_eq!((world.update_state(db).unwrap().0, runs_on(&world, db)), (UpdateState::Completed, 1));
}

#[test]
fn the_record_outlives_the_service() {
    let (mut world, db) = database(World::upgraded(3));
    world.remove(db);
    world.settle();
    assert_eq!((world.view().service(db), recorded(&world)), (None, Some(1)));
    world.node_state(1, NodeState::Down);
    let again = world.create(with_volume("db", 1, "data"));
    world.settle();
    assert_eq!(reason(&world, again), "waiting for volume data on host1, which is down");
    world.node_state(1, NodeState::Ready);
    world.settle();
    assert_eq!(runs_on(&world, again), 1);
}

#[test]
fn a_task_that_never_started_binds_nothing() {
    let mut world = World::upgraded(2);
    world.fate("db:1", Fate::Rejected);
    let db = world.create(with_volume("db", 1, "data"));
    world.pass(MINUTE);
    assert_eq!(recorded(&world), None);
    assert!([1, 2].iter().all(|id| world.tasks(db).iter().any(|task| task.node == Some(NodeId(*id)))));
}

#[test]
fn services_that_share_a_volume_go_to_a_node_that_suits_them_all() {
    let mut world = World::upgraded(3);
    let web = world.create(with_volume("web", 3, "data"));
    let app = world.create(with_volume("app", 1, "data"));
    let mut backup = with_volume("backup", 1, "data");
    backup.task.placement.constraints = vec!["node.hostname==host3".into()];
    let backup = world.create(backup);
    world.settle();
    assert_eq!((runs_on(&world, app), runs_on(&world, backup), world.spread(web)), (3, 3, [(3, 3)].into()));
}

#[test]
fn replicas_with_one_volume_name_spread_and_the_last_one_is_where_the_data_is() {
    let (mut world, db) = database(World::upgraded(3));
    let scale = |world: &mut World, replicas| {
        world.update(db, |spec| spec.mode = ServiceMode::Replicated { replicas });
        world.pass(MINUTE);
    };
    let first = world.only(db).id;
    scale(&mut world, 3);
    assert_eq!(world.spread(db).len(), 3);
    scale(&mut world, 1);
    assert_eq!(world.only(db).id, first);
    scale(&mut world, 2);
    set_availability(&mut world, 1, Availability::Drain);
    world.pass(MINUTE);
    set_availability(&mut world, 1, Availability::Active);
    scale(&mut world, 1);
    assert_eq!(runs_on(&world, db), 1);
}

#[test]
fn each_slot_stays_with_its_own_volume_and_the_highest_slots_go_first() {
    let mut world = World::upgraded(3);
    let kv = world.create(with_volume("kv", 3, "kv-{{.Task.Slot}}"));
    world.settle();
    let places = |world: &World| world.running(kv).iter().map(|task| (task.slot, task.node)).collect::<Vec<_>>();
    let before = places(&world);
    assert_eq!(world.spread(kv).len(), 3);
    world.update(kv, |spec| spec.mode = ServiceMode::Replicated { replicas: 1 });
    world.settle();
    assert_eq!(places(&world), before[..1]);
    world.change(vec![Change::Create(node(4).into())]);
    world.update(kv, |spec| (spec.mode, spec.task.force_update) = (ServiceMode::Replicated { replicas: 3 }, 1));
    world.pass(MINUTE);
    assert_eq!(places(&world), before);
    assert_eq!(world.view().volume_by_name("kv-2").map(|volume| volume.node), before[1].1);
}

#[test]
fn names_that_differ_by_node_or_task_and_global_services_are_not_recorded() {
    let mut world = World::upgraded(2);
    world.create(with_volume("a", 1, "a-{{.Node.Hostname}}"));
    world.create(with_volume("b", 1, "b-{{.Task.ID}}"));
    world.create(ServiceSpec { mode: ServiceMode::Global, ..with_volume("c", 1, "c-{{.Task.Slot}}") });
    world.settle();
    assert_eq!(world.view().volumes().count(), 0);
}

#[test]
fn a_service_that_opts_out_moves_and_is_adopted_where_it_runs_when_it_opts_in() {
    let (mut world, db) = database(World::upgraded(3));
    world.update(db, |spec| set_opt_out(spec, true));
    world.pass(MINUTE);
    let node = runs_on(&world, db);
    assert_ne!(node, 1);
    world.update(db, |spec| set_opt_out(spec, false));
    world.pass(MINUTE);
    assert_eq!((runs_on(&world, db), recorded(&world)), (node, Some(node)));
}

#[test]
fn services_found_on_separate_copies_keep_them() {
    let mut world = World::upgraded(2);
    let create = |world: &mut World, name: &str, host: &str| {
        let mut spec = with_volume(name, 1, "data");
        spec.task.placement.constraints = vec![format!("node.hostname=={host}")];
        set_opt_out(&mut spec, true);
        world.create(spec)
    };
    let (a, b) = (create(&mut world, "a", "host1"), create(&mut world, "b", "host2"));
    world.settle();
    for service in [a, b] {
        world.update(service, |spec| {
            set_opt_out(spec, false);
            spec.task.placement.constraints.clear();
        });
    }
    world.pass(MINUTE);
    assert_eq!((runs_on(&world, a), runs_on(&world, b)), (1, 2));
    assert_eq!(world.view().volume_by_name("data").unwrap().forks.len(), 1);
    [1, 2].into_iter().for_each(|node| world.node_state(node, NodeState::Down));
    assert!(control::release(&world.view(), "data", world.now).unwrap_err().to_string().contains("a separate copy"));
}

#[test]
fn a_release_lets_the_task_start_elsewhere_and_is_refused_while_it_runs() {
    let (mut world, db) = database(World::upgraded(3));
    let refusal = control::release(&world.view(), "data", world.now).unwrap_err().to_string();
    assert!(refusal.contains("service db uses it on host1"), "{refusal}");
    world.node_state(1, NodeState::Down);
    world.change(vec![Change::Delete(ObjectRef::Node(NodeId(1)))]);
    world.pass(MINUTE);
    let remedy = "run \"swarm backup restore\" if it has a backup, or \"swarm volume release data\"";
    assert!(reason(&world, db).contains(&format!("was removed from the cluster; {remedy}")));
    world.apply(&control::release(&world.view(), "data", world.now).unwrap());
    world.settle();
    assert_eq!(recorded(&world), Some(runs_on(&world, db)));
}

#[test]
fn a_released_record_goes_with_its_tasks() {
    let (mut world, db) = database(World::upgraded(3));
    [1, 2, 3].into_iter().for_each(|node| set_availability(&mut world, node, Availability::Drain));
    world.apply(&control::release(&world.view(), "data", world.now).unwrap());
    world.settle();
    world.remove(db);
    world.settle();
    assert_eq!(world.view().meta(ObjectRef::Volume(VolumeId::of("data"))), None);
}

#[test]
fn a_move_stops_the_task_only_for_the_cutover() {
    let (mut world, db) = database(World::upgraded(3));
    world.stop_time = Duration::from_secs(2);
    world.apply(&control::start_move(&world.view(), "data", NodeId(3), world.now).unwrap());
    world.pass(MINUTE);
    assert_eq!(runs_on(&world, db), 1);
    world.apply(&control::begin_cutover(&world.view(), "data", world.now).unwrap());
    world.settle();
    assert!(control::finish_move(&world.view(), "data", None, world.now).is_err(), "the task is still stopping");
    assert!(world.wait(MINUTE, |view| volume::is_idle(view, "data")));
    assert_eq!(reason(&world, db), "waiting for volume data, which is being moved to host3");
    world.apply(&control::finish_move(&world.view(), "data", None, world.now).unwrap());
    world.settle();
    assert_eq!(runs_on(&world, db), 3);
    assert_eq!(world.view().volume_by_name("data").unwrap().stale, [NodeId(1)]);
}

#[test]
fn a_placement_that_was_decided_before_the_cutover_is_rejected() {
    let (mut world, _) = database(World::upgraded(3));
    world.apply(&control::start_move(&world.view(), "data", NodeId(3), world.now).unwrap());
    world.create(with_volume("late", 1, "data"));
    let step = leader::step(&world.view(), world.now, &leader::Scope::All, &mut world.rng);
    world.apply(&control::begin_cutover(&world.view(), "data", world.now).unwrap());
    let index = world.view().index() + 1;
    assert!(world.store.apply(index, 1, &step.txns[0]).is_err());
}

#[test]
fn a_failed_replacement_that_an_older_leader_left_on_another_node_is_not_taken_for_the_data() {
    let (mut world, db) = database(World::new(3));
    let first = world.only(db);
    let status = TaskStatus { state: TaskState::Failed, ..first.status.clone() };
    let failed = Task {
        id: crate::TaskId(7),
        node: Some(NodeId(2)),
        desired: TaskState::Shutdown,
        status,
        ..Task::clone(&first)
    };
    world.change(vec![Change::Create(crate::store::Object::Task(failed.into()))]);
    (1..=3).for_each(|node| world.upgrade(node));
    world.pass(MINUTE);
    assert_eq!((world.only(db).id, recorded(&world)), (first.id, Some(1)));
}

#[test]
fn without_a_record_a_long_run_of_rejected_tasks_does_not_erase_where_the_data_is() {
    let (mut world, db) = database(World::new(3));
    world.fate("db:typo", Fate::Rejected);
    world.update(db, |spec| spec.task.container.image = "db:typo".into());
    world.pass(10 * MINUTE);
    world.rollback(db);
    world.pass(MINUTE);
    assert_eq!(runs_on(&world, db), 1);
}

#[test]
fn another_service_goes_to_a_recorded_volume_while_its_owner_is_away() {
    let (mut world, db) = database(World::upgraded(3));
    world.remove(db);
    world.settle();
    let web = world.create(with_volume("web", 2, "data"));
    world.settle();
    assert_eq!(world.spread(web), [(1, 2)].into());
}

#[test]
fn an_update_that_could_never_be_placed_stops_nothing() {
    let (mut world, db) = database(World::upgraded(3));
    let first = world.only(db).id;
    world.apply(&control::register(&world.view(), "elsewhere", NodeId(2), world.now).unwrap());
    let edits: [fn(&mut TaskSpec); 3] = [
        |task| task.resources.reservations.memory_bytes = 1 << 40,
        |task| task.container.mounts.push(mount("elsewhere")),
        |task| task.placement.constraints = vec!["node.hostname==host2".into()],
    ];
    for edit in edits {
        world.update(db, |spec| {
            *spec = with_volume("db", 1, "data");
            edit(&mut spec.task);
        });
        world.pass(MINUTE);
        assert_eq!(world.only(db).id, first);
        assert!(
            service_reason(&world.view(), &world.service(db)).unwrap().starts_with("waiting for volume data on host1")
        );
    }
}

#[test]
fn a_pod_follows_the_volume_of_a_slot_in_which_its_sidecar_has_no_task() {
    let mut world = World::upgraded(3);
    let mut spec = with_volume("sidecar", 2, "data-{{.Task.Slot}}");
    spec.task.network_of = "app".into();
    let (sidecar, app) = (world.create(spec), world.create(replicated("app", "app:1", 2)));
    world.settle();
    world.update(sidecar, |spec| spec.mode = ServiceMode::Replicated { replicas: 1 });
    world.settle();
    let record = Volume::clone(world.view().volume_by_name("data-2").expect("a record"));
    assert_eq!(world.view().tasks_of_volume(record.id).count(), 0);
    assert_ne!(record.node, NodeId(3));

    world.change(vec![Change::Replace(Volume { node: NodeId(3), ..record }.into())]);
    world.settle();
    assert!(world.running(app).iter().any(|task| (task.slot, task.node) == (2, Some(NodeId(3)))));
}

#[test]
fn a_copy_that_is_lost_before_it_is_recorded_is_still_missed_after_its_tasks_are_gone() {
    for is_recorded_before_the_start in [false, true] {
        let mut world = World::upgraded(1);
        let db = world.create(with_volume("db", 1, "data"));
        if is_recorded_before_the_start {
            world.lead();
            world.node_state(1, NodeState::Down);
            world.lead();
            assert!(!world.view().volume_by_name("data").unwrap().was_used);
            world.node_state(1, NodeState::Ready);
        }
        world.settle();
        world.change(vec![Change::NodeVolumes { node: NodeId(1), changed: Copies::new(), gone: Vec::new() }]);
        for replicas in [0, 1] {
            world.update(db, |spec| spec.mode = ServiceMode::Replicated { replicas });
            world.pass(MINUTE);
        }
        assert_eq!(world.only(db).node, None);
        assert!(reason(&world, db).contains("bring its disk back"), "{}", reason(&world, db));

        super::project::report(&mut world, 1, "data", CopyContent::Data);
        world.pass(MINUTE);
        assert_eq!(runs_on(&world, db), 1);
    }
}

#[test]
fn a_task_that_is_placed_together_with_the_first_record_is_bound_to_the_reported_copy() {
    let mut world = World::upgraded(1);
    let db = world.create(with_volume("db", 1, "data"));
    world.lead();
    let first = world.only(db).id;
    let container = Some(ContainerStatus { exit_code: Some(1), ..ContainerStatus::default() });
    let status = TaskStatus { state: TaskState::Failed, container, ..TaskStatus::default() };
    world.change(vec![Change::TaskStatus { task: first, status }]);
    super::project::report(&mut world, 1, "data", CopyContent::Data);

    world.lead();
    let second = world.only(db);
    assert_ne!(second.id, first);
    assert_eq!(second.volumes.values().map(|copy| copy.lineage).collect::<Vec<_>>(), [1]);
}
