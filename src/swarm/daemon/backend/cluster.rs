//! The API's port to the swarm.

use super::{addresses, backup, logs, metrics, proxy};
use crate::doctor;
use api::backend::ErrorCode;
use api::backend::{
    Answer, Cluster, Dialled, DoctorRequest, Failure, InitRequest, IssuedClient, JoinRequest, JoinTokens, LogOptions,
    LogRecords, LogSelector, ManagerPeer, MemberCounters, RestoreReport, RestoreRequest, SigningCa, SubmitError,
    SwarmState, SwarmStatus, Unavailable, Watched,
};
use engine::tasks::Net;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, StreamExt};
use node::clock::Clock;
use node::manager::{Issuer, News, WriteError, Writer};
use node::node::{MemberStatus, Node, NodeError};
use node::transport::QUIC_PORT;
use pki::NotAnUnlockKey;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::control::Refusal;
use swarm_core::health::Measurements;
use swarm_core::model::{self, Availability};
use swarm_core::store::{Conflict, Txn, View};
use swarm_core::trust::{CaDigest, JoinToken};
use swarm_core::{AccessId, NodeId, Sensitive, WallTime};
use tokio::sync::{broadcast, watch};

/// What a request to a node that is no manager gets (Docker's words).
const NOT_MANAGER: &str = "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this command on a manager node or promote the current node to a manager.";
const NOT_MEMBER: &str = "This node is not a swarm manager. Use \"swarm init\" or \"swarm join\" to connect this node to swarm and try again.";

/// How long `swarm doctor` waits for the state of the overlay before it goes on without.
const OVERLAY_TIMEOUT: Duration = Duration::from_secs(10);

/// The swarm as this node sees it.
#[derive(Clone)]
pub struct BoundCluster {
    node: Node,
    clock: Clock,
    /// The data directory and the overlay, for `swarm doctor`.
    host: Option<(PathBuf, Net)>,
    binaries: Option<Arc<dyn api::backend::Binaries>>,
}

impl BoundCluster {
    /// Binds `node`.
    pub fn new(node: Node, clock: Clock) -> Self {
        Self { node, clock, host: None, binaries: None }
    }

    /// Adds what `swarm doctor` needs. Without it, that request is rejected.
    pub fn on_host(self, data_dir: PathBuf, net: Net) -> Self {
        Self { host: Some((data_dir, net)), ..self }
    }

    /// Adds what `swarm upgrade` needs. Without it, the node declines.
    pub fn with_binaries(self, binaries: Arc<dyn api::backend::Binaries>) -> Self {
        Self { binaries: Some(binaries), ..self }
    }

    fn member(&self) -> Result<MemberStatus, Failure> {
        self.node.status().member.ok_or_else(|| Failure::Coded(ErrorCode::NotInSwarm, NOT_MEMBER.to_owned()))
    }

    /// Why this node found no leader, where it is its own fault.
    fn own_fault(&self, error: WriteError) -> Unavailable {
        match (error, self.node.status().error) {
            (WriteError::NoLeader, trouble) if !trouble.is_empty() => Unavailable { message: trouble, code: None },
            (error, _) => {
                let code = matches!(error, WriteError::NoLeader).then_some(ErrorCode::NoLeader);
                Unavailable { message: error.to_string(), code }
            }
        }
    }

    fn writer(&self) -> Result<(MemberStatus, Writer), Failure> {
        let member = self.member()?;
        let writer = member.writer.clone().ok_or_else(|| Failure::Coded(ErrorCode::Worker, NOT_MANAGER.to_owned()))?;
        Ok((member, writer))
    }

    /// Its addresses stay: the workers know it by them.
    async fn stand_alone(&self, member: &MemberStatus, request: &InitRequest) -> Result<NodeId, Failure> {
        addresses::check_kept(request, member.advertise)?;
        let availability = Some(request.availability).filter(|wanted| *wanted != Availability::Active);
        self.node.stand_alone(availability).await.map_err(node_error)
    }

    /// What makes certificates and keys, and the store as this manager has it.
    fn issuer(&self) -> Result<(Arc<Issuer>, View), Failure> {
        let (member, writer) = self.writer()?;
        let issuer = member.issuer.ok_or_else(|| Failure::Coded(ErrorCode::Worker, NOT_MANAGER.to_owned()))?;
        Ok((issuer, writer.feed.view()))
    }
}

pub(super) fn node_error(error: NodeError) -> Failure {
    let text = node::error::chain(&error);
    match error {
        NodeError::AlreadyMember => Failure::Coded(ErrorCode::AlreadyInSwarm, text),
        NodeError::Member(_) if error.has_no_manager() => Failure::Coded(ErrorCode::NoManager, text),
        NodeError::NotMember | NodeError::Stopping => Failure::Unavailable(text),
        // Docker's status for it (`notAvailableError` in moby's cluster package).
        NodeError::Member(_) if error.not_now() => Failure::Unavailable(text),
        NodeError::Member(_) if error.is_wrong_key() => Failure::Unauthorized(text),
        NodeError::Member(_) => Failure::Invalid(text),
        NodeError::Disk(_) => Failure::Internal(text),
    }
}

