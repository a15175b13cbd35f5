//! The agent's side of a task's life: from what is assigned and what is observed to commands and
//! statuses. Owned by the node's agent; it must never do I/O itself and never act on a task that another
//! owner (a newer assignment) has taken away.
//!
//! Order of a task: accepted, preparing, ready, starting, running, and one of the ends. A task is prepared
//! at once, started when its desired state is `Running`, and stopped when that goes beyond. Before a
//! running container is signalled its task is taken out of load balancing (`drain.rs`).

mod autonomy;
mod drain;
mod lease;
mod pause;
pub mod probe;
mod pull;
mod verdict;
mod volumes;

pub use drain::CONFIRM_TIMEOUT;

use crate::model::{ContainerStatus, Health, PauseState, PortConfig, PullResult, Task, TaskState, TaskStatus};
use crate::{Cause, Mono, Reason, TaskId, WallTime};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Of a container whose real one is unknown.
const LOST_EXIT_CODE: i32 = 255;

/// What can happen.
#[derive(Clone, Debug)]
pub enum Input {
    /// What the managers want here. With `complete`, tasks not named are not wanted any more.
    Assigned { complete: bool, tasks: Vec<Arc<Task>>, removed: Vec<TaskId> },
    /// What was seen of a task's container.
    Observed { task: TaskId, what: Observation },
    /// The heartbeat sent at this time was answered by a leader that a quorum follows.
    Leased { sent: Mono },
    /// The leader's answer to [`Worker::draining`]. `confirmed`: every node has stopped sending to these tasks.
    Removed { tasks: Vec<TaskId>, confirmed: bool },
    /// The leader still waits for connected nodes to stop sending to these tasks.
    Removing(Vec<TaskId>),
    /// Whether the node has a session with the leader.
    Connected(bool),
    /// Time has passed.
    Tick,
}

/// What the engine saw.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Observation {
    /// Still preparing; words for people.
    Progress(String),
    /// See [`TaskStatus::conflicts`]. It comes before `Prepared`.
    Conflicts(Vec<String>),
    /// See [`TaskStatus::image_volumes`]. It comes before `Prepared`.
    ImageVolumes(Vec<String>),
    /// See [`TaskStatus::addresses`]. It comes before `Prepared`.
    Addresses(Vec<crate::model::TaskAttachment>),
    /// Image, volumes, network and container are there. `health_checked`: it is running only when healthy.
    Prepared { container_id: String, health_checked: bool },
    /// It can't be made ready: the task is rejected.
    NotPrepared(Reason),
    /// Its first process runs.
    Started { pid: u32, host_ports: Vec<PortConfig> },
    /// It can't be started: the task has failed. The exit code is that of a shell where its command is the reason:
    /// 127 for one that was not found, 126 for one that cannot be run.
    NotStarted { reason: String, exit_code: Option<i32> },
    /// Its `post_start` commands have ended; in words how one failed.
    Hooked { failed: Option<String> },
    /// A verdict of the health check, with the last output when it is bad.
    Health(Health, String),
    /// A verdict of a named endpoint's probe.
    Endpoint { name: String, passes: bool },
    /// A verdict of the readiness probe; while it is not ready, in words why.
    Readiness { ready: bool, words: String },
    /// The liveness probe failed often enough: in words how.
    NotAlive(String),
    /// The container's first process ended.
    Exited { code: i32, oom_killed: bool, error: String },
    /// After a restart of the daemon, a task that was running has no container, as after a reboot.
    Lost,
    /// Nothing of the task is left on this node.
    Cleaned,
    /// A container of this task was found running after a restart of the daemon.
    FoundRunning { container_id: String, pid: u32, health_checked: bool },
    /// After a restart of the daemon, an ended task has no container that runs or has exited.
    FoundUnstarted,
    /// The answer to [`Command::Pull`].
    Pulled(PullResult),
    /// The answer to [`Command::Freeze`].
    Frozen { frozen: bool, error: Option<String> },
}

