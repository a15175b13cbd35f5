//! Measures what `swarm status` needs and the store does not have: replication, certificates and the store's size.

use super::addresses::Addresses;
use super::write::Writer;
use crate::transport::{Expect, LOGS};
use futures_util::{StreamExt as _, stream};
use std::time::Duration;
use swarm_core::health::{Certificate, Measurements};
use swarm_core::model::NodeState;
use swarm_core::store::View;
use swarm_core::trust::Validity;
use swarm_core::{NodeId, WallTime};
use x509_parser::prelude::{FromDer as _, X509Certificate};

/// For one node's handshake. A node that takes longer is left out.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
const HANDSHAKES_MAX: usize = 128;

impl Writer {
    /// Contacts every ready node.
    pub async fn measure(&self, addresses: &Addresses) -> Measurements {
        let (view, usage) = (self.feed.view(), self.feed.usage());
        let ready = view.nodes().filter(|node| node.status.state == NodeState::Ready);
        let ready: Vec<NodeId> = ready.map(|node| node.id).collect();
        let asked = stream::iter(ready).map(|node| self.certificate_of(node, &view, addresses));
        let of_nodes = asked.buffered(HANDSHAKES_MAX).filter_map(std::future::ready).collect::<Vec<_>>();
        let (replicating, of_nodes) = tokio::join!(self.replicating(addresses), of_nodes);
        let certificates = ca_certificate(&view).into_iter().chain(of_nodes).collect();
        let lost = self.leader_lost.borrow().and_then(|at| at.duration_since(std::time::UNIX_EPOCH).ok());
        let leader_lost = lost.map(|since_epoch| WallTime(0) + since_epoch);
        Measurements { replicating, certificates, store_bytes: usage.used, quota_bytes: usage.limit, leader_lost }
    }

    /// The certificate that the node presents in a handshake, for a protocol that nodes of every version serve.
    async fn certificate_of(&self, node: NodeId, view: &View, addresses: &Addresses) -> Option<Certificate> {
        let identity = match self.endpoint.identity().filter(|own| own.node == node) {
            Some(own) => own,
            None => {
                let address = addresses.of(view, node)?;
                self.endpoint.open(address, Expect::Node(node), &LOGS, HANDSHAKE_TIMEOUT).await.ok()?.0
            }
        };
        Some(Certificate { node: Some(node), validity: identity.validity })
    }
}

/// The certificate of the cluster's CA.
pub fn ca_certificate(view: &View) -> Option<Certificate> {
    let (_, certificate) = X509Certificate::from_der(&view.cluster()?.ca.certificate_der).ok()?;
    let [not_before, not_after] = [certificate.validity().not_before, certificate.validity().not_after]
        .map(|time| WallTime(time.timestamp().saturating_mul(1000)));
    Some(Certificate { node: None, validity: Validity { not_before, not_after } })
}
