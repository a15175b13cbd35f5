//! Backups of the cluster's state: taking one, checking one, and the protocol by which a restored manager finds the
//! surviving nodes. The restore itself is `Member::restore`.
//!
//! The daemon handles only plaintext. The client encrypts and decrypts with [`backup::envelope`], so the passphrase never
//! reaches a manager.

pub(crate) mod recall;
pub(crate) mod rejoin;

use crate::manager::WriteError;
use crate::node::MemberStatus;
use backup::Backup;
use swarm_core::WallTime;
use swarm_core::store::Store;

/// What a restore did.
#[derive(Clone, Debug, Default)]
pub struct RestoreReport {
    /// Names of the nodes that answered and are being told to rejoin.
    pub survivors: Vec<String>,
    /// Names of the nodes that did not answer.
    pub unreachable: Vec<String>,
    /// Names of running nodes that joined after the backup, and must join again.
    pub unknown: Vec<String>,
    /// Running tasks that are newer than the backup and keep running.
    pub adopted: usize,
    /// Running tasks that are newer than the backup and are stopped.
    pub discarded: usize,
}

/// Takes a backup at a linearizable view. `None`: this node is not a manager.
pub async fn take(member: &MemberStatus, now: WallTime) -> Option<Result<Backup, WriteError>> {
    let (writer, sealing_key) = (member.writer.as_ref()?, member.sealing_key.clone()?);
    Some(writer.read().await.map(|view| Backup {
        created: now,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        sealing_key,
        addresses: view.nodes().filter_map(|node| Some((node.id, member.addresses.of(&view, node.id)?))).collect(),
        store: Store::from_view(view),
    }))
}
