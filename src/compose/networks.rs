//! The networks of a service: `networks`, `network_mode` and `links`.
//!
//! Called by `service` and `stack` with trees in canonical form.

use super::accessors::{pairs, parsed, text, texts};
use super::budget::VALUE_BYTES;
use super::context::Context;
use super::interpolate::join;
use super::parse::brief;
use super::stack::{Attachment, StackService};
use super::value::{Entry, Node};
use std::net::{Ipv4Addr, Ipv6Addr};
use swarm_model::model::{IFNAME_OPTION, MAC_OPTION};

/// Networks that every node has for itself: nobody is found there by a name.
const OF_NODES: [&str; 3] = ["host", "none", "bridge"];

/// What `network_mode` says, where that is one of these.
pub(crate) fn of_mode(service: &Node) -> Option<&str> {
    service.get("network_mode").and_then(Node::as_text).filter(|mode| matches!(*mode, "host" | "none"))
}

/// The service whose network one is in: `network_mode: service:web`.
pub(crate) fn lender_key(service: &Node) -> Option<&str> {
    service.get("network_mode").and_then(Node::as_text)?.strip_prefix("service:")
}

/// The same under its name in the cluster; empty: the service has a network of its own.
pub(crate) fn lender(context: &mut Context<'_>, service: &Node, path: &str) -> String {
    let Some(key) = lender_key(service) else { return String::new() };
    let other = context.root.get("services").and_then(|services| services.get(key));
    let refusal = match other.map(lender_key) {
        Some(None) => None,
        // A circle is told of as such.
        Some(Some(next)) if join("services", next) == path => None,
        Some(Some(next)) => {
            Some(format!("{} itself uses the network namespace of {1}; name {1} instead", brief(key), brief(next)))
        }
        None => Some(format!("{} is not a service of the stack", brief(key))),
    };
    if let Some(message) = refusal {
        let pos = service.get("network_mode").map_or(service.pos, |node| node.pos);
        context.report.error(pos, &join(path, "network_mode"), message);
    }
    context.service_name(key)
}

/// The networks a service is in; without any, the stack's default one.
pub(crate) fn attachments(context: &mut Context<'_>, entry: &Entry, path: &str) -> Vec<Attachment> {
    let written = entry.node.get("networks").map_or(&[][..], Node::entries);
    if let Some(lender) = lender_key(&entry.node) {
        if let Some(network) = written.first() {
            let message = format!(
                "a service with network_mode: service:{lender} has no networks of its own; remove one of the two"
            );
            context.report.error(network.pos, &join(path, "networks"), message);
        }
        return Vec::new();
    }
    if let Some(mode) = of_mode(&entry.node) {
        if let Some(network) = written.first() {
            let message =
                format!("a service with network_mode: {mode} cannot also have networks; remove one of the two");
            context.report.error(network.pos, &join(path, "networks"), message);
        }
        let network = mode.to_owned();
        return vec![Attachment {
            network,
            aliases: Vec::new(),
            driver_options: Default::default(),
            address: None,
            address6: None,
        }];
    }
    let mut out = Vec::new();
    if written.is_empty() {
        out.extend(attachment(context, "default", None, entry, path));
    }
    for network in written {
        let at = format!("{path}.networks.{}", network.key);
        if network.key != "default" && context.declared("networks", &network.key, &network.node, &at).is_none() {
            continue;
        }
        out.extend(attachment(context, &network.key, Some(&network.node), entry, &at));
    }
    out.sort_by(|a, b| a.network.cmp(&b.network));
    let mac_address = text(&entry.node, "mac_address");
    if let Some(first) = out.first_mut().filter(|_| context.report.is_compose() && !mac_address.is_empty()) {
        first.driver_options.entry(MAC_OPTION.to_owned()).or_insert(mac_address);
    }
    out
}

