//! A node's streams to the leader's image tracker ([`swarm_core::distribution`]).

use crate::managers::Managers;
use crate::transport::{Endpoint, Expect, FrameSender, IMAGE_TRACKER, Refusal, TransportError};
use bytes::Bytes;
use std::net::SocketAddr;
use std::time::Duration;
use swarm_core::NodeId;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use wire::pb::images::{self as pb, from_tracker::Message as Reply, to_tracker::Message as Request};
use wire::{Message, Wire};

/// For a manager to answer the first request.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);
/// For the leader to take a request or to reply. It repeats `Wait` more often than this.
const IO_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an election is waited for, and the pause between attempts.
const LEADER_WAIT: Duration = Duration::from_secs(10);
const LEADER_PAUSE: Duration = Duration::from_millis(250);

/// Why there is no stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoTracker {
    /// The node that was asked has not started its manager yet.
    #[error("the managers do not track images")]
    Unsupported,
    #[error("the leader cannot be reached")]
    Unreachable,
}

/// Opens streams to the tracker.
#[derive(Clone)]
pub struct TrackerClient {
    pub endpoint: Endpoint,
    pub managers: Managers,
}

/// A stream to the leader. Dropping it withdraws what was reported or claimed on it.
pub struct TrackerStream {
    leader: NodeId,
    managers: Managers,
    sender: FrameSender,
    replies: mpsc::Receiver<Reply>,
    _reader: AbortOnDropHandle<()>,
}

fn encode(request: Request) -> Bytes {
    pb::ToTracker { message: Some(request) }.encode_to_vec().into()
}

fn decode(frame: Bytes) -> Option<Reply> {
    pb::FromTracker::decode(frame).ok()?.message
}

impl TrackerClient {
    /// Finds the leader, and returns the stream with the reply to `first`.
    pub async fn open(&self, first: Request) -> Result<(TrackerStream, Reply), NoTracker> {
        self.managers.await_leader().await;
        if matches!(first, Request::Report(_)) {
            self.managers.yield_to_sessions().await;
        }
        let (began, first) = (Instant::now(), encode(first));
        loop {
            match self.open_once(&first).await {
                Err(NoTracker::Unreachable) if began.elapsed() < LEADER_WAIT => {
                    sleep(LEADER_PAUSE + self.managers.reconnect_jitter()).await
                }
                result => return result,
            }
        }
    }

    async fn open_once(&self, first: &Bytes) -> Result<(TrackerStream, Reply), NoTracker> {
        let mut error = NoTracker::Unreachable;
        for (mut node, mut address) in self.managers.in_order() {
            // A manager may redirect once.
            for _ in 0..2 {
                let opened = self.endpoint.open_answered(
                    address,
                    Expect::Node(node),
                    &IMAGE_TRACKER,
                    first.clone(),
                    OPEN_TIMEOUT,
                );
                let (stream, frame) = match opened.await {
                    Ok(opened) => opened,
                    Err(TransportError::Refused { refusal: Refusal::NotServed, .. }) => {
                        error = NoTracker::Unsupported;
                        break;
                    }
                    Err(_) => break,
                };
                match decode(frame) {
                    Some(Reply::Redirect(to)) => {
                        let (Ok(Some(leader)), Ok(Some(at))) =
                            (Option::<NodeId>::from_wire(to.leader), Option::<SocketAddr>::from_wire(to.address))
                        else {
                            break;
                        };
                        // A follower would otherwise keep a connection to every node for another minute.
                        self.endpoint.release(address, Expect::Node(node), &IMAGE_TRACKER);
                        (node, address) = (leader, at);
                    }
                    Some(reply) => return Ok((TrackerStream::new(node, self.managers.clone(), stream), reply)),
                    None => break,
                }
            }
        }
        Err(error)
    }
}

impl TrackerStream {
    fn new(leader: NodeId, managers: Managers, stream: crate::transport::Stream) -> Self {
        let ((sender, mut receiver), (forward, replies)) = (stream.split(), mpsc::channel(1));
        // Receiving a frame is not cancel-safe, so it has its own task.
        let reader = tokio::spawn(async move {
            while let Some(reply) = receiver.receive().await.ok().flatten().and_then(decode) {
                if forward.send(reply).await.is_err() {
                    return;
                }
            }
        });
        Self { leader, managers, sender, replies, _reader: AbortOnDropHandle::new(reader) }
    }

    /// `None` if the leader is lost.
    pub async fn send(&mut self, request: Request) -> Option<()> {
        timeout(IO_TIMEOUT, self.sender.send(encode(request))).await.ok()?.ok()
    }

    /// The reply that is due; `None` if the leader is lost.
    pub async fn reply(&mut self) -> Option<Reply> {
        timeout(IO_TIMEOUT, self.next()).await.ok()?
    }

    /// Waits for a reply without a time limit; `None` once the stream ends or another manager leads. Cancel-safe.
    pub async fn next(&mut self) -> Option<Reply> {
        let mut book = self.managers.watch();
        loop {
            tokio::select! {
                reply = self.replies.recv() => return reply,
                () = book.changed() => if self.managers.leader().is_some_and(|(leader, _)| leader != self.leader) {
                    return None;
                },
            }
        }
    }

    /// Reports that the download has succeeded, and ends the stream.
    pub async fn done(mut self) {
        if self.send(Request::Done(pb::Empty {})).await.is_some() {
            self.sender.finish();
            // If it is lost, the leader counts a failed pull, which costs nothing.
            let _ = timeout(IO_TIMEOUT, self.sender.delivered()).await;
        }
    }
}
