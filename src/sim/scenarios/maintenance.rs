//! Maintenance runs.

use super::Scenario;
use crate::script::*;
use swarm_core::control;
use swarm_core::model::*;
use swarm_core::store::View;

fn has_done(view: &View, nodes: usize) -> bool {
    let succeeded = |node: &&FinishedNode| node.result.outcome == StepOutcome::Succeeded;
    view.maintenance().is_some_and(|stored| stored.run.finished.iter().filter(succeeded).count() >= nodes)
}

pub const LEADER_LOST: Scenario = Scenario {
    name: "the-leader-is-lost-during-maintenance",
    story: "The leader loses power when the workers are done. Its successor counts a manager as reachable only once \
            that has responded to it, so it neither drains the lost one nor reboots another.",
    managers: 3,
    workers: 2,
    script: || {
        vec![
            create(web(ServiceMode::Replicated { replicas: 3 }, "runs:1")),
            all_run(&[("runs:1", 3)]),
            wish("maintain all nodes", |asked| {
                let nodes: Vec<_> = asked.view.nodes().map(|node| node.id).collect();
                control::maintenance::start(asked.view, 1, crate::maintenance::spec(100), &nodes, asked.now)
                    .map(|(txn, _)| txn)
            }),
            until("the workers are done", |view| has_done(view, 2)),
            lose_leader(),
            pass(30),
            until("the run waits for the quorum", |view| {
                let step = view.maintenance().and_then(|stored| stored.run.step.as_ref());
                !has_done(view, 3) && step.is_some_and(|step| step.waiting.contains("quorum"))
            }),
            give_back(),
            until("all nodes are done", |view| has_done(view, 5)),
            all_run(&[("runs:1", 3)]),
        ]
    },
};
