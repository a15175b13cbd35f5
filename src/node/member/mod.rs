//! A node as a member of a cluster: its transport, gossip and agent, and, by its role, its manager.

mod alone;
pub(crate) mod ask;
mod authorities;
pub(crate) mod conditions;
mod duplicate;
mod entry;
mod expired;
mod gossip;
mod leaving;
mod moving;
mod names;
mod reach;
mod removed;
mod restart;
mod restore;
mod unlock;
mod vault;
mod volumes;

pub use duplicate::Duplicate;

use crate::agent::engine::{Fabric, FabricMember};
use crate::agent::{Agent, AgentParts, ClusterInfo, Introduction, RecordError, Records, SessionControl};
use crate::backup::rejoin::Responder;
use crate::clock::Clock;
use crate::disk::{DataDir, DiskError, ManagerKeys, MemberState};
use crate::gossip_view::GossipView;
use crate::manager::{Addresses, Manager, ManagerEnd, ManagerParts};
use crate::managers::Managers;
use crate::node::{MemberStatus, NodeContext};
use crate::ports::PortChecker;
use crate::raft::RaftError;
use crate::storage::{DataKey, StorageError};
use crate::transport::{Endpoint, ServeGuard, TransportError};
use ask::{ask_leader, unexpected};
use authorities::described;
use gossip::Gossip;
use pki::{TrustError, UnlockKey};
use rand::RngExt;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use swarm_core::NodeId;
use swarm_core::backoff::Backoff;
use swarm_core::membership::Absence;
use swarm_core::model::NodeRole;
use swarm_core::trust::{KnownManagers, renewal_time};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use vault::Vault;
use wire::pb::control::{reply::Reply, request::Request};
use wire::{Wire, WireError, pb};

/// After the leader has taken this manager out of the group, until it goes: several heartbeats of the log.
const LINGER: Duration = Duration::from_secs(2);
/// After a change of the cluster could not be followed, before it is tried again: at first, and at most.
const RETRY: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(30);
/// How often a node with an expired certificate asks whether it has been readmitted.
const READMISSION_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Longest pause before a manager that failed is started again: a full disk has room again when a person made some.
const MANAGER_RETRY_MAX: Duration = Duration::from_secs(8);
/// For the agent's last operation on the network when the node stops.
const AGENT_END: Duration = Duration::from_secs(5);
/// Longest look ahead for the renewal of a certificate: the clock may be set meanwhile.
const RENEWAL_LOOK: Duration = Duration::from_secs(3600);

