//! Tests the three UDP ports between this node and a peer, in each direction separately (`swarm-ports/1`).
//!
//! Over a mutually authenticated stream, the nodes exchange their addresses and a random probe. Each then sends the
//! other's probe to the other's ports and reports on the stream which of its own ports were reached. Probes come from an
//! ephemeral port, so a stateful firewall treats them as new traffic, and nothing replies to them.

mod listener;
#[cfg(test)]
mod tests;

use crate::gossip::Snapshot;
use crate::transport::{Endpoint, Expect, PORTS, Peer, ServeGuard, Stream, TransportError};
use listener::{Listener, PREFIX, Probe, new_probe};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use swarm_core::NodeId;
use swarm_core::membership::{MemberInfo, Members};
use tokio::net::UdpSocket;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// How long each round waits for its probes, in milliseconds. From the second round on, the check ends once all ports
/// were reached.
const ROUND_MS: [u64; 6] = [10, 20, 200, 300, 400, 500];
/// Timeouts for connecting from the node's own port, and then from an ephemeral one.
const DIAL_TIMEOUT: Duration = Duration::from_millis(1500);
const SECOND_DIAL_TIMEOUT: Duration = Duration::from_secs(4);
/// Timeout for all rounds.
const ROUNDS_TIMEOUT: Duration = Duration::from_secs(10);
/// Checks by other nodes that are served at once. Each costs a copy of every incoming UDP packet.
const SERVED_MAX: usize = 64;
const SERVED_PER_PEER_MAX: usize = 4;
const PING_ATTEMPTS: usize = 5;
const PING_TIMEOUT: Duration = Duration::from_millis(600);

/// The result for one peer. Arrays are in the order control, gossip, data path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reachability {
    pub own: [SocketAddr; 3],
    pub peer: [SocketAddr; 3],
    /// Whether this node's probes reached each of the peer's ports.
    pub outbound: [bool; 3],
    /// Whether the peer's probes reached each of this node's ports.
    pub inbound: [bool; 3],
    /// The peer's clock is at least this far ahead of this node's (negative: behind).
    pub skew_ms: i64,
}

/// Why a check has no result.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    #[error("no response from the control port")]
    NoResponse,
    #[error("the check timed out")]
    Timeout,
    #[error("cannot open a raw socket: {0}")]
    Listen(io::Error),
    #[error("the peer sent an invalid message")]
    Protocol,
    #[error("its address {0} is not probed: it is not a unicast address known from the connection or from gossip")]
    Address(IpAddr),
    #[error(transparent)]
    Transport(#[from] TransportError),
}

#[derive(Serialize, Deserialize)]
struct Hello {
    addresses: [SocketAddr; 3],
    probe: Probe,
}

impl Hello {
    /// Keeps a peer from directing datagrams of its choice at others. `remote` is the other end of the connection.
    fn verify(&self, remote: IpAddr, gossiped: Option<[SocketAddr; 3]>) -> Result<(), CheckError> {
        if !self.probe.starts_with(PREFIX) {
            return Err(CheckError::Protocol);
        }
        let remote = remote.to_canonical();
        let is_allowed = |target: &SocketAddr| {
            let ip = target.ip().to_canonical();
            let is_known = ip == remote || gossiped.is_some_and(|known| known.contains(target));
            is_known && !ip.is_multicast() && !ip.is_unspecified() && (!ip.is_loopback() || remote.is_loopback())
        };
        let refused = self.addresses.iter().find(|target| !is_allowed(target));
        refused.map_or(Ok(()), |target| Err(CheckError::Address(target.ip())))
    }
}

/// The peers whose checks are being served, once per check.
#[derive(Default)]
struct Served(Mutex<Vec<Weak<NodeId>>>);

