//! Ports kept in memory: a cluster that is one store, and a host that runs nothing.

use crate::backend::*;
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use rand::SeedableRng as _;
use std::collections::hash_map::RandomState;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, Hasher as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use swarm_core::health::Measurements;
use swarm_core::model::{
    self, ClusterCa, ClusterSpec, ContainerStatus, JoinSecret, Meta, Node, NodeDescription, NodeRole, NodeSpec,
    NodeState, NodeStatus, Platform, RaftMember, Resources, Task, TaskState, TaskStatus,
};
use swarm_core::store::{Change, Object, Store, Txn, View};
use swarm_core::{AccessId, ClusterId, NetworkId, NodeId, Sensitive, ServiceId, TaskId, WallTime};
use swarm_core::{control, leader};
use tokio::sync::{broadcast, mpsc};

const ADDR: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
const PORT: u16 = 2377;

/// The result of a method that no test of the API needs.
pub fn not_implemented<T: Send + 'static>(what: &'static str) -> Answer<'static, T> {
    Box::pin(async move { Err(Failure::NotImplemented(what)) })
}

/// 128 bits that differ from draw to draw.
pub fn draw() -> u128 {
    let half = || u128::from(RandomState::new().build_hasher().finish());
    (half() << 64) | half()
}

pub struct FakeCluster {
    state: Mutex<State>,
    watchers: broadcast::Sender<Watched>,
    stopped: AtomicBool,
    /// Other nodes: where a connection to one is brought, and the newest version of the API it has.
    pub peers: Mutex<BTreeMap<NodeId, (mpsc::Sender<Io>, String)>>,
    /// Writes of other clients. One is committed just before each submitted transaction.
    pub racing: Mutex<std::collections::VecDeque<Txn>>,
}

#[derive(Default)]
struct State {
    store: Store,
    index: u64,
    status: SwarmStatus,
    logs: Vec<LogRecord>,
    cut_off: bool,
    /// What this manager knows without asking the others, where that is not the newest.
    behind: Option<View>,
}

impl Default for FakeCluster {
    fn default() -> Self {
        Self {
            state: Mutex::default(),
            watchers: broadcast::Sender::new(64),
            stopped: AtomicBool::new(false),
            peers: Mutex::default(),
            racing: Mutex::default(),
        }
    }
}

impl FakeCluster {
    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub fn view(&self) -> View {
        self.state().store.view()
    }

    pub fn set_status(&self, change: impl FnOnce(&mut SwarmStatus)) {
        change(&mut self.state().status);
    }

    /// From now on no read comes back, as without a majority.
    pub fn cut_off(&self) {
        self.state().cut_off = true;
    }

    /// From now on this manager learns of nothing but by asking the others.
    pub fn fall_behind(&self) {
        let view = self.view();
        self.state().behind = Some(view);
    }

    pub fn set_logs(&self, logs: Vec<LogRecord>) {
        self.state().logs = logs;
    }

    pub fn apply(&self, changes: Vec<Change>) {
        let txn = Txn { wall: self.now(), changes, ..Txn::default() };
        self.commit(txn).unwrap();
    }

    fn commit(&self, txn: Txn) -> Result<(), SubmitError> {
        let mut state = self.state();
        state.index += 1;
        let (index, wall) = (state.index, txn.wall);
        let events = state.store.apply(index, 1, &txn)?;
        let _ = self.watchers.send(Watched::Committed { index, wall, events });
        Ok(())
    }

