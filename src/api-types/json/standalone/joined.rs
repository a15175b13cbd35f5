//! What a container has of another.

use super::Read;
use crate::error::ApiError;
use crate::json::object::Object;
use swarm_model::model::{StandaloneSpec, parse_link};
use swarm_model::warning::{Warning, WarningCode};

/// The container of `container:NAME`, which is taken away then; empty for another mode.
pub(super) fn read_other(host: &mut Object, field: &str) -> Read<String> {
    let mode = host.peek(field).and_then(|mode| mode.as_str()).unwrap_or_default();
    let Some(other) = mode.strip_prefix("container:").map(str::to_owned) else { return Ok(String::new()) };
    host.take(field)?;
    match other.is_empty() {
        true => Err(ApiError::bad(format!("{}: container: needs a name or an id", host.path(field)))),
        false => Ok(other),
    }
}

/// `NAME[:MODE]`, of which the mode `ro` alone says something.
pub(super) fn read_volumes_from(host: &mut Object) -> Read<Vec<String>> {
    let read = |text: String| {
        let (name, mode) = text.split_once(':').unwrap_or((&text, ""));
        match mode {
            _ if name.is_empty() => Err(ApiError::bad(format!("invalid volumes-from specification: {text}"))),
            "" | "rw" | "z" | "Z" => Ok(name.to_owned()),
            "ro" => Ok(text),
            _ => Err(ApiError::bad(format!("invalid mode for volumes-from: {mode}"))),
        }
    };
    host.strings("VolumesFrom")?.into_iter().map(read).collect()
}

/// Legacy links as `NAME:ALIAS`. On a user-defined network only the links of the endpoint count, as with Docker.
pub(super) fn read_links(host: &mut Object, spec: &StandaloneSpec, warnings: &mut Vec<Warning>) -> Read<Vec<String>> {
    let read = |text: &String| match parse_link(text) {
        Ok((name, alias)) => Ok(format!("{name}:{alias}")),
        Err(error) => Err(ApiError::bad(error.to_string())),
    };
    let links: Vec<String> = host.strings("Links")?.iter().map(read).collect::<Read<_>>()?;
    let conflict = |what: &str| {
        let message =
            format!("conflicting options: {what} can't be used with links. This would result in undefined behavior");
        Err(ApiError::bad(message))
    };
    match spec.network_mode.as_str() {
        _ if links.is_empty() => Ok(links),
        "default" | "bridge" => Ok(links),
        "host" => conflict("host type networking"),
        _ if spec.network_of().is_some() => conflict("container type network"),
        mode => {
            if spec.networks.iter().all(|wish| wish.interface.links.is_empty()) {
                warnings.push(
                    WarningCode::SettingIgnored.with(format!(
                        "HostConfig.Links is ignored on network {mode}: it applies to the network bridge"
                    )),
                );
            }
            Ok(Vec::new())
        }
    }
}

/// What belongs to a network is said where the network is. In docker's words.
pub(super) fn check_shared_network(spec: &StandaloneSpec) -> Read<()> {
    if spec.network_of().is_none() {
        return Ok(());
    }
    let container = &spec.container;
    let publishes = spec.publish_all || !(spec.ports.is_empty() && spec.port_ranges.is_empty());
    let wrong = [
        (!container.hostname.is_empty(), "hostname and the network mode"),
        (!container.dns.nameservers.is_empty(), "dns and the network mode"),
        (!container.hosts.is_empty(), "custom host-to-IP mapping and the network mode"),
        (publishes, "port publishing and the container type network mode"),
        (!spec.exposed.is_empty(), "port exposing and the container type network mode"),
    ];
    match wrong.iter().find(|(said, _)| *said) {
        Some((_, what)) => Err(ApiError::bad(format!("conflicting options: {what}"))),
        None => Ok(()),
    }
}
