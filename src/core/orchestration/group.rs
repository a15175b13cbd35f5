//! What the services of a Compose project take from their one host: its directories and its Docker socket.
//! [`crate::unit`] derives from that which of them need one node.

pub mod replicas;

use crate::NodeId;
use crate::model::*;
use crate::spec::{host_paths, stays_together};
use crate::store::View;
use std::path::Path;
use std::sync::Arc;

/// Whether it is placed with its project. One that asks to be spread has storage that its nodes share, or no need of it.
pub fn can_join(service: &Service) -> bool {
    !service.removing && stays_together(&service.spec)
}

/// The nodes of [`Service::path_nodes`] for the paths that it mounts now.
pub fn path_nodes(service: &Service) -> &[NodeId] {
    let is_mounted = |path: &String| host_paths(&service.spec.task.container).any(|(_, other)| other == *path);
    let applying = service.path_nodes.iter().filter(|it| can_join(service) && it.paths.iter().all(is_mounted));
    applying.max_by_key(|it| it.paths.len()).map_or(&[], |it| &it.nodes)
}

/// The services of the project that could be on one node, `service` among them. None if it could not. O(services).
pub fn project<'a>(view: &'a View, service: &'a Service) -> impl Iterator<Item = &'a Arc<Service>> {
    let all = can_join(service).then(|| view.services()).into_iter().flatten();
    all.filter(move |other| can_join(other) && stack_of(&other.spec.labels) == stack_of(&service.spec.labels))
}

/// A path of the host that `writer` writes to, and that `user` mounts in whole or in part.
pub fn shared_path(writer: &ServiceSpec, user: &ServiceSpec) -> Option<String> {
    let overlaps = |one: &str, other: &str| Path::new(one).starts_with(other) || Path::new(other).starts_with(one);
    let mut written = host_paths(&writer.task.container).filter(|(mount, _)| !mount.read_only).map(|(_, path)| path);
    written.find(|path| host_paths(&user.task.container).any(|(_, other)| overlaps(path, &other)))
}

/// The other services of the project that write to a host path which `service` mounts, each with that path.
pub fn writers<'a>(view: &'a View, service: &'a Service) -> impl Iterator<Item = (&'a Arc<Service>, String)> {
    let others = host_paths(&service.spec.task.container).next().map(|_| project(view, service)).into_iter().flatten();
    others
        .filter(|other| other.id != service.id)
        .filter_map(|other| Some((other, shared_path(&other.spec, &service.spec)?)))
}

/// The data volumes that all of its several replicas write to. Those are one directory only on one node.
pub fn replica_volumes(service: &Service) -> impl Iterator<Item = &str> {
    let container = &service.spec.task.container;
    crate::spec::shared_sources(&service.spec).filter(move |name| !service.removing && !container.has_files_in(name))
}

/// Whether it looks for its project's containers through the Docker socket. Only a manager's lists those of other nodes.
pub fn needs_manager(spec: &ServiceSpec) -> bool {
    let is_socket = |mount: &Mount| matches!(&mount.source, MountSource::Bind { path, .. } if is_docker_socket(path));
    spec.compose.is_some() && !spec.mode.is_global() && spec.task.container.mounts.iter().any(is_socket)
}

/// Whether the task has lost sight of its project because `node` was demoted, and is to follow the managers. A
/// replacement that finds no room on one stays on its worker. Clients know a host port by its node, so that stays too.
pub fn has_lost_manager(service: &Service, task: &Task, node: &Node) -> bool {
    task.placed_on_manager
        && node.spec.role == NodeRole::Worker
        && needs_manager(&service.spec)
        && service.spec.task.placement.constraints.is_empty()
        && service.spec.task.restart.condition != RestartCondition::None
        && task.host_ports.is_empty()
        && !task.on_host_network
}

/// Whether a task on the node would lose sight of its project if the node became a worker.
pub fn has_socket_user(view: &View, node: NodeId) -> bool {
    let mut wanted = view.tasks_of_node(node).filter(|task| task.is_wanted());
    wanted.any(|task| view.service(task.service).is_some_and(|service| needs_manager(&service.spec)))
}

/// Whether the change sends a service to the managers, whose socket controls the cluster.
pub fn gains_manager(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    old.compose.is_none() && needs_manager(new) && new.task.placement.constraints.is_empty()
}
