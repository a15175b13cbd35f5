//! Checks the UDP ports and clocks of other hosts: all peers of a node, or addresses that the user names.

use super::judge::or_ok;
use super::report::{Check, Status, Topic};
use futures_util::{StreamExt as _, stream};
use node::node::MemberStatus;
use node::ports::{CheckError, Reachability};
use node::transport::QUIC_PORT;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;
use swarm_core::NodeId;
use swarm_core::fabric::FabricState;
use swarm_core::location::Location;
use swarm_core::membership::MemberState;
use swarm_core::path::tunnel_address;
use tokio::time::Instant;

const PORTS: Topic = Topic("ports");
const SKEW: Topic = Topic("clock-skew");
const PORT_NAMES: [&str; 3] = ["control", "gossip", "data path"];
/// Peers checked at once, and the time after which no further check is started.
const CONCURRENCY: usize = 64;
const START_LIMIT: Duration = Duration::from_secs(30);
const TUNNEL_TIMEOUT: Duration = Duration::from_secs(5);
const SKEW_WARNS_MS: u64 = 2000;
/// Half of the hour by which certificates are backdated.
const SKEW_FAILS_MS: u64 = 30 * 60 * 1000;

pub struct Peer {
    pub name: String,
    pub control: SocketAddr,
    /// Gossip hears from it, directly or through other nodes.
    pub alive: bool,
}

/// The nodes in the store or, on a worker, in its network state. Gossip alone would miss a peer whose gossip port is
/// blocked, and remembers removed nodes.
fn peers_of(member: &MemberStatus, fabric: Option<&FabricState>) -> BTreeMap<NodeId, Peer> {
    let gossip = member.ports.members();
    let mut listed = BTreeMap::new();
    for (node, address) in member.managers.all() {
        listed.insert(node, (node.to_string(), address.ip()));
    }
    for (node, peer) in fabric.iter().flat_map(|state| &state.peers) {
        listed.insert(*node, (peer.name.clone(), peer.endpoint.ip()));
    }
    if let Some(view) = member.feed().map(|feed| feed.view()) {
        listed.extend(view.nodes().filter_map(|node| Some((node.id, (node.display_name(), node.status.addr?)))));
    }
    listed.remove(&member.node);
    let peers = listed.into_iter().map(|(node, (name, ip))| {
        let seen = gossip.get(&node);
        let control = seen.map(|seen| seen.identity.info.control()).or_else(|| member.managers.address(node));
        let alive = seen.is_some_and(|seen| seen.state != MemberState::Down);
        (node, Peer { name, control: control.unwrap_or(SocketAddr::new(ip, QUIC_PORT)), alive })
    });
    peers.collect()
}

/// Empty if the node has no peers.
pub async fn check_all(member: &MemberStatus, fabric: Option<&FabricState>) -> Vec<Check> {
    let mut peers = Vec::from_iter(peers_of(member, fabric));
    // Peers that are down take longest, and must not use up the time.
    peers.sort_by_cached_key(|(_, peer)| (!peer.alive, peer.name.clone()));
    let deadline = Instant::now() + START_LIMIT;
    let location = |node| fabric.and_then(|state| state.peers.get(&node)?.location.as_ref());
    let has_nat = |node| {
        let is_translated = |it: &Location| !it.local.is_empty() || !it.public.is_empty();
        let is_either = [node, member.node].into_iter().filter_map(location).any(is_translated);
        let is_closed = location(node).is_some_and(|it| it.is_outbound_only || member.managers.is_outbound_only());
        is_closed || is_either && member.endpoint.is_tunnelled(node)
    };
    let (tunnelled, peers): (Vec<_>, Vec<_>) = peers.into_iter().partition(|(node, _)| has_nat(*node));
    let checks = stream::iter(peers).map(|(node, peer)| {
        let checker = member.ports.clone();
        async move {
            let late = Instant::now() > deadline;
            let result = if late { Err(CheckError::Timeout) } else { checker.check(node, peer.control).await };
            (peer, result)
        }
    });
    let mut results: Vec<_> = checks.buffer_unordered(CONCURRENCY).collect().await;
    results.sort_by(|(one, _), (other, _)| one.name.cmp(&other.name));
    [judge(&results), check_tunnelled(member, tunnelled).await].concat()
}

/// Behind NAT, ports are closed on purpose. What counts is that a connection gets through the tunnel.
async fn check_tunnelled(member: &MemberStatus, peers: Vec<(NodeId, Peer)>) -> Vec<Check> {
    let count = peers.len();
    let checks =
        stream::iter(peers).map(|(node, peer)| {
            let endpoint = member.endpoint.clone();
            async move {
                (!endpoint.accepts_connection(node, tunnel_address(node), TUNNEL_TIMEOUT).await).then_some(peer.name)
            }
        });
    let silent: Vec<Option<String>> = checks.buffered(CONCURRENCY).collect().await;
    let remedy = "allow outgoing UDP from both hosts to the managers' ports; \"swarm network paths\" shows the paths";
    let failed = silent
        .into_iter()
        .flatten()
        .map(|name| PORTS.failed(format!("{name} does not respond through the tunnel"), remedy));
    let mut checks: Vec<Check> = failed.collect();
    if checks.len() < count {
        let reached = count - checks.len();
        checks
            .push(PORTS.ok(format!("{reached} of {count} peers across NAT or a firewall respond through the tunnel")));
    }
    checks
}