fn attachment(
    context: &mut Context<'_>,
    key: &str,
    node: Option<&Node>,
    service: &Entry,
    at: &str,
) -> Option<Attachment> {
    context.used_networks.insert(key.to_owned());
    let network = context.reference("networks", key, service.pos, at)?;
    let container_name = text(&service.node, "container_name");
    context.report.spend(service.key.len() + container_name.len(), service.pos, at)?;
    let mut aliases = node.map(|node| texts(node, "aliases")).unwrap_or_default();
    if !OF_NODES.contains(&network.as_str()) {
        aliases.push(service.key.clone());
        if !container_name.is_empty() && !aliases.contains(&container_name) {
            aliases.push(container_name);
        }
    }
    let address = node.and_then(|node| node.get("ipv4_address"));
    let address = parsed::<Ipv4Addr>(context, address, &join(at, "ipv4_address"), "an IPv4 address");
    let address6 = node.and_then(|node| node.get("ipv6_address"));
    let address6 = parsed::<Ipv6Addr>(context, address6, &join(at, "ipv6_address"), "an IPv6 address");
    let mut driver_options = pairs(node.and_then(|node| node.get("driver_opts")));
    for (key, option) in [("interface_name", IFNAME_OPTION), ("mac_address", MAC_OPTION)] {
        let value = node.and_then(|node| node.get(key)?.as_text()).filter(|value| !value.is_empty());
        driver_options.extend(value.map(|value| (option.to_owned(), value.to_owned())));
    }
    Some(Attachment {
        network,
        aliases,
        driver_options,
        address: address.map(Into::into),
        address6: address6.map(Into::into),
    })
}

/// `links: [db:database]`: the service is found by that name, too, on the networks that both are on. Others there find it
/// as well, so nobody else may have the name.
pub(crate) fn link(context: &mut Context<'_>, services: &mut [StackService]) {
    let root = context.root;
    for entry in root.get("services").map_or(&[][..], Node::entries) {
        let path = join(&join("services", &entry.key), "links");
        let networks = entry.node.get("networks").map_or(0, |networks| networks.entries().len());
        for (index, item) in entry.node.get("links").map_or(&[][..], Node::items).iter().enumerate() {
            let written = item.as_text().unwrap_or_default();
            let (target, name) = written.split_once(':').unwrap_or((written, written));
            if context.report.spend(networks * (VALUE_BYTES + name.len()), item.pos, &path).is_none() {
                return;
            }
            if let Err(message) = link_one(context, services, &entry.key, target, name) {
                context.report.error(item.pos, &format!("{path}[{index}]"), message);
            }
        }
    }
}

fn link_one(
    context: &Context<'_>,
    services: &mut [StackService],
    from: &str,
    target: &str,
    name: &str,
) -> Result<(), String> {
    let place = |key: &str| {
        let name = context.service_name(key);
        services.iter().position(|service| service.spec.name == name)
    };
    let Some((from, to)) = place(from).zip(place(target)) else {
        return Err(format!("{} is not a service of the stack; name one of its services", brief(target)));
    };
    let own: Vec<String> = services[from].networks.iter().map(|network| network.network.clone()).collect();
    let shared: Vec<&String> =
        own.iter().filter(|name| services[to].networks.iter().any(|network| network.network == **name)).collect();
    if shared.is_empty() || shared.iter().any(|network| OF_NODES.contains(&network.as_str())) {
        return Err(format!("{target} would not be resolvable by name; put both services on one network"));
    }
    let has = |service: &StackService| {
        service.networks.iter().any(|on| shared.contains(&&on.network) && on.aliases.iter().any(|alias| alias == name))
    };
    let taken = services.iter().enumerate().find(|(at, service)| *at != to && has(service));
    if let Some(other) = taken.filter(|_| name != target) {
        return Err(format!(
            "{} is already a name of {} on the same network; choose another alias",
            brief(name),
            brief(&other.1.spec.name)
        ));
    }
    for network in services[to].networks.iter_mut().filter(|network| shared.contains(&&network.network)) {
        if !network.aliases.iter().any(|alias| alias == name) {
            network.aliases.push(name.to_owned());
        }
    }
    Ok(())
}

/// Those that `network_mode` names exist already.
pub(crate) fn named_by_mode(services: &[StackService]) -> impl Iterator<Item = &str> {
    let names = services.iter().flat_map(|service| &service.networks).map(|network| network.network.as_str());
    names.filter(|name| matches!(*name, "host" | "none"))
}
