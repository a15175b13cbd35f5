//! Creates a service, and checks what the store's rules leave out.

use super::references::fill_contents;
use super::{Refusal, txn};
use crate::calendar::{Calendar, ScheduleError};
use crate::model::{BackupPolicy, JobStatus, Service, ServiceSpec};
use crate::spec::{invalid, log_values};
use crate::store::{Change, Object, Txn, View, fits};
use crate::{ServiceId, WallTime};
use std::sync::Arc;

fn exists(name: &str) -> Refusal {
    Refusal::Exists(format!("name conflicts with an existing object: service {name} already exists"))
}

/// Creates a service with its image as it is named. The store refuses the transaction when the name was taken meanwhile.
pub fn create(view: &View, mut spec: ServiceSpec, id: ServiceId, now: WallTime) -> Result<Txn, Refusal> {
    fill_contents(view, &mut spec.task, None);
    log_limits(&spec)?;
    calendar(&spec)?;
    fits::service(view, &spec, id)?;
    super::reach::buildable(view, &spec)?;
    super::conflicts::check_plugin_volumes(view, &spec)?;
    if view.service_by_name(&spec.name).is_some() {
        return Err(exists(&spec.name));
    }
    let job = spec.mode.is_job().then_some(JobStatus { iteration: 0, last_execution: now });
    let service = Service { job, ..Service::new(id, spec) };
    Ok(txn(now, Vec::new(), vec![Change::Create(Object::Service(Arc::new(service)))]))
}

/// Beside the rules of the store, which has had services that say something else: each of their tasks tells of it.
pub fn log_limits(spec: &ServiceSpec) -> Result<(), Refusal> {
    spec.task.log_driver.iter().try_for_each(|driver| log_values("TaskTemplate.LogDriver.Options", driver))
}

/// Not a rule of the store: managers of different releases may know different time zones.
pub fn calendar(spec: &ServiceSpec) -> Result<(), Refusal> {
    for policy in &spec.backups {
        check_schedules(policy)
            .or_else(|error| invalid(format!("Swarm.Backups: volume {}: {error}", policy.volume)))?;
    }
    spec.schedule.iter().try_for_each(Calendar::check).or_else(|error| invalid(format!("Swarm.Schedule: {error}")))
}

/// Not a rule of the store: managers of different releases may know different time zones.
pub fn check_schedules(policy: &BackupPolicy) -> Result<(), ScheduleError> {
    [&policy.schedule, &policy.verify_schedule]
        .into_iter()
        .try_for_each(|cron| Calendar::check(&policy.schedule_of(cron)))
}