impl Observation {
    /// Whether its task has no container. A service that is removed while thousands of its tasks wait yields only these.
    pub fn can_be_batched(&self) -> bool {
        matches!(self, Self::Progress(_) | Self::NotPrepared(_) | Self::Cleaned)
    }
}

/// What the engine shall do. Each command is answered by an observation.
#[derive(Clone, Debug)]
pub enum Command {
    /// Pull, mount, attach, create: answered by `Prepared` or `NotPrepared`.
    Prepare(Arc<Task>),
    /// The preparation under way is not wanted any more: it may end at once, and answers as it would have.
    GiveUp(TaskId),
    /// Answered by `Started` or `NotStarted`; later by `Exited`. A task that needs a lease has one then: see
    /// [`Worker::lease_of`], which the engine must know before it starts anything.
    Start(TaskId),
    /// It may run until then; after that the engine stops it whatever becomes of this process. Not answered.
    Renew { task: TaskId, until: Mono },
    /// Signal, then kill after the grace period: answered by `Exited`.
    Stop { task: TaskId, grace: Duration },
    /// Remove whatever the task has on this node: answered by `Cleaned`.
    Clean(TaskId),
    /// Pull the image of `task`, a copy of a running task with the image of its replacement, beside whatever else is
    /// done for that task: answered by `Pulled`.
    Pull { task: Arc<Task>, request: u64 },
    /// End the container's probes, and freeze or thaw it: answered by `Frozen`. Probes start again once
    /// [`Worker::may_probe`].
    Freeze { task: TaskId, frozen: bool },
}

/// I/O to do.
#[derive(Debug, Default)]
pub struct Effects {
    pub commands: Vec<Command>,
    /// Statuses to report, in order.
    pub statuses: Vec<(TaskId, TaskStatus)>,
    /// When `Tick` is due next, if at all.
    pub wake_at: Option<Mono>,
}

/// Where a container is, as far as this agent knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Preparing,
    Prepared,
    Starting,
    Running,
    /// Signalled after this time.
    Draining {
        until: Mono,
        /// Since when the leader's confirmation is awaited, if it is.
        awaited_since: Option<Mono>,
    },
    Stopping,
    Ended,
    Cleaning,
}

#[derive(Debug)]
struct Managed {
    task: Arc<Task>,
    phase: Phase,
    status: TaskStatus,
    health_checked: bool,
    /// Its `post_start` commands have ended well, or it has none.
    hooked: bool,
    /// Why it is stopped though it is wanted: how its health check or liveness probe failed.
    condemned: Option<String>,
    /// Why it takes no traffic, once its readiness probe has said so.
    unready: Option<String>,
    /// Not assigned any more: nothing is reported, and it goes when it is clean.
    dropped: bool,
    /// Until when it may run, of a task that is to run once at most; `None` before the first word of a leader.
    lease: Option<Mono>,
    /// Its lease has passed once: it is over.
    lapsed: bool,
    /// The newest pull request that this process has started.
    pull_request: Option<u64>,
    freezing: pause::Freezing,
    /// When the node restarts it, if there is still no leader then.
    restart_at: Option<Mono>,
    /// Its exit, while its sidecars stop.
    held_exit: Option<Observation>,
}

impl Managed {
    fn new(task: Arc<Task>, status: TaskStatus) -> Self {
        Self {
            phase: Phase::Ended,
            health_checked: false,
            // One that an earlier daemon saw running had them. In doubt they run again: at least once, as their users
            // know it from elsewhere.
            hooked: task.spec.container.post_start.is_empty()
                || status.state >= TaskState::Running
                || status.state == TaskState::Starting && status.pause != PauseState::Unpaused,
            task,
            status,
            condemned: None,
            unready: None,
            dropped: false,
            lease: None,
            lapsed: false,
            pull_request: None,
            freezing: pause::Freezing::Idle,
            restart_at: None,
            held_exit: None,
        }
    }
}

/// The tasks of one node.
#[derive(Debug, Default)]
pub struct Worker {
    tasks: BTreeMap<TaskId, Managed>,
    /// Since when it is known to have no session.
    alone_since: Option<Mono>,
}

