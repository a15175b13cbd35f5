//! An update waits for the jobs that its service depends on.

use super::world::*;
use crate::ServiceId;
use crate::control::Deployment;
use crate::health::{self, progress::permanent_failure};
use crate::model::*;
use crate::plan::service_reason;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const MODES: [ServiceMode; 2] =
    [ServiceMode::Replicated { replicas: 1 }, ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 1 }];

pub(super) fn after(service: &str, condition: DependencyCondition, spec: ServiceSpec) -> ServiceSpec {
    ServiceSpec { depends_on: vec![Dependency { service: service.to_owned(), condition, optional: false }], ..spec }
}

/// Deploys `db` <- `migrate` <- `web` <- `proxy` in one transaction, with images of this version.
fn deploy(world: &mut World, mode: &ServiceMode, version: u32) -> [ServiceId; 4] {
    let service = |name: &str, replicas| {
        let labels = [(LABEL_NAMESPACE.to_owned(), "shop".to_owned())].into();
        ServiceSpec { labels, ..replicated(name, &format!("{name}:{version}"), replicas) }
    };
    let mut migrate = ServiceSpec { mode: mode.clone(), ..service("migrate", 1) };
    migrate.task.restart.condition = RestartCondition::None;
    let specs = vec![
        service("db", 1),
        after("db", DependencyCondition::Healthy, migrate),
        after("migrate", DependencyCondition::Completed, service("web", 2)),
        after("web", DependencyCondition::Started, service("proxy", 1)),
    ];
    let (mut deployment, mut id) = (Deployment::begin(&world.view(), "shop", None, world.now).unwrap(), 900);
    let mut next = || {
        id += 1;
        id
    };
    deployment.services(specs, &mut next).unwrap();
    deployment.finish("", crate::StackId(1)).unwrap().txns.iter().for_each(|txn| world.apply(txn));
    ["db", "migrate", "web", "proxy"].map(|name| world.view().service_by_name(name).unwrap().id)
}

fn released(mode: &ServiceMode) -> (World, [ServiceId; 4]) {
    let mut world = World::upgraded(2);
    world.fate("migrate:1", Fate::CompletesAfter(SECOND));
    let ids = deploy(&mut world, mode, 1);
    world.pass(MINUTE);
    assert_eq!(images(&world, ids[2]), ["web:1", "web:1"]);
    (world, ids)
}

pub(super) fn images(world: &World, service: ServiceId) -> Vec<String> {
    world.running(service).iter().map(|task| task.spec.container.image.clone()).collect()
}

pub(super) fn problems(world: &World) -> Vec<String> {
    let found = health::find(&world.view(), true, &Default::default(), world.now).problems;
    found.into_iter().filter(|problem| problem.kind == health::Kind::Service).map(|problem| problem.message).collect()
}

#[test]
fn the_old_version_serves_until_the_migration_has_completed() {
    for mode in &MODES {
        let (mut world, [_, migrate, web, proxy]) = released(mode);
        world.fate("migrate:2", Fate::CompletesAfter(MINUTE));
        deploy(&mut world, mode, 2);
        world.pass(MINUTE / 2);
        assert_eq!([web, proxy].map(|id| images(&world, id)).concat(), ["web:1", "web:1", "proxy:1"]);
        let reason = service_reason(&world.view(), &world.service(web)).unwrap();
        assert_eq!(reason, "the update is waiting for service migrate to complete: 0 of 1 tasks completed");
        world.pass(2 * MINUTE);
        assert_eq!([web, proxy].map(|id| images(&world, id)).concat(), ["web:2", "web:2", "proxy:2"]);
        assert!(world.update_state(migrate).is_none_or(|(state, _)| state == UpdateState::Completed));
        assert_eq!(problems(&world), [""; 0]);
    }
}

