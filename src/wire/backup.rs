//! The plaintext of a backup: everything a restore needs.

use crate::convert::{Wire, WireError};
use crate::pb::backup as pb;
use crate::snapshot::{read_snapshot, write_snapshot};
use prost::Message;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use swarm_model::store::Store;
use swarm_model::{NodeId, Sensitive, WallTime};

/// A cluster's state at one log index.
#[derive(Clone)]
pub struct Backup {
    pub created: WallTime,
    /// Of the binary that took it.
    pub version: String,
    /// Opens the CA's key and the unlock key in the store.
    pub sealing_key: Sensitive<[u8; 32]>,
    /// Where the nodes were reached.
    pub addresses: BTreeMap<NodeId, SocketAddr>,
    pub store: Store,
}

impl Backup {
    /// The result contains every secret of the cluster in the clear.
    pub fn encode(&self) -> Vec<u8> {
        let header = pb::Header {
            created: self.created.to_wire(),
            version: self.version.clone(),
            sealing_key: self.sealing_key.to_wire(),
            nodes: encode_addresses(&self.addresses),
        };
        let mut bytes = header.encode_length_delimited_to_vec();
        write_snapshot(&self.store, &mut bytes).expect("writing to a Vec does not fail");
        bytes
    }

    /// The inverse of [`Self::encode`].
    pub fn decode(mut bytes: &[u8]) -> Result<Self, WireError> {
        let header = pb::Header::decode_length_delimited(&mut bytes)?;
        Ok(Self {
            created: WallTime::from_wire(header.created)?,
            version: header.version,
            sealing_key: Wire::from_wire(header.sealing_key)?,
            addresses: decode_addresses(header.nodes)?,
            store: read_snapshot(bytes)?,
        })
    }
}

/// Addresses of nodes, for the messages of `swarm.backup`.
pub fn encode_addresses(addresses: &BTreeMap<NodeId, SocketAddr>) -> Vec<pb::NodeAddress> {
    addresses.iter().map(|(node, addr)| pb::NodeAddress { node: node.to_wire(), addr: addr.to_wire() }).collect()
}

/// The inverse of [`encode_addresses`].
pub fn decode_addresses(nodes: Vec<pb::NodeAddress>) -> Result<BTreeMap<NodeId, SocketAddr>, WireError> {
    nodes.into_iter().map(|one| Ok((NodeId::from_wire(one.node)?, SocketAddr::from_wire(one.addr)?))).collect()
}
