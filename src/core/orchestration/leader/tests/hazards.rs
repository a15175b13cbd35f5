//! Changes that endanger data are named, and host directories and existing data decide placement.

use super::volumes::mount;
use super::world::*;
use crate::control::{create_service, data_warnings};
use crate::model::*;
use crate::store::Change;
use crate::{NodeId, ServiceId};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

fn mounting(name: &str, replicas: u64, mount: Mount) -> ServiceSpec {
    let mut spec = replicated(name, "db:1", replicas);
    spec.task.container.mounts = vec![mount];
    spec
}

#[test]
fn a_second_writer_separate_replicas_and_an_anonymous_volume_each_draw_a_warning() {
    let mut world = World::upgraded(3);
    world.create(mounting("db", 1, mount("data")));
    world.settle();
    let warnings = |spec| {
        data_warnings(&world.view(), &[create_service(&world.view(), spec, ServiceId(99), world.now).unwrap()]).len()
    };
    assert_eq!(warnings(mounting("other", 1, mount("data"))), 1);
    assert_eq!(warnings(mounting("other", 1, Mount { read_only: true, ..mount("data") })), 0);
    assert_eq!(warnings(mounting("other", 2, mount("own"))), 1);
    assert_eq!(warnings(mounting("other", 2, mount("own-{{.Task.Slot}}"))), 0);
    assert_eq!(warnings(mounting("other", 1, mount(""))), 1);
}

#[test]
fn a_single_replica_returns_to_its_host_directory_until_the_node_is_drained() {
    let mut world = World::upgraded(3);
    let source = MountSource::Bind { path: "/srv/db".into(), propagation: String::new(), create: false };
    let db = world.create(mounting("db", 1, Mount { source, ..mount("data") }));
    world.settle();
    let home = world.only(db).node.unwrap();
    let mut ballast = replicated("ballast", "ballast:1", 5);
    ballast.task.placement.constraints = vec![format!("node.id=={home}")];
    world.create(ballast);
    world.update(db, |spec| spec.task.force_update += 1);
    world.pass(MINUTE);
    assert_eq!(world.only(db).node, Some(home));
    world.edit_node(home.0, |node| node.spec.availability = Availability::Drain);
    world.pass(MINUTE);
    assert!(world.only(db).is_up() && world.only(db).node != Some(home));
}

/// A project's service that has written to a host directory, and its node. Each node's disk has the node's number.
fn with_host_directory() -> (World, ServiceId, NodeId) {
    let mut world = World::upgraded(3);
    (1..=3).for_each(|node| report_disk(&mut world, node, node));
    let source = MountSource::Bind { path: "/srv/db".into(), propagation: String::new(), create: false };
    let mut spec = mounting("db", 1, Mount { source, ..mount("data") });
    spec.task.container.keep_data = true;
    let db = world.create(spec);
    world.settle();
    let home = world.only(db).node.unwrap();
    (world, db, home)
}

fn report_disk(world: &mut World, node: u128, disk: u128) {
    let (node, id) = (NodeId(node), Some(crate::DiskId(disk)));
    let empty = Change::NodeVolumes { node, changed: Copies::new(), gone: Vec::new() };
    world.change(vec![empty, Change::NodeDisk { node, id, unreadable: Vec::new() }]);
}

#[test]
fn a_host_directory_is_found_by_its_disk_once_its_former_node_is_removed() {
    let (mut world, db, home) = with_host_directory();
    world.node_state(home.0, NodeState::Down);
    world.change(vec![Change::Create(node(9).into())]);
    report_disk(&mut world, 9, home.0);
    world.pass(MINUTE);
    assert_eq!(world.only(db).node, None, "node 9 may be a clone");
    world.change(vec![Change::Delete(crate::store::ObjectRef::Node(home))]);
    world.pass(MINUTE);
    assert_eq!(world.only(db).node, Some(NodeId(9)));
}

#[test]
fn a_lost_host_directory_is_waited_for_until_it_is_released() {
    let (mut world, db, home) = with_host_directory();
    let release = |world: &World| crate::control::volume::release_host(&world.view(), db, world.now);
    assert!(release(&world).is_err());
    world.node_state(home.0, NodeState::Down);
    let reason = crate::plan::waiting_reason(&world.view(), &world.only(db), world.now).unwrap();
    assert!(reason.starts_with("waiting for its host directory"), "{reason}");
    world.pass(MINUTE);
    assert!(world.only(db).status.err.contains("\"swarm service release db\""), "{:?}", world.only(db).status);
    world.apply(&release(&world).unwrap());
    world.pass(MINUTE);
    assert!(world.only(db).is_up() && world.only(db).node != Some(home));
}

