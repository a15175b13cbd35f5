//! The node: in no cluster, or a member of one. One task owns which; others hold a [`Node`] handle.

use crate::agent::engine::{Engine, Fabric};
use crate::backup::RestoreReport;
use crate::carry::Carrier;
use crate::certificates::Received;
use crate::clock::Clock;
use crate::disk::{DataDir, DirLock, DiskError};
use crate::manager::{Controllers, Issuer, StoreFeed, Writer};
use crate::member::{self, Duplicate, Member, MemberError};
use backup::Backup;
use pki::UnlockKey;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use swarm_core::model::{Availability, ClusterSpec, NodeDescription};
use swarm_core::{ClusterId, NodeId, Sensitive};
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;

/// Requests that may wait: they are rare and long.
const REQUESTS: usize = 16;
/// Stop grace period for the tasks of a damaged membership: Docker's default.
const DISCARD_GRACE: std::time::Duration = std::time::Duration::from_secs(10);

/// What a node is made of.
pub struct NodeOptions {
    pub engine: Arc<dyn Engine>,
    pub fabric: Arc<dyn Fabric>,
    /// What this host is; the WireGuard key included. Its port is the cluster's.
    pub description: NodeDescription,
    pub clock: Clock,
    /// Takes what managers carry to this node's API.
    pub carrier: Carrier,
    /// Receives the certificates of routes.
    pub certificates: Received,
    /// Receives the instructions of maintenance runs.
    pub maintenance: crate::maintenance::Steps,
}

impl NodeOptions {
    /// What this host is as a member of a cluster whose overlay has this port.
    pub(crate) fn description_at(&self, data_path_port: u16) -> NodeDescription {
        NodeDescription {
            wireguard_key: self.fabric.public_key(),
            wireguard_port: data_path_port,
            ..self.description.clone()
        }
    }
}

/// The options, with what the node keeps from one membership to the next.
pub(crate) struct NodeContext {
    options: NodeOptions,
    pub controllers: Controllers,
}

impl std::ops::Deref for NodeContext {
    type Target = NodeOptions;

    fn deref(&self) -> &NodeOptions {
        &self.options
    }
}

impl Drop for NodeContext {
    fn drop(&mut self) {
        self.controllers.clear();
    }
}

/// What is asked of a new cluster.
#[derive(Clone, Debug)]
pub struct InitRequest {
    pub listen: SocketAddr,
    pub advertise: IpAddr,
    pub data_path: IpAddr,
    pub availability: Availability,
    pub spec: ClusterSpec,
}

/// A request to rebuild a cluster from a backup.
#[derive(Clone)]
pub struct RestoreRequest {
    pub listen: SocketAddr,
    pub advertise: IpAddr,
    pub data_path: IpAddr,
    pub availability: Availability,
    /// Go ahead although containers that are newer than the backup will be stopped.
    pub discard_newer: bool,
    /// See [`swarm_core::model::Cluster::drill`].
    pub drill: Option<swarm_core::model::Outbound>,
    pub backup: Backup,
}

/// What is asked to join one.
#[derive(Clone, Debug)]
pub struct JoinRequest {
    pub listen: SocketAddr,
    /// `None`: the address the managers see this node at.
    pub advertise: Option<IpAddr>,
    pub data_path: Option<IpAddr>,
    pub availability: Availability,
    pub managers: Vec<SocketAddr>,
    /// The DNS names that `managers` were resolved from.
    pub names: Vec<String>,
    pub token: Sensitive<String>,
}

/// This node's place, cheap to look at.
#[derive(Clone, Debug, Default)]
pub struct NodeStatus {
    pub member: Option<MemberStatus>,
    /// Why a member does not have its place; empty when it has.
    pub error: String,
}

