//! CA rotation on simulated nodes, after `node::member::authorities`. A CA certificate is a few distinct bytes.

use crate::net::HostId;
use crate::world::World;
use rand::RngExt;
use rand::rngs::StdRng;
use swarm_core::control::{self, KeyRotation, Refusal};
use swarm_core::model::ClusterCa;
use swarm_core::store::{Txn, View};
use swarm_core::trust::CaDigest;
use swarm_core::{Sensitive, WallTime};

pub const MUTUAL_TRUST: &str = "every node trusts the CA of every other node's certificate";

/// The certificate of the CA that a cluster is founded with.
pub const FIRST_CA: [u8; 1] = [1];

/// The CAs that a node has on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trust {
    /// The CA of its own certificate, which it always trusts.
    issuer: Vec<u8>,
    others: Vec<Vec<u8>>,
}

impl Default for Trust {
    fn default() -> Self {
        Self { issuer: FIRST_CA.to_vec(), others: Vec::new() }
    }
}

impl Trust {
    fn new(issuer: Vec<u8>, trusted: &[Vec<u8>]) -> Self {
        Self { others: trusted.iter().filter(|ca| **ca != issuer).cloned().collect(), issuer }
    }

    fn all(&self) -> impl Iterator<Item = &Vec<u8>> {
        [&self.issuer].into_iter().chain(&self.others)
    }

    /// What the node reports in its description.
    pub fn digests(&self) -> Vec<[u8; 32]> {
        self.all().map(|ca| *CaDigest::of(ca).as_bytes()).collect()
    }

    pub fn is_issued_by(&self, ca: &[u8]) -> bool {
        self.issuer == ca
    }
}

/// The transaction of `swarm ca --rotate`.
pub fn rotate(rng: &mut StdRng, view: &View, now: WallTime) -> Option<Result<Txn, Refusal>> {
    let cluster = view.cluster()?;
    let ca = ClusterCa { certificate_der: rng.random::<[u8; 8]>().to_vec(), sealed_key: Sensitive::new(vec![1]) };
    let rotation = KeyRotation { authority: Some(ca), ..KeyRotation::default() };
    Some(control::update_cluster(view, cluster.meta.version, cluster.spec.clone(), rotation, now))
}

impl World {
    /// The leader named the CAs to trust.
    pub fn trust_cas(&mut self, host: HostId, trusted: &[Vec<u8>]) {
        self.set_trust(host, Trust::new(self.hosts[host].trust.issuer.clone(), trusted));
    }

    /// The node got a new certificate from this CA.
    pub fn issued_by(&mut self, host: HostId, issuer: &[u8]) {
        let trusted: Vec<Vec<u8>> = self.hosts[host].trust.all().cloned().collect();
        self.set_trust(host, Trust::new(issuer.to_vec(), &trusted));
    }

    /// A node reports a changed description by opening a new session.
    fn set_trust(&mut self, host: HostId, trust: Trust) {
        if self.hosts[host].trust == trust {
            return;
        }
        self.note(&format!(
            "h{host} trusts {} CAs, its certificate is from {:02x?}",
            trust.all().count(),
            trust.issuer
        ));
        self.hosts[host].trust = trust;
        self.check_mutual_trust(host);
        self.reopen_session(host);
    }

    fn check_mutual_trust(&mut self, host: HostId) {
        let is_member = |host: HostId| self.check.newest().node(self.hosts[host].node).is_some();
        let trusts = |a: HostId, b: HostId| self.hosts[a].trust.all().any(|ca| self.hosts[b].trust.is_issued_by(ca));
        let is_cut_off = |other: &HostId| is_member(*other) && !(trusts(host, *other) && trusts(*other, host));
        if let Some(other) = (0..self.hosts.len()).find(is_cut_off).filter(|_| is_member(host)) {
            self.check.fail(MUTUAL_TRUST, format!("h{host} and h{other} cannot connect"));
        }
    }

    /// A rotation waits for nodes that are gone, and for nothing else.
    pub fn rotation_settled(&self, view: &View, found: &mut Vec<String>) {
        let is_up = |host: &HostId| self.hosts[*host].daemon.is_some();
        let all_up = view.nodes().all(|node| self.nodes.get(&node.id).is_some_and(is_up));
        if all_up && view.cluster().is_some_and(|cluster| cluster.ca_rotation.is_some()) {
            found.push("the CA rotation has not finished".to_owned());
        }
    }
}
