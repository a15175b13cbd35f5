//! The holder: a process that copies between the two ends of relayed connections, and outlives the daemon.
//!
//! A fabric starts one with its first such connection, and passes it pairs of sockets on its standard input, each with one
//! byte (`SCM_RIGHTS`, unix(7)). It ends when the fabric and the last connection have. No later daemon ever talks to it, so
//! an upgrade has nothing to agree on. It must never look into what it copies.

use helper::descriptors;
use nix::sys::resource::{Resource, getrlimit};
use std::io;
use std::net::TcpStream;
use std::os::fd::{AsFd, AsRawFd};
use std::path::PathBuf;
use std::process::{ExitCode, Stdio};
use std::sync::Arc;
use tokio::io::Interest;
use tokio::net::UnixStream;
use tokio::sync::{Mutex, Semaphore};

/// The one argument with which a program is to run [`main`].
pub const COMMAND: &str = "relay";
/// At once, with two descriptors and 16 KiB each.
const CONNECTIONS_MAX: u64 = 32_768;

/// One for each connection: whoever can reach a port must not take more than half of a process's descriptors.
pub(super) fn places() -> Semaphore {
    let descriptors = getrlimit(Resource::RLIMIT_NOFILE).map_or(1024, |(soft, _)| soft);
    Semaphore::new(CONNECTIONS_MAX.min(descriptors / 4) as usize)
}

/// The daemon's side.
pub(crate) struct Holder {
    program: PathBuf,
    way: Mutex<Option<UnixStream>>,
}

impl Holder {
    pub fn new(program: PathBuf) -> Self {
        Self { program, way: Mutex::default() }
    }

    /// Passes the two ends on, which do not block; to a new process if there is none. Waits while that has no place.
    pub async fn take(&self, ends: [TcpStream; 2]) -> io::Result<()> {
        let mut way = self.way.lock().await;
        if let Some(known) = &*way {
            match send(known, &ends).await {
                Err(error) if matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset) => {}
                sent => return sent,
            }
        }
        let new = self.start().inspect_err(|error| tracing::warn!(%error, "failed to start the relay process"))?;
        send(way.insert(new), &ends).await
    }

    fn start(&self) -> io::Result<UnixStream> {
        let (ours, theirs) = UnixStream::pair()?;
        let mut child = helper::process::spawn(&self.program, COMMAND, &[], theirs.into_std()?, Stdio::null())?;
        tokio::spawn(async move {
            if let Some(status) = child.wait().await.ok().filter(|status| !status.success()) {
                tracing::warn!(%status, "the relay process exited; its connections were closed");
            }
        });
        Ok(ours)
    }
}

async fn send(way: &UnixStream, ends: &[TcpStream; 2]) -> io::Result<()> {
    let ends = ends.each_ref().map(AsRawFd::as_raw_fd);
    way.async_io(Interest::WRITABLE, || descriptors::send_bare(way.as_raw_fd(), &ends)).await
}

/// The whole of the holder's process. Fails when standard input is no socket.
pub fn main() -> ExitCode {
    // Or it would be listed as `exe`.
    let _ = nix::sys::prctl::set_name(c"swarm-relay");
    match tokio::runtime::Runtime::new().and_then(|runtime| runtime.block_on(serve())) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("swarm {COMMAND} is an internal command that only the daemon starts: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn serve() -> io::Result<()> {
    let way = std::os::unix::net::UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    way.local_addr()?;
    way.set_nonblocking(true)?;
    let (way, places) = (UnixStream::from_std(way)?, Arc::new(places()));
    let all = places.available_permits() as u32;
    // After an error too the connections go on; the daemon starts another holder for new ones.
    while let Ok(place) = places.clone().acquire_owned().await
        && let Ok(ends) = way.async_io(Interest::READABLE, || receive(&way)).await
    {
        tokio::spawn(async move {
            // Both ends learn of a failure by being closed.
            let _ = copy(ends).await;
            drop(place);
        });
    }
    drop(way);
    places.acquire_many(all).await.map(drop).map_err(io::Error::other)
}

/// `UnexpectedEof` when the daemon is gone, after all that it has sent.
fn receive(way: &UnixStream) -> io::Result<[TcpStream; 2]> {
    let ends: Vec<_> = descriptors::receive_bare(way.as_raw_fd(), 2)?.into_iter().map(TcpStream::from).collect();
    ends.try_into().map_err(|_| io::ErrorKind::InvalidData.into())
}

async fn copy(ends: [TcpStream; 2]) -> io::Result<(u64, u64)> {
    let [client, task] = ends.map(tokio::net::TcpStream::from_std);
    tokio::io::copy_bidirectional(&mut client?, &mut task?).await
}
