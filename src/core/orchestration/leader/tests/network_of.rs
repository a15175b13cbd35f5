use super::world::*;
use crate::audit::audit_settled;
use crate::model::*;
use crate::store::Change;
use crate::{ServiceId, control};
use std::collections::BTreeSet;
use std::time::Duration;

/// A service in the network of `web`.
fn beside(mode: ServiceMode) -> ServiceSpec {
    let mut spec = ServiceSpec { mode, ..replicated("beside", "beside", 0) };
    spec.task.network_of = "web".into();
    spec
}

/// For each task that runs: the slot, the node and the task of `web` whose network it is in.
fn assert_together(world: &World, web: ServiceId, beside: ServiceId, count: usize) {
    assert_eq!(audit_settled(&world.view()), []);
    let (lenders, inside) = (world.running(web), world.running(beside));
    assert_eq!((lenders.len(), inside.len()), (count, count));
    for task in &inside {
        let lender = lenders.iter().find(|lender| Some(lender.id) == task.network_of).expect("it runs");
        assert_eq!((task.slot, task.node), (lender.slot, lender.node));
        assert!(task.attachments.is_empty());
    }
}

#[test]
fn each_task_is_in_the_network_of_the_one_of_its_slot_and_goes_where_that_goes() {
    let mut world = World::new(3);
    let inside = world.create(beside(ServiceMode::Replicated { replicas: 3 }));
    world.settle();
    let said = |world: &World| world.tasks(inside).last().expect("a task").status.err.clone();
    assert_eq!(said(&world), "cannot join the network namespace of service web: it does not exist");
    let web = world.create(replicated("web", "web:1", 3));
    world.settle();
    assert_together(&world, web, inside, 3);

    world.update(web, |spec| spec.task.container.image = "web:2".into());
    world.pass(Duration::from_secs(60));
    assert_together(&world, web, inside, 3);
    world.edit_node(1, |node| node.spec.availability = Availability::Drain);
    world.pass(Duration::from_secs(60));
    assert_together(&world, web, inside, 3);
    assert!(!world.spread(inside).contains_key(&1));
    world.node_state(2, NodeState::Down);
    world.pass(Duration::from_secs(60));
    assert_together(&world, web, inside, 3);

    world.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas: 2 });
    world.pass(Duration::from_secs(60));
    assert_eq!(world.running(inside).len(), 2);
    world.remove(web);
    world.pass(Duration::from_secs(60));
    assert_eq!(world.running(inside).len(), 0);
}

/// How many tasks of a service have failed, and its update did not get through.
fn assert_unharmed(world: &World, service: ServiceId) {
    let status = world.service(service).update_status.clone();
    assert_eq!(status.map(|status| (status.state, status.failures)), Some((UpdateState::Completed, 0)));
    assert!(world.running(service).iter().all(|task| task.restarts.total == 0), "charged for what others did");
}

#[test]
fn those_whose_network_goes_are_replaced_and_not_blamed() {
    let mut world = World::new(2);
    world.stop_time = Duration::from_secs(3);
    let mut web = replicated("web", "web:1", 3);
    web.update = Some(UpdateConfig { delay: Duration::from_secs(10), ..UpdateConfig::default() });
    let web = world.create(web);
    let mut spec = beside(ServiceMode::Replicated { replicas: 3 });
    spec.task.restart.max_attempts = 1;
    let inside = world.create(spec);
    world.settle();
    // One deployment changes both; the one inside is done first, and again with each of the other.
    world.update(web, |spec| spec.task.container.image = "web:2".into());
    world.update(inside, |spec| spec.task.container.image = "beside:2".into());
    world.pass(Duration::from_secs(120));
    assert_together(&world, web, inside, 3);
    assert_unharmed(&world, inside);
    assert_unharmed(&world, web);

    // A program that is cut off from the other may end before it is told to.
    let lender = world.running(web)[0].clone();
    let guest = world.running(inside).into_iter().find(|task| task.network_of == Some(lender.id)).expect("it runs");
    let failed = |task: &Task| {
        let status = TaskStatus { state: TaskState::Failed, ..task.status.clone() };
        Change::TaskStatus { task: task.id, status }
    };
    world.change(vec![failed(&lender), failed(&guest)]);
    world.pass(Duration::from_secs(60));
    assert_together(&world, web, inside, 3);
    assert!(world.running(inside).iter().all(|task| task.restarts.total == 0));
}

#[test]
fn a_new_sidecar_takes_the_slots_that_its_service_has() {
    let mut world = World::new(3);
    let web = world.create(replicated("web", "web:1", 3));
    world.settle();
    // The one that does not run goes first: slots 2 and 3 stay.
    world.fate("web:1", Fate::CannotStart);
    let first = world.running(web).into_iter().find(|task| task.slot == 1).expect("the first");
    let status = TaskStatus { state: TaskState::Failed, ..first.status.clone() };
    world.change(vec![Change::TaskStatus { task: first.id, status }]);
    world.settle();
    world.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas: 2 });
    world.settle();
    let inside = world.create(beside(ServiceMode::Replicated { replicas: 2 }));
    world.settle();
    let slots = |world: &World, id| world.running(id).iter().map(|task| task.slot).collect::<Vec<_>>();
    assert_eq!((slots(&world, web), slots(&world, inside)), (vec![2, 3], vec![2, 3]));
    let lenders: BTreeSet<_> = world.running(inside).iter().filter_map(|task| task.network_of).collect();
    assert_eq!(lenders, world.running(web).iter().map(|task| task.id).collect());
}

