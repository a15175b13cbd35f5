//! Found in updates.

use super::Scenario;
use crate::script::*;
use swarm_core::NodeId;
use swarm_core::model::*;
use swarm_core::store::View;

pub const EXCLUDED_NODE: Scenario = Scenario {
    name: "a-global-service-leaves-a-node",
    story: "A start-first global service is updated to a version that may not run on one of its nodes. The old task \
            there stops, and no new one is created.",
    managers: 3,
    workers: 0,
    script: || {
        let order = UpdateOrder::StartFirst;
        let first = ServiceSpec {
            update: Some(UpdateConfig { order, ..UpdateConfig::default() }),
            ..web(ServiceMode::Global, "runs:1")
        };
        vec![
            create(first),
            all_run(&[("runs:1", 3)]),
            update("a new image, not on host2", |spec| {
                spec.task.container.image = "runs:2".to_owned();
                spec.task.placement.constraints = vec!["node.hostname!=host2".to_owned()];
            }),
            all_run(&[("runs:2", 2)]),
            completed(),
        ]
    },
};

pub const GLOBAL_PAIR: Scenario = Scenario {
    name: "a-global-service-with-a-limit-per-node-starts-first",
    story: "A global service with one replica per node gets its first published port. Its tasks are replaced start- \
            first, so two may run on a node: the limit applies only to replicated services.",
    managers: 3,
    workers: 0,
    script: || {
        let mut first = web(ServiceMode::Global, "runs:1");
        first.update = Some(UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() });
        first.task.placement.max_replicas_per_node = 1;
        vec![
            create(first),
            all_run(&[("runs:1", 3)]),
            update("a published port", |spec| {
                spec.endpoint.ports.push(PortConfig {
                    target_port: 80,
                    mode: PublishMode::Host,
                    ..PortConfig::default()
                })
            }),
            until("two tasks of one version share a node", |view| {
                let wanted: Vec<&Task> = tasks(view).filter(|task| task.is_wanted() && task.node.is_some()).collect();
                wanted.len() > 3 && wanted.iter().all(|task| task.spec_version == wanted[0].spec_version)
            }),
            completed(),
            all_run(&[("runs:1", 3)]),
        ]
    },
};

pub const OVERTAKEN: Scenario = Scenario {
    name: "an-overtaken-update-loses-a-node",
    story: "A node is lost while it starts a task for an update, and a later update needs no new container. The \
            replacement does not count towards the later update's parallelism or failures.",
    managers: 3,
    workers: 3,
    script: || {
        let first = ServiceSpec {
            update: Some(UpdateConfig { parallelism: 1, ..UpdateConfig::default() }),
            ..on_workers(web(ServiceMode::Replicated { replicas: 2 }, "slow:2"))
        };
        // The worker that has none of the two is the only one that takes a task of the update.
        let pause_other = || set_node("a worker with a task", used, |node| node.availability = Availability::Pause);
        vec![
            create(first),
            all_run(&[("slow:2", 2)]),
            pause_other(),
            pause_other(),
            // The same image: another would be pulled ahead, which takes about as long as the first task's fetch.
            update("new containers, whose image takes long to fetch", |spec| spec.task.force_update += 1),
            until("one is being fetched", |view| fetching(view) == 1),
            update("what needs no other container", |spec| spec.task.restart.delay = std::time::Duration::from_secs(2)),
            until("two are being fetched", |view| fetching(view) == 2),
            lose("the node of both", |view| {
                tasks(view).find(|task| task.spec.container.image == "slow:2").and_then(|task| task.node)
            }),
            until("it is missed", |view| view.nodes().any(|node| node.status.state == NodeState::Down)),
            pass(5),
            give_back(),
            all_run(&[("slow:2", 2)]),
        ]
    },
};

