//! Services that run with Compose's meaning.

use super::release::{after, images, problems};
use super::world::*;
use crate::control::Deployment;
use crate::health::progress::permanent_failure;
use crate::model::*;
use crate::{ServiceId, StackId};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

/// The image is `NAME:VERSION`.
pub(super) fn service(image: &str, role: ServiceRole) -> ServiceSpec {
    let name = image.split(':').next().unwrap();
    let mut spec = replicated(name, image, 1);
    spec.labels.insert(LABEL_NAMESPACE.to_owned(), "shop".to_owned());
    spec.compose = Some(ComposeService { name: name.to_owned(), role, ..ComposeService::default() }.into());
    spec.task.restart.condition = RestartCondition::OnFailure;
    spec
}

fn failure(world: &World, id: ServiceId) -> Option<String> {
    permanent_failure(&world.view(), &world.service(id)).map(|reason| reason.text)
}

/// `web:2` has started beside `web:1`, and fails its health check.
fn unhealthy_release(failure_action: FailureAction) -> (World, ServiceId) {
    let mut world = World::upgraded(2);
    let update = Some(UpdateConfig { order: UpdateOrder::StartFirst, failure_action, ..UpdateConfig::default() });
    let web = world.create(ServiceSpec { update, ..service("web:1", ServiceRole::Server) });
    world.fate("web:2", Fate::NeverHealthy);
    world.pass(MINUTE);
    world.update(web, |spec| spec.task.container.image = "web:2".to_owned());
    world.pass(MINUTE);
    (world, web)
}

#[test]
fn a_release_that_has_never_been_healthy_is_reported_and_takes_over_once_it_is() {
    let (mut world, web) = unhealthy_release(FailureAction::Pause);
    assert_eq!(images(&world, web), ["web:1", "web:2"]);
    assert_eq!(failure(&world, web).unwrap(), "never healthy");
    assert_eq!(problems(&world), ["the older version still serves, because a new task is not up: never healthy"]);
    world.fate("web:2", Fate::Runs);
    world.pass(MINUTE);
    assert_eq!((images(&world, web), problems(&world)), (vec!["web:2".to_owned()], vec![]));
}

#[test]
fn a_release_that_has_never_been_healthy_is_rolled_back_if_the_service_asks_for_that() {
    let (world, web) = unhealthy_release(FailureAction::Rollback);
    assert_eq!(images(&world, web), ["web:1"]);
    assert_eq!(world.update_state(web).unwrap().0, UpdateState::RollbackCompleted);
}

#[test]
fn a_task_that_has_never_been_healthy_gets_traffic_only_while_it_is_alone() {
    let (mut world, web) = unhealthy_release(FailureAction::Pause);
    let receiving = |world: &World| {
        Vec::from_iter(world.running(web).iter().map(|task| crate::fabric::receives(&world.view(), task)))
    };
    assert_eq!(receiving(&world), [true, false]);
    world.update(web, |spec| (spec.update, spec.task.force_update) = (None, 1));
    world.pass(MINUTE);
    assert_eq!(receiving(&world), [true]);
    assert_eq!(problems(&world), ["0/1 replicas: never healthy"]);
}

/// Deploys the stack in one transaction.
pub(super) fn deploy<const N: usize>(world: &mut World, specs: [ServiceSpec; N]) -> [ServiceId; N] {
    let mut deployment = Deployment::begin(&world.view(), "shop", None, world.now).unwrap();
    deployment.services(specs.to_vec(), &mut || ServiceId::random(&mut world.rng).0).unwrap();
    deployment.finish("", StackId(1)).unwrap().txns.iter().for_each(|txn| world.apply(txn));
    specs.map(|spec| world.view().service_by_name(&spec.name).unwrap().id)
}

#[test]
fn a_new_version_waits_for_a_dependency_only_if_the_same_deploy_changes_that() {
    let mut world = World::upgraded(2);
    let release = |world: &mut World, images: [&str; 2]| {
        let [db, web] = images.map(|image| service(image, ServiceRole::Server));
        let [_, web] = deploy(world, [db, after("db", DependencyCondition::Healthy, web)]);
        world.pass(MINUTE);
        web
    };
    let web = release(&mut world, ["db:1", "web:1"]);
    world.fate("db:2", Fate::ReadyAfter(2 * MINUTE));
    release(&mut world, ["db:2", "web:2"]);
    assert_eq!(images(&world, web), ["web:1"]);
    world.pass(2 * MINUTE);
    assert_eq!(images(&world, web), ["web:2"]);

    world.fate("db:2", Fate::FailsAfter(Duration::ZERO));
    world.pass(MINUTE);
    world.fate("db:2", Fate::CannotStart);
    release(&mut world, ["db:2", "web:3"]);
    assert_eq!(images(&world, web), ["web:3"]);
}