impl Cluster for BoundCluster {
    fn status(&self) -> SwarmStatus {
        let status = self.node.status();
        let Some(member) = status.member else {
            // Without a member, an error means that the membership on disk is damaged.
            let state = if status.error.is_empty() { SwarmState::Inactive } else { SwarmState::Error };
            return SwarmStatus { state, error: status.error, ..SwarmStatus::default() };
        };
        let mut out = SwarmStatus {
            state: if member.locked { SwarmState::Locked } else { SwarmState::Active },
            cluster: Some(member.cluster),
            node: Some(member.node),
            addr: Some(member.advertise),
            manager: member.writer.is_some(),
            error: status.error,
            ..SwarmStatus::default()
        };
        if member.managers.is_removed() && member.writer.is_none() {
            let error = "This node was removed from the swarm: run \"swarm leave --force\", and join again if it is to take part";
            (out.state, out.error) = (SwarmState::Error, error.to_owned());
        }
        match &member.writer {
            Some(writer) => {
                out.leader = writer.raft.leader().map(|(leader, _)| leader);
                let view = writer.feed.view();
                let gossip = member.addresses.gossip.borrow().clone();
                out.unreachable = gossip.members.iter().filter(|(_, seen)| !seen.alive).map(|(id, _)| *id).collect();
                let managers = view.nodes().filter(|node| node.raft.is_some());
                out.managers = managers
                    .filter_map(|node| {
                        let addr = member.addresses.of(&view, node.id)?;
                        let alive = gossip.members.get(&node.id).is_some_and(|seen| seen.alive);
                        Some(ManagerPeer { node: node.id, addr, reachable: alive || node.id == member.node })
                    })
                    .collect();
            }
            None => {
                let known = member.managers.in_order();
                out.managers =
                    known.into_iter().map(|(node, addr)| ManagerPeer { node, addr, reachable: true }).collect();
            }
        }
        out
    }