    /// Does what the leader and the agents of a cluster would do, all tasks coming up, until nothing is left to do.
    pub fn settle(&self) {
        let mut rng = rand::rngs::StdRng::seed_from_u64(draw() as u64);
        loop {
            let now = self.now();
            let txns = leader::step(&self.view(), now, &leader::Scope::All, &mut rng).txns;
            let starting =
                |task: &&Arc<Task>| task.status.state == TaskState::Assigned && task.desired <= TaskState::Running;
            let ending = |task: &&Arc<Task>| !task.status.state.is_terminal() && task.desired > TaskState::Running;
            let view = self.view();
            let report = |task: &Arc<Task>, state| {
                let container = Some(ContainerStatus { container_id: "ab".repeat(32), ..ContainerStatus::default() });
                let status = TaskStatus { state, timestamp: now, container, ..task.status.clone() };
                Change::TaskStatus { task: task.id, status }
            };
            let mut reports: Vec<_> =
                view.tasks().filter(starting).map(|task| report(task, TaskState::Running)).collect();
            reports.extend(view.tasks().filter(ending).map(|task| report(task, TaskState::Shutdown)));
            let pulled = |task: &Arc<Task>| {
                let request = task.pull.as_ref().filter(|_| task.is_wanted())?.request;
                let pulled = model::PullResult { request, error: String::new(), cause: Default::default() };
                let status = TaskStatus { pulled: Some(pulled), ..task.status.clone() };
                (status != task.status).then_some(Change::TaskStatus { task: task.id, status })
            };
            reports.extend(view.tasks().filter(|task| task.status.state == TaskState::Running).filter_map(pulled));
            if txns.is_empty() && reports.is_empty() {
                return;
            }
            for txn in txns {
                self.commit(txn).unwrap();
            }
            self.apply(reports);
        }
    }

    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
    }

    pub fn stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }

    pub fn seconds(&self) -> i64 {
        self.now().0 / 1000
    }

    /// Makes a swarm of this node alone.
    pub fn found(&self) -> NodeId {
        let node = NodeId(draw());
        let cluster = ClusterId(draw());
        let secret = || JoinSecret { secret: Sensitive::new(NodeId(draw()).to_string()), expires: None };
        let founded = model::Cluster {
            id: cluster,
            meta: Meta::default(),
            spec: ClusterSpec::default(),
            ca: ClusterCa { certificate_der: b"certificate".to_vec(), sealed_key: Sensitive::default() },
            ca_rotation: None,
            worker_secret: secret(),
            manager_secret: secret(),
            gossip_keys: Vec::new(),
            access_tokens: Vec::new(),
            single_use_tokens: Vec::new(),
            sealed_unlock_key: Sensitive::default(),
            image_policy: Arc::default(),
            alerting: Default::default(),
            quotas: Vec::new(),
            epochs: Vec::new(),
            drill: None,
            is_isolated: false,
            recovered: None,
            removed_projects: Vec::new(),
            renames: Vec::new(),
            restores: Vec::new(),
            held: Vec::new(),
            feature_level: swarm_core::feature::LEVEL,
        };
        let platform = Platform { os: "linux".into(), architecture: "amd64".into() };
        let resources = Resources { nano_cpus: 2_000_000_000, memory_bytes: 1 << 30, ..Resources::default() };
        let hostname = "host1".to_owned();
        let description = NodeDescription { hostname, platform, resources, ..NodeDescription::default() };
        let member = Node {
            id: node,
            meta: Meta::default(),
            spec: NodeSpec { role: NodeRole::Manager, ..NodeSpec::default() },
            description: Some(description),
            status: NodeStatus { state: NodeState::Ready, addr: Some(ADDR.into()), ..NodeStatus::default() },
            raft: Some(RaftMember { raft_id: 1, voter: true }),
            certificate_role: NodeRole::Manager,
        };
        let networks = control::predefined_networks([NetworkId(draw()), NetworkId(draw()), NetworkId(draw())]);
        let mut changes =
            vec![Change::Create(Object::Cluster(Arc::new(founded))), Change::Create(Object::from(member))];
        changes.extend(networks.map(|network| Change::Create(Object::Network(Arc::new(network)))));
        self.apply(changes);
        let addr = SocketAddr::from((ADDR, PORT));
        self.set_status(|status| {
            *status = SwarmStatus {
                state: SwarmState::Active,
                error: String::new(),
                cluster: Some(cluster),
                node: Some(node),
                addr: Some(ADDR.into()),
                manager: true,
                leader: Some(node),
                managers: vec![ManagerPeer { node, addr, reachable: true }],
                unreachable: BTreeSet::new(),
            };
        });
        node
    }

    /// A worker with a name.
    pub fn add_worker(&self, name: &str) -> NodeId {
        let node = NodeId(draw());
        let description = NodeDescription { hostname: name.to_owned(), ..NodeDescription::default() };
        self.apply(vec![Change::Create(Object::from(Node {
            id: node,
            meta: Meta::default(),
            spec: NodeSpec::default(),
            description: Some(description),
            status: NodeStatus { state: NodeState::Ready, ..NodeStatus::default() },
            raft: None,
            certificate_role: NodeRole::Worker,
        }))]);
        node
    }

    pub fn set_node_state(&self, node: NodeId, state: NodeState) {
        let status = NodeStatus { state, ..self.view().node(node).unwrap().status.clone() };
        self.apply(vec![Change::NodeStatus { node, status }]);
    }

    /// Gives a service a task that runs on this node.
    pub fn run_task(&self, service: ServiceId, slot: u64) -> TaskId {
        self.run_task_on(self.status().node.unwrap(), service, slot, &"ab".repeat(32))
    }

    /// Gives a service a task that runs on a node.
    pub fn run_task_on(&self, node: NodeId, service: ServiceId, slot: u64, container: &str) -> TaskId {
        let view = self.view();
        let service = view.service(service).unwrap();
        let id = TaskId(draw());
        let container = ContainerStatus { container_id: container.to_owned(), pid: 7, ..ContainerStatus::default() };
        let status = TaskStatus {
            state: TaskState::Running,
            timestamp: self.now(),
            message: "started".into(),
            container: Some(container),
            ..TaskStatus::default()
        };
        let task = Task {
            node: Some(node),
            spec_version: service.spec_version,
            service_name: service.spec.name.clone(),
            service_labels: service.spec.labels.clone(),
            status,
            ..Task::new(id, service.id, slot, Arc::new(service.spec.task.clone()))
        };
        self.apply(vec![Change::Create(Object::Task(Arc::new(task)))]);
        id
    }
}

