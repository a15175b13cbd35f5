//! Services: what a user wants to run, how many, how it is updated and reached.
//!
//! Fields are the Engine API's (v1.55); "swarmkit" names defaults that its text leaves to the engine
//! (`api/defaults/service.go`).

use super::{ContainerSpec, ContentVersion, Endpoint, EndpointSpec, Labels, Meta, Platform, Resources, Runs, Schedule};
use crate::{NetworkId, NodeId, Reason, ServiceId, Stamp, WallTime};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// API `ServiceSpec.Mode`. Default: one replica (moby's conversion to swarmkit's spec).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceMode {
    Replicated {
        replicas: u64,
    },
    /// One task on every node that fits.
    Global,
    ReplicatedJob {
        /// API default 1.
        max_concurrent: u64,
        /// API: as many as `MaxConcurrent` unless set.
        total_completions: u64,
    },
    GlobalJob,
}

impl ServiceMode {
    /// Its tasks run until they have completed, and not again.
    pub fn is_job(&self) -> bool {
        match self {
            Self::Replicated { .. } | Self::Global => false,
            Self::ReplicatedJob { .. } | Self::GlobalJob => true,
        }
    }

    /// Its tasks belong to nodes, not to numbered slots.
    pub fn is_global(&self) -> bool {
        match self {
            Self::Global | Self::GlobalJob => true,
            Self::Replicated { .. } | Self::ReplicatedJob { .. } => false,
        }
    }
}

/// API `Resources.Limits` and `.Reservations`. 0 is none; a pids limit of 0 is none as well (API `Limit.Pids`).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ResourceRequirements {
    pub limit_nano_cpus: i64,
    pub limit_memory_bytes: i64,
    pub limit_pids: i64,
    pub reservations: Resources,
    /// API `SwapBytes`: swap beside the memory limit, -1 is without limit; `None`: as much as memory.
    pub swap_bytes: Option<i64>,
    /// API `MemorySwappiness`, 0 to 100; `None`: the host's.
    pub swappiness: Option<u32>,
    /// Beyond the API: share of the processors where all are busy, 2 to 262144; 0 is the usual 1024.
    pub cpu_shares: u64,
    /// Beyond the API: processors (`0-3,8`) that it runs on; empty is all.
    pub cpuset_cpus: String,
    /// Beyond the API: memory nodes that it uses, in the same form.
    pub cpuset_mems: String,
}

/// API `RestartPolicy.Condition`; "any" by default (swarmkit), for jobs "on-failure".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestartCondition {
    None,
    OnFailure,
    #[default]
    Any,
}

/// API `TaskSpec.RestartPolicy`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartPolicy {
    pub condition: RestartCondition,
    /// Before a restart; default 5 s (swarmkit).
    pub delay: Duration,
    /// 0, the API's default, is without end; at most [`WINDOW_ATTEMPTS_MAX`] with a window.
    pub max_attempts: u64,
    /// Attempts are counted within it; 0, the API's default, is for ever.
    pub window: Duration,
    /// Beyond the API: the delay doubles with each restart in a row, up to this; 0 keeps it fixed.
    pub backoff_max: Duration,
}

/// `RestartPolicy::max_attempts` with a window: the time of each attempt is carried from task to task, 8 bytes each. Who
/// means more restarts than this in a window means that they do not end.
pub const WINDOW_ATTEMPTS_MAX: usize = 1000;

impl Default for RestartPolicy {
    fn default() -> Self {
        Self {
            condition: RestartCondition::Any,
            delay: Duration::from_secs(5),
            max_attempts: 0,
            window: Duration::ZERO,
            backoff_max: Duration::ZERO,
        }
    }
}

/// API `TaskSpec.Placement`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// `node.labels.zone==a` and the like; all must hold.
    pub constraints: Vec<String>,
    /// Spread over the values of these (`node.labels.zone`), outermost first.
    pub spread: Vec<String>,
    /// 0, the API's default, is without limit.
    pub max_replicas_per_node: u64,
    pub platforms: Vec<Platform>,
    /// Beyond the API: who goes first when there is not room for all; higher is more important, 0 is usual.
    pub priority: i32,
    /// Extension: how long a task stays on a node that is down. `None`: by its mounts and the cluster's default.
    #[serde(default)]
    pub replace_after: Option<ReplaceAfter>,
    /// Extension: the external scheduler that chooses the nodes. Feature level 3.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub scheduler: String,
}

