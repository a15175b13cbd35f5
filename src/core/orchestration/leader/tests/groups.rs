//! The services of a project that belong on one node.

use super::compose::{deploy, service};
use super::project::{report, with_files};
use super::release::problems;
use super::volumes::mount;
use super::world::*;
use crate::control::{Deployment, PathContent};
use crate::model::*;
use crate::{NodeId, ServiceId, StackId};
use std::collections::BTreeSet;
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

/// `mounts` are volumes and absolute paths, each with `:ro` if it is only read.
pub(super) fn mounting(name: &str, replicas: u64, mounts: &[&str]) -> ServiceSpec {
    let mut spec = service(&format!("{name}:1"), ServiceRole::Server);
    (spec.mode, spec.task.container.keep_data) = (ServiceMode::Replicated { replicas }, true);
    for (at, text) in mounts.iter().enumerate() {
        let path = text.trim_end_matches(":ro").to_owned();
        let source = match path.starts_with('/') {
            true => MountSource::Bind { path, propagation: String::new(), create: true },
            false => mount(&path).source,
        };
        spec.task.container.mounts.push(Mount { target: format!("/{at}"), source, read_only: text.ends_with(":ro") });
    }
    spec
}

/// All of the services must run.
fn nodes(world: &mut World, ids: &[ServiceId]) -> Vec<u128> {
    world.pass(MINUTE);
    let spreads = ids.iter().map(|id| world.spread(*id)).inspect(|spread| assert!(!spread.is_empty()));
    Vec::from_iter(spreads.flat_map(|spread| spread.into_keys()).collect::<BTreeSet<_>>())
}

#[test]
fn the_users_of_a_host_directory_stay_with_its_writer_and_a_split_is_reported() {
    let mut world = World::upgraded(3);
    let [web] = deploy(&mut world, [mounting("web", 1, &["/srv/media", "/etc/localtime"])]);
    let home = nodes(&mut world, &[web]);
    let [cdn, api] = deploy(
        &mut world,
        [mounting("cdn", 2, &["/srv/media/img:ro"]), mounting("api", 2, &["/etc/localtime", "/srv/me:ro"])],
    );
    assert_eq!((nodes(&mut world, &[cdn]), nodes(&mut world, &[api]).len()), (home.clone(), 2));
    for availability in [Availability::Drain, Availability::Active] {
        world.edit_node(home[0], |node| node.spec.availability = availability);
        assert_eq!((nodes(&mut world, &[web, cdn]), problems(&world)), (home.clone(), vec![]));
    }
    let other = home[0] % 3 + 1;
    world.update(web, |spec| spec.task.placement.constraints = vec![format!("node.hostname==host{other}")]);
    world.pass(MINUTE);
    assert_eq!(problems(&world), [format!("it runs on host{}, and web writes to /srv/media on host{other}", home[0])]);
}

#[test]
fn a_service_follows_a_host_directory_that_it_begins_to_mount_unless_it_has_written_to_its_project_files() {
    for content in [CopyContent::Empty, CopyContent::Data] {
        let mut world = World::upgraded(2);
        let reading = |name: &str, paths: &[&str]| {
            let (mut spec, files) = (mounting(name, 1, paths), with_files(name).task.container);
            spec.task.container.mounts.extend(files.mounts);
            spec.task.container.files = files.files;
            spec
        };
        let [db] = deploy(&mut world, [mounting("db", 1, &["/srv"])]);
        let home = nodes(&mut world, &[db])[0];
        world.edit_node(home, |node| node.spec.availability = Availability::Pause);
        let [web, worker] = deploy(&mut world, [reading("web", &[]), reading("worker", &[])]);
        assert_eq!(nodes(&mut world, &[web, worker]), [3 - home]);
        report(&mut world, 3 - home, "files", content);
        world.edit_node(home, |node| node.spec.availability = Availability::Active);
        world.pass(MINUTE);

        deploy(&mut world, [reading("web", &["/srv:ro"])]);
        let expected = if content == CopyContent::Empty { (vec![home], 0) } else { (vec![3 - home], 1) };
        assert_eq!((nodes(&mut world, &[web, worker]), problems(&world).len()), expected, "{content:?}");
    }
}

