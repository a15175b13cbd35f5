//! The HTTP reverse proxy that serves routes on ports 80 and 443 of every node.
//!
//! It knows nothing about the cluster. The daemon gives it sockets and configures it through [`protocol`].
//!
//! The calling thread accepts connections and serves the control socket. Each connection goes to the worker that has
//! the fewest. A worker is one thread with its own backend connections, so a request never changes threads.
#![deny(unsafe_code)]

mod access_log;
mod backend;
mod balance;
mod body;
mod check;
mod chunked;
mod client;
mod control;
mod drain;
mod forward;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod headers;
mod limits;
mod memory;
mod minutes;
mod options;
mod outcomes;
mod outlier;
mod path;
pub mod protocol;
mod record;
mod rejection;
mod state;
mod table;
mod target;
mod tls;
mod trial;
mod worker;

use std::io;
use std::net::TcpListener;
use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

pub use limits::Limits;
use state::State;
use worker::Workers;

/// The pause after a failed `accept`, which usually means that no file descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// File descriptors for everything but client and backend connections.
const RESERVED_FILES: u64 = 128;

/// What the proxy serves.
pub struct Options {
    pub http: Vec<TcpListener>,
    /// Redirects name the port of the first, unless it is 443.
    pub https: Vec<TcpListener>,
    pub control: UnixListener,
    /// The file of the access log. Its directory must be writable, for rotation.
    pub access_log: Option<PathBuf>,
    pub limits: Limits,
}

/// Serves until [`protocol::Command::Shutdown`], then finishes open requests. Blocks the calling thread.
///
/// No connection is accepted before the first routes arrive, so a successor can share its predecessor's listeners.
pub fn run(options: Options) -> io::Result<()> {
    let Options { http, https, control, access_log, mut limits } = options;
    limits.connections = limits.connections.min(connections_for_file_limit()?);
    let https_port = https.first().map_or(Ok(443), |listener| listener.local_addr().map(|address| address.port()))?;
    let state = Arc::new(State::new(limits, https_port));
    let (log, log_thread) =
        access_log.map(|path| access_log::start(path, state.limits.access_log_bytes)).transpose()?.unzip();
    let (workers, mut threads) = Workers::start(&state, log)?;
    threads.extend(log_thread);

    let listeners = http.into_iter().map(|listener| (listener, false)).chain(https.into_iter().map(|l| (l, true)));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().enable_time().build()?;
    let result = runtime.block_on(serve(state, listeners.collect(), control, Arc::new(workers)));
    drop(runtime);
    for thread in threads {
        thread.join().map_err(|_| io::Error::other("a thread of the proxy panicked"))?;
    }
    result
}

/// Raises the limit on open files as far as allowed. A client connection usually needs a backend connection too.
fn connections_for_file_limit() -> io::Result<u32> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    let files = setrlimit(Resource::RLIMIT_NOFILE, hard, hard).map_or(soft, |()| hard);
    Ok(u32::try_from(files.saturating_sub(RESERVED_FILES) / 2).unwrap_or(u32::MAX).max(1))
}

async fn serve(
    state: Arc<State>,
    listeners: Vec<(TcpListener, bool)>,
    control: UnixListener,
    workers: Arc<Workers>,
) -> io::Result<()> {
    let slots = Arc::new(Semaphore::new(state.limits.connections as usize));
    let mut accepting = JoinSet::new();
    for (listener, tls) in listeners {
        listener.set_nonblocking(true)?;
        let listener = tokio::net::TcpListener::from_std(listener)?;
        let (mut table, slots, workers) = (state.table.subscribe(), slots.clone(), workers.clone());
        accepting.spawn(async move {
            let _ = table.changed().await;
            accept(listener, tls, slots, &workers).await;
        });
    }
    let (limit, free) = (state.limits.connections as usize, slots.clone());
    accepting.spawn(memory::trim_after_peaks(move || limit - free.available_permits()));
    accepting.spawn(minutes::close_regularly(state.clone()));
    accepting.spawn(drain::send_notices(state.clone()));
    control.set_nonblocking(true)?;
    accepting.spawn(control::accept(tokio::net::UnixListener::from_std(control)?, state.clone(), workers.clone()));

    let _ = state.draining.subscribe().wait_for(|draining| *draining).await;
    accepting.shutdown().await;
    if tokio::time::timeout(state.limits.drain, slots.acquire_many(state.limits.connections)).await.is_err() {
        tracing::info!("closing the connections that are still open after {:?}", state.limits.drain);
    }
    Ok(())
}

/// At the connection limit, further clients wait in the kernel's backlog.
async fn accept(listener: tokio::net::TcpListener, tls: bool, slots: Arc<Semaphore>, workers: &Workers) {
    let mut failing = false;
    loop {
        match listener.accept().await.and_then(|(stream, peer)| Ok((stream.into_std()?, peer))) {
            Ok((stream, peer)) => {
                failing = false;
                let Ok(slot) = slots.clone().acquire_owned().await else { return };
                workers.assign(stream, peer.ip().to_canonical(), tls, slot);
            }
            Err(error) => {
                if !std::mem::replace(&mut failing, true) {
                    tracing::warn!(%error, "cannot accept a connection");
                }
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}
