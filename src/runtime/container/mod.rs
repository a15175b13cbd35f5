//! The containers of this host, as the daemon sees them.
//!
//! A thin client: the truth is in the shims and on disk. Each container has a directory below
//! `state_dir` (specification, log, exit) that survives a reboot, and one below `run_dir` (socket, process id) that
//! does not. Any number of daemons may come and go; none of them is needed for a container to run.
//! Called by the agent. Must never call libcontainer, which is unsafe in a threaded process.

mod cache;
mod exec;
mod exec_files;
mod figures;
mod files;
mod foreign;
mod held;
mod kept;
mod link;
mod log_cursor;
mod log_lines;
mod logs;
mod recover;
mod sample;
mod spawner;
mod top;
mod watch;

use fsutil::Fsync;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use swarm_model::standalone::cgroup::parent_path;
use tokio::sync::Semaphore;
use tokio::time::timeout;

pub use crate::shim::{Exit, Output};
pub use cache::StoredSpec;
pub use exec::{AttachOptions, Attached, AttachedInput, AttachedOutput, ExecHandle, ExecStreams, FdStream};
pub use figures::{Figures, NetworkFigures, network_devices};
pub use files::{Change, ChangeKind, FilesError, PathStat, WriteOptions};
pub use held::Frozen;
pub use log_cursor::{LogBatch, LogCursor, LogEntry, LogPart, LogPosition};
pub use logs::{LogLine, LogOptions, LogStream, MarkedLogStream};
pub use recover::{Found, Recovered};
pub use sample::Sample;
pub use top::Process;
pub use watch::Watch;

use crate::cgroup::{Cgroup, CgroupError, Hierarchy, Usage};
use crate::shim::Arguments;
use crate::shim::lease::Lease;
use crate::shim::protocol::{EXIT_FILE, LOG_FILE, Request, Response, SPEC_FILE};
use crate::spec::ContainerSpec;
use foreign::ForeignCgroups;
use link::Link;
use spawner::Spawner;
use watch::Watches;

/// Longest creation, in milliseconds: a little more than the shim itself allows.
const CREATE_MS_MAX: u64 = 65_000;
/// Longest wait for shims to end after their containers, in milliseconds: a little more than they give to clients that
/// still read.
const SHIMS_END_MS_MAX: u64 = 3_000;
/// Between two looks for that, in milliseconds: the kernel announces an emptied v1 cgroup to nobody.
const SHIMS_LOOK_MS: u64 = 10;
/// Longest wait for a shim to say that it has killed, in milliseconds, before it is done without it.
const KILL_ANSWER_MS_MAX: u64 = 2_000;
/// Longest wait for the end of a killed container, in milliseconds; only a process stuck in the kernel takes longer.
const KILL_MS_MAX: u64 = 10_000;

/// The action of the [`Error::Io`] that reports an unparsable specification.
const DAMAGED: &str =
    "use this container (remove it and create it again, which deletes its files outside volumes): damaged file";

/// What went wrong with a container.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Nothing was changed.
    #[error("invalid container id {0:?}: use 1 to 128 of a-z, A-Z, 0-9, \"_\", \".\" and \"-\"")]
    InvalidId(String),
    /// Nothing was changed.
    #[error("container {0} already exists")]
    Exists(String),
    /// There is no such container, or its shim is gone.
    #[error("no such container: {0}")]
    NotFound(String),
    /// The container was not made; nothing is left of it.
    #[error("cannot create container {id}: {message}")]
    Create { id: String, message: String },
    /// The program does not run. `code` is 126, 127 or 128 as in Docker; the container ends with it.
    #[error("cannot start container {id}: {message}")]
    Start { id: String, code: i32, message: String },
    /// The process does not run in the container, which goes on.
    #[error("cannot run a process in container {id}: {message}")]
    Exec { id: String, code: i32, message: String },
    /// The shim refused, and nothing was changed.
    #[error("container {id}: {message}")]
    Refused { id: String, message: String },
    /// The container runs and must not.
    #[error("container {0} is running: stop it first")]
    Running(String),
    /// The shim did not answer in time.
    #[error("the shim of container {0} is not responding")]
    Timeout(String),
    /// A file or socket failed.
    #[error("cannot {action} {path}")]
    Io {
        action: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("cannot access the container's cgroup")]
    Cgroup(#[from] CgroupError),
}

