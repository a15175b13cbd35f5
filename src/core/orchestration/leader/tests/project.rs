//! What `swarm deploy` asks of the leader: kept volumes, host directories, project files, one-off jobs and expiry.

use super::volumes::mount;
use super::world::*;
use crate::control::{self, Deployment, OneOffRequest};
use crate::model::*;
use crate::plan::waiting_reason;
use crate::store::Change;
use crate::{NetworkId, NodeId, ServiceId, StackId};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

fn keeping(name: &str) -> ServiceSpec {
    let mut spec = replicated(name, "app:1", 1);
    spec.task.container.keep_data = true;
    spec
}

fn node_of(world: &World, service: ServiceId) -> Option<u128> {
    world.only(service).node.map(|node| node.0)
}

fn set_availability(world: &mut World, node: u128, availability: Availability) {
    world.edit_node(node, |node| node.spec.availability = availability);
    world.pass(MINUTE);
}

#[test]
fn an_image_s_volume_binds_its_slot_through_updates_and_the_removal_of_the_service() {
    let mut world = World::upgraded(3);
    let update = Some(UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() });
    let db = world.create(ServiceSpec { update, ..keeping("db") });
    world.settle();
    let (first, home) = (world.only(db), node_of(&world, db).unwrap());
    let status = TaskStatus { image_volumes: vec!["/data".to_owned()], ..first.status.clone() };
    world.change(vec![Change::TaskStatus { task: first.id, status }]);
    world.update(db, |spec| spec.task.placement.priority = -1);
    world.pass(MINUTE);
    assert_eq!(world.only(db).id, first.id, "the added mount does not outdate the task");
    assert_eq!(world.view().volume_by_name("db.1-data").unwrap().node, NodeId(home));

    world.update(db, |spec| spec.task.container.image = "app:2".to_owned());
    world.lead();
    assert!(world.wait(MINUTE, |view| view.tasks_of_service(db).count() == 2));
    assert!(!world.view().task(first.id).unwrap().is_wanted(), "two tasks must not share the volume");
    world.pass(MINUTE);
    assert_eq!(node_of(&world, db), Some(home));

    world.remove(db);
    set_availability(&mut world, home, Availability::Pause);
    let again = world.create(keeping("db"));
    world.pass(MINUTE);
    assert!(waiting_reason(&world.view(), &world.only(again), world.now).unwrap().contains("volume db.1-data on"));
}

#[test]
fn a_host_directory_binds_a_single_replica_until_a_constraint_names_another_node() {
    let (mut world, mut spec) = (World::upgraded(2), keeping("db"));
    let source = MountSource::Bind { path: "/srv/db".to_owned(), propagation: String::new(), create: true };
    spec.task.container.mounts = vec![Mount { target: "/data".to_owned(), source, read_only: false }];
    let db = world.create(spec);
    world.settle();
    let home = node_of(&world, db).unwrap();
    world.node_state(home, NodeState::Down);
    world.pass(10 * MINUTE);
    let reason = waiting_reason(&world.view(), &world.only(db), world.now).unwrap();
    assert!(reason.starts_with(&format!("waiting for its host directory on host{home}, which is down")), "{reason}");
    world.update(db, |spec| spec.task.placement.constraints = vec![format!("node.hostname==host{}", 3 - home)]);
    world.pass(MINUTE);
    assert_eq!(node_of(&world, db), Some(3 - home));
}

/// It runs, with these volumes besides. Returns its node too.
fn with_host_directory(world: &mut World, volumes: &[&str]) -> (ServiceId, u128) {
    let (mut spec, source) =
        (keeping("db"), MountSource::Bind { path: "/srv".into(), propagation: String::new(), create: true });
    spec.task.container.mounts = volumes.iter().map(|name| mount(name)).collect();
    spec.task.container.mounts.push(Mount { target: "/srv".to_owned(), source, read_only: false });
    let db = world.create(spec);
    world.pass(MINUTE);
    (db, node_of(world, db).unwrap())
}

#[test]
fn a_service_that_is_removed_and_deployed_again_returns_to_its_host_directory() {
    let mut world = World::upgraded(2);
    let (mut db, home) = with_host_directory(&mut world, &[]);
    let spec = (*world.view().service(db).unwrap().spec).clone();
    report(&mut world, home, "other", CopyContent::Empty);
    for pause in [Duration::ZERO, MINUTE] {
        set_availability(&mut world, home, Availability::Pause);
        world.remove(db);
        world.pass(pause);
        report(&mut world, home, "other", CopyContent::Data);
        db = world.create(spec.clone());
        world.pass(MINUTE);
        assert_eq!(node_of(&world, db), None, "it does not start empty on the other node");
        set_availability(&mut world, home, Availability::Active);
        assert_eq!(node_of(&world, db), Some(home));
        assert!(world.view().disk(NodeId(home)).unwrap().removed_services.is_empty());
    }
}