#[test]
fn a_migration_that_completes_at_once_is_no_failed_update() {
    let (mut world, [_, migrate, ..]) = released(&MODES[0]);
    world.fate("migrate:2", Fate::CompletesAfter(SECOND));
    deploy(&mut world, &MODES[0], 2);
    world.pass(MINUTE);
    assert_eq!(world.update_state(migrate).unwrap().0, UpdateState::Completed);
}

#[test]
fn after_a_failed_migration_crashes_and_scaling_keep_the_old_version_and_a_deploy_tries_again() {
    for mode in &MODES {
        let (mut world, [.., web, _]) = released(mode);
        for version in [2, 3] {
            world.fate(&format!("migrate:{version}"), Fate::FailsAfter(SECOND));
            deploy(&mut world, mode, version);
            world.pass(MINUTE);
        }
        let failure = permanent_failure(&world.view(), &world.service(web)).unwrap().text;
        assert_eq!(failure, "its new version was not started, because migrate failed");
        assert!(problems(&world).contains(&failure));
        world.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas: 3 });
        let node = world.running(web)[0].node.unwrap();
        world.node_state(node.0, NodeState::Down);
        world.pass(5 * MINUTE);
        world.node_state(node.0, NodeState::Ready);
        world.pass(MINUTE);
        assert_eq!(images(&world, web), ["web:1"; 3]);

        world.fate("migrate:3", Fate::CompletesAfter(SECOND));
        deploy(&mut world, mode, 3);
        world.pass(2 * MINUTE);
        assert_eq!(images(&world, web), ["web:3"; 2]);
    }
}

#[test]
fn a_rollback_does_not_wait_for_a_failed_migration() {
    let (mut world, [_, migrate, web, _]) = released(&MODES[1]);
    world.update(web, |spec| spec.task.container.image = "web:2".to_owned());
    world.pass(MINUTE);
    world.fate("migrate:2", Fate::FailsAfter(SECOND));
    world.update(migrate, |spec| spec.task.container.image = "migrate:2".to_owned());
    world.pass(MINUTE);
    world.rollback(web);
    world.pass(MINUTE);
    assert_eq!(images(&world, web), ["web:1"; 2]);
}

#[test]
fn a_migration_waits_for_the_database_that_the_same_deploy_replaces() {
    for mode in &MODES {
        let (mut world, [db, migrate, ..]) = released(mode);
        world.fate("db:2", Fate::ReadyAfter(MINUTE));
        deploy(&mut world, mode, 2);
        world.update(db, |spec| spec.task.container.readiness = Some(Probe::of(ProbeAction::Tcp { port: 5432 })));
        world.pass(MINUTE / 2);
        assert_eq!(world.only(migrate).status.state, TaskState::New);
        world.pass(MINUTE);
        assert_eq!(images(&world, migrate), ["migrate:2"]);
    }
}

#[test]
fn a_rollback_has_the_order_of_the_update_unless_it_has_its_own() {
    for (rollback, keeps_serving) in [(None, true), (Some(UpdateConfig::default()), false)] {
        let mut world = World::new(1);
        let update = Some(UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() });
        let web = world.create(ServiceSpec { update, rollback, ..replicated("web", "web:1", 1) });
        world.pass(MINUTE);
        world.update(web, |spec| spec.task.container.image = "web:2".to_owned());
        world.pass(MINUTE);
        world.fate("web:1", Fate::CannotStart);
        world.rollback(web);
        world.pass(MINUTE);
        assert_eq!(images(&world, web) == ["web:2"], keeps_serving);
    }
}

#[test]
fn a_one_off_task_has_the_serving_version_while_a_migration_holds_the_release_back() {
    let (mut world, [_, _, web, _]) = released(&MODES[0]);
    world.fate("migrate:2", Fate::FailsAfter(SECOND));
    deploy(&mut world, &MODES[0], 2);
    world.pass(MINUTE);
    let view = world.view();
    let spec = crate::control::one_off_spec(&view, view.service(web).unwrap(), Default::default(), ServiceId(7));
    assert_eq!(spec.unwrap().task.container.image, "web:1");
}