impl crate::backend::Cluster for FakeCluster {
    fn status(&self) -> SwarmStatus {
        self.state().status.clone()
    }

    fn read(&self) -> BoxFuture<'_, Result<View, Unavailable>> {
        Box::pin(async {
            if self.state().cut_off {
                std::future::pending::<()>().await;
            }
            self.status()
                .manager
                .then(|| self.view())
                .ok_or_else(|| Unavailable { message: "it has no store".to_owned(), code: None })
        })
    }

    fn known(&self) -> Option<View> {
        let behind = self.state().behind.clone();
        self.status().manager.then(|| behind.unwrap_or_else(|| self.view()))
    }

    fn dial(&self, node: NodeId, _: Duration) -> Answer<'_, Dialled> {
        let peer = self.peers.lock().unwrap().get(&node).cloned();
        Box::pin(async move {
            let (connections, api_version) =
                peer.ok_or_else(|| Failure::Unavailable("no answer from 192.0.2.9:2377".to_owned()))?;
            // Small, so that whatever is longer has to be read while it is written.
            let (near, far) = tokio::io::duplex(1024);
            connections.send(Box::new(far)).await.map_err(|_| Failure::Unavailable("it is gone".to_owned()))?;
            Ok(Dialled { io: Box::new(near), api_version })
        })
    }

    fn submit(&self, txn: Txn) -> BoxFuture<'_, Result<(), SubmitError>> {
        if let Some(first) = self.racing.lock().unwrap().pop_front() {
            self.commit(first).unwrap();
        }
        Box::pin(async { self.commit(txn) })
    }

    fn deliver_audit(&self, records: Vec<swarm_core::audit_log::Record>) -> Answer<'_, ()> {
        Box::pin(async {
            let unavailable = |error: &dyn std::error::Error| Failure::Unavailable(error.to_string());
            let node = self.status().node.filter(|_| !self.state().cut_off);
            let node = node.ok_or_else(|| Failure::Unavailable("no leader".to_owned()))?;
            let txn = swarm_core::audit_log::accept(&self.view(), node, records, self.now());
            self.commit(txn.map_err(|error| unavailable(&error))?).map_err(|error| unavailable(&error))
        })
    }

    fn audit_changed(&self, seen: u64) -> BoxFuture<'_, u64> {
        let mut commits = self.watchers.subscribe();
        Box::pin(async move {
            while self.view().audit().last_id() == seen {
                let _ = commits.recv().await;
            }
            self.view().audit().last_id()
        })
    }

    fn watch(&self) -> BoxStream<'static, Watched> {
        let receiver = self.watchers.subscribe();
        stream::unfold(receiver, |mut receiver| async move {
            match receiver.recv().await {
                Ok(watched) => Some((watched, receiver)),
                Err(broadcast::error::RecvError::Lagged(_)) => Some((Watched::Resync, receiver)),
                Err(broadcast::error::RecvError::Closed) => None,
            }
        })
        .boxed()
    }

    fn init(&self, request: InitRequest) -> Answer<'_, NodeId> {
        drop(request);
        Box::pin(async { Ok(self.found()) })
    }

    fn join(&self, request: JoinRequest) -> Answer<'_, ()> {
        let remote = request.remote_addrs.join(",");
        Box::pin(async move { Err(Failure::Unavailable(format!("can't reach {remote}"))) })
    }

    fn leave(&self, force: bool) -> Answer<'_, ()> {
        Box::pin(async move {
            if !force {
                return Err(Failure::Unavailable(
                    "You are attempting to leave the swarm on a node that is participating as a manager.".into(),
                ));
            }
            let mut state = self.state();
            *state = State::default();
            Ok(())
        })
    }

    fn join_tokens(&self, cluster: &model::Cluster) -> JoinTokens {
        let token = |secret: &JoinSecret| Sensitive::new(format!("SWMTKN-1-digest-{}", secret.secret.expose()));
        JoinTokens { worker: token(&cluster.worker_secret), manager: token(&cluster.manager_secret) }
    }

    fn logs(&self, selector: LogSelector, options: LogOptions) -> Answer<'_, LogRecords> {
        let records = self.state().logs.clone();
        let services = selector.services(&self.known().unwrap_or_default());
        let wanted = records.into_iter().filter(move |record| match selector {
            LogSelector::Service(_) | LogSelector::Stack { .. } => {
                record.source.is_some_and(|source| services.contains(&source.service))
            }
            LogSelector::Task(id) => record.source.is_some_and(|source| source.task == id),
        });
        let mut wanted: Vec<_> = wanted.collect();
        if let Some(tail) = options.tail {
            wanted.drain(..wanted.len().saturating_sub(tail as usize));
        }
        let records = stream::iter(wanted).map(Ok);
        let records = if options.follow { records.chain(stream::pending()).boxed() } else { records.boxed() };
        Box::pin(async move { Ok(records) })
    }

    fn binaries(&self) -> Result<std::sync::Arc<dyn crate::backend::Binaries>, Failure> {
        Err(Failure::NotImplemented("upgrading"))
    }

    fn unlock_key(&self) -> Answer<'_, Sensitive<String>> {
        let view = self.view();
        let sealed = view.cluster().map(|cluster| cluster.sealed_unlock_key.expose().clone()).unwrap_or_default();
        Box::pin(async move { Ok(Sensitive::new(String::from_utf8(sealed).unwrap())) })
    }

    fn new_unlock_key(&self) -> Answer<'_, Sensitive<Vec<u8>>> {
        Box::pin(async { Ok(Sensitive::new(format!("SWMKEY-1-{:032x}", draw()).into_bytes())) })
    }

    fn unlock(&self, key: Sensitive<String>) -> Answer<'_, ()> {
        Box::pin(async move {
            if key != self.unlock_key().await? {
                return Err(Failure::Unauthorized("swarm could not be unlocked: invalid key provided".to_owned()));
            }
            self.set_status(|status| (status.state, status.manager) = (SwarmState::Active, true));
            Ok(())
        })
    }

    fn random(&self) -> u128 {
        draw()
    }

    fn now(&self) -> WallTime {
        let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
        WallTime(since.as_millis() as i64)
    }

    fn answering(&self) -> BoxFuture<'_, BTreeSet<NodeId>> {
        let reachable = self.status().managers.into_iter().filter(|manager| manager.reachable);
        let reachable = reachable.map(|manager| manager.node).collect();
        Box::pin(async move { reachable })
    }

    fn replicating(&self) -> BoxFuture<'_, BTreeSet<NodeId>> {
        self.answering()
    }

    fn issue_client(&self, _: AccessId, _: Vec<u8>) -> Answer<'_, IssuedClient> {
        not_implemented("certificates for clients")
    }

    fn next_authority(&self, _: Option<SigningCa>) -> Answer<'_, model::ClusterCa> {
        not_implemented("changing the certificate authority")
    }

    fn measure(&self) -> Answer<'_, Measurements> {
        Box::pin(async { Ok(Measurements::default()) })
    }

    fn member_counters(&self) -> BoxFuture<'_, Option<MemberCounters>> {
        Box::pin(async { self.status().node.map(|_| MemberCounters::default()) })
    }

    fn doctor(&self, _: DoctorRequest) -> Answer<'_, serde_json::Value> {
        not_implemented("checking the host")
    }

    fn backup(&self) -> Answer<'_, Sensitive<Vec<u8>>> {
        not_implemented("taking a backup")
    }

    fn restore(&self, _: RestoreRequest) -> Answer<'_, RestoreReport> {
        not_implemented("restoring a backup")
    }
}

