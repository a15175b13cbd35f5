//! Ports of the host that lead to a container.

use super::Read;
use crate::error::ApiError;
use crate::json::object::Object;
use serde_json::Value;
use std::net::IpAddr;
use swarm_model::model::*;

/// API `PortMap`: `{"80/tcp": [{"HostIp": "", "HostPort": "8080"}]}`; a host's port may be a range, of which one is taken.
pub(super) fn read_ports(host: &mut Object, spec: &mut StandaloneSpec) -> Read<()> {
    let place = host.path("PortBindings");
    let Some(mut bindings) = host.object("PortBindings")? else { return Ok(()) };
    for name in bindings.names() {
        let wrong = || ApiError::bad(format!("{place}: invalid port \"{name}\""));
        let (port, protocol) = name.split_once('/').unwrap_or((&name, "tcp"));
        let protocol = Protocol::named(protocol).ok_or_else(wrong)?;
        let target_port: u16 = port.parse().ok().filter(|port| *port != 0).ok_or_else(wrong)?;
        let mut places = bindings.objects(&name)?;
        if places.is_empty() {
            places.push(Object::root(Value::Null)?); // Anywhere.
        }
        for mut binding in places {
            let (ip, published) = (binding.string("HostIp")?, binding.string("HostPort")?);
            binding.finish()?;
            let host_ip: Option<IpAddr> = match ip.as_str() {
                "" => None,
                ip => Some(ip.parse().map_err(|_| ApiError::bad(format!("{place}: invalid IP address {ip}")))?),
            };
            let wrong = || ApiError::bad(format!("{place}: \"{published}\" is neither a port nor a range of ports"));
            let (published_port, last) = numbers(&published).ok_or_else(wrong)?;
            let (mode, name) = (PublishMode::Host, String::new());
            let port = PortConfig { name, protocol, target_port, published_port, mode, host_ip, proxy_protocol: false };
            match last == published_port {
                true => spec.ports.push(port),
                false => spec.port_ranges.push(PortRange { port, last }),
            }
        }
    }
    Ok(())
}

/// `8080` or `8000-8010`; 0 where none is given.
fn numbers(text: &str) -> Option<(u16, u16)> {
    if text.is_empty() {
        return Some((0, 0));
    }
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last) = (first.parse().ok()?, last.parse().ok()?);
    (first == last || (first != 0 && first < last)).then_some((first, last))
}
