//! Leaves the peers and endpoints that a node already has out of the first message of its session.
//!
//! After a change of leader, every node needs a complete network state, which is mostly the one that it has. So it opens
//! its session with a digest of each large table. The leader omits a table with the same digest, and the node puts its
//! own copy back. Neither side trusts a log index, which a restore can reuse.

use swarm_core::fabric::{Digests, FabricDelta, FabricState};
use wire::pb::dispatch::{FabricDigests, FabricOmitted};

/// What a node sends.
pub(crate) fn digests(held: &FabricState) -> FabricDigests {
    let Digests { peers, endpoints } = Digests::of(held);
    FabricDigests { peers: peers.to_le_bytes().into(), endpoints: endpoints.to_le_bytes().into() }
}

/// The leader's side. `None` for the digests of an earlier release, whose node gets all tables.
pub(crate) fn read(held: FabricDigests) -> Option<Digests> {
    let [peers, endpoints] = [held.peers, held.endpoints].map(|bytes| bytes.try_into().ok().map(u128::from_le_bytes));
    Some(Digests { peers: peers?, endpoints: endpoints? })
}

/// The node's side. `held` is the state whose digests it sent.
pub(crate) fn restore(state: &mut FabricDelta, omitted: FabricOmitted, held: &FabricState) {
    if omitted.peers {
        state.peers = held.peers.iter().map(|(id, peer)| (*id, peer.clone())).collect();
    }
    if omitted.endpoints {
        state.endpoints = held.endpoints.iter().map(|(id, endpoint)| (*id, endpoint.clone())).collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_core::fabric::{FabricEndpoint, FabricPeer};
    use swarm_core::{NodeId, ServiceId, TaskId};
    use wire::Wire;

    fn state(key: u8, receives: bool) -> FabricState {
        let peer = FabricPeer {
            name: "host1".to_owned(),
            endpoint: "192.0.2.1:4789".parse().unwrap(),
            wireguard_key: [key; 32],
            aes_gcm: true,
            location: Some(Default::default()),
        };
        let endpoint = FabricEndpoint {
            service: ServiceId(2),
            node: NodeId(1),
            name: "web.1".to_owned(),
            attachments: Vec::new(),
            receives,
            host_ports: Vec::new(),
            hostname: String::new(),
            stopping: false,
            spec_version: 0,
            passes: Vec::new(),
            is_awaited: false,
            fails_over: false,
        };
        let mut state = FabricState::default();
        state.peers.insert(NodeId(1), peer);
        state.endpoints.insert(TaskId(3), endpoint);
        state
    }

    #[test]
    fn only_an_equal_table_is_omitted_and_the_node_gets_the_leaders_state() {
        let current = state(1, true);
        for (held, peers, endpoints) in [
            (state(1, true), true, true),
            (state(2, true), false, true),
            (state(1, false), true, false),
            (FabricState::default(), false, false),
        ] {
            let mut sent = FabricDelta::complete(&current);
            let (theirs, ours) = (read(digests(&held)).unwrap(), Digests::of(&current));
            let omitted =
                FabricOmitted { peers: theirs.peers == ours.peers, endpoints: theirs.endpoints == ours.endpoints };
            assert_eq!(omitted, FabricOmitted { peers, endpoints });
            sent.peers.retain(|_, _| !peers);
            sent.endpoints.retain(|_, _| !endpoints);
            let mut received = FabricDelta::from_wire(sent.to_wire()).unwrap();
            restore(&mut received, omitted, &held);
            assert_eq!(received, FabricDelta::complete(&current));
        }
    }
}
