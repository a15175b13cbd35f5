//! A network's specification.

use super::{Refusal, invalid, labels, object_name};
use crate::model::*;

/// Names that belong to the system.
pub const PREDEFINED_NETWORKS: [&str; 4] = ["bridge", "default", "host", "none"];
/// Bits of the smallest subnet that can hold a gateway and tasks.
const HOST_BITS_MIN: u8 = 3;
/// What every link with IPv6 takes (RFC 8200, section 5).
pub const IPV6_MTU_MIN: u16 = 1280;
/// Of the name of a link (`IFNAMSIZ`).
const LINK_NAME_BYTES_MAX: usize = 15;
/// Bytes of a largest packet that can be asked for: what every host takes (RFC 791), and what an IPv4 packet can be.
const MTU_BYTES: std::ops::RangeInclusive<u32> = 576..=65_535;

/// Those of the cluster that users make: the predefined ones are not among them.
pub fn network(spec: &NetworkSpec) -> Result<(), Refusal> {
    named(spec)?;
    match spec.driver {
        NetworkDriver::Overlay => options(spec)?,
        NetworkDriver::Macvlan | NetworkDriver::Ipvlan => macvlan(spec)?,
        NetworkDriver::Cni => cni(spec)?,
        NetworkDriver::Host | NetworkDriver::None => return Err(only_one()),
        NetworkDriver::Bridge | NetworkDriver::LocalMacvlan | NetworkDriver::LocalIpvlan => {
            return invalid("Driver: a cluster network must span hosts, use overlay");
        }
    }
    policy(spec)?;
    if spec.ingress && spec.attachable {
        return invalid("Attachable: ingress network cannot be attachable");
    }
    if spec.ingress && spec.internal {
        return invalid("Internal: ingress network cannot be internal");
    }
    ipam(spec)
}

fn only_one() -> Refusal {
    Refusal::Forbidden("Driver: only one instance of \"host\" and \"null\" networks is allowed".to_owned())
}

/// Those of one host, likewise.
pub fn local_network(spec: &NetworkSpec) -> Result<(), Refusal> {
    named(spec)?;
    match spec.driver {
        NetworkDriver::Bridge => bridge_options(spec)?,
        NetworkDriver::LocalMacvlan | NetworkDriver::LocalIpvlan => macvlan(spec)?,
        NetworkDriver::Host | NetworkDriver::None => return Err(only_one()),
        NetworkDriver::Overlay | NetworkDriver::Macvlan | NetworkDriver::Ipvlan | NetworkDriver::Cni => {
            return invalid("Driver: this driver requires swarm scope");
        }
    }
    policy(spec)?;
    if spec.ingress {
        return invalid("Ingress: the ingress network must use the overlay driver");
    }
    ipam(spec)
}

fn named(spec: &NetworkSpec) -> Result<(), Refusal> {
    if spec.name.is_empty() {
        return invalid("Name: name must be provided");
    }
    if PREDEFINED_NETWORKS.contains(&spec.name.as_str()) {
        return Err(Refusal::Forbidden(format!(
            "Name: operation is not permitted on predefined {} network",
            spec.name
        )));
    }
    object_name(&spec.name)?;
    labels("Labels", &spec.labels)
}

/// Other options of an overlay network have no effect: see [`super::ignored_in_network`].
fn options(spec: &NetworkSpec) -> Result<(), Refusal> {
    match spec.driver_options.get(ROUTED_OPTION).map(String::as_str) {
        None | Some("false") => {}
        Some("true") if spec.driver_options.contains_key("encrypted") => {
            return invalid("Options.routed: a routed network is not encrypted: remove one of the two options");
        }
        Some("true") if spec.ingress || spec.internal || spec.ipv6_only => {
            return invalid(
                "Options.routed: a routed network needs IPv4, and cannot be internal or the ingress network",
            );
        }
        Some("true") => {}
        Some(value) => return invalid(format!("Options.routed: must be true or false, got \"{value}\"")),
    }
    spec.driver_options.get(MTU_OPTION).map_or(Ok(()), |value| mtu(spec, value))
}