#[test]
fn the_advice_to_remove_a_node_names_a_host_directory_and_no_pruned_volume() {
    for (content, lost) in [
        (CopyContent::Data, "; the data of volume data and 1 more is on it"),
        (CopyContent::Removed, "; the host directory of service db is on it"),
    ] {
        let mut world = World::upgraded(2);
        let (_, home) = with_host_directory(&mut world, &["data"]);
        world.node_state(home, NodeState::Down);
        report(&mut world, home, "data", content);
        let problems = crate::health::find(&world.view(), true, &Default::default(), world.now).problems;
        assert!(problems.iter().any(|it| it.remedy.contains("node rm") && it.remedy.contains(lost)), "{problems:?}");
    }
}

fn mounting(name: &str, volume: &str) -> ServiceSpec {
    let mut spec = keeping(name);
    spec.task.container.mounts = vec![mount(volume)];
    spec
}

#[test]
fn a_new_shared_volume_is_created_where_one_of_its_services_has_data() {
    for has_host_directory in [false, true] {
        let mut world = World::upgraded(3);
        let db = if has_host_directory {
            with_host_directory(&mut world, &[]).0
        } else {
            world.create(mounting("db", "data"))
        };
        world.pass(MINUTE);
        let home = node_of(&world, db).unwrap();
        world.update(db, |spec| spec.task.container.mounts.push(mount("shared")));
        let reader = world.create(mounting("reader", "shared"));
        world.pass(MINUTE);
        assert_eq!([db, reader].map(|id| node_of(&world, id)), [Some(home); 2]);
    }
}

#[test]
fn a_service_does_not_leave_its_host_directory_for_a_volume_on_another_node() {
    let mut world = World::upgraded(2);
    let (db, home) = with_host_directory(&mut world, &[]);
    let reader = world.create(mounting("reader", "shared"));
    world.pass(MINUTE);
    assert_eq!(node_of(&world, reader), Some(3 - home));
    world.update(db, |spec| spec.task.container.mounts.push(mount("shared")));
    world.pass(MINUTE);
    let reason = waiting_reason(&world.view(), &world.only(db), world.now).unwrap();
    assert!(reason.contains(&format!("swarm volume move shared host{home}")), "{reason}");
    control::volume::start_move(&world.view(), "shared", NodeId(home), world.now).unwrap();
}

#[test]
fn a_volume_leaves_its_service_s_host_directory_only_with_a_constraint() {
    let mut world = World::upgraded(2);
    let (db, home) = with_host_directory(&mut world, &["data"]);
    let start = |world: &World| control::volume::start_move(&world.view(), "data", NodeId(3 - home), world.now);
    assert!(start(&world).unwrap_err().to_string().contains("also writes to a host directory"));
    world.update(db, |spec| spec.task.placement.constraints = vec![format!("node.hostname==host{}", 3 - home)]);
    world.pass(MINUTE);
    start(&world).unwrap();
}

#[test]
fn a_task_with_a_host_directory_runs_on_through_a_drain_and_an_update_meanwhile() {
    let mut world = World::upgraded(2);
    let (db, home) = with_host_directory(&mut world, &[]);
    let first = world.only(db).id;
    set_availability(&mut world, home, Availability::Drain);
    world.update(db, |spec| spec.task.container.image = "app:2".to_owned());
    world.pass(MINUTE);
    assert_eq!(world.only(db).id, first);
    world.update(db, |spec| spec.task.placement.constraints = vec![format!("node.hostname==host{}", 3 - home)]);
    world.pass(MINUTE);
    assert_eq!(node_of(&world, db), Some(3 - home));
}

/// It mounts project files in the volume `files`.
pub(super) fn with_files(name: &str) -> ServiceSpec {
    let (mut spec, mut shared) = (keeping(name), mount("files"));
    if let MountSource::Volume { no_copy, .. } = &mut shared.source {
        *no_copy = true;
    }
    let image = format!("files:1@sha256:{}", "a".repeat(64));
    spec.task.container.files = vec![FilesMount { target: shared.target.clone(), image, ..FilesMount::default() }];
    spec.task.container.mounts = vec![shared];
    spec
}

pub(super) fn report(world: &mut World, node: u128, name: &str, content: CopyContent) {
    let copy = HeldCopy { stamp: CopyStamp::new(node as u64, CopyOrigin::Local), content, disowned: false };
    let changed = [(name.to_owned(), copy)].into();
    world.change(vec![Change::NodeVolumes { node: NodeId(node), changed, gone: Vec::new() }]);
}

