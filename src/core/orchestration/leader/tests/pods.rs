//! Pods from feature level 4: `web` with the sidecar `proxy`.

use super::compose::{deploy, service};
use super::release::{after, problems};
use super::volumes::mount;
use super::world::*;
use crate::ServiceId;
use crate::audit::audit_settled;
use crate::fabric::receives;
use crate::health::progress::permanent_failure;
use crate::model::{UpdateOrder::*, *};
use crate::store::View;
use std::time::Duration;

const LONG: Duration = Duration::from_secs(90);

fn sidecar(image: &str) -> ServiceSpec {
    let mut spec = after("web", DependencyCondition::Healthy, service(image, ServiceRole::Server));
    spec.task.network_of = "web".to_owned();
    spec
}

fn pod(order: UpdateOrder, replicas: u64, [web, proxy]: [u8; 2]) -> [ServiceSpec; 2] {
    let (update, mode) =
        (Some(UpdateConfig { order, ..UpdateConfig::default() }), ServiceMode::Replicated { replicas });
    [
        ServiceSpec { update, mode, ..service(&format!("web:{web}"), ServiceRole::Server) },
        sidecar(&format!("proxy:{proxy}")),
    ]
}

fn receivers(view: &View) -> Vec<&Task> {
    view.tasks().filter(|task| task.service_name == "web" && receives(view, task)).map(|task| &**task).collect()
}

/// From now on some pod must always get traffic, and none whose sidecars are not all up.
fn serving<const N: usize>(specs: [ServiceSpec; N]) -> (World, [ServiceId; N]) {
    let mut world = World::upgraded(3);
    world.stop_time = Duration::from_secs(2);
    (1..4).for_each(|version| world.fate(&format!("proxy:{version}"), Fate::ReadyAfter(Duration::from_secs(3))));
    let ids = deploy(&mut world, specs);
    world.pass(LONG);
    world.watch = Some(Box::new(|view| {
        assert!(!receivers(view).is_empty(), "no pod serves");
        for main in receivers(view) {
            let up = view.tasks().filter(|it| it.network_of == Some(main.id) && it.is_wanted() && it.is_up());
            assert_eq!(up.count(), N - 1, "{} has traffic without its sidecars", main.name());
        }
    }));
    (world, ids)
}

fn assert_runs(world: &mut World, ids: [ServiceId; 2], replicas: u64, versions: [u8; 2]) {
    world.pass(LONG);
    for (id, version) in ids.into_iter().zip(versions) {
        let images: Vec<_> = world.running(id).iter().map(|task| task.spec.container.image.clone()).collect();
        let service = world.service(id);
        assert_eq!(images, vec![format!("{}:{version}", service.spec.name); replicas as usize]);
        assert!(service.update_status.as_ref().is_none_or(|it| it.completed.is_some()), "{:?}", service.update_status);
    }
    assert_eq!((audit_settled(&world.view()), problems(world)), (vec![], vec![]));
}

#[test]
fn a_pod_serves_through_updates_rollbacks_scaling_and_a_drain() {
    for (order, replicas) in [(StartFirst, 1), (StartFirst, 2), (StopFirst, 2)] {
        let (mut world, ids) = serving(pod(order, replicas, [1, 1]));
        for versions in [[2, 1], [2, 2], [3, 3]] {
            deploy(&mut world, pod(order, replicas, versions));
            assert_runs(&mut world, ids, replicas, versions);
        }
        ids.into_iter().for_each(|id| world.rollback(id));
        assert_runs(&mut world, ids, replicas, [2, 2]);
        for replicas in [4, replicas] {
            world.update(ids[0], |spec| spec.mode = ServiceMode::Replicated { replicas });
            assert_runs(&mut world, ids, replicas, [2, 2]);
        }
        let node = world.running(ids[0])[0].node.unwrap().0;
        world.edit_node(node, |node| node.spec.availability = Availability::Drain);
        assert_runs(&mut world, ids, replicas, [2, 2]);
        assert!(!world.spread(ids[1]).contains_key(&node));
    }
}

