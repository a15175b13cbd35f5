//! What the leader asks of nodes about standbys. These types are sent between nodes as JSON.

use super::Published;
use crate::model::{CurrentCopy, Promotion};
use crate::{NodeId, WallTime};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

/// A node's standby directories by the volume's name. `None` for one that has nothing to promote.
pub type Listing = BTreeMap<String, Option<Published>>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Operation {
    List,
    /// On the target: begins a round. A standby of one of the `orphaned` lineages first becomes a volume of its own.
    Open {
        names: Vec<String>,
        orphaned: Vec<u64>,
    },
    /// On the source: updates the volumes' shadow copies in one freeze. Each volume must be the given copy.
    Capture {
        round: u64,
        volumes: Vec<(String, CurrentCopy)>,
        max_freeze: Duration,
        /// The node that may fetch the round's data.
        #[serde(default)]
        target: Option<NodeId>,
    },
    /// On the target: fetches one volume's changes from the source itself. From feature level 5.
    Fetch {
        from: NodeId,
        addresses: Vec<SocketAddr>,
        transfer: Transfer,
        max_rate: u64,
    },
    Publish {
        round: u64,
        lineages: BTreeMap<String, u64>,
        time: WallTime,
    },
    /// Deletes the directory, unless its listing has changed. `orphaned` is as in `Open`.
    Discard {
        name: String,
        listed: Option<Published>,
        orphaned: Vec<u64>,
    },
    /// The pass of the move `move_id`, which installs the standby.
    Stage {
        name: String,
        move_id: String,
        promotion: Promotion,
    },
    /// On the source of a switch-over: publishes the copy that the move has sealed as the standby. From feature level 5.
    Reverse {
        name: String,
        move_id: String,
        lineage: u64,
        time: WallTime,
    },
    /// On a node that is shutting down: whether it has to wait any longer. From feature level 5.
    Shutdown {
        may_stop: bool,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Reply {
    Done,
    Listed(Listing),
    Opened {
        round: u64,
    },
    Captured(Captured),
    Sent {
        bytes: u64,
    },
    /// The target has no connection to the source, so the data has to pass through the leader.
    Unreachable,
    /// With the ticket for the install. A move that has already installed the volume gets `Done`.
    Staged {
        ticket: String,
    },
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Captured {
    /// From the request's arrival to the freeze. Unlike a time, it does not depend on the node's clock.
    pub waited: Duration,
    pub frozen: Duration,
    /// Of all the volumes.
    pub size_bytes: u64,
    /// By volume, the earlier rounds since which the source knows what has changed.
    #[serde(default)]
    pub bases: BTreeMap<String, Vec<u64>>,
}

/// One volume's part of a round.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Transfer {
    pub name: String,
    pub round: u64,
    /// The target needs room for all the round's volumes, which have this size together.
    pub names: Vec<String>,
    pub size_bytes: u64,
    /// The volume's entry in [`Captured::bases`].
    #[serde(default)]
    pub bases: Vec<u64>,
}