/// A host with images and volumes in memory; its registry knows one image, `redis:7`.
#[derive(Default)]
pub struct FakeLocal {
    pub images: Mutex<Vec<ImageRecord>>,
    volumes: Mutex<Vec<VolumeRecord>>,
    pub containers: Mutex<Vec<ContainerRecord>>,
    pub networks: Mutex<swarm_core::standalone::networks::Networks>,
    /// Limits and policies that containers were given later.
    pub updates: Mutex<Vec<(Option<model::ContainerLimits>, Option<model::ContainerRestart>)>>,
    /// Bytes of what was loaded or imported last.
    pub uploaded: Arc<Mutex<Vec<u8>>>,
    pub pulled_with: Mutex<Option<RegistryAuth>>,
    /// Signal and time of the containers that were stopped.
    pub stopped_with: Mutex<Vec<(String, Option<i64>)>>,
    /// What was done to containers beside, in order: `pause`, `resize 30x100`, and what was told of.
    pub done: Mutex<Vec<String>>,
    pub log: Mutex<Vec<LogRecord>>,
    pub stats: Mutex<ContainerStats>,
    pub processes: Mutex<Vec<ProcessRecord>>,
    pub unpacked: Mutex<Option<(ArchiveTarget, Vec<u8>)>>,
    /// Ends the containers that are waited for.
    pub ends: Mutex<Vec<tokio::sync::oneshot::Sender<ContainerEnd>>>,
    /// Nobody listens any more to an output without end.
    pub left: Arc<tokio::sync::watch::Sender<bool>>,
    events: Events,
}