#[test]
fn a_group_goes_to_the_one_node_that_takes_all_of_it_in_whatever_order_its_tasks_come() {
    for seed in 0..12 {
        let mut world = World::upgraded(3);
        world.rng = rand::SeedableRng::seed_from_u64(seed);
        world.edit_node(1, |node| node.description.as_mut().unwrap().resources.memory_bytes = 4 << 30);
        let mut specs = [
            mounting("a", 1, &["one"]),
            mounting("b", 1, &["one:ro", "two"]),
            mounting("c", 1, &["two:ro", "/srv/out"]),
            mounting("d", 2, &["/srv:ro"]),
        ];
        specs.iter_mut().for_each(|spec| spec.task.resources.reservations.memory_bytes = 1 << 30);
        specs[3].task.placement.constraints = vec!["node.hostname!=host2".to_owned()];
        let ids = deploy(&mut world, specs);
        assert_eq!(nodes(&mut world, &ids), [3], "seed {seed}");
    }
}

#[test]
fn a_project_s_data_shares_a_node_but_the_members_of_a_database_and_stateless_replicas_do_not() {
    let mut world = World::upgraded(3);
    let [db, site, web] =
        deploy(&mut world, [mounting("db", 1, &["rows"]), mounting("site", 1, &["uploads"]), mounting("web", 3, &[])]);
    assert_eq!([nodes(&mut world, &[db, site]).len(), nodes(&mut world, &[web]).len()], [1, 3]);

    let mut world = World::upgraded(3);
    let member = |name: &str| ServiceSpec { name: name.to_owned(), ..mounting("etcd", 1, &[name]) };
    let members = deploy(&mut world, ["etcd1", "etcd2", "etcd3"].map(member));
    assert_eq!(nodes(&mut world, &members), [1, 2, 3]);

    let mut world = World::upgraded(3);
    let unrelated = deploy(&mut world, ["cache", "queue"].map(member));
    assert_eq!(nodes(&mut world, &unrelated).len(), 1);
}

#[test]
fn a_user_of_the_docker_socket_follows_the_managers_and_is_reported_on_a_worker() {
    let mut world = World::upgraded(3);
    world.edit_node(3, |node| node.spec.role = NodeRole::Manager);
    let [proxy, _] = deploy(&mut world, [mounting("proxy", 1, &["/var/run/docker.sock:ro"]), mounting("web", 3, &[])]);
    assert_eq!((nodes(&mut world, &[proxy]), problems(&world)), (vec![3], vec![]));
    world.edit_node(2, |node| node.spec.role = NodeRole::Manager);
    world.edit_node(3, |node| node.spec.role = NodeRole::Worker);
    assert_eq!((nodes(&mut world, &[proxy]), problems(&world)), (vec![2], vec![]));
    deploy(&mut world, [mounting("proxy", 1, &["/var/run/docker.sock:ro", "acme"])]);
    world.pass(MINUTE);
    world.edit_node(3, |node| node.spec.role = NodeRole::Manager);
    world.edit_node(2, |node| node.spec.role = NodeRole::Worker);
    assert_eq!(nodes(&mut world, &[proxy]), [2]);
    assert_eq!(problems(&world), ["it runs on the worker host2, whose Docker socket does not show web"]);
}

