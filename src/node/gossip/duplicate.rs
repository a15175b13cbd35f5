//! Runs the startup check for a duplicate identity on the gossip port, before gossip itself starts.

use std::net::SocketAddr;

use swarm_core::membership::{CheckStep, DuplicateCheck, PACKET_BYTES_MAX};
use swarm_core::model::GossipKey;
use tokio::net::UdpSocket;
use tracing::debug;

use super::keyring::{KeyRing, SEAL_BYTES};
use super::task::GossipError;
use crate::clock::Clock;

/// Returns the address of another running daemon with this node's identity, if `check` finds one.
pub async fn find_duplicate(
    mut check: DuplicateCheck,
    bind: SocketAddr,
    keys: &[GossipKey],
    clock: &Clock,
) -> Result<Option<SocketAddr>, GossipError> {
    let keys = KeyRing::new(keys)?;
    let socket = UdpSocket::bind(bind).await.map_err(|source| GossipError::Bind { address: bind, source })?;
    let mut buffer = vec![0u8; PACKET_BYTES_MAX + SEAL_BYTES];
    loop {
        let (sends, until) = match check.poll(clock.mono()) {
            CheckStep::Unique => return Ok(None),
            CheckStep::Duplicate(original) => return Ok(Some(original)),
            CheckStep::Wait { sends, until } => (sends, until),
        };
        for (to, sealed) in sends.into_iter().filter_map(|(to, data)| Some((to, keys.seal(&data)?))) {
            if let Err(error) = socket.send_to(&sealed, to).await {
                debug!(%to, %error, "duplicate check: packet not sent");
            }
        }
        tokio::select! {
            biased;
            Ok((length, from)) = socket.recv_from(&mut buffer) => {
                if let Some(data) = keys.open(&buffer[..length]) {
                    check.packet(clock.mono(), from, data);
                }
            }
            () = clock.sleep_until(Some(until)) => {}
        }
    }
}