impl Served {
    /// The check counts until the result is dropped.
    fn admit(&self, node: NodeId) -> Option<Arc<NodeId>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|permit| permit.strong_count() > 0);
        let of_node = all.iter().filter_map(Weak::upgrade).filter(|other| **other == node).count();
        let permit = (all.len() < SERVED_MAX && of_node < SERVED_PER_PEER_MAX).then(|| Arc::new(node))?;
        all.push(Arc::downgrade(&permit));
        Some(permit)
    }
}

#[derive(Serialize, Deserialize)]
struct Report {
    arrived: [bool; 3],
    wall_ms: i64,
}

/// Runs checks from this node, and serves those of others.
#[derive(Clone)]
pub struct PortChecker {
    endpoint: Endpoint,
    gossip: watch::Receiver<Snapshot>,
}

impl PortChecker {
    pub(crate) fn new(endpoint: Endpoint, gossip: watch::Receiver<Snapshot>) -> Self {
        Self { endpoint, gossip }
    }

    /// The other nodes that gossip has heard of.
    pub fn members(&self) -> Members {
        self.gossip.borrow().members.clone()
    }

    pub(crate) fn serve(&self) -> ServeGuard {
        let (checker, served) = (self.clone(), Served::default());
        self.endpoint.serve(&PORTS, move |peer: Peer, stream: Stream| {
            let (checker, permit) = (checker.clone(), peer.identity.as_ref().and_then(|peer| served.admit(peer.node)));
            async move {
                let Some(node) = permit else { return };
                let response = checker.respond(stream, *node, peer.address.ip());
                if let Ok(Err(error)) = timeout(ROUNDS_TIMEOUT, response).await {
                    tracing::info!(peer = %peer.address, %error, "a peer's port check did not complete");
                }
            }
        })
    }

    /// Checks the ports between this node and `node`, whose control port is `control`.
    pub async fn check(&self, node: NodeId, control: SocketAddr) -> Result<Reachability, CheckError> {
        use TransportError::{Deadline, Lost, Unreachable};
        let own = self.hello();
        let expect = Expect::Node(node);
        let mut opened = self.endpoint.open_answered(control, expect, &PORTS, encode(&own), DIAL_TIMEOUT).await;
        // Between two control ports, a block in either direction stops both. From another port, only ours counts.
        let client;
        if let Err(Unreachable { .. } | Deadline { .. } | Lost { .. }) = opened {
            client = self.endpoint.on_ephemeral_port()?;
            opened = client.open_answered(control, expect, &PORTS, encode(&own), SECOND_DIAL_TIMEOUT).await;
        }
        let (mut stream, frame) = opened.map_err(|error| match error {
            Unreachable { .. } => CheckError::NoResponse,
            error => error.into(),
        })?;
        let peer = decode(&frame)?;
        // The peer's first probes may be missed. It repeats them in the second round.
        let listener = self.listen(&own, &peer, node, control.ip())?;
        let rounds = self.rounds(&mut stream, listener, &own, &peer);
        timeout(ROUNDS_TIMEOUT, rounds).await.map_err(|_| CheckError::Timeout)?
    }

    async fn respond(&self, mut stream: Stream, node: NodeId, remote: IpAddr) -> Result<Reachability, CheckError> {
        let (peer, own) = (receive(&mut stream).await?, self.hello());
        let listener = self.listen(&own, &peer, node, remote)?;
        stream.send(encode(&own)).await?;
        self.rounds(&mut stream, listener, &own, &peer).await
    }

    fn hello(&self) -> Hello {
        Hello { addresses: addresses(&self.gossip.borrow().own.info), probe: new_probe() }
    }

    /// Verifies what `node` has sent before it opens the raw socket.
    fn listen(&self, own: &Hello, peer: &Hello, node: NodeId, remote: IpAddr) -> Result<Listener, CheckError> {
        peer.verify(remote, self.members().get(&node).map(|member| addresses(&member.identity.info)))?;
        Listener::open(own.addresses, own.probe).map_err(CheckError::Listen)
    }