pub fn judge(results: &[(Peer, Result<Reachability, CheckError>)]) -> Vec<Check> {
    let problems: Vec<Vec<Check>> = results.iter().map(|(peer, result)| port_problems(peer, result)).collect();
    let open = problems.iter().filter(|problems| problems.is_empty()).count();
    let mut checks: Vec<Check> = problems.into_iter().flatten().collect();
    if open > 0 {
        checks.push(PORTS.ok(format!("all three are open in both directions for {open} of {} peers", results.len())));
    }
    let skews: Vec<_> =
        results.iter().filter_map(|(peer, result)| Some((peer, result.as_ref().ok()?.skew_ms))).collect();
    if !skews.is_empty() {
        let problems = skews.into_iter().filter_map(|(peer, ms)| skew_problem(peer, ms)).collect();
        checks.extend(or_ok(problems, SKEW.ok("none found against the peers that responded")));
    }
    checks
}

fn port_problems(peer: &Peer, result: &Result<Reachability, CheckError>) -> Vec<Check> {
    let Peer { name, control, alive } = peer;
    let blocked = |purpose: &str, from: &str, to: &str, target: SocketAddr| {
        let (ip, port) = (target.ip(), target.port());
        PORTS.failed(
            format!("{port}/udp ({purpose}) is blocked from {from} to {to} ({ip})"),
            format!("allow UDP to port {port} on {to}, in the firewalls of both hosts and in any between them"),
        )
    };
    let found = match result {
        Ok(found) => found,
        Err(CheckError::NoResponse) if *alive => {
            let rest = PORTS.skipped(format!("the other ports of {name}, which are tested through its control port"));
            // Unlike the probes, this rests on a timeout alone.
            let mut silent = blocked(PORT_NAMES[0], "this host", name, *control);
            silent.message.push_str(", or that host is too busy to respond");
            return vec![silent, rest];
        }
        Err(CheckError::NoResponse) => {
            return vec![PORTS.failed(
                format!("{name} responds neither on UDP {control} (control) nor to gossip"),
                "start its daemon and open the cluster's UDP ports, or remove the node with \"swarm node rm\", after which \
             the data of its volumes is lost unless it has a backup",
            )];
        }
        Err(CheckError::Transport(error)) if error_is_certificate(error) => {
            let remedy = "compare the clocks of both hosts; a node whose certificate has expired must join again";
            return vec![PORTS.failed(format!("{name}: {error}"), remedy)];
        }
        Err(error) => return vec![PORTS.skipped(format!("{name}: {error}"))],
    };
    let ports = PORT_NAMES.into_iter().enumerate().flat_map(|(index, purpose)| {
        let outbound = (!found.outbound[index]).then(|| blocked(purpose, "this host", name, found.peer[index]));
        let inbound = (!found.inbound[index]).then(|| blocked(purpose, name, "this host", found.own[index]));
        outbound.into_iter().chain(inbound)
    });
    ports.collect()
}

fn error_is_certificate(error: &node::transport::TransportError) -> bool {
    use node::transport::TransportError::{CertificateRefused, OwnCertificate, Peer};
    matches!(error, CertificateRefused { .. } | OwnCertificate(_) | Peer { .. })
}

fn skew_problem(peer: &Peer, ms: i64) -> Option<Check> {
    let (size, direction) = (ms.unsigned_abs(), if ms > 0 { "ahead of" } else { "behind" });
    let message = format!("the clock of {} is {} s {direction} this host's", peer.name, size / 1000);
    let check = SKEW.warning(message, "synchronise both clocks: run \"timedatectl set-ntp true\", or install chrony");
    let status = if size >= SKEW_FAILS_MS { Status::Failed } else { Status::Warning };
    (size >= SKEW_WARNS_MS).then_some(Check { status, ..check })
}

/// Checks the control port at each `HOST[:PORT]`. This needs no membership.
pub async fn check_named(hosts: Vec<String>) -> Vec<Check> {
    stream::iter(hosts).map(ping).buffered(CONCURRENCY).collect().await
}

async fn ping(host: String) -> Check {
    let name = host.clone();
    let resolved = engine::backend::blocking(move || crate::daemon::backend::remote(&name, QUIC_PORT)).await;
    let Ok(addresses) = resolved else {
        return PORTS.failed(format!("cannot resolve \"{host}\""), "pass --peer the HOST[:PORT] of a node");
    };
    let ping = |address: SocketAddr| {
        Box::pin(async move { node::ports::ping(address).await.map(|()| address).map_err(|error| (address, error)) })
    };
    // `remote` returns at least one address.
    match futures_util::future::select_ok(addresses.into_iter().map(ping)).await {
        Ok((address, _)) => PORTS.ok(format!("the control port at {address} responds")),
        Err((address, error)) => PORTS.failed(
            format!("no response from the control port at {address}: {error}"),
            format!("check that {host} is a running node, and allow UDP (not TCP) to its port {}", address.port()),
        ),
    }
}
