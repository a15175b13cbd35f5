//! What a service's tasks do decides whether it has a problem.

use super::world::*;
use crate::ServiceId;
use crate::health::{self, Measurements};
use crate::model::*;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

fn problems(world: &World) -> Vec<Problem> {
    health::find(&world.view(), true, &Measurements::default(), world.now).problems
}

fn crash(world: &mut World, id: ServiceId) {
    let task = world.running(id)[0].clone();
    let status = TaskStatus { state: TaskState::Failed, err: "exit code 3".into(), ..task.status.clone() };
    world.change(vec![crate::store::Change::TaskStatus { task: task.id, status }]);
}

#[test]
fn a_restart_loop_of_any_period_is_a_problem_without_a_gap_until_it_ends() {
    for period in [20, 600, 6 * 3600].map(|seconds| seconds * SECOND) {
        let mut world = World::new(1);
        let web = world.create(replicated("web", "web:1", 1));
        world.pass(period);
        for round in 0..8 {
            crash(&mut world, web);
            world.pass(period * 9 / 10);
            assert!(world.wait(600 * SECOND, |view| health::replicas(view, view.service(web).unwrap()).0 == 1));
            let found: Vec<String> = problems(&world).into_iter().map(|problem| problem.message).collect();
            match round {
                0 => assert_eq!(found, [""; 0], "one crash is no loop"),
                3.. => assert!(matches!(&found[..], [it] if it.contains("restart loop")), "{period:?}: {found:?}"),
                _ => {}
            }
        }
        world.pass(period * 2 + 600 * SECOND);
        assert_eq!(problems(&world), []);
    }
}

#[test]
fn creating_scaling_and_updating_a_healthy_service_raise_nothing() {
    let mut world = World::new(3);
    let web = world.create(replicated("web", "web:1", 1));
    let edits: [fn(&mut ServiceSpec); 4] = [
        |spec| spec.task.container.image = "web:2".into(),
        |spec| spec.mode = ServiceMode::Replicated { replicas: 5 },
        |spec| spec.task.container.image = "web:3".into(),
        |spec| spec.mode = ServiceMode::Replicated { replicas: 0 },
    ];
    for edit in edits {
        for _ in 0..60 {
            world.lead();
            assert_eq!(problems(&world), []);
            if !world.agents() {
                world.pass(SECOND);
            }
        }
        world.update(web, edit);
    }
}

#[test]
fn a_huge_service_leaves_room_on_the_nodes_in_the_ingress_network_and_in_the_store() {
    let mut world = World::new(2);
    for id in [1, 2] {
        world.edit_node(id, |node| {
            node.description.get_or_insert_default().engine_labels.insert(LABEL_MAX_TASKS.into(), "100".into());
        });
    }
    let hog = world.create(replicated("hog", "hog:1", 100_000));
    world.settle();
    let web = world.create(replicated("web", "web:1", 4));
    world.settle();
    assert_eq!((world.running(hog).len(), world.tasks(hog).len(), world.running(web).len()), (182, 1182, 4));
    let found = problems(&world);
    assert!(matches!(&found[..], [it] if it.name == "hog" && it.message.starts_with("182/100000")), "{found:?}");
}

#[test]
fn a_quota_rejects_only_what_asks_for_more_than_it_allows() {
    let mut world = World::upgraded(2);
    let spec = |name: &str, replicas, memory: i64| {
        let mut spec = replicated(name, "web:1", replicas);
        spec.labels.insert(LABEL_NAMESPACE.into(), "shop".into());
        spec.task.resources.limit_memory_bytes = memory << 20;
        spec
    };
    let web = world.create(spec("web", 6, 100));
    let quota = StackQuota { stack: "shop".into(), tasks: 4, nano_cpus: 0, memory_bytes: 1000 << 20 };
    world.apply(&crate::control::set_quota(&world.view(), quota, world.now).unwrap());
    assert_eq!(problems(&world)[0].id(), "stack/shop/quota");
    for (id, replicas, memory, is_allowed) in [
        (web, 6, 100, true),
        (web, 5, 200, true),
        (web, 7, 100, false),
        (web, 4, 251, false),
        (web, 4, 0, false),
        (ServiceId(99), 1, 100, false),
        (ServiceId(99), 0, 100, true),
    ] {
        let result = crate::store::quota::check(&world.view(), &spec("web", replicas, memory), id);
        assert_eq!(result.is_ok(), is_allowed, "{replicas} of {memory} MiB: {result:?}");
    }
    assert!(crate::store::quota::check(&world.view(), &replicated("other", "web:1", 100), ServiceId(99)).is_ok());
}

#[test]
fn a_worker_that_exits_with_0_is_a_problem_only_if_it_does_so_at_once() {
    for (works, delay, is_problem) in [(20, 1, false), (20, 40, false), (1, 90, false), (1, 1, true)] {
        let mut world = World::new(1);
        world.fate("worker:1", Fate::CompletesAfter(works * SECOND));
        let mut spec = replicated("worker", "worker:1", 1);
        spec.task.restart.delay = delay * SECOND;
        world.create(spec);
        let found = (0..100).find_map(|_| {
            world.pass(3 * SECOND);
            problems(&world).pop()
        });
        assert_eq!(found.is_some(), is_problem, "{works} s, {delay} s apart: {found:?}");
    }
}
