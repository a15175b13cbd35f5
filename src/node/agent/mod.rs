//! The agent: brings about on this node what the managers assigned to it.
//!
//! One task owns the [`Worker`] and everything around it; engine operations run beside it and come back
//! as observations. It never talks to a manager of the same process but over the session, like to any
//! other. It goes on with what it has when no manager answers, and finds its containers again after a
//! restart.

pub mod engine;
mod loads;
mod network;
mod operations;
pub mod probing;
mod record;
pub mod session;

pub use record::{RecordError, Records};
pub use session::{ClusterInfo, Introduction, SessionControl};

use crate::clock::Clock;
use crate::gossip::GossipHandle;
use crate::managers::Managers;
use crate::transport::Endpoint;
use controller::Tasks;
use engine::{Contents, Engine, EngineError, Fabric, Found, NotStarted, Prepared, Progress, Started};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use operations::Operations;
use probing::{Subject, Turns};
use session::{FromSession, Report, SessionWish};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use swarm_core::Reason;
use swarm_core::autoscale::Sampling;
use swarm_core::dispatch::Assignments;
use swarm_core::fabric::{Doubts, FabricState};
use swarm_core::model::{HealthConfig, Task, TaskStatus};
use swarm_core::model::{PullPolicy, TaskOrigin, TaskState};
use swarm_core::template::task::NodeFacts;
use swarm_core::worker::{Command, Effects, Input, Observation, Worker, has_run};
use swarm_core::{ServiceId, TaskId};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{AbortHandle, JoinHandle};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Observations of running operations that may wait for the agent.
const OBSERVATIONS: usize = 1024;
/// Reports under way to the leader.
const REPORTS: usize = 64;
/// Readings and wake events under way to the leader. Both are repeated when they are dropped.
const LOADS: usize = 16;
/// Statuses gathered into one report at most.
const REPORT_TASKS_MAX: usize = 1000;
/// Progress words of one pull that may wait.
const PROGRESS: usize = 8;

/// The parts an agent works with.
pub struct AgentParts {
    pub engine: Arc<dyn Engine>,
    pub fabric: Arc<dyn Fabric>,
    pub gossip: GossipHandle,
    pub records: Records,
    pub endpoint: Endpoint,
    pub managers: Managers,
    pub introduction: watch::Receiver<Introduction>,
    pub session: SessionControl,
    pub clock: Clock,
}

enum Request {
    /// Stop and remove everything: the node leaves. Nothing is taken on any more.
    Clear(oneshot::Sender<()>),
}

/// Handle of a running agent.
#[derive(Clone)]
pub struct Agent {
    requests: mpsc::Sender<Request>,
    cluster: watch::Receiver<Option<ClusterInfo>>,
    connected: watch::Receiver<bool>,
    /// Whether sessions are wanted.
    sessions: Arc<watch::Sender<SessionWish>>,
    tasks: TaskTracker,
}

impl Agent {
    /// Starts the agent; it ends when `stop` is cancelled, leaving its containers as they are.
    pub async fn start(parts: AgentParts, stop: CancellationToken) -> Result<Self, RecordError> {
        Self::start_supervised(parts, &Tasks::default(), stop).await
    }