impl Worker {
    /// A worker that knows nothing yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// Statuses of all assigned tasks, to report when a session begins.
    pub fn statuses(&self) -> Vec<(TaskId, TaskStatus)> {
        let known = self.tasks.iter().filter(|(_, managed)| !managed.dropped);
        known.map(|(id, managed)| (*id, managed.status.clone())).collect()
    }

    pub fn is_assigned(&self, id: TaskId) -> bool {
        self.tasks.get(&id).is_some_and(|managed| !managed.dropped)
    }

    /// Every task with anything on this node, those being removed included.
    pub fn known(&self) -> impl Iterator<Item = TaskId> {
        self.tasks.keys().copied()
    }

    /// Whether the task runs and its `post_start` commands are still to end.
    pub fn waits_for_hooks(&self, id: TaskId) -> bool {
        self.tasks.get(&id).is_some_and(|managed| managed.phase == Phase::Running && !managed.hooked)
    }

    /// Takes one input at `now`; `wall` stamps the statuses.
    pub fn input(&mut self, now: Mono, wall: WallTime, input: Input, out: &mut Effects) {
        match input {
            Input::Assigned { complete, tasks, removed } => self.assigned(now, wall, complete, tasks, &removed, out),
            Input::Observed { task, what } => self.observed(now, wall, task, what, out),
            Input::Leased { sent } => self.leased(now, wall, sent, out),
            Input::Removed { tasks, confirmed } => self.removed(now, &tasks, confirmed),
            Input::Removing(tasks) => self.removing(now, &tasks),
            Input::Connected(is_connected) => {
                self.alone_since = self.alone_since.or(Some(now)).filter(|_| !is_connected)
            }
            Input::Tick => {}
        }
        self.release_exits(now, wall, out);
        self.lapse(now, wall, out);
        self.start_with_mounts(now, wall, out);
        self.follow_pauses(now, out);
        self.drained(now, out);
        self.restart_alone(now, wall, out);
    }

    /// Takes several observations, and then looks at all tasks once, where [`Self::input`] does that after each.
    pub fn observe_all(
        &mut self,
        now: Mono,
        wall: WallTime,
        observations: Vec<(TaskId, Observation)>,
        out: &mut Effects,
    ) {
        observations.into_iter().for_each(|(task, what)| self.observed(now, wall, task, what, out));
        self.input(now, wall, Input::Tick, out);
    }

    fn assigned(
        &mut self,
        now: Mono,
        wall: WallTime,
        complete: bool,
        tasks: Vec<Arc<Task>>,
        removed: &[TaskId],
        out: &mut Effects,
    ) {
        if complete {
            let wanted: std::collections::BTreeSet<TaskId> = tasks.iter().map(|task| task.id).collect();
            let gone: Vec<TaskId> = self.tasks.keys().filter(|id| !wanted.contains(id)).copied().collect();
            gone.into_iter().for_each(|id| self.drop_task(now, id, out));
        }
        removed.iter().for_each(|id| self.drop_task(now, *id, out));
        for task in tasks {
            self.assign(now, wall, task, out);
        }
    }