#[test]
fn an_update_never_leaves_the_reader_of_a_host_directory_without_a_node() {
    let mut world = World::upgraded(2);
    let [db] = deploy(&mut world, [mounting("db", 1, &["rows", "/srv/certs:ro"])]);
    let home = nodes(&mut world, &[db])[0];
    let mut acme = mounting("acme", 1, &["/srv"]);
    acme.task.placement.constraints = vec![format!("node.hostname!=host{home}")];
    deploy(&mut world, [acme]);
    world.pass(MINUTE);
    let [proxy] = deploy(&mut world, [mounting("proxy", 1, &["/srv/certs:ro"])]);
    world.pass(MINUTE);
    world.edit_node(3 - home, |node| node.spec.availability = Availability::Pause);
    [db, proxy].into_iter().for_each(|id| world.update(id, |spec| spec.task.force_update += 1));
    assert_eq!([nodes(&mut world, &[db]), nodes(&mut world, &[proxy])], [[home], [3 - home]]);
    assert_eq!(world.only(db).spec.force_update, 1);
}

#[test]
fn a_token_s_deploy_does_not_send_a_socket_user_to_a_manager() {
    let (mut world, proxy) = (World::upgraded(1), mounting("proxy", 1, &["/var/run/docker.sock"]));
    deploy(&mut world, [ServiceSpec { compose: None, ..proxy.clone() }]);
    let mut by_token =
        crate::control::Deployment::begin(&world.view(), "shop", None, world.now).unwrap().inheriting_backups();
    by_token.services(vec![proxy], &mut || 9).unwrap();
    assert_eq!(by_token.view().service_by_name("proxy").unwrap().spec.compose, None);
}

#[test]
fn a_group_starts_on_the_node_that_has_its_host_path() {
    use PathContent::{Absent, Data, EmptyDirectory};
    let cases: [(&[PathContent], &[u128], &str); 5] = [
        (&[Absent, EmptyDirectory, Data], &[3], ""),
        (&[Absent, EmptyDirectory, Absent], &[2], ""),
        (&[Data, Data, Data], &[1, 2, 3], "/srv/pg has data on host1 and host2 and host3"),
        (&[Absent, Data, Data], &[2, 3], "/srv/pg has data on host2 and host3"),
        (&[Absent, Absent], &[1, 2, 3], "cannot tell whether host3 has /srv/pg"),
    ];
    for (contents, allowed, warning) in cases {
        let mut world = World::upgraded(3);
        let specs = vec![
            mounting("app", 1, &["run"]),
            mounting("db", 1, &["/srv/pg", "run"]),
            mounting("dump", 2, &["/srv/pg:ro"]),
        ];
        let (mut deployment, mut ids) = (Deployment::begin(&world.view(), "shop", None, world.now).unwrap(), 1..);
        deployment.services(specs, &mut || ids.next().unwrap()).unwrap();
        let mut deployed = deployment.finish("", StackId(1)).unwrap();
        let answers =
            (1..).zip(contents).map(|(node, content)| (NodeId(node), [("/srv/pg".to_owned(), *content)].into()));
        let warnings = described(deployed.locate_paths(&world.view(), &answers.collect()));
        assert_eq!(warnings.split(',').next(), Some(warning));
        deployed.txns.iter().for_each(|txn| world.apply(txn));
        let used = nodes(&mut world, &[1, 2, 3].map(ServiceId));
        assert!(used.len() == 1 && allowed.contains(&used[0]) && problems(&world).is_empty(), "{contents:?}: {used:?}");
    }
}

fn described(found: crate::hazard::HostPaths) -> String {
    found.hazards.iter().map(|hazard| hazard.harm.to_string()).collect()
}

/// Deploys a service that mounts `path`, which only `node` has. Returns its hazards.
fn deploy_with_path(world: &mut World, path: &str, node: u128) -> String {
    let mut deployment = Deployment::begin(&world.view(), "shop", None, world.now).unwrap();
    deployment.services(vec![mounting("db", 1, &[path])], &mut || 1).unwrap();
    let mut deployed = deployment.finish("", StackId(1)).unwrap();
    let content = |id| if id == node { PathContent::Data } else { PathContent::Absent };
    let answers = (1..=3).map(|id| (NodeId(id), [(path.replace(":ro", ""), content(id))].into()));
    let warnings = described(deployed.locate_paths(&world.view(), &answers.collect()));
    deployed.txns.iter().for_each(|txn| world.apply(txn));
    world.pass(MINUTE);
    warnings
}