#[test]
fn unwritten_files_follow_restored_data_even_after_their_node_was_removed() {
    for (content, is_removed) in
        [CopyContent::Empty, CopyContent::Data].into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        let (mut world, mut db) = (World::upgraded(3), with_files("db"));
        db.task.container.mounts.push(mount("data"));
        let ids = [with_files("web"), db].map(|spec| world.create(spec));
        world.pass(MINUTE);
        let home = node_of(&world, ids[0]).unwrap();
        report(&mut world, home, "files", content);
        report(&mut world, home, "data", CopyContent::Data);
        world.pass(MINUTE);
        world.node_state(home, NodeState::Down);
        world.pass(MINUTE);
        if is_removed {
            world.change(vec![Change::Delete(crate::store::ObjectRef::Node(NodeId(home)))]);
            world.pass(MINUTE);
        }
        let other = if home == 3 { 2 } else { 3 };
        report(&mut world, other, "data", CopyContent::Data);
        let restored = Volume {
            node: NodeId(other),
            current: None,
            ..Volume::clone(world.view().volume_by_name("data").unwrap())
        };
        world.change(vec![Change::Replace(restored.into())]);
        world.pass(5 * MINUTE);
        let have_followed = ids.map(|id| node_of(&world, id) == Some(other));
        assert_eq!(have_followed, [content == CopyContent::Empty; 2], "{content:?} {is_removed}");
    }
}

#[test]
fn services_that_share_project_files_leave_a_node_together_unless_one_has_data_there() {
    for (content, has_other_volume) in
        [(CopyContent::Empty, false), (CopyContent::Data, false), (CopyContent::Empty, true)]
    {
        let mut world = World::upgraded(3);
        let ids = ["web", "worker"].map(|name| {
            let mut spec = with_files(name);
            spec.task.container.mounts.extend((has_other_volume && name == "worker").then(|| mount("db")));
            world.create(spec)
        });
        world.pass(MINUTE);
        let home = node_of(&world, ids[0]).unwrap();
        let copy = HeldCopy { stamp: CopyStamp::new(7, CopyOrigin::Local), content, disowned: false };
        let changed = ["files", "db"].map(|name| (name.to_owned(), copy.clone())).into();
        world.change(vec![Change::NodeVolumes { node: NodeId(home), changed, gone: Vec::new() }]);
        world.node_state(home, NodeState::Down);
        world.pass(5 * MINUTE);
        let [web, worker] = ids.map(|id| node_of(&world, id).unwrap());
        assert_eq!(web, worker);
        assert_eq!(web != home, content == CopyContent::Empty && !has_other_volume, "{content:?} {has_other_volume}");
    }
}

fn one_off(world: &mut World, service: ServiceId, id: u128) -> ServiceId {
    let (view, id) = (world.view(), ServiceId(id));
    let request = OneOffRequest { args: vec!["true".to_owned()], ..OneOffRequest::default() };
    let spec = control::one_off_spec(&view, &world.service(service), request, id).unwrap();
    world.apply(&control::create_one_off(&view, spec, id, world.now).unwrap());
    world.pass(MINUTE);
    id
}

#[test]
fn a_one_off_task_waits_for_its_client_beside_the_data_and_is_removed_afterwards() {
    for replicas in [1, 3] {
        let (mut world, mut spec) = (World::upgraded(3), replicated("web", "app:1", replicas));
        spec.task.container.mounts = vec![mount("data")];
        let web = world.create(spec);
        world.pass(MINUTE);
        let before = (world.running(web), world.view().volume_by_name("data").map(|it| it.owner.clone()));
        let (job, abandoned) = (one_off(&mut world, web, 801), one_off(&mut world, web, 802));
        assert_eq!(world.only(job).status.state, TaskState::Ready);
        assert_eq!(world.only(job).node, before.0.iter().find(|task| task.slot == 1).unwrap().node);
        world.fate("app:1", Fate::Runs);
        world.apply(&control::run_job(&world.view(), job, world.now).unwrap().0);
        world.pass(20 * MINUTE);
        assert!(world.only(job).is_up() && world.view().service(abandoned).is_none());
        assert_eq!((world.running(web), world.view().volume_by_name("data").map(|it| it.owner.clone())), before);
        world.pass(24 * 60 * MINUTE);
        assert!(world.view().service(job).is_none());
    }
}

fn deploy(world: &mut World, ttl: Option<Duration>) -> Result<(), String> {
    let labels: Labels = [(LABEL_NAMESPACE.to_owned(), "pr".to_owned())].into();
    let mut deployment = Deployment::begin(&world.view(), "pr", None, world.now).unwrap();
    deployment.expire_after(ttl).map_err(|refusal| refusal.to_string())?;
    let network = NetworkSpec { name: "pr_default".to_owned(), labels: labels.clone(), ..NetworkSpec::default() };
    deployment.network(network, NetworkId(700)).unwrap();
    let mut web = ServiceSpec { labels, ..replicated("pr_web", "app:1", 1) };
    web.task.networks = vec![NetworkTarget::on(NetworkId(700))];
    deployment.services(vec![web], &mut || 701).unwrap();
    deployment.finish("", StackId(702)).unwrap().txns.iter().for_each(|txn| world.apply(txn));
    Ok(())
}

