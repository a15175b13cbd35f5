//! Rejects services that cannot exist beside others because of their volumes.

use super::Refusal;
use crate::model::*;
use crate::spec;
use crate::store::View;
use crate::store::images::Parts;
use std::sync::Arc;

/// Rejects a service that takes over the volume of one that has left the stack's files and still runs. `left` are the
/// stack's services that the deploy does not name.
pub fn check_rename(new: &ServiceSpec, left: &[Arc<Service>]) -> Result<(), Refusal> {
    let image = |spec: &ServiceSpec| Parts::of(&spec.task.container.image).repository.to_owned();
    for old in left.iter().map(|old| &*old.spec).filter(|old| is_server(old) && image(old) == image(new)) {
        if let Some(data) = stores(new).find(|data| is_server(new) && stores(old).any(|other| other == *data)) {
            return Err(Refusal::NotNow(format!(
                "service {} is no longer in the stack's files but still writes to {data}, and two writers can corrupt \
                 its data; if the service was renamed, deploy with --prune",
                old.name
            )));
        }
    }
    Ok(())
}

/// Rejects a plugin's volume that a service has with another driver or other options. A node could only refuse it, after
/// the old task has stopped.
pub fn check_plugin_volumes(view: &View, new: &ServiceSpec) -> Result<(), Refusal> {
    for mount in new.task.container.mounts.iter().filter(|mount| mount.plugin().is_some()) {
        let MountSource::Volume { name, driver_options: options, .. } = &mount.source else { continue };
        let differs = |other: &Mount| {
            matches!(&other.source, MountSource::Volume { name: same, driver_options, .. } if same == name
                && (other.plugin() != mount.plugin() || !options.is_empty() && !driver_options.is_empty() && options != driver_options))
        };
        let mut services = view.services().filter(|service| !service.removing);
        if let Some(user) = services.find(|service| service.spec.task.container.mounts.iter().any(differs)) {
            return Err(Refusal::NotNow(format!(
                "service {} has volume {name} with another driver or other options, which cannot be changed; give the new \
                 volume another name",
                user.spec.name
            )));
        }
    }
    Ok(())
}

/// The named volumes and host directories that the service writes to, and that another service could name as well.
fn stores(spec: &ServiceSpec) -> impl Iterator<Item = String> {
    let is_private = |name: &str| [".Service.", ".Task.ID", ".Task.Name"].iter().any(|field| name.contains(field));
    spec.task.container.mounts.iter().filter(|mount| !mount.read_only).filter_map(move |mount| match &mount.source {
        MountSource::Volume { name, .. } => (!name.is_empty() && !is_private(name)).then(|| format!("volume {name}")),
        MountSource::Bind { path, .. } => (!is_docker_socket(path) && !is_node_socket(path)).then(|| path.clone()),
        MountSource::Tmpfs { .. } => None,
    })
}

/// Whether the service has tasks that keep running.
pub fn is_server(spec: &ServiceSpec) -> bool {
    !spec.mode.is_job() && spec::most_tasks(spec) > 0
}