fn mtu(spec: &NetworkSpec, value: &str) -> Result<(), Refusal> {
    let (least, most) = (if spec.ipv6 { IPV6_MTU_MIN.into() } else { *MTU_BYTES.start() }, *MTU_BYTES.end());
    match spec.mtu_max().is_some_and(|mtu| (least..=most).contains(&mtu)) {
        true => Ok(()),
        false => invalid(format!("Options.{MTU_OPTION}: must be {least} to {most} bytes, got \"{value}\"")),
    }
}

/// What to tell whoever names the interface that Docker makes on the host.
pub fn unheeded_bridge_name(spec: &NetworkSpec) -> Option<String> {
    let name = spec.driver_options.get("com.docker.network.bridge.name")?;
    Some(format!("com.docker.network.bridge.name: ignored; the network has no interface {name} on the host"))
}

/// Those of Docker's driver that say something else than what is so are refused.
fn bridge_options(spec: &NetworkSpec) -> Result<(), Refusal> {
    for (option, value) in &spec.driver_options {
        let short = option.strip_prefix("com.docker.network.bridge.").unwrap_or_default();
        match (short, value.as_str()) {
            ("enable_icc" | "enable_ip_masquerade", "true" | "1")
            | ("gateway_mode_ipv4" | "gateway_mode_ipv6", "nat" | "") => {}
            // Of an interface that is not there: see `unheeded_bridge_name`.
            ("name", _) => {}
            _ if !super::ignored::is_bridge_option(option) => {}
            ("host_binding_ipv4", _) if spec.host_binding().is_some() => {}
            ("host_binding_ipv4", _) => {
                return invalid(format!("Options.{option}: \"{value}\" is not a valid IPv4 address"));
            }
            _ if option == MTU_OPTION => mtu(spec, value)?,
            _ => {
                return invalid(format!(
                    "Options.{option}: \"{value}\" is not supported; bridge networks support {MTU_OPTION} and \
                     {HOST_BINDING_OPTION}"
                ));
            }
        }
    }
    Ok(())
}

fn policy(spec: &NetworkSpec) -> Result<(), Refusal> {
    if spec.policy.is_some() && (spec.ingress || spec.driver != NetworkDriver::Overlay) {
        return invalid("Swarm.Policy: is supported only on overlay networks other than the ingress network");
    }
    super::policy::policy(spec.policy.as_ref(), false)
}

/// The link and its subnet are there before the network: neither can be chosen for the user.
fn macvlan(spec: &NetworkSpec) -> Result<(), Refusal> {
    let is_link = |name: &String| (1..=LINK_NAME_BYTES_MAX).contains(&name.len());
    let driver = spec.driver.name();
    if !spec.driver_options.get(PARENT_OPTION).is_some_and(is_link) {
        return invalid(format!("Options.parent: is required for {driver}: name a host interface, such as eth0"));
    }
    let (article, modes, named) = match spec.wiring() {
        Wiring::Plain => ("a", &["bridge"][..], "bridge mode"),
        _ => ("an", &["l2", "l3"][..], "ipvlan_mode l2 or l3"),
    };
    let is_mode = |option: &str, value: &str| option == format!("{driver}_mode") && modes.contains(&value);
    let mut others = spec.driver_options.iter().filter(|(option, _)| *option != PARENT_OPTION);
    if let Some((option, value)) = others.find(|(option, value)| !is_mode(option, value)) {
        return invalid(format!(
            "Options.{option}: \"{value}\" is not supported; {driver} networks support only parent and {named}"
        ));
    }
    if let Some(family) = Family::BOTH.into_iter().find(|family| spec.draws(*family)) {
        return invalid(format!(
            "IPAM.Config: {article} {driver} network requires the {} subnet of its parent interface, with an IP range \
             that is unused there",
            family.name()
        ));
    }
    if spec.ingress { invalid("Ingress: the ingress network must use the overlay driver") } else { Ok(()) }
}