    /// As [`Self::start`]. A panic in one of the agent's loops is fatal to `supervisor`.
    pub(crate) async fn start_supervised(
        parts: AgentParts,
        supervisor: &Tasks,
        stop: CancellationToken,
    ) -> Result<Self, RecordError> {
        let (requests, requests_seen) = mpsc::channel(4);
        let (cluster, cluster_seen) = watch::channel(None);
        let (connected, connected_seen) = watch::channel(false);
        let (observations, observed) = mpsc::channel(OBSERVATIONS);
        let (reports, reports_seen) = mpsc::channel(REPORTS);
        let (inbox, from_session) = mpsc::channel(REPORTS);
        let applied = parts.fabric.applied().await;
        let (fabric_state, fabric_seen) = watch::channel(applied.clone());
        let (asked, asked_seen) = watch::channel(loads::Asked::default());
        let (loads, loads_seen) = mpsc::channel(LOADS);
        let engine = parts.engine.clone();
        let (sessions, wish) = watch::channel(SessionWish::default());
        let sessions = Arc::new(sessions);
        let (draining, draining_seen) = watch::channel(BTreeSet::new());
        let mut shell = Shell {
            worker: Worker::new(),
            engine: parts.engine,
            records: parts.records,
            clock: parts.clock,
            tasks: BTreeMap::new(),
            contents: Contents::default(),
            introduction: parts.introduction.clone(),
            network: applied.unwrap_or_default(),
            fabric_state,
            down: watch::Sender::default(),
            draining,
            sampling: Sampling::default(),
            asked,
            observations,
            operations: Operations::default(),
            turns: Turns::new(),
            reports,
            unsent: BTreeMap::new(),
            sequence: 0,
            connected,
            cluster,
            clearing: Vec::new(),
            leaving: false,
            sessions: sessions.clone(),
            wake_at: None,
        };
        // Before anything runs: a failure leaves nothing behind.
        shell.recover().await?;
        let tasks = TaskTracker::new();
        let spawn = |work: BoxFuture<'static, ()>| drop(tasks.spawn(supervisor.fatal_on_panic("agent", work)));
        let spawn_until_stop =
            |work: BoxFuture<'static, ()>| spawn(Box::pin(stop.clone().run_until_cancelled_owned(work).map(drop)));
        let (doubts, doubts_seen) = watch::channel(Doubts::default());
        let (applied, network_asked, answers) =
            (watch::Sender::default(), watch::Sender::new(0), watch::Sender::default());
        let network_applied = answers.subscribe();
        let acknowledge =
            network::acknowledge(parts.fabric.clone(), network_asked.subscribe(), applied.subscribe(), answers);
        spawn_until_stop(Box::pin(acknowledge.map(drop)));
        let resolved = parts.endpoint.resolved_addresses().subscribe();
        spawn(Box::pin(network::run(
            parts.fabric.clone(),
            fabric_seen.clone(),
            doubts_seen,
            resolved,
            applied,
            stop.clone(),
        )));
        spawn_until_stop(parts.fabric.follow_session(connected_seen.clone()));
        let gossip_run = network::follow_gossip(
            parts.gossip,
            shell.clock.clone(),
            fabric_seen.clone(),
            shell.down.subscribe(),
            doubts,
        );
        spawn_until_stop(Box::pin(gossip_run));
        let (endpoint, managers, me, clock) = (parts.endpoint, parts.managers, parts.introduction, shell.clock.clone());
        let outgoing = session::Outgoing {
            reports: reports_seen,
            loads: loads_seen,
            draining: draining_seen,
            network_asked,
            network_applied,
        };
        spawn_until_stop(Box::pin(loads::forward_wakes(parts.fabric.wakes(), loads.clone())));
        let loads_run = loads::run(engine, parts.fabric, asked_seen, loads);
        spawn_until_stop(Box::pin(loads_run));
        let wishes = session::Wishes { me, wish, control: parts.session, network: fabric_seen };
        let network = endpoint.network().clone();
        let stall_watch = session::suspend_while_stalled(tokio::runtime::Handle::current(), sessions.clone());
        let sessions_run = session::run(endpoint, managers, clock, wishes, outgoing, inbox);
        // Heartbeats go on while a blocking call holds the daemon's runtime.
        for work in [stall_watch.boxed(), sessions_run.boxed()] {
            let work = Box::pin(stop.clone().run_until_cancelled_owned(work).map(drop));
            tasks.spawn(network.spawn(supervisor.fatal_on_panic("agent", work)));
        }
        // The shell writes task records. On a worker of the runtime, a stalled disk would also stop the API.
        let shell_run =
            supervisor.fatal_on_panic("agent", shell.run(requests_seen, observed, from_session, stop.clone()));
        let runtime = tokio::runtime::Handle::current();
        tasks.spawn_blocking(move || runtime.block_on(shell_run));
        tasks.close();
        Ok(Self { requests, cluster: cluster_seen, connected: connected_seen, sessions, tasks })
    }

    /// What the leader said of the cluster; `None` before the first session.
    pub fn cluster(&self) -> watch::Receiver<Option<ClusterInfo>> {
        self.cluster.clone()
    }

    /// Whether a session with the leader is open.
    pub fn connected(&self) -> watch::Receiver<bool> {
        self.connected.clone()
    }

    /// Ends the session and opens none, or opens one again. Resolves when it has ended.
    pub async fn hold_sessions(&self, hold: bool) {
        self.sessions.send_modify(|wish| wish.hold = hold);
        if hold {
            let mut connected = self.connected.clone();
            // An error means that the agent has ended, and its session with it.
            let _ = connected.wait_for(|connected| !connected).await;
        }
    }

    /// Resolves when everything of the agent has ended after its `stop`.
    pub async fn ended(&self) {
        self.tasks.wait().await;
    }

    /// Stops and removes all tasks of this node and takes on no others; resolves when nothing is left.
    pub async fn clear(&self) {
        let (done, cleared) = oneshot::channel();
        if self.requests.send(Request::Clear(done)).await.is_ok() {
            let _ = cleared.await;
        }
    }
}