#[test]
fn data_on_two_nodes_keeps_a_task_waiting_and_data_on_one_draws_it_there() {
    let place = |nodes: &[u128]| {
        let mut world = World::upgraded(3);
        for node in nodes {
            let stamp = CopyStamp::new(*node as u64, CopyOrigin::Local);
            let changed = [("data".to_owned(), HeldCopy { stamp, content: CopyContent::Data, disowned: false })].into();
            world.change(vec![Change::NodeVolumes { node: NodeId(*node), changed, gone: Vec::new() }]);
        }
        let db = world.create(mounting("db", 1, mount("data")));
        world.pass(MINUTE);
        world.only(db).node
    };
    assert_eq!(
        [place(&[1]), place(&[2]), place(&[3]), place(&[2, 3])],
        [Some(NodeId(1)), Some(NodeId(2)), Some(NodeId(3)), None]
    );
}

#[test]
fn the_copy_that_an_adoption_replaces_is_safe_from_a_prune() {
    let mut world = World::upgraded(2);
    let stamp = |node: u128| CopyStamp::new(node as u64, CopyOrigin::Local);
    for node in [1, 2] {
        let changed =
            [("data".to_owned(), HeldCopy { stamp: stamp(node), content: CopyContent::Data, disowned: false })].into();
        world.change(vec![Change::NodeVolumes { node: NodeId(node), changed, gone: Vec::new() }]);
    }
    world.create(mounting("db", 1, mount("data")));
    world.apply(&crate::control::volume::adopt(&world.view(), "data", NodeId(1), &stamp(1), world.now).unwrap());
    assert!(crate::volume_move::plan::expected(&world.view())[&NodeId(2)].reserved.contains("data"));
}

#[test]
fn what_a_second_replica_wrote_is_reported_and_safe_from_a_prune() {
    let mut world = World::upgraded(2);
    let db = world.create(mounting("db", 1, mount("data")));
    world.settle();
    let home = world.only(db).node.unwrap();
    let other = NodeId(3 - home.0);
    let mut outcome = |node: NodeId, content| {
        let copy = HeldCopy { stamp: CopyStamp::new(node.0 as u64, CopyOrigin::Local), content, disowned: false };
        world.change(vec![Change::NodeVolumes { node, changed: [("data".to_owned(), copy)].into(), gone: Vec::new() }]);
        world.lead();
        let found = crate::health::find(&world.view(), true, &Default::default(), world.now);
        let is_kept = crate::volume_move::plan::expected(&world.view()).contains_key(&other);
        (is_kept, found.problems.iter().any(|problem| problem.code == "separate"))
    };
    outcome(home, CopyContent::Data);
    assert_eq!([outcome(other, CopyContent::Empty), outcome(other, CopyContent::Data)], [(false, false), (true, true)]);
}

#[test]
fn a_copy_that_an_adoption_replaced_does_not_return_with_its_hosts_new_node() {
    let mut world = World::upgraded(3);
    let stamp = |generation| CopyStamp { generation, ..CopyStamp::new(7, CopyOrigin::Local) };
    let report = |world: &mut World, node, generation| {
        let copy = HeldCopy { stamp: stamp(generation), content: CopyContent::Data, disowned: false };
        let changed = [("data".to_owned(), copy)].into();
        world.change(vec![Change::NodeVolumes { node: NodeId(node), changed, gone: Vec::new() }]);
    };
    for (node, host) in [(1, 1), (2, 2), (3, 2)] {
        world.edit_node(node, |node| node.status.addr = Some([10, 0, 0, host].into()));
    }
    report(&mut world, 1, 3);
    report(&mut world, 2, 4);
    world.create(mounting("db", 1, mount("data")));
    world.apply(&crate::control::volume::adopt(&world.view(), "data", NodeId(1), &stamp(3), world.now).unwrap());
    report(&mut world, 3, 4);
    let view = world.view();
    assert_eq!(crate::copies::with_data(&view, "data").map(|(node, _)| node).collect::<Vec<_>>(), [NodeId(1)]);
    assert!(crate::volume_move::plan::expected(&view)[&NodeId(3)].reserved.contains("data"));
}

