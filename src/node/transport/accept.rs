//! The accepting side: who is let in, and which handler gets the stream.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use quinn::{Connection, Incoming};
use swarm_core::model::NodeRole;
use swarm_core::trust::KnownManagers;
use swarm_core::{ClusterId, NodeId};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::{debug, info};

use super::backlog::Backlog;
use super::conversation::{Conversation, Dialler, IMAGE_TRACKER, by_alpn};
use super::dial::{WELCOME, dialled_peer, wall_now};
use super::error::Refusal;
use super::runtime::{Driver, Runtimes};
use super::stream::Stream;
use crate::reserved::Thread;
use pki::PeerIdentity;

/// A handler's future.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Connections accepted at once: every node of the largest cluster with a few conversations each.
const CONNECTIONS_MAX: usize = 8192;
/// Of these, peers that show no certificate: hosts that join at the same moment. Nodes of the cluster always find
/// a place beside them.
pub(super) const STRANGERS_MAX: usize = 64;
/// How long such a peer may stay: a join may have to wait for an election.
pub(super) const STRANGER_TIME: Duration = Duration::from_secs(15);
/// How long it may take to read its answer.
const ANSWER_READ_TIMEOUT: Duration = Duration::from_secs(2);
/// From this many on, a caller must prove its address first (RFC 9000 section 8.1.2).
const RETRY_FROM: usize = CONNECTIONS_MAX / 4;
/// How long a handshake may take.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the first byte of a stream may take to follow the stream itself.
const OPENING_TIMEOUT: Duration = Duration::from_secs(5);
/// Streams handled at once per conversation.
const STREAMS_MAX: usize = 1024;
/// Of the image tracker, where every node keeps one stream open, and another for each image that it fetches.
const TRACKER_STREAMS_MAX: usize = 32 * 1024;

/// Who opened a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Peer {
    /// Its certificate's subject; `None` only in the joining conversation.
    pub identity: Option<PeerIdentity>,
    /// Where its packets come from.
    pub address: SocketAddr,
    /// Its certificate is a manager's, and it is no manager any more. Told only where such a peer is let in for that
    /// (`Dialler::OnceManager`).
    pub former: bool,
}

/// Serves the streams of one conversation. Closures of the same form are handlers.
pub trait Handler: Send + Sync + 'static {
    /// Serves one stream. Dropping the stream unfinished tells the peer that it was given up.
    fn handle(&self, peer: Peer, stream: Stream) -> BoxFuture<()>;
}

impl<F, Fut> Handler for F
where
    F: Fn(Peer, Stream) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = ()> + Send + 'static,
{
    fn handle(&self, peer: Peer, stream: Stream) -> BoxFuture<()> {
        Box::pin(self(peer, stream))
    }
}

#[derive(Clone)]
struct Registration {
    handler: Arc<dyn Handler>,
    thread: Option<Thread>,
    permits: Arc<Semaphore>,
    ended: CancellationToken,
}

/// Which conversations are served now.
#[derive(Default)]
pub(super) struct Registry {
    by_alpn: RwLock<BTreeMap<&'static str, Registration>>,
}

impl Registry {
    fn find(&self, conversation: &Conversation) -> Option<Registration> {
        let map = self.by_alpn.read().unwrap_or_else(PoisonError::into_inner);
        map.get(conversation.alpn).cloned()
    }

    /// Registers a handler in place of any other.
    pub(super) fn serve(
        self: &Arc<Self>,
        conversation: &'static Conversation,
        handler: Arc<dyn Handler>,
        thread: Option<Thread>,
    ) -> ServeGuard {
        let ended = CancellationToken::new();
        let streams = if *conversation == IMAGE_TRACKER { TRACKER_STREAMS_MAX } else { STREAMS_MAX };
        let permits = Arc::new(Semaphore::new(streams));
        let registration = Registration { handler, thread, permits, ended: ended.clone() };
        let mut map = self.by_alpn.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(old) = map.insert(conversation.alpn, registration) {
            old.ended.cancel();
        }
        drop(map);
        ServeGuard { registry: Arc::clone(self), conversation, ended }
    }
}

/// Serves while it lives: dropping it closes the conversation's connections and refuses new ones.
#[must_use = "the conversation is served only while this lives"]
pub struct ServeGuard {
    registry: Arc<Registry>,
    conversation: &'static Conversation,
    ended: CancellationToken,
}

