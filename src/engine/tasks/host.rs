//! What a task's container has of this host, in the runtime's words.

use super::{EngineError, line};
use runtime::cdi::{DIRECTORIES, Descriptions};
use runtime::cgroup::Hierarchy;
use runtime::spec::{BlockRate, ContainerSpec, Device, HostNamespaces, RateOf, Resources, Seccomp};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;
use swarm_core::model::{
    self, ContainerLimits, IpcMode, KernelLimits, Namespace, ResourceRequirements, StandaloneSpec, Task,
};
use swarm_core::standalone::devices;

/// The limits of the task.
pub(crate) fn limits(wanted: &ResourceRequirements) -> Resources {
    let amount = |value: i64| u64::try_from(value).unwrap_or(0);
    Resources {
        nano_cpus: amount(wanted.limit_nano_cpus),
        cpu_shares: wanted.cpu_shares,
        memory: amount(wanted.limit_memory_bytes),
        // The runtime counts memory and swap together, as the API does for a container.
        memory_swap: match wanted.swap_bytes {
            None => 0,
            Some(-1) => -1,
            Some(swap) => wanted.limit_memory_bytes.saturating_add(swap),
        },
        memory_reservation: amount(wanted.reservations.memory_bytes),
        swappiness: wanted.swappiness,
        pids_limit: wanted.limit_pids,
        cpuset_cpus: wanted.cpuset_cpus.clone(),
        cpuset_mems: wanted.cpuset_mems.clone(),
        ..Resources::default()
    }
}

/// The limits of a container that belongs to no task.
pub(crate) fn all_limits(wanted: &ContainerLimits) -> Result<Resources, EngineError> {
    let KernelLimits { cpu_quota_us, cpu_period_us, block_weight, block_rates } = &wanted.kernel;
    Ok(Resources {
        cpu_quota_us: *cpu_quota_us,
        cpu_period_us: *cpu_period_us,
        block_weight: *block_weight,
        block_rates: block_rates.iter().map(block_rate).collect::<Result<_, _>>()?,
        ..limits(&wanted.resources)
    })
}

/// The kernel knows disks by number.
fn block_rate(rate: &model::BlockRate) -> Result<BlockRate, EngineError> {
    let disk = std::fs::metadata(&rate.path).ok().filter(|data| data.file_type().is_block_device());
    let number = disk.ok_or_else(|| EngineError(format!("{} is not a block device on this host", rate.path)))?.rdev();
    let of = match rate.of {
        model::RateOf::ReadBytes => RateOf::ReadBytes,
        model::RateOf::WriteBytes => RateOf::WriteBytes,
        model::RateOf::Reads => RateOf::Reads,
        model::RateOf::Writes => RateOf::Writes,
    };
    Ok(BlockRate { major: libc::major(number), minor: libc::minor(number), of, per_second: rate.per_second })
}

/// Devices, namespaces and confinement.
pub(super) fn give(task: &Task, spec: &mut ContainerSpec) {
    let container = &task.spec.container;
    spec.domainname.clone_from(&container.domainname);
    spec.no_new_privileges = container.no_new_privileges;
    spec.seccomp = match container.seccomp {
        model::Seccomp::Default => Seccomp::Default,
        model::Seccomp::Unconfined => Seccomp::Unconfined,
    };
    spec.seccomp_profile.clone_from(&container.seccomp_profile);
    runtime::apparmor::choose(&container.apparmor_profile, container.privileged).clone_into(&mut spec.apparmor_profile);
    if spec.resources.memory > 0 && Hierarchy::known().is_ok_and(|hierarchy| !hierarchy.has_memory_controller()) {
        tracing::warn!(
            task = %task.id,
            "ignoring the memory limit: the host has no memory controller; add cgroup_enable=memory to the kernel \
             command line"
        );
    }
    let access = &container.host;
    spec.devices = access.devices.iter().filter(|device| !device.is_described()).map(device).collect();
    spec.device_rules.clone_from(&access.device_rules);
    spec.namespaces_of_host = HostNamespaces {
        pid: access.pid == Namespace::Host,
        ipc: access.ipc == IpcMode::Host,
        uts: access.uts == Namespace::Host,
        cgroup: access.cgroup.map(|of| of == Namespace::Host),
    };
    spec.no_shm = access.ipc == IpcMode::None;
    spec.writable_cgroups = access.writable_cgroups.then_some(true);
    if access.unmasked {
        (spec.masked_paths, spec.readonly_paths) = (Some(Vec::new()), Some(Vec::new()));
    }
}

