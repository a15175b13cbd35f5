//! Ports a service publishes.

use super::{Refusal, invalid};
use crate::model::*;

/// Ports that every node of a cluster listens at, unless told otherwise: the managers, gossip, and the overlay. A
/// service published there could never be reached.
const OWN_UDP_PORTS: [u16; 3] = [2377, 7946, 4789];

pub(super) fn endpoint(endpoint: &EndpointSpec) -> Result<(), Refusal> {
    for (index, port) in endpoint.ports.iter().enumerate() {
        let place = format!("EndpointSpec.Ports[{index}]");
        if port.target_port == 0 {
            return invalid(format!("{place}.TargetPort: must be 1 to 65535"));
        }
        if endpoint.mode == EndpointMode::Dnsrr && port.mode == PublishMode::Ingress {
            return invalid(format!(
                "{place}.PublishMode: port published with ingress mode can't be used with dnsrr mode"
            ));
        }
        if port.protocol == Protocol::Udp && OWN_UDP_PORTS.contains(&port.published_port) {
            return invalid(format!(
                "{place}.PublishedPort: port {}/udp is used by the cluster itself on every node",
                port.published_port
            ));
        }
        if port.proxy_protocol && port.protocol != Protocol::Tcp {
            return invalid(format!(
                "{place}.ProxyProtocol: requires tcp; with {} the task already sees the client's address",
                port.protocol
            ));
        }
        if port.proxy_protocol && port.mode == PublishMode::Ingress && endpoint.balance == Balance::SourceHash {
            return invalid(format!(
                "{place}.ProxyProtocol: cannot be combined with source-hash balancing, because proxied connections \
                 have a node's source address; remove one of the two"
            ));
        }
        if endpoint.ports[..index].iter().any(|earlier| earlier.meets(port)) {
            return invalid(format!(
                "{place}.PublishedPort: duplicate published ports provided: {}/{}",
                port.published_port, port.protocol
            ));
        }
    }
    if endpoint.mode == EndpointMode::Dnsrr && endpoint.balance != Balance::RoundRobin {
        return invalid("Swarm.Balance: requires endpoint mode vip; with dnsrr, clients choose the task");
    }
    super::policy::policy(endpoint.policy.as_ref(), true)
}
