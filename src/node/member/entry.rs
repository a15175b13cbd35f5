//! How a node becomes a member: by making a cluster, or by joining one with a token.

use super::ask::ask_leader;
use super::vault::Vault;
use super::{Member, MemberError, Start, reach};
use crate::disk::{DataDir, ManagerKeys, MemberState, random_key};
use crate::manager::{StoreMachine, new_node, seal_unlock_key};
use crate::managers::Managers;
use crate::node::{InitRequest, JoinRequest, NodeContext};
use crate::storage::{DataKey, Identity};
use crate::transport::{Endpoint, TransportError};
use pki::{ClusterCa, NodeIdentity, NodeKey, SealingKey, SigningRequest, UnlockKey, random_bytes, seal_ca};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use swarm_core::model::{
    self, Cluster, GossipKey, JoinSecret, Meta, Network, NetworkDriver, NetworkSpec, NodeRole, RaftMember,
};
use swarm_core::store::{Object, Store};
use swarm_core::trust::{CertSpec, JoinToken, TokenSecret, Validity};
use swarm_core::{ClusterId, NetworkId, NodeId, Sensitive, Stamp, control};
use tokio::time::{Instant, sleep, timeout};
use wire::pb::control::request::Request;
use wire::{Message, Wire, WireError, pb};

/// One attempt at a manager: it may have to wait for an election.
const JOIN_CALL: Duration = Duration::from_secs(10);
/// Until a node that joined has its first session, and as a manager its share of the log.
const SETTLE: Duration = Duration::from_secs(30);
/// For connections of an earlier attempt to drain: three of QUIC's probe timeouts (RFC 9000 section 10.2).
pub(super) const BIND_WAIT: Duration = Duration::from_secs(2);
pub(super) const BIND_LOOK: Duration = Duration::from_millis(50);
/// Between attempts to become a manager.
const SETTLE_PAUSE: Duration = Duration::from_millis(500);
/// Name of the network of published ports (as in Docker).
const INGRESS: &str = "ingress";

impl Member {
    /// Makes a cluster of this node.
    pub async fn init(options: &NodeContext, dir: &DataDir, request: InitRequest) -> Result<Self, MemberError> {
        // The port is tried before anything is written.
        let endpoint = bind(request.listen, None).await?;
        let key = NodeKey::generate()?;
        let (cluster_id, node) = (ClusterId(random()?), NodeId(random()?));
        let now = options.clock.wall();
        let ca = ClusterCa::create(cluster_id, now)?;
        let csr = SigningRequest::parse(&key.signing_request(node)?)?;
        let validity = Validity::issued(now, request.spec.node_cert_expiry);
        let data_path_port = request.spec.data_path_port;
        let spec = CertSpec { node, role: NodeRole::Manager, cluster: cluster_id, validity };
        let certificate = ca.issue(&csr, &spec)?;
        let identity = NodeIdentity::from_issued(&key, certificate, ca.certificate_der().to_vec(), None)?;
        // As the version of the first settings is: see `first_store`.
        let keys = ManagerKeys { data: random_key()?, sealing: random_key()?, since: 1 };
        let lock = request.spec.autolock.then(UnlockKey::generate).transpose()?;
        let gossip_keys = vec![GossipKey { id: 1, key: random_key()? }];
        let raft_id = crate::raft::fresh_raft_id();
        let listen = endpoint.local_address()?;
        let mut own = new_node(
            node,
            NodeRole::Manager,
            request.availability,
            options.description.hostname.clone(),
            request.advertise,
            now,
        );
        own.raft = Some(RaftMember { raft_id, voter: true });
        own.spec.manager_eligible = request.spec.managers.is_on();
        own.description = Some(options.description_at(data_path_port));
        let cluster = Cluster {
            id: cluster_id,
            meta: Meta::default(),
            spec: request.spec,
            ca: model::ClusterCa {
                certificate_der: ca.certificate_der().to_vec(),
                sealed_key: seal_ca(&ca, &SealingKey::new(&keys.sealing))?,
            },
            ca_rotation: None,
            worker_secret: join_secret()?,
            manager_secret: join_secret()?,
            gossip_keys: gossip_keys.clone(),
            access_tokens: Vec::new(),
            single_use_tokens: Vec::new(),
            sealed_unlock_key: match &lock {
                Some(lock) => seal_unlock_key(&SealingKey::new(&keys.sealing), lock)?,
                None => Sensitive::default(),
            },
            feature_level: swarm_core::feature::LEVEL,
            image_policy: Default::default(),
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
        };
        let state = MemberState {
            listen,
            advertise: request.advertise,
            data_path: request.data_path,
            data_path_port,
            managers: vec![(node, SocketAddr::new(request.advertise, listen.port()))],
            gossip_keys,
            links: Default::default(),
            public: Default::default(),
            is_observed: false,
            names: Default::default(),
        };
        let store = first_store(cluster, own, first_networks()?, now);
        let (machine, _) = StoreMachine::with(store, options.clock.clone());
        dir.forget_cluster()?;
        let own_log = Identity { raft_id, node };
        crate::raft::bootstrap(&dir.log(), &DataKey::new(*keys.data.expose()), own_log, &machine)?;
        endpoint.set_identity(identity.clone())?;
        let vault = Vault::create(dir, identity, Some((keys, lock)))?;
        dir.save_state(&state)?;
        Self::start_first_manager(options, dir, vault, state, endpoint).await
    }

