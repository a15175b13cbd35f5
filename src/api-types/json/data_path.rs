//! What the overlay of this node counts: `Swarm.DataPath` of `/info` and of a network. Beyond the API.

use super::container::nanos;
use super::fields::Fields;
use serde_json::Value;
use swarm_model::fabric::{Drops, FabricStatus, PeerStatus};
use swarm_model::{NetworkId, NodeId};

/// Their names, and whether it is AES-GCM.
const CIPHERS: [(&str, bool); 2] = [("chacha20-poly1305", false), ("aes-256-gcm", true)];

pub(super) fn cipher_name(aes_gcm: bool) -> &'static str {
    CIPHERS[usize::from(aes_gcm)].0
}

/// The whole node, in a few fields whatever the size of the cluster.
pub fn write_data_path(status: &FabricStatus) -> Fields {
    let of_devices = |on: bool| (!status.networks.is_empty()).then_some(on);
    let offloads = Fields::new()
        .opt("TSO", of_devices(status.offloads.tso))
        .opt("USO", of_devices(status.offloads.uso))
        .opt("BigTCP", of_devices(status.offloads.big_tcp))
        .opt("BigTSO", of_devices(status.offloads.big_tso))
        .set("GSO", status.offloads.gso)
        .set("GRO", status.offloads.gro);
    let sessions = status.peers.values().filter(|peer| peer.last_handshake.is_some());
    let by_cipher =
        CIPHERS.map(|(name, aes_gcm)| (name, sessions.clone().filter(|peer| peer.aes_gcm == aes_gcm).count()));
    Fields::new()
        .set("Shards", status.shards)
        .filled("Troubles", &status.troubles)
        .set("Offloads", offloads)
        .set("Peers", status.peers.len())
        .set("Sessions", by_cipher.into_iter().filter(|(_, count)| *count > 0).collect::<Value>())
        .set("Drops", write_drops(&status.drops))
}

/// One network, where it is built on this node, and every peer: one session carries all networks.
pub fn write_network_data_path(status: &FabricStatus, network: NetworkId) -> Fields {
    // Of no network in particular: of all.
    let meant = status.networks.iter().filter(|(id, _)| network == **id || network == NetworkId(0));
    let routed: Vec<NodeId> = meant.flat_map(|(_, network)| network.routed_peers.iter().copied()).collect();
    let network = status.networks.get(&network);
    Fields::new()
        .filled("Troubles", &status.troubles)
        .opt("MTU", network.map(|network| network.mtu))
        .opt("RxPackets", network.map(|network| network.rx_packets))
        .opt("TxPackets", network.map(|network| network.tx_packets))
        .set("Drops", write_drops(&status.drops))
        .set("Peers", status.peers.iter().map(|peer| write_peer(peer, routed.contains(peer.0))).collect::<Vec<_>>())
}

/// Durations are nanoseconds, as everywhere in the API.
fn write_peer((node, peer): (&NodeId, &PeerStatus), is_routed: bool) -> Value {
    Fields::new()
        .set("NodeID", node.to_string())
        .set("Name", peer.name.as_str())
        .set("Endpoint", peer.endpoint.to_string())
        .set("Session", if peer.last_handshake.is_some() { cipher_name(peer.aes_gcm) } else { "none" })
        .opt("SinceHandshake", peer.last_handshake.map(nanos))
        .set("Lanes", peer.lanes)
        .opt("PathMTU", peer.path_mtu)
        .opt("Relay", peer.relay.map(|relay| relay.to_string()))
        .opt("RoundTrip", peer.round_trip.map(nanos))
        .filled("RelayedBytes", peer.relayed_bytes)
        .filled("Routed", is_routed)
        .filled("Silent", peer.is_silent())
        .set("RxBytes", peer.rx_bytes)
        .set("TxBytes", peer.tx_bytes)
        .set("Drops", write_drops(&peer.drops))
        .into()
}

fn write_drops(drops: &Drops) -> Value {
    drops.by_reason().collect()
}
