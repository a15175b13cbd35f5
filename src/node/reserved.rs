//! Threads reserved for Raft and gossip, so that load on the daemon's runtime neither causes an election nor makes the node
//! look dead.
//!
//! That runtime has no priorities: a heartbeat would queue behind API requests and the connections of every node. Each
//! thread here has its own runtime and starts on first use, so a worker has none for Raft.

use std::io;
use std::sync::{Mutex, PoisonError};
use tokio::runtime::{Builder, Handle};
use tokio_util::task::AbortOnDropHandle;

/// Runs consensus and applies committed entries. No heartbeat is sent during an apply, hence the priority.
pub(crate) static RAFT: Reserved = Reserved::new("raft", -10);
/// Reads a manager's QUIC socket and drives the Raft connections. It is apart from [`RAFT`] because restoring a snapshot
/// can take seconds, and has normal priority because anyone can send it packets.
pub(crate) static RAFT_IO: Reserved = Reserved::new("raft-io", 0);
/// Runs gossip. One system call that blocks a worker can stop all of the daemon's sockets from being polled.
pub(crate) static GOSSIP: Reserved = Reserved::new("gossip", 0);

pub(crate) struct Reserved {
    name: &'static str,
    /// Added to the daemon's nice value.
    nice: i32,
    started: Mutex<Option<Thread>>,
}

impl Reserved {
    const fn new(name: &'static str, nice: i32) -> Self {
        Self { name, nice, started: Mutex::new(None) }
    }

    /// Starts the thread unless it is running. It ends with the process.
    pub(crate) fn thread(&'static self) -> io::Result<Thread> {
        let mut started = self.started.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(thread) = &*started {
            return Ok(thread.clone());
        }
        // The runtime is built on its thread: if spawning failed, dropping it in async code would panic.
        let (report, built) = std::sync::mpsc::channel();
        std::thread::Builder::new().name(self.name.to_owned()).spawn(move || {
            // On Linux, the nice value belongs to the thread.
            nix::errno::Errno::clear();
            // SAFETY: the call takes and returns plain numbers.
            if unsafe { libc::nice(self.nice) } == -1 && nix::errno::Errno::last_raw() != 0 {
                let error = io::Error::last_os_error();
                tracing::debug!(thread = self.name, %error, "cannot raise a thread's priority");
            }
            match Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => {
                    let _ = report.send(Ok(Thread(runtime.handle().clone())));
                    runtime.block_on(std::future::pending::<()>());
                }
                Err(error) => drop(report.send(Err(error))),
            }
        })?;
        Ok(started.insert(built.recv().map_err(io::Error::other)??).clone())
    }
}

/// A running reserved thread.
#[derive(Clone, Debug)]
pub(crate) struct Thread(Handle);

impl Thread {
    /// Dropping the handle aborts the task, so a task that awaits it ties it to the life of the daemon's runtime.
    pub(crate) fn spawn<F>(&self, task: F) -> AbortOnDropHandle<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        AbortOnDropHandle::new(self.0.spawn(task))
    }

    /// Sockets created in `create` are polled by this thread.
    pub(crate) fn register<T>(&self, create: impl FnOnce() -> T) -> T {
        let _context = self.0.enter();
        create()
    }
}