fn cni(spec: &NetworkSpec) -> Result<(), Refusal> {
    if spec.parent().is_none_or(String::is_empty) || spec.driver_options.len() > 1 {
        return invalid(
            "Options.config: a cni network takes this one option: the name in a CNI configuration of the nodes",
        );
    }
    if !spec.ipam.is_empty() || spec.ipv6 || spec.internal {
        return invalid(
            "IPAM.Config: the CNI configuration decides on a cni network's addresses and routes: set them there",
        );
    }
    if spec.attachable || spec.ingress {
        return invalid("Attachable: a cni network is for services only, and cannot be the ingress network");
    }
    Ok(())
}

fn ipam(spec: &NetworkSpec) -> Result<(), Refusal> {
    if spec.ipv6_only && (!spec.ipv6 || spec.ingress) {
        return invalid("EnableIPv4: can be disabled only when IPv6 is enabled, and not on the ingress network");
    }
    if spec.ipam.len() >= SUBNETS_MAX {
        return invalid(format!(
            "IPAM.Config: a network can have at most {} subnets; use larger ones",
            SUBNETS_MAX - 1
        ));
    }
    for (at, wanted) in spec.ipam.iter().enumerate() {
        let (place, net, family) = (format!("IPAM.Config[{at}]"), wanted.subnet, wanted.given().family());
        if !spec.has(family) {
            let name = family.name();
            return invalid(format!(
                "{place}.Subnet: {net} is {name}, which is not enabled; set Enable{name}, or remove the subnet"
            ));
        }
        if let Some(other) = spec.ipam[..at].iter().find(|other| overlap(&other.subnet, &net)) {
            return invalid(format!("{place}.Subnet: {net} overlaps with {}", other.subnet));
        }
        subnet(wanted, &place)?;
    }
    Ok(())
}

fn subnet(wanted: &IpamSubnet, place: &str) -> Result<(), Refusal> {
    let subnet = wanted.subnet;
    if subnet.trunc() != subnet {
        return invalid(format!("{place}.Subnet: invalid subnet {subnet}: it should be {}", subnet.trunc()));
    }
    let longest = subnet.max_prefix_len() - HOST_BITS_MIN;
    if subnet.prefix_len() > longest {
        return invalid(format!("{place}.Subnet: {subnet} is too small, use /{longest} or larger"));
    }
    // Global and unique local addresses: the others are not routed.
    let is_routed = |addr: std::net::Ipv6Addr| matches!(addr.octets()[0], 0x20..=0x3f | 0xfc | 0xfd);
    if matches!(subnet, ipnet::IpNet::V6(net) if !is_routed(net.network()) || !is_routed(net.broadcast())) {
        return invalid(format!("{place}.Subnet: {subnet} is not routable; use a subnet of fd00::/8 or 2000::/3"));
    }
    if let Some(gateway) = wanted.gateway.filter(|gateway| !subnet.contains(gateway)) {
        return invalid(format!("{place}.Gateway: {gateway} is not in {subnet}"));
    }
    if let Some(range) = wanted.range.filter(|range| !subnet.contains(range)) {
        return invalid(format!("{place}.IPRange: {range} is not in {subnet}"));
    }
    if let Some((name, addr)) = wanted.auxiliary.iter().find(|(_, addr)| !subnet.contains(*addr)) {
        return invalid(format!("{place}.AuxiliaryAddresses.{name}: {addr} is not in {subnet}"));
    }
    if let Some((name, addr)) = wanted.auxiliary.iter().find(|(_, addr)| **addr == wanted.given().gateway) {
        return invalid(format!(
            "{place}.AuxiliaryAddresses.{name}: {addr} is the gateway address, which is in use on every node; set \
             Gateway to another address"
        ));
    }
    Ok(())
}
