//! Tasks: one attempt each to run one slot of a service on one node.
//!
//! A task is one-shot. Its observed state only ever increases; the desired state is written by
//! managers only, the status by the agent of its node only (by the leader while no node has it, and
//! for a node that is gone).

use super::{CurrentCopy, Labels, Meta, PortConfig, PullPolicy, ResourceNames, TaskSpec};
use crate::{Cause, NetworkId, NodeId, Reason, Sensitive, ServiceId, TaskId, WallTime};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// The length of a default hostname, as in Docker.
pub const HOSTNAME_DIGITS: usize = 12;

/// API `TaskState`; the order is the order of life.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum TaskState {
    /// Waits for addresses and ports.
    New,
    /// Waits for a node.
    Pending,
    /// Has a node.
    Assigned,
    /// The node knows.
    Accepted,
    /// Image, volumes and networks are made ready.
    Preparing,
    /// Could start; waits for its desired state to be `Running`.
    Ready,
    Starting,
    Running,
    /// Ended by itself with exit code 0.
    Complete,
    /// Ended because it was told to.
    Shutdown,
    /// Ended by itself otherwise.
    Failed,
    /// Could not be started.
    Rejected,
    /// As a desired state: to be deleted when it has ended.
    Remove,
    /// Its node is gone for good.
    Orphaned,
}

impl TaskState {
    /// Nothing runs any more and nothing will.
    pub fn is_terminal(self) -> bool {
        self > TaskState::Running
    }

    /// The API's word.
    pub fn as_str(self) -> &'static str {
        match self {
            TaskState::New => "new",
            TaskState::Pending => "pending",
            TaskState::Assigned => "assigned",
            TaskState::Accepted => "accepted",
            TaskState::Preparing => "preparing",
            TaskState::Ready => "ready",
            TaskState::Starting => "starting",
            TaskState::Running => "running",
            TaskState::Complete => "complete",
            TaskState::Shutdown => "shutdown",
            TaskState::Failed => "failed",
            TaskState::Rejected => "rejected",
            TaskState::Remove => "remove",
            TaskState::Orphaned => "orphaned",
        }
    }
}

/// Verdict of the health check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Health {
    /// There is no check.
    #[default]
    None,
    Starting,
    Healthy,
    Unhealthy,
}

impl Health {
    /// The API's word.
    pub fn as_str(self) -> &'static str {
        match self {
            Health::None => "none",
            Health::Starting => "starting",
            Health::Healthy => "healthy",
            Health::Unhealthy => "unhealthy",
        }
    }
}

/// How far a task's node has carried out [`Task::paused`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PauseState {
    #[default]
    Unpaused,
    /// The container is being frozen or thawed.
    Changing,
    /// The container is frozen, or has not started and is held back.
    Paused,
}

/// API `ContainerStatus`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerStatus {
    /// 64 hexadecimal digits.
    pub container_id: String,
    pub pid: u32,
    pub exit_code: Option<i32>,
    pub oom_killed: bool,
    pub health: Health,
    /// Verdict of the readiness probe; `None` when there is no probe.
    pub ready: Option<bool>,
    /// The named endpoints whose probe it passes, sorted. Feature level 3.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub endpoints: Vec<String>,
}

/// API `TaskStatus`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskStatus {
    pub state: TaskState,
    /// When `state` was entered, by the clock of the writer.
    pub timestamp: WallTime,
    /// What happens, in words.
    pub message: String,
    /// What went wrong or what it waits for, in words a person can act on; empty otherwise.
    pub err: String,
    /// Of `err`. Feature level 5.
    #[serde(default, skip_serializing_if = "Cause::is_other")]
    pub cause: Cause,
    pub container: Option<ContainerStatus>,
    /// Published host-mode ports as bound on the node.
    pub host_ports: Vec<PortConfig>,
    /// The result of [`Task::pull`].
    #[serde(default)]
    pub pulled: Option<PullResult>,
    #[serde(default)]
    pub pause: PauseState,
    /// The image's `VOLUME` paths that got an anonymous volume. Feature level 3.
    #[serde(default)]
    pub image_volumes: Vec<String>,
    /// Paths in the container whose new version in the project was not applied, because a container had changed them.
    /// Feature level 3.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conflicts: Vec<String>,
    /// The addresses that CNI plugins have given it. Feature level 3.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<TaskAttachment>,
}

/// A request to the node of a running task: pull the image of the task that is to replace it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImagePull {
    /// Log index at which the service's spec was written: writing it again asks again.
    pub request: u64,
    pub image: String,
    pub policy: PullPolicy,
    pub auth: Option<Sensitive<String>>,
    /// As [`Task::restricted_image`].
    #[serde(default)]
    pub restricted: bool,
    /// Of the replacement's init containers. Feature level 4.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub init_images: Vec<String>,
}

