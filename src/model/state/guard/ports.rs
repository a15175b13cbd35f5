//! Published ports that are rarely meant for other hosts: a database's, and one that leads around a route's guard.
//!
//! Developers publish such ports for their laptop, where `5432:5432` is harmless. A port with an address, `0.0.0.0`
//! included, is a choice and is left alone.

use crate::database::{self, Engine};
use crate::model::{PortConfig, Protocol, ServiceSpec};
use std::net::Ipv4Addr;

/// What a port without an address opens to every host that can reach a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exposure {
    Database(Engine),
    /// The host and path of a protected route to the same port.
    Route(String),
}

/// `None` if the port is an ordinary one, or has an address.
pub fn exposure(spec: &ServiceSpec, port: &PortConfig) -> Option<Exposure> {
    if port.host_ip.is_some() || port.protocol != Protocol::Tcp {
        return None;
    }
    let mut routes = spec.endpoint.routes.iter();
    let bypassed = routes.find(|route| route.port == port.target_port && route.options.protects());
    let database = || database::engine_on(&spec.task.container, port.target_port).map(Exposure::Database);
    bypassed.map(|route| Exposure::Route(route.to_string())).or_else(database)
}

/// Makes each port of a project's service listen on loopback if it would expose something that `running` does not.
/// Returns the ports that `running` does not have on loopback yet.
pub fn confine(running: Option<&ServiceSpec>, wanted: &mut ServiceSpec) -> Vec<(PortConfig, Exposure)> {
    let mut confined = Vec::new();
    if wanted.compose.is_none() {
        return confined;
    }
    let is_running = |port: &PortConfig| running.is_some_and(|running| running.endpoint.ports.contains(port));
    for index in 0..wanted.endpoint.ports.len() {
        let port = &wanted.endpoint.ports[index];
        let Some(exposed) = exposure(wanted, port) else { continue };
        // Clients may depend on what is exposed already. The status reports it.
        if is_running(port) && running.is_some_and(|running| exposure(running, port).is_some()) {
            continue;
        }
        let port = &mut wanted.endpoint.ports[index];
        port.host_ip = Some(Ipv4Addr::LOCALHOST.into());
        if !is_running(port) {
            confined.push((port.clone(), exposed));
        }
    }
    confined
}
