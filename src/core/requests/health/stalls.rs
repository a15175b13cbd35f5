//! Work in progress, which becomes a problem when it stops advancing: updates, jobs, drains and restores.
//!
//! These rules know no cause. They catch the waits that no more specific rule explains.

use super::{Findings, Kind, Problem, of_service, see_tasks};
use crate::dependency::release;
use crate::model::*;
use crate::store::View;
use crate::{Cause, WallTime, maintenance};
use std::time::Duration;

/// Without a step forward, beyond the waits that the user has configured.
const STALL_TIME: Duration = Duration::from_secs(600);
/// How much longer than its steps a canary analysis may collect requests.
const VERDICT_TIME: Duration = Duration::from_secs(1800);
/// A scheduled run may take this many times as long as the longest earlier one.
const RUN_TIME_FACTOR: u32 = 3;
/// The store does not know how far a download is, so it gets the time that it would take at this rate.
const DOWNLOAD_BYTES_PER_SECOND: u64 = 1 << 20;

impl Findings {
    /// In progress until it has lasted for `allowed`.
    fn add_within(&mut self, allowed: Duration, problem: Problem, now: WallTime) {
        if now.since(problem.since) < allowed { &mut self.progress } else { &mut self.problems }.push(problem);
    }
}

/// For a service that has no other problem with its tasks or its update.
pub(super) fn update(view: &View, service: &Service, now: WallTime) -> Option<Problem> {
    let status = service.update_status.as_ref()?;
    let config = match status.state {
        UpdateState::Updating => &service.spec.update,
        UpdateState::RollbackStarted => &service.spec.rollback,
        _ => return None,
    };
    // Canaries wait for their promotion, and a dependency that stalls is reported itself.
    if status.canary_since.is_some() || release::awaited(view, service).is_some() {
        return None;
    }
    let steps = view.tasks_of_service(service.id).flat_map(|it| [Some(it.meta.created.wall), it.up_since, it.ended]);
    let since = steps.flatten().fold(service.meta.updated.wall, WallTime::max);
    let waits =
        config.iter().flat_map(|it| [it.delay, it.monitor]).chain(service.spec.task.container.stop_grace_period);
    (now.since(since) >= waits.fold(STALL_TIME, Duration::saturating_add)).then(|| {
        let message = format!("its update makes no progress: {}", status.message);
        of_service(view, service, "update", since, message, see_tasks(service))
    })
}

/// Of a scheduled job. Its earlier runs are all that says how long one should take.
pub(super) fn run(view: &View, job: &Service, now: WallTime) -> Option<Problem> {
    let completed = job.runs.ended.iter().filter(|run| run.state == RunState::Succeeded);
    let longest = completed.filter_map(|run| Some(run.ended?.since(run.started))).max()?;
    let run = job.runs.active.first().filter(|run| now.since(run.started) >= longest * RUN_TIME_FACTOR + STALL_TIME)?;
    let message = format!(
        "run {} has not ended, and earlier ones took at most {}",
        run.iteration,
        crate::units::rough_duration(longest)
    );
    let name = &job.spec.name;
    let remedy = advise!("see {}; if it hangs, {} stops it", Advice::service_logs(name), Advice::service_cancel(name));
    Some(of_service(view, job, "job", run.started, message, remedy))
}

pub(super) fn examine(view: &View, now: WallTime, found: &mut Findings) {
    let analyses = view.services().filter_map(|service| analysis(view, service));
    let drains = view.nodes().filter_map(|node| drain(view, node));
    let restores = view.restores().iter().filter(|run| run.ended.is_none()).map(|run| restore(run));
    for (allowed, problem) in analyses.chain(drains).chain(restores) {
        found.add_within(allowed, problem, now);
    }
}

fn analysis(view: &View, service: &Service) -> Option<(Duration, Problem)> {
    let status = service.update_status.as_ref()?;
    let verdict = status.verdict.as_ref().filter(|verdict| verdict.cause == Cause::CanaryUndecided)?;
    let (analysis, name) =
        (service.canary_analysis().filter(|_| !service.removing && service.stopped.is_none())?, &service.spec.name);
    let remedy = advise!(
        "wait for more requests, or run {} or {}",
        Advice::service_promote(name),
        Advice::service_rollback(name)
    );
    let message = format!("the canary analysis has {verdict}");
    let problem = of_service(view, service, "canary", status.canary_since.unwrap_or(status.started), message, remedy);
    Some((analysis.interval * (status.canary_step + 1) + VERDICT_TIME, problem))
}

fn drain(view: &View, node: &Node) -> Option<(Duration, Problem)> {
    let is_draining = node.spec.availability == Availability::Drain && node.status.state == NodeState::Ready;
    // A maintenance run has deadlines of its own, and the monitor watches a volume's move.
    if !is_draining
        || maintenance::has_drained(view, node.id)
        || view.volumes().any(|it| it.node == node.id && it.moving.is_some())
    {
        return None;
    }
    let tasks = || view.tasks_of_node(node.id);
    let left = || tasks().filter(|task| task.status.state == TaskState::Running);
    let (first, name) = (left().next()?.name(), node.display_name());
    let since = tasks().filter_map(|task| task.ended).fold(node.meta.updated.wall, WallTime::max);
    let grace = left().filter_map(|task| task.spec.container.stop_grace_period).max().unwrap_or_default();
    let message = format!("its drain has not finished; tasks left: {}, such as {first}", left().count());
    let remedy = advise!("see {}, and move the data of those tasks", Advice::node_ps(&node.id.to_string()));
    Some((STALL_TIME.saturating_add(grace), Problem::advised(Kind::Node, &name, "drain", since, message, remedy)))
}

fn restore(run: &RestoreRun) -> (Duration, Problem) {
    let volumes = || run.stacks.iter().flat_map(|stack| &stack.volumes);
    let (done, all, id) = (volumes().filter(|it| it.is_downloaded).count(), volumes().count(), run.id.to_string());
    let message = match run.is_planned {
        true => format!("restore {id} has not finished; {done} of {all} volumes are downloaded"),
        false => format!("restore {id} has not begun; it waits for the backup target or for a node"),
    };
    let remedy = advise!("check the backup target and the nodes; {} ends the restore", Advice::backup_cancel(&id));
    let download = Duration::from_secs(volumes().map(|it| it.size_bytes / DOWNLOAD_BYTES_PER_SECOND).sum());
    let name = if run.order.stack.is_empty() { "cluster" } else { &run.order.stack };
    (STALL_TIME + download, Problem::advised(Kind::Backup, name, "slow-restore", run.started, message, remedy))
}
