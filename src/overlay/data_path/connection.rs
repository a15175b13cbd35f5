//! The daemon's end of a running data path, and how one is started or found.

use super::channel::Channel;
use super::directory::Directory;
use super::process::COMMAND;
use super::protocol::{HANDOVER_VERSION, Hello, Request, Resource, encode};
use super::server::Server;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{MsgFlags, Shutdown, recv, shutdown};
use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::thread::JoinHandle;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::time::Instant;

/// Dropping it ends a thread, and leaves a process running.
pub(super) struct Connection {
    channel: Channel,
    /// A copy of the channel's descriptor, to notice its end.
    watched: AsyncFd<OwnedFd>,
    thread: Option<JoinHandle<()>>,
    pub opened: Instant,
}

/// What the process of an earlier daemon has handed over.
pub(super) struct Handover {
    pub connection: Connection,
    pub hello: Hello,
    pub descriptors: BTreeMap<Resource, Vec<OwnedFd>>,
}

impl Connection {
    fn new(channel: Channel, thread: Option<JoinHandle<()>>) -> io::Result<Self> {
        // SAFETY: the copy owns its descriptor, and is never replaced.
        let watched = unsafe { AsyncFd::register(channel.as_fd().try_clone_to_owned()?) }?;
        Ok(Self { channel, watched, thread, opened: Instant::now() })
    }

    pub fn start_thread() -> io::Result<Self> {
        let (ours, theirs) = UnixStream::pair()?;
        let (theirs, mut server) = (Channel::new(theirs)?, Server::new()?);
        let mut serve = move || -> io::Result<()> {
            loop {
                match poll(&mut [PollFd::new(theirs.as_fd(), PollFlags::POLLIN)], PollTimeout::NONE) {
                    Ok(_) if !server.serve(&theirs)? => return Ok(()),
                    Ok(_) | Err(Errno::EINTR) => {}
                    Err(error) => return Err(error.into()),
                }
            }
        };
        let run = move || serve().unwrap_or_else(|error| tracing::error!(%error, "the data path failed"));
        Self::new(Channel::new(ours)?, Some(std::thread::Builder::new().name("data-path".into()).spawn(run)?))
    }

    /// The directory's current process is ended only once the new one is ready to take over.
    pub fn start_process(program: &Path, directory: &Directory) -> io::Result<Self> {
        let (ours, theirs) = UnixStream::pair()?;
        let mut child = helper::process::spawn(program, COMMAND, &[&directory.0], theirs, directory.create()?.into())?;
        let channel = Channel::new(ours)?;
        channel.receive().inspect_err(|_| drop(child.start_kill()))?;
        directory.end_process();
        channel.send(&[], &[])?;
        Self::new(channel, None)
    }

    /// `None` if no process listens.
    pub fn find(directory: &Directory) -> io::Result<Option<Handover>> {
        let Ok(stream) = directory.connect() else { return Ok(None) };
        let channel = Channel::new(stream)?;
        let hello: Hello = serde_json::from_slice(&channel.receive()?.0)?;
        if hello.version != HANDOVER_VERSION {
            return Err(io::Error::other(format!("its handover has the unknown version {}", hello.version)));
        }
        let mut descriptors = BTreeMap::new();
        for _ in 0..hello.resources {
            let (name, received) = channel.receive()?;
            // A later release may have more kinds.
            descriptors.extend(serde_json::from_slice(&name).ok().map(|resource: Resource| (resource, received)));
        }
        Ok(Some(Handover { connection: Self::new(channel, None)?, hello, descriptors }))
    }

    pub fn call(&self, request: &Request, descriptors: &[OwnedFd]) -> io::Result<Vec<u8>> {
        self.channel.send(&encode(request)?, descriptors)?;
        Ok(self.channel.receive()?.0)
    }

    /// Resolves when the other end has closed: it sends nothing unasked. Cancel safe.
    pub async fn closed(&self) {
        let peek = |fd: &OwnedFd| Ok(recv(fd.as_raw_fd(), &mut [0], MsgFlags::MSG_PEEK | MsgFlags::MSG_DONTWAIT)?);
        let _ = self.watched.async_io(Interest::READABLE, peek).await;
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        // A child between fork and exec may have a copy of the descriptor.
        let _ = shutdown(self.watched.as_raw_fd(), Shutdown::Both);
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the data path panicked");
        }
    }
}
