//! Both sides of `swarm-standby/1`, on which a standby's node fetches a round from the volume's node.
//!
//! The target sends a [`Request`] in JSON, then its index, and ends its direction. The source responds with the stream of
//! changes. It serves only the node that the leader has named as the round's target.

use super::BoundBackups;
use crate::backend::BoundLocal;
use api::backend::{Archive, Failure, Standbys as _};
use api::executors::standbys::paced;
use futures_util::future::select_ok;
use futures_util::{FutureExt as _, StreamExt as _};
use node::node::NodeStatus;
use node::transport::{Conversation, Endpoint, Expect, FrameReceiver, FrameSender, LOG_STREAM, Peer, STANDBY, Stream};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use swarm_core::NodeId;
use swarm_core::standby::{Reply, Transfer};
use tokio::sync::watch;
use tokio::time::timeout;

const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// A firewall may allow the cluster's port only towards the managers. Each round would then wait for the dial to fail.
const REDIAL_DELAY: Duration = Duration::from_secs(600);

#[derive(Serialize, Deserialize)]
struct Request {
    name: String,
    round: u64,
}

#[derive(Default)]
pub(super) struct Peers {
    /// While this node is in a cluster.
    endpoint: Mutex<Option<Endpoint>>,
    /// When a dial last failed.
    unreachable: Mutex<BTreeMap<NodeId, Instant>>,
}

impl BoundLocal {
    /// Serves the targets of this node's rounds and streams until it is dropped.
    pub async fn serve_standbys(self, mut node: watch::Receiver<NodeStatus>) {
        let endpoint_of = |status: &NodeStatus| status.member.as_ref().map(|member| member.endpoint.clone());
        loop {
            let endpoint = endpoint_of(&node.borrow_and_update());
            let backups = self.backups.clone();
            let handler = move |peer, stream| serve(backups.clone(), peer, stream);
            let _serving = endpoint.as_ref().map(|endpoint| endpoint.serve(&STANDBY, handler));
            let backups = self.backups.clone();
            let log_handler = move |peer, stream| super::log_stream::serve(backups.clone(), peer, stream);
            let _serving_logs = endpoint.as_ref().map(|endpoint| endpoint.serve(&LOG_STREAM, log_handler));
            crate::lock(&self.backups.peers.endpoint).clone_from(&endpoint);
            let is_other = |status: &NodeStatus| match (&endpoint, endpoint_of(status)) {
                (Some(old), Some(new)) => !old.is_same(&new),
                (old, new) => old.is_some() != new.is_some(),
            };
            if node.wait_for(is_other).await.is_err() {
                return;
            }
        }
    }
}

/// A failure drops the stream unfinished, which the target sees as an interruption.
async fn serve(backups: BoundBackups, peer: Peer, stream: Stream) {
    let (mut sender, mut receiver) = stream.split();
    let Ok(Ok(Some(frame))) = timeout(DIAL_TIMEOUT, receiver.receive()).await else { return };
    let Ok(Request { name, round }) = serde_json::from_slice(&frame) else { return };
    if !peer.identity.is_some_and(|identity| backups.transfers.is_round_target(&name, round, identity.node)) {
        return;
    }
    let sent = match backups.changes(name.clone(), round, frames(receiver)).await {
        Ok(changes) => send_all(&mut sender, changes).await,
        Err(failure) => Err(io::Error::other(failure.to_string())),
    };
    if let Err(error) = sent {
        tracing::debug!(volume = name, %error, "failed to send a standby round");
    }
}

fn frames(receiver: FrameReceiver) -> Archive {
    let next = async |mut receiver: FrameReceiver| {
        let frame = receiver.receive().await.map_err(io::Error::other)?;
        Ok(frame.map(|frame| (frame, receiver)))
    };
    Box::pin(futures_util::stream::try_unfold(receiver, next))
}

async fn send_all(sender: &mut FrameSender, mut stream: Archive) -> io::Result<()> {
    while let Some(mut bytes) = stream.next().await.transpose()? {
        while !bytes.is_empty() {
            let frame = bytes.split_to(bytes.len().min(STANDBY.frame_bytes_max as usize));
            sender.send(frame).await.map_err(io::Error::other)?;
        }
    }
    sender.finish();
    Ok(())
}

impl BoundBackups {
    /// Patches the spare generation with what the node `from` sends.
    pub(super) async fn fetch_from(
        &self,
        from: NodeId,
        addresses: &[SocketAddr],
        transfer: Transfer,
        max_rate: u64,
    ) -> Result<Reply, Failure> {
        let request = Request { name: transfer.name.clone(), round: transfer.round };
        // A scan may take long, and the source does not wait that long for the request.
        let index = self.index(transfer).await?;
        let Some(stream) = self.dial(from, addresses).await else { return Ok(Reply::Unreachable) };
        let (mut sender, receiver) = stream.split();
        let bytes = Arc::<AtomicU64>::default();
        let sent = async {
            sender.send(serde_json::to_vec(&request)?).await.map_err(io::Error::other)?;
            send_all(&mut sender, paced(index, max_rate, &bytes)).await
        };
        sent.await
            .map_err(|error| Failure::Unavailable(format!("the connection to the volume's node broke: {error}")))?;
        self.apply(request.name, request.round, paced(frames(receiver), max_rate, &bytes)).await?;
        Ok(Reply::Sent { bytes: bytes.load(Ordering::Relaxed) })
    }

    pub(super) async fn open_stream(
        &self,
        node: NodeId,
        addresses: &[SocketAddr],
        conversation: &'static Conversation,
    ) -> io::Result<Stream> {
        let endpoint = crate::lock(&self.peers.endpoint).clone().filter(|_| !addresses.is_empty());
        let endpoint = endpoint.ok_or(io::ErrorKind::AddrNotAvailable)?;
        let attempts = addresses
            .iter()
            .map(|address| endpoint.open(*address, Expect::Node(node), conversation, DIAL_TIMEOUT).boxed());
        select_ok(attempts).await.map(|((_, stream), _)| stream).map_err(io::Error::other)
    }

    async fn dial(&self, node: NodeId, addresses: &[SocketAddr]) -> Option<Stream> {
        crate::lock(&self.peers.unreachable).retain(|_, failed| failed.elapsed() < REDIAL_DELAY);
        if addresses.is_empty() || crate::lock(&self.peers.unreachable).contains_key(&node) {
            return None;
        }
        match self.open_stream(node, addresses, &STANDBY).await {
            Ok(stream) => Some(stream),
            Err(error) => {
                tracing::info!(%node, %error, "cannot reach a volume's node, so its standby is sent through the leader");
                crate::lock(&self.peers.unreachable).insert(node, Instant::now());
                None
            }
        }
    }
}