/// A member's place.
#[derive(Clone)]
pub struct MemberStatus {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub advertise: IpAddr,
    /// It is a manager, and waits for its unlock key.
    pub locked: bool,
    pub endpoint: crate::transport::Endpoint,
    pub managers: crate::managers::Managers,
    pub addresses: crate::manager::Addresses,
    pub ports: crate::ports::PortChecker,
    /// Reads and writes of the store, while this node is a manager.
    pub writer: Option<Writer>,
    /// Likewise.
    pub issuer: Option<Arc<Issuer>>,
    /// Likewise.
    pub(crate) sealing_key: Option<Sensitive<[u8; 32]>>,
}

impl std::fmt::Debug for MemberStatus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MemberStatus")
            .field("cluster", &self.cluster)
            .field("node", &self.node)
            .field("advertise", &self.advertise)
            .field("manager", &self.writer.is_some())
            .finish_non_exhaustive()
    }
}

impl MemberStatus {
    /// The store of this manager.
    pub fn feed(&self) -> Option<&StoreFeed> {
        self.writer.as_ref().map(|writer| &writer.feed)
    }
}

/// Why the node did not do what was asked. One line each, with the remedy.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    #[error("This node is already part of a swarm. Use \"swarm leave\" to leave this swarm and join another one.")]
    AlreadyMember,
    #[error(
        "This node is not part of a swarm. Use \"swarm init\" or \"swarm join\" to connect this node to one and try again."
    )]
    NotMember,
    #[error(transparent)]
    Member(#[from] MemberError),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error("the daemon is stopping")]
    Stopping,
}

impl NodeError {
    /// Whether the wish was right and can't be granted as long as this node is a manager, or locked.
    pub fn not_now(&self) -> bool {
        matches!(
            self,
            Self::Member(
                MemberError::IsManager { .. } | MemberError::Locked | MemberError::NoState | MemberError::Duplicate(_)
            )
        )
    }

    pub fn has_no_manager(&self) -> bool {
        matches!(self, Self::Member(MemberError::NoManager { .. }))
    }

    /// Whether the unlock key was another one.
    pub fn is_wrong_key(&self) -> bool {
        matches!(self, Self::Member(MemberError::WrongUnlockKey))
    }
}

type Answer<T> = oneshot::Sender<Result<T, NodeError>>;

enum Request {
    Init(Box<InitRequest>, Answer<NodeId>),
    Restore(Box<RestoreRequest>, Answer<(NodeId, RestoreReport)>),
    Join(Box<JoinRequest>, Answer<NodeId>),
    Leave { force: bool, answer: Answer<()> },
    Unlock(UnlockKey, Answer<()>),
    StandAlone(Option<Availability>, Answer<NodeId>),
}

/// Handle of the node.
#[derive(Clone)]
pub struct Node {
    requests: mpsc::Sender<Request>,
    status: watch::Receiver<NodeStatus>,
    certificates: Received,
    controllers: Controllers,
}

impl Node {
    /// Takes the node up where it was: in its cluster, if it is in one. Ends with `stop`; its containers go on.
    pub async fn start(
        options: NodeOptions,
        (dir, lock): (DataDir, DirLock),
        stop: CancellationToken,
    ) -> Result<(Self, NodeDone), NodeError> {
        let (requests, asked) = mpsc::channel(REQUESTS);
        let (status, status_seen) = watch::channel(NodeStatus::default());
        let certificates = options.certificates.clone();
        let controllers = Controllers::new();
        let options = NodeContext { options, controllers: controllers.clone() };
        let mut owner = Owner { options, dir, member: None, damage: None, duplicate: None, status };
        owner.resume().await?;
        owner.publish();
        let done = controllers.tasks.spawn_essential("node", &stop, owner.run(asked, stop.clone(), lock));
        Ok((Self { requests, status: status_seen, certificates, controllers }, NodeDone(done)))
    }

    /// This node's place now.
    pub fn status(&self) -> NodeStatus {
        self.status.borrow().clone()
    }

    /// Changes of it.
    pub fn watch(&self) -> watch::Receiver<NodeStatus> {
        self.status.clone()
    }

