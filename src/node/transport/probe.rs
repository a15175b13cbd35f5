//! Liveness check for pooled connections.
//!
//! A connection to a process that has crashed looks open until its idle timeout. A request sent on it fails although the
//! peer is up again, and its caller cannot know whether it was executed. A quiet connection is therefore probed first.
//!
//! The probe is an empty stream. Every release resets such a stream without passing it to a handler.

use std::time::Duration;

use quinn::{Connection, ReadError};
use tokio::time::{Instant, timeout_at};

use super::conversation::{Conversation, DISPATCH, IMAGE_TRACKER, RAFT};

/// The longest silence that is not suspicious, apart from round trips.
const SILENCE_MAX: Duration = Duration::from_millis(250);

/// When a connection last received a packet. quinn only counts packets, so this is a lower bound from sampling its counter.
pub(super) struct Liveness {
    received: u64,
    sampled: Instant,
    heard: Instant,
}

impl Liveness {
    /// For a connection whose peer has just responded.
    pub fn new(connection: &Connection) -> Self {
        let now = Instant::now();
        Self { received: connection.stats().udp_rx.datagrams, sampled: now, heard: now }
    }

    /// Whether the peer is still there. Takes at most half the time until `deadline`, so that the caller can dial again.
    pub async fn check(&mut self, connection: &Connection, conversation: &Conversation, deadline: Instant) -> bool {
        if has_own_retries(conversation) {
            return true;
        }
        let (now, stats) = (Instant::now(), connection.stats());
        if stats.udp_rx.datagrams != self.received {
            self.heard = self.sampled;
        }
        (self.received, self.sampled) = (stats.udp_rx.datagrams, now);
        let silence_max = SILENCE_MAX + stats.path.rtt * 3;
        if now - self.heard <= silence_max {
            return true;
        }
        let wait = silence_max.min(deadline.saturating_duration_since(now) / 2);
        let is_alive = match timeout_at(now + wait, probe(connection)).await {
            Ok(responded) => responded,
            // A busy peer may have sent only an acknowledgement so far.
            Err(_) => connection.stats().udp_rx.datagrams != self.received,
        };
        if is_alive {
            *self = Self::new(connection);
        }
        is_alive
    }
}

/// These clients reconnect by themselves. Every node is one, so probes that time out at an overloaded leader would add a
/// wave of handshakes to its load.
fn has_own_retries(conversation: &Conversation) -> bool {
    [RAFT.alpn, DISPATCH.alpn, IMAGE_TRACKER.alpn].contains(&conversation.alpn)
}

/// Returns whether the peer responded before the connection ended.
async fn probe(connection: &Connection) -> bool {
    let Ok((mut send, mut receive)) = connection.open_bi().await else { return false };
    send.finish().is_ok() && !matches!(receive.read(&mut [0]).await, Err(ReadError::ConnectionLost(_)))
}