/// What the shell keeps beside the worker for a task.
struct Local {
    task: Arc<Task>,
    health: Option<HealthConfig>,
    probing: Vec<AbortHandle>,
    gate: Gate,
    /// Ends its preparation.
    given_up: CancellationToken,
}

impl Local {
    fn new(task: Arc<Task>, health: Option<HealthConfig>) -> Self {
        Self { task, health, probing: Vec::new(), gate: Gate::default(), given_up: CancellationToken::new() }
    }

    fn stop_probing(&mut self) {
        self.probing.drain(..).for_each(|probe| probe.abort());
    }
}

/// Held by each operation on a task's container: the engine does one at a time.
type Gate = Arc<tokio::sync::Mutex<()>>;

impl Drop for Local {
    fn drop(&mut self) {
        self.stop_probing();
    }
}

struct Shell {
    worker: Worker,
    engine: Arc<dyn Engine>,
    records: Records,
    clock: Clock,
    tasks: BTreeMap<TaskId, Local>,
    contents: Contents,
    introduction: watch::Receiver<Introduction>,
    network: FabricState,
    fabric_state: watch::Sender<Option<FabricState>>,
    /// The tasks that are not up.
    down: watch::Sender<BTreeSet<TaskId>>,
    draining: watch::Sender<BTreeSet<TaskId>>,
    /// What the leader asks about, and what that means here.
    sampling: Sampling,
    asked: watch::Sender<loads::Asked>,
    observations: mpsc::Sender<Seen>,
    operations: Operations,
    turns: Turns,
    reports: mpsc::Sender<Report>,
    /// The newest status of each task that is not on its way yet.
    unsent: BTreeMap<TaskId, TaskStatus>,
    sequence: u64,
    connected: watch::Sender<bool>,
    cluster: watch::Sender<Option<ClusterInfo>>,
    clearing: Vec<oneshot::Sender<()>>,
    /// The node leaves: what is still assigned to it is not for it.
    leaving: bool,
    sessions: Arc<watch::Sender<SessionWish>>,
    wake_at: Option<swarm_core::Mono>,
}

/// What an operation has to say.
enum Seen {
    Worker(TaskId, Observation),
    /// Prepared or found, with the health check in force.
    Checked(TaskId, Observation, Option<HealthConfig>),
}

impl Shell {
    async fn run(
        mut self,
        mut requests: mpsc::Receiver<Request>,
        mut observed: mpsc::Receiver<Seen>,
        mut from_session: mpsc::Receiver<FromSession>,
        stop: CancellationToken,
    ) {
        let mut waiting = Vec::new();
        loop {
            self.send_reports();
            self.ask_for_loads();
            self.tell_down();
            let wake = self.wake_at;
            let clock = self.clock.clone();
            tokio::select! {
                () = stop.cancelled() => return,
                Some(request) = requests.recv() => match request {
                    Request::Clear(done) => self.clear(done),
                },
                1.. = observed.recv_many(&mut waiting, OBSERVATIONS) => self.seen_all(std::mem::take(&mut waiting)),
                message = from_session.recv() => match message {
                    Some(message) => self.session(message),
                    None => return,
                },
                () = clock.sleep_until(wake), if wake.is_some() => self.input(Input::Tick),
            }
            if self.tasks.is_empty() && self.worker.statuses().is_empty() {
                for done in self.clearing.drain(..) {
                    let _ = done.send(());
                }
            }
        }
    }

    fn tell_down(&self) {
        let down = self
            .tasks
            .iter()
            .filter(|(_, local)| !local.task.is_container_up() && !local.task.can_serve_unchecked())
            .map(|(id, _)| *id)
            .collect();
        if *self.down.borrow() != down {
            self.down.send_replace(down);
        }
    }