    fn answering(&self) -> BoxFuture<'_, BTreeSet<NodeId>> {
        Box::pin(async move {
            match self.writer() {
                Ok((member, writer)) => writer.answering(&member.addresses).await,
                // Nothing can be written without one, whoever answers.
                Err(_) => BTreeSet::new(),
            }
        })
    }

    fn replicating(&self) -> BoxFuture<'_, BTreeSet<NodeId>> {
        Box::pin(async move {
            match self.writer() {
                Ok((member, writer)) => writer.replicating(&member.addresses).await,
                Err(_) => BTreeSet::new(),
            }
        })
    }

    fn read(&self) -> BoxFuture<'_, Result<View, Unavailable>> {
        Box::pin(async move {
            let (_, writer) = self.writer().map_err(Unavailable::from)?;
            writer.read().await.map_err(|error| self.own_fault(error))
        })
    }

    fn known(&self) -> Option<View> {
        self.writer().ok().map(|(_, writer)| writer.feed.view())
    }

    fn addresses_of(&self, node: NodeId) -> Vec<std::net::SocketAddr> {
        self.writer().map(|(member, writer)| member.addresses.all_of(&writer.feed.view(), node)).unwrap_or_default()
    }

    fn dial(&self, node: NodeId, within: Duration) -> Answer<'_, Dialled> {
        Box::pin(async move {
            let (member, writer) = self.writer()?;
            proxy::dial(&member, &writer, node, within).await
        })
    }

    fn submit(&self, txn: Txn) -> BoxFuture<'_, Result<(), SubmitError>> {
        Box::pin(async move {
            let (_, writer) = self.writer().map_err(|failure| SubmitError::Unavailable(failure.into()))?;
            swarm_core::feature::admit_write(&writer.feed.view(), &txn).map_err(Conflict::Refused)?;
            match writer.submit(&txn).await {
                Ok(_) => Ok(()),
                Err(WriteError::Refused(conflict)) => Err(SubmitError::Conflict(conflict)),
                // Repeating the request does not help, so it is no 503.
                Err(error @ (WriteError::Full(_) | WriteError::TooLarge { .. })) => {
                    Err(Conflict::Refused(Refusal::NotNow(error.to_string())).into())
                }
                Err(error) => Err(SubmitError::Unavailable(self.own_fault(error))),
            }
        })
    }

    fn watch(&self) -> BoxStream<'static, Watched> {
        stream::unfold(Watching { status: self.node.watch(), news: None }, next_event).boxed()
    }

    fn deliver_audit(&self, records: Vec<swarm_core::audit_log::Record>) -> Answer<'_, ()> {
        Box::pin(async move {
            let delivered = node::audit::deliver(&self.member()?, records, self.clock.wall()).await;
            delivered.map_err(|error| Failure::Unavailable(node::error::chain(&error)))
        })
    }

    fn audit_changed(&self, seen: u64) -> BoxFuture<'_, u64> {
        let newest = self.writer().map(|(_, writer)| writer.feed.audit);
        Box::pin(async move {
            let changed = async { newest.ok()?.wait_for(|id| *id != seen).await.ok().map(|id| *id) };
            match changed.await {
                Some(id) => id,
                None => std::future::pending().await,
            }
        })
    }

    fn init(&self, request: InitRequest) -> Answer<'_, NodeId> {
        Box::pin(async move {
            if let Some(member) = self.node.status().member.filter(|_| request.force_new_cluster) {
                return self.stand_alone(&member, &request).await;
            }
            let (listen, advertise, data_path) =
                addresses::of_first_manager(&request.listen_addr, &request.advertise_addr, &request.data_path_addr)?;
            let mut spec = request.spec;
            if request.choose_pool {
                let routes = overlay::preflight::routes().into_iter().flatten();
                let routes: Vec<_> = routes.map(|route| route.subnet).collect();
                if let Some(pool) = swarm_core::allocator::default_pool(&routes, spec.subnet_size) {
                    spec.address_pools = vec![pool];
                }
            }
            let request =
                node::node::InitRequest { listen, advertise, data_path, availability: request.availability, spec };
            self.node.init(request).await.map_err(node_error)
        })
    }

    fn join(&self, request: JoinRequest) -> Answer<'_, ()> {
        Box::pin(async move {
            let mut managers = Vec::new();
            for remote in &request.remote_addrs {
                let remote = remote.clone();
                managers.extend(engine::backend::blocking(move || addresses::remote(&remote, QUIC_PORT)).await?);
            }
            let listen = addresses::listen(&request.listen_addr, QUIC_PORT)?;
            addresses::warn_of_ignored_port(&request.advertise_addr, listen);
            let own = (!listen.ip().is_unspecified()).then_some(listen.ip());
            let advertise = addresses::advertise(&request.advertise_addr)?.or(own);
            let data_path = addresses::advertise(&request.data_path_addr)?;
            // IPv4 sorts first, and is preferred where a name has both.
            let manager = managers.iter().map(|address| address.ip()).min();
            let hosts = request.remote_addrs.iter().map(|it| it.rsplit_once(':').map_or(it.as_str(), |(host, _)| host));
            let names = hosts.filter(|host| swarm_core::location::is_name(host)).map(str::to_owned).collect();
            let request = node::node::JoinRequest {
                listen: addresses::listen_for(listen, [advertise, data_path, manager].into_iter().flatten()),
                advertise,
                data_path,
                availability: request.availability,
                names,
                managers,
                token: request.token,
            };
            self.node.join(request).await.map(drop).map_err(node_error)
        })
    }

    fn leave(&self, force: bool) -> Answer<'_, ()> {
        Box::pin(async move { self.node.leave(force).await.map_err(node_error) })
    }

    fn join_tokens(&self, cluster: &model::Cluster) -> JoinTokens {
        let digest = CaDigest::of(&cluster.ca.certificate_der);
        let token = |secret: &model::JoinSecret| {
            // A stored secret was made by us; one that does not parse is shown as no token at all.
            let secret = secret.secret.expose().parse().ok();
            Sensitive::new(secret.map(|secret| JoinToken { digest, secret }.to_string()).unwrap_or_default())
        };
        JoinTokens { worker: token(&cluster.worker_secret), manager: token(&cluster.manager_secret) }
    }

    fn logs(&self, selector: LogSelector, options: LogOptions) -> Answer<'_, LogRecords> {
        Box::pin(async move {
            let (member, writer) = self.writer()?;
            logs::records(member, writer, selector, options).await
        })
    }

    fn issue_client(&self, token: AccessId, request: Vec<u8>) -> Answer<'_, IssuedClient> {
        Box::pin(async move {
            let (issuer, view) = self.issuer()?;
            let cluster = view.cluster().ok_or_else(|| Failure::Coded(ErrorCode::NotInSwarm, NOT_MEMBER.to_owned()))?;
            let found = cluster.access_tokens.iter().find(|found| found.id == token);
            let found = found.ok_or_else(|| Failure::NotFound(format!("access token {token} not found")))?;
            let issued = issuer.client(cluster, found, &request).map_err(|refusal| match refusal.is_for_now() {
                true => Failure::Unavailable(refusal.message),
                false => Failure::Invalid(refusal.message),
            })?;
            let node::manager::IssuedClient { certificate, authority, expires } = issued;
            Ok(IssuedClient { certificate, authority, expires })
        })
    }

    fn binaries(&self) -> Result<Arc<dyn api::backend::Binaries>, Failure> {
        self.binaries.clone().ok_or(Failure::NotImplemented("upgrading this daemon"))
    }

    fn unlock_key(&self) -> Answer<'_, Sensitive<String>> {
        Box::pin(async move {
            let (issuer, view) = self.issuer()?;
            let key = view.cluster().map(|cluster| issuer.unlock_key(cluster)).transpose();
            let key = key.map_err(|error| Failure::Internal(error.to_string()))?.flatten();
            Ok(key.map(|key| key.reveal()).unwrap_or_default())
        })
    }

    fn new_unlock_key(&self) -> Answer<'_, Sensitive<Vec<u8>>> {
        Box::pin(async move {
            let made = self.issuer()?.0.new_unlock_key();
            made.map_err(|error| Failure::Internal(node::error::chain(&error)))
        })
    }

    fn next_authority(&self, given: Option<SigningCa>) -> Answer<'_, model::ClusterCa> {
        Box::pin(async move {
            let (issuer, view) = self.issuer()?;
            let cluster = view.cluster().ok_or_else(|| Failure::Coded(ErrorCode::NotInSwarm, NOT_MEMBER.to_owned()))?;
            let given = given.as_ref().map(|given| (given.certificate.as_str(), &given.key));
            let made = issuer.next_authority(cluster, given);
            made.map_err(|error| Failure::Invalid(node::error::chain(&error)))
        })
    }

    fn unlock(&self, key: Sensitive<String>) -> Answer<'_, ()> {
        Box::pin(async move {
            let key = key.expose().parse().map_err(|error: NotAnUnlockKey| Failure::Invalid(error.to_string()))?;
            self.node.unlock(key).await.map_err(node_error)
        })
    }

    fn measure(&self) -> Answer<'_, Measurements> {
        Box::pin(async move {
            let (member, writer) = self.writer()?;
            Ok(writer.measure(&member.addresses).await)
        })
    }

    fn background_tasks(&self) -> api::backend::BackgroundTasks {
        self.node.tasks().clone()
    }

    fn member_counters(&self) -> BoxFuture<'_, Option<MemberCounters>> {
        Box::pin(async move { Some(metrics::member_counters(&self.member().ok()?).await) })
    }

    fn doctor(&self, request: DoctorRequest) -> Answer<'_, serde_json::Value> {
        Box::pin(async move {
            let unknown = || Failure::Unavailable("this server does not know its host's data directory".to_owned());
            let (data_dir, net) = self.host.clone().ok_or_else(unknown)?;
            let overlay = async {
                let fabric = net.fabric().ok()?;
                Some((fabric.state().await.ok(), fabric.fault().await.ok().flatten()))
            };
            let (fabric, fault) =
                tokio::time::timeout(OVERLAY_TIMEOUT, overlay).await.ok().flatten().unwrap_or_default();
            let member = self.node.status().member;
            let proxy_fault = net.proxy().fault();
            let network_dirs = vec![net.run_dir().to_owned(), net.run_dir().with_file_name("bridge")];
            let subject =
                doctor::Subject { data_dir, network_dirs, in_daemon: true, member, fabric, fault, proxy_fault };
            Ok(serde_json::json!(doctor::examine(subject, request).await?))
        })
    }

    fn backup(&self) -> Answer<'_, Sensitive<Vec<u8>>> {
        Box::pin(async move { backup::take(&self.member()?, self.clock.wall()).await })
    }

    fn restore(&self, request: RestoreRequest) -> Answer<'_, RestoreReport> {
        Box::pin(backup::restore(&self.node, request))
    }

    fn random(&self) -> u128 {
        rand::random()
    }

    fn now(&self) -> WallTime {
        self.clock.wall()
    }
}

struct Watching {
    status: watch::Receiver<node::node::NodeStatus>,
    news: Option<broadcast::Receiver<Arc<News>>>,
}

/// Committed events while this node is a manager; silence, then `Resync`, around the times it is not.
async fn next_event(mut watching: Watching) -> Option<(Watched, Watching)> {
    if let Some(news) = &mut watching.news {
        match news.recv().await.as_deref() {
            Ok(News::Applied { index, wall, events }) => {
                let told = Watched::Committed { index: *index, wall: *wall, events: events.clone() };
                return Some((told, watching));
            }
            Ok(News::Restored) | Err(broadcast::error::RecvError::Lagged(_)) => {
                return Some((Watched::Resync, watching));
            }
            Err(broadcast::error::RecvError::Closed) => watching.news = None,
        }
    }
    let manager = watching.status.wait_for(|status| status.member.as_ref().is_some_and(|m| m.writer.is_some()));
    let feed = manager.await.ok()?.member.as_ref()?.feed()?.news();
    watching.news = Some(feed);
    Some((Watched::Resync, watching))
}
