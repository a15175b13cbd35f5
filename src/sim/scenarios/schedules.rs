//! Scheduled jobs under changes of leader and of the time. The invariants in `runs` are checked throughout.

use super::Scenario;
use crate::script::*;
use std::time::Duration;
use swarm_core::model::*;

/// Midnight UTC before daylight saving time begins and ends in Berlin in 2027, in seconds since 1970.
const MARCH_28: i64 = 1_806_192_000;
const OCTOBER_31: i64 = 1_824_940_800;
const HOUR: i64 = 3600;

fn job(cron: &str, timezone: &str) -> Step {
    let (cron, timezone) = (cron.to_owned(), timezone.to_owned());
    let schedule = Schedule {
        cron,
        timezone,
        overlap: Overlap::Allow,
        catch_up: Some(Duration::from_secs(3600)),
        in_previews: false,
    };
    let mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 1 };
    create(ServiceSpec { schedule: Some(schedule), ..web(mode, "completes:1") })
}

fn until_runs(words: &str, holds: impl Fn(&Runs) -> bool + 'static) -> Step {
    until(words, move |view| the_service(view).is_some_and(|service| holds(&service.runs)))
}

/// Exactly the runs for these due times have started, and all have succeeded.
fn ran(due: &'static [i64]) -> Step {
    until_runs(&format!("it ran at {due:?}"), move |runs| {
        let succeeded = runs.ended.iter().rev().filter(|run| run.state == RunState::Succeeded);
        runs.active.is_empty() && succeeded.map(|run| run.due.map(|at| at.0 / 1000)).eq(due.iter().copied().map(Some))
    })
}

pub const FAILOVER: Scenario = Scenario {
    name: "a-schedule-across-leaders",
    story: "A job is due every 10 s while leaders, whose clocks are 40 s apart, fail one after the other. No run is \
            repeated or skipped. Then the quorum is lost for a while: one run catches up, and the others are counted.",
    managers: 3,
    workers: 1,
    script: || {
        let mut steps = vec![set_clocks(MARCH_28, 40), job("*/10 * * * * *", ""), pass(22)];
        for _ in 0..3 {
            let started = until_runs("a run has started", |runs| !runs.active.is_empty());
            steps.extend([started, lose_leader(), pass(8), give_back(), pass(22)]);
        }
        steps.extend([
            until_runs("none was skipped", |runs| runs.skipped == 0 && runs.ended.len() >= 9),
            lose_leader(),
            lose_leader(),
            pass(35),
            give_back(),
            until_runs("the missed runs are counted", |runs| runs.skipped >= 2),
            update("suspend it", |spec| {
                spec.mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 0 }
            }),
        ]);
        steps
    },
};

pub const CLOCK_JUMPS: Scenario = Scenario {
    name: "a-schedule-across-clock-jumps",
    story: "The clocks jump forward over three runs of an hourly job: the last one catches up. They go back by two \
            hours under a new leader: nothing is repeated. They are months ahead and corrected: the job goes on.",
    managers: 3,
    workers: 0,
    script: || {
        vec![
            set_clocks(MARCH_28 - 15, 0),
            job("0 * * * *", ""),
            ran(&[MARCH_28]),
            set_clocks(MARCH_28 + 3 * HOUR + 600, 0),
            ran(&[MARCH_28, MARCH_28 + 3 * HOUR]),
            set_clocks(MARCH_28 + HOUR - 10, 0),
            lose_leader(),
            pass(25),
            give_back(),
            until_runs("two were skipped, and no more ran", |runs| runs.skipped == 2 && runs.ended.len() == 2),
            set_clocks(OCTOBER_31 + 60, 0),
            ran(&[MARCH_28, MARCH_28 + 3 * HOUR, OCTOBER_31]),
            set_clocks(MARCH_28 + 4 * HOUR - 15, 0),
            ran(&[MARCH_28, MARCH_28 + 3 * HOUR, OCTOBER_31, MARCH_28 + 4 * HOUR]),
        ]
    },
};

pub const DAYLIGHT_SAVING: Scenario = Scenario {
    name: "a-schedule-across-daylight-saving",
    story: "A job is due at 02:30 in Berlin. In March that time does not exist, and it runs at 03:00. In October the \
            time comes twice, with a new leader in between, and it runs once.",
    managers: 3,
    workers: 0,
    script: || {
        vec![
            set_clocks(MARCH_28 + HOUR - 15, 0),
            job("30 2 * * *", "Europe/Berlin"),
            ran(&[MARCH_28 + HOUR]),
            set_clocks(OCTOBER_31 + HOUR / 2 - 15, 0),
            ran(&[MARCH_28 + HOUR, OCTOBER_31 + HOUR / 2]),
            lose_leader(),
            set_clocks(OCTOBER_31 + 3 * HOUR / 2 + 60, 0),
            pass(20),
            give_back(),
            ran(&[MARCH_28 + HOUR, OCTOBER_31 + HOUR / 2]),
        ]
    },
};
