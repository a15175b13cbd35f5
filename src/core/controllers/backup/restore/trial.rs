//! A trial runs the migrations of a deploy on a copy of the stack's data: `swarm deploy --rehearse`.
//!
//! It is a [copy](Deployment::copy) of what the deploy would make, with only the migrations, the databases and what those
//! need, and it gets its data by a [fill]. It is a preview whose client keeps renewing its short time, so the
//! cluster removes it with its volumes however the client ends.

use super::copy::Original;
use super::fill::{self, Fill};
use super::services::{has_completed, is_migration, members};
use crate::backup::{checkpoint, coverage};
use crate::control::{Deployment, Refusal, Refused, copied_name, find_stack};
use crate::database::is_database;
use crate::model::{HealthConfig, Outbound, Service, Stack, TaskState};
use crate::store::{Change, Object, ObjectRef, Precondition, Txn, View};
use crate::warning::WarningCode;
use crate::{WallTime, copies, spec};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// A trial ends this long after its last renewal.
pub const LEASE: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct Trial {
    /// They create the copy.
    pub txns: Vec<Txn>,
    pub fill: Fill,
}

/// The name of a trial's stack. No token's pattern matches an underscore, and the trial has the original's secrets.
pub fn name(random: u128) -> String {
    format!("trial_{:06x}", random & 0xff_ffff)
}

/// Plans the trial `copy` of the transactions `deploy`. `None` if they run no migration and change no database's image.
pub fn plan(
    view: &View,
    (stack, copy): (&str, &str),
    deploy: &[Txn],
    now: WallTime,
    id: &mut dyn FnMut() -> u128,
) -> Result<Option<Trial>, Refused> {
    let cannot = |why: String| Refusal::NotNow(format!("cannot rehearse the deploy of {stack}: {why}"));
    let is_running = |other: &&Arc<Stack>| {
        other.data_origin.as_ref().is_some_and(|origin| origin.is_trial && origin.stack == stack)
            && other.expires > Some(now)
    };
    if let Some(other) = view.stacks().find(is_running) {
        return Err(
            cannot(format!("{} is at work on it, and ends at most a minute after its command", other.name)).into()
        );
    }
    let after = fill::state_after(view, deploy)?;
    let all = members(&after).remove(stack).unwrap_or_default();
    if !checkpoint::is_called_for(view, deploy) {
        if all.iter().any(|service| is_migration(&after, service)) {
            return Ok(None);
        }
        let why =
            "it has no migration, which is a service that another one waits for with service_completed_successfully";
        return Err(cannot(why.to_owned()).into());
    }

    let services: Vec<Service> = needed(&after, &all).into_iter().map(|service| for_trial(&after, service)).collect();
    let services: Vec<&Service> = services.iter().collect();
    let is_unchanged = |new: &&&Service| view.service(new.id).is_some_and(|old| old.spec_version == new.spec_version);
    // Not all that can complete: a database without `restart` could, and the migration needs it.
    let skipped = services.iter().filter(|service| has_completed(&after, service)).filter(is_unchanged);
    let skipped: Vec<String> = skipped.map(|service| service.spec.name.clone()).collect();
    // The services that are left out still decide what is data. A task would put its project files into a shared volume.
    let mounts = all.iter().flat_map(|service| service.task_spec().container.mounts).filter(|mount| !mount.read_only);
    let restored: BTreeSet<String> = mounts.filter_map(|mount| mount.source.volume_name().map(str::to_owned)).collect();
    let original = Original {
        view: &after,
        name: stack,
        revision: None,
        services: &services,
        restored: &restored,
        skipped: &skipped,
    };

    let mut deployment = Deployment::begin(view, copy, None, now)?;
    deployment.expire_after(Some(LEASE))?;
    deployment.take_data_from(stack, true)?;
    let mut notices = Vec::new();
    let mut txns = deployment.copy(&original, Outbound::Blocked, &mut notices, id)?.txns;
    for change in txns.iter_mut().flat_map(|txn| &mut txn.changes) {
        if let Change::Create(Object::Service(new)) = change
            && let Some(old) = services.iter().find(|old| copied_name(stack, copy, &old.spec.name) == new.spec.name)
        {
            Arc::make_mut(new).token_images.clone_from(&old.token_images);
        }
    }
    services.iter().try_for_each(|service| check_has_no_host_path(&after, service)).map_err(cannot)?;
    let mut fill = fill::plan(view, stack, copy, &txns)?;
    services.iter().try_for_each(|service| check_is_copied(view, service, &fill)).map_err(cannot)?;
    fill.warnings.extend(notices.into_iter().map(|notice| WarningCode::Restore.with(notice)));
    Ok(Some(Trial { txns, fill }))
}

