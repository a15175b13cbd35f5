//! Which services a service waits for before its first task: a start gate, no more.
//!
//! Answers from a view, for the allocator (a task that waits keeps the state `New`: it holds nothing, and its status is
//! the leader's, which can say what it waits for) and for whoever checks specifications. Once a task of the service
//! got through, the gate stays open: what happens to the others later is no reason to hold a restart back. Each
//! iteration of a job has its own first task. Later versions pass the gate in [`release`].

pub mod network;
pub mod release;
mod startup;

pub use startup::began_too_early;
pub(crate) use startup::needs_time_to_listen;

use crate::ServiceId;
use crate::model::*;
use crate::plan::is_current;
use crate::store::View;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The gates of one view, each looked at once.
#[derive(Debug, Default)]
pub struct Gates {
    known: BTreeMap<(ServiceId, bool), Result<(), String>>,
}

impl Gates {
    /// Whether the task may go on; if not, what it waits for.
    pub fn pass(&mut self, view: &View, service: &Service, task: &Task) -> Result<(), String> {
        if service.spec.depends_on.is_empty() {
            return Ok(());
        }
        let is_new = is_current(view, service, task);
        let decide = || {
            gate(view, service)?;
            let awaited = is_new.then(|| release::awaited(view, service)).flatten();
            awaited.map_or(Ok(()), |awaited| Err(format!("waiting for {}", awaited.reason)))
        };
        self.known.entry((service.id, is_new)).or_insert_with(decide).clone()
    }
}

/// Whether tasks of the service may go on; if not, what they wait for.
pub fn gate(view: &View, service: &Service) -> Result<(), String> {
    // What gets one attempt must not run against a database that the same deploy is about to restart.
    let is_one_attempt = service.spec.schedule.is_none()
        && (service.spec.mode.is_job() || service.spec.task.restart.condition == RestartCondition::None);
    if of_this_run(view, service).any(|task| got_through(task) && (!is_one_attempt || is_current(view, service, task)))
    {
        return Ok(());
    }
    let dependencies = service.spec.depends_on.iter().filter(|it| !network::is_on_main(view, service, it));
    let waits: Vec<String> = dependencies.filter_map(|it| unmet(view, it, is_one_attempt).err()).collect();
    if waits.is_empty() { Ok(()) } else { Err(format!("waiting for {}", waits.join(", and for "))) }
}

fn of_this_run<'a>(view: &'a View, service: &Service) -> impl Iterator<Item = &'a Arc<Task>> {
    let iteration = service.job.map(|job| job.iteration);
    view.tasks_of_service(service.id).filter(move |task| iteration.is_none() || task.job_iteration == iteration)
}

/// The task went on from `New`; one that was given up before that only ever shows `Shutdown` or `Orphaned`.
fn got_through(task: &Task) -> bool {
    match task.status.state {
        // It may linger on a lost node, and says nothing about a service that a restore starts anew.
        _ if task.desired == TaskState::Remove => false,
        TaskState::New => false,
        TaskState::Pending
        | TaskState::Assigned
        | TaskState::Accepted
        | TaskState::Preparing
        | TaskState::Ready
        | TaskState::Starting
        | TaskState::Running
        | TaskState::Complete
        | TaskState::Failed
        | TaskState::Rejected => true,
        TaskState::Shutdown | TaskState::Remove | TaskState::Orphaned => task.status.container.is_some(),
    }
}

