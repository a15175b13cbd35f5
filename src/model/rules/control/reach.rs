//! What no node could build of a container's networks and ports.
//!
//! Asked when it is written, and not again when that is applied: logs from before have such specifications.

use crate::model::*;
use crate::spec::{Refusal, invalid};
use crate::store::View;
use std::net::Ipv6Addr;

pub fn buildable(view: &View, spec: &ServiceSpec) -> Result<(), Refusal> {
    beside_overlay(view, spec)?;
    let (targets, ports) = (&spec.task.networks, &spec.endpoint.ports);
    apart(view, targets).or_else(|why| invalid(format!("TaskTemplate.Networks: {why}")))?;
    let is_macvlan = |to: &NetworkTarget| view.network(to.target).is_some_and(|one| one.spec.parent().is_some());
    let is_in_host_mode = !ports.is_empty() && ports.iter().all(|port| port.mode == PublishMode::Host);
    if is_in_host_mode && !targets.is_empty() && targets.iter().all(is_macvlan) {
        return invalid(
            "EndpointSpec.Ports: a task on a macvlan network cannot publish host-mode ports: remove them and connect \
             to the task's own address",
        );
    }
    let has_ipv6 = view.ingress_network().is_none_or(|network| network.spec.ipv6);
    for (at, port) in ports.iter().enumerate().filter(|(_, port)| port.mode == PublishMode::Ingress) {
        let Some(addr) = port.host_ip.filter(|addr| addr.is_ipv6() && !addr.is_unspecified()) else { continue };
        let place = format!("EndpointSpec.Ports[{at}].HostIP");
        if addr == Ipv6Addr::LOCALHOST && port.protocol != Protocol::Tcp {
            return invalid(format!("{place}: only tcp can be published at {addr}; use 127.0.0.1"));
        }
        if addr != Ipv6Addr::LOCALHOST && !has_ipv6 && !port.proxy_protocol {
            return invalid(format!(
                "{place}: {addr}: IPv6 is not enabled on the ingress network; recreate it with --ingress --ipv6"
            ));
        }
    }
    Ok(())
}

/// Every node listens there for the traffic of containers. It is set when the cluster is made, and never changes.
fn beside_overlay(view: &View, spec: &ServiceSpec) -> Result<(), Refusal> {
    let own = view.cluster().map_or(0, |cluster| cluster.spec.data_path_port);
    let taken = |port: &PortConfig| port.protocol == Protocol::Udp && own != 0 && port.published_port == own;
    match spec.endpoint.ports.iter().position(taken) {
        Some(index) => invalid(format!(
            "EndpointSpec.Ports[{index}].PublishedPort: port {own}/udp is used by the cluster itself on every node"
        )),
        None => Ok(()),
    }
}

/// Why one container can't be on all of these, in words.
pub fn apart(view: &View, targets: &[NetworkTarget]) -> Result<(), String> {
    let networks: Vec<_> = targets.iter().filter_map(|target| view.network(target.target)).collect();
    for (at, one) in networks.iter().enumerate() {
        for other in networks[..at].iter().filter(|other| other.id != one.id) {
            if let Some(Subnet { net, .. }) = one.subnets().find(|subnet| other.overlaps(&subnet.net)) {
                let (one, other) = (&one.spec.name, &other.spec.name);
                return Err(format!(
                    "networks {other} and {one} overlap in {net}; a container can attach to only one of them"
                ));
            }
        }
    }
    Ok(())
}
