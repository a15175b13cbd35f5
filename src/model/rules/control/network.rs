//! Create and remove networks, and the networks a cluster starts with.

use super::{Refusal, txn};
use crate::model::*;
use crate::spec::{self, PREDEFINED_NETWORKS};
use crate::store::{Change, Object, ObjectRef, Precondition, Txn, View, fits};
use crate::{NetworkId, NodeId, TaskId, WallTime};
use ipnet::{IpNet, Ipv4Net};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

/// Networks and bytes of the name of a container that belongs to no service: its node gives them, and the store keeps
/// them. Names are looked up as those of hosts, which are no longer (RFC 1035, 2.3.4).
const CONTAINER_NETWORKS_MAX: usize = 32;
const CONTAINER_NAME_BYTES_MAX: usize = 255;

/// Containers that a refusal names.
const CONTAINERS_NAMED: usize = 10;

fn network(id: NetworkId, spec: NetworkSpec) -> Network {
    Network { id, meta: Meta::default(), spec, allocation: None, pending_reason: String::new(), removing: false }
}

/// The networks of a new cluster: `ingress` for published ports, `host` and `none` for services without a network of their own.
pub fn predefined_networks(ids: [NetworkId; 3]) -> [Network; 3] {
    let named = |name: &str, driver| NetworkSpec { name: name.to_owned(), driver, ..NetworkSpec::default() };
    let subnet = IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 0), 24));
    let ingress =
        NetworkSpec { ingress: true, ipam: vec![IpamSubnet::of(subnet)], ..named("ingress", NetworkDriver::Overlay) };
    let [a, b, c] = ids;
    [
        network(a, ingress),
        network(b, named("host", NetworkDriver::Host)),
        network(c, named("none", NetworkDriver::None)),
    ]
}

/// Makes an overlay network; the allocator gives it its subnet.
pub fn create_network(view: &View, spec: NetworkSpec, id: NetworkId, now: WallTime) -> Result<Txn, Refusal> {
    spec::network(&spec)?;
    if view.network_by_name(&spec.name).is_some() {
        return Err(Refusal::Exists(format!("network with name {} already exists", spec.name)));
    }
    fits::network(view, &spec, id, spec::RULES)?;
    Ok(txn(now, Vec::new(), vec![Change::Create(Object::Network(Arc::new(network(id, spec))))]))
}

/// Gives a network another policy, or none: all that can be changed of one that is there.
pub fn set_network_policy(old: &Network, policy: Option<Policy>, now: WallTime) -> Result<Txn, Refusal> {
    let new = Network { spec: NetworkSpec { policy, ..old.spec.clone() }, ..old.clone() };
    spec::network(&new.spec)?;
    let known = Precondition::Version(ObjectRef::Network(old.id), old.meta.version);
    Ok(txn(now, vec![known], vec![Change::Replace(Object::Network(Arc::new(new)))]))
}

/// Puts a container without a service on networks of the cluster; `None` when it is there already. On a network where it
/// was before it keeps its address, whatever its name and aliases are now. The allocator gives it the others.
pub fn attach_container(
    view: &View,
    (id, node): (TaskId, NodeId),
    name: &str,
    wanted: &[NetworkWish],
    now: WallTime,
) -> Result<Option<Txn>, Refusal> {
    if wanted.is_empty() || wanted.len() > CONTAINER_NETWORKS_MAX || name.len() > CONTAINER_NAME_BYTES_MAX {
        let words = format!(
            "a container must have a name of at most {CONTAINER_NAME_BYTES_MAX} bytes and 1 to \
             {CONTAINER_NETWORKS_MAX} networks"
        );
        return Err(Refusal::Invalid(words));
    }
    check_owner(view, id, node)?;
    let networks = wanted.iter().map(|wish| container_target(view, wish)).collect::<Result<Vec<_>, _>>()?;
    super::reach::apart(view, &networks).map_err(Refusal::Invalid)?;
    let old = view.attachment(id);
    if old.is_some_and(|old| (old.node, old.name.as_str(), &old.networks) == (node, name, &networks)) {
        return Ok(None);
    }
    let before = old.filter(|old| old.node == node);
    let place = |target: &NetworkTarget| {
        let place = before?.addresses.iter().find(|place| place.network == target.target)?;
        let fits = target.asked().all(|asked| place.addrs().any(|addr| addr == asked));
        fits.then(|| TaskAttachment { aliases: target.aliases.clone(), ..place.clone() })
    };
    let addresses = networks.iter().filter_map(place).collect();
    let (meta, name) = (before.map(|old| old.meta).unwrap_or_default(), name.to_owned());
    let new = Attachment { id, meta, node, name, networks, addresses, pending_reason: String::new() };
    let new = Object::Attachment(Arc::new(new));
    let changes = match (old, before) {
        (None, _) => vec![Change::Create(new)],
        // Of another node: it has gone from there.
        (Some(_), None) => vec![Change::Delete(ObjectRef::Attachment(id)), Change::Create(new)],
        (Some(_), Some(_)) => vec![Change::Replace(new)],
    };
    // What was decided on a state that has changed is decided again by whoever asks again.
    let known = old.map_or(Precondition::Absent(ObjectRef::Attachment(id)), |old| {
        Precondition::Version(ObjectRef::Attachment(id), old.meta.version)
    });
    Ok(Some(txn(now, vec![Precondition::Present(ObjectRef::Node(node)), known], changes)))
}

