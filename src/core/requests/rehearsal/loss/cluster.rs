//! What a lost host means for the quorum, the proxies and the workers behind NAT.

use super::{Effect, Kind, Outcome, data};
use crate::model::{Node, NodeState};
use crate::store::View;
use crate::{NodeId, WallTime, location};
use std::net::IpAddr;

fn survivors(view: &View, lost: NodeId) -> impl Iterator<Item = &Node> {
    view.nodes().filter(move |node| node.id != lost && node.status.state == NodeState::Ready).map(|node| &**node)
}

fn votes(node: &Node) -> bool {
    node.raft.as_ref().is_some_and(|raft| raft.voter)
}

pub(super) fn effects(view: &View, node: &Node, now: WallTime) -> Vec<Effect> {
    let mut effects = Vec::new();
    let (voters, left) =
        (view.nodes().filter(|it| votes(it)).count(), survivors(view, node.id).filter(|it| votes(it)).count());
    if votes(node) && 2 * left > voters {
        effects.push(Kind::Cluster.effect(
            "quorum",
            Outcome::Survives,
            format!("{left} of {voters} managers remain"),
            "",
        ));
    } else if votes(node) {
        let message = format!("{left} of {voters} managers remain, so nothing is restarted or changed");
        let remedy = if voters < 3 { "run three managers" } else { "start or replace the managers that are down" };
        effects.push(Kind::Cluster.effect("quorum", Outcome::NoQuorum, message, remedy));
    }
    if votes(node) && voters == 1 {
        let backups = data::Backups::of(view, &crate::backup::subjects(view), "");
        let message = format!("stacks and secrets: {}", backups.loss(now));
        effects.push(Kind::Cluster.effect(
            "state",
            Outcome::DataLost,
            message,
            "run three managers, and keep a backup target on another host",
        ));
    }
    let proxy = view.proxy_settings();
    if view.routes().next().is_some() && proxy.runs_on(node) && !survivors(view, node.id).any(|it| proxy.runs_on(it)) {
        effects.push(Kind::Cluster.effect(
            "routes",
            Outcome::Down,
            "no other node serves them",
            "add a host, or widen --proxy-nodes",
        ));
    }
    effects.extend(cut_off(view, node.id).into_iter().map(|worker| {
        let remedy = "give each manager its public address with \"swarm node update --public-addr ADDRESS NODE\"";
        Kind::Node.effect(
            &worker.display_name(),
            Outcome::CutOff,
            "it is behind NAT, and no other manager has a public address",
            remedy,
        )
    }));
    effects
}

fn is_public(address: IpAddr) -> bool {
    match address {
        // 100.64.0.0/10 is for carrier-grade NAT, and for Tailscale.
        IpAddr::V4(ip) => !(ip.is_private() || ip.is_link_local() || ip.is_loopback() || ip.to_bits() >> 22 == 0x191),
        IpAddr::V6(ip) => !(ip.is_unique_local() || ip.is_unicast_link_local() || ip.is_loopback()),
    }
}

/// The workers that come in from outside, if `lost` is the only manager that can be reached from there.
pub(super) fn cut_off(view: &View, lost: NodeId) -> Vec<&Node> {
    let is_entry = |node: &Node| {
        node.raft.is_some()
            && (node.spec.labels.contains_key(location::PUBLIC_LABEL) || node.status.addr.is_some_and(is_public))
    };
    if !view.node(lost).is_some_and(|node| is_entry(node)) || survivors(view, lost).any(is_entry) {
        return Vec::new();
    }
    survivors(view, lost)
        .filter(|node| location::is_outbound_only(node) && node.status.addr.is_some_and(is_public))
        .collect()
}
