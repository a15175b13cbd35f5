//! What the agent needs of containers and of the network. The agent owns these traits; the daemon binds
//! them to the crates `runtime` and `overlay`.

use crate::logs::merge::Source;
use futures_util::future::BoxFuture;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use swarm_core::fabric::{Doubts, FabricNetwork, FabricState};
use swarm_core::model::{Config, Copies, Health, HealthConfig, PortConfig, ProbeAction, Secret, Task, VolumeScan};
use swarm_core::template::task::NodeFacts;
use swarm_core::{ConfigId, NetworkId, NodeId, SecretId, ServiceId, TaskId};
use tokio::sync::{broadcast, mpsc, watch};
use tokio_util::sync::CancellationToken;

/// Why an engine operation failed: one line for the task's status.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct EngineError(pub String);

impl From<EngineError> for swarm_core::Reason {
    fn from(error: EngineError) -> Self {
        error.0.into()
    }
}

/// What a task refers to: contents, the networks it is on, and the node.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    /// By id and version of the content.
    pub secrets: BTreeMap<(SecretId, u64), Arc<Secret>>,
    pub configs: BTreeMap<(ConfigId, u64), Arc<Config>>,
    pub networks: BTreeMap<NetworkId, FabricNetwork>,
    /// What templates know of this node.
    pub node: NodeFacts,
}

/// A pull's line to who asked for it.
#[derive(Clone, Debug)]
pub struct Progress {
    /// Words on what it is doing; a full channel drops them.
    pub words: mpsc::Sender<String>,
    /// Nobody wants its result any more.
    pub given_up: CancellationToken,
}

/// A container that is ready to start.
#[derive(Clone, Debug)]
pub struct Prepared {
    pub container_id: String,
    /// The check in force: the task's, or the image's with the task's values over it.
    pub health: Option<HealthConfig>,
    /// The image's `VOLUME` paths that got an anonymous volume.
    pub image_volumes: Vec<String>,
    /// See [`swarm_core::model::TaskStatus::conflicts`].
    pub conflicts: Vec<String>,
    /// See [`swarm_core::model::TaskStatus::addresses`].
    pub addresses: Vec<swarm_core::model::TaskAttachment>,
}

/// A container that runs.
#[derive(Clone, Debug)]
pub struct Started {
    pub pid: u32,
    pub host_ports: Vec<PortConfig>,
}

/// Why a container that was ready does not run.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct NotStarted {
    /// One line for the task's status.
    pub reason: String,
    /// What the container ended with, when it got that far: 127 for a command that was not found, 126 for one that
    /// cannot be run.
    pub exit_code: Option<i32>,
}

/// How a container ended.
#[derive(Clone, Debug)]
pub struct Exited {
    pub code: i32,
    pub oom_killed: bool,
    /// Why it never ran or was lost; empty for an ordinary exit.
    pub error: String,
}

/// What is left of a task's container after a restart of the daemon.
#[derive(Clone, Debug)]
pub enum Found {
    Running {
        container_id: String,
        pid: u32,
        health: Option<HealthConfig>,
    },
    Exited(Exited),
    /// Never started, or nothing is left.
    Nothing,
}

/// One run of a probe or health check.
#[derive(Clone, Debug)]
pub struct Probed {
    pub good: bool,
    /// What was seen: a status, an error, the output of a program.
    pub words: String,
    /// Of a probe's program that has run to its end.
    pub exit_code: Option<i32>,
}

impl Probed {
    /// Without an exit code.
    pub fn new(good: bool, words: String) -> Self {
        Self { good, words, exit_code: None }
    }
}

/// Counters of a running container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// CPU time since its start.
    pub cpu_ns: u64,
    /// Memory now, without page cache that can be given back.
    pub memory_bytes: u64,
}

/// A line of a task's log.
#[derive(Clone, Debug)]
pub struct LogLine {
    pub stderr: bool,
    /// Nanoseconds since 1970.
    pub time_ns: i64,
    pub data: bytes::Bytes,
    /// The service, if its task has been removed.
    pub kept_of: Option<ServiceId>,
}

/// Which lines.
#[derive(Clone, Debug, Default)]
pub struct LogQuery {
    pub follow: bool,
    pub stdout: bool,
    pub stderr: bool,
    pub tail: Option<u64>,
    pub since_ns: Option<i64>,
    pub until_ns: Option<i64>,
    /// See [`Pattern`](swarm_core::logging::Pattern). The engine ignores this and `kept_of`.
    pub grep: String,
    /// Also the logs that removed tasks of these services have left.
    pub kept_of: Vec<ServiceId>,
}

/// Lines of one task, oldest first.
pub type LogLines = Source<Result<LogLine, EngineError>>;

/// For each label, whether it applies.
pub type Announcements = std::collections::BTreeMap<&'static str, bool>;

