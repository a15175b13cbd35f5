//! The network state of a node, as differences.

use crate::convert::{Wire, WireError, message, or_default, unless_default};
use crate::pb::dispatch as pb;
use std::collections::BTreeMap;
use swarm_model::fabric::{EarlierTarget, FabricDelta, FabricEndpoint, FabricNetwork, FabricPeer, FabricService};
use swarm_model::location::Location;
use swarm_model::{NetworkId, NodeId, ServiceId, TaskId};

message!(Location => pb::Location { is_outbound_only, local, public, zone });
message!(EarlierTarget => pb::EarlierTarget { version, present, earlier });

impl Wire for FabricDelta {
    type Pb = pb::Fabric;

    fn to_wire(&self) -> pb::Fabric {
        pb::Fabric {
            complete: self.complete,
            base: self.base,
            index: self.index,
            peers: self.peers.iter().map(peer_to_wire).collect(),
            removed_peers: ids(&self.removed_peers),
            networks: self.networks.iter().map(network_to_wire).collect(),
            removed_networks: ids(&self.removed_networks),
            services: self.services.iter().map(service_to_wire).collect(),
            removed_services: ids(&self.removed_services),
            endpoints: self.endpoints.iter().map(endpoint_to_wire).collect(),
            removed_endpoints: ids(&self.removed_endpoints),
            proxy: self.proxy.to_wire(),
        }
    }

    fn from_wire(pb: pb::Fabric) -> Result<Self, WireError> {
        Ok(FabricDelta {
            complete: pb.complete,
            base: pb.base,
            index: pb.index,
            peers: map(pb.peers, peer_from_wire)?,
            removed_peers: ids_from(pb.removed_peers)?,
            networks: map(pb.networks, network_from_wire)?,
            removed_networks: ids_from(pb.removed_networks)?,
            services: map(pb.services, service_from_wire)?,
            removed_services: ids_from(pb.removed_services)?,
            endpoints: map(pb.endpoints, endpoint_from_wire)?,
            removed_endpoints: ids_from(pb.removed_endpoints)?,
            proxy: Wire::from_wire(pb.proxy)?,
        })
    }
}

pub(crate) fn ids<T: Wire<Pb = Vec<u8>>>(ids: &[T]) -> Vec<Vec<u8>> {
    ids.iter().map(Wire::to_wire).collect()
}

pub(crate) fn ids_from<T: Wire<Pb = Vec<u8>>>(pb: Vec<Vec<u8>>) -> Result<Vec<T>, WireError> {
    pb.into_iter().map(T::from_wire).collect()
}

fn map<P, K: Ord, V>(pb: Vec<P>, from: impl Fn(P) -> Result<(K, V), WireError>) -> Result<BTreeMap<K, V>, WireError> {
    pb.into_iter().map(from).collect()
}

fn peer_to_wire((id, peer): (&NodeId, &FabricPeer)) -> pb::FabricPeer {
    pb::FabricPeer {
        node: id.to_wire(),
        name: peer.name.clone(),
        endpoint: peer.endpoint.to_wire(),
        wireguard_key: peer.wireguard_key.to_wire(),
        aes_gcm: peer.aes_gcm,
        location: peer.location.to_wire(),
    }
}

fn peer_from_wire(pb: pb::FabricPeer) -> Result<(NodeId, FabricPeer), WireError> {
    let peer = FabricPeer {
        name: pb.name,
        endpoint: Wire::from_wire(pb.endpoint)?,
        wireguard_key: Wire::from_wire(pb.wireguard_key)?,
        aes_gcm: pb.aes_gcm,
        location: Wire::from_wire(pb.location)?,
    };
    Ok((Wire::from_wire(pb.node)?, peer))
}

fn network_to_wire((id, network): (&NetworkId, &FabricNetwork)) -> pb::FabricNetwork {
    pb::FabricNetwork {
        id: id.to_wire(),
        name: network.name.clone(),
        subnet: network.subnet.to_wire(),
        gateway: network.gateway.to_wire(),
        overlay_id: network.overlay_id,
        internal: network.internal,
        ingress: network.ingress,
        mtu_max: network.mtu_max,
        further: network.further.to_wire(),
        parent: network.parent.clone(),
        wiring: unless_default(&network.wiring),
        policy: network.policy.to_wire(),
    }
}