    /// The certificates and challenges that this node's proxy is to serve.
    pub fn certificates(&self) -> Received {
        self.certificates.clone()
    }

    /// The duties of this node as a leader.
    pub fn controllers(&self) -> &Controllers {
        &self.controllers
    }

    /// The supervisor whose failing tasks this node reports as a condition.
    pub fn tasks(&self) -> &controller::Tasks {
        &self.controllers.tasks
    }

    /// Makes a new cluster with this node as its manager.
    pub async fn init(&self, request: InitRequest) -> Result<NodeId, NodeError> {
        self.ask(|answer| Request::Init(Box::new(request), answer)).await
    }

    /// Rebuilds a cluster from a backup, with this node as its only manager.
    pub async fn restore(&self, request: RestoreRequest) -> Result<(NodeId, RestoreReport), NodeError> {
        self.ask(|answer| Request::Restore(Box::new(request), answer)).await
    }

    /// Joins a cluster; resolves when the node is in.
    pub async fn join(&self, request: JoinRequest) -> Result<NodeId, NodeError> {
        self.ask(|answer| Request::Join(Box::new(request), answer)).await
    }

    /// Leaves the cluster: its tasks are stopped and what it knew is forgotten.
    pub async fn leave(&self, force: bool) -> Result<(), NodeError> {
        self.ask(|answer| Request::Leave { force, answer }).await
    }

    /// Opens a locked manager; resolves when it takes part again, or at least tries to.
    pub async fn unlock(&self, key: UnlockKey) -> Result<(), NodeError> {
        self.ask(|answer| Request::Unlock(key, answer)).await
    }

    /// Makes this manager the only one of its cluster, which lost the others for good.
    pub async fn stand_alone(&self, availability: Option<Availability>) -> Result<NodeId, NodeError> {
        self.ask(|answer| Request::StandAlone(availability, answer)).await
    }

    async fn ask<T>(&self, request: impl FnOnce(Answer<T>) -> Request) -> Result<T, NodeError> {
        let (answer, answered) = oneshot::channel();
        self.requests.send(request(answer)).await.map_err(|_| NodeError::Stopping)?;
        answered.await.unwrap_or(Err(NodeError::Stopping))
    }
}

/// Resolves when the node has stopped.
pub struct NodeDone(tokio::task::JoinHandle<()>);

impl NodeDone {
    /// Waits for it.
    pub async fn wait(self) {
        if let Err(error) = self.0.await {
            tracing::error!(%error, "the node's main loop failed");
        }
    }
}

struct Owner {
    options: NodeContext,
    dir: DataDir,
    member: Option<Member>,
    /// Why the membership on disk cannot be used. The files stay untouched until a forced leave.
    damage: Option<String>,
    /// Why there is no member although the data directory holds a membership.
    duplicate: Option<Duplicate>,
    status: watch::Sender<NodeStatus>,
}

impl Owner {
    /// Resumes the membership on disk. Damaged files do not stop the daemon, whose API is needed to recover.
    async fn resume(&mut self) -> Result<(), MemberError> {
        let resumed = match self.dir.load_membership() {
            Ok(None) => return Ok(()),
            Ok(Some(state)) => Member::resume(&self.options, &self.dir, state).await,
            Err(error) => Err(error.into()),
        };
        let cause = match resumed {
            Ok(member) => {
                self.member = Some(member);
                return Ok(());
            }
            Err(MemberError::Duplicate(duplicate)) => {
                self.stay_out(duplicate).await;
                return Ok(());
            }
            Err(MemberError::Incomplete(what)) => what.to_owned(),
            Err(error @ (MemberError::Disk(DiskError::Damaged { .. }) | MemberError::Trust(_))) => {
                crate::error::chain(&error)
            }
            Err(error) => return Err(error),
        };
        let damage = format!(
            "this node cannot rejoin its cluster: {cause}. Restore the file and restart the daemon, or run \"swarm leave --force\" and join again; leaving deletes this node's tasks and Raft log, and keeps its images and named volumes"
        );
        tracing::error!("{damage}");
        self.damage = Some(damage);
        Ok(())
    }