    /// Finds the containers of the recorded tasks, and removes what belongs to none.
    async fn recover(&mut self) -> Result<(), RecordError> {
        let recorded = self.records.tasks()?;
        let mut known: BTreeSet<TaskId> = recorded.iter().map(|task| task.id).collect();
        for task in recorded {
            if task.spec.autonomous {
                self.records.read_contents(task.id, &mut self.contents);
            }
            let found = self.engine.find(task.clone()).await;
            let ended = task.status.state.is_terminal();
            let (observation, health) = match found {
                Found::Running { container_id, pid, health } => {
                    let health_checked = probing::is_on(health.as_ref());
                    (Some(Observation::FoundRunning { container_id, pid, health_checked }), health)
                }
                Found::Exited(exit) if !ended => (
                    Some(Observation::Exited { code: exit.code, oom_killed: exit.oom_killed, error: exit.error }),
                    None,
                ),
                Found::Exited(_) => (None, None),
                Found::Nothing if ended => (Some(Observation::FoundUnstarted), None),
                // A task runs once: its container was lost, by a reboot for example, and its exit code with it.
                Found::Nothing if has_run(&task.status) || task.spec.autonomous => (Some(Observation::Lost), None),
                // The daemon ended while it was made ready: it is made ready anew when it is assigned again. What there
                // is of it goes before its record, which alone tells of it.
                Found::Nothing => {
                    self.engine.clean(task.id).await;
                    known.remove(&task.id);
                    self.records.remove(task.id)?;
                    continue;
                }
            };
            let running = matches!(observation, Some(Observation::FoundRunning { .. }));
            self.tasks.insert(task.id, Local::new(task.clone(), health));
            let mut out = Effects::default();
            self.worker.adopt(self.clock.mono(), self.clock.wall(), task.clone(), observation, &mut out);
            if running {
                self.watch_exit(task.id);
                // Of a task that is not up yet it is when its container started; for others it does not matter.
                self.accompany(task.id, self.clock.wall().since(task.status.timestamp));
            }
            self.carry_out(out);
        }
        for unknown in self.engine.tasks().await.into_iter().filter(|task| !known.contains(task)) {
            self.engine.clean(unknown).await;
        }
        self.input(Input::Connected(false));
        Ok(())
    }

    fn input(&mut self, input: Input) {
        let mut out = Effects::default();
        self.worker.input(self.clock.mono(), self.clock.wall(), input, &mut out);
        self.carry_out(out);
    }

    fn carry_out(&mut self, out: Effects) {
        self.wake_at = out.wake_at;
        let draining = self.worker.draining();
        if *self.draining.borrow() != draining {
            self.draining.send_replace(draining);
        }
        let mut ended = Vec::new();
        for (id, status) in out.statuses {
            self.record(id, &status);
            ended.extend(status.state.is_terminal().then_some(id));
            self.unsent.insert(id, status);
        }
        if !ended.is_empty() {
            self.ended(&ended);
        }
        for command in out.commands {
            self.command(command);
        }
    }

    /// The record must be there before the container is: otherwise a crash leaves a stranger behind.
    fn record(&mut self, id: TaskId, status: &TaskStatus) {
        let Some(local) = self.tasks.get_mut(&id) else { return };
        // Words on progress are many, and worth no write to disk.
        let known = &local.task.status;
        if status.state == TaskState::Preparing && known.state == status.state && known.err == status.err {
            return;
        }
        crate::oplog::task_changed(&local.task, status);
        let mut task = (*local.task).clone();
        task.status = status.clone();
        let task = Arc::new(task);
        local.task = task.clone();
        if let Err(error) = self.records.put(&task) {
            tracing::error!(task = %id, error = %crate::error::chain(&error), "failed to save the task's status");
        }
    }

    /// The network of a task that ended goes, once no other is in it that goes on: with the last of them.
    fn ended(&mut self, ids: &[TaskId]) {
        let going_on = self.tasks.values().filter(|local| !local.task.status.state.is_terminal());
        let in_use: BTreeSet<TaskId> =
            going_on.flat_map(|local| [Some(local.task.id), local.task.network_of]).flatten().collect();
        let mut networks = ids.to_vec();
        for id in ids {
            if let Some(local) = self.tasks.get_mut(id) {
                local.stop_probing();
                networks.extend(local.task.network_of);
            }
        }
        for id in networks.into_iter().filter(|id| !in_use.contains(id)) {
            let (engine, gate) = (self.engine.clone(), self.gate(id));
            tokio::spawn(async move {
                let _alone = gate.lock().await;
                engine.release(id).await;
            });
        }
    }

    fn gate(&self, id: TaskId) -> Gate {
        self.tasks.get(&id).map(|local| local.gate.clone()).unwrap_or_default()
    }

    fn grace(&self, id: TaskId) -> Duration {
        self.tasks.get(&id).map(|local| local.task.stop_grace()).unwrap_or_default()
    }

