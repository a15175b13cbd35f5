//! The endpoint: one UDP socket, our identity, dialling and serving.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::unix::net::UnixDatagram;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use swarm_core::path::tunnel_address;
use swarm_core::trust::{CaDigest, KnownManagers};
use swarm_core::{ClusterId, NodeId};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::accept::{Acceptor, Handler, Peer, Registry, STRANGER_TIME, STRANGERS_MAX, ServeGuard, Standing};
use super::config::{DialTrust, endpoint_config, server_config};
use super::conversation::{Conversation, JOIN, PORTS, RAFT, SNAPSHOT};
use super::dial::{Established, Expect, dial, dial_first};
use super::error::{Refusal, TransportError};
use super::pool::{Pool, SWEEP_PERIOD};
use super::runtime::{Driver, Runtimes};
use super::socket::ClosableSocket;
use super::stream::Stream;
use super::tunnel::{self, GossipTunnel};
use crate::reserved::Thread;
use pki::{NodeIdentity, PeerIdentity};

/// UDP port on which nodes listen for each other.
pub const QUIC_PORT: u16 = 2377;
/// How long a peer may take to send a request that it has begun.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long closing waits for the last packets to be acknowledged.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a node's own address is tried alone, before its public ones and then the tunnel are tried too.
const PUBLIC_DELAY: Duration = Duration::from_millis(100);
const TUNNEL_DELAY: Duration = Duration::from_millis(300);

/// Addresses that NAT forwards to managers.
pub type PublicAddresses = BTreeMap<NodeId, Vec<IpAddr>>;

/// The endpoint inside the overlay's tunnel, and the peers that need it.
#[derive(Clone)]
struct Tunnelled {
    quic: quinn::Endpoint,
    socket: Arc<tunnel::QuicTunnel>,
    peers: watch::Receiver<BTreeSet<NodeId>>,
}

/// Our identity and its number: connections made with an older one are not used again.
#[derive(Clone)]
struct Current {
    number: u64,
    identity: Option<Arc<NodeIdentity>>,
}

struct Inner {
    quic: quinn::Endpoint,
    socket: Arc<ClosableSocket>,
    /// `None` once it has moved to Raft's thread.
    driver: Mutex<Option<Driver>>,
    pool: Pool,
    acceptor: Acceptor,
    public: watch::Sender<PublicAddresses>,
    resolved: watch::Sender<PublicAddresses>,
    tunnel: watch::Sender<Option<Tunnelled>>,
    registry: Arc<Registry>,
    current: watch::Sender<Current>,
    own_cluster: watch::Sender<Option<ClusterId>>,
    standing: watch::Sender<Standing>,
    closing: CancellationToken,
}

impl Inner {
    fn close(&self) {
        self.quic.close(Refusal::ShuttingDown.code(), b"");
        self.tunnel.borrow().iter().for_each(|tunnel| tunnel.quic.close(Refusal::ShuttingDown.code(), b""));
        self.closing.cancel();
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.close();
    }
}

/// Handle of the transport. Clones share one socket.
#[derive(Clone)]
pub struct Endpoint {
    inner: Arc<Inner>,
}

impl Endpoint {
    /// Opens the socket and, with an identity, starts accepting. Without one only
    /// [`Endpoint::join_call`] works until [`Endpoint::set_identity`]. Needs a tokio runtime.
    pub fn bind(address: SocketAddr, identity: Option<NodeIdentity>) -> Result<Self, TransportError> {
        Self::bind_with(address, identity, STRANGER_TIME)
    }

