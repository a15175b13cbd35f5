//! Runs a job now, or cancels its run.

use super::service::replace;
use super::{Refusal, txn};
use crate::model::{JobStatus, OneShotRecord, Service, ServiceRole};
use crate::schedule::Edit;
use crate::spec::invalid;
use crate::store::{Change, ObjectRef, Precondition, Txn, View};
use crate::{ServiceId, WallTime};

const CANCELLED: &str = "cancelled by a user";

/// Starts a run of a job, and returns the run's iteration with the transaction. A schedule's overlap policy applies, and
/// its due times stay as they are. A job without a schedule must have ended.
pub fn run_job(view: &View, id: ServiceId, now: WallTime) -> Result<(Txn, u64), Refusal> {
    let service = view.service(id).filter(|service| !service.removing);
    let service = service.ok_or_else(|| Refusal::NotFound(format!("service {id} not found")))?;
    let name = &service.spec.name;
    let Some(job) = service.job else {
        return invalid(format!(
            "service {name} is not a job: use \"swarm service update --force {name}\" to restart its tasks"
        ));
    };
    if service.awaits_client {
        return Ok((replace(service, Service { awaits_client: false, ..(**service).clone() }, now), job.iteration));
    }
    if service.stopped.is_some() {
        return Err(Refusal::NotNow(format!("job {name} is stopped: run \"swarm compose start\" first")));
    }
    if service.paused.is_some() {
        return Err(Refusal::NotNow(format!("job {name} is paused: run \"swarm service unpause {name}\" first")));
    }
    if service.is_suspended() {
        return Err(Refusal::NotNow(format!("job {name} is scaled to 0: run \"swarm service scale {name}=1\" first")));
    }
    let Some(schedule) = &service.spec.schedule else {
        if view.tasks_of_service(id).any(|task| task.is_wanted()) {
            return Err(Refusal::Exists(format!(
                "job {name} is still running: wait for it, or restart it with \"swarm service update --force {name}\""
            )));
        }
        let job = JobStatus { iteration: job.iteration + 1, last_execution: now };
        let one_shot = OneShotRecord { skipped: None, ..service.one_shot.clone() };
        return Ok((replace(service, Service { job: Some(job), one_shot, ..(**service).clone() }, now), job.iteration));
    };
    let mut edit = Edit::of(service);
    let iteration = edit.start(schedule.overlap, None, now).map_err(|busy| {
        Refusal::Exists(format!("cannot run job {name}: {busy}; wait for it, or set the schedule's overlap to replace"))
    })?;
    let unchanged = Precondition::Version(ObjectRef::Service(id), service.meta.version);
    Ok((txn(now, vec![unchanged], edit.change().into_iter().collect()), iteration))
}

/// Stops the unfinished tasks of a job or a one-shot. They fail, so that nothing that depends on them starts.
pub fn cancel_run(view: &View, service: &Service, now: WallTime) -> Result<Txn, Refusal> {
    let name = &service.spec.name;
    if !service.spec.can_complete() || service.spec.role() == Some(ServiceRole::Server) {
        return invalid(format!("service {name} is not a job or a one-shot: to stop it, scale it to 0 or remove it"));
    }
    let unfinished = view.tasks_of_service(service.id).filter(|it| it.is_wanted() && !it.status.state.is_terminal());
    let changes =
        Vec::from_iter(unfinished.map(|task| Change::TaskCancelled { task: task.id, reason: CANCELLED.to_owned() }));
    if changes.is_empty() {
        return Err(Refusal::NotNow(format!("service {name} is not running, so there is nothing to cancel")));
    }
    Ok(txn(now, Vec::new(), changes))
}