impl Drop for ServeGuard {
    fn drop(&mut self) {
        if self.ended.is_cancelled() {
            return; // Another handler took over.
        }
        self.ended.cancel();
        let mut map = self.registry.by_alpn.write().unwrap_or_else(PoisonError::into_inner);
        map.remove(self.conversation.alpn);
    }
}

/// What is known of nodes beyond their certificates, which outlive it.
#[derive(Default)]
pub(super) struct Standing {
    /// Removed from the cluster.
    pub removed: BTreeSet<NodeId>,
    /// `None`: not known, and the certificate counts.
    pub managers: Option<KnownManagers>,
}

/// What the accepting side needs to know, cheap to copy into each connection's task.
#[derive(Clone)]
pub(super) struct Acceptor {
    pub registry: Arc<Registry>,
    pub own_cluster: watch::Receiver<Option<ClusterId>>,
    pub standing: watch::Receiver<Standing>,
    /// Places of peers without identity, and for how long they have one.
    pub strangers: Arc<Semaphore>,
    pub stranger_time: Duration,
    pub runtimes: Runtimes,
}

impl Acceptor {
    /// Accepts until the endpoint is closed.
    pub(super) async fn run(self, endpoint: quinn::Endpoint) {
        let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        let mut backlog = Backlog::default();
        while let Some(incoming) = backlog.next(&endpoint).await {
            let Ok(place) = Arc::clone(&places).try_acquire_owned() else {
                incoming.refuse();
                continue;
            };
            let taken = CONNECTIONS_MAX - places.available_permits();
            if taken > RETRY_FROM && incoming.may_retry() && !incoming.remote_address_validated() {
                // Refused only if the address is validated already, which was just excluded.
                let _ = incoming.retry();
                continue;
            }
            let acceptor = self.clone();
            self.runtimes.spawn_on_network(async move {
                acceptor.connection(incoming).await;
                drop(place);
            });
        }
    }

    async fn connection(mut self, incoming: Incoming) {
        let address = incoming.remote_address();
        let (handshake, driver) = Driver::of(|| incoming.into_future());
        let connection = match timeout(HANDSHAKE_TIMEOUT, handshake).await {
            Ok(Ok(connection)) => connection,
            Ok(Err(error)) => {
                info!(peer = %address, %error, "handshake of an incoming connection failed");
                return;
            }
            Err(_) => {
                debug!(peer = %address, "handshake of an incoming connection timed out");
                return;
            }
        };
        let Some(conversation) = negotiated(&connection) else {
            connection.close(Refusal::NotServed.code(), b"");
            return;
        };
        let mut peer = Peer { identity: dialled_peer(&connection), address, former: false };
        match self.let_in(conversation, &mut peer) {
            Ok((registration, None)) => {
                if let Some(thread) = &registration.thread {
                    driver.move_to(thread.clone());
                }
                super::config::raise_limits(&connection, conversation, STREAMS_MAX);
                if welcome(&connection).await {
                    self.streams(&connection, conversation, peer, &registration).await;
                }
            }
            Ok((registration, Some(_place))) => {
                let call = one_call(&connection, conversation, peer, &registration, &self.runtimes.daemon);
                if timeout(self.stranger_time, call).await.is_err() {
                    debug!(peer = %address, "request of an unauthenticated client timed out");
                }
                connection.close(Refusal::Abandoned.code(), b"");
            }
            Err(refusal) => {
                info!(peer = %address, protocol = conversation.alpn, reason = %refusal, "rejected a connection");
                connection.close(refusal.code(), b"");
                // The close must reach the peer before the connection is forgotten.
                connection.closed().await;
            }
        }
    }

    /// What serves the peer, and, if nobody knows it, its place among such.
    fn let_in(
        &mut self,
        conversation: &Conversation,
        peer: &mut Peer,
    ) -> Result<(Registration, Option<OwnedSemaphorePermit>), Refusal> {
        peer.former = self.admit(conversation, peer)?;
        let registration = self.registry.find(conversation).ok_or(Refusal::NotServed)?;
        let place = match peer.identity {
            Some(_) => None,
            None => Some(Arc::clone(&self.strangers).try_acquire_owned().map_err(|_| Refusal::Busy)?),
        };
        Ok((registration, place))
    }

