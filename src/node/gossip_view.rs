//! What gossip says of the other nodes, in the daemon's terms.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;
use swarm_core::NodeId;
use swarm_core::membership::Absence;

/// One node as gossip sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GossipMember {
    pub alive: bool,
    /// By its own account.
    pub manager: bool,
    /// Where its conversations are (QUIC).
    pub control: SocketAddr,
    /// Why it has no session, if it announced that.
    pub absence: Option<Absence>,
    /// How much longer than on a LAN to wait for it.
    pub allowance: Duration,
}

/// All nodes gossip has heard of, without this one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GossipView {
    pub members: BTreeMap<NodeId, GossipMember>,
}