    /// [`Endpoint::bind`] where peers without a certificate may stay for `stranger_time`.
    pub(super) fn bind_with(
        address: SocketAddr,
        identity: Option<NodeIdentity>,
        stranger_time: Duration,
    ) -> Result<Self, TransportError> {
        let bind = |source| TransportError::Bind { address, source: Arc::new(source) };
        let socket = UdpSocket::bind(address).map_err(bind)?;
        super::socket::enlarge_receive_buffer(&socket);
        let server = identity.as_ref().map(server_config).transpose()?;
        let config = endpoint_config(identity.as_ref())?;
        let runtimes = Runtimes::new().map_err(bind)?;
        let socket = ClosableSocket::new(socket, &runtimes.network).map_err(bind)?;
        let runtime = Arc::new(runtimes.clone());
        let (quic, driver) =
            Driver::of(|| quinn::Endpoint::new_with_abstract_socket(config, server, socket.clone(), runtime));
        let (own_cluster, own_cluster_seen) = watch::channel(identity.as_ref().map(|identity| identity.peer().cluster));
        let (standing, standing_seen) = watch::channel(Standing::default());
        let (current, _) = watch::channel(Current { number: 0, identity: identity.map(Arc::new) });
        let registry = Arc::new(Registry::default());
        let strangers = Arc::new(Semaphore::new(STRANGERS_MAX));
        let acceptor = Acceptor {
            registry: registry.clone(),
            own_cluster: own_cluster_seen,
            standing: standing_seen,
            strangers,
            stranger_time,
            runtimes: runtimes.clone(),
        };
        let inner = Arc::new(Inner {
            quic: quic.map_err(bind)?,
            socket,
            driver: Mutex::new(Some(driver)),
            pool: Pool::default(),
            acceptor: acceptor.clone(),
            public: watch::Sender::default(),
            resolved: watch::Sender::default(),
            tunnel: watch::Sender::new(None),
            registry,
            current,
            own_cluster,
            standing,
            closing: CancellationToken::new(),
        });
        runtimes.spawn_on_network(acceptor.run(inner.quic.clone()));
        runtimes.spawn_on_network(sweep(Arc::downgrade(&inner), inner.closing.clone()));
        Ok(Self { inner })
    }

    /// Another endpoint with the same identity, on an ephemeral port. It only dials, and accepts no connections.
    pub(crate) fn on_ephemeral_port(&self) -> Result<Self, TransportError> {
        let other = Self::bind(SocketAddr::new(self.local_address()?.ip(), 0), None)?;
        other.inner.current.send_replace(self.inner.current.borrow().clone());
        Ok(other)
    }

    /// Also accepts and dials through the data path's `socket` from now on. Returns gossip's share of it.
    pub(crate) fn use_tunnel(&self, socket: UnixDatagram) -> Result<GossipTunnel, TransportError> {
        let address = self.local_address()?;
        let failed = |source| TransportError::Bind { address, source: Arc::new(source) };
        let (gossip, socket) = tunnel::open(socket, self.inner.closing.clone()).map_err(failed)?;
        let identity = self.inner.current.borrow().identity.clone();
        let (config, server) =
            (endpoint_config(identity.as_deref())?, identity.as_deref().map(server_config).transpose()?);
        let runtimes = &self.inner.acceptor.runtimes;
        let runtime = Arc::new(runtimes.clone());
        let socket = Arc::new(socket);
        let quic =
            quinn::Endpoint::new_with_abstract_socket(config, server, socket.clone(), runtime).map_err(failed)?;
        runtimes.spawn_on_network(self.inner.acceptor.clone().run(quic.clone()));
        if let Some(old) = self.inner.tunnel.send_replace(Some(Tunnelled { quic, socket, peers: gossip.peers.clone() }))
        {
            old.quic.close(Refusal::ShuttingDown.code(), b"");
        }
        Ok(gossip)
    }

    /// These are tried too when a manager does not respond at its own address.
    pub(crate) fn set_public_addresses(&self, public: PublicAddresses) {
        self.inner.public.send_replace(public);
    }

    /// Further addresses of managers, from DNS. They are tried like the public ones.
    pub(crate) fn resolved_addresses(&self) -> &watch::Sender<PublicAddresses> {
        &self.inner.resolved
    }

    pub(crate) fn public_addresses(&self) -> PublicAddresses {
        self.inner.public.borrow().clone()
    }

    /// Has the data path check its route to a node that has fallen silent. If only the link between the two has failed, new
    /// connections then go through a relay within seconds.
    pub fn check_path(&self, node: NodeId) {
        self.inner.tunnel.borrow().iter().for_each(|tunnel| tunnel.socket.check_path(node));
    }

    /// Whether the data path has said that `node` is reached through the tunnel.
    pub fn is_tunnelled(&self, node: NodeId) -> bool {
        self.inner.tunnel.borrow().as_ref().is_some_and(|tunnel| tunnel.peers.borrow().contains(&node))
    }

    /// Whether `node` responds at exactly `address`, which may be its [`tunnel_address`].
    pub async fn accepts_connection(&self, node: NodeId, address: SocketAddr, within: Duration) -> bool {
        let Some(identity) = self.inner.current.borrow().identity.clone() else { return false };
        let tunnel = self.inner.tunnel.borrow().clone().filter(|_| address == tunnel_address(node));
        let quic = tunnel.as_ref().map_or(&self.inner.quic, |tunnel| &tunnel.quic);
        let dialled =
            dial(quic, address, Expect::Node(node), &PORTS, &DialTrust::Cluster(&identity), Instant::now() + within)
                .await;
        matches!(dialled, Ok(_) | Err(TransportError::Refused { .. } | TransportError::CertificateRefused { .. }))
    }

