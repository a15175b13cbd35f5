//! Rebuilds a cluster from a backup, with this host as a new node and the only manager.
//!
//! The host does not take over a lost manager's identity: it has neither that node's volumes nor its containers.

use super::entry::bind;
use super::vault::Vault;
use super::{Member, MemberError};
use crate::backup::{RestoreReport, recall, rejoin};
use crate::disk::{DataDir, DiskError, ManagerKeys, MemberState, random_key};
use crate::gossip::GOSSIP_PORT;
use crate::manager::{Issuer, StoreMachine, new_node};
use crate::node::{NodeContext, RestoreRequest};
use crate::raft::StateMachine as _;
use crate::storage::{DataKey, Identity, RaftStorage};
use crate::transport::Endpoint;
use backup::{Backup, RestoreError};
use pki::{ClusterCa, NodeIdentity, NodeKey, SigningRequest, TrustError, random_bytes};
use std::net::SocketAddr;
use swarm_core::consensus::bootstrap_at;
use swarm_core::model::{Cluster, NodeRole, RaftMember};
use swarm_core::restore::{Restored, Survivor, restore};
use swarm_core::store::View;
use swarm_core::trust::{CertSpec, Validity, authorities};
use swarm_core::{NodeId, WallTime};

impl Member {
    /// Restores the cluster. Until the surviving nodes have been surveyed and the result accepted, nothing is written
    /// here and nothing changes on them.
    pub async fn restore(
        options: &NodeContext,
        dir: &DataDir,
        request: RestoreRequest,
    ) -> Result<(Self, RestoreReport), MemberError> {
        let now = options.clock.wall();
        let (cluster, ca) = backup::check(&request.backup, now)?;
        let identity = new_identity(&cluster, &ca, now)?;
        let endpoint = bind(request.listen, Some(&identity)).await?;
        let restored = Self::restore_at(&endpoint, identity, &cluster, options, dir, request).await;
        if restored.is_err() {
            endpoint.close().await;
        }
        restored
    }

    async fn restore_at(
        endpoint: &Endpoint,
        identity: NodeIdentity,
        cluster: &Cluster,
        options: &NodeContext,
        dir: &DataDir,
        request: RestoreRequest,
    ) -> Result<(Self, RestoreReport), MemberError> {
        let Backup { sealing_key, mut addresses, store, .. } = request.backup;
        let (old, node) = (store.view(), identity.peer().node);
        let survivors = rejoin::survey(endpoint, &old, &mut addresses).await?;
        addresses.retain(|node, _| old.node(*node).is_some());

        let (now, raft_id) = (options.clock.wall(), crate::raft::fresh_raft_id());
        let mut own = new_node(node, NodeRole::Manager, request.availability, String::new(), request.advertise, now);
        own.raft = Some(RaftMember { raft_id, voter: true });
        own.description = Some(swarm_core::feature::advertise(options.description_at(cluster.spec.data_path_port)));
        let mut restored = restore(&old, own, &survivors, random_key()?, now).map_err(RestoreError::Inconsistent)?;
        if !restored.displaced.is_empty() && !request.discard_newer {
            return Err(RestoreError::NewerTasks { displaced: restored.displaced }.into());
        }
        // Part of the first state, so that the copy never acts as the original.
        if request.drill.is_some() {
            let drill = swarm_core::control::backup::set_drill(&restored.store.view(), request.drill, now)
                .map_err(|_| RestoreError::NoCluster)?;
            restored.store.apply(restored.store.view().index() + 1, 0, &drill).map_err(RestoreError::Inconsistent)?;
        }
        let report = report(&old, &survivors, &restored);

        let view = restored.store.view();
        let listen = endpoint.local_address()?;
        let state = MemberState {
            listen,
            advertise: request.advertise,
            data_path: request.data_path,
            data_path_port: cluster.spec.data_path_port,
            managers: vec![(node, SocketAddr::new(request.advertise, listen.port()))],
            gossip_keys: view.cluster().ok_or(RestoreError::NoCluster)?.gossip_keys.clone(),
            links: Default::default(),
            public: Default::default(),
            is_observed: false,
            names: Default::default(),
        };
        let lock = Issuer::new(&sealing_key, options.clock.clone()).unlock_key(cluster).map_err(TrustError::from)?;
        let keys = ManagerKeys { data: random_key()?, sealing: sealing_key, since: view.index() };
        let (machine, _) = StoreMachine::with(restored.store, options.clock.clone());
        let first = bootstrap_at(view.index(), raft_id, node, machine.snapshot()());
        dir.forget_cluster()?;
        RaftStorage::create(&dir.log(), &DataKey::new(*keys.data.expose()), Identity { raft_id, node }, Some(&first))?;
        let path = dir.recall();
        let saved = recall::save(&path, &addresses.clone().into_iter().collect());
        saved.map_err(|source| DiskError::Io { verb: "write", path, source })?;
        let vault = Vault::create(dir, identity, Some((keys, lock)))?;
        dir.save_state(&state)?;

        let member = Self::start_first_manager(options, dir, vault, state, endpoint.clone()).await?;
        member.gossip.handle().join(addresses.values().map(|at| SocketAddr::new(at.ip(), GOSSIP_PORT)).collect()).await;
        tracing::warn!(index = old.index(), adopted = report.adopted, "the cluster was restored from a backup");
        Ok((member, report))
    }
}

fn new_identity(cluster: &Cluster, ca: &ClusterCa, now: WallTime) -> Result<NodeIdentity, TrustError> {
    let (key, node) = (NodeKey::generate()?, NodeId(u128::from_be_bytes(random_bytes()?)));
    let validity = Validity::issued(now, cluster.spec.node_cert_expiry);
    let spec = CertSpec { node, role: NodeRole::Manager, cluster: cluster.id, validity };
    let certificate = ca.issue(&SigningRequest::parse(&key.signing_request(node)?)?, &spec)?;
    let identity = NodeIdentity::from_issued(&key, certificate, ca.certificate_der().to_vec(), None)?;
    Ok(identity.with_authorities(&authorities(cluster)))
}

fn report(backup: &View, survivors: &[Survivor], restored: &Restored) -> RestoreReport {
    let names = |answered: bool| {
        let nodes = backup.nodes().filter(|node| survivors.iter().any(|one| one.node == node.id) == answered);
        nodes.map(|node| node.display_name()).collect()
    };
    let unknown = survivors.iter().filter(|one| backup.node(one.node).is_none());
    RestoreReport {
        survivors: names(true),
        unreachable: names(false),
        unknown: unknown.map(|one| one.hostname.clone()).collect(),
        adopted: restored.adopted,
        discarded: restored.displaced.len(),
    }
}
