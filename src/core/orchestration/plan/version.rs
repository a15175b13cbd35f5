//! Whether a task is what its service asks for now.

use crate::model::{
    ContainerSpec, Mount, NetworkTarget, Node, PortConfig, PublishMode, Service, ServiceSpec, Task, TaskSpec, TaskState,
};
use crate::store::View;

/// Ports the tasks of a service bind on their nodes.
pub(super) fn host_ports(spec: &ServiceSpec) -> Vec<PortConfig> {
    spec.endpoint.ports.iter().filter(|port| port.mode == PublishMode::Host).cloned().collect()
}

/// Whether `task` need not be replaced to be what `service` asks for. Not the restart policy, not the
/// credentials the image was pulled with, and not the placement as long as the task's node satisfies it:
/// they take effect without a new container.
pub fn is_current(view: &View, service: &Service, task: &Task) -> bool {
    if task.host_ports != host_ports(&service.spec) {
        return false;
    }
    // It would wait for a port that may have been a mistake.
    if task.wake_port.is_some_and(|port| service.spec.endpoint.routes.iter().all(|route| route.port != port)) {
        return false;
    }
    // The same, if the service has stopped publishing the ports that it waits for.
    if task.up_since.is_none() && task.is_probed_by_ports() && task.awaited_ports != service.spec.awaited_ports() {
        return false;
    }
    if lacks_ingress(view, service, task) {
        return false;
    }
    if task.spec_version == service.spec_version {
        return true;
    }
    let node = task.node.and_then(|node| view.node(node)).map(AsRef::as_ref);
    same_container(&service.spec.task, &task.spec) && placement_holds(&service.spec.task, &task.spec, node)
}

/// The service has published ports or routes and the task has no address for them to lead to.
fn lacks_ingress(view: &View, service: &Service, task: &Task) -> bool {
    let Some(ingress) = view.ingress_network().filter(|_| service.spec.endpoint.uses_ingress()) else {
        return false;
    };
    task.status.state > TaskState::New && !task.attachments.iter().any(|a| a.network == ingress.id)
}

/// All that goes into making the container is the same. Asked of every task several times while an update goes on, and
/// the answer is as a rule in what comes first.
pub(super) fn same_container(new: &TaskSpec, old: &TaskSpec) -> bool {
    let TaskSpec {
        container,
        resources,
        restart: _,
        placement: _,
        networks,
        log_driver,
        force_update,
        at_most_one,
        autonomous,
        network_of,
        one_off: _,
        standby: _,
    } = new;
    *force_update == old.force_update
        && container.image == old.container.image
        && *resources == old.resources
        && *at_most_one == old.at_most_one
        // Only the old task has the mounts of its image's volumes.
&& (new.standby_lease() == old.standby_lease() || crate::spec::written_sources(&old.container).next().is_none())
&& *autonomous == old.autonomous
        && NetworkTarget::only_adds_aliases(networks, &old.networks)
        && *network_of == old.network_of
        && *log_driver == old.log_driver
        && same_but_for_auth(container, &old.container)
}

fn same_but_for_auth(new: &ContainerSpec, old: &ContainerSpec) -> bool {
    if new.pull_auth == old.pull_auth && !old.mounts.iter().any(Mount::is_image_volume) {
        return new == old;
    }
    let mut old = ContainerSpec { pull_auth: new.pull_auth.clone(), ..old.clone() };
    old.mounts.retain(|mount| !mount.is_image_volume() || new.mounts.contains(mount));
    *new == old
}

/// A task without a node yet is placed anew when the placement changed.
fn placement_holds(new: &TaskSpec, old: &TaskSpec, node: Option<&Node>) -> bool {
    if new.placement == old.placement {
        return true;
    }
    new.placement.max_replicas_per_node == old.placement.max_replicas_per_node
        && node.is_some_and(|node| crate::constraint::fits(&new.placement, node))
}