    /// Where to dial after `address`, and after how long. Consensus does not depend on the overlay, and a test of ports
    /// is of one address.
    fn alternatives(
        &self,
        address: SocketAddr,
        expect: Expect,
        conversation: &Conversation,
    ) -> Vec<(Duration, quinn::Endpoint, SocketAddr)> {
        let Expect::Node(node) = expect else { return Vec::new() };
        let known = [&self.inner.public, &self.inner.resolved].into_iter().filter(|_| *conversation != PORTS);
        let public = known
            .flat_map(|all| all.borrow().get(&node).cloned().unwrap_or_default())
            .map(|ip| (PUBLIC_DELAY, self.inner.quic.clone(), SocketAddr::new(ip, address.port())));
        let may_tunnel = ![&RAFT, &SNAPSHOT, &PORTS].contains(&conversation) && self.is_tunnelled(node);
        let tunnel = self.inner.tunnel.borrow().clone().filter(|_| may_tunnel);
        public.chain(tunnel.map(|tunnel| (TUNNEL_DELAY, tunnel.quic, tunnel_address(node)))).collect()
    }

    /// The address the socket is bound to.
    pub fn local_address(&self) -> Result<SocketAddr, TransportError> {
        self.inner.quic.local_addr().map_err(|_| TransportError::Closed)
    }

    /// How many connections it has dialled since its start, answered or not. (Those that are open would count strangers
    /// who take this port for another's.)
    #[cfg(test)]
    pub(super) fn dialled(&self) -> u64 {
        self.inner.quic.stats().outgoing_handshakes
    }

    /// Our present identity's subject; `None` before joining.
    #[must_use]
    pub fn identity(&self) -> Option<PeerIdentity> {
        self.inner.current.borrow().identity.as_ref().map(|identity| identity.peer())
    }

    /// Uses a new certificate for all new connections; open streams continue under the old one.
    pub fn set_identity(&self, identity: NodeIdentity) -> Result<(), TransportError> {
        let server = server_config(&identity)?;
        self.inner.own_cluster.send_replace(Some(identity.peer().cluster));
        self.inner.tunnel.borrow().iter().for_each(|tunnel| tunnel.quic.set_server_config(Some(server.clone())));
        self.inner.quic.set_server_config(Some(server));
        self.inner.current.send_modify(|current| {
            current.number += 1;
            current.identity = Some(Arc::new(identity));
        });
        Ok(())
    }

    /// Replaces the set of nodes that were removed from the cluster and whose certificates still
    /// live: their connections are closed and new ones refused.
    pub fn set_removed(&self, nodes: BTreeSet<NodeId>) {
        let gone = |established: &Established| nodes.contains(&established.peer.node);
        self.inner.pool.close_where(gone, Refusal::Removed.code());
        self.inner.standing.send_modify(|standing| standing.removed = nodes);
    }

    /// Who is taken for a manager besides having a manager's certificate; `None`: whoever has one. Connections of
    /// others in the conversations of managers are closed and new ones refused.
    pub fn set_managers(&self, managers: Option<KnownManagers>) {
        self.inner.standing.send_modify(|standing| standing.managers = managers);
    }

    /// The pool that drives the connections. What runs there must never block.
    pub(crate) fn network(&self) -> &Thread {
        &self.inner.acceptor.runtimes.network
    }

    /// Like [`Endpoint::serve`], but the handler runs in the [network pool](Self::network).
    pub(crate) fn serve_on_network(&self, conversation: &'static Conversation, handler: impl Handler) -> ServeGuard {
        self.inner.registry.serve(conversation, Arc::new(handler), Some(self.network().clone()))
    }

    /// Serves a conversation with a handler of streams while the guard lives. The handler runs on the daemon's runtime.
    pub fn serve(&self, conversation: &'static Conversation, handler: impl Handler) -> ServeGuard {
        self.inner.registry.serve(conversation, Arc::new(handler), None)
    }