pub const PAIR_OUTLIVES_SETTINGS: Scenario = Scenario {
    name: "a-start-first-pair-outlives-its-settings",
    story: "The new task of a start-first update fails and is restarted beside the old one. The pair finishes in the \
            order in which it began, although later updates have removed start-first.",
    managers: 1,
    workers: 0,
    script: || {
        let first = ServiceSpec {
            update: Some(UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() }),
            ..web(ServiceMode::Replicated { replicas: 1 }, "runs:1")
        };
        let restarted = |task: &Task| task.origin == TaskOrigin::Restart;
        vec![
            create(first),
            all_run(&[("runs:1", 1)]),
            update("an image that does not start", |spec| spec.task.container.image = "nocommand:2".to_owned()),
            until("the new task is restarted", move |view| tasks(view).any(restarted)),
            update("stop-first", |spec| spec.update = None),
            update("a label", |spec| spec.labels = Labels::from([("tier".to_owned(), "web".to_owned())])),
            until("it starts beside the old one", move |view| {
                tasks(view).any(|task| restarted(task) && task.desired == TaskState::Running)
                    && tasks(view).count() == 2
            }),
        ]
    },
};

pub const STALE_DECISION: Scenario = Scenario {
    name: "an-update-step-is-overtaken-by-narrower-settings",
    story: "A user lowers the parallelism before the leader's decision to replace two slots reaches the Raft log. A \
            step of an update is conditional on the service's version, so only one task stops.",
    managers: 3,
    workers: 0,
    script: || {
        let parallelism = |parallelism: u64| Some(UpdateConfig { parallelism, ..UpdateConfig::default() });
        vec![
            create(ServiceSpec { update: parallelism(2), ..web(ServiceMode::Replicated { replicas: 3 }, "runs:1") }),
            all_run(&[("runs:1", 3)]),
            delay_next_decision(2),
            update("a new variable", |spec| spec.task.container.env = vec!["A=1".to_owned()]),
            pass(1),
            update("one at a time", move |spec| spec.update = parallelism(1)),
            completed(),
        ]
    },
};

pub const ROLLBACK_STARTS_FIRST: Scenario = Scenario {
    name: "a-stop-first-update-is-rolled-back-start-first",
    story: "A task of a stop-first update fails. In one decision the leader rolls the service back and replaces a \
            slot start-first, as the rollback's settings allow.",
    managers: 1,
    workers: 0,
    script: || {
        let first = ServiceSpec {
            update: Some(UpdateConfig {
                failure_action: FailureAction::Rollback,
                monitor: std::time::Duration::from_secs(600),
                ..UpdateConfig::default()
            }),
            rollback: Some(UpdateConfig { order: UpdateOrder::StartFirst, parallelism: 0, ..UpdateConfig::default() }),
            ..web(ServiceMode::Replicated { replicas: 3 }, "runs:1")
        };
        let rolled_back = |view: &View| {
            let status = the_service(view).and_then(|service| service.update_status.as_ref());
            status.is_some_and(|status| status.state == UpdateState::RollbackCompleted)
        };
        vec![
            create(first),
            all_run(&[("runs:1", 3)]),
            update("an image that crashes", |spec| spec.task.container.image = "crashes:2".to_owned()),
            until("it is rolled back", rolled_back),
            all_run(&[("runs:1", 3)]),
        ]
    },
};

/// A worker that has a task and takes others.
fn used(view: &View) -> Option<NodeId> {
    let takes = |id: &NodeId| view.node(*id).is_some_and(|node| node.spec.availability == Availability::Active);
    tasks(view).filter_map(|task| task.node).find(takes)
}

fn fetching(view: &View) -> usize {
    let fetches = |task: &&Task| (TaskState::Assigned..TaskState::Running).contains(&task.status.state);
    tasks(view).filter(|task| task.spec.container.image == "slow:2").filter(fetches).count()
}

/// Managers would take the tasks of those that are lost or paused.
pub fn on_workers(mut spec: ServiceSpec) -> ServiceSpec {
    spec.task.placement.constraints.push("node.role==worker".to_owned());
    spec
}