/// A node speaks for its own containers alone. That of a host which left and joined again is of its former self, which is
/// down or gone.
fn check_owner(view: &View, id: TaskId, node: NodeId) -> Result<(), Refusal> {
    if view.node(node).is_none() {
        return Err(Refusal::Forbidden("this node is no longer part of the swarm".to_owned()));
    }
    if view.task(id).is_some() {
        return Err(Refusal::Forbidden(format!("{id} is a service task, not a standalone container")));
    }
    let is_there = |owner: NodeId| view.node(owner).is_some_and(|node| node.status.state != NodeState::Down);
    match view.attachment(id).filter(|one| one.node != node && is_there(one.node)) {
        Some(one) => Err(Refusal::NotNow(format!("container {} belongs to another node, which is not down", one.name))),
        None => Ok(()),
    }
}

/// The network that a container without a service wishes to be on.
fn container_target(
    view: &View,
    NetworkWish { network: text, aliases, address, address6, interface: _ }: &NetworkWish,
) -> Result<NetworkTarget, Refusal> {
    let by_id = || text.parse().ok().and_then(|id| view.network(id));
    let network = view.network_by_name(text).or_else(by_id).filter(|network| !network.removing);
    let network = network.ok_or_else(|| Refusal::NotFound(format!("network {text} not found")))?;
    let name = &network.spec.name;
    if !network.spec.attachable || !network.spec.driver.is_of_cluster() {
        return Err(Refusal::Forbidden(format!(
            "Could not attach to network {name}: rpc error: code = PermissionDenied desc = network {name} not manually attachable"
        )));
    }
    let can_be = |address: &IpAddr| network.subnet_of(*address).is_some_and(|own| !own.reserved().contains(address));
    if let Some(address) = address.iter().chain(address6).find(|address| !can_be(address)) {
        return Err(Refusal::Invalid(format!(
            "invalid address {address}: it is reserved or outside the subnets of network {name}"
        )));
    }
    Ok(NetworkTarget {
        aliases: aliases.clone(),
        address: *address,
        address6: *address6,
        ..NetworkTarget::on(network.id)
    })
}

/// Takes away the containers without a service that a node no longer has on any network; `None` when there are none.
pub fn keep_containers(view: &View, node: NodeId, kept: &BTreeSet<TaskId>, now: WallTime) -> Option<Txn> {
    let changes = without_containers(view, node, kept);
    (!changes.is_empty()).then(|| txn(now, Vec::new(), changes))
}

/// What takes the containers of a node off their networks, all but those `kept`. It goes with the node that leaves.
pub fn without_containers(view: &View, node: NodeId, kept: &BTreeSet<TaskId>) -> Vec<Change> {
    let gone = view.attachments().filter(|one| one.node == node && !kept.contains(&one.id));
    gone.map(|one| Change::Delete(ObjectRef::Attachment(one.id))).collect()
}

/// Removes a network nobody uses. One that only tasks on their way out are on stays for them, unseen, and the leader
/// takes it away after the last. The store checks again when it applies it.
pub fn remove_network(view: &View, id: NetworkId, now: WallTime) -> Result<Txn, Refusal> {
    let network = view
        .network(id)
        .filter(|network| !network.removing)
        .ok_or_else(|| Refusal::NotFound(format!("network {id} not found")))?;
    let name = &network.spec.name;
    if PREDEFINED_NETWORKS.contains(&name.as_str()) {
        return Err(Refusal::Forbidden(format!("{name} is a pre-defined network and cannot be removed")));
    }
    let object = ObjectRef::Network(id);
    if let Some(service) = view.users(object).next() {
        return Err(Refusal::NotNow(format!("network {name} is in use by service {}", service.spec.name)));
    }
    let containers: Vec<_> = view.attachments_to(id).take(CONTAINERS_NAMED).collect();
    if !containers.is_empty() {
        let named = containers.iter().map(|one| format!("name:\"{}\" id:\"{}\"", one.name, one.id));
        let named = named.collect::<Vec<_>>().join(", ");
        // In Docker's words, which tools look for.
        return Err(Refusal::NotNow(format!(
            "error while removing network: network {name} has active endpoints ({named})"
        )));
    }
    if network.spec.ingress {
        let publishes = |service: &&Arc<Service>| !service.removing && service.spec.endpoint.uses_ingress();
        if let Some(service) = view.services().find(publishes) {
            let service = &service.spec.name;
            return Err(Refusal::NotNow(format!(
                "ingress network cannot be removed because service {service} depends on it"
            )));
        }
    }
    let attached = || view.tasks_on_network(id);
    let stays = |task: &&Arc<Task>| task.is_wanted() && view.service(task.service).is_some_and(|s| !s.removing);
    if let Some(task) = attached().find(stays) {
        return Err(Refusal::NotNow(format!("network {name} is in use by task {}", task.id)));
    }
    let change = if attached().next().is_none() {
        Change::Delete(object)
    } else {
        Change::Replace(Object::Network(Arc::new(Network { removing: true, ..(**network).clone() })))
    };
    Ok(txn(now, vec![Precondition::Version(object, network.meta.version)], vec![change]))
}
