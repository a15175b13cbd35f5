//! The network between containers: encrypted between hosts, isolated by network, with names, service
//! addresses and published ports.
//!
//! Called by the node daemon through [`Fabric`]: it hands in what must be ([`FabricState`]) and the
//! tasks it starts ([`AttachSpec`]), and gets namespaces and texts for its containers. This crate
//! decides nothing about placement or membership, and runs no container.
//!
//! How a packet goes: from the task by a veth into the namespace of its network, where service
//! addresses become tasks (nftables); from there to a task on this host by another veth, or into a TUN
//! device, whose reader (the shard) finds the peer that owns the address and sends the packet through
//! WireGuard. Published ports enter by a veth between the host and the network's namespace.
//!
//! [`FabricState`]: swarm_model::fabric::FabricState

mod api;
mod balance;
mod bypass;
mod conntrack;
mod container;
pub mod data_path;
pub mod egress;
mod error;
mod etc_files;
mod fabric;
mod files;
mod firewall;
mod forwarding;
mod hops;
mod journal;
pub mod keys;
mod manager;
mod names;
mod netfilter;
mod netlink;
mod netns;
mod network;
mod nfnetlink;
mod nft;
mod outbound;
mod plan;
mod ports;
pub mod preflight;
mod proxy;
mod reach;
mod record;
mod relay;
mod resolver;
mod routed;
mod rules;
mod shard;
mod share;
mod slots;
mod sockets;
mod stale;
mod tun;
mod uplink;

pub use api::EmptyNetns;
pub use api::{AttachSpec, Attached, FabricOptions, PORT_DEFAULT, Sharing};
pub use container::enable_loopback;
pub use error::{FabricError, Result, chain};
pub use fabric::Fabric;
pub use proxy::DRAINED_PORT;
pub use reach::connect;
pub use relay::holder;
pub use shard::{SHARDS_MAX, has_aes, shards_default};
pub use sockets::{listening_ports, sockets};
