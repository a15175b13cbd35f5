//! The networks that a container asks for: API `NetworkingConfig`.

use super::object::Object;
use crate::error::ApiError;
use crate::ports::ContainerNetwork;
use std::net::IpAddr;
use swarm_core::model::{NetworkWish, mac_address};

type Read<T> = Result<T, ApiError>;

/// The network of the mode first, then the others by name. Clients name the mode's once more.
pub(super) fn read_networks(networking: Option<Object>, mode: &str) -> Read<Vec<NetworkWish>> {
    let is_alone = matches!(mode, "host" | "none") || mode.starts_with("container:");
    let plain = |name: &str| if name == "default" { "bridge".to_owned() } else { name.to_owned() };
    let mut wishes = vec![NetworkWish { network: plain(mode), ..NetworkWish::default() }];
    if let Some(mut networking) = networking {
        if let Some(mut endpoints) = networking.object("EndpointsConfig")? {
            for name in endpoints.names() {
                let wish = match endpoints.object(&name)? {
                    Some(endpoint) => read_endpoint(plain(&name), endpoint)?,
                    None => NetworkWish { network: plain(&name), ..NetworkWish::default() },
                };
                match wishes.iter_mut().find(|known| known.network == wish.network) {
                    Some(known) => *known = wish,
                    None => wishes.push(wish),
                }
            }
            endpoints.finish()?;
        }
        networking.finish()?;
    }
    if is_alone && wishes.len() > 1 {
        return Err(ApiError::bad(format!("a container on the network {mode} can be on no other")));
    }
    Ok(if is_alone { Vec::new() } else { wishes })
}

/// What is only told of a container's place, and comes back from clients that make it anew.
const TOLD: [&str; 8] = [
    "NetworkID",
    "EndpointID",
    "Gateway",
    "IPPrefixLen",
    "IPv6Gateway",
    "GlobalIPv6Address",
    "GlobalIPv6PrefixLen",
    "DNSNames",
];

/// API `EndpointSettings`: what a container asks of a network.
pub fn read_endpoint(network: String, mut endpoint: Object) -> Read<NetworkWish> {
    let told = endpoint.string("IPAddress")?.parse().map(write_mac).unwrap_or_default();
    let mac = endpoint.string("MacAddress")?;
    if !mac.is_empty() && mac != told {
        let path = endpoint.path("MacAddress");
        return Err(ApiError::bad(format!("{path} is not supported: it is made of the IP address; leave it out")));
    }
    TOLD.into_iter().try_for_each(|name| endpoint.take(name).map(drop))?;
    let aliases = endpoint.strings("Aliases")?;
    let mut address = None;
    if let Some(mut ipam) = endpoint.object("IPAMConfig")? {
        let text = ipam.string("IPv4Address")?;
        let wrong = || ApiError::bad(format!("{}: \"{text}\" is not an IP address", ipam.path("IPv4Address")));
        address = if text.is_empty() { None } else { Some(text.parse().map_err(|_| wrong())?) };
        ipam.finish()?;
    }
    endpoint.finish()?;
    if network == "bridge" && !aliases.is_empty() {
        return Err(ApiError::bad("network-scoped aliases are only supported for user-defined networks"));
    }
    Ok(NetworkWish { network, aliases, address })
}

/// API `MacAddress` of the link that has `addr`; empty where there is none.
pub fn write_mac(addr: IpAddr) -> String {
    match addr {
        IpAddr::V4(addr) if !addr.is_unspecified() => mac_address(addr).map(|byte| format!("{byte:02x}")).join(":"),
        IpAddr::V4(_) | IpAddr::V6(_) => String::new(),
    }
}

/// API `EndpointID`: of one container on one network, while it has an address there.
pub fn write_endpoint_id(container: &str, place: &ContainerNetwork) -> String {
    if place.addr.is_unspecified() { String::new() } else { format!("{container:.32}{:.32}", place.id) }
}