#[test]
fn runs_of_a_job_go_one_after_another_into_the_network_there_is() {
    let mut world = World::new(2);
    world.fate("beside", Fate::CompletesAfter(Duration::from_secs(5)));
    world.create(replicated("web", "web:1", 1));
    let mut spec = beside(ServiceMode::ReplicatedJob { max_concurrent: 3, total_completions: 3 });
    spec.task.restart.condition = RestartCondition::OnFailure;
    let inside = world.create(spec);
    world.settle();
    assert_eq!(world.running(inside).len(), 1);
    world.pass(Duration::from_secs(30));
    let done = world.tasks(inside).iter().filter(|task| task.status.state == TaskState::Complete).count();
    assert_eq!(done, 3);
}

#[test]
fn those_of_global_services_are_together_on_each_node() {
    let mut world = World::new(2);
    let web = world.create(global("web", "web:1"));
    let inside = world.create(beside(ServiceMode::Global));
    world.settle();
    assert_together(&world, web, inside, 2);
    world.update(web, |spec| spec.task.force_update += 1);
    world.pass(Duration::from_secs(60));
    assert_together(&world, web, inside, 2);
}

#[test]
fn the_network_of_another_stack_is_not_lent() {
    let mut world = World::new(1);
    let mut web = replicated("web", "web:1", 1);
    web.labels.insert(LABEL_NAMESPACE.into(), "shop".into());
    world.create(web);
    let inside = world.create(beside(ServiceMode::Replicated { replicas: 1 }));
    world.settle();
    let said = world.tasks(inside)[0].status.err.clone();
    assert!(
        said.starts_with("cannot join the network namespace of service web: it is not in the same stack"),
        "{said}"
    );
}

#[test]
fn what_belongs_to_a_network_is_said_of_the_service_that_has_it() {
    let world = World::new(1);
    let refused = |edit: fn(&mut ServiceSpec)| {
        let mut spec = beside(ServiceMode::Replicated { replicas: 1 });
        edit(&mut spec);
        control::create_service(&world.view(), spec, ServiceId(9), world.now).expect_err("refused").to_string()
    };
    assert!(
        refused(|spec| spec.name = "web".into())
            .starts_with("Swarm.NetworkOf: a service cannot join its own network namespace")
    );
    assert!(refused(|spec| spec.task.placement.max_replicas_per_node = 1).ends_with("set this on web instead"));
    let order = refused(|spec| {
        spec.update = Some(UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() });
    });
    assert!(order.starts_with("UpdateConfig.Order: start-first"), "{order}");
    let hostname = refused(|spec| spec.task.container.hostname = "box".into());
    assert_eq!(
        hostname,
        "TaskTemplate.ContainerSpec.Hostname: the service shares the network namespace of web (Swarm.NetworkOf): set \
         this on web instead"
    );
}

#[test]
fn services_that_wait_for_each_other_s_network_are_refused() {
    let mut world = World::new(1);
    world.create(beside(ServiceMode::Replicated { replicas: 1 }));
    let circle = |edit: fn(&mut ServiceSpec)| {
        let mut web = replicated("web", "web:1", 1);
        edit(&mut web);
        control::create_service(&world.view(), web, ServiceId(9), world.now).expect_err("refused").to_string()
    };
    let network = circle(|web| web.task.network_of = "beside".into());
    assert_eq!(network, "Swarm.NetworkOf: dependency cycle: web -> beside -> web");
    let condition = DependencyCondition::Started;
    let gate = Dependency { service: "beside".into(), condition, optional: false };
    let spec = ServiceSpec { depends_on: vec![gate], ..replicated("web", "web:1", 1) };
    let refused = control::create_service(&world.view(), spec, ServiceId(9), world.now).expect_err("refused");
    assert!(refused.to_string().starts_with("Swarm.DependsOn: dependency cycle"), "{refused}");
}

#[test]
fn a_network_that_is_another_s_itself_is_not_lent_on() {
    let mut world = World::new(1);
    world.create(beside(ServiceMode::Replicated { replicas: 1 }));
    let mut spec = replicated("third", "third:1", 1);
    spec.task.network_of = "beside".into();
    let third = world.create(spec);
    world.settle();
    let said = world.tasks(third)[0].status.err.clone();
    assert_eq!(said, "cannot join the network namespace of service beside: it uses that of web; name web instead");
}

#[test]
fn one_stays_on_a_drained_node_for_as_long_as_the_other_serves_there() {
    let mut world = World::new(2);
    let update = Some(UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() });
    let web = world.create(ServiceSpec { update, ..replicated("web", "web:1", 2) });
    let inside = world.create(beside(ServiceMode::Replicated { replicas: 2 }));
    world.settle();
    world.edit_node(2, |node| node.spec.availability = Availability::Pause);
    world.edit_node(1, |node| node.spec.availability = Availability::Drain);
    world.pass(Duration::from_secs(60));
    assert_eq!(world.spread(inside), [(1, 1), (2, 1)].into());
    assert_together(&world, web, inside, 2);

    world.edit_node(2, |node| node.spec.availability = Availability::Active);
    world.pass(Duration::from_secs(60));
    assert_eq!(world.spread(inside), [(2, 2)].into());
    assert_together(&world, web, inside, 2);
}