#[test]
fn a_preview_is_removed_when_its_last_deploy_has_expired_and_a_permanent_stack_never() {
    let exists = |world: &World| {
        let view = world.view();
        [
            view.service_by_name("pr_web").is_some(),
            view.network(NetworkId(700)).is_some(),
            view.stack_by_name("pr").is_some(),
        ]
    };
    let mut world = World::upgraded(1);
    for _ in 0..2 {
        deploy(&mut world, Some(10 * MINUTE)).unwrap();
        world.pass(9 * MINUTE);
        assert_eq!(exists(&world), [true; 3]);
    }
    world.pass(2 * MINUTE);
    assert_eq!(exists(&world), [false; 3]);

    deploy(&mut world, Some(MINUTE)).unwrap();
    deploy(&mut world, None).unwrap();
    assert!(deploy(&mut world, Some(MINUTE)).unwrap_err().contains("cannot become a preview"));
    world.pass(10 * MINUTE);
    assert_eq!(exists(&world), [true; 3]);
}

#[test]
fn scaling_down_keeps_the_replica_whose_copy_has_data() {
    for written in 1..=3 {
        let mut world = World::upgraded(3);
        let mut spec = replicated("web", "web:1", 3);
        spec.task.container.mounts.push(mount("files"));
        let web = world.create(spec);
        world.pass(Duration::from_secs(60));
        for node in 1..=3 {
            let content = if node == written { CopyContent::Data } else { CopyContent::Empty };
            let copy = HeldCopy { stamp: CopyStamp::new(node, CopyOrigin::Local), content, disowned: false };
            let (node, changed) = (NodeId(node.into()), [("files".to_owned(), copy)].into());
            world.change(vec![Change::NodeVolumes { node, changed, gone: Vec::new() }]);
        }
        world.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas: 1 });
        world.pass(Duration::from_secs(60));
        let home = world.view().volume_by_name("files").map(|record| record.node.0);
        assert_eq!((node_of(&world, web), home), (Some(written.into()), Some(written.into())));
    }
}

/// The hostnames of its wanted tasks after a forced update and a stop.
fn hostnames_after_restarts(world: &mut World, id: ServiceId) -> Vec<String> {
    let mode = world.service(id).spec.mode.clone();
    world.update(id, |spec| spec.mode = ServiceMode::Replicated { replicas: 0 });
    world.pass(MINUTE);
    world.update(id, |spec| spec.mode = mode);
    world.pass(MINUTE);
    world.update(id, |spec| spec.task.force_update += 1);
    hostnames(world, id)
}

fn hostnames(world: &mut World, id: ServiceId) -> Vec<String> {
    world.pass(MINUTE);
    world.running(id).iter().map(|task| task.default_hostname()).collect()
}

#[test]
fn each_slot_keeps_a_hostname_that_depends_only_on_names() {
    let mut world = World::upgraded(2);
    let id = world.create(ServiceSpec { mode: ServiceMode::Replicated { replicas: 2 }, ..keeping("queue") });
    // Data is stored under these, so no release may derive others.
    let derived = ["bbe9bddacf90", "cd446cfe61f2"];
    assert_eq!(hostnames(&mut world, id), derived);
    assert_eq!(hostnames_after_restarts(&mut world, id), derived);

    let plain = world.create(replicated("plain", "app:1", 1));
    assert_ne!(hostnames(&mut world, plain), hostnames_after_restarts(&mut world, plain));
}

#[test]
fn a_slot_keeps_the_hostname_from_before_an_upgrade_or_its_first_swarm_deploy() {
    let mut world = World::new(1);
    let ids = [world.create(replicated("queue", "app:1", 1)), world.create(replicated("plain", "app:1", 1))];
    let before = ids.map(|id| hostnames_after_restarts(&mut world, id));
    // As release 0.3.0 stored a project's service. The leader then raises the level.
    let cluster = Cluster { feature_level: 3, ..(**world.view().cluster().unwrap()).clone() };
    world.change(vec![crate::store::Change::Replace(crate::store::Object::Cluster(cluster.into()))]);
    world.update(ids[0], |spec| spec.task.container.keep_data = true);
    assert!(world.service(ids[0]).hostnames.is_empty(), "older managers would drop them");
    world.lead();
    world.update(ids[1], |spec| spec.task.container.keep_data = true);
    assert_eq!(ids.map(|id| hostnames_after_restarts(&mut world, id)), before);
}
