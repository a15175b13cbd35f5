//! A service's identity in its Compose project. A task that has one runs with Compose's meaning. Feature level 4.

use super::{Health, Labels, Task, TaskOrigin, TaskState, TaskStatus, stack_of};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A task that runs longer than this may not have been meant to exit.
const SCRIPT_TIME: Duration = Duration::from_secs(600);
/// Higher exit codes stand for a signal.
const OWN_EXIT_CODES: std::ops::Range<i32> = 1..128;

/// Of a published range, the first ports are probed.
const AWAITED_PORTS_MAX: usize = 16;

/// Whether a service is meant to exit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceRole {
    /// The file does not tell a queue's worker from a script that fills a database.
    #[default]
    Undeclared,
    Server,
    OneShot,
}

impl ServiceRole {
    pub const NAMES: [(&'static str, Self); 3] =
        [("undeclared", Self::Undeclared), ("server", Self::Server), ("one-shot", Self::OneShot)];
}

/// What a path of the checkout becomes in the cluster: a value of `x-mounts`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum MountChoice {
    #[default]
    Files,
    Volume,
    Host,
}

impl MountChoice {
    pub const NAMES: [(&'static str, Self); 3] =
        [("files", Self::Files), ("volume", Self::Volume), ("host", Self::Host)];
}

/// A mount of a path in the checkout, as its first deploy found it. Later deploys keep it, whoever makes them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectMount {
    /// Such as `./data`.
    pub source: String,
    pub target: String,
    pub choice: MountChoice,
    /// Who owns it for a container that starts as root, and may drop privileges.
    pub uid: u32,
    pub gid: u32,
    /// Of the directory of a new volume; 0 is the default.
    pub mode: u32,
}

/// It is no part of the task template, so a change restarts nothing and reaches each slot with its next task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComposeService {
    /// Its key under `services`.
    pub name: String,
    /// Empty if the file has none.
    pub container_name: String,
    pub role: ServiceRole,
    pub mounts: Vec<ProjectMount>,
    /// The ports of `expose`, such as `80/tcp`. Proxies that watch the Docker socket choose among them.
    pub exposed: Vec<String>,
    /// The services of `volumes_from`, by their names in the cluster.
    pub volumes_from: Vec<String>,
    /// Its network aliases that lead to no other container, and so to itself.
    pub own_aliases: Vec<String>,
    /// Its file gives neither a role nor a restart condition, so it may be a script that must not be repeated. See
    /// [`Task::is_failed_script`]. Feature level 5.
    pub may_be_script: bool,
    /// Its file gives no `failure_action`, so it goes back with a release that fails. Feature level 5.
    #[serde(default)]
    pub rolls_back: bool,
    /// A new task is ready once one of its published ports is open. See [`Task::awaited_ports`]. Feature level 5.
    #[serde(default)]
    pub awaits_port: bool,
    /// It is a database whose tasks are probed and stopped by their [`Task::recipe`]. Feature level 5.
    #[serde(default)]
    pub follows_recipe: bool,
}

/// The host paths of one version of a service, and the nodes that had them when it was deployed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathNodes {
    pub paths: Vec<String>,
    /// Empty if all nodes had the paths, or none.
    pub nodes: Vec<crate::NodeId>,
}

impl ComposeService {
    /// Entries of each list of names or ports.
    pub const LIST_MAX: usize = 100;

    pub fn needs_level_5(&self) -> bool {
        self.may_be_script || self.rolls_back || self.awaits_port || self.follows_recipe
    }
}

impl super::ServiceSpec {
    /// Whether its tasks stay stopped once they have exited with 0.
    pub fn can_complete(&self) -> bool {
        self.mode.is_job() || self.task.restart.condition != super::RestartCondition::Any
    }

    /// Whether it is a one-shot that runs with each of its versions, and not on a schedule.
    pub fn runs_with_release(&self) -> bool {
        self.role() == Some(ServiceRole::OneShot) && self.schedule.is_none()
    }

    /// Whether the task has exited with 0, and that is what it was meant to do.
    pub fn has_succeeded(&self, task: &Task) -> bool {
        task.status.state == TaskState::Complete && self.can_complete() && self.role() != Some(ServiceRole::Server)
    }

