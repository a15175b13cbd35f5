//! Networks, both ways.

use super::fields::{Fields, strings};
use super::object::Object;
use super::policy::{read_policy, write_policy};
use super::time::rfc3339_ms;
use crate::error::ApiError;
use ipnet::IpNet;
use serde_json::json;
use std::net::IpAddr;
use swarm_model::NetworkId;
use swarm_model::model::*;
use swarm_model::store::View;

type Read<T> = Result<T, ApiError>;

/// An address with the length of its subnet's prefix; with that of a single address when the network is gone.
pub fn with_prefix(view: &View, id: NetworkId, addr: IpAddr) -> String {
    let subnet = view.network(id).and_then(|network| network.subnet_of(addr));
    format!("{addr}/{}", subnet.map_or(addr.into(), |subnet| subnet.net).prefix_len())
}

/// Reads API `NetworkCreateRequest`.
pub fn read_network_spec(mut object: Object) -> Read<NetworkSpec> {
    let is_local =
        object.word("Scope", &[("", None), ("swarm", Some(false)), ("global", Some(false)), ("local", Some(true))])?;
    let driver = match object.string("Driver")?.as_str() {
        "overlay" => NetworkDriver::Overlay,
        "host" => NetworkDriver::Host,
        "null" => NetworkDriver::None,
        "" | "bridge" => NetworkDriver::Bridge,
        "macvlan" if is_local == Some(false) => NetworkDriver::Macvlan,
        "macvlan" => NetworkDriver::LocalMacvlan,
        "ipvlan" if is_local == Some(false) => NetworkDriver::Ipvlan,
        "ipvlan" => NetworkDriver::LocalIpvlan,
        "cni" => NetworkDriver::Cni,
        other => {
            let words = format!(
                "Driver: network driver \"{other}\" is not supported, use bridge, overlay, macvlan, ipvlan or cni"
            );
            return Err(ApiError::bad(words));
        }
    };
    if is_local.is_some_and(|is_local| is_local != driver.is_of_host()) {
        let words = "Scope: must match the driver (local for bridge, swarm for overlay), or be omitted";
        return Err(ApiError::bad(words));
    }
    // A name is unique here in any case.
    object.bool("CheckDuplicate")?;
    let mut policy = None;
    if let Some(mut ours) = object.object("Swarm")? {
        policy = read_policy(&mut ours)?;
        ours.finish()?;
    }
    let spec = NetworkSpec {
        name: object.string("Name")?,
        labels: object.map("Labels")?,
        driver,
        driver_options: object.map("Options")?,
        internal: object.bool("Internal")?,
        attachable: object.bool("Attachable")?,
        ingress: object.bool("Ingress")?,
        ipv6: object.bool("EnableIPv6")?,
        ipv6_only: object.opt_bool("EnableIPv4")? == Some(false),
        ipam: read_ipam(&mut object)?,
        policy,
    };
    object.finish()?;
    Ok(spec)
}

fn read_ipam(object: &mut Object) -> Read<Vec<IpamSubnet>> {
    let Some(mut ipam) = object.object("IPAM")? else {
        return Ok(Vec::new());
    };
    ipam.word("Driver", &[("default", ()), ("", ())])?;
    // Docker's default driver ignores them too.
    ipam.map("Options")?;
    let mut subnets = Vec::new();
    for mut config in ipam.objects("Config")? {
        let (subnet, range, gateway) = (config.string("Subnet")?, config.string("IPRange")?, config.string("Gateway")?);
        let others = config.map("AuxiliaryAddresses")?;
        let place =
            |name: &str, text: &str| ApiError::bad(format!("{}: invalid address \"{text}\"", config.path(name)));
        if !(subnet.is_empty() && range.is_empty() && gateway.is_empty() && others.is_empty()) {
            let other = |(name, text): (String, String)| match text.parse() {
                Ok(addr) => Ok((name, addr)),
                Err(_) => Err(place(&format!("AuxiliaryAddresses.{name}"), &text)),
            };
            let net = |name: &str, text: &str| text.parse::<IpNet>().map_err(|_| place(name, text));
            let parsed = IpamSubnet {
                subnet: net("Subnet", &subnet)?,
                gateway: match gateway.as_str() {
                    "" => None,
                    text => Some(text.parse().map_err(|_| place("Gateway", text))?),
                },
                range: if range.is_empty() { None } else { Some(net("IPRange", &range)?) },
                auxiliary: others.into_iter().map(other).collect::<Read<_>>()?,
            };
            subnets.push(parsed);
        }
        config.finish()?;
    }
    ipam.finish()?;
    Ok(subnets)
}

