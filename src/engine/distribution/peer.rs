//! Both sides of `swarm-images/1`. A request is only a ticket: the source asks the leader what it may send for it.

use super::blocking;
use node::tracker::TrackerClient;
use node::transport::{Endpoint, Expect, IMAGES, Peer, ServeGuard, Stream};
use runtime::image::{ImageError, ImageStore, Piece, Pieces};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::NodeId;
use swarm_core::distribution::{Grant, Source, UPLOADS_MAX};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;
use wire::pb::images::{self as pb, from_source::Message as Sent, from_tracker, to_tracker};
use wire::{Message, Wire};

const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// A source that sends no block for this long is given up.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// So is a receiver that takes none for this long. It may be busy with its disk.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);
/// The leader assigns [`UPLOADS_MAX`]. This also covers uploads that it has given up on or never knew of.
const UPLOADS_HARD_MAX: usize = 3 * UPLOADS_MAX;
/// Blocks between the network and the thread that works on the disk.
const BLOCKS_AHEAD: usize = 4;
/// Of a reason that another node gives.
const REASON_CHARS_MAX: usize = 100;

/// A source that the leader has named, and the ticket to present to it.
pub(super) struct Offer {
    pub source: Source,
    pub address: Option<SocketAddr>,
    pub ticket: u64,
}

pub(super) fn serve(client: &TrackerClient, images: &ImageStore) -> ServeGuard {
    let shared = (client.clone(), images.clone(), Arc::new(Semaphore::new(UPLOADS_HARD_MAX)));
    client.endpoint.serve(&IMAGES, move |peer: Peer, mut stream: Stream| {
        let (client, images, uploads) = shared.clone();
        async move {
            let Some(identity) = peer.identity else { return };
            let uploaded = match authorize(&client, identity.node, &mut stream).await {
                Ok(grant) => upload(images, &uploads, grant, &mut stream).await,
                Err(reason) => Err(reason),
            };
            if let Err(reason) = uploaded {
                tracing::warn!(node = %identity.node, reason, "failed to send an image to a node");
                if send(&mut stream, Sent::Error(reason)).await.is_err() {
                    return;
                }
            }
            stream.finish();
        }
    })
}

async fn send(stream: &mut Stream, message: Sent) -> Result<(), String> {
    let sent = timeout(SEND_TIMEOUT, stream.send(pb::FromSource { message: Some(message) }.encode_to_vec())).await;
    sent.map_err(|_| "the receiver stopped reading")?.map_err(|error| error.to_string())
}

async fn authorize(client: &TrackerClient, requester: NodeId, stream: &mut Stream) -> Result<Grant, String> {
    let request =
        timeout(DIAL_TIMEOUT, stream.receive()).await.ok().and_then(|frame| pb::Fetch::decode(frame.ok()??).ok());
    let verify =
        pb::Verify { ticket: request.ok_or("the request is not valid")?.ticket, requester: requester.to_wire() };
    match client.open(to_tracker::Message::Verify(verify)).await.map_err(|error| error.to_string())?.1 {
        from_tracker::Message::Grant(grant) => Grant::from_wire(grant).map_err(|error| error.to_string()),
        _ => Err("the leader has not granted this download".to_owned()),
    }
}

async fn upload(images: ImageStore, uploads: &Semaphore, grant: Grant, stream: &mut Stream) -> Result<(), String> {
    let slot = (!grant.layers.is_empty()).then(|| uploads.try_acquire());
    let _slot = slot.transpose().map_err(|_| "it has too many uploads")?;
    let (out, mut pieces) = mpsc::channel(BLOCKS_AHEAD);
    let reading = blocking(move || images.send(&grant, &mut |piece| out.blocking_send(piece).is_ok()));
    while let Some(piece) = pieces.recv().await {
        let message = match piece {
            Piece::Blob(bytes) => Sent::Blob(bytes),
            Piece::Block(block) => Sent::Block(block),
        };
        send(stream, message).await?;
    }
    reading.await
}

async fn receive(stream: &mut Stream) -> Result<Option<Piece>, String> {
    let silent = |_| format!("it sent nothing for {} s", SILENCE_MAX.as_secs());
    let frame = timeout(SILENCE_MAX, stream.receive()).await.map_err(silent)?.map_err(|error| error.to_string())?;
    let Some(frame) = frame else { return Ok(None) };
    match pb::FromSource::decode(frame).ok().and_then(|frame| frame.message) {
        Some(Sent::Blob(bytes)) => Ok(Some(Piece::Blob(bytes))),
        Some(Sent::Block(block)) => Ok(Some(Piece::Block(block))),
        Some(Sent::Error(reason)) => Err(reason),
        None => Err("its response is not valid".to_owned()),
    }
}

/// Runs `consume` on a blocking thread over what the source sends, and calls `received` with the size of each block.
/// The error is short, and safe to print.
pub(super) async fn fetch<T: Send + 'static>(
    endpoint: &Endpoint,
    offer: &Offer,
    received: &(dyn Fn(usize) + Sync),
    consume: impl FnOnce(Pieces<'_>) -> Result<T, ImageError> + Send + 'static,
) -> Result<T, String> {
    let (forward, mut pieces) = mpsc::channel(BLOCKS_AHEAD);
    let pump = async {
        if let Err(reason) = download(endpoint, offer, received, &forward).await {
            // Fails only if the consumer has already finished.
            let _ = forward.send(Err(reason)).await;
        }
        drop(forward);
        std::future::pending().await
    };
    let result = tokio::select! {
        result = blocking(move || consume(&mut || pieces.blocking_recv().transpose())) => result,
        never = pump => never,
    };
    result.map_err(|reason| reason.chars().filter(|c| !c.is_control()).take(REASON_CHARS_MAX).collect())
}

async fn download(
    endpoint: &Endpoint,
    offer: &Offer,
    received: &(dyn Fn(usize) + Sync),
    forward: &mpsc::Sender<Result<Piece, String>>,
) -> Result<(), String> {
    let address = offer.address.ok_or("its address is unknown")?;
    let opened = endpoint.open(address, Expect::Node(offer.source.node), &IMAGES, DIAL_TIMEOUT).await;
    let (_, mut stream) = opened.map_err(|error| error.to_string())?;
    stream.send(pb::Fetch { ticket: offer.ticket }.encode_to_vec()).await.map_err(|error| error.to_string())?;
    while let Some(piece) = receive(&mut stream).await? {
        if let Piece::Block(block) = &piece {
            received(block.len());
        }
        if forward.send(Ok(piece)).await.is_err() {
            break;
        }
    }
    Ok(())
}