#[test]
fn every_copy_is_safe_from_a_prune_until_the_holder_has_reported_after_a_recovery() {
    let mut world = World::upgraded(2);
    let report = |world: &mut World, node: u128, lineage| {
        // A copy with data would be kept anyway.
        let content = if node == 1 { CopyContent::Data } else { CopyContent::Empty };
        let copy = HeldCopy { stamp: CopyStamp::new(lineage, CopyOrigin::Local), content, disowned: false };
        let changed = [("data".to_owned(), copy)].into();
        world.change(vec![Change::NodeVolumes { node: NodeId(node), changed, gone: Vec::new() }]);
    };
    report(&mut world, 1, 7);
    world.create(mounting("db", 1, mount("data")));
    let stamp = CopyStamp::new(7, CopyOrigin::Local);
    world.apply(&crate::control::volume::adopt(&world.view(), "data", NodeId(1), &stamp, world.now).unwrap());
    world.change(crate::copies::outdate_reports(&world.view()).collect());
    report(&mut world, 2, 8);
    let is_kept = |world: &World| crate::volume_move::plan::expected(&world.view()).contains_key(&NodeId(2));
    assert!(is_kept(&world));
    report(&mut world, 1, 7);
    assert!(!is_kept(&world));
}

#[test]
fn an_adopted_copy_that_was_handed_over_or_given_up_follows_its_host_to_a_new_node() {
    an_adopted_copy_follows_its_host(Some(Handover { move_id: "m".into(), to: NodeId(3) }), false);
    an_adopted_copy_follows_its_host(None, true);
}

fn an_adopted_copy_follows_its_host(handover: Option<Handover>, is_given_up: bool) {
    let mut world = World::upgraded(3);
    let stamp = CopyStamp { handover, ..CopyStamp::new(7, CopyOrigin::Local) };
    let report = |world: &mut World, node: u128| {
        world.edit_node(node, |node| node.status.addr = Some([10, 0, 0, 1].into()));
        let copy = HeldCopy { stamp: stamp.clone(), content: CopyContent::Data, disowned: false };
        let changed = [("data".to_owned(), copy)].into();
        world.change(vec![Change::NodeVolumes { node: NodeId(node), changed, gone: Vec::new() }]);
    };
    report(&mut world, 1);
    world.create(mounting("db", 1, mount("data")));
    if is_given_up {
        world.change(vec![Change::CopyDisowned { node: NodeId(1), name: "data".to_owned(), lineage: 7 }]);
    }
    world.apply(&crate::control::volume::adopt(&world.view(), "data", NodeId(1), &stamp, world.now).unwrap());
    world.node_state(1, NodeState::Down);
    report(&mut world, 2);
    world.lead();
    let view = world.view();
    let record = view.volume_by_name("data").unwrap();
    assert_eq!((record.node, crate::copies::problem(&view, record)), (NodeId(2), None));
}

#[test]
fn the_end_of_a_volumes_backups_draws_a_warning() {
    let (mut world, plain) = (World::upgraded(1), mounting("db", 1, mount("data")));
    world.change(vec![Change::Create(BackupTarget::new("s3", TargetAccess::default()).into())]);
    let db = world.create(ServiceSpec { backups: vec![BackupPolicy::new("data", "s3")], ..plain.clone() });
    let new = Service { spec: plain.into(), ..Service::clone(&world.service(db)) };
    let txn = crate::store::Txn {
        changes: vec![Change::Replace(crate::store::Object::Service(new.into()))],
        ..Default::default()
    };
    assert!(data_warnings(&world.view(), &[txn])[0].to_string().contains("volume data is no longer backed up"));
}

#[test]
fn the_list_for_a_move_releases_nothing_on_a_node_that_has_not_reported_since_a_recovery() {
    use crate::volume_move::{Expected, Reservations};
    let mut world = World::upgraded(1);
    let report = || vec![Change::NodeVolumes { node: NodeId(1), changed: Default::default(), gone: Vec::new() }];
    world.change(report());
    let mut reservations = Reservations::default();
    let earlier = Expected { reserved: ["data".to_owned()].into(), ..Expected::default() };
    reservations.update(earlier.read_from(&world.view()), |_| true);
    for (change, is_kept) in [(crate::copies::outdate_reports(&world.view()).collect(), true), (report(), false)] {
        world.change(change);
        reservations.update(Expected::default().read_for(&world.view(), NodeId(1)), |_| true);
        assert_eq!(reservations.names.contains("data"), is_kept);
    }
}