#[test]
fn a_rollback_returns_to_the_node_of_the_earlier_path() {
    let mut world = World::upgraded(3);
    for (path, node) in [("/srv/a:ro", 2), ("/srv/b:ro", 3)] {
        deploy_with_path(&mut world, path, node);
        assert_eq!(nodes(&mut world, &[ServiceId(1)]), [node]);
    }
    world.rollback(ServiceId(1));
    assert_eq!(nodes(&mut world, &[ServiceId(1)]), [2]);
}

#[test]
fn a_writer_that_cannot_follow_its_new_path_is_named() {
    let mut world = World::upgraded(3);
    assert_eq!(deploy_with_path(&mut world, "/srv/a", 2), "");
    let warning = deploy_with_path(&mut world, "/srv/b", 3);
    assert_eq!(warning, "it would stay on host2, although /srv/b is on host3");
}

#[test]
fn replicas_stay_with_a_volume_that_they_share_however_they_came_to_be() {
    for first in [1, 3] {
        let mut world = World::upgraded(3);
        let [web, cdn] =
            deploy(&mut world, [mounting("web", first, &["uploads"]), mounting("cdn", 2, &["uploads:ro"])]);
        let home = nodes(&mut world, &[web, cdn]);
        world.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas: 4 });
        assert_eq!((nodes(&mut world, &[web, cdn]), world.running(web).len()), (home.clone(), 4));
        assert_eq!((home.len(), problems(&world)), (1, vec![]));

        world.edit_node(home[0], |node| node.spec.availability = Availability::Drain);
        assert_eq!(nodes(&mut world, &[web, cdn]), home);
        world.edit_node(home[0], |node| node.spec.availability = Availability::Active);
        world.node_state(home[0], NodeState::Down);
        world.pass(10 * MINUTE);
        assert!(world.tasks(web).iter().all(|task| task.node.is_none_or(|node| node.0 == home[0])));

        // As after a restore, while the tasks on the lost node still count as running.
        let other = home[0] % 3 + 1;
        let restored = Volume { node: NodeId(other), ..Volume::clone(world.view().volume_by_name("uploads").unwrap()) };
        world.change(vec![crate::store::Change::Replace(restored.into())]);
        world.pass(MINUTE);
        let up = world.tasks(web).into_iter().filter(|task| task.is_wanted() && task.is_up());
        assert_eq!(Vec::from_iter(up.map(|task| task.node)), [Some(NodeId(other)); 4]);
    }
}

#[test]
fn replicas_with_a_cache_or_read_only_project_files_go_anywhere() {
    let mut cached = mounting("web", 3, &["cache"]);
    if let MountSource::Volume { labels, .. } = &mut cached.task.container.mounts[0].source {
        labels.insert(LABEL_PLACEMENT.to_owned(), PLACEMENT_ANY.to_owned());
    }
    let mut world = World::upgraded(3);
    let [web] = deploy(&mut world, [cached]);
    assert_eq!(nodes(&mut world, &[web]).len(), 3);

    for (content, read_only, count) in
        [(CopyContent::Empty, true, 3), (CopyContent::Empty, false, 1), (CopyContent::Data, false, 1)]
    {
        let mut world = World::upgraded(3);
        let mut spec = mounting("web", 1, &[]);
        spec.task.container = with_files("web").task.container;
        spec.task.container.mounts[0].read_only = read_only;
        let [web] = deploy(&mut world, [spec]);
        let home = nodes(&mut world, &[web])[0];
        report(&mut world, home, "files", content);
        world.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas: 3 });
        assert_eq!(nodes(&mut world, &[web]).len(), count, "{content:?} {read_only}");
    }
}

