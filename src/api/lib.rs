//! The Docker Engine API over the daemon's sockets.
//!
//! Owns the HTTP side: paths, versions, JSON in and out, streams. What it needs of the rest of the
//! daemon are the traits in [`ports`], bound by the binary. It never decides anything about the
//! cluster (that is `swarm_core::control`) and never touches a container or a peer itself.
#![forbid(unsafe_code)]

mod access;
mod backup;
mod body;
mod call;
mod carry;
mod compat;
mod configs;
mod connection;
mod containers;
pub mod detach;
mod disk_usage;
mod error;
mod events;
mod exec;
mod filters;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod gather;
mod images;
pub mod json;
mod list;
mod logs;
mod lookup;
mod networks;
mod nodes;
mod plugins;
pub mod ports;
mod rebalance;
mod refused;
mod registry;
mod rehearsals;
mod routes;
mod secrets;
mod services;
mod stacks;
mod status;
mod stream;
mod swarm;
mod system;
mod tasks;
mod tokens;
mod unread;
mod version;
mod versions;
mod volumes;

pub use access::Caller;
pub use axum::serve::Listener;
pub use error::ApiError;
pub use version::ApiVersion;
pub use volumes::mover::run as run_volume_mover;

use ports::{Cluster, Connections, Local};
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// The two ports, as handlers share them.
#[derive(Clone)]
pub struct Ports {
    pub cluster: Arc<dyn Cluster>,
    pub local: Arc<dyn Local>,
}

/// What all connections share.
#[derive(Clone)]
struct Server {
    ports: Ports,
    events: events::Hub,
    execs: exec::Execs,
    sessions: access::Sessions,
    shutdown: CancellationToken,
}

/// Serves the API on a listener until `shutdown` is cancelled, and what concerns this node's containers on the
/// connections that managers carry here. The listener says of each client who it is. Connections that are open at
/// the end are told so.
pub async fn serve<L>(mut listener: L, carried: Connections, ports: Ports, shutdown: CancellationToken)
where
    L: Listener<Addr = Caller>,
{
    let events = events::Hub::start(&ports, shutdown.clone());
    let execs = exec::Execs::start(shutdown.clone());
    let sessions = access::Sessions::start(&ports, shutdown.clone());
    let server = Server { ports, events, execs, sessions, shutdown: shutdown.clone() };
    tokio::spawn(carry::serve(carried, server.clone()));
    let mut clients = JoinSet::new();
    let silent = Arc::new(Semaphore::new(connection::SILENT_MAX));
    loop {
        tokio::select! {
            (io, caller) = listener.accept() => {
                clients.spawn(connection::serve(io, caller, server.clone(), silent.clone()));
            }
            Some(_) = clients.join_next() => {}
            () = shutdown.cancelled() => break,
        }
    }
    drop(listener);
    while clients.join_next().await.is_some() {}
}

#[cfg(test)]
mod tests;