    /// Removes what a cluster at this feature level cannot store, and what a project can do without. Projects must
    /// stay deployable while hosts are upgraded one at a time.
    pub fn limit_compose_to(&mut self, feature_level: u32) {
        if let Some(compose) = self.compose.as_mut().filter(|compose| compose.needs_level_5() && feature_level < 5) {
            let compose = std::sync::Arc::make_mut(compose);
            compose.may_be_script = false;
            compose.rolls_back = false;
            compose.awaits_port = false;
            compose.follows_recipe = false;
        }
    }

    /// See [`Task::awaited_ports`].
    pub fn awaited_ports(&self) -> Vec<u16> {
        let is_wanted = self.compose.as_ref().is_some_and(|compose| compose.awaits_port) && !self.runs_with_release();
        let ports = self.endpoint.ports.iter().filter(|port| is_wanted && port.protocol == super::Protocol::Tcp);
        let mut ports: Vec<u16> = ports.map(|port| port.target_port).collect();
        ports.dedup();
        ports.truncate(AWAITED_PORTS_MAX);
        ports
    }

    /// `None` unless `swarm deploy` has deployed it. What is always restarted is a server, whatever was recorded.
    pub fn role(&self) -> Option<ServiceRole> {
        self.compose.as_ref().map(|compose| if self.can_complete() { compose.role } else { ServiceRole::Server })
    }
}

/// Entries of [`OneShotRecord::unfinished`].
const UNFINISHED_MAX: usize = 100;

/// What a rollback must know of a one-shot's versions, by [`super::Service::spec_version`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OneShotRecord {
    /// The version that a rollback has gone back to. Its tasks complete without running.
    pub skipped: Option<u64>,
    /// The versions that were replaced before they had completed, newest first.
    pub unfinished: Vec<u64>,
}

impl OneShotRecord {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The record once `version` is no longer the present one.
    pub fn after(&self, version: u64, has_completed: bool) -> Self {
        let others = self.unfinished.iter().copied().filter(|other| *other != version);
        let all = (!has_completed).then_some(version).into_iter().chain(others);
        Self { skipped: None, unfinished: all.take(UNFINISHED_MAX).collect() }
    }
}

/// Further names by which the API finds a task's container. Earlier containers of its slot have them too.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerAliases {
    pub compose_name: Option<String>,
    /// Programs take the default hostname for their container's ID.
    pub hostname: Option<String>,
}

impl ContainerAliases {
    pub fn contains(&self, name: &str) -> bool {
        self.compose_name.iter().chain(&self.hostname).any(|alias| alias == name.trim_start_matches('/'))
    }
}

impl super::Service {
    /// Whether going back to `spec`, which was `version`, would repeat work that is done. An old migration rejects a
    /// newer schema, or even reverts it.
    pub fn has_run_before(&self, spec: &super::ServiceSpec, version: Option<u64>) -> bool {
        // A spec from before feature level 4 has no role.
        let mut known = self.history.iter().map(|record| &record.spec).chain([&self.spec]);
        let is_unrecorded = spec.compose.is_none() && spec.can_complete() && spec.schedule.is_none();
        (spec.runs_with_release() || is_unrecorded && known.any(|it| it.runs_with_release()))
            && version.is_none_or(|it| !self.one_shot.unfinished.contains(&it))
    }
}

impl TaskStatus {
    /// The health check has used up its retries without ever passing, and the container was left running. Its health
    /// stays `Starting`, because `Unhealthy` means that it is being stopped.
    pub fn is_overdue(&self) -> bool {
        self.state == TaskState::Running && self.container.as_ref().is_some_and(|it| it.health == Health::Starting)
    }
}

impl Task {
    /// It runs, and only a health check that it has not passed yet or a port that it has not opened keeps it from being up.
    /// Requests that wake a service are held, so they may as well wait for the verdict.
    pub fn can_serve_unchecked(&self) -> bool {
        let Some(container) = self.status.container.as_ref().filter(|_| self.compose.is_some()) else { return false };
        let is_starting = self.status.state == TaskState::Starting && container.pid != 0 && self.wake_port.is_none();
        // Others may need one of its unpublished ports before it can open a published one.
        let is_unready = container.ready == Some(false) && !self.is_probed_by_ports() && !self.is_probed_by_recipe();
        let is_unchecked = container.health == Health::Starting && is_starting;
        !is_unready
            && (is_unchecked || self.status.state == TaskState::Running && container.health != Health::Unhealthy)
    }