#[test]
fn replicas_that_are_split_already_are_reported_and_left_alone_until_they_are_together() {
    for first in [1, 2] {
        let mut world = World::upgraded(2);
        // Outside a project they spread, as all replicas did before feature level 5.
        let [web] = deploy(&mut world, [ServiceSpec { compose: None, ..mounting("web", first, &["uploads"]) }]);
        world.pass(MINUTE);
        world.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas: 2 });
        assert_eq!(nodes(&mut world, &[web]), [1, 2]);
        [1, 2].into_iter().for_each(|node| report(&mut world, node, "uploads", CopyContent::Data));
        let before = Vec::from_iter(world.running(web).iter().map(|task| task.id));
        deploy(&mut world, [mounting("web", 2, &["uploads"])]);
        world.pass(MINUTE);
        assert_eq!(Vec::from_iter(world.running(web).iter().map(|task| task.id)), before);
        assert!(problems(&world).concat().contains("does not see what is written to volume uploads"));
        world.update(web, |spec| spec.task.force_update += 1);
        assert_eq!(nodes(&mut world, &[web]), [1, 2]);

        let home = world.view().volume_by_name("uploads").map_or(1, |record| record.node.0);
        world.edit_node(3 - home, |node| node.spec.availability = Availability::Drain);
        assert_eq!(nodes(&mut world, &[web]), [home]);
        assert!(world.view().volume_by_name("uploads").unwrap().binds_replicas);
    }
}

#[test]
fn a_path_with_the_name_of_its_node_is_shared_too() {
    let mut world = World::upgraded(3);
    let specs = [mounting("db", 1, &["/srv/{{.Node.ID}}"]), mounting("web", 2, &["/srv/{{.Node.ID}}:ro"])];
    let ids = deploy(&mut world, specs);
    assert_eq!(nodes(&mut world, &ids).len(), 1);
}

#[test]
fn further_replicas_stay_with_the_host_directory_of_the_first() {
    let mut world = World::upgraded(3);
    let [web] = deploy(&mut world, [mounting("web", 1, &["/srv/media"])]);
    let home = nodes(&mut world, &[web]);
    deploy(&mut world, [mounting("web", 3, &["/srv/media"])]);
    assert_eq!((nodes(&mut world, &[web]), world.running(web).len()), (home.clone(), 3));
    world.edit_node(home[0], |node| node.spec.availability = Availability::Drain);
    assert_eq!(nodes(&mut world, &[web]), home);
}

#[test]
fn replicas_that_write_to_a_host_directory_start_on_one_node_and_wait_for_it() {
    let mut world = World::upgraded(3);
    let [web] = deploy(&mut world, [mounting("web", 3, &["/srv/media"])]);
    let home = nodes(&mut world, &[web]);
    assert_eq!((home.len(), world.running(web).len()), (1, 3));
    world.node_state(home[0], NodeState::Down);
    world.pass(10 * MINUTE);
    assert!(world.tasks(web).iter().all(|task| task.node.is_none_or(|node| node.0 == home[0])));
}

#[test]
fn replicas_that_have_a_host_directory_on_several_nodes_are_not_gathered() {
    let mut world = World::upgraded(2);
    let [web] = deploy(&mut world, [ServiceSpec { compose: None, ..mounting("web", 2, &["/srv/media"]) }]);
    assert_eq!(nodes(&mut world, &[web]), [1, 2]);
    deploy(&mut world, [mounting("web", 2, &["/srv/media"])]);
    world.update(web, |spec| spec.task.force_update += 1);
    assert_eq!(nodes(&mut world, &[web]), [1, 2]);
}

#[test]
fn replicas_that_have_not_written_to_their_project_files_fail_over_together() {
    let mut world = World::upgraded(3);
    let mut spec = mounting("web", 3, &[]);
    spec.task.container = with_files("web").task.container;
    let [web] = deploy(&mut world, [spec]);
    let home = nodes(&mut world, &[web]);
    report(&mut world, home[0], "files", CopyContent::Empty);
    world.edit_node(home[0], |node| node.spec.availability = Availability::Drain);
    let next = nodes(&mut world, &[web]);
    assert!(home.len() == 1 && next.len() == 1 && next != home, "{home:?} {next:?}");
}
