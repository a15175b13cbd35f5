//! Create, update and remove services. Going back is in `rollback`.

use super::references::fill_contents;
use super::{Refusal, check_version, credentials, txn};
use crate::health::progress::{self, State};
use crate::model::*;
use crate::schedule::{self};
use crate::store::{Change, Object, ObjectRef, Precondition, Txn, View, fits};
use crate::{ServiceId, Stamp, WallTime};
use std::sync::Arc;
use swarm_model::control::new_service::{calendar, log_limits};

/// Estimated bytes of the specs a service remembers: with the present spec and the one before they stay below what one
/// log entry holds.
pub(super) const HISTORY_BYTES_MAX: usize = 512 * 1024;

/// Makes a service, pinned to the cluster image that it names.
pub fn create_service(view: &View, mut spec: ServiceSpec, id: ServiceId, now: WallTime) -> Result<Txn, Refusal> {
    crate::image::pin(view, &mut spec, None)?;
    swarm_model::control::new_service::create(view, spec, id, now)
}

pub(super) fn find(view: &View, id: ServiceId, version: u64) -> Result<&Arc<Service>, Refusal> {
    let service = view.service(id).ok_or_else(|| Refusal::NotFound(format!("service {id} not found")))?;
    check_version(version, service.meta.version)?;
    if service.removing {
        return Err(Refusal::NotFound(format!("service {} is being removed", service.spec.name)));
    }
    Ok(service)
}

pub(super) fn replace(old: &Service, new: Service, now: WallTime) -> Txn {
    let object = ObjectRef::Service(old.id);
    // The store stamps a spec written now.
    let new = Service { spec_written: Stamp::default(), ..new };
    let preconditions = vec![Precondition::Version(object, old.meta.version)];
    txn(now, preconditions, vec![Change::Replace(Object::Service(Arc::new(new)))])
}

/// Replaces the spec of a service; `version` is the one the user read (`Version.Index`).
pub fn update_service(
    view: &View,
    id: ServiceId,
    version: u64,
    mut spec: ServiceSpec,
    now: WallTime,
) -> Result<Txn, Refusal> {
    let old = find(view, id, version)?;
    if spec.name.is_empty() {
        spec.name.clone_from(&old.spec.name);
    }
    if spec.name != old.spec.name {
        return Err(Refusal::Unsupported("Name: renaming services is not supported"));
    }
    if old.spec.task.one_off.is_some() {
        return Err(Refusal::Unsupported("a one-off task cannot be updated: remove it and run the command again"));
    }
    if std::mem::discriminant(&spec.mode) != std::mem::discriminant(&old.spec.mode) {
        return Err(Refusal::Unsupported(
            "Mode: service mode change is not allowed: remove the service first; its volumes stay",
        ));
    }
    crate::image::pin(view, &mut spec, Some(&old.spec))?;
    let has_new_credentials = spec.task.container.pull_auth != old.spec.task.container.pull_auth;
    let old = &Arc::new(credentials::renewed(old, &spec));
    let contents_held = fill_contents(view, &mut spec.task, Some(old));
    let canaries = spec.update.as_ref().map_or(0, |update| update.canary);
    let held = old.canaries().is_some();
    // Canaries are told by the version of their tasks, also when only the ports change.
    let task_changed = is_new_version(&old.spec.task, &spec.task, held)
        || canaries > 0
            && (spec.endpoint.mode, &spec.endpoint.ports) != (old.spec.endpoint.mode, &old.spec.endpoint.ports)
        || canaries > 0 && joins_ingress(old, &spec);
    if held && !task_changed && canaries == 0 {
        keep_canary(&old.spec, &mut spec);
    }
    if !task_changed {
        keep_old_tasks(old, &spec)?;
    }
    if spec.task.log_driver != old.spec.task.log_driver {
        log_limits(&spec)?;
    }
    if spec.schedule != old.spec.schedule {
        calendar(&spec)?;
    }
    fits::service(view, &spec, id)?;
    super::reach::buildable(view, &spec)?;
    super::conflicts::check_plugin_volumes(view, &spec)?;
    // A job runs again only when what it runs changes (as `--force` does).
    let only_adds_aliases = NetworkTarget::only_adds_aliases(&spec.task.networks, &old.spec.task.networks)
        && TaskSpec { networks: old.spec.task.networks.clone(), ..spec.task.clone() } == old.spec.task;
    let reruns = task_changed && !only_adds_aliases || has_new_credentials && was_rejected(view, old);
    let (job, runs) = schedule::respecified(view, old, &spec, reruns, now);
    let spec_version = if task_changed { view.fresh_spec_version(old) } else { old.spec_version };
    let mut new = Service { job, runs, held: contents_held, ..(**old).clone() };
    (new.previous_spec, new.previous_spec_version) = before(old, &spec, task_changed);
    new.update_status = match under_way(old).filter(|_| !task_changed) {
        Some(status) => Some(gone_on(status, now)),
        None if spec == *old.spec => old.update_status.clone(),
        // Without canaries the leader begins it, when there is anything to replace.
        None => (canaries > 0 && task_changed).then(|| UpdateStatus::begun(spec_version, now)),
    };
    if spec.task.container.image != old.spec.task.container.image {
        // If the caller is a stack token, `access::mark_images` marks it again.
        new.token_images.retain(|image| *image != spec.task.container.image);
    }
    if held && !task_changed {
        new.scaled = old.scaled_under(&spec);
        new.spec = Arc::new(spec);
    } else {
        new.put_spec(Arc::new(spec), view.spec_history_limit());
    }
    new.spec_version = spec_version;
    if task_changed {
        new.one_shot = crate::dependency::release::next_record(view, old);
        note_outcome(view, old, &mut new, now);
    }
    new.repeated_revision = (new.spec == old.spec).then_some(new.revision);
    bound_history(&mut new);
    Ok(replace(old, new, now))
}