    /// For how long it had been up when it ended.
    pub fn lifetime(&self) -> Option<Duration> {
        Some(self.ended?.since(self.up_since?))
    }

    /// For how long it had been up when it ended, if it behaved like a server: it was healthy, or ran for long.
    pub fn time_as_server(&self) -> Option<Duration> {
        let was_healthy = self.status.container.as_ref()?.health == Health::Healthy;
        let time = self.lifetime()?;
        (was_healthy || time >= SCRIPT_TIME).then_some(time)
    }

    /// Whether it looks like a script whose first run has failed. Another run would repeat what that one has done, such
    /// as half of an import.
    pub fn is_failed_script(&self) -> bool {
        let is_first = matches!(self.origin, TaskOrigin::Scale | TaskOrigin::Update) && self.restarts.total == 0;
        let has_given_up = self.status.container.as_ref().is_some_and(|container| {
            container.health != Health::Unhealthy
                && container.exit_code.is_some_and(|code| OWN_EXIT_CODES.contains(&code))
        });
        self.compose.as_ref().is_some_and(|compose| compose.may_be_script)
            && self.status.state == TaskState::Failed
            && is_first
            && has_given_up
            && self.time_as_server().is_none()
    }

    /// Whether it looks like a server that has quit with 0, although its file does not say what it is. A script that
    /// ends within the `watch` of its deploy does not.
    pub fn has_quit_serving(&self, watch: Duration) -> bool {
        let lifetime = self.lifetime();
        self.status.state == TaskState::Complete
            && self.compose.as_ref().is_some_and(|compose| compose.may_be_script)
            && lifetime.is_some_and(|lifetime| lifetime > watch)
    }

    /// Whether its readiness probe is the one of [`Task::awaited_ports`].
    pub fn is_probed_by_ports(&self) -> bool {
        !self.awaited_ports.is_empty() && self.spec.container.readiness.is_none() && self.wake_port.is_none()
    }

    pub fn is_one_shot(&self) -> bool {
        self.compose.as_ref().is_some_and(|compose| compose.role == ServiceRole::OneShot)
    }

    /// `PROJECT-SERVICE-SLOT`, which Compose calls a container that has no `container_name`.
    pub fn numbered_name(&self) -> Option<String> {
        let compose = self.compose.as_ref().filter(|it| it.container_name.is_empty() && self.slot > 0)?;
        Some(format!("{}-{}-{}", stack_of(&self.service_labels)?, compose.name, self.slot))
    }

    /// What Compose would call its container.
    pub fn compose_name(&self) -> Option<String> {
        self.numbered_name().or_else(|| Some(self.compose.as_ref()?.container_name.clone()).filter(|it| !it.is_empty()))
    }

    pub fn container_aliases(&self) -> ContainerAliases {
        ContainerAliases {
            compose_name: self.compose_name(),
            hostname: Some(self.slot_hostname.clone()).filter(|it| !it.is_empty()),
        }
    }

    /// The names that resolve to the task itself inside it. Network aliases are not among them, because several
    /// services may share one.
    pub fn own_names(&self) -> Vec<String> {
        let names = self.compose.iter().flat_map(|it| [&it.name].into_iter().chain(&it.own_aliases));
        names.filter(|it| !it.is_empty()).cloned().chain(self.compose_name()).collect()
    }

    /// Without `config-hash`, by which Compose would take the container for its own and replace it.
    pub fn compose_labels(&self) -> Labels {
        let Some((compose, project)) = self.compose.as_ref().zip(stack_of(&self.service_labels)) else {
            return Labels::new();
        };
        let number = self.slot.max(1).to_string();
        [("project", project), ("service", &compose.name), ("container-number", &number), ("oneoff", "False")]
            .map(|(key, value)| (format!("com.docker.compose.{key}"), value.to_owned()))
            .into()
    }
}
