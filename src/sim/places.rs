//! Where a task may be and whether there is room, judged by the words of its spec and by what runs: the scheduler and its
//! books are not asked.

use std::net::IpAddr;
use std::sync::Arc;
use swarm_core::constraint::Constraint;
use swarm_core::model::*;
use swarm_core::store::View;

/// Whether the node is one that the task may be on.
pub fn may_have(node: &Node, task: &Task) -> bool {
    let placement = &task.spec.placement;
    let constraints = Constraint::parse_all(&placement.constraints).unwrap_or_default();
    let platform = |p: &Platform| node.description.as_ref().is_some_and(|d| d.platform == *p);
    node.status.state == NodeState::Ready
        && node.spec.availability == Availability::Active
        && constraints.iter().all(|constraint| constraint.matches(node))
        && (placement.platforms.is_empty() || placement.platforms.iter().any(platform))
}

/// Some node could take this waiting task as it is.
pub fn has_room(view: &View, task: &Task) -> bool {
    let own = task.node;
    view.nodes().filter(|node| own.is_none_or(|own| own == node.id)).any(|node| could_take(view, node, task))
}

fn could_take(view: &View, node: &Node, task: &Task) -> bool {
    let Some(description) = &node.description else { return false };
    let there = || view.tasks_of_node(node.id).filter(|other| other.id != task.id && other.occupies_node());
    let (has, wants) = (&description.resources, &task.spec.resources.reservations);
    let sidecars = swarm_core::pod::members(view, task);
    let fits = |has: i64, amount: fn(&Resources) -> i64| {
        let held: i64 = there().map(|other| amount(other.reservations())).sum();
        let wanted = amount(wants) + sidecars.iter().map(|it| amount(&it.spec.resources.reservations)).sum::<i64>();
        wanted == 0 || held + wanted <= has
    };
    let of_kind = |(kind, amount): (&String, &i64)| {
        let named = has.named.get(kind).map(|names| names.names.len() as i64);
        let all = named.or_else(|| has.generic.get(kind).copied()).unwrap_or(0);
        let held = |other: &Arc<Task>| other.spec.resources.reservations.generic.get(kind).copied().unwrap_or(0);
        there().map(held).sum::<i64>() + amount <= all
    };
    let most = task.spec.placement.max_replicas_per_node;
    let siblings = || there().filter(|other| other.service == task.service).count() as u64;
    may_have(node, task)
        && fits(has.nano_cpus, |resources| resources.nano_cpus)
        && fits(has.memory_bytes, |resources| resources.memory_bytes)
        && wants.generic.iter().all(of_kind)
        && (most == 0 || siblings() < most)
        && !task.host_ports.iter().any(|port| there().any(|other| binds(other, port)))
}

fn binds(task: &Task, port: &PortConfig) -> bool {
    let all = |ip: Option<IpAddr>| ip.is_none_or(|ip| ip.is_unspecified());
    let meet = |one: Option<IpAddr>, other: Option<IpAddr>| one == other || all(one) || all(other);
    task.host_ports.iter().any(|bound| {
        (bound.protocol, bound.published_port) == (port.protocol, port.published_port)
            && meet(bound.host_ip, port.host_ip)
    })
}

/// Where the shared host directory was written, if nothing in the task's spec sends it elsewhere.
pub fn directory_node(view: &View, task: &Task) -> Option<swarm_core::NodeId> {
    let mounts =
        |spec: &TaskSpec, read_only| spec.container.mounts.contains(&crate::volumes::host_directory(read_only));
    let is_free = |spec: &TaskSpec| spec.placement == Placement::default() && spec.network_of.is_empty();
    let own = view.service(task.service).filter(|it| is_free(&it.spec.task) && is_free(&task.spec))?;
    let writer =
        view.services().find(|it| !it.removing && mounts(&it.spec.task, false) && it.wanted_replicas() == Some(1))?;
    let is_user = mounts(&task.spec, own.id != writer.id);
    writer.host_node.filter(|_| is_user && own.spec.endpoint.ports.iter().all(|port| port.mode != PublishMode::Host))
}
