//! Services that run with Compose's meaning.

use super::release::{images, problems};
use super::world::*;
use crate::ServiceId;
use crate::health::permanent_failure;
use crate::model::*;
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

/// The image is `NAME:VERSION`.
fn service(image: &str, role: ServiceRole) -> ServiceSpec {
    let name = image.split(':').next().unwrap();
    let mut spec = replicated(name, image, 1);
    spec.labels.insert(LABEL_NAMESPACE.to_owned(), "shop".to_owned());
    spec.compose = Some(ComposeService { name: name.to_owned(), role, ..ComposeService::default() }.into());
    spec.task.restart.condition = RestartCondition::OnFailure;
    spec
}

fn failure(world: &World, id: ServiceId) -> Option<String> {
    permanent_failure(&world.view(), &world.service(id))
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
