use super::world::*;
use crate::health::{Measurements, assess};
use crate::model::*;
use crate::{ServiceId, StackId, control};
use std::time::Duration;

fn stop(world: &mut World, id: ServiceId, stopped: bool) {
    world.apply(&control::stop_service(&world.view(), &world.service(id), stopped, world.now).unwrap());
    world.pass(Duration::from_secs(600));
}

#[test]
fn a_stopped_service_has_no_task_and_no_problem_and_starts_as_it_was() {
    for mode in [ServiceMode::Replicated { replicas: 2 }, ServiceMode::Global] {
        let mut world = World::upgraded(2);
        let id = world.create(ServiceSpec { mode, ..replicated("web", "web:1", 1) });
        world.settle();
        let before = world.service(id);
        stop(&mut world, id, true);
        let health = assess(&world.view(), true, &Measurements::default(), world.now);
        assert!(world.tasks(id).is_empty() && health.problems.iter().all(|it| it.name != "web"));
        assert!(health.progress.iter().any(|it| it.id() == "service/web/stopped"));
        stop(&mut world, id, false);
        assert_eq!((world.running(id).len(), world.service(id).spec_written), (2, before.spec_written));
    }
}

#[test]
fn a_stop_ends_a_pause() {
    let mut world = World::upgraded(1);
    let id = world.create(replicated("web", "web:1", 1));
    world.settle();
    world.apply(&control::pause_service(&world.view(), id, true, world.now).unwrap());
    world.settle();
    stop(&mut world, id, true);
    assert!(world.tasks(id).is_empty());
    stop(&mut world, id, false);
    assert_eq!((world.running(id).len(), world.service(id).paused), (1, None));
}

#[test]
fn an_unchanged_deploy_starts_a_stopped_service() {
    let (mut world, mut spec) = (World::upgraded(1), replicated("shop_web", "web:1", 1));
    spec.labels.insert(LABEL_NAMESPACE.into(), "shop".into());
    let id = world.create(spec.clone());
    stop(&mut world, id, true);
    let mut deployment = control::Deployment::begin(&world.view(), "shop", None, world.now).unwrap();
    deployment.services(vec![spec], &mut || 9).unwrap();
    for txn in deployment.finish("", StackId(1)).unwrap().txns {
        world.apply(&txn);
    }
    world.settle();
    assert_eq!(world.running(id).len(), 1);
}
