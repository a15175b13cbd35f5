//! The data path: the shards and the containers' resolvers, in a process that outlives the daemon.
//!
//! The daemon's manager stays the only source of truth. It opens every socket and device and sends changes as they happen.
//! A data path that is new, adopted or restarted is sent everything; what it has already is left alone, so adoption costs no
//! handshake. Both sides keep all descriptors, so packets and queries wait in the kernel while one process replaces another.
//!
//! [`Fabric::start`](crate::Fabric::start) runs the same server on a thread instead.

mod channel;
mod connection;
mod directory;
mod process;
mod protocol;
mod server;

pub use process::{COMMAND, main};
pub(crate) use protocol::{Request, Resource};

use crate::api::FabricOptions;
use crate::error::{FabricError, Result};
use crate::netns::Netns;
use crate::shard::{SHARDS_MAX, bind, enlarge};
use connection::{Connection, Handover};
use directory::Directory;
use protocol::{Setup, decode};
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use swarm_model::Sensitive;

/// How long a node's data path runs without a daemon. It bounds how stale its peers, routes and names can become.
pub const TIMEOUT: Duration = Duration::from_secs(600);
/// The least time from one start to the next after a crash.
const RESTART_INTERVAL: Duration = Duration::from_millis(500);
/// How long the port may stay in use by a process that is exiting.
const BIND_TIMEOUT: Duration = Duration::from_secs(1);
const BIND_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// Ends the data path process of the fabric with this run directory, which must not be running. Blocks for up to 6 s.
pub fn terminate(run_dir: &Path) {
    Directory::below(run_dir).remove();
}

struct Held {
    descriptors: Vec<OwnedFd>,
    /// The connected data path has them.
    is_sent: bool,
}

/// The manager's handle. Dropping it leaves a process running.
pub(crate) struct DataPath {
    /// The program and its directory; `None` for a thread.
    process: Option<(PathBuf, Directory)>,
    connection: Option<Connection>,
    /// Changes are sent. Until then they are dropped, and [`Self::connect`] must be followed by the whole state.
    is_connected: bool,
    /// Why the connection was lost last.
    failure: Option<String>,
    held: BTreeMap<Resource, Held>,
    setup: Setup,
    listen: SocketAddr,
    /// The data path's end of [`Self::control_socket`].
    daemon: Option<OwnedFd>,
    /// See [`crate::shard::Shards::narrow`]; as of the last ping.
    pub narrow: BTreeMap<u32, u16>,
}

impl DataPath {
    /// Takes over the descriptors of a running process, or binds the shards' sockets. Starts nothing yet. `timeout` is how
    /// long a process outlives the daemon; without one the data path is a thread.
    ///
    /// # Errors
    /// `Socket`, as when the port is taken.
    pub fn open(host: &Netns, options: &FabricOptions, timeout: Option<Duration>) -> Result<Self> {
        let FabricOptions { node, listen, offloads, .. } = *options;
        let shards = options.shards.clamp(1, SHARDS_MAX);
        let mut data_path = Self {
            process: timeout.map(|_| (options.holder.clone(), Directory::below(&options.run_dir))),
            connection: None,
            is_connected: false,
            failure: None,
            held: BTreeMap::new(),
            setup: Setup {
                key: options.wireguard_private_key.clone(),
                offloads,
                settings: serde_json::json!([node, listen, shards, offloads]).to_string(),
                timeout: timeout.unwrap_or_default(),
            },
            listen,
            daemon: None,
            narrow: BTreeMap::new(),
        };
        data_path.adopt();
        if data_path.descriptors(&Resource::Sockets).is_empty() {
            let first = data_path.bind_first(host);
            let further = (1..shards).map(|_| bind(host, SocketAddr::new(listen.ip(), 0)));
            let sockets = std::iter::once(first).chain(further).collect::<Result<_>>()?;
            data_path.hold(Resource::Sockets, sockets);
        }
        Ok(data_path)
    }