struct Events(broadcast::Sender<LocalEvent>);

impl Default for Events {
    fn default() -> Self {
        Self(broadcast::Sender::new(64))
    }
}

impl FakeLocal {
    /// Something happens on this host.
    pub fn tell(&self, kind: &'static str, action: &str, id: &str, attributes: &[(&str, &str)], time_ns: i64) {
        let attributes = attributes.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let event = LocalEvent { kind, action: action.to_owned(), id: id.to_owned(), attributes, time_ns };
        self.events.0.send(event).expect("a server listens");
    }
}

pub fn image(reference: &str) -> ImageRecord {
    let configuration = serde_json::json!({
        "architecture": "amd64", "os": "linux", "created": "2024-01-02T03:04:05Z",
        "config": { "Env": ["A=1"], "Cmd": ["run"], "Labels": { "team": "a" } },
        "rootfs": { "type": "layers", "diff_ids": ["sha256:11"] },
        "history": [{ "created": "2024-01-02T03:04:05Z", "created_by": "COPY" }],
    });
    ImageRecord {
        id: format!("sha256:{:064x}", draw()),
        repo_tags: vec![reference.to_owned()],
        size_bytes: 1000,
        created_s: 1_704_164_645,
        configuration,
        ..ImageRecord::default()
    }
}

