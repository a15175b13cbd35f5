//! Extends node certificates that have expired.
//!
//! An extension is for the same key and keeps the first moment of validity. The node therefore renews it at once, which
//! needs a quorum. And a former manager cannot pass for a new one, which is judged by that moment.

use super::join::{Issuer, Refusal};
use super::write::Writer;
use pki::{PeerIdentity, SigningRequest};
use std::time::Duration;
use swarm_core::WallTime;
use swarm_core::model::{NodeRole, NodeState, NodeStatus};
use swarm_core::store::{Change, ObjectRef, Precondition, Txn, View};
use swarm_core::trust::{CertSpec, Validity, check_skew, is_readmitted};
use wire::{Wire, pb};

const EXTENSION: Duration = Duration::from_secs(3600);

impl Issuer {
    /// Extends this manager's own certificate without a quorum, which managers with expired certificates cannot form.
    /// A manager has the CA's key anyway.
    pub fn extend_own(&self, view: &View, expired: &[u8], csr_der: &[u8]) -> Result<pb::trust::Identity, Refusal> {
        let (old, csr) = self.proof(view, expired, csr_der)?;
        self.extend(view, old, &csr)
    }

    /// Extends the certificate of a node that an administrator has readmitted. Otherwise notes the request in its status.
    pub(super) async fn readmit(
        &self,
        writer: &Writer,
        request: &pb::trust::JoinRequest,
    ) -> Result<pb::trust::JoinReply, Refusal> {
        let now = self.clock.wall();
        check_skew(WallTime(request.wall), now).map_err(Refusal::denied)?;
        // First on this manager's copy, so that only a member causes a read of the quorum.
        let (old, csr) = self.proof(&writer.feed.view(), &request.expired_certificate_der, &request.csr_der)?;
        let view = writer.read().await?;
        let node = view.node(old.node).ok_or_else(|| Refusal::denied("this node was removed from the cluster"))?;
        if node.status.state != NodeState::Ready && is_readmitted(node, now) {
            // It is given its role by the renewal.
            let identity = self.extend(&view, PeerIdentity { role: NodeRole::Worker, ..old }, &csr)?;
            return Ok(pb::trust::JoinReply { identity: Some(identity), ..Default::default() });
        }
        let message = format!("its certificate has expired; run \"swarm node readmit {}\" on a manager", node.id);
        if node.status.state == NodeState::Down && node.status.message != message && !node.has_left() {
            let status = NodeStatus { message: message.clone(), ..node.status.clone() };
            let preconditions = vec![Precondition::Version(ObjectRef::Node(node.id), node.meta.version)];
            let changes = vec![Change::NodeStatus { node: node.id, status }];
            writer.submit(&Txn { wall: now, preconditions, changes, ..Txn::default() }).await?;
        }
        Err(Refusal::denied(message))
    }

    /// Checks that this cluster issued the certificate `expired`, and that the request is signed with its key.
    fn proof(&self, view: &View, expired: &[u8], csr_der: &[u8]) -> Result<(PeerIdentity, SigningRequest), Refusal> {
        let cluster = view.cluster().ok_or_else(|| Refusal::invalid("the cluster is not initialized yet"))?;
        let csr = SigningRequest::parse(csr_der).map_err(Refusal::denied)?;
        let old = pki::tls::issued_for(expired, &csr, &swarm_core::trust::authorities(cluster));
        let old = old.filter(|old| old.cluster == cluster.id && old.node == csr.node());
        Ok((
            old.ok_or_else(|| Refusal::denied("the expired certificate is not this node's, or not of this cluster"))?,
            csr,
        ))
    }

    fn extend(&self, view: &View, old: PeerIdentity, csr: &SigningRequest) -> Result<pb::trust::Identity, Refusal> {
        let cluster = view.cluster().ok_or_else(|| Refusal::invalid("the cluster is not initialized yet"))?;
        let validity = Validity { not_after: self.clock.wall() + EXTENSION, ..old.validity };
        let spec = CertSpec { node: old.node, role: old.role, cluster: cluster.id, validity };
        Ok(pb::trust::Identity {
            cluster: cluster.id.to_wire(),
            node: old.node.to_wire(),
            role: old.role.to_wire(),
            certificate_der: self.ca(cluster)?.issue(csr, &spec).map_err(Refusal::denied)?,
            ca_certificate_der: cluster.ca.certificate_der.clone(),
        })
    }
}