/// Runs the containers of tasks. One operation per task at a time, `wait` and probes excepted.
pub trait Engine: Send + Sync + 'static {
    /// Has the task's image here, however long its registry takes. When it is given up it ends soon, with an error.
    fn fetch(&self, task: Arc<Task>, progress: Progress) -> BoxFuture<'static, Result<(), swarm_core::Reason>>;

    /// Waits until the file systems of the task's bind mounts respond. When it is given up it ends soon, with an error.
    fn await_host_paths(&self, _task: Arc<Task>, _progress: Progress) -> BoxFuture<'static, Result<(), EngineError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Volumes, network and container over a fetched image. What a failure leaves behind is removed by `clean`.
    fn prepare(&self, task: Arc<Task>, contents: Contents) -> BoxFuture<'static, Result<Prepared, EngineError>>;

    /// Starts what was prepared.
    fn start(&self, task: TaskId) -> BoxFuture<'static, Result<Started, NotStarted>>;

    /// Why containers' log lines may be lost on this node without being counted, and the remedy.
    fn log_fault(&self) -> Option<String> {
        None
    }

    /// The engine labels by which the host says that its disk has failed, or that it is shutting down.
    fn announcements(&self) -> tokio::sync::watch::Receiver<Announcements> {
        tokio::sync::watch::Sender::default().subscribe()
    }

    /// The volume plugins that answer now.
    fn volume_drivers(&self) -> BoxFuture<'static, Vec<String>> {
        Box::pin(async { Vec::new() })
    }

    /// Runs the init containers of a prepared task. After `given_up`, it returns once the running one has been stopped.
    fn pre_start(
        &self,
        _task: Arc<Task>,
        _given_up: tokio_util::sync::CancellationToken,
    ) -> BoxFuture<'static, Result<(), EngineError>> {
        Box::pin(async { Err(EngineError("this engine runs no init containers".to_owned())) })
    }

    /// The named volumes of this host.
    fn volumes(&self) -> BoxFuture<'static, Result<Copies, EngineError>> {
        Box::pin(std::future::ready(Ok(Copies::new())))
    }

    /// As [`Self::volumes`], but a volume that cannot be read does not fail the others.
    fn scan_volumes(&self) -> BoxFuture<'static, Result<VolumeScan, EngineError>> {
        let copies = self.volumes();
        Box::pin(async move { copies.await.map(VolumeScan::from) })
    }

    /// Resolves when the engine has changed [`Self::volumes`] after this call.
    fn volumes_changed(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::pending())
    }

    /// Runs the task's `post_start` commands. What is dropped is ended.
    fn post_start(&self, task: TaskId) -> BoxFuture<'static, Result<(), EngineError>> {
        let _ = task;
        Box::pin(std::future::ready(Ok(())))
    }

    /// Lets the task run until `until_boot_ms` (milliseconds since the host was started, its sleep included): then it is
    /// stopped, and killed after `grace`, even when this process is gone. Beside other operations, and before `start`.
    fn lease(&self, task: TaskId, until_boot_ms: u64, grace: Duration) -> BoxFuture<'static, Result<(), EngineError>>;

    /// Resolves when the task's container has ended.
    fn wait(&self, task: TaskId) -> BoxFuture<'static, Exited>;

    /// Runs the task's `pre_stop` commands, sends the stop signal, and kills after `grace` in all. Resolves when the container has ended.
    fn stop(&self, task: TaskId, grace: Duration) -> BoxFuture<'static, ()>;

    /// Freezes or thaws the task's container, and succeeds if it is so already.
    fn freeze(&self, task: TaskId, frozen: bool) -> BoxFuture<'static, Result<(), EngineError>> {
        let _ = (task, frozen);
        Box::pin(std::future::ready(Err(EngineError("this engine cannot freeze containers".to_owned()))))
    }

    /// Gives back what an ended task holds but its log and its writable layer: network and mounts.
    fn release(&self, task: TaskId) -> BoxFuture<'static, ()>;

    /// Keeps the task's log beyond [`Self::clean`], within the limits of [`swarm_core::logging::kept`].
    fn keep_log(&self, task: Arc<Task>) -> BoxFuture<'static, ()> {
        drop(task);
        Box::pin(std::future::ready(()))
    }

    /// The kept logs of the service's removed tasks. They are not followed.
    fn kept_logs(&self, service: ServiceId, query: LogQuery) -> BoxFuture<'static, Vec<(TaskId, LogLines)>> {
        let _ = (service, query);
        Box::pin(std::future::ready(Vec::new()))
    }

    /// Removes everything the task has here.
    fn clean(&self, task: TaskId) -> BoxFuture<'static, ()>;

    /// Gives back what tasks shared: the node left its cluster, and all its tasks were cleaned.
    fn close(&self) -> BoxFuture<'static, ()>;

    /// Runs the health check once, within `timeout`. What is dropped is ended.
    fn check_health(&self, task: TaskId, test: Vec<String>, timeout: Duration) -> BoxFuture<'static, Probed>;

    /// Probes the container once, within `timeout`, from within its own network. What is dropped is ended.
    fn probe(&self, task: TaskId, action: ProbeAction, timeout: Duration) -> BoxFuture<'static, Probed>;

    /// The verdict on a container that runs after a run of its health check, and how many runs failed one after the
    /// other.
    fn judged(&self, task: TaskId, health: Health, failures: u32);

    /// Waits while the task's container is paused; true if it had to.
    fn unpaused(&self, task: TaskId) -> BoxFuture<'static, bool> {
        let _ = task;
        Box::pin(std::future::ready(false))
    }

    /// Applies the policy to every container that starts from now on, also after a restart of the daemon.
    fn set_image_policy(&self, policy: Arc<swarm_core::model::ImagePolicy>) {
        drop(policy);
    }

    /// What is there of this task.
    fn find(&self, task: Arc<Task>) -> BoxFuture<'static, Found>;

    /// Ids of all tasks that have anything here.
    fn tasks(&self) -> BoxFuture<'static, Vec<TaskId>>;

    /// Counters of these tasks; those that do not run are left out.
    fn usage(&self, tasks: Vec<TaskId>) -> BoxFuture<'static, BTreeMap<TaskId, Usage>>;

    /// Lines of a task's log.
    fn logs(&self, task: TaskId, query: LogQuery) -> BoxFuture<'static, Result<LogLines, EngineError>>;
}