    /// Whether the peer, which may come in, is a former manager.
    fn admit(&mut self, conversation: &Conversation, peer: &Peer) -> Result<bool, Refusal> {
        let Some(identity) = &peer.identity else {
            return match conversation.dialler {
                Dialler::Anyone => Ok(false),
                Dialler::Node | Dialler::Manager | Dialler::OnceManager => Err(Refusal::NoCertificate),
            };
        };
        if *self.own_cluster.borrow_and_update() != Some(identity.cluster) {
            return Err(Refusal::OtherCluster);
        }
        let standing = self.standing.borrow_and_update();
        if standing.removed.contains(&identity.node) {
            return Err(Refusal::Removed);
        }
        let accepted = |known: &KnownManagers| known.accepts(identity.node, identity.validity);
        let former = !standing.managers.as_ref().is_none_or(accepted);
        match (conversation.dialler, identity.role) {
            (Dialler::Manager | Dialler::OnceManager, NodeRole::Worker) => Err(Refusal::WrongRole),
            (Dialler::Manager, NodeRole::Manager) if former => Err(Refusal::NoLongerManager),
            (Dialler::Manager | Dialler::OnceManager, NodeRole::Manager) => Ok(former),
            (Dialler::Anyone | Dialler::Node, _) => Ok(false),
        }
    }

    /// Hands streams to the handler until the connection ends or must end.
    async fn streams(
        &mut self,
        connection: &Connection,
        conversation: &'static Conversation,
        peer: Peer,
        registration: &Registration,
    ) {
        let in_use = Arc::new(());
        loop {
            let halves = tokio::select! {
                halves = connection.accept_bi() => halves,
                () = registration.ended.cancelled() => {
                    connection.close(Refusal::NotServed.code(), b"");
                    return;
                }
                changed = self.standing.changed() => {
                    if changed.is_err() {
                        connection.close(Refusal::ShuttingDown.code(), b"");
                        return;
                    }
                    let refusal = match self.admit(conversation, &peer) {
                        Ok(former) if former == peer.former => continue,
                        // Its streams were begun as another's: it may come back as who it is now.
                        Ok(_) => Refusal::NoLongerManager,
                        Err(refusal) => refusal,
                    };
                    connection.close(refusal.code(), b"");
                    return;
                }
            };
            let Ok(halves) = halves else { return };
            if peer.identity.is_some_and(|it| wall_now() > it.validity.not_after) {
                connection.close(Refusal::CertificateExpired.code(), b"");
                return;
            }
            let mut stream = Stream::new(conversation, peer.address, halves, Some(Arc::clone(&in_use)));
            // Each half of a stream has a reference.
            super::config::raise_if_busy(connection, conversation, Arc::strong_count(&in_use) / 2);
            match Arc::clone(&registration.permits).try_acquire_owned() {
                Ok(permit) => {
                    let handler = Arc::clone(&registration.handler);
                    let handling = async move {
                        if let Ok(true) = timeout(OPENING_TIMEOUT, stream.expect_announcement()).await {
                            handler.handle(peer, stream).await;
                        }
                        drop(permit);
                    };
                    match &registration.thread {
                        Some(thread) => self.runtimes.spawn_on(thread, handling),
                        None => drop(self.runtimes.daemon.spawn(handling)),
                    }
                }
                Err(_) => stream.refuse(Refusal::Busy),
            }
        }
    }
}

/// The one stream of a peer without identity: it asks, reads its answer, and goes.
async fn one_call(
    connection: &Connection,
    conversation: &'static Conversation,
    peer: Peer,
    registration: &Registration,
    daemon: &Handle,
) {
    if !welcome(connection).await {
        return;
    }
    let Ok(halves) = connection.accept_bi().await else { return };
    let mut stream = Stream::new(conversation, peer.address, halves, None);
    if let Ok(true) = timeout(OPENING_TIMEOUT, stream.expect_announcement()).await {
        let handler = Arc::clone(&registration.handler);
        let answering = AbortOnDropHandle::new(daemon.spawn(async move { handler.handle(peer, stream).await }));
        if registration.ended.run_until_cancelled(answering).await.is_none() {
            return;
        }
    }
    // It closes when it has its answer.
    let _ = timeout(ANSWER_READ_TIMEOUT, connection.closed()).await;
}

fn negotiated(connection: &Connection) -> Option<&'static Conversation> {
    let data = connection.handshake_data()?;
    let data = data.downcast::<quinn::crypto::rustls::HandshakeData>().ok()?;
    by_alpn(data.protocol.as_deref()?)
}

/// Tells the dialling side that it is accepted.
async fn welcome(connection: &Connection) -> bool {
    let Ok(mut stream) = connection.open_uni().await else { return false };
    stream.write_all(&WELCOME).await.is_ok() && stream.finish().is_ok()
}