/// When a task on a node that is down is replaced. Ordered from soonest to latest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ReplaceAfter {
    /// Once the node has been down for this long.
    Delay(Duration),
    /// Only when the node is drained or removed.
    Never,
}

/// API `NetworkAttachmentConfig`. In a stored spec `target` is resolved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkTarget {
    pub target: NetworkId,
    pub aliases: Vec<String>,
    pub driver_options: BTreeMap<String, String>,
    /// Beyond the API: the address that the service's one task has there, and nothing else gets.
    pub address: Option<IpAddr>,
    /// The same of IPv6.
    #[serde(default)]
    pub address6: Option<IpAddr>,
}

impl NetworkTarget {
    /// Whether `new` differs from `old` by added aliases at most. DNS takes those from the service, so its tasks can stay.
    pub fn only_adds_aliases(new: &[Self], old: &[Self]) -> bool {
        let extends = |(new, old): (&Self, &Self)| {
            old.aliases.iter().all(|alias| new.aliases.contains(alias))
                && Self { aliases: old.aliases.clone(), ..new.clone() } == *old
        };
        new == old || new.len() == old.len() && new.iter().zip(old).all(extends)
    }
    /// The addresses that are asked for.
    pub fn asked(&self) -> impl Iterator<Item = IpAddr> + use<> {
        self.address.into_iter().chain(self.address6)
    }

    /// A place on the network, with an address that is drawn.
    pub fn on(target: NetworkId) -> Self {
        Self { target, aliases: Vec::new(), driver_options: BTreeMap::new(), address: None, address6: None }
    }
}

/// What becomes a task (API `TaskSpec`).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskSpec {
    pub container: ContainerSpec,
    pub resources: ResourceRequirements,
    pub restart: RestartPolicy,
    pub placement: Placement,
    pub networks: Vec<NetworkTarget>,
    /// API `LogDriver`; `None` is our own.
    pub log_driver: Option<LogDriver>,
    /// A change of it alone makes new tasks.
    pub force_update: u64,
    /// Beyond the API: never two at once, not even while hosts do not reach each other. A task stops itself when
    /// its node has not heard from a manager for this long, and it is replaced only after that.
    pub at_most_one: Option<Duration>,
    /// Beyond the API: while its node is cut off, the task is not replaced, and the node restarts it. Feature level 3.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub autonomous: bool,
    /// Beyond the API: name of the service whose network the tasks are in, each in that of the task of its slot and on
    /// its node; empty: in their own.
    pub network_of: String,
    /// Feature level 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub one_off: Option<super::OneOff>,
    /// Changing it restarts a task only if that changes its [lease](Self::lease). Feature level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<super::StandbyPolicy>,
}

/// API `LogDriver`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogDriver {
    pub name: String,
    pub options: BTreeMap<String, String>,
}

/// API `FailureAction`; "pause" by default (swarmkit).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureAction {
    #[default]
    Pause,
    Continue,
    Rollback,
}

/// API `UpdateConfig.Order`; "stop-first" by default (swarmkit).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpdateOrder {
    #[default]
    StopFirst,
    StartFirst,
}

/// API `UpdateConfig` and `RollbackConfig`. [`Default`] is what holds where all of it is absent (swarmkit).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UpdateConfig {
    /// Slots at once; 0 is all (API: "0 means unlimited parallelism").
    pub parallelism: u64,
    /// After a slot is done, before the next.
    pub delay: Duration,
    pub failure_action: FailureAction,
    /// A task that fails within this time after its start counts as a failed update; default 5 s (swarmkit).
    pub monitor: Duration,
    /// 0 to 1; API default 0.
    pub max_failure_ratio: f32,
    pub order: UpdateOrder,
    /// Beyond the API: slots that are updated first, before the update waits to be promoted; 0 does not wait.
    pub canary: u64,
    /// Beyond the API: promoted without being asked once they were up for this long.
    pub canary_promote_after: Option<Duration>,
    /// Extension: percent of the routes' requests that the canaries get together; 0 weighs all tasks alike. Feature
    /// level 2.
    #[serde(default)]
    pub canary_weight: u32,
    /// Extension: the canaries are judged by their requests. Feature level 3.
    #[serde(default)]
    pub canary_analysis: Option<Arc<super::CanaryAnalysis>>,
}

