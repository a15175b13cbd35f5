//! Keeps the leader informed of this node's images: all of them, after each change and to each new leader.

use node::tracker::{NoTracker, TrackerClient};
use node::transport::IMAGE_TRACKER;
use runtime::image::ImageStore;
use std::time::Duration;
use swarm_core::backoff::Backoff;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use wire::pb::images::{self as pb, from_tracker::Message as Reply, to_tracker::Message as Request};
use wire::{Message, Wire};

/// Least time between two reports or attempts.
const PAUSE: Duration = Duration::from_millis(50);
/// Longest time between attempts while the managers have no tracker; each costs them a line in the log.
const UNSUPPORTED_PAUSE_MAX: Duration = Duration::from_secs(30);
/// Leaves room in a frame for what encloses the images.
const REPORT_BYTES_MAX: usize = IMAGE_TRACKER.frame_bytes_max as usize / 8 * 7;

async fn report(images: &ImageStore) -> Request {
    let images = images.clone();
    let all = super::blocking(move || Ok(images.node_images().to_wire())).await.unwrap_or_default();
    let (count, mut bytes) = (all.len(), 0);
    let fits = |image: &pb::NodeImage| {
        bytes += image.encoded_len();
        bytes <= REPORT_BYTES_MAX
    };
    let images: Vec<_> = all.into_iter().take_while(fits).collect();
    if images.len() < count {
        tracing::warn!(count, offered = images.len(), "too many images to offer all of them to other nodes");
    }
    Request::Report(pb::Report { images })
}

/// Never returns. `reported` gets each value of [`ImageStore::changes`] that the leader has confirmed.
pub(super) async fn run(client: &TrackerClient, images: &ImageStore, reported: &watch::Sender<u64>) {
    let (mut changes, mut backoff) = (images.changes(), Backoff::new(PAUSE * 2, UNSUPPORTED_PAUSE_MAX));
    loop {
        let mut version = *changes.borrow_and_update();
        let mut book = client.managers.watch();
        match client.open(report(images).await).await {
            Ok((mut stream, first)) => {
                backoff.reset();
                let mut reply = Some(first);
                while let Some(Reply::Reported(_)) = reply {
                    reported.send_replace(version);
                    let changed = async {
                        sleep(PAUSE).await;
                        changes.changed().await
                    };
                    tokio::select! {
                        Ok(()) = changed => {}
                        _ = stream.next() => break,
                    }
                    version = *changes.borrow_and_update();
                    reply = match stream.send(report(images).await).await {
                        Some(()) => stream.reply().await,
                        None => None,
                    };
                }
            }
            Err(NoTracker::Unsupported) => {
                // News of the managers ends the pause early.
                let _ = timeout(backoff.next_delay(), book.changed()).await;
            }
            Err(NoTracker::Unreachable) => {}
        }
        sleep(PAUSE).await;
    }
}