    fn bind_first(&self, host: &Netns) -> Result<OwnedFd> {
        let deadline = Instant::now() + if self.process.is_some() { BIND_TIMEOUT } else { Duration::ZERO };
        loop {
            match bind(host, self.listen) {
                Err(FabricError::Socket { source, .. })
                    if source.kind() == io::ErrorKind::AddrInUse && Instant::now() < deadline =>
                {
                    std::thread::sleep(BIND_RETRY_INTERVAL);
                }
                result => return result,
            }
        }
    }

    fn adopt(&mut self) {
        let Some((program, directory)) = &self.process else { return };
        let found = Connection::find(directory).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot adopt the data path process of an earlier daemon; ending it");
            None
        });
        let Some(Handover { connection, hello, mut descriptors }) = found else { return directory.end_process() };
        if hello.settings != self.setup.settings {
            tracing::info!("replacing the data path process, because its settings have changed");
            directory.end_process();
            descriptors.retain(|resource, _| matches!(resource, Resource::Resolver(_)));
        } else if process::identify(program).is_ok_and(|own| own == hello.executable) {
            tracing::info!("adopted the data path process of an earlier daemon");
            self.narrow = connection.call(&Request::Ping, &[]).and_then(|mtu| decode(&mtu)).unwrap_or_default();
            self.connection = Some(connection);
        } else {
            // It carries traffic until `connect`.
            tracing::info!("replacing the data path process, because it runs another binary");
        }
        let is_sent = self.connection.is_some();
        self.held = descriptors.into_iter().map(|(key, descriptors)| (key, Held { descriptors, is_sent })).collect();
    }

    pub fn is_process(&self) -> bool {
        self.process.is_some()
    }

    pub fn is_connected(&self) -> bool {
        self.is_connected
    }

    /// The number of shards.
    pub fn shards(&self) -> usize {
        self.descriptors(&Resource::Sockets).len()
    }

    /// Empty if the resource has yet to be opened.
    pub fn descriptors(&self, resource: &Resource) -> &[OwnedFd] {
        self.held.get(resource).map_or(&[], |held| &held.descriptors)
    }

    /// Keeps new descriptors. They are sent with the next request for `resource`.
    pub fn hold(&mut self, resource: Resource, descriptors: Vec<OwnedFd>) {
        self.held.insert(resource, Held { descriptors, is_sent: false });
    }

    /// Closes its descriptors on both sides.
    pub fn remove(&mut self, resource: Resource) {
        if self.held.remove(&resource).is_some() {
            self.send(Request::Remove(resource));
        }
    }

    /// Closes our descriptors of all other resources.
    pub fn retain(&mut self, resources: &BTreeSet<Resource>) {
        self.held.retain(|resource, _| resources.contains(resource));
    }

    /// Starts a data path unless one was adopted, and starts its shards.
    pub fn connect(&mut self) {
        if self.connection.is_none() {
            self.held.values_mut().for_each(|held| held.is_sent = false);
            let started = match &self.process {
                Some((program, directory)) => Connection::start_process(program, directory),
                None => Connection::start_thread(),
            };
            match started {
                Ok(connection) => self.connection = Some(connection),
                // A process of another binary is better than none.
                Err(error) => return self.note_failure(&error),
            }
        }
        (self.is_connected, self.failure) = (true, None);
        self.send(Request::Shards(self.setup.clone()));
        self.send(Request::Daemon);
    }

    /// A socket for [`swarm_model::path::TunnelMessage`]s, in place of the last. It outlasts restarts of the data path.
    pub fn control_socket(&mut self) -> io::Result<UnixDatagram> {
        let (ours, theirs) = UnixDatagram::pair()?;
        [&ours, &theirs].into_iter().try_for_each(|end| end.set_nonblocking(true).and(enlarge(end)))?;
        self.daemon = Some(theirs.into());
        self.send(Request::Daemon);
        Ok(ours)
    }

    /// Ends the data path. The descriptors stay open.
    pub fn stop(&mut self) {
        (self.connection, self.is_connected, self.failure, self.narrow) = (None, false, None, BTreeMap::new());
        self.process.iter().for_each(|(_, directory)| directory.remove());
    }

    /// # Errors
    /// `DataPath` if it has failed, or could not be started, since the last successful [`Self::connect`].
    pub fn check(&self) -> Result<()> {
        self.failure.clone().map_or(Ok(()), |reason| Err(FabricError::DataPath { reason }))
    }

    /// Sends a change and waits until it is accepted. A failure is left to [`Self::check`].
    pub fn send(&mut self, request: Request) {
        self.query::<()>(request);
    }

    /// `None` if no data path is connected, or it fails now.
    pub fn query<T: DeserializeOwned>(&mut self, request: Request) -> Option<T> {
        let connection = self.connection.as_ref().filter(|_| self.is_connected)?;
        let unsent = request.resource().and_then(|resource| self.held.get_mut(&resource)).filter(|held| !held.is_sent);
        let descriptors = unsent.map_or(&[][..], |held| {
            held.is_sent = true;
            &held.descriptors
        });
        let descriptors = if matches!(request, Request::Daemon) { self.daemon.as_slice() } else { descriptors };
        let response = connection.call(&request, descriptors).and_then(|response| decode(&response));
        response.map_err(|error| self.fail(&error)).ok()
    }

    /// Resolves when the data path has ended by itself and may be started again. Cancel safe.
    pub async fn crashed(&mut self) {
        let Some(connection) = &self.connection else { return std::future::pending().await };
        connection.closed().await;
        tokio::time::sleep_until(connection.opened + RESTART_INTERVAL).await;
        self.fail(&io::ErrorKind::UnexpectedEof.into());
    }

    fn fail(&mut self, error: &io::Error) {
        (self.connection, self.is_connected) = (None, false);
        self.process.iter().for_each(|(_, directory)| directory.end_process());
        self.note_failure(error);
    }

    fn note_failure(&mut self, error: &io::Error) {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, TimedOut, UnexpectedEof, WouldBlock};
        let what = match error.kind() {
            BrokenPipe | ConnectionReset | UnexpectedEof => "it exited".to_owned(),
            TimedOut | WouldBlock => format!("it did not respond within {} s", channel::TIMEOUT.as_secs()),
            _ => error.to_string(),
        };
        let output = self.process.as_ref().map(|(_, directory)| directory.last_error()).unwrap_or_default();
        let reason = if output.is_empty() { what } else { format!("{what}: {output}") };
        if self.failure.as_ref() != Some(&reason) {
            tracing::warn!(reason, "the data path failed; restarting it");
        }
        self.failure = Some(reason);
    }

    pub fn set_key(&mut self, key: Sensitive<[u8; 32]>) {
        self.setup.key = key;
        self.send(Request::Shards(self.setup.clone()));
    }

    /// Moves the shard that has the ephemeral `port`, if one has, to another: the kernel does not know what will be published.
    ///
    /// # Errors
    /// `Socket`; the shard stays then.
    pub fn vacate(&mut self, host: &Netns, port: u16) -> Result<()> {
        let port_of = |socket: &OwnedFd| Some(socket2::SockRef::from(socket).local_addr().ok()?.as_socket()?.port());
        let Some(held) = self.held.get_mut(&Resource::Sockets) else { return Ok(()) };
        let mut further = held.descriptors.iter_mut().skip(1);
        let Some(socket) = further.find(|socket| port_of(socket) == Some(port)) else { return Ok(()) };
        *socket = bind(host, SocketAddr::new(self.listen.ip(), 0))?;
        held.is_sent = false;
        self.send(Request::Shards(self.setup.clone()));
        Ok(())
    }
}