#[test]
fn two_sidecars_are_updated_in_one_pod_at_a_time() {
    let specs = |version| {
        let [web, proxy] = pod(StopFirst, 2, [1, version]);
        [web, proxy, sidecar(&format!("logs:{version}"))]
    };
    let (mut world, [_, proxy, logs]) = serving(specs(1));
    deploy(&mut world, specs(2));
    assert_runs(&mut world, [proxy, logs], 2, [2, 2]);
}

#[test]
fn a_bad_sidecar_fails_the_release_and_the_old_pod_serves_until_it_is_fixed() {
    for (order, fate, web) in
        [(StopFirst, Fate::Rejected, 2), (StartFirst, Fate::CannotStart, 2), (StartFirst, Fate::CannotStart, 1)]
    {
        let (mut world, ids) = serving(pod(order, 1, [1, 1]));
        let old = world.only(ids[0]).id;
        world.fate("proxy:2", fate);
        deploy(&mut world, pod(order, 1, [web, 2]));
        world.pass(LONG);
        assert_eq!(receivers(&world.view())[0].id, old);
        assert_eq!(world.update_state(ids[1]).unwrap().0, UpdateState::Paused);
        assert!(permanent_failure(&world.view(), &world.service(ids[0])).unwrap().text.contains("proxy"));
        world.watch.take_if(|_| order == StopFirst);
        deploy(&mut world, pod(order, 1, [web, 3]));
        assert_runs(&mut world, ids, 1, [web, 3]);
    }
}

#[test]
fn a_sidecar_that_is_down_everywhere_is_reported_and_does_not_take_the_service_offline() {
    let (mut world, _) = serving(pod(StopFirst, 2, [1, 1]));
    world.fate("logs:1", Fate::Rejected);
    world.create(sidecar("logs:1"));
    world.pass(LONG);
    assert_eq!((receivers(&world.view()).len(), problems(&world).len()), (2, 1));
}

#[test]
fn the_data_of_a_sidecar_never_has_two_writers() {
    let specs = |replicas, versions| {
        let [web, mut proxy] = pod(StartFirst, replicas, versions);
        proxy.task.container.mounts.push(mount("state"));
        [web, proxy]
    };
    let (mut world, ids) = serving(specs(1, [1, 1]));
    world.watch = Some(Box::new(move |view| {
        assert!(view.tasks_of_service(ids[1]).filter(|task| task.status.state == TaskState::Running).count() <= 1);
    }));
    for versions in [[2, 1], [2, 2]] {
        deploy(&mut world, specs(1, versions));
        assert_runs(&mut world, ids, 1, versions);
    }
    deploy(&mut world, specs(2, [2, 2]));
    world.pass(LONG);
    assert!(problems(&world).concat().contains("only 1 of the 2 tasks of web"), "{:?}", problems(&world));
}

#[test]
fn the_sidecar_of_a_job_ends_with_it() {
    let [mut web, proxy] = pod(StopFirst, 1, [1, 1]);
    (web.mode, web.update, web.compose) =
        (ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 2 }, None, None);
    let mut world = World::upgraded(2);
    world.fate("web:1", Fate::CompletesAfter(Duration::from_secs(5)));
    let ids = deploy(&mut world, [web, proxy]);
    assert_runs(&mut world, ids, 0, [1, 1]);
    assert_eq!(world.tasks(ids[1]).iter().filter(|task| task.up_since.is_some()).count(), 2);
}

#[test]
fn an_upgrade_restarts_no_pod_and_a_stack_file_s_smaller_count_stays() {
    for (replicas, scaled) in [(2, 4), (1, 1)] {
        let mut world = World::new(2);
        let mut proxy = replicated("proxy", "proxy:1", replicas);
        proxy.task.network_of = "web".to_owned();
        let ids = [world.create(replicated("web", "web:1", 2)), world.create(proxy)];
        world.pass(LONG);
        let before = ids.map(|id| world.tasks(id));
        (1..=2).for_each(|node| world.upgrade(node));
        world.pass(LONG);
        assert_eq!(ids.map(|id| world.tasks(id)), before);
        world.update(ids[0], |spec| spec.mode = ServiceMode::Replicated { replicas: 4 });
        world.pass(LONG);
        assert_eq!((world.running(ids[1]).len(), receivers(&world.view()).len()), (scaled, 4));
    }
}

