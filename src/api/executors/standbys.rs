//! The executor of [`Replicator`](swarm_core::standby::Replicator).

use super::on;
use crate::Ports;
use crate::backend::Archive;
use crate::peer::fan_out::within;
use crate::peer::volumes::{standbys_of, volumes_of};
use futures_util::StreamExt as _;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use swarm_core::controller::CallError;
use swarm_core::standby::{Operation, Reply, Request};
use swarm_core::{NodeId, feature};
use tokio::time::Instant;

/// For the operations that read no volume. A round has deadlines of its own.
const TIMEOUT: Duration = Duration::from_secs(60);
/// A stream that has been idle may catch up by this much.
const BURST: Duration = Duration::from_millis(100);

pub async fn run(ports: Ports, request: Request) -> Result<Reply, CallError> {
    let standbys = |node: NodeId| on(node, std::future::ready(standbys_of(&ports, node)));
    match request {
        Request::Node(node, capture @ Operation::Capture { .. }) => {
            on(node, standbys(node).await?.operate(capture)).await
        }
        Request::Node(node, operation) => on(node, within(TIMEOUT, standbys(node).await?.operate(operation))).await,
        Request::Send { from, to, transfer, max_rate } => {
            let (source, target, bytes) = (standbys(from).await?, standbys(to).await?, Arc::default());
            if let Some(addresses) = direct_addresses(&ports, from, to) {
                let fetch = Operation::Fetch { from, addresses, transfer: transfer.clone(), max_rate };
                match on(to, target.operate(fetch)).await? {
                    Reply::Unreachable => {}
                    reply => return Ok(reply),
                }
            }
            let (name, round) = (transfer.name.clone(), transfer.round);
            let index = paced(on(to, target.index(transfer)).await?, max_rate, &bytes);
            let changes = paced(on(from, source.changes(name.clone(), round, index)).await?, max_rate, &bytes);
            on(to, target.apply(name, round, changes)).await?;
            Ok(Reply::Sent { bytes: bytes.load(Ordering::Relaxed) })
        }
        Request::FetchImages(node, images) => {
            for image in images {
                on(node, async { volumes_of(&ports, node)?.fetch_image(image).await }).await?;
            }
            Ok(Reply::Done)
        }
    }
}

/// Where `to` can fetch from `from`. `None` if the data goes through this node, because it is one of the two, or because one
/// of them may run an earlier release.
fn direct_addresses(ports: &Ports, from: NodeId, to: NodeId) -> Option<Vec<SocketAddr>> {
    let is_involved = ports.cluster.status().node.is_some_and(|own| own == from || own == to);
    let view = ports.cluster.known().unwrap_or_default();
    (!is_involved && feature::level(&view) >= 5).then(|| ports.cluster.addresses_of(from))
}

/// Limits a stream to `rate` bytes per second, and adds them to `total`.
pub fn paced(stream: Archive, rate: u64, total: &Arc<AtomicU64>) -> Archive {
    let (total, mut due) = (Arc::clone(total), Instant::now());
    Box::pin(stream.then(move |chunk| {
        let bytes = chunk.as_ref().map_or(0, |bytes| bytes.len() as u64);
        total.fetch_add(bytes, Ordering::Relaxed);
        due = due.max(Instant::now()) + Duration::from_nanos(bytes.saturating_mul(1_000_000_000) / rate.max(1));
        let wait = due.saturating_duration_since(Instant::now() + BURST);
        async move {
            if !wait.is_zero() {
                tokio::time::sleep(wait).await;
            }
            chunk
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_stream_keeps_to_its_rate_after_an_idle_time() {
        let total = Arc::default();
        let chunks = futures_util::stream::iter((0..100).map(|_| Ok(vec![0; 1000].into())));
        let stream = paced(Box::pin(chunks), 400_000, &total);
        tokio::time::sleep(Duration::from_millis(250)).await;
        let began = Instant::now();
        assert_eq!(stream.count().await, 100);
        assert!(began.elapsed() + BURST >= Duration::from_millis(250));
        assert_eq!(total.load(Ordering::Relaxed), 100_000);
    }
}
