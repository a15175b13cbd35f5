//! The settings that `swarm deploy` adds, so that services keep their data and update without losing requests.

use crate::{Stack, StackService, VolumeBackup};
use std::collections::BTreeSet;
use std::sync::Arc;
use swarm_model::database::{Recipe, is_database};
use swarm_model::model::*;
use swarm_model::spec::writes_host_directory;
use swarm_model::warning::{Warning, WarningCode};

/// Applies the defaults, and attaches the backups and standbys. Returns the warnings.
pub fn complete(stack: &mut Stack) -> Result<Vec<Warning>, String> {
    apply(stack);
    let mut warnings = attach_backups(stack)?;
    if let Some(backup) = stack.project_backup.take() {
        backup.attach(&mut stack.services, true);
    }
    let of_standbys = std::mem::take(&mut stack.standbys).attach(&mut stack.services);
    let of_standbys = of_standbys.map_err(|why| format!("x-standby: {why}"))?;
    warnings.extend(of_standbys.into_iter().map(|warning| warning.about("x-standby")));
    Ok(warnings)
}

/// Called when the mounts from the project are settled.
pub fn apply(stack: &mut Stack) {
    for network in &mut stack.networks {
        network.labels.insert("com.docker.compose.project".to_owned(), stack.name.clone());
    }
    record_own_aliases(stack);
    let dependencies = stack.services.iter().flat_map(|service| &service.spec.depends_on);
    let awaited = dependencies.filter(|dependency| dependency.condition == DependencyCondition::Completed);
    let awaited: BTreeSet<String> = awaited.map(|dependency| dependency.service.clone()).collect();
    for service in &mut stack.services {
        let spec = &mut service.spec;
        let implied = implied_role(spec, &awaited);
        if let Some(compose) = spec.compose.as_mut().filter(|it| it.role == ServiceRole::Undeclared) {
            Arc::make_mut(compose).role = implied;
        }
        match spec.role().filter(|_| !service.has_restart_condition) {
            Some(ServiceRole::Server) => spec.task.restart.condition = RestartCondition::Any,
            Some(ServiceRole::OneShot) => spec.task.restart.condition = RestartCondition::None,
            Some(ServiceRole::Undeclared) if !is_database(&spec.task.container) => {
                spec.compose.iter_mut().for_each(|compose| Arc::make_mut(compose).may_be_script = true);
            }
            Some(ServiceRole::Undeclared) | None => {}
        }
        // A migration that uses the database's image must not be bound to a node by that image's `VOLUME`.
        spec.task.container.keep_data = !spec.mode.is_job() && !awaited.contains(&spec.name);
        for mount in &mut spec.task.container.mounts {
            if let MountSource::Volume { name, labels, .. } = &mut mount.source
                && name.is_empty()
                && !labels.contains_key(LABEL_SCRATCH)
                && spec.schedule.is_none()
                && let Some(kept) = kept_volume_name(&spec.name, &mount.target)
            {
                *name = kept;
                labels.insert(LABEL_NAMESPACE.to_owned(), stack.name.clone());
            }
        }
        if let Some(route) = spec.endpoint.routes.first() {
            spec.task.container.readiness.get_or_insert(Probe::of(ProbeAction::Tcp { port: route.port }));
        }
        // Some databases block a host that connects without logging in, and their images have their own checks.
        let awaits_port = spec.endpoint.ports.iter().any(|port| port.protocol == Protocol::Tcp)
            && spec.task.network_of.is_empty()
            && !spec.mode.is_job()
            && !is_database(&spec.task.container);
        if let Some(compose) = spec.compose.as_mut().map(Arc::make_mut) {
            compose.rolls_back = !service.has_failure_action;
            compose.awaits_port = awaits_port;
            compose.follows_recipe = Recipe::of(&spec.task.container).is_some();
        }
        let is_public = awaits_port || !spec.endpoint.routes.is_empty();
        if is_public && !service.has_update_order && can_run_twice(service) {
            service.spec.update.get_or_insert_default().order = UpdateOrder::StartFirst;
            if let Some(rollback) = service.spec.rollback.as_mut().filter(|_| !service.has_rollback_order) {
                rollback.order = UpdateOrder::StartFirst;
            }
        }
    }
}

/// An alias that several containers share is left to DNS, because they may find each other by it.
fn record_own_aliases(stack: &mut Stack) {
    let aliases = |service: &StackService| service.networks.iter().flat_map(|it| it.aliases.clone()).collect();
    let all: Vec<BTreeSet<String>> = stack.services.iter().map(aliases).collect();
    for (StackService { spec, networks, .. }, own) in stack.services.iter_mut().zip(&all) {
        let is_single = swarm_model::spec::is_singleton(spec);
        let Some(compose) = spec.compose.as_mut().filter(|_| is_single) else { continue };
        let is_own = |alias: &&String| {
            ![&compose.name, &compose.container_name].contains(alias)
                && alias.bytes().all(|byte| byte.is_ascii_graphic())
                && networks.iter().all(|network| network.aliases.contains(alias))
                && all.iter().filter(|others| others.contains(*alias)).count() == 1
        };
        let own = own.iter().filter(is_own).take(ComposeService::LIST_MAX).cloned().collect();
        Arc::make_mut(compose).own_aliases = own;
    }
}

/// Other services wait for `awaited` to complete. A health check does not make a server: scripts inherit one through an
/// anchor or the image, or use one to say that their files are ready.
fn implied_role(spec: &ServiceSpec, awaited: &BTreeSet<String>) -> ServiceRole {
    let is_public = !spec.endpoint.ports.is_empty() || !spec.endpoint.routes.is_empty();
    if spec.can_complete() && (spec.mode.is_job() || awaited.contains(&spec.name)) {
        ServiceRole::OneShot
    } else if !spec.can_complete() || is_public {
        ServiceRole::Server
    } else if spec.deadline.is_some() {
        ServiceRole::OneShot
    } else {
        ServiceRole::Undeclared
    }
}

/// Whether a slot's old and new task can run at the same time.
fn can_run_twice(StackService { spec, networks, .. }: &StackService) -> bool {
    let container = &spec.task.container;
    let is_data = |mount: &Mount| {
        matches!(mount.source, MountSource::Volume { .. })
            && !mount.read_only
            && container.files_at(&mount.target).is_none()
    };
    !spec.mode.is_job()
        && !container.mounts.iter().any(is_data)
        && !writes_host_directory(container)
        && spec.endpoint.ports.iter().all(|port| port.mode != PublishMode::Host)
        && networks.iter().all(|network| network.address.is_none() && network.address6.is_none())
        && spec.task.at_most_one.is_none()
        && spec.task.placement.max_replicas_per_node == 0
        && spec.task.resources.reservations.generic.is_empty()
}

/// Attaches the `x-backup` of the volumes that have only now got their names. `SLOT` in a name stands for every slot.
/// Returns the warnings.
pub fn attach_backups(stack: &mut Stack) -> Result<Vec<Warning>, String> {
    let mut warnings = Vec::new();
    for mut backup in std::mem::take(&mut stack.unattached_backups) {
        backup.policy.volume = backup.policy.volume.replace(".SLOT-", ".{{.Task.Slot}}-");
        let failed = |why: String| format!("{}: x-backup: {why}", backup.place);
        if !backup.attach(&mut stack.services).map_err(failed)? {
            warnings.push(WarningCode::Unprotected.with(VolumeBackup::NOT_MOUNTED).about(&backup.place));
        }
    }
    Ok(warnings)
}