impl Eq for UpdateConfig {}

impl Default for UpdateConfig {
    fn default() -> Self {
        Self {
            parallelism: 1,
            delay: Duration::ZERO,
            failure_action: FailureAction::Pause,
            monitor: Duration::from_secs(5),
            max_failure_ratio: 0.0,
            order: UpdateOrder::StopFirst,
            canary: 0,
            canary_promote_after: None,
            canary_weight: 0,
            canary_analysis: None,
        }
    }
}

/// How far a service must be before one that depends on it starts (Compose `depends_on.condition`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DependencyCondition {
    /// A task of it has started.
    #[default]
    Started,
    /// A task of it is up.
    Healthy,
    /// It is a job, and all of it has completed.
    Completed,
}

/// Beyond the API: another service whose tasks come first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dependency {
    /// Name of the service, which need not be there yet.
    pub service: String,
    pub condition: DependencyCondition,
    /// Not waited for when there is no such service.
    pub optional: bool,
}

/// Beyond the API: the number of replicas follows the load. A target of 0 is none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Autoscale {
    pub min: u64,
    pub max: u64,
    /// Percent of the tasks' CPU reservation (else limit, else one core), on average.
    pub cpu_percent: u32,
    /// Percent of the tasks' memory limit (else reservation), on average.
    pub memory_percent: u32,
    /// Requests to its routes and new connections to its published ports, per second and task.
    pub requests_per_second: u32,
    /// The load is looked at over this time; default 60 s.
    pub window: Duration,
    /// Fewer are wanted only after less was enough for this long; default 300 s.
    pub scale_down_delay: Duration,
    /// With a `min` of 0: the time without requests after which all tasks stop. 0 means `scale_down_delay`.
    #[serde(default)]
    pub idle: Duration,
}

/// API `ServiceSpec`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceSpec {
    pub name: String,
    pub labels: Labels,
    pub task: TaskSpec,
    pub mode: ServiceMode,
    pub update: Option<UpdateConfig>,
    pub rollback: Option<UpdateConfig>,
    pub endpoint: EndpointSpec,
    pub depends_on: Vec<Dependency>,
    pub autoscale: Option<Autoscale>,
    #[serde(default)]
    pub schedule: Option<Schedule>,
    /// Feature level 3.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backups: Vec<super::BackupPolicy>,
    /// The data that is meant to have no backup: volumes by their names in the mounts, paths of hosts, or
    /// [`Self::ALL_DATA`]. A policy that names a volume goes first. Feature level 5.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub no_backup: Vec<String>,
    /// Updates, drains and moves leave this many replicas up. Feature level 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_available: Option<u64>,
    /// A task that runs for longer is cancelled. Feature level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline: Option<Duration>,
    /// Feature level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compose: Option<Arc<super::ComposeService>>,
}

/// API `UpdateStatus.State`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpdateState {
    Updating,
    Paused,
    Completed,
    RollbackStarted,
    RollbackPaused,
    RollbackCompleted,
}

