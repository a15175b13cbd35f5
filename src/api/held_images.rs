//! Ends a node's holds on cluster images when it leaves its cluster, where no leader can do that.

use crate::Ports;
use crate::backend::SwarmState;
use std::time::Duration;
use swarm_core::image::protocol::Holdings;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Runs on every node until it is dropped.
pub async fn release_images_after_leaving(ports: Ports) {
    let mut was_member = true;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let is_member = ports.cluster.status().state != SwarmState::Inactive;
        if std::mem::replace(&mut was_member, is_member)
            && !is_member
            && let Ok(local) = ports.local.image_data()
        {
            // It only fails to measure the disk.
            let _ = local.sync(Holdings::default()).await;
        }
    }
}