    /// Starts the only manager of a cluster whose files were just written, and waits for its own session.
    pub(super) async fn start_first_manager(
        options: &NodeContext,
        dir: &DataDir,
        vault: Vault,
        state: MemberState,
        endpoint: Endpoint,
    ) -> Result<Self, MemberError> {
        let start = Start { options, dir, vault, state, endpoint: endpoint.clone(), resumes: false };
        let started = match Self::start(start).await {
            Ok(member) => match member.settle().await {
                Ok(()) => Ok(member),
                Err(error) => {
                    member.stop().await;
                    Err(error)
                }
            },
            Err(error) => Err(error),
        };
        if started.is_err() {
            endpoint.close().await;
        }
        started
    }

    /// Joins the cluster of the token through one of the managers named.
    pub async fn join(options: &NodeContext, dir: &DataDir, request: JoinRequest) -> Result<Self, MemberError> {
        let token: JoinToken = request.token.expose().trim().parse()?;
        let endpoint = bind(request.listen, None).await?;
        let key = NodeKey::generate()?;
        let node = NodeId(random()?);
        let asked = pb::trust::JoinRequest {
            secret: token.secret.reveal(),
            csr_der: key.signing_request(node)?,
            hostname: options.description.hostname.clone(),
            availability: request.availability.to_wire(),
            advertise_addr: request.advertise.map(|addr| addr.to_string()).unwrap_or_default(),
            wall: options.clock.wall().0,
            feature_level: swarm_core::feature::LEVEL,
            ..Default::default()
        };
        let joined = ask_all(&endpoint, token.digest, &asked, &request.managers).await?;
        let issued = joined.identity.ok_or(WireError::Missing("JoinReply.identity"))?;
        let certificate = issued.certificate_der;
        let identity = NodeIdentity::from_issued(&key, certificate, issued.ca_certificate_der, Some(token.digest))?
            .with_authorities(&joined.authorities);
        let advertise = IpAddr::from_wire(joined.advertise_addr)?;
        let public = crate::managers::public_addresses(&joined.managers)?;
        let public_names = joined.managers.iter().flat_map(|manager| manager.names.clone()).collect();
        let managers = joined
            .managers
            .into_iter()
            .map(|manager| Ok((NodeId::from_wire(manager.node)?, SocketAddr::from_wire(manager.addr)?)));
        let state = MemberState {
            listen: endpoint.local_address()?,
            advertise,
            data_path: request.data_path.unwrap_or(advertise),
            data_path_port: match joined.data_path_port {
                0 => swarm_core::fabric::PORT_DEFAULT,
                port => Wire::from_wire(port)?,
            },
            managers: managers.collect::<Result<_, WireError>>()?,
            gossip_keys: Vec::from_wire(joined.gossip_keys)?,
            links: Default::default(),
            public,
            is_observed: request.advertise.is_none(),
            names: crate::disk::ManagerNames { joined_by: request.names, public: public_names },
        };
        endpoint.set_identity(identity.clone())?;
        let managers = Managers::new(state.managers.iter().copied());
        endpoint.set_public_addresses(state.public.clone());
        let control = SocketAddr::new(advertise, state.listen.port());
        let entered = match identity.peer().role {
            NodeRole::Manager if reach::check(&endpoint, &managers, node, control).await.is_reached == Some(false) => {
                Err(MemberError::Refused(swarm_core::location::no_manager(&format!("this host ({control})"))))
            }
            NodeRole::Manager | NodeRole::Worker => Self::enter(options, dir, identity, state, endpoint.clone()).await,
        };
        let error = match entered {
            Ok(member) => return Ok(member),
            Err(error) => error,
        };
        // Not half joined: the managers forget the node again.
        let leave = Request::Leave(pb::control::LeaveCluster { force: true });
        if let Err(error) = ask_leader(&endpoint, &managers, leave).await {
            let error = crate::error::chain(&error);
            tracing::warn!(%node, error, "the managers still list this node: remove it with swarm node rm");
        }
        endpoint.close().await;
        Err(error)
    }

    /// Takes the place that a manager gave. After an error nothing runs but the endpoint.
    async fn enter(
        options: &NodeContext,
        dir: &DataDir,
        identity: NodeIdentity,
        state: MemberState,
        endpoint: Endpoint,
    ) -> Result<Self, MemberError> {
        dir.forget_cluster()?;
        let vault = Vault::create(dir, identity, None)?;
        dir.save_state(&state)?;
        let mut member = Self::start(Start { options, dir, vault, state, endpoint, resumes: false }).await?;
        match member.settle_in(options, dir).await {
            Ok(()) => Ok(member),
            Err(error) => {
                member.agent.hold_sessions(true).await;
                member.agent.clear().await;
                member.gossip.leave().await;
                member.stop_parts().await;
                Err(error)
            }
        }
    }