#[test]
fn a_project_is_removed_from_its_dependents_down_and_a_pod_as_one() {
    let (mut world, [web, proxy]) = (World::upgraded(1), pod(StopFirst, 1, [1, 1]));
    deploy(&mut world, [service("db:1", ServiceRole::Server), after("db", DependencyCondition::Started, web), proxy]);
    let [mut left, _] = crate::control::stack_parts(&world.view(), "shop");
    assert_eq!(crate::control::next_to_remove(&world.view(), &mut left).len(), 2);
    assert_eq!(left[0].name, "db");
}

#[test]
fn a_quota_counts_a_sidecar_in_every_pod() {
    let (mut world, [web, _]) = serving(pod(StopFirst, 2, [1, 1]));
    let quota = StackQuota { stack: "shop".into(), tasks: 6, nano_cpus: 0, memory_bytes: 0 };
    world.apply(&crate::control::set_quota(&world.view(), quota, world.now).unwrap());
    for (replicas, is_allowed) in [(3, true), (4, false)] {
        let spec = ServiceSpec { mode: ServiceMode::Replicated { replicas }, ..(*world.service(web).spec).clone() };
        assert_eq!(crate::store::quota::check(&world.view(), &spec, web).is_ok(), is_allowed);
    }
}

#[test]
fn a_drain_leaves_a_pod_with_the_host_directory_of_its_sidecar() {
    let specs = |version| {
        let [web, mut proxy] = pod(StopFirst, 1, [version, 1]);
        let source = MountSource::Bind { path: "/srv/state".into(), propagation: String::new(), create: true };
        proxy.task.container.mounts.push(Mount { source, ..mount("state") });
        proxy.task.container.keep_data = true;
        [web, proxy]
    };
    let (mut world, [web, _]) = serving(specs(1));
    let old = world.only(web);
    world.edit_node(old.node.unwrap().0, |node| node.spec.availability = Availability::Drain);
    deploy(&mut world, specs(2));
    world.pass(LONG);
    assert_eq!(world.only(web).id, old.id);
}

#[test]
fn pods_with_a_broken_sidecar_serve_through_drains() {
    for (order, replicas, min_available) in [(StartFirst, 1, None), (StopFirst, 2, Some(1))] {
        let (mut world, [web, proxy]) = (World::upgraded(3), pod(order, replicas, [1, 1]));
        world.fate("proxy:1", Fate::Rejected);
        let [web, _] = deploy(&mut world, [ServiceSpec { min_available, ..web }, proxy]);
        world.pass(LONG);
        world.watch = Some(Box::new(|view| assert!(!receivers(view).is_empty(), "no pod serves")));
        world.fate("web:1", Fate::ReadyAfter(Duration::from_secs(3)));
        let drained: Vec<u128> = world.spread(web).into_keys().collect();
        drained.iter().for_each(|id| world.edit_node(*id, |node| node.spec.availability = Availability::Drain));
        world.pass(LONG);
        assert!(world.spread(web).keys().all(|node| !drained.contains(node)), "{order:?}");
    }
}

#[test]
fn a_sidecar_may_exit_while_its_main_process_starts() {
    let (mut world, ids) = serving(pod(StartFirst, 1, [1, 1]));
    world.fate("web:2", Fate::ReadyAfter(Duration::from_secs(20)));
    world.fate("proxy:2", Fate::CannotStart);
    let [web, proxy] = pod(StartFirst, 1, [2, 2]);
    deploy(&mut world, [web, ServiceSpec { depends_on: Vec::new(), ..proxy }]);
    world.pass(Duration::from_secs(2));
    assert!(world.tasks(ids[1]).iter().any(|task| task.status.state == TaskState::Failed));
    world.fate("proxy:2", Fate::Runs);
    assert_runs(&mut world, ids, 1, [2, 2]);
}

