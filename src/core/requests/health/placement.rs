//! Services of a Compose project that run, but on a node where they do not see what they would under Compose.

use super::{Problem, of_service, problem_of};
use crate::group;
use crate::model::{Advice, NodeRole, Service, Task, TaskState, advise};
use crate::store::View;
use std::sync::Arc;

fn running<'a>(view: &'a View, service: &Service) -> impl Iterator<Item = &'a Arc<Task>> {
    view.tasks_of_service(service.id).filter(|task| task.is_wanted() && task.status.state == TaskState::Running)
}

/// A task mounts a host path that another service writes to on a different node.
pub(super) fn split_directory(view: &View, service: &Service) -> Option<Problem> {
    // Of two services that both write there, one is named.
    let is_named = |other: &Service| {
        other.spec.name > service.spec.name && group::shared_path(&service.spec, &other.spec).is_some()
    };
    group::writers(view, service).filter(|(writer, _)| !is_named(writer)).find_map(|(writer, path)| {
        let apart = |other: &Arc<Task>| running(view, service).find(|task| task.node != other.node).zip(other.node);
        let (task, there) = running(view, writer).find_map(apart)?;
        let (here, there, name) = (view.node_name(task.node?), view.node_name(there), &writer.spec.name);
        let message = format!("it runs on {here}, and {name} writes to {path} on {there}");
        let remedy = format!(
            "copy what you need of that path from {here} to {there}, then give both services the constraint \
             node.hostname=={there}; if your hosts share that path, mute this problem"
        );
        Some(problem_of(view, service, "directory", task.meta.created.wall, message, remedy))
    })
}

/// A replica does not see what has been written to its volume on another node.
pub(super) fn split_volume(view: &View, service: &Service) -> Option<Problem> {
    group::replica_volumes(service).find_map(|name| {
        let is_free = |task: &&Arc<Task>| crate::volume::claims(view, task).iter().all(|claim| claim.name != name);
        let copies = crate::copies::with_data(view, name).filter(|(_, copy)| copy.stamp.handover.is_none());
        let mut nodes = copies.map(|(node, _)| node).chain(running(view, service).find_map(|task| task.node));
        let apart = |node| running(view, service).filter(is_free).find(|task| task.node != Some(node)).zip(Some(node));
        let (task, there) = nodes.find_map(apart)?;
        let (here, there) = (view.node_name(task.node?), view.node_name(there));
        let message = format!("a replica on {here} does not see what is written to volume {name} on {there}");
        let remedy = format!(
            "copy what you need of that volume from {here} to {there}, then give the service the constraint \
             node.hostname=={there}; if each node may have its own copy, give the volume x-placement: any"
        );
        let is_meant = !service.spec.task.placement.constraints.is_empty()
            && running(view, service).all(|other| other.node == task.node);
        (!is_meant).then(|| problem_of(view, service, "directory", task.meta.created.wall, message, remedy))
    })
}

/// A task has a worker's Docker socket, and a service of its project runs elsewhere. A constraint says that this is meant.
pub(super) fn socket_on_worker(view: &View, service: &Service) -> Option<Problem> {
    if !group::needs_manager(&service.spec) || !service.spec.task.placement.constraints.is_empty() {
        return None;
    }
    running(view, service).find_map(|task| {
        let node = view.node(task.node?).filter(|node| node.spec.role == NodeRole::Worker)?.display_name();
        let unseen = group::project(view, service).find(|other| running(view, other).any(|it| it.node != task.node))?;
        let message = format!("it runs on the worker {node}, whose Docker socket does not show {}", unseen.spec.name);
        let remedy = advise!(
            "move its volumes to a manager if it has any, and run {}",
            Advice::service_restart(&service.spec.name)
        );
        Some(of_service(view, service, "socket", task.meta.created.wall, message, remedy))
    })
}

/// The sidecar's data keeps it from scaling with its main service.
pub(super) fn single_sidecar(view: &View, service: &Service) -> Option<Problem> {
    let main = view
        .intended_main(service)
        .filter(|_| view.main_of(service).is_none() && service.spec.task.at_most_one.is_none())?;
    let (name, replicas) = (&main.spec.name, main.wanted_replicas().filter(|replicas| *replicas > 1)?);
    let message = format!("it runs beside only 1 of the {replicas} tasks of {name}, because it writes data of its own");
    let remedy = format!("give it {replicas} replicas if they can share that data, or give {name} one replica");
    Some(problem_of(view, service, "sidecar", main.spec_written.wall, message, remedy))
}

/// A task runs on a node that lacked one of its host paths. A constraint says that this is meant.
pub(super) fn missing_path(view: &View, service: &Service) -> Option<Problem> {
    let nodes = service.spec.task.placement.constraints.is_empty().then(|| group::path_nodes(service))?;
    let there = view.node_name(*nodes.first()?);
    let task = running(view, service).find(|task| task.node.is_some_and(|node| !nodes.contains(&node)))?;
    let here = view.node_name(task.node?);
    let message = format!("it runs on {here}, but a path that it mounts was found on {there}");
    let remedy = format!("copy that path to {here}, then give the service the constraint node.hostname=={here}");
    Some(problem_of(view, service, "directory", task.meta.created.wall, message, remedy))
}

/// `volumes_from` cannot take a volume that only the other service's image declares. A backup would then be empty.
pub(super) fn unshared_volume(view: &View, service: &Service) -> Option<Problem> {
    let mut sources = service.spec.compose.as_ref()?.volumes_from.iter().filter_map(|name| view.service_by_name(name));
    let is_missing = |path: &&String| service.spec.task.container.mounts.iter().all(|mount| mount.target != **path);
    let (name, path) = sources.find_map(|it| Some((&it.spec.name, it.image_volumes.iter().find(is_missing)?)))?;
    let volume = crate::model::kept_volume_name(name, path)?.replace("{{.Task.Slot}}", "1");
    let message = format!("volumes_from does not give it {path}, which only the image of {name} declares");
    let remedy = format!("declare {volume} as an external volume, and mount it at {path} in this service");
    Some(problem_of(view, service, "volumes_from", service.spec_written.wall, message, remedy))
}