    fn command(&mut self, command: Command) {
        match command {
            Command::Prepare(task) => self.prepare(task),
            Command::GiveUp(id) => {
                if let Some(local) = self.tasks.get(&id) {
                    local.given_up.cancel();
                }
            }
            Command::Start(id) => self.start(id),
            Command::Freeze { task, frozen } => self.freeze(task, frozen),
            Command::Pull { task, request } => {
                let (engine, observations) = (self.engine.clone(), self.observations.clone());
                // The task's status is about its own container, so progress is not reported.
                let progress = Progress { words: mpsc::channel(1).0, given_up: Default::default() };
                tokio::spawn(async move {
                    let id = task.id;
                    let error = engine.fetch(task, progress).await.err().unwrap_or_default();
                    let pulled = Observation::Pulled(swarm_core::model::PullResult {
                        request,
                        error: error.text,
                        cause: error.cause,
                    });
                    let _ = observations.send(Seen::Worker(id, pulled)).await;
                });
            }
            Command::Renew { task, until } => {
                let (engine, until, grace) = (self.engine.clone(), self.clock.boot_ms(until), self.grace(task));
                tokio::spawn(async move {
                    if let Err(error) = engine.lease(task, until, grace).await {
                        tracing::warn!(%task, %error, "failed to renew the task's lease");
                    }
                });
            }
            Command::Stop { task, grace } => {
                let (engine, gate) = (self.engine.clone(), self.gate(task));
                // The exit itself is told by whoever waits for it.
                tokio::spawn(async move {
                    let _alone = gate.lock().await;
                    engine.stop(task, grace).await;
                });
            }
            Command::Clean(id) => {
                let (engine, observations, gate) = (self.engine.clone(), self.observations.clone(), self.gate(id));
                let ended = self.tasks.get(&id).map(|local| local.task.clone()).filter(|_| !self.leaving);
                tokio::spawn(async move {
                    let alone = gate.lock().await;
                    if let Some(task) = ended {
                        engine.keep_log(task).await;
                    }
                    engine.clean(id).await;
                    drop(alone);
                    let _ = observations.send(Seen::Worker(id, Observation::Cleaned)).await;
                });
            }
        }
    }

    fn prepare(&mut self, task: Arc<Task>) {
        let (engine, observations, operations) =
            (self.engine.clone(), self.observations.clone(), self.operations.clone());
        let (contents, gate) = (self.contents_of(&task), self.gate(task.id));
        let given_up = self.tasks.get(&task.id).map(|local| local.given_up.clone()).unwrap_or_default();
        tokio::spawn(async move {
            let id = task.id;
            let _alone = gate.lock().await;
            if task.spec.autonomous {
                // It may have run here before.
                engine.keep_log(task.clone()).await;
            }
            // No turn is held meanwhile, so a registry or a file system that does not respond delays no other task.
            let (words, telling) = tell_progress(id, observations.clone());
            let fetched = async {
                let progress = Progress { words, given_up: given_up.clone() };
                fetch(&*engine, &task, progress.clone()).await?;
                engine.await_host_paths(task.clone(), progress).await.map_err(Reason::from)
            };
            let fetched = fetched.await;
            let _ = telling.await;
            let result = match fetched {
                Ok(()) => match given_up.run_until_cancelled(operations.acquire(task.service, false)).await {
                    Some(_permit) => engine.prepare(task, contents).await.map_err(Reason::from),
                    None => Err("the task was cancelled before it was prepared".into()),
                },
                Err(error) => Err(error),
            };
            if let Some(ready) = result.as_ref().ok().filter(|ready| !ready.image_volumes.is_empty()) {
                let _ =
                    observations.send(Seen::Worker(id, Observation::ImageVolumes(ready.image_volumes.clone()))).await;
            }
            if let Some(ready) = result.as_ref().ok().filter(|ready| !ready.conflicts.is_empty()) {
                let _ = observations.send(Seen::Worker(id, Observation::Conflicts(ready.conflicts.clone()))).await;
            }
            if let Some(ready) = result.as_ref().ok().filter(|ready| !ready.addresses.is_empty()) {
                let _ = observations.send(Seen::Worker(id, Observation::Addresses(ready.addresses.clone()))).await;
            }
            let _ = observations.send(prepared(id, result)).await;
        });
    }

    fn start(&mut self, id: TaskId) {
        let (engine, observations, operations) =
            (self.engine.clone(), self.observations.clone(), self.operations.clone());
        let (gate, grace) = (self.gate(id), self.grace(id));
        let service = self.tasks.get(&id).map_or(ServiceId(0), |local| local.task.service);
        let lease = self.worker.lease_of(id).map(|until| self.clock.boot_ms(until));
        let with_init = self.tasks.get(&id).filter(|local| !local.task.spec.container.pre_start.is_empty());
        let init = with_init.map(|local| engine.pre_start(local.task.clone(), local.given_up.clone()));
        tokio::spawn(async move {
            let alone = gate.lock().await;
            // Without a permit, since init containers may take long.
            let initialised = futures_util::future::OptionFuture::from(init).await.unwrap_or(Ok(()));
            let permit = operations.acquire(service, true).await;
            let leased = match lease {
                Some(until) if initialised.is_ok() => engine.lease(id, until, grace).await,
                Some(_) | None => initialised,
            };
            let result = match leased {
                Ok(()) => engine.start(id).await,
                Err(EngineError(reason)) => Err(NotStarted { reason, exit_code: None }),
            };
            drop((permit, alone));
            let (observation, runs) = match result {
                Ok(Started { pid, host_ports }) => (Observation::Started { pid, host_ports }, true),
                Err(NotStarted { reason, exit_code }) => (Observation::NotStarted { reason, exit_code }, false),
            };
            if observations.send(Seen::Worker(id, observation)).await.is_ok() && runs {
                tell_exit(engine, observations, id).await;
            }
        });
    }

