//! The problems of one service, and whether its missing tasks are merely on their way.

use super::restarts::{self, FAST_PERIOD, RestartLoop};
use super::{Findings, Kind, Problem, down_node, is_serving, replicas};
use crate::control::conflict_warning;
use crate::dependency::release;
use crate::model::*;
use crate::plan::{ended_slots, held_back, is_current, service_reason, serving, waiting_reason};
use crate::store::View;
use crate::unit::order;
use crate::units::rough_duration;
use crate::{NodeId, WallTime, maintenance, volume};
use std::time::Duration;

/// Distinct reasons shown for one service.
const REASONS_MAX: usize = 3;
/// How long a task may take to come up: an image may have to be pulled, and a health check may have a start period.
const START_TIME: Duration = Duration::from_secs(300);
/// The same for a replacement while no other task serves.
const REPLACE_TIME: Duration = Duration::from_secs(20);
/// How long one OOM kill is reported.
pub const OOM_SHOWN: Duration = Duration::from_secs(600);

/// A problem of the service, in the group of a down node that has one of its tasks.
pub fn problem_of(
    view: &View,
    service: &Service,
    code: &str,
    since: WallTime,
    message: String,
    remedy: String,
) -> Problem {
    of_service(view, service, code, since, message, remedy)
}

/// As [`problem_of`], with a remedy that may have commands.
pub(crate) fn of_service(
    view: &View,
    service: &Service,
    code: &str,
    since: WallTime,
    message: String,
    remedy: impl Into<Remedy>,
) -> Problem {
    let mut live = view.tasks_of_service(service.id).filter(|task| !task.status.state.is_terminal());
    let node = live.find_map(|task| down_node(view, task)).map(|node| node.display_name());
    let stack = stack_of(&service.spec.labels).unwrap_or_default().to_owned();
    Problem { stack, ..Problem::advised(Kind::Service, &service.spec.name, code, since, message, remedy) }
        .caused_by(node.as_deref())
}

pub(crate) fn oom_advice(service: &Service) -> Remedy {
    advise!("raise its memory limit or make it use less; {} shows the usage", Advice::service_top(&service.spec.name))
}

pub(crate) fn see_tasks(service: &Service) -> Remedy {
    advise!("see {} and {}", Advice::service_ps(&service.spec.name), Advice::service_logs(&service.spec.name))
}