fn network_from_wire(pb: pb::FabricNetwork) -> Result<(NetworkId, FabricNetwork), WireError> {
    let network = FabricNetwork {
        name: pb.name,
        subnet: Wire::from_wire(pb.subnet)?,
        gateway: Wire::from_wire(pb.gateway)?,
        overlay_id: pb.overlay_id,
        internal: pb.internal,
        ingress: pb.ingress,
        mtu_max: pb.mtu_max,
        further: Wire::from_wire(pb.further)?,
        parent: pb.parent,
        wiring: or_default(pb.wiring)?,
        policy: Wire::from_wire(pb.policy)?,
    };
    Ok((Wire::from_wire(pb.id)?, network))
}

fn service_to_wire((id, service): (&ServiceId, &FabricService)) -> pb::FabricService {
    let aliases = service.aliases.iter();
    pb::FabricService {
        id: id.to_wire(),
        name: service.name.clone(),
        mode: service.mode.to_wire(),
        vips: service.vips.to_wire(),
        named: service.named.to_wire(),
        aliases: aliases
            .map(|(network, names)| pb::Aliases { network: network.to_wire(), names: names.clone() })
            .collect(),
        ports: service.ports.to_wire(),
        balance: unless_default(&service.balance),
        policy: service.policy.to_wire(),
        stack: service.stack.clone(),
        acts_for: service.acts_for.clone(),
        routing: unless_default(&service.routing),
        earlier_targets: service.earlier_targets.to_wire(),
    }
}

fn service_from_wire(pb: pb::FabricService) -> Result<(ServiceId, FabricService), WireError> {
    let service = FabricService {
        name: pb.name,
        mode: Wire::from_wire(pb.mode)?,
        vips: Wire::from_wire(pb.vips)?,
        named: Wire::from_wire(pb.named)?,
        aliases: map(pb.aliases, |aliases| Ok((Wire::from_wire(aliases.network)?, aliases.names)))?,
        ports: Wire::from_wire(pb.ports)?,
        balance: or_default(pb.balance)?,
        policy: Wire::from_wire(pb.policy)?,
        stack: pb.stack,
        acts_for: pb.acts_for,
        routing: or_default(pb.routing)?,
        earlier_targets: Wire::from_wire(pb.earlier_targets)?,
    };
    Ok((Wire::from_wire(pb.id)?, service))
}

fn endpoint_to_wire((id, endpoint): (&TaskId, &FabricEndpoint)) -> pb::FabricEndpoint {
    pb::FabricEndpoint {
        task: id.to_wire(),
        service: endpoint.service.to_wire(),
        node: endpoint.node.to_wire(),
        name: endpoint.name.clone(),
        attachments: endpoint.attachments.to_wire(),
        receives: endpoint.receives,
        host_ports: endpoint.host_ports.to_wire(),
        hostname: endpoint.hostname.clone(),
        stopping: endpoint.stopping,
        is_awaited: endpoint.is_awaited,
        fails_over: endpoint.fails_over,
        passes: endpoint.passes.clone(),
        spec_version: endpoint.spec_version,
    }
}

fn endpoint_from_wire(pb: pb::FabricEndpoint) -> Result<(TaskId, FabricEndpoint), WireError> {
    let endpoint = FabricEndpoint {
        service: Wire::from_wire(pb.service)?,
        node: Wire::from_wire(pb.node)?,
        name: pb.name,
        attachments: Wire::from_wire(pb.attachments)?,
        receives: pb.receives,
        host_ports: Wire::from_wire(pb.host_ports)?,
        hostname: pb.hostname,
        stopping: pb.stopping,
        is_awaited: pb.is_awaited,
        fails_over: pb.fails_over,
        passes: pb.passes,
        spec_version: pb.spec_version,
    };
    Ok((Wire::from_wire(pb.task)?, endpoint))
}