/// API `UpdateStatus`, and what the updater must remember over a change of leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateStatus {
    pub state: UpdateState,
    /// For display: of whoever's clock began it.
    pub started: WallTime,
    /// Log index at which it started; 0: written before this was kept. Set by the store.
    pub started_index: u64,
    pub completed: Option<WallTime>,
    pub message: String,
    /// `Service::spec_version` that this update brings in.
    pub spec_version: u64,
    /// Slots that had to be replaced when it began: what the failure ratio is taken of. 0 until they are counted.
    pub slots: u64,
    /// Tasks it brought in that failed within the monitor time.
    pub failures: u64,
    /// Since when all canaries are up; `None` while they are not, and without canaries.
    pub canary_since: Option<WallTime>,
    /// The canaries were found good: the rest follows.
    pub promoted: bool,
    /// Of a canary analysis: the current step, counted from 0, and the latest figures in words. Feature level 3.
    #[serde(default)]
    pub canary_step: u32,
    #[serde(default)]
    pub canary_note: String,
    /// It is the rollback of an update that failed, and no user asked for it. Feature level 4.
    #[serde(default)]
    pub is_automatic: bool,
    /// Why it was paused or rolled back, or else the last finding of its canary analysis. Feature level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verdict: Option<Reason>,
}

impl UpdateStatus {
    /// Of an update that begins now, its slots not counted yet.
    pub fn begun(spec_version: u64, now: WallTime) -> Self {
        Self {
            state: UpdateState::Updating,
            started: now,
            started_index: 0,
            completed: None,
            message: "update in progress".to_owned(),
            spec_version,
            slots: 0,
            failures: 0,
            canary_since: None,
            promoted: false,
            canary_step: 0,
            canary_note: String::new(),
            is_automatic: false,
            verdict: None,
        }
    }

    /// Of going back to `spec_version`, for the reason `message`.
    pub fn rolling_back(spec_version: u64, now: WallTime, message: impl Into<String>) -> Self {
        Self { state: UpdateState::RollbackStarted, message: message.into(), ..Self::begun(spec_version, now) }
    }

    /// The rest follows the canaries.
    pub fn promote(&mut self) {
        self.promoted = true;
        self.canary_note.clear();
        self.verdict = None;
        self.canary_since = None;
        self.message = "update in progress".to_owned();
    }
}

/// Job progress (API `JobStatus`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobStatus {
    /// Rises with each run of the job.
    pub iteration: u64,
    pub last_execution: WallTime,
}

/// What a service was, to go back to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpecRecord {
    pub spec: Arc<ServiceSpec>,
    /// `Service::spec_version` it had.
    pub spec_version: u64,
    /// When it was written.
    pub written: Stamp,
    /// `Service::revision` it was.
    pub revision: u64,
}

/// What the autoscaler wants of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scaled {
    pub replicas: u64,
    /// When it was decided.
    pub at: WallTime,
    /// The figures it was decided on, in words.
    pub reason: String,
    /// Around a time at zero replicas: a node that ran a task before, and so has the image.
    #[serde(default)]
    pub node: Option<NodeId>,
}

/// The stored service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    pub id: ServiceId,
    pub meta: Meta,
    pub spec: Arc<ServiceSpec>,
    pub previous_spec: Option<Arc<ServiceSpec>>,
    /// Rises by one whenever `spec.task` changes; tasks carry the one they were made from.
    pub spec_version: u64,
    /// `spec_version` of `previous_spec`.
    pub previous_spec_version: u64,
    /// When `spec` was last written; what an update measures its failures from.
    pub spec_written: Stamp,
    pub endpoint: Endpoint,
    pub update_status: Option<UpdateStatus>,
    pub job: Option<JobStatus>,
    #[serde(default)]
    pub runs: Runs,
    /// Specs before the present one, newest first; as many as the cluster keeps.
    pub history: Vec<SpecRecord>,
    /// Number of the present spec among all it had; what people go back by.
    pub revision: u64,
    /// How many the autoscaler wants, in place of the spec's replicas.
    pub scaled: Option<Scaled>,
    /// Contents it was rolled back from: neither these nor earlier ones are taken again by themselves.
    pub held: Vec<ContentVersion>,
    /// The images of its specs and tasks that were chosen with a stack token.
    #[serde(default)]
    pub token_images: Vec<String>,
    /// Since when its tasks are to be frozen. Only `Change::ServicePaused` changes it.
    #[serde(default)]
    pub paused: Option<WallTime>,
    /// Where its one replica last ran with a writable host directory. Set by the store, from feature level 3.
    #[serde(default)]
    pub host_node: Option<crate::NodeId>,
    /// That node's disk, by which its host is recognised when it joins again. Set by the store, from feature level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_disk: Option<crate::DiskId>,
    /// With `keep_data`: the `VOLUME` paths that its images have declared. Set by the store.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub image_volumes: Vec<String>,
    /// With `keep_data`: the hostnames that its slots had before they were kept. Set by the store, from feature level 4.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub hostnames: BTreeMap<String, String>,
    /// Feature level 4.
    #[serde(default, skip_serializing_if = "super::OneShotRecord::is_empty")]
    pub one_shot: super::OneShotRecord,
    /// The sidecars that stay in its pods although it was scaled beyond their replicas. Set by the store, from feature
    /// level 4.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scaled_sidecars: Vec<ServiceId>,
    /// Where deploys found its host paths, oldest first. A rollback needs the earlier ones. Feature level 4.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub path_nodes: Vec<super::PathNodes>,
    /// Since when a user wants it to have no tasks. Its spec, addresses and data stay. Feature level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped: Option<WallTime>,
    /// A one-off job whose task must not start yet, because its client has not attached.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_client: bool,
    /// The revision at which an update changed nothing. Until the next, the API shows `spec` as the previous one too, as
    /// Docker does. Feature level 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repeated_revision: Option<u64>,
    /// The spec versions that had failed when they were replaced, newest first. Feature level 5.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_versions: Vec<u64>,
    /// Removal was asked for: tasks are stopped, then the service goes.
    pub removing: bool,
}