pub type Result<T> = std::result::Result<T, Error>;

fn io_error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
    let path = path.to_owned();
    move |source| Error::Io { action, path, source }
}

/// Where containers live.
#[derive(Debug, Clone)]
pub struct ContainersOptions {
    /// Kept for ever: specification, log, exit.
    pub state_dir: PathBuf,
    /// Kept until reboot: sockets and process ids.
    pub run_dir: PathBuf,
    /// The command that runs [`crate::shim::main`], such as `/proc/self/exe shim`.
    pub shim_command: Vec<OsString>,
    /// Absolute, such as `/swarm`; each container has a cgroup of its own below.
    pub cgroup_parent: String,
}

/// A clonable handle to all containers below one pair of directories.
#[derive(Debug, Clone)]
pub struct Containers {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    options: ContainersOptions,
    hierarchy: Hierarchy,
    foreign: ForeignCgroups,
    spawner: Spawner,
    cache: cache::Cache,
    watches: Watches,
    /// Copies to and from containers that are under way.
    files: Arc<Semaphore>,
    /// Containers whose shim may not answer yet.
    creating: std::sync::Mutex<Vec<(String, std::sync::Weak<()>)>>,
}

/// A container that exists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Status {
    Created {
        pid: i32,
    },
    /// `started_at_ms`: milliseconds since 1970.
    Running {
        pid: i32,
        started_at_ms: u64,
    },
    Paused {
        pid: i32,
        started_at_ms: u64,
    },
    Exited(Exit),
}

impl Containers {
    /// Makes the directories and finds the cgroups. Starts nothing and looks for nothing; see [`Self::recover`].
    pub async fn open(options: ContainersOptions) -> Result<Self> {
        let hierarchy = Hierarchy::detect()?;
        Cgroup::new(hierarchy.clone(), &options.cgroup_parent)?;
        let options = ContainersOptions {
            state_dir: own_dir(&options.state_dir)?,
            run_dir: own_dir(&options.run_dir)?,
            ..options
        };
        let spawner = Spawner::new(options.shim_command.clone());
        let files = Arc::new(Semaphore::new(files::FILES_AT_ONCE_MAX));
        let foreign = ForeignCgroups::scan(&options.run_dir, &options.cgroup_parent);
        Ok(Self {
            inner: Arc::new(Inner {
                options,
                hierarchy,
                foreign,
                spawner,
                cache: Default::default(),
                watches: Watches::default(),
                files,
                creating: Default::default(),
            }),
        })
    }

    /// Makes a container; its program waits for [`Self::start`].
    pub async fn create(&self, id: &str, spec: &ContainerSpec) -> Result<()> {
        check_id(id)?;
        if spec.resources.swappiness.is_some() && self.inner.hierarchy.is_v2() {
            tracing::warn!(container = id, "ignoring memory swappiness: cgroup v2 does not support it");
        }
        let creating = Arc::new(());
        self.creating().push((id.to_owned(), Arc::downgrade(&creating)));
        let (state_dir, run_dir) = (self.state_dir(id), self.run_dir(id));
        let file = state_dir.join(SPEC_FILE);
        let text = serde_json::to_vec(spec).map_err(|error| io_error("write", &file)(error.into()))?;
        let create = move |dir: &Path| {
            builder().create(dir)?;
            // Atomically: a reader would report half a file as damage.
            let written = fsutil::replace(&file, &file.with_extension("new"), &text, fsutil::PRIVATE, Fsync::Never);
            Ok(written.map_err(io_error("write", &file)))
        };
        let result = match self.change_files(id, create).await {
            Ok(Ok(())) => self.create_in(id, &state_dir, &run_dir).await,
            Ok(unwritten) => unwritten,
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Err(Error::Exists(id.to_owned())),
            Err(error) => return Err(io_error("create", &state_dir)(error)),
        };
        if result.is_err() {
            if let Ok(cgroup) = self.cgroup(id) {
                let _ = blocking(move || cgroup.remove()).await; // Nothing, unless the shim itself died halfway.
            }
            let _ = std::fs::remove_dir_all(&run_dir);
            let _ = self.change_files(id, |dir| std::fs::remove_dir_all(dir)).await;
        }
        result
    }