    fn check_undamaged(&self) -> Result<(), MemberError> {
        self.damage.clone().map_or(Ok(()), |damage| Err(MemberError::Refused(damage)))
    }

    /// Drops a damaged membership and its tasks.
    async fn discard_damaged(&mut self) -> Result<(), NodeError> {
        let engine = &self.options.engine;
        for task in engine.tasks().await {
            engine.stop(task, DISCARD_GRACE).await;
            engine.clean(task).await;
        }
        if let Err(error) = self.options.fabric.close().await {
            tracing::debug!(%error, "failed to clean up the node's network");
        }
        engine.close().await;
        engine.set_image_policy(Default::default());
        self.dir.forget_cluster()?;
        self.damage = None;
        Ok(())
    }

    async fn run(mut self, mut asked: mpsc::Receiver<Request>, stop: CancellationToken, _lock: DirLock) {
        loop {
            tokio::select! {
                () = stop.cancelled() => break,
                request = asked.recv() => match request {
                    // What is under way when the daemon stops is as it would be after a crash: the next start goes on.
                    Some(request) => if stop.run_until_cancelled(self.answer(request)).await.is_none() { break },
                    None => break,
                },
                event = next_event(&mut self.member) => {
                    if stop.run_until_cancelled(self.member_event(event)).await.is_none() { break }
                }
            }
            self.publish();
        }
        if let Some(member) = self.member.take() {
            if stop.is_cancelled() {
                member.announce_restart().await;
            }
            member.stop().await;
        }
        self.publish();
    }

    /// Another daemon has this node's identity: stops whatever would compete with it. Containers keep running.
    async fn stay_out(&mut self, duplicate: Duplicate) {
        tracing::error!("{duplicate}");
        self.duplicate = Some(duplicate);
        if let Some(member) = self.member.take() {
            member.stop().await;
            if let Err(error) = self.options.fabric.close().await {
                tracing::warn!(%error, "failed to close the overlay");
            }
        } else {
            // Ends an earlier daemon's data path, which has the other host's key. The error says that no overlay is open.
            let _ = self.options.fabric.close().await;
        }
    }

    fn reject_if_duplicate(&self) -> Result<(), MemberError> {
        self.duplicate.map_or(Ok(()), |duplicate| Err(duplicate.into()))
    }

    fn publish(&self) {
        let member = self.member.as_ref().map(Member::status);
        if member.is_none() {
            self.options.certificates.clear();
        }
        let duplicate = self.duplicate.map(|duplicate| duplicate.to_string());
        let error =
            self.member.as_ref().map(Member::trouble).or(duplicate).or_else(|| self.damage.clone()).unwrap_or_default();
        self.status.send_replace(NodeStatus { member, error });
    }

    async fn answer(&mut self, request: Request) {
        match request {
            Request::Init(request, answer) => {
                let result = self.init(*request).await;
                self.publish();
                let _ = answer.send(result);
            }
            Request::Restore(request, answer) => {
                let result = self.restore(*request).await;
                self.publish();
                let _ = answer.send(result);
            }
            Request::Join(request, answer) => {
                let result = self.join(*request).await;
                self.publish();
                let _ = answer.send(result);
            }
            Request::Leave { force, answer } => {
                let result = self.leave(force).await;
                self.publish();
                let _ = answer.send(result);
            }
            Request::Unlock(key, answer) => {
                let result = self.unlock(key).await;
                self.publish();
                let _ = answer.send(result);
            }
            Request::StandAlone(availability, answer) => {
                let result = self.stand_alone(availability).await;
                self.publish();
                let _ = answer.send(result);
            }
        }
    }

