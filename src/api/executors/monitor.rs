//! The executors of the monitor and of the controllers that send notifications.

use super::{on, unfenced};
use crate::Ports;
use crate::backend::{Failure, SwarmState};
use crate::peer::Elsewhere;
use crate::peer::client::{Peer, to_json};
use crate::peer::fan_out::within;
use api_types::notifications::Relayed;
use axum::body::Body;
use axum::http::Method;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::time::Duration;
use swarm_core::health::{Certificate, Measurements};
use swarm_core::monitor::{CheckResult, Fault, Observation, Request, Response, RouteCheck};
use swarm_core::notify::store_watchdog::{self, StoreWatchdog};
use swarm_core::notify::{Message, Watchdog};
use swarm_core::{NodeId, ServiceId};

/// A poll waits for its slowest node.
const OBSERVE_TIMEOUT: Duration = Duration::from_secs(3);

/// The other manager waits up to 10 s for the receiver.
const RELAY_TIMEOUT: Duration = Duration::from_secs(14);

/// The executor of [`Monitor`](swarm_core::monitor::Monitor).
pub async fn poll(ports: Ports, request: Request) -> Response {
    match request {
        Request::Measure => Response::Measured(measure(&ports).await),
        Request::Check { node, check } => {
            let result = within(RouteCheck::TIMEOUT + OBSERVE_TIMEOUT, check_on(&ports, node, check)).await;
            Response::Checked(result.unwrap_or_else(|failure| CheckResult::Unknown(failure.to_string())))
        }
        Request::Observe { node, forget } => {
            Response::Observed(on(node, within(OBSERVE_TIMEOUT, observation_of(&ports, node, forget))).await)
        }
    }
}

/// The executor of [`Analyst`](swarm_core::canary::Analyst).
pub async fn read_canaries(ports: Ports, node: NodeId) -> swarm_core::canary::Reading {
    let seen = within(OBSERVE_TIMEOUT, observation_of(&ports, node, Vec::new())).await.ok()?;
    seen.routes.is_some().then_some(seen.canaries)
}

/// The executor of [`Notifier`](swarm_core::notify::Notifier).
pub async fn deliver(ports: Ports, message: Message) -> Result<(), String> {
    let Some(node) = message.via.filter(|node| ports.cluster.status().node != Some(*node)) else {
        return ports.local.notify(message).await.map_err(|failure| failure.to_string());
    };
    let relayed = Relayed { channel: message.channel.name, notices: message.notices, dropped: message.dropped };
    let sent = within(RELAY_TIMEOUT, async { post(&ports, node, "/notify", to_json(&relayed)?).await });
    sent.await.map_err(|failure| failure.to_string())
}

/// Announces a lost quorum while this node is a manager. Runs until it is dropped.
pub async fn watch_quorum(ports: Ports) {
    unfenced::run(Watchdog::default(), &ports, deliver).await;
}

/// Announces that this node's manager cannot write the store. Runs until it is dropped.
pub async fn watch_store(ports: Ports) {
    unfenced::run(StoreWatchdog::default(), &ports, examine_store).await;
}

async fn examine_store(ports: Ports, request: store_watchdog::Request) -> store_watchdog::Response {
    if let store_watchdog::Request::Send(message) = request {
        return store_watchdog::Response::Sent(deliver(ports, message).await);
    }
    let status = ports.cluster.status();
    let disk = ports.local.disk_checks().iter().filter(|disk| disk.has_data_dir).find_map(|disk| disk.failure());
    let stopped = Some(status.error).filter(|error| !status.manager && !error.is_empty());
    store_watchdog::Response::Examined {
        node: status.node.filter(|_| status.state == SwarmState::Active),
        fault: disk.or(stopped),
    }
}

/// What [`Cluster::measure`](crate::backend::Cluster::measure) gives, without a handshake with every node.
pub(crate) async fn measure(ports: &Ports) -> Measurements {
    let (replicating, member) = tokio::join!(ports.cluster.replicating(), ports.cluster.member_counters());
    let member = member.unwrap_or_default();
    let (store_bytes, quota_bytes) = member.raft.map_or((0, 0), |raft| (raft.store_bytes, raft.quota_bytes));
    let certificates = member.ca.map(|validity| Certificate { node: None, validity }).into_iter().collect();
    Measurements { replicating, certificates, store_bytes, quota_bytes, leader_lost: None }
}

async fn observation_of(ports: &Ports, node: NodeId, forget: Vec<ServiceId>) -> Result<Observation, Failure> {
    if ports.cluster.status().node == Some(node) {
        return Ok(observe(ports, forget).await);
    }
    post(ports, node, "", to_json(&forget)?).await
}

async fn check_on(ports: &Ports, node: NodeId, check: RouteCheck) -> Result<CheckResult, Failure> {
    if ports.cluster.status().node == Some(node) {
        return ports.local.check_route(check).await;
    }
    post(ports, node, "/route-check", to_json(&check)?).await
}

/// To the node's private route `/observation`, followed by `path`.
async fn post<T: DeserializeOwned>(ports: &Ports, node: NodeId, path: &str, body: Value) -> Result<T, Failure> {
    let peer = Peer::new(ports, node, Elsewhere::observation);
    peer.json(peer.request(Method::POST, path.to_owned(), Body::from(body.to_string())).await?).await
}

/// Of this node.
pub(crate) async fn observe(ports: &Ports, forget: Vec<ServiceId>) -> Observation {
    let (mut seen, member) = tokio::join!(ports.local.observe(forget), ports.cluster.member_counters());
    let member = member.unwrap_or_default();
    seen.gossip_alive = member.gossip_alive;
    seen.certificate = member.certificate.map(|validity| (validity.not_before, validity.not_after));
    seen.faults.extend(crate::faults::all());
    let message = ports.cluster.status().error;
    if !message.is_empty() {
        seen.faults.push(Fault { code: "daemon".to_owned(), message, remedy: "see the daemon's log there".to_owned() });
    }
    seen
}
