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
use listener::{Listener, Probe, new_probe};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use swarm_core::NodeId;
use swarm_core::membership::Members;
use tokio::net::UdpSocket;
use tokio::sync::{Semaphore, watch};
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
    /// The control port responds, but the daemon does not know the protocol.
    #[error("it runs an older version of swarm")]
    OlderVersion,
    #[error("the check timed out")]
    Timeout,
    #[error("cannot open a raw socket: {0}")]
    Listen(io::Error),
    #[error("the peer sent an invalid message")]
    Protocol,
    #[error(transparent)]
    Transport(#[from] TransportError),
}

#[derive(Serialize, Deserialize)]
struct Hello {
    addresses: [SocketAddr; 3],
    probe: Probe,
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
        let (checker, permits) = (self.clone(), Arc::new(Semaphore::new(SERVED_MAX)));
        self.endpoint.serve(&PORTS, move |peer: Peer, stream: Stream| {
            let (checker, permit) = (checker.clone(), Arc::clone(&permits).try_acquire_owned());
            async move {
                let Ok(_permit) = permit else { return };
                if let Ok(Err(error)) = timeout(ROUNDS_TIMEOUT, checker.respond(stream)).await {
                    tracing::info!(peer = %peer.address, %error, "a peer's port check did not complete");
                }
            }
        })
    }

    /// Checks the ports between this node and `node`, whose control port is `control`.
    pub async fn check(&self, node: NodeId, control: SocketAddr) -> Result<Reachability, CheckError> {
        use TransportError::{Deadline, Lost, NotASwarmNode, Unreachable};
        let (own, listener) = self.listen()?;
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
            NotASwarmNode { .. } => CheckError::OlderVersion,
            error => error.into(),
        })?;
        let peer = decode(&frame)?;
        let rounds = self.rounds(&mut stream, listener, &own, &peer);
        timeout(ROUNDS_TIMEOUT, rounds).await.map_err(|_| CheckError::Timeout)?
    }

    async fn respond(&self, mut stream: Stream) -> Result<Reachability, CheckError> {
        let peer = receive(&mut stream).await?;
        let (own, listener) = self.listen()?;
        stream.send(encode(&own)).await?;
        self.rounds(&mut stream, listener, &own, &peer).await
    }

    fn listen(&self) -> Result<(Hello, Listener), CheckError> {
        let info = self.gossip.borrow().own.info.clone();
        let addresses = [info.control(), info.gossip, info.overlay];
        let addresses = addresses.map(|address| SocketAddr::new(address.ip().to_canonical(), address.port()));
        let hello = Hello { addresses, probe: new_probe() };
        let listener = Listener::open(addresses, hello.probe).map_err(CheckError::Listen)?;
        Ok((hello, listener))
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