/// `Autoscale::window` and `Autoscale::scale_down_delay` of a service that does not say.
pub const AUTOSCALE_WINDOW_DEFAULT: Duration = Duration::from_secs(60);
pub const AUTOSCALE_DELAY_DEFAULT: Duration = Duration::from_secs(300);
/// Shortest window: three readings, of which one may be lost.
pub const AUTOSCALE_WINDOW_MIN: Duration = Duration::from_secs(15);
/// Shortest idle time: two readings.
pub const AUTOSCALE_IDLE_MIN: Duration = Duration::from_secs(10);
/// Longest idle time.
pub const AUTOSCALE_IDLE_MAX: Duration = Duration::from_secs(24 * 3600);
/// Longest window and delay: beyond it, the load of an hour is met in the next.
pub const AUTOSCALE_TIME_MAX: Duration = Duration::from_secs(3600);
/// Most replicas of an autoscaled service: a mistaken target shall not fill a cluster.
pub const AUTOSCALE_REPLICAS_MAX: u64 = 10_000;

impl Autoscale {
    /// The time without requests after which a service with a `min` of 0 is scaled to zero.
    pub fn idle_time(&self) -> Duration {
        if self.idle.is_zero() { self.scale_down_delay.max(AUTOSCALE_IDLE_MIN) } else { self.idle }
    }

    /// Brought within the limits.
    pub fn clamp(&self, replicas: u64) -> u64 {
        replicas.max(self.min).min(self.max)
    }
}

impl ServiceSpec {
    /// One that says what runs and how often, and nothing else.
    pub fn new(name: impl Into<String>, mode: ServiceMode, container: ContainerSpec) -> Self {
        Self {
            name: name.into(),
            labels: Labels::new(),
            task: TaskSpec { container, ..TaskSpec::default() },
            mode,
            update: None,
            rollback: None,
            endpoint: EndpointSpec::default(),
            depends_on: Vec::new(),
            autoscale: None,
            schedule: None,
            backups: Vec::new(),
            no_backup: Vec::new(),
            min_available: None,
            deadline: None,
            compose: None,
        }
    }

    /// The settings of a rollback. Without its own, it has the order of an update.
    pub fn rollback_config(&self) -> UpdateConfig {
        let order = self.update.as_ref().map(|update| update.order).unwrap_or_default();
        self.rollback.clone().unwrap_or(UpdateConfig { order, ..UpdateConfig::default() })
    }

    /// See [`super::Task::wake_port`].
    pub fn wake_port(&self) -> Option<u16> {
        self.autoscale.as_ref().filter(|autoscale| autoscale.min == 0)?;
        self.endpoint.routes.first().map(|route| route.port)
    }
}