    fn assign(&mut self, now: Mono, wall: WallTime, task: Arc<Task>, out: &mut Effects) {
        let id = task.id;
        if let Some(managed) = self.tasks.get_mut(&id) {
            // Nothing is reported of a dropped task, and after a recovery the store may not know that it has ended.
            if std::mem::take(&mut managed.dropped) && managed.status.state.is_terminal() {
                out.statuses.push((id, managed.status.clone()));
            }
            // The node has restarted it, not knowing that the leader had recorded its end.
            let is_over = task.spec.autonomous && task.status.state.is_terminal() && task.desired <= TaskState::Running;
            managed.task =
                if is_over { Arc::new(Task { desired: TaskState::Shutdown, ..Task::clone(&task) }) } else { task };
            self.advance(now, wall, id, out);
            self.begin_pull(id, out);
            return;
        }
        if task.status.state.is_terminal() {
            return;
        }
        // Preparing it would mount the volume while the task before it may still be writing on another node.
        if task.desired < TaskState::Running && task.spec.container.uses_volume_plugin() {
            return;
        }
        let status = TaskStatus { err: String::new(), cause: Cause::Other, ..task.status.clone() };
        self.tasks.insert(id, Managed::new(task.clone(), status));
        if has_run(&task.status) || volumes::may_have_written_unchecked(&task) {
            // A task runs once: what ran here and is not known any more is not run again.
            let reason = Cause::ContainerLost.with("the node lost the task's container");
            self.report(wall, id, TaskState::Failed, "started", reason, out);
            out.commands.push(Command::Clean(id));
            return;
        }
        if task.desired > TaskState::Running {
            self.report(wall, id, TaskState::Shutdown, "shut down before it was started", String::new(), out);
            out.commands.push(Command::Clean(id));
            return;
        }
        self.report(wall, id, TaskState::Accepted, "accepted", String::new(), out);
        self.set_phase(id, Phase::Preparing);
        self.report(wall, id, TaskState::Preparing, "preparing", String::new(), out);
        out.commands.push(Command::Prepare(task));
    }

    /// A task that this node had before the daemon was restarted, as last recorded, with what was found of its
    /// container: running (`FoundRunning`), ended meanwhile (`Exited`), or, for a task that had ended,
    /// `FoundUnstarted` or nothing.
    pub fn adopt(&mut self, now: Mono, wall: WallTime, task: Arc<Task>, found: Option<Observation>, out: &mut Effects) {
        let id = task.id;
        let status = task.status.clone();
        let mut managed = Managed::new(task, status);
        managed.condemned = verdict::condemned_before(&managed.status);
        self.tasks.insert(id, managed);
        if let Some(found) = found {
            self.observed(now, wall, id, found, out);
        }
        self.follow_pauses(now, out);
        self.drained(now, out);
    }

    fn drop_task(&mut self, now: Mono, id: TaskId, out: &mut Effects) {
        let Some(managed) = self.tasks.get_mut(&id) else { return };
        managed.dropped = true;
        match managed.phase {
            Phase::Ended => {
                managed.phase = Phase::Cleaning;
                out.commands.push(Command::Clean(id));
            }
            Phase::Running => managed.begin_drain(now),
            Phase::Prepared => {
                managed.phase = Phase::Cleaning;
                out.commands.push(Command::Clean(id));
            }
            // The answer to the command under way decides what is left to do.
            Phase::Preparing => out.commands.push(Command::GiveUp(id)),
            Phase::Starting | Phase::Draining { .. } | Phase::Stopping | Phase::Cleaning => {}
        }
    }