/// The result of an [`ImagePull`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PullResult {
    pub request: u64,
    /// Empty: the node has the image.
    pub error: String,
    /// Of `error`. Feature level 5.
    #[serde(default, skip_serializing_if = "Cause::is_other")]
    pub cause: Cause,
}

impl Default for TaskStatus {
    fn default() -> Self {
        Self {
            state: TaskState::New,
            timestamp: WallTime(0),
            message: String::new(),
            err: String::new(),
            cause: Cause::Other,
            container: None,
            host_ports: Vec::new(),
            pulled: None,
            pause: PauseState::Unpaused,
            image_volumes: Vec::new(),
            conflicts: Vec::new(),
            addresses: Vec::new(),
        }
    }
}

impl TaskStatus {
    /// Longest message, error or container id, in bytes: statuses of hundreds of tasks are one log entry, and a health
    /// check's output or an image error may be any length.
    pub const TEXT_BYTES_MAX: usize = 1024;
    /// A task has no more ports than its service; a status with more was not made by an agent of ours.
    pub const HOST_PORTS_MAX: usize = 1024;
    const IMAGE_VOLUMES_MAX: usize = 8;
    const ADDRESSES_MAX: usize = 32;
    const PATH_BYTES_MAX: usize = 256;

    /// Cut to those sizes, whole characters: its agent does so before it reports, the leader before it writes.
    pub fn bound(&mut self) {
        let container = self.container.as_mut().map(|container| &mut container.container_id);
        let pull_error = self.pulled.as_mut().map(|pulled| &mut pulled.error);
        for text in [&mut self.message, &mut self.err].into_iter().chain(container).chain(pull_error) {
            Self::cut(text);
        }
        self.host_ports.truncate(Self::HOST_PORTS_MAX);
        if let Some(container) = &mut self.container {
            container.endpoints.truncate(super::ENDPOINTS_MAX);
            container.endpoints.iter_mut().for_each(Self::cut);
        }
        self.image_volumes.retain(|path| path.len() <= Self::PATH_BYTES_MAX);
        self.image_volumes.truncate(Self::IMAGE_VOLUMES_MAX);
        self.addresses.truncate(Self::ADDRESSES_MAX);
        self.addresses.iter_mut().for_each(|place| place.aliases.clear());
        self.conflicts.truncate(Self::IMAGE_VOLUMES_MAX);
        self.conflicts.iter_mut().for_each(|path| path.truncate(path.floor_char_boundary(Self::PATH_BYTES_MAX)));
    }

    /// What went wrong or what the task waits for, if anything.
    pub fn reason(&self) -> Option<Reason> {
        (!self.err.is_empty()).then(|| self.cause.with(&self.err))
    }

    pub fn set_reason(&mut self, reason: Reason) {
        self.err = reason.text;
        self.cause = reason.cause;
    }

    /// The status as a cluster at this feature level stores it. Managers of level 4 drop the causes, and all managers
    /// must reach the same state.
    #[must_use]
    pub fn stored_at(&self, feature_level: u32) -> Self {
        let mut status = self.clone();
        if feature_level < 5 {
            status.cause = Cause::Other;
            status.pulled.iter_mut().for_each(|pulled| pulled.cause = Cause::Other);
        }
        status
    }

    /// Cuts one text to its size.
    pub fn cut(text: &mut String) {
        text.truncate(text.floor_char_boundary(Self::TEXT_BYTES_MAX));
    }
}

/// A task's place on one network.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TaskAttachment {
    pub network: NetworkId,
    /// Of IPv4 where the network has that.
    pub addr: IpAddr,
    /// That of IPv6, on a network with both.
    #[serde(default)]
    pub addr6: Option<IpAddr>,
    pub aliases: Vec<String>,
}

impl TaskAttachment {
    /// One for each family of the network.
    pub fn addrs(&self) -> impl Iterator<Item = IpAddr> + use<> {
        std::iter::once(self.addr).chain(self.addr6)
    }
}

/// Restarts of the task's slot, carried from task to task so that a new leader goes on counting.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartHistory {
    /// Starts of replacements within the policy's window, oldest first: as many as its `max_attempts`, and
    /// [`super::WINDOW_ATTEMPTS_MAX`] at most. None without a window or a limit, when nobody asks for them.
    pub attempts: Vec<WallTime>,
    /// All restarts of this slot with this spec version.
    pub total: u64,
    /// Restarts since the slot was last up for longer than the policy's longest back-off.
    pub in_a_row: u64,
}

