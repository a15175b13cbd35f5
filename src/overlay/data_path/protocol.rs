//! What the daemon and the data path say to each other.
//!
//! Only the handover crosses releases. It is JSON: a [`Hello`], then one frame for each [`Resource`] with its descriptors.
//! A daemon sends requests only to a process of its own executable, so those may change freely.

use super::channel::FRAME_BYTES_MAX;
use crate::resolver::ResolverOptions;
use bincode::config::{Configuration, Limit, LittleEndian, Varint};
use ipnet::IpNet;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::time::Duration;
use swarm_model::dns::{Asker, Names};
use swarm_model::fabric::{FabricPeer, Offloads};
use swarm_model::model::Subnet;
use swarm_model::{NetworkId, NodeId, Sensitive, ServiceId};

/// Must rise when the descriptors of a [`Resource`] change their meaning. None are inherited across versions.
pub(super) const HANDOVER_VERSION: u32 = 1;

/// The first frame that a process sends to a daemon that connects.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Hello {
    pub version: u32,
    /// Identifies the file that the process was started from.
    pub executable: String,
    /// See [`Setup::settings`].
    pub settings: String,
    /// The number of frames that follow.
    pub resources: usize,
}

/// A set of descriptors that the daemon opens and the data path uses. Both keep them, so they survive either.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Resource {
    /// The packet socket of each shard.
    Bypass,
    /// The TUN queues of the network with this overlay ID; see [`crate::tun::into_descriptors`].
    Network(u32),
    /// The UDP and the TCP socket of this attachment's resolver.
    Resolver(String),
    /// The UDP socket of each shard. It sorts last, and so is closed last: whoever finds the port free can open the devices.
    Sockets,
}

/// What the shards are started with.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Setup {
    pub key: Sensitive<[u8; 32]>,
    pub offloads: Offloads,
    /// All that running shards and their descriptors cannot be changed to, as text to compare.
    pub settings: String,
    /// How long a process runs without a daemon.
    pub timeout: Duration,
}

/// A request that changes something can be repeated without effect on traffic, and its response is empty.
#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    /// Starts the shards, or gives them another key or other sockets. Must precede all other requests for them.
    Shards(Setup),
    /// Removes everything else.
    Retain {
        resources: BTreeSet<Resource>,
        slots: BTreeSet<u32>,
        services: BTreeSet<ServiceId>,
    },
    Remove(Resource),
    /// By slot; `None` removes.
    Peers(Vec<(u32, Option<(NodeId, FabricPeer)>)>),
    /// Comes with a socket for [`swarm_model::path::TunnelMessage`]s, which is not handed over to the next daemon.
    Daemon,
    LinkMtu(u16),
    Bypass,
    /// Replaces all of the network's routes too.
    Network {
        overlay_id: u32,
        subnets: Vec<Subnet>,
        ingress: bool,
        offloads: Offloads,
        routes: BTreeMap<IpAddr, u32>,
    },
    /// Addresses and the slots of their peers; `None` removes.
    Routes {
        overlay_id: u32,
        changes: Vec<(IpAddr, Option<u32>)>,
    },
    ServiceNames(Vec<(ServiceId, Names)>),
    /// The part of the zones that belongs to no service.
    OtherNames {
        containers: Names,
        subnets: Vec<(NetworkId, Vec<IpNet>)>,
        networks: Vec<(NetworkId, String)>,
    },
    Resolver {
        id: String,
        options: ResolverOptions,
    },
    /// Waits for every thread. The response is [`crate::shard::Shards::narrow`].
    Ping,
    /// The response is an `Option<Counters>`, which is `None` if a shard is too busy.
    Counters,
    /// Answered with [`swarm_model::fabric::NameServers`].
    NameServers,
    /// The response is a `Vec<IpAddr>`.
    Resolve {
        asker: Asker,
        name: String,
    },
}

impl Request {
    /// Its descriptors come with the request, unless the data path has them already.
    pub fn resource(&self) -> Option<Resource> {
        match self {
            Self::Shards(_) => Some(Resource::Sockets),
            Self::Bypass => Some(Resource::Bypass),
            Self::Network { overlay_id, .. } => Some(Resource::Network(*overlay_id)),
            Self::Resolver { id, .. } => Some(Resource::Resolver(id.clone())),
            _ => None,
        }
    }
}

/// Without a limit, bincode allocates whatever length a string announces.
const ENCODING: Configuration<LittleEndian, Varint, Limit<FRAME_BYTES_MAX>> = bincode::config::standard().with_limit();

pub(super) fn encode(value: &impl Serialize) -> io::Result<Vec<u8>> {
    bincode::serde::encode_to_vec(value, ENCODING).map_err(io::Error::other)
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    let (value, _) = bincode::serde::decode_from_slice(bytes, ENCODING).map_err(io::Error::other)?;
    Ok(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_oversized_string_is_rejected_before_it_is_allocated() {
        let length = encode(&(1_u64 << 60)).expect("encoded");
        assert!(decode::<String>(&length).expect_err("too long").to_string().contains("LimitExceeded"));
    }

    #[test]
    fn the_handover_keeps_its_format() {
        let resources = [Resource::Sockets, Resource::Bypass, Resource::Network(7), Resource::Resolver("a".into())];
        let text = r#"["Sockets","Bypass",{"Network":7},{"Resolver":"a"}]"#;
        assert_eq!(serde_json::to_string(&resources).expect("JSON"), text);
        let later = r#"{"version":1,"executable":"e","settings":"s","resources":4,"added":true}"#;
        let Hello { version, executable, settings, resources } = serde_json::from_str(later).expect("read");
        assert_eq!((version, &*executable, &*settings, resources), (HANDOVER_VERSION, "e", "s", 4));
    }
}
