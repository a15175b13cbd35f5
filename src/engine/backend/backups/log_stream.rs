//! Both sides of `swarm-log-stream/1`, which carries PostgreSQL's own replication connection to the standby's node.
//!
//! `pg_receivewal` runs there without a network, and connects to a Unix socket of the daemon. The database's node passes the bytes
//! on to the server's Unix socket, so `pg_hba.conf` needs no entry. It serves only the node that the leader has named.
//!
//! The standby's node sends a [`Request`] in JSON and gets a [`Login`]. All further frames are the connection's bytes.

use super::BoundBackups;
use super::log::{place_in_volume, unreadable_answer};
use crate::backend::helper::{self, Helper};
use crate::backend::internal;
use crate::tasks::container_id;
use crate::tasks::spec::environment;
use api::backend::Failure;
use node::transport::{LOG_STREAM, Peer, Stream};
use runtime::container::Status;
use runtime::spec::{ContainerSpec, ProcessSpec};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::os::fd::AsRawFd as _;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use swarm_core::backup::{self, Database, Receive, Reply};
use swarm_core::database::log::{StreamName, StreamStatus};
use swarm_core::database::{LogAction, Recipe};
use swarm_core::{NodeId, Sensitive};
use tokio::net::UnixListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const RECONNECT_DELAY: Duration = Duration::from_millis(500);
/// A receiver that has no connection ends this long after the leader last asked for it.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(30);
/// In the receiver's container.
const SEGMENTS_DIR: &str = "/.swarm-log";
const LOGIN_DIR: &str = "/.swarm-login";

#[derive(Serialize, Deserialize)]
struct Request {
    volume: String,
    name: StreamName,
}

#[derive(Serialize, Deserialize)]
struct Login {
    /// The data directory, relative to the volume.
    place: PathBuf,
    user: String,
    password: Sensitive<String>,
}

/// All by volume.
#[derive(Default)]
pub(super) struct Streams {
    /// On the database's node: the stream that it serves, and to whom.
    offers: Mutex<BTreeMap<String, (StreamName, NodeId, Database)>>,
    /// It stays locked until a receiver has stopped.
    receivers: tokio::sync::Mutex<BTreeMap<String, Receiver>>,
    /// The last epoch that a promotion has taken. What it received later would be acknowledged and lost.
    promoted: Mutex<BTreeMap<String, u64>>,
}

struct Receiver {
    /// The leader's last request, and when it arrived.
    request: watch::Sender<(Receive, Instant)>,
    /// Why the last connection ended.
    error: Arc<Mutex<Option<String>>>,
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl Receiver {
    async fn stop(self) {
        self.stop.cancel();
        // After a panic, dropping the helper has stopped its container.
        drop(self.task.await);
    }
}

fn broken(error: impl std::fmt::Display) -> Failure {
    Failure::Unavailable(format!("the connection between the nodes broke: {error}"))
}

pub(super) async fn serve(backups: BoundBackups, peer: Peer, mut stream: Stream) {
    let Ok(Ok(Some(frame))) = timeout(HANDSHAKE_TIMEOUT, stream.receive()).await else { return };
    let Ok(Request { volume, name }) = serde_json::from_slice(&frame) else { return };
    let caller = peer.identity.map(|identity| identity.node);
    let offer = crate::lock(&backups.streams.offers).get(&volume).cloned();
    let Some((_, _, database)) = offer.filter(|(own, node, _)| *own == name && Some(*node) == caller) else { return };
    let served = async {
        let (socket, login) = backups.connect_to(&database).await?;
        stream.send(serde_json::to_vec(&login).map_err(|error| internal(&error))?).await.map_err(broken)?;
        stream.relay(socket).await.map_err(broken)
    };
    if let Err(error) = served.await {
        tracing::debug!(volume, %error, "the stream of a log has ended");
    }
}

impl BoundBackups {
    /// On the database's node: brings the server's settings in line with the request.
    pub(super) async fn tend_stream(&self, request: backup::Stream) -> Result<Reply, Failure> {
        let backup::Stream { database, name, receiver, waits } = request;
        self.directory_of(&database).await?;
        let Some(receiver) = receiver else {
            crate::lock(&self.streams.offers).remove(&database.volume);
            return self.ask(&database, LogAction::EndStream(name)).await.map(|_| Reply::Done);
        };
        let limit_mb = self.log_limit_mb().await?;
        let output = self.ask(&database, LogAction::KeepStream { name, limit_mb, waits }).await?;
        crate::lock(&self.streams.offers).insert(database.volume.clone(), (name, receiver, database));
        StreamStatus::read(&output).map(Reply::Streamed).ok_or_else(unreadable_answer)
    }