#[test]
fn an_exit_with_0_is_a_problem_for_a_server_and_for_what_ran_like_one() {
    for (role, minutes, problem) in [
        (ServiceRole::Server, 1, "0/1 replicas: 1 of 1 slots will not be restarted: completed"),
        (ServiceRole::Undeclared, 1, ""),
        (ServiceRole::Undeclared, 11, "it exited with 0 after"),
        (ServiceRole::OneShot, 11, ""),
    ] {
        let mut world = World::upgraded(1);
        world.fate("app:1", Fate::CompletesAfter(minutes * MINUTE));
        let [app] = deploy(&mut world, [service("app:1", role)]);
        world.pass(20 * MINUTE);
        let found = problems(&world).concat();
        assert!(found.starts_with(problem) && found.is_empty() == problem.is_empty(), "{role:?}: {found}");
        assert_eq!(failure(&world, app).is_some(), role == ServiceRole::Server);
        deploy(&mut world, [service("app:1", role)]);
        world.settle();
        assert_eq!(world.running(app).len(), usize::from(role == ServiceRole::Server), "{role:?}");
    }
}

const ONE_SHOT_MODES: [ServiceMode; 2] =
    [ServiceMode::Replicated { replicas: 1 }, ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 1 }];

/// `migrate`, and `web`, which waits for it.
fn migrating(mode: &ServiceMode, version: u32) -> [ServiceSpec; 2] {
    let mut migrate =
        ServiceSpec { mode: mode.clone(), ..service(&format!("migrate:{version}"), ServiceRole::OneShot) };
    migrate.task.restart.condition = RestartCondition::None;
    [migrate, after("migrate", DependencyCondition::Completed, service(&format!("web:{version}"), ServiceRole::Server))]
}

/// Returns the number of skipped one-shots.
pub(super) fn roll_back(world: &mut World) -> usize {
    let deployment = Deployment::begin(&world.view(), "shop", None, world.now).unwrap();
    let deployed = deployment.restore(None, crate::control::RollbackGuards::Keep, "", &mut || 77).unwrap();
    deployed.txns.iter().for_each(|txn| world.apply(txn));
    world.pass(MINUTE);
    deployed.skipped_one_shots().len()
}

#[test]
fn a_rollback_runs_only_a_migration_that_has_never_completed() {
    let (succeeds, fails) = (Fate::CompletesAfter(MINUTE / 6), Fate::FailsAfter(MINUTE / 6));
    for (mode, second) in ONE_SHOT_MODES.iter().flat_map(|mode| [succeeds, fails, Fate::Runs].map(|fate| (mode, fate)))
    {
        let mut world = World::upgraded(2);
        let [_, [migrate, web]] = [(1, succeeds), (2, second)].map(|(version, fate)| {
            world.fate(&format!("migrate:{version}"), fate);
            let ids = deploy(&mut world, migrating(mode, version));
            world.pass(MINUTE);
            ids
        });
        world.fate("migrate:1", fails);
        assert_eq!(roll_back(&mut world), 1);
        deploy(&mut world, migrating(mode, 1));
        world.pass(MINUTE);
        assert_eq!((images(&world, web), problems(&world)), (vec!["web:1".to_owned()], vec![]), "{mode:?} {second:?}");
        assert!(world.running(migrate).is_empty());

        world.fate("migrate:2", Fate::Runs);
        assert_eq!(roll_back(&mut world), usize::from(second == succeeds));
        assert_eq!(world.running(migrate).is_empty(), second == succeeds);
        world.update(migrate, |spec| spec.task.force_update += 1);
        world.pass(MINUTE);
        assert_eq!(images(&world, migrate), ["migrate:2"]);
    }
}