    fn observed(&mut self, now: Mono, wall: WallTime, id: TaskId, what: Observation, out: &mut Effects) {
        let is_held = matches!(what, Observation::Exited { .. }) && self.has_stopping_sidecar(id);
        let Some(managed) = self.tasks.get_mut(&id) else { return };
        match what {
            _ if is_held => (managed.phase, managed.held_exit) = (Phase::Stopping, Some(what)),
            Observation::Progress(words) => {
                if managed.phase == Phase::Preparing {
                    self.report(wall, id, TaskState::Preparing, &words, String::new(), out);
                }
            }
            Observation::Conflicts(paths) => managed.status.conflicts = paths,
            Observation::Addresses(addresses) => managed.status.addresses = addresses,
            Observation::ImageVolumes(paths) => managed.status.image_volumes = paths,
            Observation::Prepared { container_id, health_checked } => {
                managed.phase = Phase::Prepared;
                managed.health_checked = health_checked;
                let health = if health_checked { Health::Starting } else { Health::None };
                let ready = managed.task.readiness().is_some().then_some(false);
                managed.status.container =
                    Some(ContainerStatus { container_id, health, ready, ..ContainerStatus::default() });
                self.report(wall, id, TaskState::Ready, "ready", String::new(), out);
                if self.tasks.get(&id).is_some_and(|managed| managed.lapsed && !managed.dropped) {
                    self.end_lapsed(wall, id, out);
                }
                self.advance(now, wall, id, out);
            }
            Observation::NotPrepared(reason) => {
                self.end(wall, id, TaskState::Rejected, "preparing failed", reason, out)
            }
            Observation::Started { pid, host_ports } => {
                managed.status.host_ports = host_ports;
                self.started(now, wall, id, pid, out);
            }
            Observation::FoundRunning { container_id, pid, health_checked } => {
                managed.health_checked = health_checked;
                let container = managed.status.container.get_or_insert_default();
                container.container_id = container_id;
                self.started(now, wall, id, pid, out);
            }
            // The end of a prepared task is recorded before its container is removed, and the daemon may have died in
            // between. That container would keep its volumes from being moved or restored.
            Observation::FoundUnstarted => {
                if managed.status.container.as_ref().is_some_and(|container| container.exit_code.is_none()) {
                    managed.phase = Phase::Cleaning;
                    out.commands.push(Command::Clean(id));
                }
            }
            Observation::NotStarted { reason, exit_code } => {
                managed.status.container.get_or_insert_default().exit_code = exit_code;
                let cause = if matches!(exit_code, Some(126 | 127)) { Cause::CannotExec } else { Cause::Other };
                self.end(wall, id, TaskState::Failed, "starting failed", cause.with(reason), out);
            }
            Observation::Pulled(result) => self.pulled(wall, id, result, out),
            Observation::Hooked { failed } => self.hooked(now, wall, id, failed, out),
            Observation::Frozen { frozen, error } => self.frozen(now, id, frozen, error, out),
            // From a probe that ran into the freeze.
            Observation::Health(..) | Observation::Readiness { .. } | Observation::NotAlive(_)
                if managed.status.pause != PauseState::Unpaused => {}
            Observation::Health(health, words) => self.health(now, wall, id, health, &words, out),
            Observation::Endpoint { name, passes } => self.endpoint(wall, id, name, passes, out),
            Observation::Readiness { ready, words } => self.readiness(wall, id, ready, &words, out),
            Observation::NotAlive(words) => self.condemn(now, wall, id, format!("liveness probe failed: {words}"), out),
            Observation::Exited { code, oom_killed, error } => {
                self.exited(wall, id, code, oom_killed, error.into(), out)
            }
            Observation::Lost => {
                let reason = Cause::ContainerLost.with("the container was lost while the daemon was not running");
                self.exited(wall, id, LOST_EXIT_CODE, false, reason, out);
            }
            Observation::Cleaned => {
                if managed.dropped {
                    self.tasks.remove(&id);
                } else {
                    managed.phase = Phase::Ended;
                    if !managed.status.state.is_terminal() {
                        // Taken away while it was made ready, and wanted again since: a task runs once.
                        let reason = "the task was unassigned from the node before it was started".to_owned();
                        self.report(wall, id, TaskState::Failed, "preparing", reason, out);
                    }
                }
            }
        }
    }

    fn exited(&mut self, wall: WallTime, id: TaskId, code: i32, oom: bool, error: Reason, out: &mut Effects) {
        let Some(managed) = self.tasks.get_mut(&id) else { return };
        let container = managed.status.container.get_or_insert_default();
        container.exit_code = Some(code);
        container.oom_killed = oom;
        container.pid = 0;
        let told = managed.dropped || managed.task.desired > TaskState::Running;
        let condemned = managed.condemned.take();
        let (state, words, reason) = if told {
            (TaskState::Shutdown, "shutdown", Reason::default())
        } else if managed.lapsed {
            (TaskState::Failed, "started", managed.lapse_reason())
        } else if let Some(reason) = condemned {
            (TaskState::Failed, "started", Cause::Unhealthy.with(reason))
        } else if !error.text.is_empty() {
            (TaskState::Failed, "started", error)
        } else if code == 0 {
            (TaskState::Complete, "finished", Reason::default())
        } else if oom {
            let reason = format!("task: out of memory: the container was killed at its limit (exit {code})");
            (TaskState::Failed, "started", Cause::OutOfMemory.with(reason))
        } else {
            (TaskState::Failed, "started", Cause::Exited.with(format!("task: non-zero exit ({code})")))
        };
        self.end(wall, id, state, words, reason, out);
    }