    async fn connect_to(&self, database: &Database) -> Result<(UnixStream, Login), Failure> {
        let output = self.ask(database, LogAction::PrintLogin).await?;
        let lines: Vec<&str> = output.strip_suffix('\n').unwrap_or_default().splitn(4, '\n').collect();
        let [directory, socket, user, password] = lines[..] else { return Err(unreadable_answer()) };
        let place = place_in_volume(database, directory).ok_or_else(unreadable_answer)?;

        let id = database.task.map(container_id).unwrap_or_default();
        let status = self.engine.containers.status(&id).await.map_err(|error| internal(&error))?;
        let (Status::Running { pid, .. } | Status::Paused { pid, .. }) = status else {
            return Err(Failure::Unavailable("the database has stopped".to_owned()));
        };
        let path = socket.to_owned();
        let connect = move || runtime::volumes::transfer::connect_within(pid, &path).map_err(|error| internal(&error));
        let socket = crate::backend::blocking(connect).await?;
        Ok((socket, Login { place, user: user.to_owned(), password: Sensitive::new(password.to_owned()) }))
    }

    /// On the standby's node: keeps the stream's receiver running. Fails with the reason why it has no connection.
    pub(super) async fn receive_log(&self, request: Receive) -> Result<(), Failure> {
        let (volume, epoch, offset) = (request.volume.clone(), request.name.epoch, request.copied_offset);
        let mut receivers = self.streams.receivers.lock().await;
        let running_epoch = |receiver: &Receiver| receiver.request.borrow().0.name.epoch;
        let is_overtaken = receivers.get(&volume).is_some_and(|receiver| running_epoch(receiver) > epoch);
        if is_overtaken || crate::lock(&self.streams.promoted).get(&volume) == Some(&epoch) {
            return Err(Failure::Conflict("the stream has ended".to_owned()));
        }
        let receiver = match receivers.remove(&volume) {
            Some(receiver) if running_epoch(&receiver) == epoch && !receiver.task.is_finished() => {
                receiver.request.send_replace((request, Instant::now()));
                receiver
            }
            earlier => {
                if let Some(earlier) = earlier {
                    earlier.stop().await;
                }
                self.start_receiver(request)
            }
        };
        let error = crate::lock(&receiver.error).clone();
        receivers.insert(volume.clone(), receiver);
        drop(receivers);
        if offset > 0 {
            self.on_disk(move |transfers| transfers.trim_stream(&volume, epoch, offset)).await?;
        }
        error.map_or(Ok(()), |error| Err(Failure::Internal(error)))
    }

    /// Returns once nothing more is received. `promoted` is the epoch that a promotion takes.
    pub(super) async fn stop_receiver(&self, volume: &str, promoted: Option<u64>) {
        let mut receivers = self.streams.receivers.lock().await;
        crate::lock(&self.streams.promoted).extend(promoted.map(|epoch| (volume.to_owned(), epoch)));
        if let Some(receiver) = receivers.remove(volume) {
            receiver.stop().await;
        }
    }

    fn start_receiver(&self, request: Receive) -> Receiver {
        let (request, requests) = watch::channel((request, Instant::now()));
        let (error, stop) = (Arc::<Mutex<Option<String>>>::default(), CancellationToken::new());
        let (backups, last_error, stopped) = (self.clone(), Arc::clone(&error), stop.clone());
        let task = tokio::spawn(async move {
            while !stopped.is_cancelled() && requests.borrow().1.elapsed() < RENEWAL_TIMEOUT {
                let request = requests.borrow().0.clone();
                let mut helper = Helper::new(&backups.engine, "log");
                let connection = Box::pin(backups.receive_once(&request, &mut helper, &last_error));
                if let Some(Err(failure)) = stopped.run_until_cancelled(connection).await {
                    *crate::lock(&last_error) = Some(failure.to_string());
                }
                helper.abort().await;
                stopped.run_until_cancelled(tokio::time::sleep(RECONNECT_DELAY)).await;
            }
        });
        Receiver { request, error, stop, task }
    }

