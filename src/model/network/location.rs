//! Where a node can be reached besides at its advertised address. Feature level 3.
//!
//! The facts are labels, so that managers of earlier releases store them unchanged.

use crate::model::{Node, NodeDescription};
use crate::spec::{Refusal, invalid};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// The node label that names a failure domain. Engine labels do not count, because a node sets its own.
pub const ZONE_LABEL: &str = "zone";
/// The node label with the addresses that NAT forwards to the node, separated by commas.
pub const PUBLIC_LABEL: &str = "swarm.public-addr";
/// The engine label with the host's own addresses, if the advertised one is not among them.
const LOCAL_LABEL: &str = "swarm.local-addr";
/// The engine label of a node whose control port accepts no new connection from a manager.
const OUTBOUND_ONLY_LABEL: &str = "swarm.outbound-only";
/// Addresses in each label.
pub const ADDRESSES_MAX: usize = 4;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Location {
    /// NAT or a firewall admits only replies.
    pub is_outbound_only: bool,
    pub local: Vec<IpAddr>,
    pub public: Vec<IpAddr>,
    /// Empty if the node has none.
    pub zone: String,
}

impl Location {
    pub fn of(node: &Node) -> Self {
        Self {
            is_outbound_only: is_outbound_only(node),
            local: local_addresses(node),
            public: public_addresses(node),
            zone: node.spec.labels.get(ZONE_LABEL).cloned().unwrap_or_default(),
        }
    }
}

fn engine_label<'a>(node: &'a Node, key: &str) -> Option<&'a String> {
    node.description.as_ref()?.engine_labels.get(key)
}

fn is_unicast(address: &IpAddr) -> bool {
    !address.is_unspecified() && !address.is_loopback() && !address.is_multicast()
}

fn parse(list: Option<&String>) -> Vec<IpAddr> {
    let words = list.into_iter().flat_map(|list| list.split(','));
    words.filter_map(|word| word.trim().parse().ok()).filter(is_unicast).take(ADDRESSES_MAX).collect()
}

fn join(addresses: &[IpAddr]) -> String {
    addresses.iter().take(ADDRESSES_MAX).map(IpAddr::to_string).collect::<Vec<_>>().join(",")
}

pub fn is_outbound_only(node: &Node) -> bool {
    engine_label(node, OUTBOUND_ONLY_LABEL).is_some()
}

pub fn local_addresses(node: &Node) -> Vec<IpAddr> {
    parse(engine_label(node, LOCAL_LABEL))
}

pub fn public_addresses(node: &Node) -> Vec<IpAddr> {
    parse(node.spec.labels.get(PUBLIC_LABEL))
}

/// The DNS names among the node's public addresses. Releases before feature level 4 ignore them.
pub fn public_names(node: &Node) -> Vec<String> {
    let words = node.spec.labels.get(PUBLIC_LABEL).into_iter().flat_map(|list| list.split(',')).map(str::trim);
    words.filter(|word| is_name(word)).take(ADDRESSES_MAX).map(str::to_owned).collect()
}

/// The last label starts with a letter, so that a mistyped address is no name.
pub fn is_name(word: &str) -> bool {
    let labels = || word.strip_suffix('.').unwrap_or(word).rsplit('.');
    word.len() <= 253
        && labels().all(|label| crate::spec::name_pattern_holds(label, b"-_", 63))
        && labels().next().is_some_and(|last| last.starts_with(|c: char| c.is_ascii_alphabetic()))
}

/// An address that the node's host has itself, unless the node is too old to say.
pub fn own_address(node: &Node) -> Option<IpAddr> {
    local_addresses(node).first().copied().or(node.status.addr)
}

/// What tells hosts apart. The advertised address alone does not, since hosts behind one router share it.
pub fn host_of(node: &Node) -> Option<(IpAddr, IpAddr)> {
    node.status.addr.zip(own_address(node))
}

/// Writes what the node has found out about itself. Returns whether the description changed.
pub fn describe(description: &mut NodeDescription, is_outbound_only: bool, local: &[IpAddr]) -> bool {
    let labels = &mut description.engine_labels;
    let before = labels.clone();
    labels.retain(|key, _| key != LOCAL_LABEL && key != OUTBOUND_ONLY_LABEL);
    labels.extend((!local.is_empty()).then(|| (LOCAL_LABEL.to_owned(), join(local))));
    labels.extend(is_outbound_only.then(|| (OUTBOUND_ONLY_LABEL.to_owned(), "true".to_owned())));
    *labels != before
}

/// The manager with `dialled`, the address by which a host has joined it, among its public ones. `None` if that adds
/// nothing.
pub fn with_public_address(manager: &Node, advertised: IpAddr, dialled: IpAddr) -> Option<Node> {
    let mut public = public_addresses(manager);
    if dialled == advertised || !is_unicast(&dialled) || public.contains(&dialled) || public.len() == ADDRESSES_MAX {
        return None;
    }
    public.push(dialled);
    let list = [vec![join(&public)], public_names(manager)].concat().join(",");
    let mut manager = manager.clone();
    manager.spec.labels.insert(PUBLIC_LABEL.to_owned(), list);
    Some(manager)
}

/// Checks the value of [`PUBLIC_LABEL`].
pub fn check_public(list: &str) -> Result<(), Refusal> {
    let names = list.split(',').filter(|word| is_name(word.trim())).take(ADDRESSES_MAX).count();
    if parse(Some(&list.to_owned())).len() + names == list.split(',').count() {
        return Ok(());
    }
    invalid(format!(
        "invalid public address {list:?}: give up to {ADDRESSES_MAX} IP addresses or DNS names without a port"
    ))
}

/// Why `name` cannot be a manager.
pub fn no_manager(name: &str) -> String {
    format!(
        "{name} cannot be a manager, because other nodes cannot open a connection to it: allow or forward the \
         cluster's UDP ports to it, or keep it a worker"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_public_name_is_accepted_and_outlasts_a_learnt_address() {
        for wrong in ["192.0.2", "192.0.2.256", "a.example:2377", "a..example", "a,", "127.0.0.1"] {
            assert!(check_public(wrong).is_err(), "{wrong}");
        }
        let list = "m1.example, 192.0.2.1";
        check_public(list).unwrap();
        let mut node = Node::clone(crate::store::testing::cluster([]).view().nodes().next().unwrap());
        node.spec.labels.insert(PUBLIC_LABEL.into(), list.into());
        let node = with_public_address(&node, [10, 0, 0, 1].into(), [192, 0, 2, 2].into()).unwrap();
        assert_eq!((public_names(&node), public_addresses(&node).len()), (vec!["m1.example".to_owned()], 2));
    }
}
