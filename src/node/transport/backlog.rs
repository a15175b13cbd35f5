//! Load shedding for incoming handshakes.
//!
//! After a leader change, every node dials the new leader. If all those handshakes ran at once, they would crowd out the
//! sessions that are already open, whose nodes would then time out and dial again. So handshakes start one at a time, with
//! other tasks in between. One that has waited too long is dropped without a response, and its client retransmits with
//! QUIC's exponential backoff.

use futures_util::FutureExt as _;
use quinn::{Endpoint, Incoming};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

const WAIT_MAX: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Backlog {
    waiting: VecDeque<(Instant, Incoming)>,
}

impl Backlog {
    /// The next handshake to start; `None` once the endpoint is closed.
    pub async fn next(&mut self, endpoint: &Endpoint) -> Option<Incoming> {
        tokio::task::yield_now().await;
        let now = Instant::now();
        while let Some(incoming) = endpoint.accept().now_or_never() {
            self.waiting.push_back((now, incoming?));
        }
        while let Some((since, incoming)) = self.waiting.pop_front() {
            if now - since <= WAIT_MAX {
                return Some(incoming);
            }
            incoming.ignore();
        }
        endpoint.accept().await
    }
}

#[cfg(test)]
mod tests {
    use super::super::CONTROL;
    use super::super::config::{DialTrust, client_config, server_config};
    use super::*;
    use crate::testing::TestCluster;
    use pki::tls::SERVER_NAME;

    #[tokio::test]
    async fn a_handshake_that_waited_too_long_is_shed_and_succeeds_when_retransmitted() {
        let (cluster, any) = (TestCluster::new(1), "127.0.0.1:0".parse().unwrap());
        let server = Endpoint::server(server_config(&cluster.manager(10)).unwrap(), any).unwrap();
        let (config, _) = client_config(&DialTrust::Cluster(&cluster.worker(11)), &CONTROL).unwrap();
        let clients = [(); 2].map(|()| Endpoint::client(any).unwrap());
        let dial =
            |n: usize| clients[n].connect_with(config.clone(), server.local_addr().unwrap(), SERVER_NAME).unwrap();
        let mut backlog = Backlog::default();
        let stale = dial(0);
        backlog.waiting.push_back((Instant::now() - WAIT_MAX * 2, server.accept().await.unwrap()));
        let _fresh = dial(1);
        let incoming = server.accept().await.unwrap();
        backlog.waiting.push_back((Instant::now(), incoming));
        let first = backlog.next(&server).await.unwrap();
        assert_eq!(first.remote_address(), clients[1].local_addr().unwrap());
        let _accepted = backlog.next(&server).await.unwrap().accept().unwrap();
        stale.await.unwrap();
    }
}