fn cancel(world: &mut World, id: ServiceId) -> Result<(), String> {
    let txn = crate::control::cancel_run(&world.view(), &world.service(id), world.now);
    world.apply(&txn.map_err(|refusal| refusal.to_string())?);
    world.pass(MINUTE);
    Ok(())
}

#[test]
fn a_hung_migration_is_reported_and_fails_its_release_when_it_is_cancelled() {
    for mode in ONE_SHOT_MODES.iter().chain([&ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 3 }]) {
        let mut world = World::upgraded(2);
        world.fate("migrate:1", Fate::CompletesAfter(MINUTE / 6));
        deploy(&mut world, migrating(mode, 1));
        world.pass(MINUTE);
        let mut specs = migrating(mode, 2);
        specs[0].task.restart.condition = RestartCondition::OnFailure;
        let [migrate, web] = deploy(&mut world, specs);
        world.pass(6 * MINUTE);
        assert_eq!(problems(&world), ["its new version waits for migrate, which is still running"]);

        assert!(cancel(&mut world, web).unwrap_err().contains("is not a job or a one-shot"));
        cancel(&mut world, migrate).unwrap();
        assert_eq!([migrate, web].map(|id| images(&world, id)).concat(), ["web:1"]);
        assert_eq!(failure(&world, web).unwrap(), "its new version was not started, because migrate failed");
        assert!(problems(&world).concat().contains("last error: cancelled by a user"), "{:?}", problems(&world));
        assert!(cancel(&mut world, migrate).unwrap_err().contains("nothing to cancel"));
    }
}

#[test]
fn a_one_shot_fails_at_its_deadline_and_is_not_retried() {
    for mode in ONE_SHOT_MODES {
        let mut world = World::upgraded(1);
        let id = world.create(ServiceSpec { mode, deadline: Some(MINUTE), ..service("seed:1", ServiceRole::OneShot) });
        let start = world.now;
        world.pass(10 * MINUTE);
        let [task] = &world.tasks(id)[..] else { panic!("{:?}", world.tasks(id)) };
        assert_eq!((task.status.state, task.ended), (TaskState::Failed, Some(start + MINUTE)));
        assert_eq!(task.status.err, "exceeded its deadline of 60 s");
    }
}

#[test]
fn only_two_servers_of_one_kind_on_a_volume_draw_a_warning() {
    for (image, target, warnings) in [("worker:1", "/media", 0), ("db:2", "/media", 1)] {
        let mut world = World::upgraded(1);
        let specs = [("a", "db:1"), ("b", image)].map(|(name, image)| {
            let mut spec = ServiceSpec { name: name.to_owned(), ..service(image, ServiceRole::Server) };
            spec.task.container.mounts = vec![Mount { target: target.to_owned(), ..super::volumes::mount("data") }];
            spec
        });
        let mut deployment = Deployment::begin(&world.view(), "shop", None, world.now).unwrap();
        deployment.services(specs.to_vec(), &mut || ServiceId::random(&mut world.rng).0).unwrap();
        let txns = deployment.finish("", StackId(1)).unwrap().txns;
        assert_eq!(crate::control::data_warnings(&world.view(), &txns).len(), warnings, "{image} {target}");
    }
}

#[test]
fn a_preview_writes_to_another_stack_s_data_only_through_an_external_volume() {
    let labels = || Labels::from([(LABEL_NAMESPACE.to_owned(), "preview".to_owned())]);
    let external = super::volumes::mount("data");
    let mut declared = external.clone();
    if let MountSource::Volume { labels: own, .. } = &mut declared.source {
        *own = labels();
    }
    let bind = |path: &str| Mount {
        source: MountSource::Bind { path: path.to_owned(), propagation: String::new(), create: true },
        ..external.clone()
    };
    for (mount, is_allowed) in [
        (Mount { read_only: true, ..declared.clone() }, true),
        (declared, false),
        (external.clone(), true),
        (bind("/srv/db"), false),
        (bind("/etc/localtime"), true),
    ] {
        let (mut world, mut spec) = (World::upgraded(1), service("db:1", ServiceRole::Server));
        spec.task.container.mounts = vec![mount.clone()];
        deploy(&mut world, [spec.clone()]);
        let mut preview = Deployment::begin(&world.view(), "preview", None, world.now).unwrap();
        preview.expire_after(Some(MINUTE)).unwrap();
        let result =
            preview.services(vec![ServiceSpec { name: "copy".to_owned(), labels: labels(), ..spec }], &mut || 9);
        assert_eq!(
            result.map_err(|it| it.to_string().contains("which stack shop uses")),
            is_allowed.then_some(()).ok_or(true),
            "{mount:?}"
        );
    }
}

