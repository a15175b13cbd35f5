//! Liveness check for pooled connections.
//!
//! A connection to a process that has crashed looks open until its idle timeout. A request sent on it fails although the
//! peer is up again, and its caller cannot know whether it was executed. A quiet connection is therefore probed first.
//!
//! The probe is an empty stream. Every release resets such a stream without passing it to a handler.

use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use quinn::ReadError;
use tokio::time::{Instant, timeout};

use super::conversation::{Conversation, DISPATCH, IMAGE_TRACKER, RAFT};
use super::dial::Established;
use super::error::TransportError;

/// How long after a response a connection is used without a probe. systemd waits 500 ms before it restarts a daemon.
const FRESH_MAX: Duration = Duration::from_millis(250);
/// How long a probe runs alone, before a new connection is dialled beside it.
const HEAD_START: Duration = Duration::from_millis(500);

/// When the peer last responded on a connection. Clones share the value.
#[derive(Debug, Clone)]
pub(super) struct LastResponse(Arc<Mutex<Instant>>);

impl LastResponse {
    pub fn now() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }

    pub fn record(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
    }

    fn age(&self) -> Duration {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).elapsed()
    }
}

/// Whether `pooled` must be probed before a request is sent on it.
pub(super) fn is_due(pooled: &Established, conversation: &Conversation) -> bool {
    // These clients reconnect by themselves, and slow probes would add their handshakes to an overloaded leader's work.
    let has_own_retries = [RAFT.alpn, DISPATCH.alpn, IMAGE_TRACKER.alpn].contains(&conversation.alpn);
    !has_own_retries && pooled.last_response.age() > FRESH_MAX
}

/// Returns `pooled` if its peer responds before `dial` ends, and otherwise the result of `dial`.
pub(super) async fn reuse_or_dial(
    pooled: Established,
    dial: impl Future<Output = Result<Established, TransportError>>,
    deadline: Instant,
) -> Result<Established, TransportError> {
    let mut probe = pin!(probe(pooled));
    let head_start = HEAD_START.min(deadline.saturating_duration_since(Instant::now()) / 2);
    match timeout(head_start, &mut probe).await {
        Ok(Some(alive)) => Ok(alive),
        Ok(None) => dial.await,
        // The peer may only be slow, and then a handshake takes longer still.
        Err(_) => tokio::select! {
            biased;
            Some(alive) = probe => Ok(alive),
            dialled = dial => dialled,
        },
    }
}

/// `None` if the connection ends before the peer responds.
async fn probe(pooled: Established) -> Option<Established> {
    let (mut send, mut receive) = pooled.connection.open_bi().await.ok()?;
    send.finish().ok()?;
    if let Err(ReadError::ConnectionLost(_)) = receive.read(&mut [0]).await {
        return None;
    }
    pooled.last_response.record();
    Some(pooled)
}

#[cfg(test)]
mod tests {
    use super::super::CONTROL;
    use super::super::config::{DialTrust, server_config};
    use super::super::dial::{Expect, WELCOME, dial};
    use super::*;
    use crate::testing::TestCluster;
    use tokio::sync::oneshot;

    #[tokio::test]
    async fn a_probe_that_is_answered_late_still_wins_against_a_slower_handshake() {
        let (cluster, any) = (TestCluster::new(1), "127.0.0.1:0".parse().unwrap());
        let server = quinn::Endpoint::server(server_config(&cluster.manager(10)).unwrap(), any).unwrap();
        let (address, (dialling, has_dialled)) = (server.local_addr().unwrap(), oneshot::channel());
        tokio::spawn(async move {
            let connection = server.accept().await.unwrap().await.unwrap();
            connection.open_uni().await.unwrap().write_all(&WELCOME).await.unwrap();
            has_dialled.await.unwrap();
            drop(connection.accept_bi().await.unwrap());
            connection.closed().await;
        });
        let (client, identity) = (quinn::Endpoint::client(any).unwrap(), cluster.worker(11));
        let (trust, deadline) = (DialTrust::Cluster(&identity), Instant::now() + Duration::from_secs(10));
        let pooled = dial(&client, address, Expect::Manager, &CONTROL, &trust, deadline).await.unwrap();
        let never = async {
            dialling.send(()).unwrap();
            std::future::pending().await
        };
        let used = reuse_or_dial(pooled.clone(), never, deadline).await.unwrap();
        assert_eq!(used.connection.stable_id(), pooled.connection.stable_id());
    }
}
