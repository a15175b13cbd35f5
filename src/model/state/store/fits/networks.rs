//! The networks of a service: there, fit for it, and with the addresses it asks for.

use crate::ServiceId;
use crate::model::*;
use crate::spec::{Refusal, invalid};
use crate::store::{ObjectRef, View};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// `id` is the service itself.
pub(super) fn networks(view: &View, spec: &ServiceSpec, id: ServiceId) -> Result<(), Refusal> {
    let mut seen = BTreeSet::new();
    for (at, attachment) in spec.task.networks.iter().enumerate() {
        let place = format!("TaskTemplate.Networks[{at}].Target");
        let Some(network) = view.network(attachment.target).filter(|network| !network.removing) else {
            return Err(Refusal::NotFound(format!("{place}: network {} not found", attachment.target)));
        };
        let name = &network.spec.name;
        if network.spec.ingress {
            return Err(Refusal::NotNow(format!(
                "{place}: Service cannot be explicitly attached to the ingress network \"{name}\""
            )));
        }
        if !seen.insert(attachment.target) {
            return invalid(format!("{place}: network {name} is given twice"));
        }
        if spec.endpoint.policy.is_some() && network.spec.driver.is_exposed() {
            return invalid(format!(
                "Swarm.Policy: cannot be enforced on network {name}, which is not an overlay network"
            ));
        }
        let is_host = network.spec.driver == NetworkDriver::Host;
        crate::spec::userns_excludes("Swarm.Host", &spec.task.container, is_host, "the host's network")?;
        driver_options(view, spec, network, at)?;
        match network.spec.driver {
            NetworkDriver::Cni if attachment.asked().next().is_some() => {
                return invalid(format!(
                    "{place}: the plugins of network {name} choose the addresses: remove the static one"
                ));
            }
            NetworkDriver::Cni => {}
            NetworkDriver::Overlay | NetworkDriver::Macvlan | NetworkDriver::Ipvlan => {
                for address in attachment.asked() {
                    let place = format!("TaskTemplate.Networks[{at}].IPAMConfig.{}Address", Family::of(address).name());
                    own_address(view, network, address, id).or_else(|why| invalid(format!("{place}: {why}")))?;
                }
            }
            NetworkDriver::Host
            | NetworkDriver::None
            | NetworkDriver::Bridge
            | NetworkDriver::LocalMacvlan
            | NetworkDriver::LocalIpvlan => {
                if spec.task.networks.len() > 1 {
                    return invalid(format!(
                        "{place}: network {name} cannot be combined with other networks: remove it, or the others"
                    ));
                }
                without_own(network, at, attachment)?;
                ports(network.spec.driver, &spec.endpoint)?;
                sysctls(network.spec.driver, &spec.task.container)?;
            }
        }
    }
    if spec.endpoint.policy.is_some() && !spec.task.network_of.is_empty() {
        return invalid(format!(
            "Swarm.Policy: set it on {}, whose network namespace this service shares",
            spec.task.network_of
        ));
    }
    Ok(())
}

fn driver_options(view: &View, spec: &ServiceSpec, network: &Network, at: usize) -> Result<(), Refusal> {
    let options = &spec.task.networks[at].driver_options;
    if options.is_empty() {
        return Ok(());
    }
    let (place, name) = (format!("TaskTemplate.Networks[{at}].DriverOpts"), &network.spec.name);
    // Managers of level 1 reject them.
    crate::feature::require(view, "an endpoint driver option or MAC address")?;
    if !network.spec.driver.is_of_cluster() {
        return invalid(format!("{place}: a task has no interface of its own on network {name}: remove them"));
    }
    let is_single = matches!(spec.mode, ServiceMode::Replicated { replicas: 0 | 1 })
        && spec.autoscale.is_none()
        && crate::spec::start_first(spec).is_none();
    // An overlay is routed, so there equal MAC addresses never meet.
    if network.spec.driver == NetworkDriver::Macvlan && options.contains_key(MAC_OPTION) && !is_single {
        return invalid(format!(
            "{place}: two tasks would have the same MAC address on the macvlan network {name}: use one replica and \
             the update order stop-first"
        ));
    }
    Ok(())
}

