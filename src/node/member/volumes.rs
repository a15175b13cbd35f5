//! Keeps the report of this node's volumes up to date. The session sends it to the leader.

use crate::agent::SessionControl;
use crate::agent::engine::Engine;
use std::sync::Arc;
use std::time::Duration;

/// For changes that the engine does not announce, such as a directory that is filled by hand or lost.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Merges the changes of a burst.
const PAUSE: Duration = Duration::from_millis(20);

/// Runs until it is dropped.
pub(super) async fn report(engine: Arc<dyn Engine>, session: SessionControl) {
    loop {
        let changed = engine.volumes_changed();
        match engine.scan_volumes().await {
            Ok(scan) => session.report_scan(scan),
            Err(error) => tracing::warn!(%error, "failed to list this node's volumes; its last report stays"),
        }
        tokio::time::sleep(PAUSE).await;
        let _ = tokio::time::timeout(POLL_INTERVAL, changed).await;
    }
}