/// Returns whether a service that is no job has all its replicas, and keeps them.
pub(super) fn examine(view: &View, service: &Service, now: WallTime, found: &mut Findings) -> bool {
    let new = |code, since, message| of_service(view, service, code, since, message, see_tasks(service));
    found.problems.extend(super::placement::unshared_volume(view, service));
    if let Some((run, stack)) = view.holder(service.id) {
        let problem = new("restore", run.started, service_reason(view, service).unwrap_or_default());
        let remedy = advise!(
            "restore the stack again or remove it; {} starts it on the data that it has",
            Advice::backup_cancel(&run.id.to_string())
        );
        match stack.step.has_ended() {
            true => found.problems.push(problem.with_remedy(remedy).critical_if(true)),
            false => found.progress.push(problem),
        }
        return false;
    }
    // Somebody wants this, so it is shown and wakes nobody.
    if let Some(since) = service.stopped {
        let message = service_reason(view, service).unwrap_or_default();
        found.progress.push(of_service(view, service, "stopped", since, message, Remedy::default()));
        return false;
    }
    if let Some(since) = service.paused {
        let remedy = advise!("run {}", Advice::service_unpause(&service.spec.name));
        found
            .problems
            .push(new("paused", since, service_reason(view, service).unwrap_or_default()).with_remedy(remedy));
        return false;
    }
    if service.spec.schedule.is_some() {
        let message = blocked_run(view, service, now).or_else(|| crate::schedule::problem(service));
        found
            .problems
            .extend(message.map(|message| new("job", now, message)).or_else(|| super::stalls::run(view, service, now)));
        return false;
    }
    let looping = restarts::find(view, service, now);
    if service.spec.mode.is_job() {
        let failed = ended_slots(view, service).into_iter().filter(|task| task.status.state != TaskState::Complete);
        let failed = failed.map(|task| task.ended.unwrap_or(now)).min().zip(service_reason(view, service));
        found.problems.extend(match (failed, looping) {
            (Some((since, reason)), _) => {
                Some(new("job", since, format!("the job failed: {reason}")).critical_if(true))
            }
            (None, Some(looping)) => Some(new("job", looping.since, describe(&looping))),
            (None, None) => blocked_run(view, service, now).map(|message| new("job", now, message)),
        });
        return false;
    }
    if looping.is_none() {
        found.problems.extend(oom_kill(view, service, now));
    }
    let (up, wanted) = replicas(view, service);
    let ended = if up < wanted { ended_slots(view, service) } else { Vec::new() };
    let shortfall = super::progress::shortfall(view, service, now);
    let is_short = shortfall.is_some();
    found.problems.extend(ended.iter().find_map(|task| doubtful_exit(view, service, task)).filter(|_| !is_short));
    let counts = format!("{up}/{wanted} replicas");
    let is_complete = !is_short && looping.is_none();
    if let Some(looping) = looping {
        let is_out = looping.period <= FAST_PERIOD && looping.slots >= wanted || is_short && up == 0;
        found
            .problems
            .push(new("tasks", looping.since, format!("{counts}: {}", describe(&looping))).critical_if(is_out));
    } else if let Some(shortfall) = shortfall {
        let since = shortfall.late_since;
        let problem = new("tasks", since.unwrap_or(now), format!("{counts}: {}", reasons(view, service, now)));
        let is_stuck = since.is_some() || !service.endpoint.pending_reason.is_empty() && is_old(service, now);
        if is_stuck { &mut found.problems } else { &mut found.progress }.push(problem.critical_if(up == 0));
    } else if let Some(name) = dead_endpoint(view, service) {
        let message = format!("no task passes the probe of endpoint {name}, so connections to it are refused");
        found.problems.push(new("endpoint", now, message).critical_if(true));
    } else if service.spec.mode.is_global() && wanted == 0 && is_old(service, now) {
        found
            .problems
            .extend(service_reason(view, service).map(|reason| new("tasks", service.spec_written.wall, reason)));
    }
    if let Some(message) = stopped_update(view, service) {
        let remedy = advise!("deploy a fix, or run {}", Advice::service_rollback(&service.spec.name));
        found.problems.push(new("update", now, message).with_remedy(remedy));
    } else if let Some(message) = held_back(view, service).filter(|_| !is_short) {
        found.problems.push(new("update", now, message));
    } else if let Some(message) = failed_job(view, service).filter(|_| !is_short) {
        let rollback = stack_of(&service.spec.labels)
            .map_or_else(|| Advice::service_rollback(&service.spec.name), Advice::stack_rollback);
        found.problems.push(new("update", now, message).with_remedy(advise!("deploy a fix, or run {}", rollback)));
    } else if let Some(problem) = slow_job(view, service, now) {
        found.problems.push(problem);
    } else if let Some((since, message)) = stalled_update(view, service, now).filter(|_| is_complete) {
        found.problems.push(new("update", since, message));
    } else if is_complete {
        found.problems.extend(super::stalls::update(view, service, now));
    }
    let running = || view.tasks_of_service(service.id).filter(|task| task.is_wanted());
    if let Some((since, message)) =
        running().find_map(|task| Some((task.meta.created.wall, conflict_warning(task)?.to_string())))
    {
        found.problems.push(new("files", since, message));
    }
    found.problems.extend(
        super::placement::split_directory(view, service)
            .or_else(|| super::placement::missing_path(view, service))
            .or_else(|| super::placement::split_volume(view, service)),
    );
    found.problems.extend(super::placement::socket_on_worker(view, service));
    found.problems.extend(super::placement::single_sidecar(view, service));
    found.problems.extend(lost_plugin(view, service).map(|message| {
        new("plugin", now, message).with_remedy("start the plugin there; a task on a FUSE mount then needs a restart")
    }));
    is_complete
}

/// The task has exited with 0. Its file does not say whether it should, and it behaved like a server.
fn doubtful_exit(view: &View, service: &Service, task: &Task) -> Option<Problem> {
    service.spec.role().filter(|role| *role == ServiceRole::Undeclared && service.spec.has_succeeded(task))?;
    let ended = task.ended?;
    let time = task.time_as_server()?;
    let message = format!("it exited with 0 after {} and is not restarted", rough_duration(time));
    let remedy = "set \"restart: always\" and deploy; if it is meant to end, set \"deploy.x-role: one-shot\"";
    Some(problem_of(view, service, "tasks", ended, message, remedy.to_owned()))
}

/// The service's new version has been waiting for a running job, such as a migration that hangs on a lock.
fn slow_job(view: &View, service: &Service, now: WallTime) -> Option<Problem> {
    let job = release::awaited(view, service)?.job;
    let running = view.tasks_of_service(job.id).filter(|task| task.is_wanted() && is_current(view, job, task));
    let since = running.filter_map(|task| task.up_since).min();
    let since = since.filter(|since| now.since(*since) >= START_TIME && release::is_awaited(view, job))?;
    let name = &job.spec.name;
    let remedy =
        advise!("see {}; if it hangs, {} stops it halfway", Advice::service_logs(name), Advice::service_cancel(name));
    Some(of_service(
        view,
        service,
        "update",
        since,
        format!("its new version waits for {name}, which is still running"),
        remedy,
    ))
}

