use super::world::*;
use crate::access::{self, Scope};
use crate::autoscale::{self, Autoscaler};
use crate::health::{Measurements, assess};
use crate::model::*;
use crate::{Mono, ServiceId, TaskId, control, fabric};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

fn pause(world: &mut World, id: ServiceId, paused: bool) {
    world.apply(&control::pause_service(&world.view(), id, paused, world.now).expect("allowed"));
    world.settle();
}

fn running(world: &World, id: ServiceId) -> Vec<TaskId> {
    world.running(id).iter().map(|task| task.id).collect()
}

fn paused(spec: ServiceSpec) -> (World, ServiceId) {
    let mut world = World::upgraded(2);
    let id = world.create(spec);
    world.settle();
    pause(&mut world, id, true);
    (world, id)
}

#[test]
fn a_pause_takes_traffic_away_and_changes_neither_tasks_nor_spec() {
    let mut world = World::upgraded(2);
    let id = world.create(replicated("web", "web:1", 2));
    world.settle();
    let (before, tasks) = (world.service(id), running(&world, id));
    for paused in [true, false] {
        pause(&mut world, id, paused);
        world.pass(MINUTE);
        let (view, service) = (world.view(), world.service(id));
        assert_eq!((&service.spec, service.revision, service.spec_written), (&before.spec, 1, before.spec_written));
        assert_eq!(running(&world, id), tasks);
        assert!(view.tasks().all(|task| task.paused == paused && fabric::receives(&view, task) != paused));
        let problems = assess(&view, true, &Measurements::default(), world.now).problems;
        assert_eq!(
            problems.iter().filter(|problem| problem.message.starts_with("paused")).count(),
            usize::from(paused)
        );
        assert_eq!(control::pause_service(&view, id, paused, world.now).expect("repeatable").changes, []);
    }
}

#[test]
fn updates_and_scaling_are_stored_and_wait_for_the_unpause() {
    let (mut world, id) = paused(replicated("web", "web:1", 2));
    let tasks = running(&world, id);
    world.update(id, |spec| {
        spec.task.container.image = "web:2".into();
        spec.mode = ServiceMode::Replicated { replicas: 1 };
    });
    world.pass(MINUTE);
    assert_eq!((running(&world, id), world.tasks(id).len()), (tasks, 2));
    assert!(world.service(id).paused.is_some());
    pause(&mut world, id, false);
    world.pass(MINUTE);
    assert_eq!(world.only(id).spec.container.image, "web:2");
}

#[test]
fn a_canary_that_is_added_before_the_update_begins_holds_it() {
    let (mut world, id) = paused(replicated("web", "web:1", 4));
    world.update(id, |spec| spec.task.container.image = "web:2".into());
    world.update(id, |spec| spec.update = Some(UpdateConfig { canary: 1, parallelism: 3, ..UpdateConfig::default() }));
    pause(&mut world, id, false);
    world.pass(MINUTE);
    assert_eq!(world.running(id).iter().filter(|task| task.spec.container.image == "web:2").count(), 1);
}

#[test]
fn a_drain_stops_frozen_tasks_whose_replacements_are_paused_too() {
    let mut spec = replicated("web", "web:1", 2);
    spec.update = Some(UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() });
    let (mut world, id) = paused(spec);
    world.edit_node(1, |node| node.spec.availability = Availability::Drain);
    world.pass(MINUTE);
    assert_eq!(world.spread(id), [(2, 1)].into());
    let held: Vec<_> = world.tasks(id).into_iter().filter(|task| task.status.state == TaskState::Ready).collect();
    assert!(held.len() == 1 && held[0].paused, "{held:?}");
    pause(&mut world, id, false);
    assert_eq!(world.spread(id), [(2, 2)].into());
}

#[test]
fn a_paused_service_can_be_removed() {
    let (mut world, id) = paused(replicated("web", "web:1", 2));
    world.remove(id);
    world.pass(MINUTE);
    assert!(world.view().service(id).is_none() && world.view().tasks().next().is_none());
}

#[test]
fn a_dependant_does_not_start_while_its_dependency_is_paused() {
    let (mut world, db) = paused(replicated("db", "db", 1));
    let on = Dependency { service: "db".into(), condition: DependencyCondition::Healthy, optional: false };
    let web = world.create(ServiceSpec { depends_on: vec![on], ..replicated("web", "web", 1) });
    world.settle();
    assert_eq!(world.tasks(web)[0].status.err, "waiting for service db to be unpaused");
    pause(&mut world, db, false);
    assert_eq!(running(&world, web).len(), 1);
}

#[test]
fn a_paused_job_starts_no_run_and_catches_up_once() {
    let mut spec = replicated("job", "work", 0);
    spec.mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 1 };
    spec.schedule = Some(Schedule { cron: "0 * * * *".into(), ..Schedule::default() });
    let (mut world, id) = paused(spec);
    world.pass(180 * MINUTE);
    assert!(world.tasks(id).is_empty() && control::run_job(&world.view(), id, world.now).is_err());
    pause(&mut world, id, false);
    assert_eq!((running(&world, id).len(), world.service(id).runs.skipped), (1, 2));
}

#[test]
fn a_paused_service_is_neither_autoscaled_nor_woken() {
    for (min, replicas) in [(1, 1), (0, 0)] {
        let mut spec = replicated("web", "web:1", replicas);
        spec.endpoint.routes = vec![Route { tls: RouteTls::Off, ..Route::new("web.example", 8080) }];
        let (window, scale_down_delay, idle) =
            (AUTOSCALE_WINDOW_MIN, AUTOSCALE_DELAY_DEFAULT, MINUTE * (1 - min as u32));
        spec.autoscale = Some(Autoscale {
            min,
            max: 5,
            requests_per_second: 10,
            window,
            scale_down_delay,
            idle,
            ..Autoscale::default()
        });
        let (mut world, id) = paused(spec);
        for is_paused in [true, false] {
            pause(&mut world, id, is_paused);
            let (mut scaler, mut out) = (Autoscaler::new(), autoscale::Effects::default());
            scaler.input(Mono(0), world.now, autoscale::Input::Look(world.view()), &mut out);
            scaler.input(
                Mono(0),
                world.now,
                autoscale::Input::Wake { view: world.view(), services: vec![id] },
                &mut out,
            );
            assert_eq!(out.sampling.is_none() && out.changes.is_empty(), is_paused);
        }
    }
}

#[test]
fn a_pause_needs_write_access_to_the_stack() {
    let mut world = World::upgraded(1);
    let labels = [(LABEL_NAMESPACE.to_owned(), "shop".to_owned())].into();
    let id = world.create(ServiceSpec { labels, ..replicated("shop_web", "web:1", 1) });
    let txn = control::pause_service(&world.view(), id, true, world.now).expect("allowed");
    let scope = |read_only, stack: &str| {
        Scope::of(&AccessScope { read_only, stacks: vec![stack.to_owned()], scheduler: String::new() })
    };
    let may = |read_only, stack| access::check(&world.view(), &scope(read_only, stack), &txn).is_ok();
    assert_eq!([may(false, "shop"), may(true, "shop"), may(false, "blog")], [true, false, false]);
}