/// The migrations, the databases, and what they depend on. A migration that names nothing may use any service.
fn needed<'a>(view: &View, all: &[&'a Service]) -> Vec<&'a Service> {
    let may_use_any = all.iter().any(|service| is_migration(view, service) && service.spec.depends_on.is_empty());
    let is_root = |service: &&Service| {
        let spec = &service.spec;
        let could_be_used =
            may_use_any && spec.depends_on.is_empty() && !has_completed(view, service) && !spec.mode.is_job();
        spec.schedule.is_none() && (is_migration(view, service) || is_database(&spec.task.container) || could_be_used)
    };
    let mut found: Vec<&Service> = all.iter().copied().filter(is_root).collect();
    let mut next = 0;
    while let Some(spec) = found.get(next).copied().map(|service| &service.spec) {
        let names = spec.depends_on.iter().map(|dependency| &dependency.service).chain([&spec.task.network_of]);
        for service in names.filter_map(|name| all.iter().find(|service| service.spec.name == *name)) {
            if found.iter().all(|known| known.id != service.id) {
                found.push(service);
            }
        }
        next += 1;
    }
    found
}

/// A migration often has the image of a server, with a health check that it never passes. Its start would not be timed.
fn for_trial(view: &View, service: &Service) -> Service {
    let mut tried = service.clone();
    if is_migration(view, service) {
        let container = &mut Arc::make_mut(&mut tried.spec).task.container;
        container.health_check = Some(HealthConfig { test: vec!["NONE".to_owned()], ..HealthConfig::default() });
        container.readiness = None;
    }
    tried
}

/// A success on an empty database would prove nothing.
fn check_has_no_host_path(view: &View, service: &Service) -> Result<(), String> {
    let container = &service.spec.task.container;
    let may_have_schema = is_database(container) || is_migration(view, service);
    let mut outside = container.mounts.iter().filter(|mount| may_have_schema && !mount.read_only);
    match outside.find(|mount| spec::host_path(mount).is_some() || mount.source.has_driver_options()) {
        None => Ok(()),
        Some(mount) => Err(format!(
            "service {} writes to {}, which is not in a local volume and cannot be copied",
            service.spec.name, mount.target
        )),
    }
}

/// As [`check_has_no_host_path`], for a database's volume that a checkpoint leaves out.
fn check_is_copied(view: &View, service: &Service, fill: &Fill) -> Result<(), String> {
    let is_left_out = |(name, source): &(String, String)| {
        coverage::writes(service, source)
            && copies::with_data(view, name).next().is_some()
            && !fill.volumes.contains_key(name)
    };
    match coverage::volumes_of(view, service).into_iter().find(is_left_out) {
        Some((name, _)) if is_database(&service.spec.task.container) => {
            Err(format!("volume {name} cannot be copied, because another stack writes to it or several nodes have it"))
        }
        _ => Ok(()),
    }
}

/// Sets the time at which the cluster removes the trial `copy`.
pub fn end_at(view: &View, copy: &str, time: WallTime, now: WallTime) -> Result<Txn, Refusal> {
    let old = find_stack(view, copy)?;
    if old.expires <= Some(now) {
        return Err(Refusal::NotFound(format!("{copy} has ended, because it was not renewed in time")));
    }
    let new = Stack { expires: Some(time), outcome_only_since: Some(old.deployed_version()), ..Stack::clone(old) };
    Ok(Txn {
        wall: now,
        preconditions: vec![Precondition::Version(ObjectRef::Stack(old.id), old.meta.version)],
        changes: vec![Change::Replace(Object::Stack(Arc::new(new)))],
        ..Txn::default()
    })
}

/// The trial's migrations that run. Each has the time that it took, once it has completed.
pub fn migrations<'a>(view: &'a View, copy: &str) -> Vec<(&'a Service, Option<Duration>)> {
    let runs = |service: &&Service| is_migration(view, service) && service.one_shot.skipped.is_none();
    let timed = |service: &'a Service| {
        let completed = view.tasks_of_service(service.id).filter(|task| task.status.state == TaskState::Complete);
        // A very short run is only reported when it has ended.
        let times = completed.filter_map(|task| Some(task.ended?.since(task.up_since.or(task.ended)?)));
        (service, times.max())
    };
    members(view).remove(copy).unwrap_or_default().into_iter().filter(runs).map(timed).collect()
}
