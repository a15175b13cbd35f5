//! Snapshot transfer between managers, in chunks and on a connection of its own, so that heartbeats do not queue
//! behind it.
//!
//! The sender writes the length of the Raft message (8 bytes, big-endian) and then the message in chunks. The receiver
//! hands the whole message to Raft and acknowledges with an empty frame.

use super::raft::LogHandle;
use crate::transport::{Endpoint, Expect, Peer, SNAPSHOT, Stream, TransportError};
use bytes::Bytes;
use std::net::SocketAddr;
use std::time::Duration;
use swarm_core::NodeId;
use swarm_core::consensus::limits::MESSAGE_BYTES_MAX;
use tokio::time::timeout;

const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// For each chunk, so that a transfer takes as long as it needs while it makes progress.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);

/// Why a snapshot was not transferred. Raft sends it again.
#[derive(Debug, thiserror::Error)]
pub enum TransferError {
    #[error(transparent)]
    Transport(#[from] TransportError),
    #[error("the transfer made no progress for {} s", CHUNK_TIMEOUT.as_secs())]
    Stalled(#[from] tokio::time::error::Elapsed),
    #[error("the stream does not have the announced length")]
    Length,
}

/// Sends a Raft message that carries a snapshot.
pub async fn send(endpoint: &Endpoint, node: NodeId, address: SocketAddr, message: Bytes) -> Result<(), TransferError> {
    let (_, mut stream) = endpoint.open(address, Expect::Node(node), &SNAPSHOT, DIAL_TIMEOUT).await?;
    stream.send((message.len() as u64).to_be_bytes().to_vec()).await?;
    for chunk in message.chunks(SNAPSHOT.frame_bytes_max as usize) {
        timeout(CHUNK_TIMEOUT, stream.send(message.slice_ref(chunk))).await??;
    }
    stream.finish();
    timeout(CHUNK_TIMEOUT, stream.receive()).await??.map(drop).ok_or(TransferError::Length)
}

/// Receives one snapshot. The transport admits only current managers to this protocol.
pub async fn receive(peer: Peer, mut stream: Stream, log: LogHandle) {
    let Some(identity) = peer.identity else { return };
    match read_message(&mut stream).await {
        Ok(message) => {
            log.step(identity.node, message);
            // If the acknowledgement is lost, the sender repeats the transfer.
            if stream.send(Bytes::new()).await.is_ok() {
                stream.finish();
            }
        }
        Err(error) => tracing::warn!(node = %identity.node, %error, "failed to receive a snapshot"),
    }
}

async fn read_message(stream: &mut Stream) -> Result<Bytes, TransferError> {
    let header = timeout(CHUNK_TIMEOUT, stream.receive()).await??;
    let length = header.and_then(|header| usize::try_from(u64::from_be_bytes(header[..].try_into().ok()?)).ok());
    let length = length.filter(|length| *length <= MESSAGE_BYTES_MAX).ok_or(TransferError::Length)?;
    let mut message = Vec::new();
    while let Some(chunk) = timeout(CHUNK_TIMEOUT, stream.receive()).await?? {
        if message.len() + chunk.len() > length {
            return Err(TransferError::Length);
        }
        message.extend_from_slice(&chunk);
    }
    if message.len() == length { Ok(message.into()) } else { Err(TransferError::Length) }
}