    fn freeze(&mut self, id: TaskId, frozen: bool) {
        if let Some(local) = self.tasks.get_mut(&id) {
            local.stop_probing();
        }
        let (engine, observations, gate) = (self.engine.clone(), self.observations.clone(), self.gate(id));
        tokio::spawn(async move {
            let _alone = gate.lock().await;
            let error = engine.freeze(id, frozen).await.err().map(|error| error.0);
            let _ = observations.send(Seen::Worker(id, Observation::Frozen { frozen, error })).await;
        });
    }

    fn watch_exit(&self, id: TaskId) {
        tokio::spawn(tell_exit(self.engine.clone(), self.observations.clone(), id));
    }

    /// Begins what is done beside a container that runs since `age`: first its `post_start` commands, if they have not
    /// been run, then its probes.
    fn accompany(&mut self, id: TaskId, age: Duration) {
        let Some(local) = self.tasks.get_mut(&id) else { return };
        if !self.worker.waits_for_hooks(id) {
            return self.probe(id, age);
        }
        let (engine, observations) = (self.engine.clone(), self.observations.clone());
        let hooks = tokio::spawn(async move {
            let failed = engine.post_start(id).await.err().map(|error| error.0);
            let _ = observations.send(Seen::Worker(id, Observation::Hooked { failed })).await;
        });
        local.probing.push(hooks.abort_handle());
    }

    /// Begins the probes of a container that runs since `age`.
    fn probe(&mut self, id: TaskId, age: Duration) {
        let Some(local) = self.tasks.get_mut(&id).filter(|_| self.worker.may_probe(id)) else { return };
        let spec = &local.task.spec.container;
        let health = local.health.clone().filter(|config| probing::is_on(Some(config))).map(Subject::Health);
        let readiness = local.task.readiness().map(|probe| match local.task.is_probed_by_ports() {
            true => Subject::Ports(probe, local.task.awaited_ports.clone()),
            false if local.task.is_probed_by_recipe() => Subject::Database(probe),
            false => Subject::Readiness(probe),
        });
        let liveness = spec.liveness.clone().map(Subject::Liveness);
        let endpoints = spec.endpoints.iter().map(|named| Subject::Endpoint(named.name.clone(), named.probe.clone()));
        for subject in [health, readiness, liveness].into_iter().flatten().chain(endpoints) {
            let (engine, clock, turns) = (self.engine.clone(), self.clock.clone(), self.turns.clone());
            let is_of_project = local.task.compose.is_some();
            // The proxy may be holding requests until its port opens.
            let is_awaited = match &subject {
                Subject::Liveness(_) => false,
                Subject::Readiness(probe) | Subject::Ports(probe, _)
                    if is_of_project && matches!(probe.action, swarm_core::model::ProbeAction::Tcp { .. }) =>
                {
                    true
                }
                _ => local.task.wake_port.is_some(),
            };
            let early = is_awaited && age.is_zero();
            let watch = probing::Watch { engine, clock, turns, task: id, subject, early, is_of_project };
            let status = local.task.status.clone();
            let probe = tokio::spawn(watch.run(status, age, self.observations.clone()));
            local.probing.push(probe.abort_handle());
        }
    }

    /// Each input of the worker costs O(tasks), so runs of observations about tasks without a container share one.
    fn seen_all(&mut self, all: Vec<Seen>) {
        let mut batch = Vec::new();
        for seen in all {
            match seen {
                Seen::Worker(id, what) if what.can_be_batched() => batch.push((id, what)),
                seen => {
                    self.seen_batch(std::mem::take(&mut batch));
                    self.seen(seen);
                }
            }
        }
        self.seen_batch(batch);
    }

    fn seen_batch(&mut self, batch: Vec<(TaskId, Observation)>) {
        if batch.is_empty() {
            return;
        }
        let cleaned: Vec<TaskId> =
            batch.iter().filter(|(_, what)| *what == Observation::Cleaned).map(|(id, _)| *id).collect();
        let mut out = Effects::default();
        self.worker.observe_all(self.clock.mono(), self.clock.wall(), batch, &mut out);
        self.carry_out(out);
        for id in cleaned.into_iter().filter(|id| !self.worker.is_assigned(*id)) {
            self.tasks.remove(&id);
            self.unsent.remove(&id);
            if let Err(error) = self.records.remove(id) {
                tracing::warn!(task = %id, error = %crate::error::chain(&error), "failed to remove the task's record");
            }
        }
    }