/// Why a node did not become, or stay, a member.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    #[error(transparent)]
    Token(#[from] swarm_core::trust::TokenError),
    #[error(transparent)]
    Transport(#[from] TransportError),
    #[error(transparent)]
    Trust(#[from] TrustError),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error(transparent)]
    Log(#[from] RaftError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Restore(#[from] backup::RestoreError),
    #[error(transparent)]
    Gossip(#[from] crate::gossip::GossipError),
    #[error(transparent)]
    GossipKeys(#[from] crate::gossip::KeyRingError),
    #[error(transparent)]
    Generation(#[from] crate::gossip::GenerationError),
    #[error(transparent)]
    Duplicate(#[from] Duplicate),
    #[error("cannot start this node's network: {0}")]
    Fabric(#[from] crate::agent::engine::EngineError),
    #[error("cannot decode the manager's response (it may run a newer version of swarm): {0}")]
    Wire(#[from] WireError),
    /// By the managers, in their words.
    #[error("{0}")]
    Refused(String),
    /// By the managers, in their words: what is asked for is not free now, and may be later.
    #[error("{0}")]
    InUse(String),
    #[error("no manager responded within {} s: {last}", waited.as_secs())]
    NoManager { waited: Duration, last: String },
    #[error(
        "this node's membership state is incomplete: {0} (run \"swarm leave --force\", then join again; leaving deletes this node's tasks and Raft log, and keeps its volumes)"
    )]
    Incomplete(&'static str),
    /// The first line is docker's.
    #[error(
        "swarm could not be unlocked: invalid key provided (a manager that was offline when the key was rotated \
         needs the previous key)"
    )]
    WrongUnlockKey,
    #[error("swarm is not locked")]
    NotLocked,
    #[error("Swarm is encrypted and locked. Please unlock it first or use `--force` to ignore this message.")]
    Locked,
    #[error(
        "This node is not a swarm manager, and has no state to create a new cluster from. Use --force-new-cluster \
         on a manager."
    )]
    NoState,
    /// Not an error for people: the member looks again.
    #[error("waiting for the other managers to remove this one from the Raft group")]
    Lingering,
    #[error(
        "You are attempting to leave the swarm on a node that is participating as a manager. Demote it first (swarm node demote), or use --force: {consequence}"
    )]
    IsManager { consequence: String },
}

impl MemberError {
    /// Waiting is no failure.
    pub fn unless_lingering(self) -> Result<(), Self> {
        match self {
            Self::Lingering => Ok(()),
            error => Err(error),
        }
    }
}

/// Something the member has to follow.
#[derive(Debug)]
pub enum Event {
    /// The leader said something of the cluster.
    Cluster(ClusterInfo),
    /// Gossip sees the nodes differently.
    Gossip,
    /// The addresses of the host are others.
    Moved(MemberState),
    /// The manager ended by itself.
    ManagerEnded(ManagerEnd),
    /// This manager's store has other settings of the cluster.
    Settings,
    /// The leader rejected this daemon; the member has to be stopped.
    Rejected(Duplicate),
    /// It is time to look again: a change was not followed, or the certificate gets old.
    Again,
}

/// A running member.
pub struct Member {
    vault: Vault,
    state: MemberState,
    endpoint: Endpoint,
    gossip: Gossip,
    gossip_view: watch::Sender<GossipView>,
    agent: Agent,
    session: SessionControl,
    fabric: Arc<dyn Fabric>,
    next_look: Instant,
    managers: Managers,
    addresses: Addresses,
    manager: Option<Manager>,
    wanted_role: NodeRole,
    clock: Clock,
    stop: CancellationToken,
    cluster: watch::Receiver<Option<ClusterInfo>>,
    /// Decides when within its window this node renews, so that not all do at once.
    jitter: u8,
    /// When what could not be followed is tried again, and the pause before the time after that.
    retry_at: Option<Instant>,
    retry_pause: Backoff,
    unlisted_since: Option<Instant>,
    /// Version of the cluster's settings that this manager went by last.
    settings_seen: u64,
    /// Why the manager does not run, and how long it is left alone when it fails again; empty while it runs.
    manager_failed: String,
    manager_pause: Duration,
    manager_began: Instant,
    /// Ends what keeps removed nodes away.
    removals: Option<DropGuard>,
    /// The session lasts as long as this node says who it is.
    introduction: watch::Sender<Introduction>,
    reach: watch::Receiver<Option<reach::Verdict>>,
    names: watch::Sender<crate::disk::ManagerNames>,
    _logs: ServeGuard,
    _carried: ServeGuard,
    _rejoin: ServeGuard,
    _ports: ServeGuard,
}

impl Member {
    /// Takes up the place recorded on disk.
    pub async fn resume(options: &NodeContext, dir: &DataDir, state: MemberState) -> Result<Self, MemberError> {
        let vault = Vault::load(dir)?;
        if vault.is_locked() {
            tracing::warn!("this manager is locked; its containers keep running. Run \"swarm unlock\" to unlock it");
        }
        let recorded = state.advertise;
        let state = moving::moved(&state, &moving::host_addresses());
        duplicate::check(vault.peer().node, recorded, &state, &options.clock).await?;
        let endpoint = entry::bind(state.listen, vault.identity()).await?;
        let start = Start { options, dir, vault, state, endpoint: endpoint.clone(), resumes: true };
        let started = Self::start(start).await;
        if started.is_err() {
            endpoint.close().await;
        }
        started
    }

    /// Starts all parts. After an error none runs; closing the endpoint is the caller's.
    async fn start(start: Start<'_>) -> Result<Self, MemberError> {
        let stop = CancellationToken::new();
        let mut manager = None;
        let started = Self::start_parts(start, stop.clone(), &mut manager).await;
        if started.is_err() {
            stop.cancel();
            if let Some(manager) = manager {
                manager.stop().await;
            }
        }
        started
    }

    /// The manager is handed out as soon as it runs: it has to be stopped when a later part does not start.
    async fn start_parts(
        start: Start<'_>,
        stop: CancellationToken,
        manager: &mut Option<Manager>,
    ) -> Result<Self, MemberError> {
        let Start { options, dir, vault, state, endpoint, resumes } = start;
        let node = vault.peer().node;
        let managers = Managers::new(state.managers.iter().copied());
        let control = SocketAddr::new(state.advertise, state.listen.port());
        let local = if state.listen.ip().is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { state.listen.ip() };
        managers.set_own(node, SocketAddr::new(local, state.listen.port()));
        let role = vault.peer().role;
        let mut description = options.description_at(state.data_path_port);
        let mut gossip = Gossip::start(node, role, &description, &state, dir, &options.clock).await?;
        gossip.handle().set_absence(vault.is_locked().then_some(Absence::Locked)).await;
        let (gossip_view, gossip_seen) = watch::channel(GossipView::default());
        gossip_view.send_modify(|view| gossip.update(view));
        let session =
            SessionControl::new(gossip_seen.clone(), options.certificates.clone(), options.maintenance.clone());
        let addresses =
            Addresses { managers: managers.clone(), gossip: gossip_seen, own: (node, watch::Sender::new(control)) };
        let overlay = FabricMember {
            node,
            listen: SocketAddr::new(state.listen.ip(), state.data_path_port),
            advertise: state.advertise,
        };
        options.fabric.open(overlay).await?;
        endpoint.set_public_addresses(state.public.clone());
        if let Some(socket) = options.fabric.control_socket().await? {
            gossip.handle().use_tunnel(endpoint.use_tunnel(socket)?).await;
        }
        // As before the restart, so that peers keep their paths until the first check.
        let known = options.fabric.applied().await.and_then(|it| it.peers.get(&node)?.location.clone());
        managers.set_outbound_only(known.is_some_and(|location| location.is_outbound_only));
        let local = reach::local_addresses(state.data_path);
        swarm_core::location::describe(&mut description, managers.is_outbound_only(), &local);
        let keys = vault.manager_keys(dir);
        let mut manager_failed = String::new();
        if let Some(keys) = keys {
            managers.moved(node, control);
            match start_manager(dir, keys, node, &endpoint, &addresses, options).await {
                Ok(started) => *manager = Some(started),
                // Its containers go on, and it can still leave.
                Err(error) if resumes => {
                    let error = crate::error::chain(&error);
                    tracing::error!(error, "failed to start this node's manager; retrying");
                    manager_failed = error;
                }
                Err(error) => return Err(error),
            }
        }
        let introduction =
            Introduction { description: described(description, vault.identity()), addr: Some(state.data_path) };
        let (introduce, introduction) = watch::channel(introduction);
        let records = Records::open(&dir.agent())?;
        let parts = AgentParts {
            engine: options.engine.clone(),
            fabric: options.fabric.clone(),
            gossip: gossip.handle().clone(),
            records: records.clone(),
            endpoint: endpoint.clone(),
            managers: managers.clone(),
            introduction,
            session: session.clone(),
            clock: options.clock.clone(),
        };
        let (engine, control) = (options.engine.clone(), session.clone());
        let report = move || volumes::report(engine.clone(), control.clone());
        options.controllers.tasks.spawn("volume-reports", &stop, report);
        let agent = Agent::start_supervised(parts, &options.controllers.tasks, stop.clone()).await?;
        let monitor = conditions::Monitor {
            data_dir: dir.agent(),
            engine: options.engine.clone(),
            fabric: options.fabric.clone(),
            session: session.clone(),
            endpoint: endpoint.clone(),
            clock: options.clock.clone(),
            tasks: options.controllers.tasks.clone(),
            introduction: introduce.clone(),
        };
        options.controllers.tasks.spawn("node-conditions", &stop, move || conditions::run(monitor.clone()));
        let retry_at = (keys.is_some() && manager.is_none()).then(|| Instant::now() + RETRY);
        let manager = manager.take();
        let cluster = agent.cluster();
        let logs = crate::logs::serve(&endpoint, options.engine.clone());
        let carried = crate::carry::serve(&endpoint, options.carrier.clone());
        let (hostname, connected) = (options.description.hostname.clone(), agent.connected());
        let rejoin = Responder { hostname, connected, addresses: addresses.clone(), records }.serve(&endpoint);
        let ports = PortChecker::new(endpoint.clone(), gossip.handle().members()).serve();
        let (verdict, reach) = watch::channel(None);
        let checker = reach::Checker {
            node,
            endpoint: endpoint.clone(),
            managers: managers.clone(),
            own: addresses.own.1.subscribe(),
            connected: agent.connected(),
            gossip: gossip.handle().members(),
            introduction: introduce.clone(),
            verdict,
        };
        options.controllers.tasks.spawn("reachability", &stop, move || checker.clone().run());
        let names = watch::Sender::new(state.names.clone());
        let resolver = names::Resolver {
            endpoint: endpoint.clone(),
            managers: managers.clone(),
            names: names.subscribe(),
            connected: agent.connected(),
        };
        options.controllers.tasks.spawn("manager-names", &stop, move || resolver.clone().run());
        let mut member = Self {
            names,
            wanted_role: vault.peer().role,
            vault,
            state,
            endpoint,
            gossip,
            gossip_view,
            agent,
            session,
            fabric: options.fabric.clone(),
            next_look: Instant::now(),
            managers,
            addresses,
            manager,
            clock: options.clock.clone(),
            stop,
            cluster,
            jitter: rand::rng().random(),
            retry_at,
            retry_pause: Backoff::new(RETRY, RETRY_MAX),
            unlisted_since: None,
            settings_seen: 0,
            manager_failed,
            manager_pause: RETRY,
            manager_began: Instant::now(),
            removals: None,
            introduction: introduce,
            reach,
            _logs: logs,
            _carried: carried,
            _rejoin: rejoin,
            _ports: ports,
        };
        member.follow_removals();
        Ok(member)
    }

    /// As a manager this node goes by the store in whom it turns away, as a worker by what managers tell it.
    fn follow_removals(&mut self) {
        // First of all: what followed the store of before says nothing any more.
        self.removals = None;
        if self.manager.is_none() {
            let nodes = |info: &ClusterInfo| info.managers.iter().map(|(node, _)| *node).collect();
            let known = self.cluster.borrow().as_ref().map(|info| KnownManagers::exactly(nodes(info)));
            self.endpoint.set_managers(known);
        }
        self.removals = self.manager.as_ref().map(|manager| {
            let stop = self.stop.child_token();
            let feed = manager.writer().feed.clone();
            let follow = removed::follow(feed, self.endpoint.clone(), self.gossip.handle().clone(), stop.clone());
            tokio::spawn(follow);
            stop.drop_guard()
        });
    }

    /// This node's id.
    pub fn node(&self) -> NodeId {
        self.vault.peer().node
    }

    /// Why this node's manager does not run although it should; empty when it does.
    pub fn trouble(&self) -> String {
        match (&self.manager, self.wanted_role) {
            _ if self.has_expired() => {
                format!("This node's certificate has expired: run \"swarm node readmit {}\" on a manager", self.node())
            }
            (None, NodeRole::Manager) if !self.manager_failed.is_empty() => {
                format!("This node's manager is not running and is being restarted: {}", self.manager_failed)
            }
            (None, NodeRole::Manager) | (Some(_), _) | (None, NodeRole::Worker) => String::new(),
        }
    }

    /// Its place, for the handle.
    pub fn status(&self) -> MemberStatus {
        // A manager on its way out serves nobody any more.
        let manager = self.manager.as_ref().filter(|_| self.wanted_role == NodeRole::Manager);
        MemberStatus {
            cluster: self.vault.peer().cluster,
            locked: self.vault.is_locked(),
            node: self.node(),
            advertise: self.state.advertise,
            endpoint: self.endpoint.clone(),
            managers: self.managers.clone(),
            addresses: self.addresses.clone(),
            ports: PortChecker::new(self.endpoint.clone(), self.gossip.handle().members()),
            writer: manager.map(|manager| manager.writer().clone()),
            issuer: manager.map(|manager| manager.issuer().clone()),
            sealing_key: manager.map(|manager| manager.sealing_key().clone()),
        }
    }

    /// The next thing to follow.
    pub async fn next_event(&mut self) -> Event {
        let due = self.renewal_due();
        // What could not be done is tried again in its time, not at once.
        let retry_at = self.retry_at;
        let mut ended = self.manager.as_ref().map(Manager::ended);
        let mut settings = self.manager.as_ref().map(|manager| manager.writer().feed.views.clone());
        tokio::select! {
            info = cluster_changed(&mut self.cluster) => info.map_or(Event::Again, Event::Cluster),
            state = moving::changed(&self.state, &mut self.next_look) => Event::Moved(state),
            Ok(()) = self.reach.changed() => {
                let source = self.reach.borrow().and_then(|verdict| verdict.source);
                source.and_then(|source| moving::observed(&self.state, source)).map_or(Event::Gossip, Event::Moved)
            }
            () = self.gossip.changed() => Event::Gossip,
            original = self.session.rejected() => {
                Event::Rejected(Duplicate { node: self.vault.peer().node, original: original.ip().to_canonical() })
            }
            () = sleep(due.min(RENEWAL_LOOK)), if retry_at.is_none() => Event::Again,
            reason = manager_ended(&mut ended) => Event::ManagerEnded(reason),
            () = unlock::settings_after(self.settings_seen, &mut settings) => Event::Settings,
            () = sleep_until(retry_at.unwrap_or_else(Instant::now)), if retry_at.is_some() => Event::Again,
        }
    }

    fn renewal_due(&self) -> Duration {
        if self.vault.is_locked() {
            // It can't ask for anything.
            return RENEWAL_LOOK;
        }
        renewal_time(self.vault.peer().validity, self.jitter).since(self.clock.wall())
    }

    /// Follows an event. On an error it is tried again later.
    pub async fn handle(&mut self, options: &NodeContext, dir: &DataDir, event: Event) -> Result<(), MemberError> {
        match event {
            Event::Cluster(info) => {
                self.managers.replace(info.managers);
                self.endpoint.set_public_addresses(info.public);
                self.names.send_modify(|names| names.public = info.names);
                self.wanted_role = info.role;
                if self.manager.is_none() {
                    self.follow_removals();
                }
                self.retry_pause.reset();
            }
            Event::Gossip => {
                self.gossip_view.send_modify(|view| self.gossip.update(view));
                self.managers.set_cluster_size(self.gossip_view.borrow().members.len() + 1);
                for (node, address) in &self.gossip.managers {
                    self.managers.moved(*node, *address);
                }
                return Ok(());
            }
            Event::Rejected(duplicate) => return Err(duplicate.into()),
            Event::Moved(state) => return self.follow_address(dir, state).await,
            Event::ManagerEnded(end) => {
                self.manager = None;
                self.follow_removals();
                match end {
                    // A later promotion begins with an empty log.
                    ManagerEnd::Removed => self.vault.opened()?.forget_manager(dir)?,
                    ManagerEnd::Failed(reason) => {
                        self.leave_manager_alone(reason);
                        return Ok(());
                    }
                    ManagerEnd::Stopped => {}
                }
            }
            Event::Again if self.vault.is_locked() => return Ok(()),
            Event::Settings | Event::Again => {}
        }
        let followed = self.follow(options, dir).await;
        if matches!(followed, Ok(()) | Err(MemberError::Lingering)) {
            self.retry_pause.reset();
        }
        self.retry_at = match &followed {
            Ok(()) => None,
            Err(MemberError::Lingering) => Some(Instant::now() + RETRY),
            Err(_) if self.has_expired() => Some(Instant::now() + READMISSION_POLL_INTERVAL),
            Err(_) => Some(Instant::now() + self.retry_pause.next_delay()),
        };
        followed
    }

    /// What made it fail may be there still: it would fail at once, again and again.
    fn leave_manager_alone(&mut self, reason: String) {
        self.manager_pause = pause_after(self.manager_pause, self.manager_began.elapsed());
        tracing::error!(reason, delay = ?self.manager_pause, "this node's manager failed; restarting it after a delay");
        self.retry_at = Some(Instant::now() + self.manager_pause);
        self.manager_failed = reason;
    }

    /// Brings this member to what the cluster wants of it; what is done already costs nothing.
    async fn follow(&mut self, options: &NodeContext, dir: &DataDir) -> Result<(), MemberError> {
        self.follow_lock(dir)?;
        if self.has_expired() {
            // A manager that failed may be able to start by now, and then needs nobody.
            let started = match self.manager.is_none() && self.vault.manager_keys(dir).is_some() {
                true => self.become_manager(options, dir).await,
                false => Ok(()),
            };
            self.extend_certificate(dir).await.map_err(|error| started.err().unwrap_or(error))?;
        }
        self.follow_role(options, dir).await?;
        self.name_other_managers().await;
        let keys = self.cluster.borrow().as_ref().map(|info| info.gossip_keys.clone());
        let state = MemberState {
            managers: self.managers.all(),
            public: self.endpoint.public_addresses(),
            names: self.names.borrow().clone(),
            gossip_keys: keys.unwrap_or_else(|| self.state.gossip_keys.clone()),
            ..self.state.clone()
        };
        if state != self.state {
            self.gossip.set_keys(&state.gossip_keys).await?;
            dir.save_state(&state)?;
            self.state = state;
        }
        if self.renewal_due().is_zero() {
            self.renew(dir).await?;
        }
        self.follow_authorities(dir).await
    }

    /// Brings certificate and manager to the role the leader wants.
    async fn follow_role(&mut self, options: &NodeContext, dir: &DataDir) -> Result<(), MemberError> {
        // A manager that cannot start still has the store and its keys on disk.
        let has_store = self.manager.is_some() || self.vault.manager_keys(dir).is_some();
        let is_leaving = self.wanted_role == NodeRole::Worker && has_store;
        // One that failed while it is still in the Raft group is started again: its own removal may need its vote.
        if is_leaving && (self.manager.is_some() || !self.is_listed()) {
            return self.end_manager(dir).await;
        }
        if !is_leaving && self.vault.peer().role != self.wanted_role {
            self.renew(dir).await?;
            self.introduce_role().await?;
        }
        if self.vault.peer().role == NodeRole::Manager && self.manager.is_none() {
            let became = self.become_manager(options, dir).await;
            self.manager_failed = became.as_ref().err().map(|error| crate::error::chain(error)).unwrap_or_default();
            self.manager_began = Instant::now();
            return became;
        }
        Ok(())
    }

    /// A node that was removed from the Raft group and promoted again while it was away never sees the role of worker.
    /// Its manager has to learn of the removal from the other managers.
    async fn name_other_managers(&self) {
        let own = self.node();
        let others = |info: &ClusterInfo| info.managers.iter().map(|(node, _)| *node).filter(|n| *n != own).collect();
        let others = self.cluster.borrow().as_ref().map(others);
        if let Some((manager, others)) = self.manager.as_ref().zip(others) {
            // A manager that has stopped is started again, and is told then.
            let _ = manager.writer().raft.log().set_other_managers(others).await;
        }
    }

    /// Whether this node is in the Raft group, as far as the leader has said.
    fn is_listed(&self) -> bool {
        let own = self.node();
        self.cluster.borrow().as_ref().is_none_or(|c| c.managers.iter().any(|(node, _)| *node == own))
    }

    /// It votes and is heard until the leader has taken it out of the group: with two managers, the removal
    /// itself needs its vote. After that it stays for [`LINGER`], so that the others have the removal on disk as
    /// committed and will not wait for its vote again.
    async fn end_manager(&mut self, dir: &DataDir) -> Result<(), MemberError> {
        if self.is_listed() {
            self.unlisted_since = None;
            return Ok(());
        }
        let since = *self.unlisted_since.get_or_insert_with(Instant::now);
        if since.elapsed() < LINGER {
            return Err(MemberError::Lingering);
        }
        self.removals = None;
        if let Some(manager) = self.manager.take() {
            manager.stop().await;
        }
        self.follow_removals();
        self.vault.opened()?.forget_manager(dir)?;
        self.renew(dir).await?;
        self.introduce_role().await
    }

    async fn introduce_role(&mut self) -> Result<(), MemberError> {
        let role = if self.manager.is_some() { NodeRole::Manager } else { NodeRole::Worker };
        self.gossip.tell(|own| own.role = role).await
    }

    /// Takes its place in the group again, or asks to be let in, with an empty log and a fresh id.
    async fn become_manager(&mut self, options: &NodeContext, dir: &DataDir) -> Result<(), MemberError> {
        if let Some(keys) = self.vault.manager_keys(dir) {
            let (endpoint, addresses) = (&self.endpoint, &self.addresses);
            self.manager = Some(start_manager(dir, keys, self.node(), endpoint, addresses, options).await?);
            self.follow_removals();
            return Ok(());
        }
        let raft_id = crate::raft::fresh_raft_id();
        let join = pb::control::JoinRaft { raft_id };
        // The log is there before the leader sends to it.
        let data = crate::disk::random_key()?;
        self.vault.opened()?.forget_manager(dir)?;
        let identity = crate::storage::Identity { raft_id, node: self.node() };
        crate::raft::join(&dir.log(), &DataKey::new(*data.expose()), identity)?;
        let reply = ask_leader(&self.endpoint, &self.managers, Request::JoinRaft(join)).await;
        if reply.is_err() {
            // There may be no further attempt: a node that was demoted while it was away learns of that only later.
            self.vault.opened()?.forget_manager(dir)?;
        }
        let joined = match reply? {
            Reply::JoinedRaft(joined) => joined,
            other => return Err(unexpected(other)),
        };
        for peer in &joined.peers {
            self.managers.moved(NodeId::from_wire(peer.node.clone())?, SocketAddr::from_wire(peer.addr.clone())?);
        }
        let keys = ManagerKeys { data, sealing: Wire::from_wire(joined.sealing_key)?, since: joined.settings_version };
        let lock = match joined.unlock_key.is_empty() {
            true => None,
            false => Some(UnlockKey::from_bytes(Wire::from_wire(joined.unlock_key)?)),
        };
        self.vault.opened()?.keep(dir, keys.clone(), lock)?;
        let manager = start_manager(dir, &keys, self.node(), &self.endpoint, &self.addresses, options).await?;
        self.manager = Some(manager);
        self.follow_removals();
        self.managers.moved(self.node(), *self.addresses.own.1.borrow());
        self.introduce_role().await?;
        tracing::info!(raft_id, "this node is a manager now");
        Ok(())
    }

    /// Stops this node's part; its containers go on.
    pub async fn stop(self) {
        let endpoint = self.endpoint.clone();
        self.stop_parts().await;
        endpoint.close().await;
    }

    /// All but the endpoint.
    async fn stop_parts(self) {
        self.stop.cancel();
        if timeout(AGENT_END, self.agent.ended()).await.is_err() {
            tracing::warn!("timed out waiting for the agent to finish configuring the network");
        }
        if let Some(manager) = self.manager {
            manager.stop().await;
        }
    }
}

async fn start_manager(
    dir: &DataDir,
    keys: &ManagerKeys,
    node: NodeId,
    endpoint: &Endpoint,
    addresses: &Addresses,
    options: &NodeContext,
) -> Result<Manager, MemberError> {
    let parts = ManagerParts {
        node,
        log_path: &dir.log(),
        recall_path: dir.recall(),
        data_key: &DataKey::new(*keys.data.expose()),
        sealing_key: keys.sealing.clone(),
        endpoint: endpoint.clone(),
        addresses: addresses.clone(),
        clock: options.clock.clone(),
    };
    Ok(Manager::start_with(parts, options.controllers.clone()).await?)
}

/// What starting needs. `resumes`: it was a member before, and its containers may run.
struct Start<'a> {
    options: &'a NodeContext,
    dir: &'a DataDir,
    vault: Vault,
    state: MemberState,
    endpoint: Endpoint,
    resumes: bool,
}

/// The next word of the leader on the cluster; never, when the agent has ended.
async fn cluster_changed(cluster: &mut watch::Receiver<Option<ClusterInfo>>) -> Option<ClusterInfo> {
    if cluster.changed().await.is_err() {
        std::future::pending::<()>().await;
    }
    cluster.borrow_and_update().clone()
}

async fn manager_ended(ended: &mut Option<watch::Receiver<Option<ManagerEnd>>>) -> ManagerEnd {
    match ended {
        Some(ended) => match ended.wait_for(Option::is_some).await {
            Ok(end) => end.clone().unwrap_or(ManagerEnd::Stopped),
            Err(_) => ManagerEnd::Failed("the manager stopped unexpectedly".to_owned()),
        },
        None => std::future::pending().await,
    }
}

/// How long a manager that failed after having run for `ran` is left alone, when it was for `last` the time before.
fn pause_after(last: Duration, ran: Duration) -> Duration {
    if ran > MANAGER_RETRY_MAX { RETRY } else { Backoff::new(last, MANAGER_RETRY_MAX).delay(1) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manager_that_fails_at_once_is_left_alone_for_longer_and_longer() {
        let (mut pause, mut total) = (RETRY, Duration::ZERO);
        for _ in 0..10 {
            pause = pause_after(pause, Duration::from_millis(5));
            assert!(pause >= RETRY && pause <= MANAGER_RETRY_MAX);
            total += pause;
        }
        assert_eq!(pause, MANAGER_RETRY_MAX);
        assert!(total > Duration::from_secs(60));
        assert_eq!(pause_after(pause, Duration::from_secs(60)), RETRY);
    }
}