/// Why a task was made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TaskOrigin {
    /// Its slot was missing.
    #[default]
    Scale,
    /// The task before it in the slot ended or lost its node.
    Restart,
    /// A rolling update brought it in; its failure counts against the update.
    Update,
    /// It takes over from one that still runs on a node it is to leave.
    Move,
    /// The task before it was stopped for a cutover or by its lease, so its project starts again in order. Feature level 5.
    Resume,
}

impl TaskOrigin {
    /// Whether it only carries on for a task that has stopped.
    pub fn is_restart(self) -> bool {
        matches!(self, Self::Restart | Self::Resume)
    }
}

/// The stored task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    pub id: TaskId,
    pub meta: Meta,
    pub service: ServiceId,
    /// 1 and up for replicated services, 0 for global ones (there the node is the slot).
    pub slot: u64,
    /// The node it is bound to: given by the scheduler, or at creation for global services.
    pub node: Option<NodeId>,
    pub spec: Arc<TaskSpec>,
    /// `Service::spec_version` it was made from.
    pub spec_version: u64,
    /// Name and labels of the service when the task was made.
    pub service_name: String,
    pub service_labels: Labels,
    pub status: TaskStatus,
    pub desired: TaskState,
    pub attachments: Vec<TaskAttachment>,
    /// It is on the network of its node, and has none of its own. Set by the store, with the attachments.
    pub on_host_network: bool,
    /// The task whose network it is in, if it is not its own. A pod's sidecar has it from its creation, any other task
    /// once it is allocated.
    pub network_of: Option<TaskId>,
    /// Ports the service publishes in host mode, to be bound on the task's node.
    pub host_ports: Vec<PortConfig>,
    pub restarts: RestartHistory,
    /// While `desired` is `Ready`: when the leader may set it to `Running` (restart delay).
    pub start_after: Option<WallTime>,
    pub origin: TaskOrigin,
    /// When it was first running and, where it has a health check, healthy; by the leader's clock. Set by the store.
    pub up_since: Option<WallTime>,
    /// When it ended, by the leader's clock. Set by the store.
    pub ended: Option<WallTime>,
    /// Log index at which it ended; 0: it did not, or this was not kept yet. Set by the store.
    pub ended_index: u64,
    /// Iteration of the job it belongs to.
    pub job_iteration: Option<u64>,
    /// Units of named generic resources it was given on its node, by kind.
    pub assigned_resources: BTreeMap<String, ResourceNames>,
    /// The task before it in the slot had to make room for this one of higher priority; empty: it had not.
    pub preempted_by: String,
    /// It was shut down only because its node was down, and its replacement has not come up. Its node is not told to
    /// stop it, and it becomes wanted again if the node returns first.
    #[serde(default)]
    pub revivable: bool,
    /// The image that its node is to pull before an update stops this task.
    #[serde(default)]
    pub pull: Option<Arc<ImagePull>>,
    /// The node that has pulled its image: the scheduler tries that one first.
    #[serde(default)]
    pub preferred_node: Option<NodeId>,
    /// A stack token chose its image, so it may not use a private image of another stack.
    #[serde(default)]
    pub restricted_image: bool,
    /// Its service scales to zero, so requests may be waiting for it on this port. It is probed early and often.
    #[serde(default)]
    pub wake_port: Option<u16>,
    /// Without another readiness probe, it is ready once one of these ports accepts a connection, and is not probed after
    /// that. Any of them will do, because files often publish a port that is closed, such as a debugger's. Feature level 5.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub awaited_ports: Vec<u16>,
    /// Its service is paused. Set by the store.
    #[serde(default)]
    pub paused: bool,
    /// The recorded volumes that it must find on its node, by name. Set by the store with the node, from feature level 3.
    #[serde(default)]
    pub volumes: BTreeMap<String, CurrentCopy>,
    /// See [`Self::reservations`]. Set with the node, from feature level 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reserved: Option<Arc<super::Resources>>,
    /// Feature level 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proposal: Option<super::Proposal>,
    /// See [`Self::default_hostname`]. Set by the store, from feature level 4.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub slot_hostname: String,
    /// Why it was stopped before it had completed. It then fails and is not restarted. Feature level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cancelled: Option<String>,
    /// That of its service when the task was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compose: Option<Arc<super::ComposeService>>,
    /// Set by the store, from feature level 4.
    #[serde(default, skip_serializing_if = "super::SidecarState::is_up")]
    pub sidecars: super::SidecarState,
    /// It is a project's task, and its node was a manager when it was placed. Set by the store.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub placed_on_manager: bool,
}