    fn seen(&mut self, seen: Seen) {
        let (id, what) = match seen {
            Seen::Worker(id, what) => (id, what),
            Seen::Checked(id, what, health) => {
                if let Some(local) = self.tasks.get_mut(&id) {
                    local.health = health;
                }
                (id, what)
            }
        };
        let started = matches!(what, Observation::Started { .. });
        let hooked = what == Observation::Hooked { failed: None };
        let thawed = what == Observation::Frozen { frozen: false, error: None };
        self.input(Input::Observed { task: id, what });
        if started {
            self.accompany(id, Duration::ZERO);
        }
        if hooked || thawed {
            self.probe(id, Duration::ZERO);
        }
    }

    fn session(&mut self, message: FromSession) {
        match message {
            FromSession::Opened => {
                self.connected.send_replace(true);
                self.input(Input::Connected(true));
                // Whatever was under way may be lost: everything is told again.
                self.unsent = self.worker.statuses().into_iter().collect();
            }
            FromSession::Lost => {
                self.connected.send_replace(false);
                self.input(Input::Connected(false));
                self.sampling = Sampling::default();
            }
            FromSession::Sampling(sampling) => self.sampling = sampling,
            // Reports are told again whole with the next session; until then nothing is repeated.
            FromSession::Acked(_) => {}
            FromSession::Leased { sent } => self.input(Input::Leased { sent }),
            FromSession::TasksRemoved { tasks, confirmed } => self.input(Input::Removed { tasks, confirmed }),
            FromSession::Removing(tasks) => self.input(Input::Removing(tasks)),
            FromSession::Cluster(info) => {
                // Here, so that it applies to the assignments that follow.
                self.engine.set_image_policy(info.image_policy.clone());
                self.cluster.send_replace(Some(info));
            }
            FromSession::Assigned(_) if self.leaving => {}
            FromSession::Assigned(assignments) => self.assigned(*assignments),
            FromSession::Removed => {
                tracing::warn!("this node was removed from the cluster; stopping its tasks");
                self.input(Input::Assigned { complete: true, tasks: Vec::new(), removed: Vec::new() });
                self.save_autonomous(&BTreeSet::new());
            }
        }
    }

    fn assigned(&mut self, assignments: Assignments) {
        if assignments.complete {
            self.contents = Contents::default();
        }
        for secret in assignments.secrets {
            self.contents.secrets.insert((secret.id, secret.content_version), secret);
        }
        for config in assignments.configs {
            self.contents.configs.insert((config.id, config.content_version), config);
        }
        assignments.removed_secrets.iter().for_each(|id| drop(self.contents.secrets.remove(id)));
        assignments.removed_configs.iter().for_each(|id| drop(self.contents.configs.remove(id)));
        if let Some(delta) = assignments.fabric {
            match self.network.apply_delta(delta) {
                Ok(()) => drop(self.fabric_state.send_replace(Some(self.network.clone()))),
                Err(error) => {
                    tracing::error!(%error, "failed to apply an incremental network update; requesting the full state");
                    self.sessions.send_modify(|wish| wish.anew += 1);
                }
            }
        }
        for task in &assignments.tasks {
            let known = self.tasks.entry(task.id).or_insert_with(|| Local::new(task.clone(), None));
            // The status is the agent's own; what managers want may have changed.
            let status = known.task.status.clone();
            let mut newest = (**task).clone();
            newest.status = status;
            known.task = Arc::new(newest);
        }
        let changed: BTreeSet<TaskId> = assignments.tasks.iter().map(|task| task.id).collect();
        self.input(Input::Assigned {
            complete: assignments.complete,
            tasks: assignments.tasks,
            removed: assignments.removed_tasks,
        });
        // A task the worker did not take (it had ended long ago) is nothing to keep.
        let taken: std::collections::BTreeSet<TaskId> = self.worker.known().collect();
        self.tasks.retain(|id, _| taken.contains(id));
        self.save_autonomous(&changed);
    }

    /// Puts on disk what the node needs to restart autonomous tasks after a reboot, or that they are no longer wanted.
    fn save_autonomous(&mut self, changed: &BTreeSet<TaskId>) {
        for (id, local) in self.tasks.iter_mut().filter(|(_, local)| local.task.spec.autonomous) {
            let is_dropped = !self.worker.is_assigned(*id) && local.task.is_wanted();
            if is_dropped {
                Arc::make_mut(&mut local.task).desired = TaskState::Shutdown;
            }
            if (is_dropped || changed.contains(id))
                && let Err(error) =
                    self.records.put_contents(&local.task, &self.contents).and_then(|()| self.records.put(&local.task))
            {
                tracing::error!(task = %id, error = %crate::error::chain(&error), "failed to save an autonomous task");
            }
        }
    }