/// Devices that their vendors describe on this host, with all that belongs to them. After the container's own mounts.
pub(super) fn give_described(task: &Task, spec: &mut ContainerSpec) -> Result<(), EngineError> {
    let mut names = Vec::new();
    for device in task.spec.container.host.devices.iter().filter(|device| device.is_described()) {
        match device.path.contains('=') {
            true => names.push(device.path.clone()),
            false => names.extend(assigned(task, &device.path)?),
        }
    }
    if names.is_empty() {
        return Ok(());
    }
    let descriptions = Descriptions::read(&DIRECTORIES.map(Path::new));
    descriptions.give(&names, spec).map_err(|error| line(&error))
}

/// As `give_described`, for a container that belongs to no task: nobody gives it units of a resource.
pub(crate) fn give_asked(wanted: &StandaloneSpec, spec: &mut ContainerSpec) -> Result<(), EngineError> {
    let devices = wanted.container.host.devices.iter().filter(|device| device.is_described());
    let mut names: Vec<String> = devices.map(|device| device.path.clone()).collect();
    if names.is_empty() && wanted.device_requests.is_empty() {
        return Ok(());
    }
    let descriptions = Descriptions::read(&DIRECTORIES.map(Path::new));
    let known = descriptions.names();
    for request in &wanted.device_requests {
        names.extend(devices::choose(request, &known).map_err(EngineError)?);
    }
    descriptions.give(&names, spec).map_err(|error| line(&error))
}

/// The units of a generic resource that the task was given, as devices of this kind (`nvidia.com/gpu`).
fn assigned(task: &Task, kind: &str) -> Result<Vec<String>, EngineError> {
    let units = task.assigned_resources.get(model::GPU_RESOURCE).map(|units| &units.names[..]).unwrap_or_default();
    if units.is_empty() {
        return Err(EngineError(format!(
            "this node advertises no named GPUs: start its daemon with --node-generic-resource {}=NAME, where \
             {kind}=NAME is a CDI device defined in {}",
            model::GPU_RESOURCE,
            DIRECTORIES.join(" or ")
        )));
    }
    Ok(units.iter().map(|name| format!("{kind}={name}")).collect())
}

fn device(device: &model::Device) -> Device {
    let target = if device.target.is_empty() { &device.path } else { &device.target };
    Device {
        host_path: device.path.as_str().into(),
        container_path: target.as_str().into(),
        permissions: device.permissions.clone(),
        ..Device::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use swarm_core::model::{Device as Asked, ResourceNames, TaskSpec};
    use swarm_core::{ServiceId, TaskId};

    #[test]
    fn the_units_a_task_was_given_are_the_devices_it_gets_and_a_node_without_names_says_what_to_do() {
        let mut asked = TaskSpec::default();
        asked.container.host.devices = vec![Asked { path: "nvidia.com/gpu".into(), ..Asked::default() }];
        let mut task = Task::new(TaskId(1), ServiceId(1), 1, Arc::new(asked));
        let refused = give_described(&task, &mut ContainerSpec::default()).expect_err("no names").0;
        assert!(refused.contains("--node-generic-resource gpu=NAME"), "{refused}");
        let names = vec!["GPU-1".to_owned(), "GPU-2".to_owned()];
        task.assigned_resources.insert("gpu".to_owned(), ResourceNames { names });
        assert_eq!(assigned(&task, "nvidia.com/gpu").unwrap(), ["nvidia.com/gpu=GPU-1", "nvidia.com/gpu=GPU-2"]);
    }
}