    /// One connection, with a container of its own.
    async fn receive_once(
        &self,
        request: &Receive,
        helper: &mut Helper,
        last_error: &Mutex<Option<String>>,
    ) -> Result<Infallible, Failure> {
        self.check_space(0, "the received log")?;
        let image = helper::image(&self.engine, &request.image).await?;
        let (stream, Login { place, user, password }) = self.dial_database(request).await?;
        let (volume, epoch, is_new) = (request.volume.clone(), request.name.epoch, request.is_new);
        let segments = self.on_disk(move |transfers| {
            transfers.discard_streams(&volume, epoch)?;
            transfers.open_stream(&volume, epoch, &place, is_new)
        });
        let segments = segments.await?;

        let login =
            helper.secrets(&[("user", &user), ("password", password.expose())]).map_err(|error| internal(&error))?;
        // The directory's own path is too long for a socket's address.
        let directory = std::fs::File::open(&login).map_err(|error| internal(&error))?;
        let listener = UnixListener::bind(format!("/proc/self/fd/{}/.s.PGSQL.5432", directory.as_raw_fd()));
        let listener = listener.map_err(|error| internal(&error))?;
        let action = LogAction::Receive { segments: SEGMENTS_DIR, login: LOGIN_DIR, name: request.name };
        let process = ProcessSpec {
            args: Recipe::log_command(action),
            env: environment(&image.config.env, &[], "swarm"),
            cwd: "/".to_owned(),
            ..ProcessSpec::default()
        };
        let mounts = vec![helper::bind(segments, SEGMENTS_DIR, false), helper::bind(login, LOGIN_DIR, true)];
        let spec = ContainerSpec { process, mounts, no_new_privileges: true, init: true, ..ContainerSpec::default() };
        // Every commit waits for it, so it does not yield to the services.
        helper.start_as_specified(spec, &image, &request.image.name).await?;

        let relayed = async {
            if let Ok(socket) = listener.accept().await.and_then(|(socket, _)| socket.into_std()) {
                *crate::lock(last_error) = None;
                drop(stream.relay(socket).await);
            }
            // Its socket is closed, so the program says why and exits.
            std::future::pending().await
        };
        tokio::select! {
            said = first_error(helper) => Err(Failure::Internal(said?)),
            failure = self.until_disk_is_low("the received log") => Err(failure),
            never = relayed => Ok(never),
        }
    }

    async fn dial_database(&self, request: &Receive) -> Result<(Stream, Login), Failure> {
        let mut stream = self.open_stream(request.from, &request.addresses, &LOG_STREAM).await.map_err(|error| {
            Failure::Unavailable(format!("it cannot connect to the cluster's port on the database's node: {error}"))
        })?;
        let hello = Request { volume: request.volume.clone(), name: request.name };
        stream.send(serde_json::to_vec(&hello).map_err(|error| internal(&error))?).await.map_err(broken)?;
        let frame = timeout(HANDSHAKE_TIMEOUT, stream.receive()).await.map_err(broken)?.ok().flatten();
        let login = frame.and_then(|frame| serde_json::from_slice(&frame).ok());
        let login =
            login.ok_or_else(|| Failure::Unavailable("the database's node cannot reach its socket".to_owned()))?;
        Ok((stream, login))
    }
}

/// Waits for the program's end, and returns its first error. The later ones follow from that.
async fn first_error(helper: &mut Helper) -> Result<String, Failure> {
    let mut first = None;
    while let Some((_, line)) = helper.line().await? {
        first.get_or_insert(line);
    }
    Ok(first.unwrap_or_else(|| "pg_receivewal has exited".to_owned()))
}