    /// Like [`Endpoint::serve`], but the protocol's connections and handlers run on `thread`. So does the task that reads
    /// the socket, for the rest of the endpoint's life.
    pub(crate) fn serve_on(
        &self,
        thread: &Thread,
        conversation: &'static Conversation,
        handler: impl Handler,
    ) -> std::io::Result<ServeGuard> {
        let mut driver = self.inner.driver.lock().unwrap_or_else(PoisonError::into_inner);
        if driver.is_some() {
            self.inner.socket.move_to(thread)?;
        }
        if let Some(driver) = driver.take() {
            driver.move_to(thread.clone());
        }
        Ok(self.inner.registry.serve(conversation, Arc::new(handler), Some(thread.clone())))
    }

    /// Serves a conversation of calls: `answer` makes the reply to a request. `None` gives the
    /// request up (the caller sees [`Refusal::Abandoned`]); errors belong into the reply.
    pub fn serve_calls<F, Fut>(&self, conversation: &'static Conversation, answer: F) -> ServeGuard
    where
        F: Fn(Peer, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Option<Bytes>> + Send + 'static,
    {
        let answer = Arc::new(answer);
        self.serve(conversation, move |peer, stream| {
            let answer = Arc::clone(&answer);
            async move { answer_one(peer, stream, conversation, &*answer).await }
        })
    }

    /// Sends one request and waits for its reply, `within` a time that includes dialling.
    ///
    /// A kept connection that turns out to be dead is replaced before anything is sent; a request
    /// that was sent is never sent again.
    pub async fn call(
        &self,
        address: SocketAddr,
        expect: Expect,
        conversation: &'static Conversation,
        request: impl Into<Bytes>,
        within: Duration,
    ) -> Result<Bytes, TransportError> {
        let deadline = Instant::now() + within;
        let (established, mut stream) = self.open_by(address, expect, conversation, deadline).await?;
        let exchange = exchange(&mut stream, request.into(), address);
        let reply = self.await_response(address, expect, conversation, &established, deadline, exchange).await;
        reply.ok_or(TransportError::Deadline { address, waited: within })?
    }

    /// Opens a stream of frames, `within` a time for dialling. Also returns who answered.
    pub async fn open(
        &self,
        address: SocketAddr,
        expect: Expect,
        conversation: &'static Conversation,
        within: Duration,
    ) -> Result<(PeerIdentity, Stream), TransportError> {
        let deadline = Instant::now() + within;
        let (established, stream) = self.open_by(address, expect, conversation, deadline).await?;
        Ok((established.peer, stream))
    }

    /// Opens a stream and sends its first frame, which the other side answers with one; `within` a time for all of
    /// it. A kept connection that says nothing is forgotten, so that the next attempt dials.
    pub async fn open_answered(
        &self,
        address: SocketAddr,
        expect: Expect,
        conversation: &'static Conversation,
        first: impl Into<Bytes>,
        within: Duration,
    ) -> Result<(Stream, Bytes), TransportError> {
        let deadline = Instant::now() + within;
        let (established, mut stream) = self.open_by(address, expect, conversation, deadline).await?;
        let greeting = async {
            stream.send(first).await?;
            stream.receive().await?.ok_or(TransportError::EndedEarly { address })
        };
        let answer = self.await_response(address, expect, conversation, &established, deadline, greeting).await;
        let answer = answer.ok_or(TransportError::Deadline { address, waited: within })?;
        Ok((stream, answer?))
    }

    /// One call of the joining conversation, to a node that proves to have the CA of `digest`;
    /// this node shows no certificate. The connection is closed afterwards.
    pub async fn join_call(
        &self,
        address: SocketAddr,
        digest: CaDigest,
        request: impl Into<Bytes>,
        within: Duration,
    ) -> Result<Bytes, TransportError> {
        let deadline = Instant::now() + within;
        let trust = DialTrust::Pinned(digest);
        let quic = &self.inner.quic;
        let established = dial(quic, address, Expect::Manager, &JOIN, &trust, deadline).await?;
        let mut stream = self.stream_on(&established, address, &JOIN, deadline).await?;
        let reply = timeout_at(deadline, exchange(&mut stream, request.into(), address)).await;
        established.connection.close(quinn::VarInt::from_u32(0), b"");
        reply.unwrap_or(Err(TransportError::Deadline { address, waited: within }))
    }

    /// Stops keeping a connection for reuse.
    pub(crate) fn release(&self, address: SocketAddr, expect: Expect, conversation: &'static Conversation) {
        self.inner.pool.release(address, expect, conversation);
    }

    /// Whether both are handles of one endpoint.
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.inner, &other.inner)
    }

