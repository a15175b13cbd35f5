//! The Docker Engine API over the daemon's sockets.
//!
//! Owns the HTTP side: paths, versions, JSON in and out, streams. What it needs of the rest of the
//! daemon are the traits in [`backend`], bound by the binary. It never decides anything about the
//! cluster (that is `swarm_core::control`) and never touches a container or a peer itself.
#![forbid(unsafe_code)]

pub mod audit;
pub mod backend;
pub mod executors;
pub mod faults;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod handlers;
mod held_images;
mod history;
pub mod json;
mod peer;
mod server;

pub use api_types::browser;
pub use axum::serve::Listener;
pub use handlers::metrics::listener::serve as serve_metrics;
pub use held_images::release_images_after_leaving;
pub use server::auth::Caller;
pub use server::error::ApiError;
pub use server::version::ApiVersion;

use backend::{Cluster, Connections, Local};
use handlers::{events, exec};
use server::{auth, connection};
use std::path::PathBuf;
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
    /// Of the connection that is served.
    audit: audit::Recorder,
    events: events::Hub,
    /// Of the connection that is served.
    last_list: events::LastList,
    watchers: handlers::watch::Watchers,
    execs: exec::Execs,
    sessions: auth::Sessions,
    usage: Arc<handlers::usage::Monitor>,
    history: Arc<history::History>,
    attempts: auth::Attempts,
    limits: auth::Limits,
    page: browser::Page,
    shutdown: CancellationToken,
}

/// Serves the API on a listener until `shutdown` is cancelled, and what concerns this node's containers on the
/// connections that managers carry here. The listener says of each client who it is. Connections that are open at
/// the end are told so.
pub async fn serve<L>(
    mut listener: L,
    carried: Connections,
    ports: Ports,
    page: browser::Page,
    audit: audit::Recorder,
    history_dir: PathBuf,
    shutdown: CancellationToken,
) where
    L: Listener<Addr: Into<audit::Client>>,
{
    let tasks = ports.cluster.background_tasks();
    let events = events::Hub::start(&ports, shutdown.clone());
    let execs = exec::Execs::start(&tasks, &shutdown);
    let sessions = auth::Sessions::start(&ports, shutdown.clone());
    let watchers = handlers::watch::Watchers::start(ports.cluster.clone(), shutdown.clone());
    let usage = handlers::usage::Monitor::start(ports.local.clone(), &tasks, &shutdown);
    let history = history::History::start(history_dir, &ports, usage.subscribe(), &shutdown);
    let server = Server {
        ports,
        audit,
        watchers,
        events,
        last_list: events::LastList::default(),
        execs,
        sessions,
        usage,
        history,
        attempts: auth::Attempts::default(),
        limits: auth::Limits::default(),
        page,
        shutdown: shutdown.clone(),
    };
    tokio::spawn(tasks.fatal_on_panic("api-for-managers", connection::serve_managers(carried, server.clone())));
    let mut clients = JoinSet::new();
    let silent = Arc::new(Semaphore::new(connection::SILENT_MAX));
    loop {
        tokio::select! {
            (io, client) = listener.accept() => {
                let audit::Client { caller, peer } = client.into();
                let last_list = events::LastList::default();
                let server = Server { audit: server.audit.of(peer), last_list, ..server.clone() };
                clients.spawn(connection::serve(io, caller, server, silent.clone()));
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
