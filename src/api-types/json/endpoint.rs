//! The networks that a container asks for: API `NetworkingConfig`.

use super::fields::Fields;
use super::object::Object;
use crate::error::ApiError;
use crate::records::ContainerNetwork;
use std::net::IpAddr;
use swarm_model::model::{Family, InterfaceConfig, NetworkWish, mac_address, parse_mac};
use swarm_model::warning::{Warning, WarningCode};

type Read<T> = Result<T, ApiError>;

/// The network of the mode first, then the others by name. Clients name the mode's once more. `mac` is the
/// container-wide `MacAddress` of older clients, which belongs to the first.
pub(super) fn read_networks(
    networking: Option<Object>,
    mode: &str,
    mac: String,
    warnings: &mut Vec<Warning>,
) -> Read<Vec<NetworkWish>> {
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
        return Err(ApiError::bad(format!("network {mode} cannot be combined with other networks")));
    }
    let first = &mut wishes[0].interface;
    if first.mac_address.is_empty() {
        first.mac_address = mac;
    } else if !mac.is_empty() && parse_mac(&mac) != first.mac() {
        return Err(ApiError::bad(
            "the container-wide MAC address must match the endpoint-specific MAC address for the main network, or be left \
             empty",
        ));
    }
    let checked = InterfaceConfig::check_all(wishes.iter().map(|wish| &wish.interface));
    checked.map_err(|(_, error)| ApiError::bad(error.to_string()))?;
    if is_alone {
        if wishes[0].interface != InterfaceConfig::default() {
            warnings.push(
                WarningCode::SettingIgnored
                    .with(format!("MAC address and endpoint options are discarded when using {mode} network mode")),
            );
        }
        return Ok(Vec::new());
    }
    for NetworkWish { network, interface, .. } in &wishes {
        warnings.extend(interface.warnings().map(|warning| warning.about(format_args!("network {network}"))));
    }
    Ok(wishes)
}

/// What is only told of a container's place, and comes back from clients that make it anew.
const TOLD: [&str; 7] =
    ["NetworkID", "EndpointID", "Gateway", "IPPrefixLen", "IPv6Gateway", "GlobalIPv6PrefixLen", "DNSNames"];

const LINK_LOCAL: &str = "LinkLocalIPs";

/// API `EndpointSettings`: what a container asks of a network.
pub fn read_endpoint(network: String, mut endpoint: Object) -> Read<NetworkWish> {
    let old: Option<IpAddr> =
        endpoint.string("IPAddress")?.parse().or(endpoint.string("GlobalIPv6Address")?.parse()).ok();
    let mut interface = InterfaceConfig {
        mac_address: endpoint.string("MacAddress")?,
        driver_options: endpoint.map("DriverOpts")?,
        links: endpoint.strings("Links")?,
        gateway_priority: endpoint.i64("GwPriority")?,
    };
    // Clients that recreate a container send back the address that was derived for the old one.
    if old.is_some_and(|old| parse_mac(&interface.mac_address) == Some(mac_address(old))) {
        interface.mac_address.clear();
    }
    interface.check().map_err(|error| ApiError::bad(error.to_string()))?;
    TOLD.into_iter().try_for_each(|name| endpoint.take(name).map(drop))?;
    let link_local =
        endpoint.peek("IPAMConfig").and_then(|ipam| ipam.get(LINK_LOCAL)?.as_array()).into_iter().flatten();
    let link_local: Vec<&str> = link_local.filter_map(serde_json::Value::as_str).collect();
    // Stored and warned of like any option without effect.
    interface.driver_options.extend((!link_local.is_empty()).then(|| (LINK_LOCAL.to_owned(), link_local.join(","))));
    let aliases = endpoint.strings("Aliases")?;
    let [address, address6] = read_asked(&mut endpoint)?;
    endpoint.finish()?;
    if network == "bridge" && !aliases.is_empty() {
        return Err(ApiError::bad("network-scoped aliases are only supported for user-defined networks"));
    }
    Ok(NetworkWish { network, aliases, address, address6, interface })
}

fn address_field(family: Family) -> &'static str {
    family.pick("IPv4Address", "IPv6Address")
}

/// `IPAMConfig` of `owner` (API `EndpointIPAMConfig`): the addresses of IPv4 and of IPv6 that are asked for.
pub(super) fn read_asked(owner: &mut Object) -> Read<[Option<IpAddr>; 2]> {
    let Some(mut ipam) = owner.object("IPAMConfig")? else { return Ok([None; 2]) };
    let [v4, v6] = Family::BOTH.map(|family| {
        let (text, place) = (ipam.string(address_field(family))?, ipam.path(address_field(family)));
        match text.parse().ok().filter(|addr| Family::of(*addr) == family) {
            None if !text.is_empty() => {
                Err(ApiError::bad(format!("{place}: \"{text}\" is not an {} address", family.name())))
            }
            addr => Ok(addr),
        }
    });
    ipam.strings(LINK_LOCAL)?;
    ipam.finish()?;
    Ok([v4?, v6?])
}

/// The same; `None` without any.
pub fn write_asked(asked: impl Iterator<Item = IpAddr>) -> Option<Fields> {
    let fields =
        asked.fold(Fields::new(), |fields, addr| fields.set(address_field(Family::of(addr)), addr.to_string()));
    (!fields.is_empty()).then_some(fields)
}

/// API `MacAddress`: the one that was asked for, or that of the IP address; empty where there is neither.
pub fn write_mac(place: &ContainerNetwork) -> String {
    let derived = (!place.addr.is_unspecified()).then(|| mac_address(place.addr));
    place.interface.mac().or(derived).map(|mac| mac.map(|byte| format!("{byte:02x}")).join(":")).unwrap_or_default()
}

/// API `EndpointID`: of one container on one network, while it has an address there.
pub fn write_endpoint_id(container: &str, place: &ContainerNetwork) -> String {
    if place.addr.is_unspecified() { String::new() } else { format!("{container:.32}{:.32}", place.id) }
}