    /// The task has ended: what it held on the node is given back. Logs stay until it is removed.
    fn end(&mut self, wall: WallTime, id: TaskId, state: TaskState, words: &str, reason: Reason, out: &mut Effects) {
        let Some(managed) = self.tasks.get_mut(&id) else { return };
        managed.phase = if managed.dropped { Phase::Cleaning } else { Phase::Ended };
        let told = managed.task.desired > TaskState::Running;
        let (state, words, reason) = match state {
            TaskState::Rejected | TaskState::Failed if told => {
                (TaskState::Shutdown, "shut down before it was started", Reason::default())
            }
            state => (state, words, reason),
        };
        if managed.dropped {
            out.commands.push(Command::Clean(id));
        }
        self.report(wall, id, state, words, reason, out);
    }

    /// What the desired state asks for next.
    fn advance(&mut self, now: Mono, wall: WallTime, id: TaskId, out: &mut Effects) {
        let Some(managed) = self.tasks.get_mut(&id) else { return };
        let stop = managed.dropped || managed.task.desired > TaskState::Running;
        match managed.phase {
            Phase::Prepared if stop => {
                self.report(wall, id, TaskState::Shutdown, "shut down before it was started", String::new(), out);
                self.set_phase(id, Phase::Cleaning);
                out.commands.push(Command::Clean(id));
            }
            Phase::Prepared if managed.task.desired == TaskState::Running && managed.may_start(now) => {
                if managed.task.spec.container.mounts.is_empty() {
                    self.start(wall, id, out);
                }
            }
            Phase::Preparing if stop => out.commands.push(Command::GiveUp(id)),
            Phase::Starting if stop && !managed.task.spec.container.pre_start.is_empty() => {
                out.commands.push(Command::GiveUp(id));
            }
            Phase::Running if stop => managed.begin_drain(now),
            Phase::Prepared
            | Phase::Running
            | Phase::Preparing
            | Phase::Starting
            | Phase::Draining { .. }
            | Phase::Stopping
            | Phase::Ended
            | Phase::Cleaning => {}
        }
    }

    fn start(&mut self, wall: WallTime, id: TaskId, out: &mut Effects) {
        self.set_phase(id, Phase::Starting);
        self.report(wall, id, TaskState::Starting, "starting", String::new(), out);
        out.commands.push(Command::Start(id));
    }

    fn set_phase(&mut self, id: TaskId, phase: Phase) {
        if let Some(managed) = self.tasks.get_mut(&id) {
            managed.phase = phase;
        }
    }

    /// Records and reports a status, unless the task is not ours any more. States only rise.
    fn report(
        &mut self,
        wall: WallTime,
        id: TaskId,
        state: TaskState,
        words: &str,
        reason: impl Into<Reason>,
        out: &mut Effects,
    ) {
        let Some(managed) = self.tasks.get_mut(&id) else { return };
        let status = &mut managed.status;
        if state < status.state {
            return;
        }
        if state > status.state {
            status.timestamp = wall;
        }
        status.state = state;
        // A task that was held back is released by its start.
        if state.is_terminal() || managed.phase == Phase::Starting {
            status.pause = PauseState::Unpaused;
        }
        status.message = words.to_owned();
        status.set_reason(reason.into());
        status.bound();
        if !managed.dropped {
            out.statuses.push((id, managed.status.clone()));
        }
    }
}

/// Whether the container's first process has been started. A record of that counts after a restart, too.
pub fn has_run(status: &TaskStatus) -> bool {
    status.state >= TaskState::Running || status.container.as_ref().is_some_and(|container| container.pid != 0)
}

#[cfg(test)]
mod pause_tests;
#[cfg(test)]
mod tests;
