//! The local named volumes that a task mounts: those whose data is in a directory of one node.

use crate::VolumeId;
use crate::model::*;
use crate::template::task::{fill_volume_name, is_template};
use std::collections::BTreeMap;

/// A local named volume of one task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalVolume<'a> {
    pub id: VolumeId,
    /// With its template filled in.
    pub name: String,
    /// The name as the spec has it.
    pub source: &'a str,
    /// Each slot has a volume of its own.
    pub per_slot: bool,
}

/// The name in the spec. A volume with a plugin or driver options is a mount of something else, such as NFS or tmpfs.
fn source(mount: &Mount) -> Option<&str> {
    match &mount.source {
        _ if mount.plugin().is_some() => None,
        MountSource::Volume { name, driver_options, .. } if !name.is_empty() && driver_options.is_empty() => Some(name),
        MountSource::Volume { .. } | MountSource::Bind { .. } | MountSource::Tmpfs { .. } => None,
    }
}

/// Those whose name is the same on every node and for every task of the slot.
pub fn local_volumes<'a>(task: &'a Task) -> Vec<LocalVolume<'a>> {
    let volume = |source: &'a str| {
        let (name, per_slot) = match is_template(source) {
            // The slot of a global task is its node.
            true if task.slot == 0 && fill_volume_name(source, task, 1) != fill_volume_name(source, task, 2) => None?,
            true => {
                let name = fill_volume_name(source, task, task.slot)?;
                let per_slot = fill_volume_name(source, task, task.slot.wrapping_add(1)).as_ref() != Some(&name);
                (name, per_slot)
            }
            false => (source.to_owned(), false),
        };
        Some(LocalVolume { id: VolumeId::of(&name), name, source, per_slot })
    };
    task.spec.container.mounts.iter().filter_map(source).filter_map(volume).collect()
}

/// The volumes whose stamp a task's start may change, by name: the recorded ones with the copy that the task expects,
/// and the others that it can write to.
pub fn stamped_volumes(task: &Task) -> BTreeMap<String, Option<CurrentCopy>> {
    let is_writable = |one: &LocalVolume<'_>| {
        task.spec.container.mounts.iter().any(|mount| !mount.read_only && source(mount) == Some(one.source))
    };
    let writable = local_volumes(task).into_iter().filter(is_writable).map(|one| (one.name, None));
    writable.chain(task.volumes.iter().map(|(name, current)| (name.clone(), Some(current.clone())))).collect()
}

/// The names in the spec, templates included, of the local named volumes whose mounts do not opt out of placement.
pub fn placed_sources(container: &ContainerSpec) -> impl Iterator<Item = &str> {
    container.mounts.iter().filter(|mount| !opts_out(mount)).filter_map(source)
}

/// Those of the [`placed_sources`] that the container can write to.
pub fn written_sources(container: &ContainerSpec) -> impl Iterator<Item = &str> {
    container.mounts.iter().filter(|mount| !mount.read_only && !opts_out(mount)).filter_map(source)
}

/// The ids of those [`placed_sources`] that are not templates.
pub fn volume_ids(container: &ContainerSpec) -> impl Iterator<Item = VolumeId> {
    placed_sources(container).filter(|name| !is_template(name)).map(VolumeId::of)
}

/// Whether the container's mount of this name in the spec opts out of placement; `None` if it has no such mount.
pub fn is_opted_out(container: &ContainerSpec, name: &str) -> Option<bool> {
    container.mounts.iter().find(|mount| source(mount) == Some(name)).map(opts_out)
}

/// Whether the service has exactly one task at a time, by design.
pub fn is_singleton(spec: &ServiceSpec) -> bool {
    most_tasks(spec) == 1
}

/// Whether it is a project's service that does not ask to be spread.
pub fn stays_together(spec: &ServiceSpec) -> bool {
    let placement = &spec.task.placement;
    let has_host_port = spec.endpoint.ports.iter().any(|port| port.mode == PublishMode::Host);
    let is_spread =
        !is_singleton(spec) && (has_host_port || placement.max_replicas_per_node > 0 || !placement.spread.is_empty());
    spec.compose.is_some() && !spec.mode.is_global() && !is_spread
}

/// How many tasks the service may have at once.
pub fn most_tasks(spec: &ServiceSpec) -> u64 {
    match spec.mode {
        ServiceMode::Replicated { replicas } => spec.autoscale.as_ref().map_or(replicas, |scale| scale.max),
        ServiceMode::ReplicatedJob { total_completions, .. } => total_completions,
        ServiceMode::Global | ServiceMode::GlobalJob => u64::MAX,
    }
}

/// Whether the container writes to a directory of its host: through a bind mount, or a volume with the option `bind`.
pub fn writes_host_directory(container: &ContainerSpec) -> bool {
    container.mounts.iter().filter(|mount| !mount.read_only && !opts_out(mount)).any(|mount| match &mount.source {
        MountSource::Bind { path, .. } => !is_docker_socket(path) && !is_node_socket(path),
        MountSource::Volume { driver_options, .. } => is_bind(driver_options),
        MountSource::Tmpfs { .. } => false,
    })
}

/// The path of the host at which the mount may have an application's data.
pub fn host_path(mount: &Mount) -> Option<String> {
    // Many services mount these, often without `:ro`, and every host has its own.
    const SYSTEM: [&str; 5] = ["/etc/localtime", "/etc/timezone", "/dev", "/proc", "/sys"];
    let path = match &mount.source {
        MountSource::Bind { path, .. } => clean_path(path),
        MountSource::Volume { driver_options, .. } if is_bind(driver_options) => {
            clean_path(driver_options.get("device")?)
        }
        MountSource::Volume { .. } | MountSource::Tmpfs { .. } => return None,
    };
    let is_system = path == "/" || SYSTEM.iter().any(|system| std::path::Path::new(&path).starts_with(system));
    (!is_system && !is_docker_socket(&path) && !is_node_socket(&path)).then_some(path)
}

/// Directories of the host itself, which agents and desktop programs of several projects mount.
const HOST_DIRECTORIES: [&str; 12] = [
    "/lib/modules",
    "/run",
    "/run/dbus",
    "/run/udev",
    "/tmp",
    "/tmp/.X11-unix",
    "/var/lib/docker",
    "/var/lib/docker/containers",
    "/var/lib/docker/volumes",
    "/var/log",
    "/var/run",
    "/var/run/dbus",
];

/// Whether the path belongs to the host or to one of its daemons, and so holds no project's data.
pub fn belongs_to_host(path: &str) -> bool {
    HOST_DIRECTORIES.contains(&path) || path.ends_with(".sock")
}

/// The mounts that have a [`host_path`] and do not opt out of placement.
pub fn host_paths(container: &ContainerSpec) -> impl Iterator<Item = (&Mount, String)> {
    let all = container.mounts.iter().filter(|mount| !opts_out(mount)).filter_map(|it| Some((it, host_path(it)?)));
    // A path that names only its node is the same for all tasks there.
    all.filter(|(_, path)| !is_template(path) || !path.contains(".Task.") && !path.contains(".Service."))
}

fn is_bind(driver_options: &BTreeMap<String, String>) -> bool {
    driver_options.get("o").is_some_and(|options| options.split(',').any(|one| matches!(one, "bind" | "rbind")))
}

fn opts_out(mount: &Mount) -> bool {
    match &mount.source {
        MountSource::Volume { labels, .. } => labels.get(LABEL_PLACEMENT).is_some_and(|value| value == PLACEMENT_ANY),
        MountSource::Bind { .. } | MountSource::Tmpfs { .. } => false,
    }
}