    /// Closes all connections and frees the port, even if clones of this handle remain.
    pub async fn close(&self) {
        self.inner.close();
        if timeout(CLOSE_TIMEOUT, self.inner.quic.wait_idle()).await.is_err() {
            debug!("peers did not acknowledge the closing of their connections");
        }
        self.inner.socket.close();
    }

    async fn open_by(
        &self,
        address: SocketAddr,
        expect: Expect,
        conversation: &'static Conversation,
        deadline: Instant,
    ) -> Result<(Established, Stream), TransportError> {
        let current = self.inner.current.borrow().clone();
        let identity = current.identity.ok_or(TransportError::NoIdentity)?;
        let quic = &self.inner.quic;
        let established = self
            .inner
            .pool
            .get(address, expect, conversation, current.number, deadline, async || {
                let trust = DialTrust::Cluster(&identity);
                let first = (Duration::ZERO, quic.clone(), address);
                let ways = [first].into_iter().chain(self.alternatives(address, expect, conversation)).collect();
                dial_first(ways, expect, conversation, &trust, deadline).await
            })
            .await?;
        if self.inner.standing.borrow().removed.contains(&established.peer.node) {
            established.connection.close(Refusal::Removed.code(), b"");
            return Err(TransportError::Refused { address, refusal: Refusal::Removed });
        }
        let stream = self.stream_on(&established, address, conversation, deadline).await?;
        Ok((established, stream))
    }

    /// Records a response on a pooled connection. Returns `None` at the deadline, and then forgets the connection if no
    /// packet arrived meanwhile.
    async fn await_response(
        &self,
        address: SocketAddr,
        expect: Expect,
        conversation: &'static Conversation,
        established: &Established,
        deadline: Instant,
        response: impl Future<Output = Result<Bytes, TransportError>>,
    ) -> Option<Result<Bytes, TransportError>> {
        let heard = established.connection.stats().udp_rx.datagrams;
        let Ok(response) = timeout_at(deadline, response).await else {
            if established.connection.stats().udp_rx.datagrams == heard {
                self.inner.pool.forget(address, expect, conversation, established);
            }
            return None;
        };
        Some(response.inspect(|_| established.last_response.record()))
    }

    /// Opens a stream on a connection; waits while the peer allows no further one.
    async fn stream_on(
        &self,
        established: &Established,
        address: SocketAddr,
        conversation: &'static Conversation,
        deadline: Instant,
    ) -> Result<Stream, TransportError> {
        let halves = match timeout_at(deadline, established.connection.open_bi()).await {
            Ok(Ok(halves)) => halves,
            Ok(Err(error)) => return Err(super::error::from_connection(address, &error)),
            Err(_) => {
                return Err(TransportError::Refused { address, refusal: Refusal::Busy });
            }
        };
        let in_use = Some(Arc::clone(&established.in_use));
        let mut stream = Stream::new(conversation, address, halves, in_use);
        stream.announce().await?;
        Ok(stream)
    }
}

/// One request and its reply.
async fn exchange(stream: &mut Stream, request: Bytes, address: SocketAddr) -> Result<Bytes, TransportError> {
    stream.send(request).await?;
    stream.finish();
    stream.receive().await?.ok_or(TransportError::EndedEarly { address })
}

/// The serving side of a call.
async fn answer_one<F, Fut>(peer: Peer, mut stream: Stream, conversation: &'static Conversation, answer: &F)
where
    F: Fn(Peer, Bytes) -> Fut,
    Fut: Future<Output = Option<Bytes>>,
{
    let request = match timeout(REQUEST_TIMEOUT, stream.receive()).await {
        Ok(Ok(Some(request))) => request,
        Ok(Ok(None)) | Err(_) => return,
        Ok(Err(error)) => {
            debug!(protocol = conversation.alpn, %error, "failed to receive a request");
            return;
        }
    };
    let Some(reply) = answer(peer, request).await else { return };
    match stream.send(reply).await {
        Ok(()) => stream.finish(),
        Err(error) => debug!(protocol = conversation.alpn, %error, "failed to send a response"),
    }
}

async fn sweep(inner: std::sync::Weak<Inner>, closing: CancellationToken) {
    let mut ticks = interval(SWEEP_PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while closing.run_until_cancelled(ticks.tick()).await.is_some() {
        match inner.upgrade() {
            Some(inner) => inner.pool.sweep(),
            None => return,
        }
    }
}