    async fn init(&mut self, request: InitRequest) -> Result<NodeId, NodeError> {
        if self.member.is_some() {
            return Err(NodeError::AlreadyMember);
        }
        self.check_undamaged()?;
        self.reject_if_duplicate()?;
        let made = Member::init(&self.options, &self.dir, request).await;
        self.entered(made).await
    }

    async fn join(&mut self, request: JoinRequest) -> Result<NodeId, NodeError> {
        if self.member.is_some() {
            return Err(NodeError::AlreadyMember);
        }
        self.check_undamaged()?;
        self.reject_if_duplicate()?;
        let made = Member::join(&self.options, &self.dir, request).await;
        self.entered(made).await
    }

    async fn restore(&mut self, request: RestoreRequest) -> Result<(NodeId, RestoreReport), NodeError> {
        if self.member.is_some() {
            return Err(NodeError::AlreadyMember);
        }
        self.check_undamaged()?;
        let (made, report) = match Member::restore(&self.options, &self.dir, request).await {
            Ok((member, report)) => (Ok(member), report),
            Err(error) => (Err(error), RestoreReport::default()),
        };
        Ok((self.entered(made).await?, report))
    }

    /// A member that could not be made leaves nothing behind.
    async fn entered(&mut self, made: Result<Member, MemberError>) -> Result<NodeId, NodeError> {
        match made {
            Ok(member) => {
                let node = member.node();
                self.member = Some(member);
                Ok(node)
            }
            Err(error) => {
                if let Err(error) = self.options.fabric.close().await {
                    tracing::debug!(%error, "failed to clean up the node's network");
                }
                self.options.engine.close().await;
                // A join can fail after its first session has brought the policy.
                self.options.engine.set_image_policy(Default::default());
                self.dir.forget_cluster()?;
                Err(error.into())
            }
        }
    }

    async fn leave(&mut self, force: bool) -> Result<(), NodeError> {
        if force && self.damage.is_some() {
            return self.discard_damaged().await;
        }
        self.check_undamaged()?;
        if let Some(duplicate) = self.duplicate.filter(|_| force) {
            duplicate.leave(&self.options, &self.dir).await?;
            self.duplicate = None;
            return Ok(());
        }
        self.reject_if_duplicate()?;
        let Some(member) = self.member.take() else { return Err(NodeError::NotMember) };
        match member.leave(force).await {
            Ok(()) => {
                if let Err(error) = self.options.fabric.close().await {
                    tracing::warn!(%error, "failed to remove the node's network completely");
                }
                self.options.engine.close().await;
                self.options.engine.set_image_policy(Default::default());
                Ok(self.dir.forget_cluster()?)
            }
            Err((member, error)) => {
                self.member = Some(*member);
                Err(error.into())
            }
        }
    }

    async fn unlock(&mut self, key: UnlockKey) -> Result<(), NodeError> {
        let member = self.member.as_mut().ok_or(NodeError::NotMember)?;
        Ok(member.unlock(&self.options, &self.dir, key).await?)
    }

    async fn stand_alone(&mut self, availability: Option<Availability>) -> Result<NodeId, NodeError> {
        let member = self.member.as_mut().ok_or(NodeError::NotMember)?;
        member.stand_alone(&self.options, &self.dir, availability).await?;
        Ok(member.node())
    }

    async fn member_event(&mut self, event: member::Event) {
        if let member::Event::Rejected(duplicate) = event {
            return self.stay_out(duplicate).await;
        }
        let Some(member) = self.member.as_mut() else { return };
        let handled = member.handle(&self.options, &self.dir, event).await;
        if let Err(error) = handled.or_else(MemberError::unless_lingering) {
            tracing::error!(error = %crate::error::chain(&error), "failed to apply a cluster change on this node");
        }
    }
}

async fn next_event(member: &mut Option<Member>) -> member::Event {
    match member {
        Some(member) => member.next_event().await,
        None => std::future::pending().await,
    }
}
