//! Releases of a project.

use super::Scenario;
use crate::controllers::releases::{STACK, deploy, service};
use crate::engine::Fate;
use crate::script::*;
use swarm_core::model::{Outcome, TaskState};
use swarm_core::store::View;

fn release(web: String, worker: &'static str) -> Step {
    wish(format!("deploy {web} and {worker}"), move |asked| {
        deploy(asked.rng, asked.view, asked.now, vec![service("web", &web), service("worker", worker)])
    })
}

/// Newest first.
fn outcomes(wanted: &'static [Outcome]) -> Step {
    until(format!("the outcomes are {wanted:?}"), move |view| {
        let revisions = view.stack_by_name(STACK).into_iter().flat_map(|stack| &stack.revisions);
        revisions.filter_map(|revision| revision.outcome()).eq(wanted.iter().copied())
    })
}

fn runs(image: &'static str) -> Step {
    until(format!("both run {image}"), move |view: &View| {
        let running = view.tasks().filter(|task| task.status.state == TaskState::Running);
        running.map(|task| task.spec.container.image.as_str()).eq([image; 2])
    })
}

pub const LEADER_LOST: Scenario = Scenario {
    name: "the-leader-is-lost-during-a-release",
    story: "A release whose web service cannot start returns as a whole, although the leader loses power after the deploy \
            and again during the rollback.",
    managers: 3,
    workers: 1,
    script: || {
        use Outcome::{Failed, Good, InProgress};
        vec![
            release(Fate::Runs.image(1), "runs:1"),
            outcomes(&[Good]),
            release(Fate::NoCommand.image(2), "runs:2"),
            lose_leader(),
            outcomes(&[InProgress, Failed, Good]),
            give_back(),
            lose_leader(),
            outcomes(&[Good, Failed, Good]),
            give_back(),
            runs("runs:1"),
        ]
    },
};
