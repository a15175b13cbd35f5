//! After a restore, the new manager calls the backup's nodes until each has a leader again or has been removed.
//!
//! The list of nodes still to be called is a file beside the Raft database, so that a node which returns days later,
//! after this daemon was restarted, is still found.

use super::rejoin::{CALLS_MAX, call};
use crate::manager::{Addresses, StoreFeed};
use crate::transport::Endpoint;
use futures_util::{StreamExt as _, stream};
use pki::write_private_file;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use swarm_core::NodeId;
use swarm_core::backoff::Backoff;

/// Between rounds of calls: at first, and at most.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(5));

type Pending = Vec<(NodeId, SocketAddr)>;

/// Stores the nodes to be called; without any, removes the file.
pub fn save(path: &Path, pending: &Pending) -> io::Result<()> {
    if pending.is_empty() {
        return std::fs::remove_file(path)
            .or_else(|e| if e.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(e) });
    }
    write_private_file(path, &serde_json::to_vec(pending)?)
}

fn load(path: &Path) -> io::Result<Pending> {
    match std::fs::read(path) {
        Ok(bytes) => Ok(serde_json::from_slice(&bytes)?),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// Runs on every manager, and returns at once on those that were not restored from a backup.
pub async fn run(path: PathBuf, endpoint: Endpoint, addresses: Addresses, feed: StoreFeed) {
    let mut pending = load(&path).unwrap_or_else(|error| {
        tracing::warn!(
            path = %path.display(),
            %error,
            "cannot read the list of nodes to contact after the restore; they must join again"
        );
        Vec::new()
    });
    let mut backoff = BACKOFF;
    while !pending.is_empty() {
        let (view, before) = (feed.view(), pending.len());
        pending.retain(|(node, _)| view.node(*node).is_some());
        let calls = stream::iter(pending).map(|target| still_pending(&endpoint, &addresses, target));
        pending = calls.buffer_unordered(CALLS_MAX).filter_map(std::future::ready).collect().await;
        if pending.len() != before
            && let Err(error) = save(&path, &pending)
        {
            tracing::warn!(
                path = %path.display(),
                %error,
                "cannot save the list of nodes to contact after the restore"
            );
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

async fn still_pending(
    endpoint: &Endpoint,
    addresses: &Addresses,
    target: (NodeId, SocketAddr),
) -> Option<(NodeId, SocketAddr)> {
    let own = *addresses.own.1.borrow();
    let is_back = call(endpoint, target, Some(own)).await.is_ok_and(|(reply, _)| reply.has_leader);
    (!is_back).then_some(target)
}