/// With `is_strict`, tasks that an update is about to replace do not count. For a completion they never do.
fn unmet(view: &View, dependency: &Dependency, is_strict: bool) -> Result<(), String> {
    let name = &dependency.service;
    let Some(service) = view.service_by_name(name) else {
        return match dependency.optional {
            true => Ok(()),
            false => Err(format!("service {name}, which does not exist: create it, or make the dependency optional")),
        };
    };
    if service.stopped.is_some() {
        return if dependency.optional { Ok(()) } else { Err(format!("service {name}, which is stopped")) };
    }
    if service.paused.is_some() && dependency.condition != DependencyCondition::Completed {
        return Err(format!("service {name} to be unpaused"));
    }
    if service.spec.schedule.is_some() {
        let has_succeeded = service.runs.ended.iter().any(|run| run.state == RunState::Succeeded);
        return match dependency.condition {
            DependencyCondition::Completed if !has_succeeded => {
                Err(format!("a run of scheduled job {name} to succeed: start one with \"swarm service run {name}\""))
            }
            DependencyCondition::Started | DependencyCondition::Healthy | DependencyCondition::Completed => Ok(()),
        };
    }
    if service.is_asleep() {
        return Ok(());
    }
    let is_strict = service.job.is_none()
        && (dependency.condition == DependencyCondition::Completed || is_strict && !is_update_halted(service));
    let counts =
        |task: &&Arc<Task>| task.desired < TaskState::Remove && (!is_strict || is_current(view, service, task));
    let tasks: Vec<&Arc<Task>> = of_this_run(view, service).filter(counts).collect();
    match dependency.condition {
        DependencyCondition::Started => some(name, ("start", "started"), service, &tasks, |task| {
            // What depends on a database means to connect to it.
            if task.is_probed_by_recipe() {
                task.up_since.is_some() || task.is_container_up()
            } else {
                has_started(task)
            }
        }),
        DependencyCondition::Healthy => some(name, ("be healthy", "healthy"), service, &tasks, |task| {
            is_healthy(task) || service.spec.compose.is_some() && service.spec.has_succeeded(task)
        }),
        DependencyCondition::Completed => completed(name, service, &tasks),
    }
}

fn is_update_halted(service: &Service) -> bool {
    let status = service.update_status.as_ref().filter(|status| status.spec_version == service.spec_version);
    status.is_some_and(|it| {
        it.completed.is_some() || matches!(it.state, UpdateState::Paused | UpdateState::RollbackPaused)
    })
}

/// At least one task is so far.
fn some(
    name: &str,
    (verb, adjective): (&str, &str),
    service: &Service,
    tasks: &[&Arc<Task>],
    is_so: impl Fn(&Task) -> bool,
) -> Result<(), String> {
    if tasks.iter().any(|task| is_so(task)) {
        return Ok(());
    }
    let all = asked_for(service).unwrap_or(tasks.iter().filter(|task| task.is_wanted()).count() as u64);
    Err(format!("service {name} to {verb}: 0 of {all} tasks {adjective}"))
}

/// How many tasks it is to have, where that does not depend on the nodes.
fn asked_for(service: &Service) -> Option<u64> {
    match service.spec.mode {
        ServiceMode::Replicated { .. } => service.wanted_replicas(),
        ServiceMode::ReplicatedJob { total_completions, .. } => Some(total_completions),
        ServiceMode::Global | ServiceMode::GlobalJob => None,
    }
}

/// A one-shot is up whatever its health check says.
pub(crate) fn is_healthy(task: &Task) -> bool {
    let has_passed = task.status.container.as_ref().is_some_and(|container| container.health == Health::Healthy);
    task.is_wanted() && task.is_container_up() && (has_passed || !task.is_one_shot())
}

pub(crate) fn has_started(task: &Task) -> bool {
    let pid = task.status.container.as_ref().map_or(0, |container| container.pid);
    pid != 0 || task.up_since.is_some() || matches!(task.status.state, TaskState::Running | TaskState::Complete)
}

/// All of its slots have completed. A service that is no job can, too, when it is not restarted for ever.
fn completed(name: &str, service: &Service, tasks: &[&Arc<Task>]) -> Result<(), String> {
    if service.job.is_none() && service.spec.task.restart.condition == RestartCondition::Any {
        return Err(format!(
            "service {name} to complete, which cannot happen: it is restarted whenever it exits; make it a job (mode \
             replicated-job), or set its restart condition to none or on-failure"
        ));
    }
    let slot = |task: &Task| (task.slot, task.node.filter(|_| task.slot == 0));
    let mut slots: BTreeMap<_, Vec<&Arc<Task>>> = BTreeMap::new();
    for task in tasks {
        slots.entry(slot(task)).or_default().push(task);
    }
    let is_complete = |tasks: &[&Arc<Task>]| tasks.iter().any(|task| task.status.state == TaskState::Complete);
    let is_at_work = |tasks: &[&Arc<Task>]| tasks.iter().any(|task| task.is_wanted());
    let done = slots.values().filter(|tasks| is_complete(tasks)).count() as u64;
    let failed = slots.values().filter(|tasks| !is_complete(tasks) && !is_at_work(tasks)).count();
    let all = asked_for(service).unwrap_or(slots.len().max(1) as u64);
    if done >= all {
        return Ok(());
    }
    let lost = match failed {
        0 => String::new(),
        failed => format!(", {failed} failed permanently (rerun it with \"service update --force {name}\")"),
    };
    Err(format!("service {name} to complete: {done} of {all} tasks completed{lost}"))
}