impl Host for FakeLocal {
    fn route_minutes(&self, _: i64) -> Answer<'_, BTreeMap<i64, Vec<RouteMinute>>> {
        Box::pin(async { Ok(BTreeMap::new()) })
    }

    fn info(&self) -> Answer<'_, HostInfo> {
        let info = HostInfo {
            hostname: "host1".into(),
            version: "0.1.0".into(),
            architecture: "amd64".into(),
            machine: "x86_64".into(),
            cgroup_driver: "cgroupfs".into(),
            cgroup_version: 2,
            cpus: 2,
            memory_bytes: 1 << 30,
            insecure_registries: vec!["10.0.0.1:5000".into()],
            ..HostInfo::default()
        };
        Box::pin(async { Ok(info) })
    }

    fn layer_usage(&self) -> Answer<'_, LayerUsage> {
        Box::pin(async { Ok(LayerUsage { layers_bytes: 1000, used_layers_bytes: 950 }) })
    }

    /// Each volume holds seven bytes.
    fn volume_bytes(&self, names: BTreeSet<String>) -> Answer<'_, BTreeMap<String, i64>> {
        Box::pin(async { Ok(names.into_iter().map(|name| (name, 7)).collect()) })
    }

    /// Each running container uses 4096 bytes. Its service is in its label.
    fn sample(&self) -> Answer<'_, NodeSample> {
        let containers = self.containers.lock().unwrap();
        let running = containers.iter().filter(|container| container.state == ContainerState::Running);
        let containers = running.map(|container| ContainerSample {
            id: container.id.clone(),
            name: container.name.clone(),
            task: container.task,
            service: container.labels.get("com.docker.swarm.service.id").and_then(|id| id.parse().ok()),
            labels: Arc::new(container.labels.clone()),
            stats: ContainerStats { memory_bytes: 4096, ..ContainerStats::default() },
            ..ContainerSample::default()
        });
        let sample = NodeSample { containers: containers.collect(), is_complete: true, ..NodeSample::default() };
        Box::pin(async { Ok(sample) })
    }

    /// The service of each container has a route with one successful request.
    fn node_counters(&self) -> BoxFuture<'_, NodeCounters> {
        Box::pin(async {
            let routes = self.sample().await.unwrap().containers.into_iter().filter_map(|container| {
                let service_name = container.labels.get("com.docker.swarm.service.name")?.clone();
                Some(RouteCounters {
                    canaries: None,
                    ejected: Vec::new(),
                    routes: Default::default(),
                    service: container.service?,
                    service_name,
                    responses: [0, 1, 0, 0, 0],
                    unanswered: 0,
                    latency: Default::default(),
                    in_flight: 0,
                })
            });
            NodeCounters { routes: Some(routes.collect()), ..NodeCounters::default() }
        })
    }

    fn events(&self) -> BoxStream<'static, LocalEvent> {
        let next = |mut events: broadcast::Receiver<LocalEvent>| async move {
            let event = events.recv().await.ok()?;
            Some((event, events))
        };
        stream::unfold(self.events.0.subscribe(), next).boxed()
    }
}

impl Volumes for FakeLocal {
    fn volumes(&self) -> Answer<'_, Vec<VolumeRecord>> {
        let volumes = self.volumes.lock().unwrap().clone();
        Box::pin(async { Ok(volumes) })
    }

    fn create_volume(&self, volume: VolumeRecord) -> Answer<'_, VolumeRecord> {
        self.volumes.lock().unwrap().push(volume.clone());
        Box::pin(async { Ok(volume) })
    }

    fn remove_volume<'a>(
        &'a self,
        name: &'a str,
        _: swarm_core::trash::Disposal,
    ) -> Answer<'a, Option<swarm_core::trash::Entry>> {
        let mut volumes = self.volumes.lock().unwrap();
        let before = volumes.len();
        volumes.retain(|volume| volume.name != name);
        let found = volumes.len() < before;
        let absent = move || Failure::NotFound(format!("get {name}: no such volume"));
        Box::pin(async move { found.then_some(None).ok_or_else(absent) })
    }

    fn volume_data(&self) -> Result<Arc<dyn VolumeData>, Failure> {
        Err(Failure::NotImplemented("copying volumes"))
    }

    fn is_volume_reserved(&self, _: &str) -> bool {
        false
    }
}
