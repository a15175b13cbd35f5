//! What others see of the membership: a map of members, and notices of its changes.

use std::time::Duration;

use imbl::ordmap::DiffItem;
use serde::{Deserialize, Serialize};

use crate::{Mono, NodeId};

use super::hints::EndpointHint;
use super::identity::MemberIdentity;

/// What this node believes of another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberState {
    /// It answers.
    Alive,
    /// Somebody got no answer; it may still speak up. New connections go elsewhere meanwhile.
    Suspect,
    /// It did not speak up, or it left.
    Down,
}

impl MemberState {
    pub(super) fn from_foca(state: foca::State) -> Self {
        match state {
            foca::State::Alive => Self::Alive,
            foca::State::Suspect => Self::Suspect,
            foca::State::Down => Self::Down,
        }
    }
}

/// Why a node has no session with the leader although it has not failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Absence {
    /// Its daemon is stopping cleanly.
    Restarting,
    /// It is a manager that waits for its unlock key.
    Locked,
}

/// Another node as this one sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Its latest life.
    pub identity: MemberIdentity,
    /// What is believed of it.
    pub state: MemberState,
    /// Since when, by this process's clock.
    pub since: Mono,
    /// What this generation announced. Only managers are told.
    pub absence: Option<Absence>,
    /// How much longer than on a LAN to wait for it, given the measured round-trip time and loss.
    pub allowance: Duration,
}

/// All other nodes ever heard of, by id. Cloning is cheap.
pub type Members = imbl::OrdMap<NodeId, Member>;

/// The members that differ in `new`, with `None` for one that is gone. The cost is that of the differences.
pub fn changed_members<'a>(old: &'a Members, new: &'a Members) -> impl Iterator<Item = (NodeId, Option<&'a Member>)> {
    old.diff(new).map(|item| match item {
        DiffItem::Add(node, member) | DiffItem::Update { new: (node, member), .. } => (*node, Some(member)),
        DiffItem::Remove(node, _) => (*node, None),
    })
}

/// A change, in the order it happened. The members map already shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notice {
    /// New, or back.
    Up(NodeId),
    /// Nobody hears it, for now.
    Suspected(NodeId),
    /// A suspect spoke up.
    Recovered(NodeId),
    /// Given up, or it left.
    Down(NodeId),
    /// Still there, but with another generation or other addresses.
    Changed(NodeId),
    /// A node says of a task of its own whether it takes connections.
    Hint(EndpointHint),
    /// This node was believed dead and came back with a higher generation.
    Rejoined {
        /// The new generation.
        generation: u64,
    },
    /// This node keeps being declared dead: probably another host runs with a copy of its data.
    Contested,
}