    /// Waits for the first session, and becomes a manager if that is the role: managers join one after the other,
    /// so this one may have to wait for another.
    async fn settle_in(&mut self, options: &NodeContext, dir: &DataDir) -> Result<(), MemberError> {
        let deadline = Instant::now() + SETTLE;
        self.settle().await?;
        // So that `doctor` and peers know at once if this node is behind NAT.
        let _ = timeout(SETTLE, self.reach.wait_for(Option::is_some)).await;
        loop {
            match self.follow_role(options, dir).await {
                Err(MemberError::NoManager { .. }) if Instant::now() < deadline => sleep(SETTLE_PAUSE).await,
                result => return result,
            }
        }
    }

    pub(super) async fn settle(&self) -> Result<(), MemberError> {
        let mut connected = self.agent.connected();
        match timeout(SETTLE, connected.wait_for(|connected| *connected)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(MemberError::NoManager {
                waited: SETTLE,
                last: format!(
                    "could not open a session with the leader: {} (if that address is private, give the manager its \
                     public one with \"swarm node update --public-addr\")",
                    self.managers.last_failure()
                ),
            }),
        }
    }
}

/// Opens the endpoint. The socket of an attempt, or of a daemon, just before may be closing still.
pub(super) async fn bind(listen: SocketAddr, identity: Option<&NodeIdentity>) -> Result<Endpoint, TransportError> {
    let deadline = Instant::now() + BIND_WAIT;
    loop {
        match Endpoint::bind(listen, identity.cloned()) {
            Err(TransportError::Bind { source, .. })
                if source.kind() == std::io::ErrorKind::AddrInUse && Instant::now() < deadline =>
            {
                sleep(BIND_LOOK).await;
            }
            result => return result,
        }
    }
}

/// Asks one after the other. A refusal in words is the answer rather than an address nobody answers at.
pub(super) async fn ask_all(
    endpoint: &Endpoint,
    digest: swarm_core::trust::CaDigest,
    request: &pb::trust::JoinRequest,
    managers: &[SocketAddr],
) -> Result<pb::trust::JoinReply, MemberError> {
    let mut last = MemberError::NoManager { waited: Duration::ZERO, last: "no manager address was given".to_owned() };
    let mut refused = None;
    for address in managers {
        let request = pb::trust::JoinRequest { dialled_addr: address.ip().to_string(), ..request.clone() };
        let reply: Result<_, TransportError> =
            endpoint.join_call(*address, digest, request.encode_to_vec(), JOIN_CALL).await;
        let reply = match reply {
            Ok(reply) => pb::trust::Joined::decode(reply).map_err(WireError::from)?,
            Err(error) => {
                last = error.into();
                continue;
            }
        };
        match reply.result.ok_or(WireError::Missing("Joined.result"))? {
            pb::trust::joined::Result::Reply(joined) => return Ok(joined),
            pb::trust::joined::Result::Refusal(words) => refused = Some(MemberError::Refused(words)),
        }
    }
    Err(refused.unwrap_or(last))
}

fn random() -> Result<u128, MemberError> {
    Ok(u128::from_be_bytes(random_bytes()?))
}

fn join_secret() -> Result<JoinSecret, MemberError> {
    let secret = TokenSecret::from_random(random_bytes()?).reveal();
    Ok(JoinSecret { secret: Sensitive::new(secret), expires: None })
}

/// `ingress` takes its subnet from the cluster's pools, as every network does.
fn first_networks() -> Result<[Network; 3], MemberError> {
    let ids = [NetworkId(random()?), NetworkId(random()?), NetworkId(random()?)];
    let [_, host, none] = control::predefined_networks(ids);
    Ok([ingress(ids[0]), host, none])
}

fn ingress(id: NetworkId) -> Network {
    Network {
        id,
        meta: Meta::default(),
        spec: NetworkSpec {
            name: INGRESS.to_owned(),
            driver: NetworkDriver::Overlay,
            ingress: true,
            ..NetworkSpec::default()
        },
        allocation: None,
        pending_reason: String::new(),
        removing: false,
    }
}

/// What the log of a new cluster begins with, as if written at index 1.
fn first_store(
    mut cluster: Cluster,
    mut node: model::Node,
    networks: [Network; 3],
    now: swarm_core::WallTime,
) -> Store {
    let stamp = Stamp { index: 1, wall: now };
    let meta = Meta { version: 1, created: stamp, updated: stamp };
    cluster.meta = meta;
    node.meta = meta;
    let networks = networks.map(|network| Object::Network(Arc::new(Network { meta, ..network })));
    let objects = [Object::Cluster(Arc::new(cluster)), node.into()];
    Store::restore(1, objects.into_iter().chain(networks))
}