/// Records in `new` whether the version of `old`, which it replaces, has failed or was never promoted.
pub(super) fn note_outcome(view: &View, old: &Service, new: &mut Service, now: WallTime) {
    if crate::feature::level(view) < 5 {
        return;
    }
    // One that was good once stays so, whatever has broken since.
    let was_verified =
        old.update_status.as_ref().is_some_and(|status| status.completed.is_some() && status.failures == 0);
    let fails = || matches!(progress::of_service(view, old, None, now).state, State::Failed | State::Failing);
    new.note_outcome(old.spec_version, has_paused(old) || old.canaries().is_some() || !was_verified && fails());
}

fn has_paused(service: &Service) -> bool {
    under_way(service).is_some_and(|status| status.state == UpdateState::Paused)
}

/// Whether `new` gets its own spec version, which begins an update and runs a job again. While canaries wait, a new restart
/// policy does not, because routes recognise them by their version.
fn is_new_version(old: &TaskSpec, new: &TaskSpec, has_canaries: bool) -> bool {
    if has_canaries { TaskSpec { restart: old.restart.clone(), ..new.clone() } != *old } else { new != old }
}

/// Whether a job has given up without starting a task, as when its image cannot be pulled.
fn was_rejected(view: &View, service: &Service) -> bool {
    let Some(job) = service.job else { return false };
    let tasks = || view.tasks_of_service(service.id).filter(|task| task.job_iteration == Some(job.iteration));
    tasks().next().is_some() && tasks().all(|task| task.status.state == TaskState::Rejected)
}

/// Whether tasks are replaced for `spec`'s routes. One without networks is on the ingress network already.
fn joins_ingress(old: &Service, spec: &ServiceSpec) -> bool {
    spec.endpoint.uses_ingress() && !old.spec.endpoint.uses_ingress() && !spec.task.networks.is_empty()
}

/// The update to the present spec, as long as it is not over.
fn under_way(service: &Service) -> Option<&UpdateStatus> {
    let status = service.update_status.as_ref()?;
    (status.spec_version == service.spec_version && status.completed.is_none()).then_some(status)
}

/// A change beside what runs does not end an update, nor the wait of canaries; one that was paused is tried again.
fn gone_on(status: &UpdateStatus, now: WallTime) -> UpdateStatus {
    match status.state {
        UpdateState::Paused => {
            UpdateStatus { promoted: status.promoted, ..UpdateStatus::begun(status.spec_version, now) }
        }
        UpdateState::RollbackPaused => UpdateStatus::rolling_back(status.spec_version, now, "rollback in progress"),
        UpdateState::Updating
        | UpdateState::Completed
        | UpdateState::RollbackStarted
        | UpdateState::RollbackCompleted => status.clone(),
    }
}

