//! The request and the result of restoring a backup.

use swarm_core::model::Availability;
use swarm_core::{NodeId, Sensitive};

/// Addresses are as in [`super::InitRequest`].
#[derive(Clone, Debug)]
pub struct RestoreRequest {
    pub listen_addr: String,
    pub advertise_addr: String,
    pub data_path_addr: String,
    pub availability: Availability,
    /// Go ahead although containers that are newer than the backup will be stopped.
    pub discard_newer: bool,
    /// The plaintext of the backup.
    pub state: Sensitive<Vec<u8>>,
}

/// What a restore did. Nodes are given by name.
#[derive(Clone, Debug)]
pub struct RestoreReport {
    /// The new manager.
    pub node: NodeId,
    /// They answered, and are being told to rejoin.
    pub survivors: Vec<String>,
    pub unreachable: Vec<String>,
    /// They joined after the backup, and must join again.
    pub unknown: Vec<String>,
    /// Running tasks newer than the backup that keep running, and those that are stopped.
    pub adopted: usize,
    pub discarded: usize,
}