impl TaskSpec {
    /// Its task has an address of its choice, so there can't be two of them at a time.
    pub fn has_own_address(&self) -> bool {
        self.networks.iter().any(|network| network.asked().next().is_some())
    }
}

impl Service {
    /// Whether a task that leaves its node may overlap with its replacement. Global tasks belong to their node, jobs would
    /// do their work twice, at-most-one forbids it, and tasks in another's network follow that task. While the service is
    /// paused, the replacement would never come up.
    pub fn moves_start_first(&self) -> bool {
        let order = self.spec.update.as_ref().map(|update| update.order).unwrap_or_default();
        matches!(self.spec.mode, ServiceMode::Replicated { .. })
            && self.paused.is_none()
            && order == UpdateOrder::StartFirst
            && self.spec.task.at_most_one.is_none()
            && self.spec.task.network_of.is_empty()
    }

    /// One that was just made: nothing is decided about it yet.
    pub fn new(id: ServiceId, spec: impl Into<Arc<ServiceSpec>>) -> Self {
        Self {
            id,
            meta: Meta::default(),
            spec: spec.into(),
            previous_spec: None,
            spec_version: 1,
            previous_spec_version: 0,
            spec_written: Stamp::default(),
            endpoint: Endpoint::default(),
            update_status: None,
            job: None,
            runs: Runs::default(),
            history: Vec::new(),
            revision: 1,
            scaled: None,
            held: Vec::new(),
            token_images: Vec::new(),
            paused: None,
            host_node: None,
            host_disk: None,
            image_volumes: Vec::new(),
            hostnames: BTreeMap::new(),
            scaled_sidecars: Vec::new(),
            path_nodes: Vec::new(),
            one_shot: super::OneShotRecord::default(),
            stopped: None,
            awaits_client: false,
            removing: false,
            repeated_revision: None,
            failed_versions: Vec::new(),
        }
    }

    /// The spec of a new task: the service's, with the volumes that are kept for its image.
    pub fn task_spec(&self) -> TaskSpec {
        let mut spec = self.spec.task.clone();
        spec.container.keep_image_volumes(&self.spec.name, &self.image_volumes);
        spec
    }

    /// How many slots a replicated service is to have; `None` in the other modes. What the autoscaler wants goes
    /// before the spec's replicas, which are where it starts from; 0 replicas stop an autoscaled service too,
    /// unless it [wakes](Self::wakes).
    pub fn wanted_replicas(&self) -> Option<u64> {
        let ServiceMode::Replicated { replicas } = self.spec.mode else { return None };
        let Some(autoscale) = self.spec.autoscale.as_ref().filter(|autoscale| replicas > 0 || autoscale.min == 0)
        else {
            return Some(replicas);
        };
        Some(autoscale.clamp(self.scaled.as_ref().map_or(replicas, |scaled| scaled.replicas)))
    }

    /// It scales to zero when idle, and a request to one of its routes starts a task.
    pub fn wakes(&self) -> bool {
        !self.removing && self.spec.wake_port().is_some()
    }

    /// It is paused or stopped, so nothing may scale it or judge its canaries.
    pub fn is_halted(&self) -> bool {
        self.paused.is_some() || self.stopped.is_some()
    }

    /// It has no task until a request arrives.
    pub fn is_asleep(&self) -> bool {
        self.wakes() && self.wanted_replicas() == Some(0)
    }

    /// What the autoscaler wants, as far as it outlives a change to `spec`: a user who sets other replicas starts it
    /// anew from those, and one who changes anything else does not lose what it came to under load.
    pub fn scaled_under(&self, spec: &ServiceSpec) -> Option<Scaled> {
        let autoscale =
            spec.autoscale.as_ref().filter(|_| self.spec.autoscale.is_some() && spec.mode == self.spec.mode);
        let scaled = self.scaled.clone()?;
        let (new, old) = (&spec.task, &self.spec.task);
        let node =
            scaled.node.filter(|_| new.container.image == old.container.image && new.force_update == old.force_update);
        autoscale.map(|autoscale| Scaled { replicas: autoscale.clamp(scaled.replicas), node, ..scaled })
    }
}
