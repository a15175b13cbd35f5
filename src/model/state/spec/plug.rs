//! Rules for runtimes, external schedulers, init containers and shared namespaces.

use super::{Refusal, invalid, is_reference, name_pattern_holds};
use crate::model::{IpcMode, Namespace, ServiceSpec, is_built_in_runtime};

const INIT_CONTAINERS_MAX: usize = 16;

/// Whether it can name a volume driver, a runtime or a scheduler.
pub fn is_plug_name(name: &str) -> bool {
    name_pattern_holds(name, b"-_.", 64)
}

pub(super) fn check(spec: &ServiceSpec) -> Result<(), Refusal> {
    let (task, container) = (&spec.task, &spec.task.container);
    let (host, scheduler) = (&container.host, &task.placement.scheduler);
    for (place, name) in [("Runtime", &container.runtime), ("Scheduler", scheduler)] {
        if !name.is_empty() && !is_plug_name(name) {
            return invalid(format!("Swarm.{place}: {name:?} is not a name: use up to 64 letters, digits, -, _ and ."));
        }
    }
    if container.pre_start.len() > INIT_CONTAINERS_MAX {
        return invalid(format!("Swarm.PreStart: at most {INIT_CONTAINERS_MAX} init containers are allowed"));
    }
    if let Some(image) = container.init_images().find(|image| !is_reference(image)) {
        return invalid(format!("Swarm.PreStart: {image:?} is not a valid image reference"));
    }
    let (is_external, is_scheduled) = (!is_built_in_runtime(&container.runtime), !scheduler.is_empty());
    let (has_init, is_sidecar) = (!container.pre_start.is_empty(), !task.network_of.is_empty());
    let conflicts = [
        (
            is_external && container.init == Some(true),
            "Runtime: only the built-in runtime provides init; put tini into the image",
        ),
        (is_external && !host.userns.is_host(), "Runtime: only the built-in runtime provides userns_mode auto"),
        (is_scheduled && spec.mode.is_global(), "Scheduler: a global service has nothing to schedule"),
        (is_scheduled && is_sidecar, "Scheduler: set it on the service whose network namespace this one joins"),
        (
            has_init && task.at_most_one.is_some(),
            "PreStart: cannot be combined with Swarm.AtMostOne, whose lease would not cover it",
        ),
        (has_init && !host.userns.is_host(), "PreStart: cannot be combined with userns_mode auto"),
        (
            (host.shares_pid || host.shares_ipc) && !is_sidecar,
            "Host: only a service that joins another's network namespace can share its PID or IPC namespace",
        ),
        (
            host.shares_pid && host.pid == Namespace::Host,
            "Host.PidMode: cannot be both the host's and another service's",
        ),
        (
            host.shares_ipc && host.ipc != IpcMode::Private,
            "Host.IpcMode: cannot be set beside another service's IPC namespace",
        ),
    ];
    conflicts.iter().find(|(holds, _)| *holds).map_or(Ok(()), |(_, why)| invalid(format!("Swarm.{why}")))
}