#[test]
fn a_sidecar_s_missing_image_does_not_hold_a_later_update_of_the_main_service() {
    let (mut world, [web, _]) = serving(pod(StartFirst, 1, [1, 1]));
    world.fate("proxy:2", Fate::Rejected);
    deploy(&mut world, pod(StartFirst, 1, [1, 2]));
    world.pass(LONG);
    world.update(web, |spec| spec.task.container.image = "web:2".into());
    world.pass(LONG);
    assert_eq!(world.only(web).spec.container.image, "web:2");
}

#[test]
fn an_at_most_one_sidecar_runs_beside_one_task() {
    let (mut world, [web, mut proxy]) = (World::upgraded(3), pod(StopFirst, 3, [1, 1]));
    proxy.task.at_most_one = Some(Duration::from_secs(30));
    let ids = deploy(&mut world, [web, proxy]);
    world.pass(LONG);
    assert_eq!((world.tasks(ids[1]).len(), receivers(&world.view()).len()), (1, 3));
}

#[test]
fn a_sidecar_that_is_rolled_back_in_a_restarted_pod_does_not_run_again() {
    let specs = |version| {
        let [web, proxy] = pod(StopFirst, 1, [1, version]);
        let update = Some(UpdateConfig { failure_action: FailureAction::Rollback, ..UpdateConfig::default() });
        [web, ServiceSpec { update, ..proxy }]
    };
    let mut world = World::upgraded(3);
    let ids = deploy(&mut world, specs(1));
    world.pass(LONG);
    world.node_state(world.only(ids[0]).node.unwrap().0, NodeState::Down);
    world.pass(LONG);
    world.fate("proxy:2", Fate::CannotStart);
    world.watch = Some(Box::new(|view| {
        assert!(view.tasks().filter(|task| task.spec.container.image == "proxy:2").count() <= 1);
    }));
    deploy(&mut world, specs(2));
    world.pass(LONG);
    assert_eq!(world.update_state(ids[1]).unwrap().0, UpdateState::RollbackCompleted);
}

#[test]
fn a_paused_sidecar_that_has_failed_for_good_waits_for_its_rollback() {
    let specs = |version| {
        let [web, mut proxy] = pod(StopFirst, 1, [1, version]);
        proxy.task.restart.max_attempts = 1;
        [web, proxy]
    };
    let pause = |world: &mut World, id, paused| {
        let txn = crate::control::pause_service(&world.view(), id, paused, world.now).unwrap();
        world.apply(&txn);
    };
    let mut world = World::upgraded(3);
    let ids = deploy(&mut world, specs(1));
    world.pass(LONG);
    world.fate("proxy:2", Fate::CannotStart);
    deploy(&mut world, specs(2));
    world.pass(LONG);

    pause(&mut world, ids[1], true);
    world.watch = Some(Box::new(|view| {
        assert!(!view.tasks().any(|task| task.is_wanted() && task.spec.container.image == "proxy:2"));
    }));
    world.rollback(ids[1]);
    world.pass(LONG);
    pause(&mut world, ids[1], false);
    assert_runs(&mut world, ids, 1, [1, 1]);
}

#[test]
fn a_sidecar_that_is_started_while_it_still_stops_begins_no_update() {
    let stop = |world: &mut World, id, stopped| {
        world.apply(&crate::control::stop_service(&world.view(), &world.service(id), stopped, world.now).unwrap());
        world.pass(Duration::from_secs(1));
    };
    for with_main in [false, true] {
        let mut world = World::upgraded(3);
        world.stop_time = Duration::from_secs(8);
        let ids = deploy(&mut world, pod(StopFirst, 3, [1, 1]));
        world.pass(LONG);

        let stopped = if with_main { &ids[..] } else { &ids[1..] };
        stopped.iter().for_each(|id| stop(&mut world, *id, true));
        world.update(ids[1], |spec| spec.task.container.image = "proxy:2".to_owned());
        stopped.iter().for_each(|id| stop(&mut world, *id, false));
        let view = world.view();
        let origins: Vec<_> = view.tasks_of_service(ids[1]).filter(|it| it.is_wanted()).map(|it| it.origin).collect();
        assert_eq!(origins, [TaskOrigin::Scale; 3], "with its main service: {with_main}");
        assert_runs(&mut world, ids, 3, [1, 2]);
    }
}