/// A new task does not come up beside the old one that it is to replace.
fn stalled_update(view: &View, service: &Service, now: WallTime) -> Option<(WallTime, String)> {
    let status = service.update_status.as_ref().filter(|status| status.completed.is_none())?;
    if let Some(failure) = crate::plan::pod_failure(view, service) {
        return Some((status.started, format!("the update cannot go on: {failure}")));
    }
    let is_late = |task: &Task| task.status.is_overdue() || now.since(task.meta.created.wall) >= START_TIME;
    let task = view.tasks_of_service(service.id).find(|it| it.is_wanted() && it.up_since.is_none() && is_late(it))?;
    let reason = waiting_reason(view, task, now)?;
    Some((task.meta.created.wall, format!("the older version still serves, because a new task is not up: {reason}")))
}

/// A task runs on a volume whose plugin no longer answers.
fn lost_plugin(view: &View, service: &Service) -> Option<String> {
    let running = view.tasks_of_service(service.id).filter(|task| task.is_wanted() && task.is_up());
    running.into_iter().find_map(|task| {
        let mut drivers = task.spec.container.mounts.iter().filter_map(Mount::plugin);
        let node = || view.node(task.node?).filter(|node| node.status.state == NodeState::Ready);
        let lost = drivers.find(|driver| node().is_some_and(|node| !Offer::VolumeDriver.is_on(node, driver)))?;
        Some(format!("the volume plugin {lost} does not answer on {}", node()?.display_name()))
    })
}

/// Why the service's present version will not start, if that is a job's failure.
pub(super) fn failed_job(view: &View, service: &Service) -> Option<String> {
    let job = release::awaited(view, service).filter(|awaited| release::has_failed(view, awaited.job))?.job;
    Some(format!("its new version was not started, because {} failed", job.spec.name))
}

fn is_old(service: &Service, now: WallTime) -> bool {
    now.since(service.spec_written.wall) >= REPLACE_TIME
}

fn describe(looping: &RestartLoop<'_>) -> String {
    let error = Some(looping.last.status.err.as_str()).filter(|error| !error.is_empty());
    format!(
        "restart loop, {} restarts about {} apart; last failure: {}",
        looping.restarts,
        rough_duration(looping.period),
        error.unwrap_or("the command exited with 0")
    )
}

/// Since when tasks have been missing that are not just starting.
pub(super) fn overdue(view: &View, service: &Service, up: u64, now: WallTime) -> Option<WallTime> {
    let tasks = || view.tasks_of_service(service.id);
    // It still holds the port, the volume or the memory that its replacement waits for.
    let is_making_room =
        tasks().any(|task| !task.is_wanted() && task.occupies_node() && down_node(view, task).is_none());
    let last_failure = tasks().filter(|task| has_failed(task)).map(|task| task.ended_index).max();
    // Nobody waits for a worker between two of its runs, unlike for a server.
    let is_worker = service.spec.endpoint.ports.is_empty() && service.spec.endpoint.routes.is_empty();
    let last_recycled =
        tasks().filter(|task| is_worker && restarts::is_recycled(task)).map(|task| task.ended_index).max();
    let late = |task: &Task| {
        let created = task.meta.created;
        if waits_for_planned_work(view, service, task, now) {
            return None;
        }
        if let Some(node) = down_node(view, task) {
            return Some(node.status.since);
        }
        if task.status.is_overdue() {
            return Some(task.status.timestamp);
        }
        if task.up_since.is_some() || task.status.state.is_terminal() {
            return Some(task.meta.updated.wall);
        }
        let follows_failure = task.origin == TaskOrigin::Restart && last_failure.is_some() && task.restarts.total > 0;
        let fits_nowhere = task.status.state == TaskState::Pending && !task.status.err.is_empty() && !is_making_room;
        if task.origin == TaskOrigin::Restart && last_recycled > last_failure && !fits_nowhere {
            return Some(task.start_after.unwrap_or(created.wall)).filter(|due| now.since(*due) >= START_TIME);
        }
        // Its time counts from the end of what it has waited for.
        if task.origin == TaskOrigin::Resume && !fits_nowhere {
            let since = task.meta.updated.wall;
            return (now.since(since) >= if up == 0 { order::DEPENDENCY_TIMEOUT } else { START_TIME }).then_some(since);
        }
        let allowed = if up == 0 && task.origin != TaskOrigin::Scale { REPLACE_TIME } else { START_TIME };
        (follows_failure || fits_nowhere || now.since(created.wall) >= allowed).then_some(created.wall)
    };
    tasks().filter(|task| task.is_wanted() && !is_serving(view, task)).filter_map(|task| late(task)).min()
}