    /// Both sides run the same rounds and see both reports, so they stop together.
    async fn rounds(
        &self,
        stream: &mut Stream,
        mut listener: Listener,
        own: &Hello,
        peer: &Hello,
    ) -> Result<Reachability, CheckError> {
        let source = self.endpoint.local_address()?.ip();
        let (mut outbound, mut inbound, mut skew_ms) = ([false; 3], [false; 3], 0);
        let mut previous_report = None;
        for pause in ROUND_MS {
            for (target, _) in peer.addresses.into_iter().zip(outbound).filter(|(_, reached)| !reached) {
                // A probe that cannot be sent (no route, rejected by this host's firewall) does not arrive.
                if let Err(error) = send_probe(source, target, &peer.probe).await {
                    tracing::debug!(%target, %error, "failed to send a port probe");
                }
            }
            sleep(Duration::from_millis(pause)).await;
            inbound = listener.poll();
            let sent = wall_ms();
            stream.send(encode(&Report { arrived: inbound, wall_ms: sent })).await?;
            let report: Report = receive(stream).await?;
            outbound = report.arrived;
            let Some(earliest) = previous_report.replace(sent) else { continue };
            skew_ms = skew(report.wall_ms, earliest, wall_ms());
            if outbound == [true; 3] && inbound == [true; 3] {
                break;
            }
        }
        stream.finish();
        Ok(Reachability { own: own.addresses, peer: peer.addresses, outbound, inbound, skew_ms })
    }
}

fn addresses(info: &MemberInfo) -> [SocketAddr; 3] {
    [info.control(), info.gossip, info.overlay].map(|at| SocketAddr::new(at.ip().to_canonical(), at.port()))
}

/// The peer read its clock after our previous report and before we received its own. Only what lies outside that
/// interval counts, so a slow network or a busy host never looks like a wrong clock.
fn skew(peer: i64, earliest: i64, latest: i64) -> i64 {
    peer.saturating_sub(peer.min(latest).max(earliest))
}

fn any_address(target: SocketAddr) -> IpAddr {
    if target.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() }
}

async fn send_probe(source: IpAddr, target: SocketAddr, probe: &Probe) -> io::Result<()> {
    let source = if source.is_ipv4() == target.is_ipv4() { source } else { any_address(target) };
    UdpSocket::bind((source, 0)).await?.send_to(probe, target).await.map(drop)
}

/// Whether a control port responds, without a certificate and with any version of swarm: a QUIC server answers an
/// unknown version with a shorter Version Negotiation packet (RFC 9000, sections 6 and 17.2.1).
pub async fn ping(target: SocketAddr) -> io::Result<()> {
    const RESERVED_VERSION: [u8; 4] = [0x1a, 0x2a, 0x3a, 0x4a];
    const INITIAL_BYTES_MIN: usize = 1200;
    let id: [u8; 8] = rand::random();
    let mut request = [&[0xc0][..], &RESERVED_VERSION, &[8], &id, &[8], &id].concat();
    request.resize(INITIAL_BYTES_MIN, 0);
    let expected = [&[0, 0, 0, 0, 8][..], &id].concat();
    let socket = UdpSocket::bind((any_address(target), 0)).await?;
    socket.connect(target).await?;
    let mut response = [0; 128];
    for _ in 0..PING_ATTEMPTS {
        socket.send(&request).await?;
        if let Ok(length) = timeout(PING_TIMEOUT, socket.recv(&mut response)).await
            && response.get(1..length?).is_some_and(|rest| rest.starts_with(&expected))
        {
            return Ok(());
        }
    }
    Err(io::ErrorKind::TimedOut.into())
}

fn wall_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}

fn encode(message: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(message).unwrap_or_default()
}

fn decode<T: DeserializeOwned>(frame: &[u8]) -> Result<T, CheckError> {
    serde_json::from_slice(frame).map_err(|_| CheckError::Protocol)
}

async fn receive<T: DeserializeOwned>(stream: &mut Stream) -> Result<T, CheckError> {
    decode(&stream.receive().await?.ok_or(CheckError::Protocol)?)
}