    fn contents_of(&self, task: &Task) -> Contents {
        let spec = &task.spec.container;
        let secrets = spec.secrets.iter().map(|reference| (reference.id, reference.version));
        let secrets = secrets.filter_map(|key| Some((key, self.contents.secrets.get(&key)?.clone())));
        let configs = spec.configs.iter().map(|reference| (reference.id, reference.version));
        let configs = configs.filter_map(|key| Some((key, self.contents.configs.get(&key)?.clone())));
        let networks = task.attachments.iter().filter_map(|attachment| {
            Some((attachment.network, self.network.networks.get(&attachment.network)?.clone()))
        });
        let node = {
            let described = self.introduction.borrow();
            let (hostname, platform) = (described.description.hostname.clone(), described.description.platform.clone());
            NodeFacts { id: task.node, hostname, platform }
        };
        Contents { secrets: secrets.collect(), configs: configs.collect(), networks: networks.collect(), node }
    }

    /// Has those tasks looked at that run and are asked about, and the connections counted that are.
    fn ask_for_loads(&self) {
        let mut wanted = loads::Asked::default();
        if !self.sampling.services.is_empty() {
            let running = self.tasks.values().filter(|local| local.task.status.state == TaskState::Running);
            let asked = running.filter(|local| self.sampling.services.contains(&local.task.service));
            wanted.tasks = asked.map(|local| local.task.id).collect();
            wanted.counted.clone_from(&self.sampling.counted);
            wanted.routed.clone_from(&self.sampling.routed);
            wanted.round = self.sampling.round;
        }
        self.asked.send_if_modified(|held| {
            let differs = *held != wanted;
            *held = wanted;
            differs
        });
    }

    /// Hands over what is unsent as far as the session takes it.
    fn send_reports(&mut self) {
        while !self.unsent.is_empty() && *self.connected.borrow() {
            let Ok(place) = self.reports.try_reserve() else { return };
            let mut reports = Vec::new();
            while let Some(report) = self.unsent.pop_first() {
                reports.push(report);
                if reports.len() == REPORT_TASKS_MAX {
                    break;
                }
            }
            self.sequence += 1;
            place.send(Report { sequence: self.sequence, reports });
        }
    }

    fn clear(&mut self, done: oneshot::Sender<()>) {
        self.clearing.push(done);
        self.leaving = true;
        self.input(Input::Assigned { complete: true, tasks: Vec::new(), removed: Vec::new() });
    }
}

/// Fetches the task's image. A task that a request has woken on the node where its service last ran takes the local
/// image, without waiting for the registry to say whether the tag has moved.
async fn fetch(engine: &dyn Engine, task: &Arc<Task>, progress: Progress) -> Result<(), Reason> {
    let is_woken = task.wake_port.is_some() && task.origin == TaskOrigin::Scale && task.preferred_node == task.node;
    if is_woken && task.spec.container.pull_policy == PullPolicy::Missing {
        let mut local = Task::clone(task);
        Arc::make_mut(&mut local.spec).container.pull_policy = PullPolicy::Never;
        if engine.fetch(Arc::new(local), progress.clone()).await.is_ok() {
            return Ok(());
        }
    }
    engine.fetch(task.clone(), progress).await
}

/// Passes words on until their sender is dropped.
fn tell_progress(id: TaskId, observations: mpsc::Sender<Seen>) -> (mpsc::Sender<String>, JoinHandle<()>) {
    let (sender, mut words) = mpsc::channel(PROGRESS);
    let telling = tokio::spawn(async move {
        while let Some(words) = words.recv().await {
            let _ = observations.send(Seen::Worker(id, Observation::Progress(words))).await;
        }
    });
    (sender, telling)
}

fn prepared(id: TaskId, result: Result<Prepared, Reason>) -> Seen {
    match result {
        Ok(prepared) => {
            let health_checked = probing::is_on(prepared.health.as_ref());
            let observation = Observation::Prepared { container_id: prepared.container_id, health_checked };
            Seen::Checked(id, observation, prepared.health)
        }
        Err(error) => Seen::Worker(id, Observation::NotPrepared(error)),
    }
}

async fn tell_exit(engine: Arc<dyn Engine>, observations: mpsc::Sender<Seen>, id: TaskId) {
    let exit = engine.wait(id).await;
    let what = Observation::Exited { code: exit.code, oom_killed: exit.oom_killed, error: exit.error };
    let _ = observations.send(Seen::Worker(id, what)).await;
}