/// What one goes back to once `spec` is written, and its version. What an update is still bringing in was not found
/// good yet: a change beside it leaves what it would go back to, but for that change.
fn before(old: &Service, spec: &ServiceSpec, task_changed: bool) -> (Option<Arc<ServiceSpec>>, u64) {
    let was_never_good = task_changed && (old.canaries().is_some() || has_paused(old) && old.previous_spec.is_some());
    if *spec == *old.spec || was_never_good {
        return (old.previous_spec.clone(), old.previous_spec_version);
    }
    if !task_changed && under_way(old).is_some() {
        let previous = old.previous_spec.as_ref().map(|previous| Arc::new(changed_like(previous, &old.spec, spec)));
        return (previous, old.previous_spec_version);
    }
    (Some(Arc::clone(&old.spec)), old.spec_version)
}

/// `previous` with what differs between `old` and `new`, whose tasks are alike.
fn changed_like(previous: &ServiceSpec, old: &ServiceSpec, new: &ServiceSpec) -> ServiceSpec {
    let mut spec = previous.clone();
    macro_rules! carry {
        ($($field:ident),*) => {
            $(if new.$field != old.$field {
                spec.$field.clone_from(&new.$field);
            })*
        };
    }
    carry!(labels, mode, update, rollback, endpoint, depends_on, autoscale, backups, min_available, compose, deadline);
    carry!(no_backup);
    spec
}

/// Scaling down to the canaries would promote them without a verdict.
fn keep_old_tasks(old: &Service, new: &ServiceSpec) -> Result<(), Refusal> {
    let (Some(canaries), ServiceMode::Replicated { replicas }) = (old.canary_analysis().and(old.canaries()), &new.mode)
    else {
        return Ok(());
    };
    if *replicas > canaries || new.mode == old.spec.mode {
        return Ok(());
    }
    Err(Refusal::NotNow(format!(
        "scaling to {replicas} would leave only canaries that the analysis has not judged: first run \"swarm service \
         promote {0}\" or \"swarm service rollback {0}\"",
        new.name
    )))
}

/// Canaries are for the update they are given with, and this is still that one.
fn keep_canary(old: &ServiceSpec, new: &mut ServiceSpec) {
    if let Some(old) = &old.update {
        let update = new.update.get_or_insert_default();
        update.canary = old.canary;
        update.canary_promote_after = old.canary_promote_after;
        update.canary_weight = if new.endpoint.routes.is_empty() { 0 } else { old.canary_weight };
        update.canary_analysis = old.canary_analysis.clone().filter(|_| !new.endpoint.routes.is_empty());
    }
}

/// Forgets the oldest specs when all of them are too large: a service is written as a whole.
pub(super) fn bound_history(service: &mut Service) {
    bound_history_to(service, HISTORY_BYTES_MAX);
}

/// As above, to so many bytes.
pub(super) fn bound_history_to(service: &mut Service, bytes_max: usize) {
    let mut bytes = 0usize;
    service.history.retain(|record| {
        bytes = bytes.saturating_add(spec_bytes(&record.spec));
        bytes <= bytes_max
    });
}

/// Estimated: the form in the log is shorter.
pub(super) fn spec_bytes(spec: &ServiceSpec) -> usize {
    serde_json::to_vec(spec).map_or(HISTORY_BYTES_MAX, |json| json.len())
}

/// Asks for removal: the orchestrator stops the tasks, then deletes the service.
pub fn remove_service(view: &View, id: ServiceId, now: WallTime) -> Result<Txn, Refusal> {
    let old = view.service(id).ok_or_else(|| Refusal::NotFound(format!("service {id} not found")))?;
    if old.removing {
        return Ok(txn(now, Vec::new(), Vec::new()));
    }
    // Without the earlier specs, which together may be larger than a transaction can be.
    let new = Service { removing: true, previous_spec: None, history: Vec::new(), ..(**old).clone() };
    let preconditions = vec![Precondition::Version(ObjectRef::Service(id), old.meta.version)];
    Ok(txn(now, preconditions, vec![Change::Replace(Object::Service(Arc::new(new)))]))
}