#[test]
fn a_list_from_before_a_recovery_releases_nothing_that_was_reserved_after_it() {
    use crate::volume_move::{Expected, Reservations};
    let mut world = World::upgraded(1);
    let mut late = Expected::default().read_from(&world.view());
    // The lost leader's log was longer than the survivor's.
    late.version.as_mut().unwrap().index += 1000;
    let mut reservations = Reservations::default();
    reservations.update(late.clone(), |_| true);

    world.apply(&crate::control::only_manager(&world.view(), NodeId(1), None, world.now));
    let for_restore = Expected { reserved: ["data".to_owned()].into(), ..Expected::default() };
    reservations.update(for_restore.read_for(&world.view(), NodeId(1)), |_| true);
    reservations.update(late, |_| true);
    assert!(reservations.names.contains("data"));

    world.change(vec![Change::NodeVolumes { node: NodeId(1), changed: Default::default(), gone: Vec::new() }]);
    reservations.update(Expected::default().read_for(&world.view(), NodeId(1)), |_| true);
    assert!(reservations.names.is_empty());
}

#[test]
fn a_service_that_becomes_a_project_s_would_leave_its_anonymous_data_behind() {
    let mut world = World::upgraded(1);
    let db = world.create(replicated("db", "db:1", 1));
    world.settle();
    let (task, old) = (world.only(db), world.service(db));
    let status = TaskStatus { image_volumes: vec!["/data".into()], ..task.status.clone() };
    world.change(vec![Change::TaskStatus { task: task.id, status }]);
    let mut spec = (*old.spec).clone();
    spec.task.container.keep_data = true;
    spec.compose = Some(ComposeService::default().into());
    let txn = crate::control::update_service(&world.view(), db, old.meta.version, spec, world.now).unwrap();
    let found = crate::hazard::added(&world.view(), &[txn], &Default::default());
    assert_eq!(found[0].harm, crate::hazard::Harm::AnonymousDataLeftBehind { target: "/data".into(), engine: None });
}

/// The codes of the hazards of an update, outside any project.
fn codes(world: &World, id: ServiceId, edit: impl FnOnce(&mut ServiceSpec)) -> Vec<&'static str> {
    let old = world.service(id);
    let mut spec = (*old.spec).clone();
    edit(&mut spec);
    let txn = crate::control::update_service(&world.view(), id, old.meta.version, spec, world.now).unwrap();
    crate::hazard::added(&world.view(), &[txn], &Default::default()).iter().map(|found| found.code().name()).collect()
}

#[test]
fn replacing_the_task_of_a_database_in_an_anonymous_volume_is_a_hazard() {
    for (image, path, count) in
        [("postgres:17", "/var/lib/postgresql/data", 1), ("redis:8", "/data", 0), ("web:1", "/tmp", 0)]
    {
        let mut world = World::upgraded(1);
        let id = world.create(replicated("db", image, 1));
        world.settle();
        let task = world.only(id);
        let status = TaskStatus { image_volumes: vec![path.into()], ..task.status.clone() };
        world.change(vec![Change::TaskStatus { task: task.id, status }]);
        assert_eq!(codes(&world, id, |spec| spec.task.force_update += 1), vec!["data-left-behind"; count], "{image}");
        assert_eq!(codes(&world, id, |spec| _ = spec.labels.insert("a".into(), "b".into())), [""; 0]);
        assert_eq!(crate::hazard::problems(&world.view(), world.now).len(), count, "{image}");
    }
}

#[test]
fn an_anonymous_mount_counts_as_an_image_s_volume_does() {
    let mut world = World::upgraded(1);
    let id = world.create(mounting("db", 1, Mount { target: "/var/lib/mysql".into(), ..mount("") }));
    world.settle();
    assert_eq!(codes(&world, id, |spec| spec.task.force_update += 1), ["data-left-behind"]);
}

#[test]
fn outside_a_project_only_a_database_may_not_leave_its_volume_behind() {
    for (target, count) in [("/var/lib/mysql", 1), ("/uploads", 0)] {
        let mut world = World::upgraded(1);
        let id = world.create(mounting("db", 1, Mount { target: target.into(), ..mount("data") }));
        world.settle();
        let found = codes(&world, id, |spec| spec.task.container.mounts[0].source = mount("renamed").source);
        assert_eq!(found, vec!["data-left-behind"; count], "{target}");
    }
}

#[test]
fn outside_a_project_only_a_database_waits_for_its_host_directory() {
    for (target, waits) in [("/var/lib/mysql", true), ("/uploads", false)] {
        let mut world = World::upgraded(2);
        let source = MountSource::Bind { path: "/srv/db".into(), propagation: String::new(), create: false };
        let db = world.create(mounting("db", 1, Mount { source, target: target.into(), read_only: false }));
        world.settle();
        world.node_state(world.only(db).node.unwrap().0, NodeState::Down);
        world.pass(10 * MINUTE);
        assert_eq!(world.only(db).status.err.contains("\"swarm service release db\""), waits, "{target}");
        assert_eq!(world.only(db).is_up(), !waits, "{target}");
    }
}
