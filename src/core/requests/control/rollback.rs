//! Going back to what a service was, and going on with what waits for it.

use super::service::{bound_history, find, note_outcome, replace};
use super::{Refusal, txn};
use crate::model::*;
use crate::store::{Change, ObjectRef, Precondition, Txn, View, fits};
use crate::{ServiceId, WallTime};
use std::sync::Arc;

/// What a requested rollback does with [guards](crate::guard) that the earlier version lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RollbackGuards {
    Keep,
    /// The user has accepted their removal.
    Revert,
}

impl RollbackGuards {
    /// The spec that a rollback from `running` to `earlier` writes.
    pub(super) fn apply(self, view: &View, running: &ServiceSpec, earlier: &ServiceSpec) -> ServiceSpec {
        match self {
            Self::Keep => crate::guard::keep_stronger(view, running, earlier),
            Self::Revert => earlier.clone(),
        }
    }

    fn of_service(self, view: &View, service: &Service, earlier: &ServiceSpec) -> Arc<ServiceSpec> {
        let mut spec = self.apply(view, &service.spec, earlier);
        crate::guard::confine(Some(&service.spec), &mut spec);
        Arc::new(spec)
    }
}

/// Goes back to the spec before the last update; doing it twice brings the newer one back.
pub fn rollback_service(
    view: &View,
    id: ServiceId,
    version: u64,
    guards: RollbackGuards,
    now: WallTime,
) -> Result<Txn, Refusal> {
    let old = find(view, id, version)?;
    let Some(previous) = &old.previous_spec else {
        return Err(Refusal::NotNow(format!("service {} does not have a previous spec", old.spec.name)));
    };
    let message = "manually requested rollback".to_owned();
    go_back(view, old, &guards.of_service(view, old, previous), old.previous_spec_version, message, now)
}

/// Beyond the API: goes back to the newest version that had not failed, and differs in more than a restart or a scale.
pub fn rollback_service_to_good(
    view: &View,
    id: ServiceId,
    version: u64,
    guards: RollbackGuards,
    now: WallTime,
) -> Result<Txn, Refusal> {
    let old = find(view, id, version)?;
    let is_good = |record: &SpecRecord| !old.failed_versions.contains(&record.spec_version);
    let is_wanted = |record: &SpecRecord| is_good(record) && !record.spec.is_same_version(&old.spec);
    // If the service has only ever been scaled, that is what the user means. A restart of a broken version never is.
    let is_scale = |record: &SpecRecord| is_good(record) && record.spec.mode != old.spec.mode;
    let wanted = old.history.iter().position(is_wanted);
    let Some(at) = wanted.or_else(|| old.history.iter().position(is_scale)) else {
        // The history may be turned off, or too large to be kept.
        if old.history.is_empty() {
            return rollback_service(view, id, version, guards, now);
        }
        return Err(Refusal::NotNow(format!(
            "service {0} has no earlier good version that differs in more than a restart or a scale; choose one from \
             \"swarm service history {0}\" with --to",
            old.spec.name
        )));
    };
    let record = &old.history[at];
    let mut earlier = (*record.spec).clone();
    // A count that was set apart from the update stays.
    let successor = at.checked_sub(1).map_or(&old.spec, |newer| &old.history[newer].spec);
    if wanted.is_some() && successor.mode == earlier.mode {
        earlier.mode = old.spec.mode.clone();
    }
    let message = "manually requested rollback".to_owned();
    go_back(view, old, &guards.of_service(view, old, &earlier), record.spec_version, message, now)
}

/// Beyond the API: goes back to the spec of that revision, as the history tells them.
pub fn rollback_service_to(
    view: &View,
    id: ServiceId,
    version: u64,
    revision: u64,
    guards: RollbackGuards,
    now: WallTime,
) -> Result<Txn, Refusal> {
    let old = find(view, id, version)?;
    let name = &old.spec.name;
    if revision == old.revision {
        return Err(Refusal::NotNow(format!("service {name} is already at version {revision}")));
    }
    let Some(record) = old.history.iter().find(|record| record.revision == revision) else {
        let known: Vec<_> = old.history.iter().map(|record| record.revision.to_string()).collect();
        let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
        return Err(Refusal::NotNow(format!(
            "service {name} has no version {revision} to roll back to; available: {known}"
        )));
    };
    let message = format!("manually requested rollback to version {revision}");
    go_back(view, old, &guards.of_service(view, old, &record.spec), record.spec_version, message, now)
}

/// `spec_version`: the one that tasks made from it have.
pub(super) fn go_back(
    view: &View,
    old: &Arc<Service>,
    spec: &Arc<ServiceSpec>,
    spec_version: u64,
    message: String,
    now: WallTime,
) -> Result<Txn, Refusal> {
    if let Some(lacking) = view.missing(&spec.task) {
        return Err(Refusal::NotNow(format!(
            "cannot roll back service {}: {lacking}, which that version uses, no longer exists; roll back to another \
             version or update the service",
            old.spec.name
        )));
    }
    fits::service(view, spec, old.id)?;
    let (job, runs) = crate::schedule::respecified(view, old, spec, true, now);
    let mut new = Service {
        // What waited to be promoted never was the service's: nothing leads there.
        previous_spec: old.canaries().is_none().then(|| Arc::clone(&old.spec)),
        previous_spec_version: old.spec_version,
        // A job runs again as a whole: there is nothing to roll.
        update_status: job.is_none().then(|| UpdateStatus::rolling_back(spec_version, now, message)),
        one_shot: crate::dependency::release::next_record(view, old),
        job,
        runs,
        ..(**old).clone()
    };
    new.put_spec(Arc::clone(spec), view.spec_history_limit());
    new.hold_contents(view, &old.spec);
    if spec_version != old.spec_version {
        note_outcome(view, old, &mut new, now);
    }
    new.spec_version = spec_version;
    bound_history(&mut new);
    Ok(replace(old, new, now))
}

/// Beyond the API: the update whose canaries wait goes on with the rest.
pub fn promote_service(view: &View, id: ServiceId, now: WallTime) -> Result<Txn, Refusal> {
    let service = view.service(id).filter(|service| !service.removing);
    let service = service.ok_or_else(|| Refusal::NotFound(format!("service {id} not found")))?;
    let name = &service.spec.name;
    let Some(status) = service.update_status.as_ref().filter(|_| service.canaries().is_some()) else {
        return Err(Refusal::NotNow(format!("service {name} has no canary awaiting promotion")));
    };
    if status.state == UpdateState::Paused {
        return Err(Refusal::NotNow(format!(
            "the update of service {name} is paused: {}; roll it back, or update it again",
            status.message
        )));
    }
    let mut status = status.clone();
    status.promote();
    let preconditions = vec![Precondition::Version(ObjectRef::Service(id), service.meta.version)];
    Ok(txn(now, preconditions, vec![Change::ServiceUpdateStatus { service: id, status }]))
}