#[test]
fn pods_that_return_with_their_node_do_not_all_get_a_broken_sidecar() {
    let mut world = World::upgraded(1);
    let ids = deploy(&mut world, pod(StopFirst, 3, [1, 1]));
    world.pass(LONG);
    let mains = |world: &World| world.running(ids[0]).iter().map(|task| task.id).collect::<Vec<_>>();
    let before = mains(&world);

    world.node_state(1, NodeState::Down);
    world.pass(LONG);
    world.fate("proxy:2", Fate::CannotStart);
    world.update(ids[1], |spec| spec.task.container.image = "proxy:2".to_owned());
    world.pass(Duration::from_secs(1));
    world.node_state(1, NodeState::Ready);
    world.pass(LONG);

    assert_eq!(mains(&world), before);
    assert_eq!(receivers(&world.view()).len(), 2);
}

#[test]
fn a_sidecar_with_its_own_data_joins_only_one_of_two_pods_that_overlap() {
    let mut world = World::upgraded(1);
    let [web, mut proxy] = pod(StartFirst, 1, [1, 1]);
    let web = world.create(web);
    world.pass(LONG);
    world.fate("web:2", Fate::ReadyAfter(Duration::from_secs(20)));
    world.update(web, |spec| spec.task.container.image = "web:2".to_owned());
    world.pass(Duration::from_secs(5));
    assert_eq!(world.running(web).len(), 2);

    proxy.depends_on.clear();
    proxy.task.container.mounts.push(mount("certificates"));
    let proxy = world.create(proxy);
    world.watch = Some(Box::new(move |view| {
        assert!(view.tasks_of_service(proxy).filter(|task| task.status.state == TaskState::Running).count() <= 1);
    }));
    world.pass(LONG);
    assert_eq!((world.running(web).len(), world.running(proxy).len()), (1, 1));
}

#[test]
fn a_main_task_does_not_wait_for_the_volume_of_a_slot_that_its_single_companion_lacks() {
    let mut world = World::upgraded(2);
    let copy = HeldCopy { stamp: CopyStamp::new(7, CopyOrigin::Local), content: CopyContent::Data, disowned: false };
    let disk = Disk { copies: [("logs-2".to_owned(), copy)].into(), ..Disk::new(crate::NodeId(2)) };
    world.change(vec![crate::store::Change::Create(disk.into())]);
    let web = world.create(replicated("web", "web:1", 2));
    let mut shipper = replicated("shipper", "shipper:1", 1);
    shipper.task.network_of = "web".to_owned();
    shipper.task.container.mounts.push(Mount { target: "/logs".into(), ..mount("logs-{{.Task.Slot}}") });
    let shipper = world.create(shipper);
    world.pass(LONG);
    assert_eq!((world.running(web).len(), world.running(shipper).len()), (2, 1));
}

#[test]
fn the_update_of_a_task_that_borrows_a_pod_s_network_does_not_wait_for_its_sidecars() {
    let borrower = |image: &str| {
        let mut spec = replicated("tool", image, 1);
        spec.labels.insert(LABEL_NAMESPACE.to_owned(), "shop".to_owned());
        spec.update = Some(UpdateConfig { monitor: LONG / 3, ..UpdateConfig::default() });
        spec.task.network_of = "web".to_owned();
        spec
    };
    let mut world = World::upgraded(1);
    deploy(&mut world, pod(StopFirst, 2, [1, 1]));
    let tool = world.create(borrower("tool:1"));
    world.pass(LONG);
    world.update(tool, |spec| *spec = borrower("tool:2"));
    world.pass(LONG / 9);
    world.fate("proxy:2", Fate::ReadyAfter(100 * LONG));
    let proxy = world.view().service_by_name("proxy").unwrap().id;
    world.update(proxy, |spec| {
        spec.task.container.image = "proxy:2".to_owned();
        spec.update = Some(UpdateConfig { parallelism: 0, ..UpdateConfig::default() });
    });
    world.pass(LONG);
    assert_eq!(world.service(tool).update_status.as_ref().map(|status| status.state), Some(UpdateState::Completed));
}
