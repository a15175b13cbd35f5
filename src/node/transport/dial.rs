//! Dialling one node: handshake, who answered, and whether it accepts us.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use quinn::{Connection, ConnectionError};
use rustls::pki_types::CertificateDer;
use swarm_core::model::NodeRole;
use swarm_core::trust::{check_validity, judging_time};
use swarm_core::{NodeId, WallTime};
use tokio::time::{Instant, timeout_at};

use super::config::{DialTrust, client_config};
use super::conversation::Conversation;
use super::error::{TransportError, from_connection, from_handshake};
use super::probe::LastResponse;
use pki::tls::SERVER_NAME;
use pki::{PeerError, PeerIdentity};

/// How long a node may take to answer the first packet and finish the handshake: several losses on
/// a LAN, and short enough for a person to wait.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// What the accepting side sends when it accepts: the version of the transport's own contract.
pub(super) const WELCOME: [u8; 1] = [1];

/// Who is meant to answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Expect {
    /// This node and no other.
    Node(NodeId),
    /// Some manager.
    Manager,
    /// Some node of the cluster.
    Anyone,
}

/// A connection whose both sides have accepted each other.
#[derive(Debug, Clone)]
pub(super) struct Established {
    pub connection: Connection,
    pub peer: PeerIdentity,
    /// One reference here, one in each half of each stream.
    pub in_use: Arc<()>,
    pub last_response: LastResponse,
}

/// Now, by the clock certificates are checked with.
pub(super) fn wall_now() -> WallTime {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    WallTime(since.map_or(0, |since| i64::try_from(since.as_millis()).unwrap_or(i64::MAX)))
}

pub(super) async fn dial(
    endpoint: &quinn::Endpoint,
    address: SocketAddr,
    expect: Expect,
    conversation: &'static Conversation,
    trust: &DialTrust<'_>,
    deadline: Instant,
) -> Result<Established, TransportError> {
    let start = Instant::now();
    let deadline = deadline.min(start + CONNECT_TIMEOUT);
    if let DialTrust::Cluster(identity) = trust {
        let own = identity.peer().validity;
        check_validity(own, judging_time(own, own, wall_now())).map_err(TransportError::OwnCertificate)?;
    }
    let (config, failure) = client_config(trust, conversation)?;
    let connecting = endpoint.connect_with(config, address, SERVER_NAME).map_err(|error| match error {
        quinn::ConnectError::EndpointStopping => TransportError::Closed,
        error => TransportError::BadAddress { address, detail: error.to_string() },
    })?;
    let unreachable = || TransportError::Unreachable { address, waited: start.elapsed() };
    let connection = match timeout_at(deadline, connecting).await {
        Err(_) => return Err(unreachable()),
        Ok(Ok(connection)) => connection,
        Ok(Err(error)) => {
            return Err(match failure.get() {
                Some(reason) => TransportError::Peer { address, reason: reason.clone() },
                None => from_handshake(address, &error, start.elapsed()),
            });
        }
    };
    let peer = match dialled_peer(&connection) {
        Some(peer) => peer,
        None => {
            let detail = "its certificate has no node identity".to_owned();
            let reason = PeerError::NotASwarmNode { detail };
            return Err(TransportError::Peer { address, reason });
        }
    };
    check_expected(address, expect, &peer)?;
    match timeout_at(deadline, welcome(&connection)).await {
        Err(_) => Err(unreachable()),
        Ok(Ok(true)) => Ok(Established { connection, peer, in_use: Arc::new(()), last_response: LastResponse::now() }),
        Ok(Ok(false)) => Err(TransportError::NotASwarmNode {
            address,
            detail: "it uses a different transport protocol version".to_owned(),
        }),
        Ok(Err(error)) => Err(from_connection(address, &error)),
    }
}

/// Dials each of `ways` after its delay, and returns the first connection or the node's own refusal. Otherwise the error
/// is that of the way without a delay.
pub(super) async fn dial_first(
    ways: Vec<(Duration, quinn::Endpoint, SocketAddr)>,
    expect: Expect,
    conversation: &'static Conversation,
    trust: &DialTrust<'_>,
    deadline: Instant,
) -> Result<Established, TransportError> {
    let attempt = |(delay, endpoint, address): (Duration, quinn::Endpoint, SocketAddr)| async move {
        if !delay.is_zero() {
            tokio::time::sleep_until(deadline.min(Instant::now() + delay)).await;
        }
        (delay.is_zero(), dial(&endpoint, address, expect, conversation, trust, deadline).await)
    };
    let (mut attempts, mut failure): (FuturesUnordered<_>, _) =
        (ways.into_iter().map(attempt).collect(), TransportError::Closed);
    while let Some((is_first, dialled)) = attempts.next().await {
        match dialled {
            Ok(_) | Err(TransportError::Refused { .. }) => return dialled,
            Err(error) if is_first => failure = error,
            Err(_) => {}
        }
    }
    Err(failure)
}

fn check_expected(address: SocketAddr, expect: Expect, peer: &PeerIdentity) -> Result<(), TransportError> {
    match (expect, peer.role) {
        (Expect::Node(expected), _) if expected != peer.node => {
            Err(TransportError::WrongNode { address, expected, found: peer.node })
        }
        (Expect::Manager, NodeRole::Worker) => Err(TransportError::NotAManager { address }),
        (Expect::Node(_) | Expect::Anyone, _) | (Expect::Manager, NodeRole::Manager) => Ok(()),
    }
}

/// Waits for the other side's word that it accepts us; an error is its refusal.
async fn welcome(connection: &Connection) -> Result<bool, ConnectionError> {
    let mut stream = connection.accept_uni().await?;
    let mut greeting = [0u8; WELCOME.len()];
    match stream.read_exact(&mut greeting).await {
        Ok(()) => Ok(greeting == WELCOME),
        Err(quinn::ReadExactError::ReadError(quinn::ReadError::ConnectionLost(error))) => Err(error),
        Err(_) => Ok(false),
    }
}

/// The verified certificate's subject, if the other side showed a certificate of a node.
pub(super) fn dialled_peer(connection: &Connection) -> Option<PeerIdentity> {
    let chain = connection.peer_identity()?.downcast::<Vec<CertificateDer<'static>>>().ok()?;
    PeerIdentity::from_der("the peer's certificate", chain.first()?).ok()
}