/// Names and addresses are of networks between containers.
fn without_own(network: &Network, at: usize, attachment: &NetworkTarget) -> Result<(), Refusal> {
    let name = &network.spec.name;
    if let Some(alias) = attachment.aliases.first() {
        return invalid(format!(
            "TaskTemplate.Networks[{at}].Aliases: aliases are not supported on network {name}: remove {alias}"
        ));
    }
    match attachment.asked().next() {
        Some(address) => invalid(format!(
            "TaskTemplate.Networks[{at}].IPAMConfig: static addresses are not supported on network {name}: remove \
             {address}"
        )),
        None => Ok(()),
    }
}

/// On its host's network a program listens there itself. What is published in host mode is where it says it does: two
/// that listen at one port are kept on different nodes.
fn ports(driver: NetworkDriver, endpoint: &EndpointSpec) -> Result<(), Refusal> {
    for (at, port) in endpoint.ports.iter().enumerate() {
        let place = format!("EndpointSpec.Ports[{at}]");
        let target = port.target_port;
        if driver != NetworkDriver::Host {
            return invalid(format!("{place}: a service without a network cannot publish ports: remove port {target}"));
        }
        if port.mode == PublishMode::Ingress {
            return invalid(format!(
                "{place}.PublishMode: a service on the host network listens directly on port {target} of its nodes: \
                 remove the port, or use mode host, which keeps two such tasks on different nodes"
            ));
        }
        if port.proxy_protocol {
            return invalid(format!("{place}.ProxyProtocol: is not supported on the host network: remove it"));
        }
        if port.published_port != target {
            return invalid(format!(
                "{place}.PublishedPort: must equal the target port on the host network: use {target}"
            ));
        }
    }
    Ok(())
}

/// They would change the node's (as in Docker).
fn sysctls(driver: NetworkDriver, container: &ContainerSpec) -> Result<(), Refusal> {
    match container.sysctls.keys().find(|key| driver == NetworkDriver::Host && key.starts_with("net.")) {
        Some(key) => invalid(format!(
            "TaskTemplate.ContainerSpec.Sysctls: sysctl '{key}' not allowed in host network namespace: set it on the nodes"
        )),
        None => Ok(()),
    }
}

/// Why the service can't have this address to itself, in words.
fn own_address(view: &View, network: &Network, address: IpAddr, id: ServiceId) -> Result<(), String> {
    let name = &network.spec.name;
    let family = Family::of(address);
    if !network.spec.has(family) {
        return Err(format!(
            "network {name} has no {} subnet: recreate it with a subnet that contains {address}",
            family.name()
        ));
    }
    // As in Docker: one that is drawn may be another when the network is made anew.
    if network.spec.draws(family) {
        return Err(format!(
            "network {name} has an automatically allocated subnet: recreate it with an explicit subnet to use static \
             addresses"
        ));
    }
    let Some(ipam) = network.spec.ipam_of(address) else {
        let subnets: Vec<String> = network.spec.ipam.iter().map(|ipam| ipam.subnet.to_string()).collect();
        return Err(format!("{address} is not in {}, the subnet of network {name}", subnets.join(" or ")));
    };
    if ipam.given().reserved().contains(&address) {
        return Err(format!("{address} is reserved for the subnet or its gateway"));
    }
    if let Some((other, _)) = ipam.auxiliary.iter().find(|(_, addr)| **addr == address) {
        return Err(format!("{address} is reserved for {other} (AuxiliaryAddresses of network {name})"));
    }
    let asks = |other: &ServiceSpec| {
        other.task.networks.iter().any(|to| to.target == network.id && to.asked().any(|asked| asked == address))
    };
    match view.users(ObjectRef::Network(network.id)).find(|other| other.id != id && asks(&other.spec)) {
        Some(other) => Err(format!("{address} is the address of service {}", other.spec.name)),
        None => Ok(()),
    }
}