/// Bridges, `host` and `none` are of each node by itself.
pub fn scope_name(driver: NetworkDriver) -> &'static str {
    if driver.is_of_cluster() { "swarm" } else { "local" }
}

fn write_ipam_config(network: &Network) -> Vec<Fields> {
    let Some(allocation) = &network.allocation else { return network.spec.ipam.iter().map(write_subnet).collect() };
    let given = allocation.subnets().map(|Subnet { net, gateway }| {
        let asked = network.spec.ipam_of(gateway).cloned().unwrap_or_else(|| IpamSubnet::of(net));
        write_subnet(&IpamSubnet { gateway: Some(gateway), ..asked })
    });
    given.collect()
}

/// API `IPAMConfig`.
pub fn write_subnet(ipam: &IpamSubnet) -> Fields {
    let auxiliary = ipam.auxiliary.iter().map(|(name, addr)| (name.clone(), addr.to_string()));
    Fields::new()
        .set("Subnet", ipam.subnet.to_string())
        .opt("IPRange", ipam.range.map(|range| range.to_string()))
        .opt("Gateway", ipam.gateway.map(|gateway| gateway.to_string()))
        .filled("AuxiliaryAddresses", strings(&auxiliary.collect()))
}

fn write_options(network: &Network) -> Fields {
    let mut options = network.spec.driver_options.clone();
    if let Some(allocation) = network.allocation.as_ref().filter(|_| network.spec.driver == NetworkDriver::Overlay) {
        options.insert("com.docker.network.driver.overlay.vxlanid_list".to_owned(), allocation.overlay_id.to_string());
    }
    strings(&options)
}

/// API `NetworkInspect`. `PendingReason` is ours: why it has no addresses yet. So is `Swarm`.
pub fn write_network(network: &Network, data_path: Option<Fields>) -> Fields {
    let spec = &network.spec;
    let ours = Fields::new().opt("Policy", spec.policy.as_ref().map(write_policy)).opt("DataPath", data_path);
    Fields::new()
        .set("Name", spec.name.as_str())
        .set("Id", network.id.to_string())
        .set("Created", rfc3339_ms(network.meta.created.wall))
        .set("Scope", scope_name(spec.driver))
        .set("Driver", spec.driver.name())
        .set("EnableIPv4", !spec.ipv6_only)
        .set("EnableIPv6", spec.ipv6)
        .set("IPAM", json!({ "Driver": "default", "Options": {}, "Config": write_ipam_config(network) }))
        .set("Internal", spec.internal)
        .set("Attachable", spec.attachable)
        .set("Ingress", spec.ingress)
        .set("ConfigFrom", json!({ "Network": "" }))
        .set("ConfigOnly", false)
        .set("Options", write_options(network))
        .set("Labels", strings(&spec.labels))
        .filled("PendingReason", network.pending_reason.as_str())
        .opt("Swarm", (!ours.is_empty()).then_some(ours))
}

/// The network inside a task's attachment.
pub fn write_network_of_task(network: &Network) -> Fields {
    let spec = &network.spec;
    let described = Fields::new()
        .set("Name", spec.name.as_str())
        .set("Labels", strings(&spec.labels))
        .set("DriverConfiguration", json!({ "Name": spec.driver.name() }))
        .filled("IPv6Enabled", spec.ipv6)
        .filled("Internal", spec.internal)
        .filled("Attachable", spec.attachable)
        .filled("Ingress", spec.ingress)
        .set("Scope", scope_name(spec.driver));
    Fields::new()
        .set("ID", network.id.to_string())
        .set("Version", json!({ "Index": network.meta.version }))
        .set("CreatedAt", rfc3339_ms(network.meta.created.wall))
        .set("UpdatedAt", rfc3339_ms(network.meta.updated.wall))
        .set("Spec", described)
        .set("DriverState", json!({ "Name": spec.driver.name(), "Options": write_options(network) }))
        .set("IPAMOptions", json!({ "Driver": { "Name": "default" }, "Configs": write_ipam_config(network) }))
}
