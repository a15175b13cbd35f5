//! Finds out whether other nodes can open connections to this one, and puts that into the node's description.
//!
//! A manager connects back from a new port, which NAT and stateful firewalls do not take for a reply.

use super::ask::ask;
use super::moving::host_addresses;
use crate::agent::Introduction;
use crate::gossip::Snapshot;
use crate::managers::Managers;
use crate::transport::Endpoint;
use futures_util::FutureExt as _;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use swarm_core::{NodeId, location};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use wire::Wire;
use wire::pb::control::{self, reply::Reply, request::Request};

/// Between checks of a node that was not reached. One that was is checked again only when gossip has given it up.
const INTERVAL: Duration = Duration::from_secs(60);
/// The least time between checks.
const PAUSE: Duration = Duration::from_secs(5);
/// Failures in a row before the node counts as outbound-only.
const ATTEMPTS: usize = 2;
/// Links of container engines and hypervisors, whose addresses no other host has a route to.
const VIRTUAL_LINKS: [&str; 4] = ["docker", "br-", "veth", "virbr"];

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Verdict {
    /// `None` if no other manager has answered.
    pub is_reached: Option<bool>,
    /// The source address that the manager saw, if this node was not reached.
    pub source: Option<IpAddr>,
}

#[derive(Clone)]
pub(super) struct Checker {
    pub node: NodeId,
    pub endpoint: Endpoint,
    pub managers: Managers,
    /// This node's advertised control address.
    pub own: watch::Receiver<SocketAddr>,
    pub connected: watch::Receiver<bool>,
    pub gossip: watch::Receiver<Snapshot>,
    pub introduction: watch::Sender<Introduction>,
    pub verdict: watch::Sender<Option<Verdict>>,
}

/// The host's own addresses, if `advertised` is not among them. One that was chosen from them must stay the only one.
pub(super) fn local_addresses(advertised: IpAddr) -> Vec<IpAddr> {
    let mut host = host_addresses();
    if advertised.is_loopback() || host.iter().any(|(address, _)| *address == advertised) {
        return Vec::new();
    }
    host.retain(|(address, link)| {
        address.is_ipv4() == advertised.is_ipv4() && !VIRTUAL_LINKS.iter().any(|it| link.starts_with(it))
    });
    host.into_iter().map(|(address, _)| address).collect()
}

impl Checker {
    /// Runs until it is dropped.
    pub async fn run(mut self) {
        loop {
            let _ = self.connected.wait_for(|connected| *connected).await.is_ok();
            let (own, generation) = (*self.own.borrow_and_update(), self.gossip.borrow().own.generation);
            let verdict = check(&self.endpoint, &self.managers, self.node, own).await;
            let is_outbound_only =
                verdict.is_reached.map_or(self.managers.is_outbound_only(), |is_reached| !is_reached);
            self.managers.set_outbound_only(is_outbound_only);
            self.introduction.send_if_modified(|told| {
                let local = told.addr.map(local_addresses).unwrap_or_default();
                location::describe(&mut told.description, is_outbound_only, &local)
            });
            self.verdict.send_replace(Some(verdict));
            sleep(PAUSE).await;
            // A new public address ends the session.
            let is_translated = is_outbound_only || !local_addresses(own.ip()).is_empty();
            self.connected.mark_unchanged();
            let news = async {
                tokio::select! {
                    Ok(()) = self.own.changed() => {}
                    Ok(()) = self.connected.changed(), if is_translated => {
                        let _ = self.connected.wait_for(|connected| *connected).await.is_ok();
                        self.managers.yield_to_sessions().await;
                    }
                    true = self.gossip.wait_for(|now| now.own.generation != generation).map(|it| it.is_ok()) => {}
                    else => std::future::pending().await,
                }
            };
            let _ = timeout(if is_outbound_only { INTERVAL } else { Duration::MAX }, news).await;
        }
    }
}

/// Asks a manager other than `own` to connect to `address`.
pub(super) async fn check(endpoint: &Endpoint, managers: &Managers, own: NodeId, address: SocketAddr) -> Verdict {
    let request = Request::DialBack(control::DialBack { addr: address.to_wire() });
    let mut failures = 0;
    for (node, at) in managers.in_order().into_iter().filter(|(node, _)| *node != own) {
        while let Ok(Reply::DialledBack(reply)) = ask(endpoint, node, at, request.clone()).await {
            failures += 1;
            if reply.reached || failures == ATTEMPTS {
                let source = reply.source.parse().ok().filter(|_| !reply.reached);
                return Verdict { is_reached: Some(reply.reached), source };
            }
        }
    }
    Verdict { is_reached: None, source: None }
}
