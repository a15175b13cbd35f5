//! Running restic on a host, and the request and the result of restoring a cluster's backup.

use super::{Answer, Archive, Upload};
use std::collections::BTreeSet;
use swarm_core::backup::{Location, Operation, Reply};
use swarm_core::model::Availability;
use swarm_core::volume_files::{FileKind, Listing};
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
    /// See [`swarm_core::model::Cluster::drill`].
    pub drill: Option<swarm_core::model::Outbound>,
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

/// What becomes the one file of a snapshot.
pub enum FileContent {
    /// The plaintext of the cluster's backup. It is encrypted with the target's passphrase before it reaches a disk.
    State(Sensitive<Vec<u8>>),
    Image(Upload),
    /// As JSON. Its repository is created if need be.
    Manifest(Vec<u8>),
}

/// restic on one host. Dropping a call stops it. Every failure says its cause and, where there is one, the remedy.
pub trait Backups: Send + Sync + 'static {
    fn run(&self, operation: Operation) -> Answer<'_, Reply>;

    /// The IDs of a repository's snapshots, if they can be had faster than by [`Operation::List`].
    fn snapshot_ids<'a>(&'a self, _location: &'a Location) -> Answer<'a, Option<BTreeSet<String>>> {
        Box::pin(async { Ok(None) })
    }

    /// Returns the new snapshot's ID.
    fn save_file(&self, location: Location, content: FileContent, tags: Vec<String>) -> Answer<'_, String>;

    fn read_file(&self, location: Location, snapshot: String, name: &'static str) -> Answer<'_, Archive>;

    /// What a volume's snapshot has at `path`.
    fn list_files<'a>(&'a self, location: Location, snapshot: &'a str, path: &'a str) -> Answer<'a, Listing>;

    /// A regular file of a volume's snapshot, or a directory as a tar archive. `kind` says which it is.
    fn read_path<'a>(
        &'a self,
        location: Location,
        snapshot: &'a str,
        path: &'a str,
        kind: FileKind,
    ) -> Answer<'a, Archive>;
}