#[test]
fn a_rollback_does_not_run_a_migration_that_was_removed() {
    let mut world = World::upgraded(1);
    world.fate("migrate:1", Fate::CompletesAfter(MINUTE / 6));
    let [migrate, web] = deploy(&mut world, migrating(&ONE_SHOT_MODES[0], 1));
    world.pass(MINUTE);
    world.remove(migrate);
    world.fate("migrate:1", Fate::CannotStart);
    let deployment = Deployment::begin(&world.view(), "shop", None, world.now).unwrap();
    deployment
        .restore(Some(1), crate::control::RollbackGuards::Keep, "", &mut || 77)
        .unwrap()
        .txns
        .iter()
        .for_each(|txn| world.apply(txn));
    world.pass(MINUTE);
    assert_eq!(world.tasks(ServiceId(77))[0].status.message, "skipped by a rollback");
    assert_eq!((images(&world, web), problems(&world)), (vec!["web:1".to_owned()], vec![]));
}

#[test]
fn a_setup_container_that_has_completed_counts_as_healthy() {
    let mut world = World::upgraded(1);
    world.fate("setup:1", Fate::CompletesAfter(2 * MINUTE));
    let behind = |other, image| after(other, DependencyCondition::Healthy, service(image, ServiceRole::Server));
    let [_, db, web] =
        deploy(&mut world, [service("setup:1", ServiceRole::OneShot), behind("setup", "db:1"), behind("db", "web:1")]);
    world.pass(MINUTE);
    assert!(world.running(db).is_empty());
    world.pass(2 * MINUTE);
    assert_eq!(images(&world, web), ["web:1"]);
}

#[test]
fn a_deploy_starts_a_service_that_has_failed_and_is_not_restarted() {
    let (mut world, mut spec) = (World::upgraded(1), service("app:1", ServiceRole::Undeclared));
    spec.task.restart.condition = RestartCondition::None;
    for (fate, running) in [(Fate::CannotStart, 0), (Fate::Runs, 1)] {
        world.fate("app:1", fate);
        let [app] = deploy(&mut world, [spec.clone()]);
        world.pass(MINUTE);
        assert_eq!(world.running(app).len(), running);
    }
}

/// Ends the service's task with this exit code, and tells whether another follows.
fn is_restarted(world: &mut World, id: ServiceId, exit_code: i32) -> bool {
    let task = world.only(id);
    let container = Some(ContainerStatus { exit_code: Some(exit_code), ..ContainerStatus::default() });
    let status = TaskStatus { state: TaskState::Failed, container, timestamp: world.now, ..TaskStatus::default() };
    world.change(vec![crate::store::Change::TaskStatus { task: task.id, status }]);
    world.pass(MINUTE);
    !world.running(id).is_empty()
}

#[test]
fn a_script_whose_first_run_fails_runs_again_only_with_the_next_deploy() {
    let mut script = service("import:1", ServiceRole::Undeclared);
    std::sync::Arc::make_mut(script.compose.as_mut().unwrap()).may_be_script = true;
    let started = |spec: &ServiceSpec, age: Duration| {
        let mut world = World::upgraded(1);
        let [id] = deploy(&mut world, [spec.clone()]);
        world.pass(age);
        (world, id)
    };
    let (mut world, id) = started(&script, MINUTE);
    assert!(!is_restarted(&mut world, id, 1));
    assert!(problems(&world).concat().contains("its first run failed"), "{:?}", problems(&world));
    deploy(&mut world, [script.clone()]);
    world.pass(MINUTE);
    assert_eq!(world.running(id).len(), 1);

    let (mut world, id) = started(&script, MINUTE);
    assert!(is_restarted(&mut world, id, 137), "it was killed");
    assert!(is_restarted(&mut world, id, 1), "it is no first run");
    let (mut world, id) = started(&script, 11 * MINUTE);
    assert!(is_restarted(&mut world, id, 1), "it has run like a server");
    let (mut world, id) = started(&service("worker:1", ServiceRole::Undeclared), MINUTE);
    assert!(is_restarted(&mut world, id, 1), "its file asks for it");
}
