//! The backup file: its encrypted envelope, and the checks that both the client and a restoring manager run.
#![forbid(unsafe_code)]

pub mod envelope;

pub use wire::Backup;

use pki::{ClusterCa, SealingKey, TrustError, open_ca};
use std::sync::Arc;
use swarm_model::WallTime;
use swarm_model::model::Cluster;
use swarm_model::restore::Displaced;
use swarm_model::store::Conflict;

/// Displaced tasks that an error lists.
const LISTED_MAX: usize = 20;

/// Why a backup cannot be restored. Nothing was changed, on this host or on any other.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("the backup cannot be decoded: {0}")]
    Malformed(wire::WireError),
    #[error("the backup is of a cluster at feature level {level}, which this version does not support; upgrade swarm")]
    TooNew { level: u32 },
    #[error("the backup contains no cluster")]
    NoCluster,
    #[error("the CA in the backup is not usable: {}", swarm_model::error::chain(.0))]
    Ca(TrustError),
    #[error("the backup is inconsistent: {0}")]
    Inconsistent(Conflict),
    #[error(
        "manager {name} of the backed-up cluster is still running, and its state is newer than the backup; run \"swarm init --force-new-cluster\" there, or stop it for good and restore again"
    )]
    ManagerRunning { name: String },
    #[error(
        "the backed-up cluster is still running: node {name} has a leader; to try out a backup, use a host that cannot reach the cluster"
    )]
    ClusterRunning { name: String },
    #[error(
        "restoring would stop running containers that are newer than the backup:\n{}use a newer backup, or pass --discard-newer to stop them (their volumes are kept)",
        listed(displaced)
    )]
    NewerTasks { displaced: Vec<Displaced> },
}

fn listed(displaced: &[Displaced]) -> String {
    // The names come from the nodes.
    let line =
        |one: &Displaced| format!("  {} on {}: {}\n", one.task.escape_debug(), one.hostname.escape_debug(), one.reason);
    let more = (displaced.len() > LISTED_MAX).then(|| format!("  and {} more\n", displaced.len() - LISTED_MAX));
    displaced.iter().take(LISTED_MAX).map(line).chain(more).collect()
}

/// Checks that the backup has a cluster whose CA can issue a certificate at `now`, and returns both.
pub fn check(backup: &Backup, now: WallTime) -> Result<(Arc<Cluster>, ClusterCa), RestoreError> {
    let cluster = backup.store.view().cluster().cloned().ok_or(RestoreError::NoCluster)?;
    if cluster.feature_level > swarm_model::feature::LEVEL {
        return Err(RestoreError::TooNew { level: cluster.feature_level });
    }
    let ca = open_ca(&cluster, &SealingKey::new(&backup.sealing_key)).map_err(RestoreError::Ca)?;
    ca.try_out(cluster.id, cluster.spec.node_cert_expiry, now).map_err(RestoreError::Ca)?;
    Ok((cluster, ca))
}

#[cfg(test)]
mod tests {
    use super::envelope::{FileKey, salt_of};
    use super::*;

    #[test]
    fn a_file_of_format_version_1_can_be_restored() {
        let file = include_bytes!("../../fuzz/seeds/backup/file");
        let key = FileKey::derive(b"passphrase of the seed", salt_of(file).unwrap()).unwrap();
        let backup = Backup::decode(&key.open(file.to_vec()).unwrap()).unwrap();
        check(&backup, backup.created).unwrap();
        let view = backup.store.view();
        assert_eq!(view.secret_by_name("pw").unwrap().spec.data.expose(), b"s\n");
        assert_eq!((view.services().count(), view.nodes().count(), backup.addresses.len()), (2, 4, 4));
        let other_key = Backup { sealing_key: swarm_model::Sensitive::new([0; 32]), ..backup.clone() };
        assert!(matches!(check(&other_key, backup.created), Err(RestoreError::Ca(_))));
    }
}
