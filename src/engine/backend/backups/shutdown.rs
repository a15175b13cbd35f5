//! Holds a host's shutdown back until its volumes with a standby have had their last round, or have been switched over.

use crate::backend::BoundLocal;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::model::LABEL_SHUTTING_DOWN;
use tokio::time::timeout;

/// The leader repeats its notice every 2 s. Without one for this long, the cluster has no leader, or an older one.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// Half the time that systemd is asked for.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(300);

impl BoundLocal {
    /// Announces that this host is shutting down, and waits until it may. Returns at once if it has no volume with a standby.
    pub async fn hand_over_standby_volumes(&self) {
        let transfers = Arc::clone(&self.backups.transfers);
        let has_sources =
            timeout(SILENCE_MAX, crate::spawn_blocking(Box::new(move || transfers.has_standby_sources())));
        if !matches!(has_sources.await, Ok(Ok(true))) {
            return;
        }
        tracing::info!("handing the volumes that have a standby over before the host shuts down");
        let mut notices = self.backups.shutdown.subscribe();
        self.engine.announce(LABEL_SHUTTING_DOWN, true);
        let allowed = async {
            while matches!(timeout(SILENCE_MAX, notices.changed()).await, Ok(Ok(()))) {
                if *notices.borrow_and_update() {
                    return true;
                }
            }
            false
        };
        if timeout(HANDOVER_TIMEOUT, allowed).await != Ok(true) {
            tracing::warn!("the leader has not confirmed the handover, so the standbys may lack the last writes");
        }
    }
}
