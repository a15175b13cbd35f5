//! Threads reserved for Raft, gossip, QUIC and the sessions, so that neither load nor a blocking call on the daemon's runtime
//! causes an election or makes the node look dead.
//!
//! Nothing that touches a file system or resolves a name may run here. Each entry has its own runtime and starts on first
//! use, so a worker has none for Raft.

use std::cell::OnceCell;
use std::io;
use std::num::NonZeroUsize;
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
/// Drives all other QUIC connections, and both ends of the sessions. The handlers of other protocols run on the daemon's
/// runtime. It is a pool, because it also encrypts images and volumes.
pub(crate) static NETWORK: Reserved = Reserved::pool("network");

/// Threads of a pool at most. Each has a stack and a malloc arena.
const POOL_THREADS_MAX: usize = 4;

thread_local! {
    static CURRENT: OnceCell<Thread> = const { OnceCell::new() };
}

pub(crate) struct Reserved {
    name: &'static str,
    kind: Kind,
    started: Mutex<Option<Thread>>,
}

#[derive(Clone, Copy)]
enum Kind {
    /// One thread. `nice` is added to the daemon's nice value.
    Single { nice: i32 },
    /// A thread for each core, up to [`POOL_THREADS_MAX`].
    Pool,
}

impl Reserved {
    const fn new(name: &'static str, nice: i32) -> Self {
        Self { name, kind: Kind::Single { nice }, started: Mutex::new(None) }
    }

    const fn pool(name: &'static str) -> Self {
        Self { name, kind: Kind::Pool, started: Mutex::new(None) }
    }

    /// Starts the runtime unless it is running. It ends with the process.
    pub(crate) fn thread(&'static self) -> io::Result<Thread> {
        let mut started = self.started.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(thread) = &*started {
            return Ok(thread.clone());
        }
        let thread = match self.kind {
            Kind::Single { nice } => start_single(self.name, nice)?,
            Kind::Pool => start_pool(self.name)?,
        };
        Ok(started.insert(thread).clone())
    }
}

fn start_single(name: &'static str, nice: i32) -> io::Result<Thread> {
    // The runtime is built on its thread: if spawning failed, dropping it in async code would panic.
    let (report, built) = std::sync::mpsc::channel();
    std::thread::Builder::new().name(name.to_owned()).spawn(move || {
        // On Linux, the nice value belongs to the thread.
        nix::errno::Errno::clear();
        // SAFETY: the call takes and returns plain numbers.
        if unsafe { libc::nice(nice) } == -1 && nix::errno::Errno::last_raw() != 0 {
            let error = io::Error::last_os_error();
            tracing::debug!(thread = name, %error, "cannot raise a thread's priority");
        }
        match Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                let thread = CURRENT.with(|current| current.get_or_init(|| Thread(runtime.handle().clone())).clone());
                let _ = report.send(Ok(thread));
                runtime.block_on(std::future::pending::<()>());
            }
            Err(error) => drop(report.send(Err(error))),
        }
    })?;
    built.recv().map_err(io::Error::other)?
}

fn start_pool(name: &'static str) -> io::Result<Thread> {
    let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
    let runtime = Builder::new_multi_thread()
        .worker_threads(cores.min(POOL_THREADS_MAX))
        .thread_name(name)
        .enable_all()
        .build()?;
    Ok(Thread(Box::leak(Box::new(runtime)).handle().clone()))
}

/// A running reserved thread, or pool.
#[derive(Clone, Debug)]
pub(crate) struct Thread(Handle);

impl Thread {
    /// The single reserved thread that the caller runs on.
    pub(crate) fn current() -> Option<Self> {
        CURRENT.with(|current| current.get().cloned())
    }

    /// Dropping the handle aborts the task, so a task that awaits it ties it to the life of the daemon's runtime.
    pub(crate) fn spawn<F>(&self, task: F) -> AbortOnDropHandle<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        AbortOnDropHandle::new(self.0.spawn(task))
    }

    /// For a loop that has a thread of its own, and needs this runtime's timers and tasks.
    pub(crate) fn handle(&self) -> Handle {
        self.0.clone()
    }

    /// Sockets created in `create` are polled by this thread.
    pub(crate) fn register<T>(&self, create: impl FnOnce() -> T) -> T {
        let _context = self.0.enter();
        create()
    }
}