/// This node's place in the overlay.
#[derive(Clone, Debug)]
pub struct FabricMember {
    pub node: NodeId,
    /// Where WireGuard listens (UDP).
    pub listen: SocketAddr,
    /// Where others reach this node.
    pub advertise: IpAddr,
}

/// What this node's HTTP proxy has counted for a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Requests {
    /// Since the proxy process started.
    pub total: u64,
    /// Held or in progress, WebSockets included.
    pub active: u64,
}

/// Brings the node's network to a state.
pub trait Fabric: Send + Sync + 'static {
    /// Takes up what an earlier daemon left and listens for peers: once per membership, before anything else.
    fn open(&self, member: FabricMember) -> BoxFuture<'static, Result<(), EngineError>>;

    /// Removes everything of the network from this host: the node left its cluster.
    fn close(&self) -> BoxFuture<'static, Result<(), EngineError>>;

    /// Connections to published ports that came in by this node so far, by service; counted anew after a restart.
    fn connections(&self) -> BoxFuture<'static, Result<BTreeMap<ServiceId, u64>, EngineError>>;

    /// Makes the network look like `state`; called with whole states, the newest wins.
    fn apply(&self, state: FabricState, doubts: Doubts) -> BoxFuture<'static, Result<(), EngineError>>;

    /// The state applied last, also by an earlier daemon.
    fn applied(&self) -> BoxFuture<'static, Option<FabricState>>;

    /// Why the network's packet filter rules are not in force, if they are not. Cheap enough to call every second.
    fn fault(&self) -> BoxFuture<'static, Option<String>> {
        Box::pin(std::future::ready(None))
    }

    /// A non-blocking socket for [`swarm_core::path::TunnelMessage`]s, if this overlay has a data path.
    fn control_socket(&self) -> BoxFuture<'static, Result<Option<std::os::unix::net::UnixDatagram>, EngineError>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Waits until the HTTP proxy has been given the state applied last. False if it may still use an older one.
    fn proxy_is_current(&self) -> BoxFuture<'static, bool> {
        Box::pin(std::future::ready(true))
    }

    /// Why this node does not serve the HTTP routes, if it does not.
    fn proxy_fault(&self) -> Option<String> {
        None
    }

    /// The proxy's counters for every service with a route. Empty while no proxy runs.
    fn requests(&self) -> BoxFuture<'static, Result<BTreeMap<ServiceId, Requests>, EngineError>> {
        Box::pin(std::future::ready(Ok(BTreeMap::new())))
    }

    /// Services without a task for which the proxy holds a request, repeated every second while it does.
    fn wakes(&self) -> broadcast::Receiver<ServiceId> {
        broadcast::channel(1).1
    }

    /// Tells the proxy whether a session with the leader is open, without which no task can be started for a request.
    /// Resolves when `connected` is closed.
    fn follow_session(&self, connected: watch::Receiver<bool>) -> BoxFuture<'static, ()> {
        drop(connected);
        Box::pin(std::future::ready(()))
    }

    /// The WireGuard key that this node is to be known by.
    fn public_key(&self) -> [u8; 32];

    /// Makes that another. It is used from the first state on that names it.
    fn rotate_key(&self) -> Result<(), EngineError>;

    /// Discards the WireGuard key at once, because another host has a copy. Only while the overlay is closed.
    fn replace_key(&self) -> Result<(), EngineError>;
}
