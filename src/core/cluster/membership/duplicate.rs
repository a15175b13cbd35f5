//! Startup check for another running daemon with this node's identity, such as the original of a cloned VM.
//!
//! It runs before the daemon joins gossip, Raft or the overlay, and changes nothing on any other node. It asks the
//! managers for their member lists, then asks who is at each foreign address that this node is, or was, known by. Only
//! a reply from a live daemon proves a duplicate, so a host that has changed its address merely waits for [`TIMEOUT`].
//! A restart at the same address takes one round trip.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use bytes::Bytes;

use super::codec::{Packet, decode_packet, encode_digest, encode_hello};
use super::identity::{Horizon, MemberIdentity, MemberInfo};
use crate::model::NodeRole;
use crate::{Mono, NodeId};

/// How long managers, and then each address, may take to reply: a round trip between continents and one retry.
const TIMEOUT: Duration = Duration::from_millis(600);
const RETRY: Duration = Duration::from_millis(150);

/// What the shell is to do next.
#[derive(Debug, PartialEq, Eq)]
pub enum CheckStep {
    /// Seal and send these packets, and poll again after the next packet or at `until`.
    Wait { sends: Vec<(SocketAddr, Bytes)>, until: Mono },
    /// No other daemon replied as this node.
    Unique,
    /// A daemon with this node's identity replied from this address.
    Duplicate(SocketAddr),
}

/// One run of the check.
#[derive(Debug)]
pub struct DuplicateCheck {
    node: NodeId,
    local: Vec<IpAddr>,
    /// Emptied once one of them has sent its whole list.
    managers: Vec<SocketAddr>,
    candidates: BTreeSet<SocketAddr>,
    found: Option<SocketAddr>,
    send_at: Mono,
    deadline: Mono,
}

impl DuplicateCheck {
    /// `local` holds this host's addresses. `recorded` is the gossip address in the node's data directory, and
    /// `managers` are the gossip addresses of the other managers.
    pub fn new(now: Mono, node: NodeId, local: Vec<IpAddr>, recorded: SocketAddr, managers: Vec<SocketAddr>) -> Self {
        let (candidates, deadline) = (BTreeSet::new(), now + TIMEOUT);
        let mut check = Self { node, local, managers, candidates, found: None, send_at: now, deadline };
        check.consider(now, recorded);
        check
    }

    fn consider(&mut self, now: Mono, address: SocketAddr) {
        if !self.local.contains(&address.ip()) && self.candidates.insert(address) {
            (self.send_at, self.deadline) = (now, now + TIMEOUT);
        }
    }

    /// Takes an opened gossip packet.
    pub fn packet(&mut self, now: Mono, from: SocketAddr, data: Bytes) {
        match decode_packet(data, &Horizon::default()) {
            Ok(Packet::HelloReply(reply)) if reply.identity.node == self.node => self.found = Some(from),
            Ok(Packet::Members(members)) => {
                for identity in members.iter().map(foca::Member::id) {
                    if identity.node == self.node {
                        self.consider(now, identity.info.gossip);
                    }
                    // A list ends with its sender.
                    if identity.info.gossip.ip() == from.ip().to_canonical() {
                        self.managers.clear();
                    }
                }
            }
            Ok(_) | Err(_) => {}
        }
    }

    /// The result, or what to do until there is one.
    pub fn poll(&mut self, now: Mono) -> CheckStep {
        if let Some(original) = self.found {
            return CheckStep::Duplicate(original);
        }
        if now >= self.deadline || (self.managers.is_empty() && self.candidates.is_empty()) {
            return CheckStep::Unique;
        }
        let mut sends = Vec::new();
        if now >= self.send_at {
            self.send_at = now + RETRY;
            // A digest that differs from a member's own is answered with its list.
            sends.extend(self.managers.iter().filter_map(|to| Some((*to, encode_digest(0)?))));
            sends.extend(self.candidates.iter().filter_map(|to| Some((*to, encode_hello(&self.asker())?))));
        }
        CheckStep::Wait { sends, until: self.send_at.min(self.deadline) }
    }

    /// Members ignore a hello with their own id, so it carries another. They keep nothing of it.
    fn asker(&self) -> MemberIdentity {
        let nowhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
        let info = MemberInfo {
            gossip: nowhere,
            control_port: 0,
            overlay: nowhere,
            wireguard_key: [0; 32],
            role: NodeRole::Worker,
            name: String::new(),
        };
        MemberIdentity { node: NodeId(!self.node.0), generation: 0, info }
    }
}