impl Task {
    /// Whether it came up, and then ended with its host or with its host's contact to the managers. That is no crash.
    pub fn was_lost_with_host(&self) -> bool {
        self.up_since.is_some() && matches!(self.status.cause, crate::Cause::ContainerLost | crate::Cause::LeaseExpired)
    }

    /// A task that was just made: wanted to run, of no node, and nothing given to it yet.
    pub fn new(id: TaskId, service: ServiceId, slot: u64, spec: Arc<TaskSpec>) -> Self {
        Self {
            id,
            meta: Meta::default(),
            service,
            slot,
            node: None,
            spec,
            spec_version: 1,
            service_name: String::new(),
            service_labels: Labels::new(),
            status: TaskStatus::default(),
            desired: TaskState::Running,
            attachments: Vec::new(),
            on_host_network: false,
            network_of: None,
            host_ports: Vec::new(),
            restarts: RestartHistory::default(),
            start_after: None,
            origin: TaskOrigin::Scale,
            up_since: None,
            ended: None,
            ended_index: 0,
            job_iteration: None,
            assigned_resources: BTreeMap::new(),
            preempted_by: String::new(),
            revivable: false,
            pull: None,
            preferred_node: None,
            restricted_image: false,
            wake_port: None,
            awaited_ports: Vec::new(),
            paused: false,
            volumes: BTreeMap::new(),
            proposal: None,
            reserved: None,
            slot_hostname: String::new(),
            compose: None,
            cancelled: None,
            placed_on_manager: false,
            sidecars: super::SidecarState::Up,
        }
    }

    /// `web.1.<id>` for replicated, `web.<node>.<id>` for global services: the container's name.
    pub fn name(&self) -> String {
        match (self.slot, self.node) {
            (0, Some(node)) => format!("{}.{}.{}", self.service_name, node, self.id),
            (slot, _) => format!("{}.{}.{}", self.service_name, slot, self.id),
        }
    }

    /// Its hostname unless the spec has one: that of its slot if that is kept, or else the start of the container's ID.
    pub fn default_hostname(&self) -> String {
        match self.slot_hostname.as_str() {
            "" => self.id.container_id()[..HOSTNAME_DIGITS].to_owned(),
            kept => kept.to_owned(),
        }
    }

    /// Runs and, where it has a health check or a readiness probe, is healthy and ready.
    pub fn is_container_up(&self) -> bool {
        let container = self.status.container.as_ref();
        let healthy = match container.map(|container| container.health).unwrap_or_default() {
            Health::None | Health::Healthy => true,
            Health::Starting | Health::Unhealthy => false,
        };
        let ready = container.and_then(|container| container.ready).unwrap_or(true);
        self.status.state == TaskState::Running && healthy && ready
    }

    /// Its attachments, with the addresses that its node has reported for CNI networks. A node's word counts for no
    /// other network.
    pub fn addresses(&self, is_cni: impl Fn(NetworkId) -> bool) -> impl Iterator<Item = TaskAttachment> {
        self.attachments.iter().filter_map(move |place| {
            if !is_cni(place.network) {
                return Some(place.clone());
            }
            let given = self.status.addresses.iter().find(|given| given.network == place.network)?;
            Some(TaskAttachment { aliases: place.aliases.clone(), ..given.clone() })
        })
    }

    /// The named endpoints whose probe it passes.
    pub fn endpoints(&self) -> &[String] {
        self.status.container.as_ref().map_or(&[], |container| &container.endpoints)
    }

    /// The readiness probe in force: the spec's, or else a connection to the [`Self::wake_port`] or the first of the
    /// [`Self::awaited_ports`], or else that of its [`Self::recipe`].
    pub fn readiness(&self) -> Option<super::Probe> {
        let port = self.wake_port.or(self.awaited_ports.first().copied());
        let implied = || Some(super::Probe::of(super::ProbeAction::Tcp { port: port? }));
        self.spec.container.readiness.clone().or_else(implied).or_else(|| self.recipe()?.probe(&self.spec.container))
    }

    /// Why a task that should still run has ended.
    pub fn failure(&self) -> Reason {
        let reason = self.status.reason().unwrap_or_else(|| Cause::Exited.with("its command exited with 0"));
        reason.reworded(|text| format!("a new task has ended: {text}"))
    }

    /// Has an address on the network.
    pub fn is_on(&self, network: NetworkId) -> bool {
        self.attachments.iter().any(|attachment| attachment.network == network)
    }

    /// Is wanted to run, now or once it may start.
    pub fn is_wanted(&self) -> bool {
        self.desired <= TaskState::Running
    }

    /// Holds its node's resources, ports and addresses: not ended, and bound.
    pub fn occupies_node(&self) -> bool {
        self.node.is_some() && !self.status.state.is_terminal()
    }
}