    /// Changes the container's state directory on a blocking thread, because its disk may stall for seconds.
    async fn change_files<T: Send + 'static>(
        &self,
        id: &str,
        change: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let (this, id) = (self.clone(), id.to_owned());
        let work = move || {
            let result = change(&this.state_dir(&id));
            this.inner.cache.spec_changed(&id);
            result
        };
        tokio::task::spawn_blocking(work).await?
    }

    /// Whether [`Self::create`] is still at work on the container. Until then it has no status.
    pub fn is_being_created(&self, id: &str) -> bool {
        self.creating().iter().any(|(other, _)| other == id)
    }

    fn creating(&self) -> std::sync::MutexGuard<'_, Vec<(String, std::sync::Weak<()>)>> {
        let mut creating = self.inner.creating.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        creating.retain(|(_, call)| call.strong_count() > 0);
        creating
    }

    async fn create_in(&self, id: &str, state_dir: &Path, run_dir: &Path) -> Result<()> {
        let _ = std::fs::remove_dir_all(run_dir);
        builder().create(run_dir).map_err(io_error("create", run_dir))?;
        match self.spawn_shim(id, state_dir, run_dir).await? {
            Response::State { .. } => Ok(()),
            Response::Failed { message, .. } => Err(Error::Create { id: id.to_owned(), message }),
            Response::Done | Response::Running { .. } | Response::Exited { .. } => {
                Err(Error::Create { id: id.to_owned(), message: "unexpected response from the shim".to_owned() })
            }
        }
    }

    /// Makes a shim and reads its one line.
    async fn spawn_shim(&self, id: &str, state_dir: &Path, run_dir: &Path) -> Result<Response> {
        let failed = |message: String| Error::Create { id: id.to_owned(), message };
        self.inner.foreign.forget(id);
        // The shim reports a damaged specification or an invalid parent.
        if let Some(spec) = self.spec(id).ok().filter(|spec| !spec.cgroup_parent.is_empty())
            && let Ok(parent) = parent_path(&spec.cgroup_parent, &self.inner.options.cgroup_parent)
        {
            self.inner.foreign.insert(id, &parent);
        }
        let arguments = Arguments {
            id: id.to_owned(),
            state_dir: state_dir.to_owned(),
            run_dir: run_dir.to_owned(),
            cgroup_parent: self.inner.options.cgroup_parent.clone(),
        };
        let command = &self.inner.options.shim_command;
        let spawning = self.inner.spawner.spawn(arguments.to_command_line());
        let line = match timeout(Duration::from_millis(CREATE_MS_MAX), spawning).await {
            Ok(Ok(line)) => line,
            Ok(Err(source)) => {
                return Err(Error::Io {
                    action: "run the shim command",
                    path: command.join(" ".as_ref()).into(),
                    source,
                });
            }
            Err(_) => return Err(Error::Timeout(id.to_owned())),
        };
        if line.is_empty() {
            let command = command.join(" ".as_ref());
            let message =
                format!("the shim exited without a response: is \"{}\" the right command?", command.display());
            return Err(failed(message));
        }
        serde_json::from_str(&line).map_err(|error| failed(format!("unexpected response from the shim: {error}")))
    }

    /// Lets the program run. Returns when it does, or why it does not.
    pub async fn start(&self, id: &str) -> Result<()> {
        match self.ask(id, &Request::Start).await? {
            Response::Failed { code: 0, message } => Err(Error::Refused { id: id.to_owned(), message }),
            Response::Failed { code, message } => Err(Error::Start { id: id.to_owned(), code, message }),
            Response::Done | Response::State { .. } | Response::Running { .. } | Response::Exited { .. } => {
                // The shim may hang before anything else asks it. If this fails, the next look asks again.
                self.inner.cache.watch_until_awaited(id);
                let _ = self.ping(id).await;
                Ok(())
            }
        }
    }

    /// Sends a signal to the first process.
    pub async fn signal(&self, id: &str, signal: i32) -> Result<()> {
        self.demand(id, &Request::Signal { signal, pid: None, all: false }).await
    }

    /// Lets it run until `until_boot_ms` (see [`crate::clock::boot_ms`]): then its shim sends `signal`, and SIGKILL after
    /// `grace`, whether there is a daemon or not. Given before the start to a container that needs it, and again to
    /// prolong it. Refused once it has passed.
    pub async fn lease(&self, id: &str, until_boot_ms: u64, signal: i32, grace: Duration) -> Result<()> {
        let grace_ms = u64::try_from(grace.as_millis()).unwrap_or(u64::MAX);
        self.demand(id, &Request::Lease { lease: Lease { until_boot_ms, signal, grace_ms } }).await
    }

    /// Sends a signal to an exec'd process that still runs.
    pub async fn signal_exec(&self, id: &str, pid: i32, signal: i32) -> Result<()> {
        self.demand(id, &Request::Signal { signal, pid: Some(pid), all: false }).await
    }

    /// Sends `signal`, and SIGKILL to everything when the container has not ended after `grace`. Returns how it
    /// ended. A container that has ended already is success.
    pub async fn stop(&self, id: &str, signal: i32, grace: Duration) -> Result<Exit> {
        if let Some(exit) = self.exit(id)? {
            return Ok(exit);
        }
        let mut waiting = std::pin::pin!(self.wait(id));
        if !grace.is_zero() {
            match self.signal(id, signal).await {
                Ok(()) => {}
                // Refused, such as a signal there is not.
                Err(error @ Error::Refused { .. }) => return Err(error),
                Err(Error::Timeout(_)) => return self.stop_without_shim(id, signal, grace).await,
                Err(_) => return self.kill(id).await,
            }
            if self.cgroup(id)?.is_frozen() {
                self.cgroup(id)?.freeze(false)?;
            }
            if let Ok(Ok(exit)) = timeout(grace, &mut waiting).await {
                return Ok(exit);
            }
        }
        self.kill(id).await
    }

    /// SIGKILL to every process of the container, also without its shim. Returns how it ended; one that has ended
    /// already is success.
    pub async fn kill(&self, id: &str) -> Result<Exit> {
        let cgroup = self.cgroup(id)?;
        if !self.state_dir(id).is_dir() {
            return Err(Error::NotFound(id.to_owned()));
        }
        let request = Request::Signal { signal: libc::SIGKILL, pid: None, all: false };
        let asked = timeout(Duration::from_millis(KILL_ANSWER_MS_MAX), self.demand(id, &request)).await;
        if !matches!(asked, Ok(Ok(()))) {
            return self.put_down(id).await;
        }
        if cgroup.is_frozen() {
            cgroup.freeze(false)?; // On v1 a frozen process does not even die.
        }
        match timeout(Duration::from_millis(KILL_MS_MAX), self.wait(id)).await {
            Ok(Ok(exit)) => Ok(exit),
            Ok(Err(_)) => self.put_down(id).await,
            Err(_) => Err(Error::Timeout(id.to_owned())),
        }
    }

    /// Waits for the end. At once for a container that has ended. On an error it may still run; with
    /// [`Error::NotFound`] its shim is gone, and nobody else will see to it: see [`Self::put_down`].
    pub async fn wait(&self, id: &str) -> Result<Exit> {
        let _since_start = self.inner.cache.take_unawaited(id);
        if let Some(exit) = self.exit(id)? {
            return Ok(exit);
        }
        let answer = match Link::connect(&self.run_dir(id)).await {
            Ok(mut link) => {
                let _started = self.inner.cache.watch(id);
                link.converse(&Request::Wait).await
            }
            Err(error) => Err(error),
        };
        match answer {
            Ok(Response::Exited { exit }) => Ok(exit),
            Ok(Response::Failed { message, .. }) => Err(Error::Refused { id: id.to_owned(), message }),
            Ok(Response::Done | Response::State { .. } | Response::Running { .. }) => {
                Err(Error::Refused { id: id.to_owned(), message: "unexpected response from the shim".to_owned() })
            }
            // The shim went between the two looks, having left its record; or it was killed and left none. Or it was
            // not even asked, for want of descriptors here, which says nothing of it.
            Err(error) => self.exit(id)?.ok_or_else(|| self.link_error(id, error)),
        }
    }

    /// What is known about a container. Fails with [`Error::NotFound`] also when its shim was killed; such a
    /// container is cleaned up by [`Self::recover`].
    pub async fn status(&self, id: &str) -> Result<Status> {
        check_id(id)?;
        if let Some(exit) = self.exit(id)? {
            return Ok(Status::Exited(exit));
        }
        match self.ask(id, &Request::State).await {
            Ok(Response::State { pid, running: false, .. }) => Ok(Status::Created { pid }),
            Ok(Response::State { pid, running: true, started_at_ms }) => Ok(match self.cgroup(id)?.is_frozen() {
                true => Status::Paused { pid, started_at_ms },
                false => Status::Running { pid, started_at_ms },
            }),
            Ok(Response::Failed { message, .. }) => Err(Error::Refused { id: id.to_owned(), message }),
            Ok(_) => Err(Error::Refused { id: id.to_owned(), message: "unexpected response from the shim".to_owned() }),
            Err(error) => self.exit(id)?.map(Status::Exited).ok_or(error),
        }
    }

    /// Asks the container's shim for a sign of life, without reading the disk.
    pub async fn ping(&self, id: &str) -> Result<()> {
        self.ask(id, &Request::State).await.map(drop)
    }

    /// The specification it was made from.
    pub fn spec(&self, id: &str) -> Result<ContainerSpec> {
        Ok(self.stored_spec(id)?.spec.clone())
    }

    /// When it was made, in milliseconds since 1970; 0 when the file system does not tell.
    pub fn created_at_ms(&self, id: &str) -> Result<u64> {
        check_id(id)?;
        let path = self.state_dir(id).join(SPEC_FILE);
        // Written once, when the container is made.
        let written = std::fs::metadata(&path).and_then(|meta| meta.modified()).map_err(io_error("stat", &path))?;
        let since_1970 = written.duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        Ok(u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX))
    }

    /// How it ended; `None` while it has not, and when the host went down before the record was on disk.
    pub fn exit(&self, id: &str) -> Result<Option<Exit>> {
        check_id(id)?;
        let path = self.state_dir(id).join(EXIT_FILE);
        crate::shim::exit_file::read(&self.state_dir(id), &self.run_dir(id)).map_err(io_error("read", &path))
    }

    /// Records that the container is about to be stopped without a daemon. Its exit then has an error whatever the code,
    /// so that the next daemon does not take it for finished work.
    pub fn mark_interrupted(&self, id: &str) -> Result<()> {
        check_id(id)?;
        let dir = self.state_dir(id);
        crate::shim::exit_file::mark_interrupted(&dir).map_err(io_error("write to", &dir))
    }

    /// Stops every process of the container where it stands.
    pub async fn pause(&self, id: &str) -> Result<()> {
        self.freeze(id, true).await?;
        self.forget_hold(id)
    }

    /// Lets them go on.
    pub async fn resume(&self, id: &str) -> Result<()> {
        self.freeze(id, false).await?;
        self.forget_hold(id)
    }

    /// Freezes or thaws it whatever state it is in, and returns whether that was a change. Fails if the kernel has not
    /// finished in time, as with a process in uninterruptible sleep.
    pub async fn set_frozen(&self, id: &str, frozen: bool) -> Result<bool> {
        let (cgroup, was_frozen) = (self.cgroup(id)?, self.is_paused(id));
        self.forget_hold(id)?;
        blocking(move || cgroup.freeze(frozen)).await??;
        if self.is_paused(id) != frozen {
            let message = "the cgroup freezer timed out; a process may be blocked on I/O".to_owned();
            return Err(Error::Refused { id: id.to_owned(), message });
        }
        Ok(was_frozen != frozen)
    }

    /// Whether its processes stand still, without asking its shim. A container that is gone does not.
    pub fn is_paused(&self, id: &str) -> bool {
        self.cgroup(id).is_ok_and(|cgroup| cgroup.is_frozen())
    }

    async fn freeze(&self, id: &str, frozen: bool) -> Result<()> {
        let refused = |message: &str| Error::Refused { id: id.to_owned(), message: message.to_owned() };
        match (self.status(id).await?, frozen) {
            (Status::Running { .. }, true) | (Status::Paused { .. }, false) => {}
            (Status::Paused { .. }, true) => return Err(refused("it is already paused")),
            (Status::Running { .. }, false) => return Err(refused("it is not paused")),
            (Status::Created { .. } | Status::Exited(_), _) => return Err(refused("it is not running")),
        }
        let cgroup = self.cgroup(id)?;
        blocking(move || cgroup.freeze(frozen)).await?.map_err(Error::from)
    }

    /// CPU time and memory of many running containers at once; what is gone is left out.
    pub async fn usage(&self, ids: Vec<String>) -> Result<BTreeMap<String, Usage>> {
        let cgroups: Vec<(String, Cgroup)> =
            ids.into_iter().map(|id| self.cgroup(&id).map(|cgroup| (id, cgroup))).collect::<Result<_>>()?;
        blocking(move || cgroups.into_iter().filter_map(|(id, cgroup)| Some((id, cgroup.usage()?))).collect()).await
    }

    /// Removes everything of a container that has ended or was never started. Unknown ids are success.
    pub async fn delete(&self, id: &str) -> Result<()> {
        match self.status(id).await {
            Ok(Status::Exited(_)) => {}
            Ok(Status::Created { .. }) => {
                self.stop(id, libc::SIGKILL, Duration::ZERO).await?;
            }
            Ok(Status::Running { .. } | Status::Paused { .. }) => return Err(Error::Running(id.to_owned())),
            Err(Error::NotFound(_)) => {}
            Err(error) => return Err(error),
        }
        let cgroup = self.cgroup(id)?;
        blocking(move || cgroup.remove()).await??;
        self.inner.foreign.forget(id);
        self.inner.cache.forget_run(id);
        let (run_dir, remove) =
            (self.run_dir(id), |dir: &Path| fsutil::if_present(std::fs::remove_dir_all(dir)).map(drop));
        remove(&run_dir).map_err(io_error("remove", &run_dir))?;
        self.change_files(id, remove).await.map_err(io_error("remove", &self.state_dir(id)))
    }

    /// Removes the cgroup that all containers and shims have theirs in; says whether it is gone. For when the last
    /// container was deleted: what still runs is left as it is. The next container makes it anew, and none may be made
    /// meanwhile.
    pub async fn remove_parent_cgroup(&self) -> Result<bool> {
        let parent = Cgroup::new(self.inner.hierarchy.clone(), &self.inner.options.cgroup_parent)?;
        let give_up = tokio::time::Instant::now() + Duration::from_millis(SHIMS_END_MS_MAX);
        loop {
            let cgroup = parent.clone();
            let gone = blocking(move || cgroup.remove_unused()).await??;
            if gone || tokio::time::Instant::now() >= give_up {
                return Ok(gone);
            }
            tokio::time::sleep(Duration::from_millis(SHIMS_LOOK_MS)).await;
        }
    }

    /// The current file of its log, which others come before (Docker API, `LogPath`).
    pub fn log_path(&self, id: &str) -> PathBuf {
        self.state_dir(id).join(LOG_FILE)
    }

    /// Whether the container has a directory, even if its files are damaged.
    pub fn exists(&self, id: &str) -> bool {
        check_id(id).is_ok() && self.state_dir(id).is_dir()
    }

    /// The host paths that a container mounts. If its specification is damaged they come from the OCI configuration
    /// of its last run, so that the volumes of a running container still count as in use.
    pub fn mount_sources(&self, id: &str) -> Result<Vec<PathBuf>> {
        let error = match self.stored_spec(id) {
            Ok(stored) => return Ok(stored.spec.mounts.iter().filter_map(|mount| mount.kind.source()).collect()),
            Err(error) => error,
        };
        if matches!(&error, Error::Io { action, .. } if *action != DAMAGED) {
            return Err(error);
        }
        let config = match std::fs::read(self.run_dir(id).join("config.json")) {
            Ok(text) => serde_json::from_slice::<serde_json::Value>(&text).map_err(|_| error)?,
            Err(missing) if missing.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(_) => return Err(error),
        };
        let mounts = config["mounts"].as_array().into_iter().flatten();
        Ok(mounts.filter_map(|mount| mount["source"].as_str()).map(PathBuf::from).collect())
    }

    /// Ids of all containers that have a directory, in order.
    pub fn list(&self) -> Result<Vec<String>> {
        let dir = &self.inner.options.state_dir;
        let entries = std::fs::read_dir(dir).map_err(io_error("read", dir))?;
        let mut ids: Vec<String> = entries
            .flatten()
            .filter_map(|entry| entry.file_name().into_string().ok())
            .filter(|id| check_id(id).is_ok())
            .collect();
        ids.sort();
        Ok(ids)
    }

    /// Containers that mount this path of the host, such as a volume's, whether they run or not.
    pub fn binding(&self, source: &Path) -> Result<Vec<String>> {
        let mut out = Vec::new();
        for id in self.list()? {
            if self.mount_sources(&id)?.iter().any(|found| found.starts_with(source)) {
                out.push(id);
            }
        }
        Ok(out)
    }

    /// Sets the size of the first process's terminal.
    pub async fn resize(&self, id: &str, rows: u16, columns: u16) -> Result<()> {
        self.demand(id, &Request::Resize { rows, columns }).await
    }

    /// One request, one answer.
    async fn ask(&self, id: &str, request: &Request) -> Result<Response> {
        check_id(id)?;
        // From before the request, so that the answer of one run is never kept for the next.
        let started = self.inner.cache.started(id);
        let response = self.link(id).await?.ask(request).await.map_err(|error| self.link_error(id, error))?;
        self.inner.cache.set_silent(id, false);
        if let (Some(started), Response::State { pid, running: true, started_at_ms }) = (started, &response) {
            started.get_or_init(|| (*pid, *started_at_ms));
        }
        Ok(response)
    }

    async fn demand(&self, id: &str, request: &Request) -> Result<()> {
        match self.ask(id, request).await? {
            Response::Failed { message, .. } => Err(Error::Refused { id: id.to_owned(), message }),
            Response::Done | Response::State { .. } | Response::Running { .. } | Response::Exited { .. } => Ok(()),
        }
    }

    async fn link(&self, id: &str) -> Result<Link> {
        check_id(id)?;
        Link::connect(&self.run_dir(id)).await.map_err(|error| self.link_error(id, error))
    }

    fn link_error(&self, id: &str, error: io::Error) -> Error {
        match error.kind() {
            io::ErrorKind::NotFound
            | io::ErrorKind::ConnectionRefused
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::BrokenPipe
            | io::ErrorKind::UnexpectedEof => Error::NotFound(id.to_owned()),
            // A connection would block once the backlog of a hung shim is full.
            io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock => {
                self.inner.cache.set_silent(id, true);
                Error::Timeout(id.to_owned())
            }
            _ => io_error("communicate with the shim in", &self.run_dir(id))(error),
        }
    }

    fn state_dir(&self, id: &str) -> PathBuf {
        self.inner.options.state_dir.join(id)
    }

    fn run_dir(&self, id: &str) -> PathBuf {
        self.inner.options.run_dir.join(id)
    }

    fn cgroup(&self, id: &str) -> Result<Cgroup> {
        check_id(id)?;
        let path = self.inner.foreign.path(id).unwrap_or_else(|| format!("{}/{id}", self.inner.options.cgroup_parent));
        Ok(Cgroup::new(self.inner.hierarchy.clone(), &path)?)
    }
}

/// Cgroup files may block for milliseconds.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(|error| Error::Io {
        action: "complete an operation on",
        path: "/sys/fs/cgroup".into(),
        source: error.into(),
    })
}

fn check_id(id: &str) -> Result<()> {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'.' | b'-');
    let valid = (1..=128).contains(&id.len()) && id.bytes().all(plain) && !id.starts_with('.') && id != "shims";
    if valid { Ok(()) } else { Err(Error::InvalidId(id.to_owned())) }
}

fn builder() -> std::fs::DirBuilder {
    let mut builder = std::fs::DirBuilder::new();
    builder.mode(0o700);
    builder
}

/// Made with its parents when missing, readable by root alone; absolute, because shims change their directory.
fn own_dir(path: &Path) -> Result<PathBuf> {
    builder().recursive(true).create(path).map_err(io_error("create", path))?;
    path.canonicalize().map_err(io_error("find", path))
}

/// The specification may hold secrets.
fn write_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    use std::io::Write;
    use std::os::unix::fs::OpenOptionsExt;
    std::fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?.write_all(bytes)
}