/// A move that stands still and a maintenance run that takes too long are problems of their own.
fn waits_for_planned_work(view: &View, service: &Service, task: &Task, now: WallTime) -> bool {
    let claims = volume::claims(view, task);
    let homes = claims.iter().filter_map(|claim| volume::home(view, task, claim)).chain(volume::host_node(view, task));
    let homes: Vec<NodeId> = homes.collect();
    let is_on_its_way = order::has_paused_volume(view, task) && homes.iter().all(|node| !view.is_node_lost(*node));
    let is_in_maintenance = homes.iter().chain(&task.node).any(|node| maintenance::is_away(view, *node));
    let awaited = order::awaited(view, service, task, now).filter(|_| down_node(view, task).is_none());
    task.up_since.is_none() && (is_on_its_way || awaited.is_some()) || is_in_maintenance && !has_failed(task)
}

pub(super) fn has_failed(task: &Task) -> bool {
    matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
}

fn oom_kill(view: &View, service: &Service, now: WallTime) -> Option<Problem> {
    let is_killed = |task: &Task| has_failed(task) && task.status.container.as_ref().is_some_and(|it| it.oom_killed);
    let killed = view.tasks_of_service(service.id).filter(|task| is_killed(task) && is_current(view, service, task));
    let since = killed.filter_map(|task| task.ended).filter(|ended| now.since(*ended) < OOM_SHOWN).min()?;
    Some(of_service(
        view,
        service,
        "oom",
        since,
        "a task ran out of memory and was killed".to_owned(),
        oom_advice(service),
    ))
}

/// Why a run of a job has no node to run on. Otherwise nobody would know before the next one is due.
fn blocked_run(view: &View, job: &Service, now: WallTime) -> Option<String> {
    let live = view.tasks_of_service(job.id).filter(|task| !task.status.state.is_terminal());
    live.into_iter().find_map(|task| {
        let is_unplaced = task.status.state == TaskState::Pending && !task.status.err.is_empty();
        let run = task.job_iteration.filter(|_| is_unplaced || down_node(view, task).is_some())?;
        Some(format!("run {run} is blocked: {}", waiting_reason(view, task, now)?))
    })
}

pub(super) fn reasons(view: &View, service: &Service, now: WallTime) -> String {
    let tasks = || view.tasks_of_service(service.id);
    // A reason may take a scan of all tasks.
    let missing = tasks().filter(|task| task.is_wanted() && !is_serving(view, task)).take(10 * REASONS_MAX);
    let waiting = missing.filter_map(|task| {
        let down = || down_node(view, task).map(|node| format!("its node {} is down", node.display_name()));
        waiting_reason(view, task, now).or_else(down)
    });
    // In a crash loop the waiting task only says that it waits; the cause is on its predecessor.
    let is_news =
        |task: &Task| task.spec_version == service.spec_version || task.ended_index > service.spec_written.index;
    let failed = tasks().filter(|task| has_failed(task) && is_news(task)).max_by_key(|task| task.ended_index);
    let mut distinct: Vec<String> = Vec::new();
    for reason in service_reason(view, service).into_iter().chain(waiting) {
        if distinct.len() == REASONS_MAX {
            break;
        }
        if !distinct.contains(&reason) {
            distinct.push(reason);
        }
    }
    distinct.extend(failed.map(|task| format!("last failure: {}", task.status.err)));
    if distinct.is_empty() { "tasks are being created".to_owned() } else { distinct.join("; ") }
}

fn dead_endpoint<'a>(view: &'a View, service: &Service) -> Option<&'a String> {
    // A task of an earlier spec may not have the probe yet.
    let probes = serving(view, service.id).flat_map(|task| &task.spec.container.endpoints);
    let is_dead = |name: &&String| !serving(view, service.id).any(|task| task.endpoints().contains(name));
    probes.map(|probe| &probe.name).find(is_dead)
}

/// The update is paused, or has ended and left old tasks running.
pub(super) fn stopped_update(view: &View, service: &Service) -> Option<String> {
    let status = service.update_status.as_ref()?;
    match status.state {
        UpdateState::Paused | UpdateState::RollbackPaused => Some(status.message.clone()),
        UpdateState::Completed | UpdateState::RollbackCompleted if status.failures > 0 => {
            crate::plan::slots_left_behind(view, service)
        }
        _ => None,
    }
}
