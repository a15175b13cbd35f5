//! This node's certificate, and whom it trusts: as the leader says, also while the cluster changes its authority.

use super::ask::{ask_manager, unexpected};
use super::{Member, MemberError};
use crate::disk::DataDir;
use pki::{NodeIdentity, NodeKey};
use swarm_core::model::{NodeDescription, NodeRole};
use swarm_core::trust::CaDigest;
use wire::pb::control::{reply::Reply, request::Request};
use wire::{WireError, pb};

/// What a node says of itself under this identity.
pub(super) fn described(description: NodeDescription, identity: Option<&NodeIdentity>) -> NodeDescription {
    let authorities = identity.into_iter().flat_map(NodeIdentity::authorities);
    NodeDescription {
        authorities: authorities.map(|der| *CaDigest::of(der).as_bytes()).collect(),
        ..swarm_core::feature::advertise(description)
    }
}

impl Member {
    /// Trusts the authorities that the cluster does, and has a certificate of the one that issues.
    pub(super) async fn follow_authorities(&mut self, dir: &DataDir) -> Result<(), MemberError> {
        let wanted = self.cluster.borrow().as_ref().map(|info| info.authorities.clone()).unwrap_or_default();
        let Some(issuer) = wanted.first() else { return Ok(()) };
        let identity = &self.vault.opened()?.identity;
        let trusting = identity.clone().with_authorities(&wanted);
        if !trusting.authorities().eq(identity.authorities()) {
            tracing::info!(count = wanted.len(), "updated the trusted CAs");
            self.take_identity(dir, trusting)?;
        }
        if self.vault.opened()?.identity.ca_der() != issuer {
            self.renew(dir).await?;
            // A manager that had not heard of the next authority yet.
            if self.vault.opened()?.identity.ca_der() != issuer {
                return Err(MemberError::Lingering);
            }
        }
        Ok(())
    }

    /// A new certificate with the role the managers want, and with it a new key of the overlay.
    pub(super) async fn renew(&mut self, dir: &DataDir) -> Result<(), MemberError> {
        let key = NodeKey::generate()?;
        let csr_der = key.signing_request(self.node())?;
        let renewed = match self.renewed_here(&csr_der).await {
            Some(renewed) => renewed,
            None => self.renewed_elsewhere(csr_der).await?,
        };
        let trusted: Vec<_> = self.vault.opened()?.identity.authorities().map(<[u8]>::to_vec).collect();
        let identity = NodeIdentity::from_issued(&key, renewed.certificate_der, renewed.ca_certificate_der, None)?;
        let role = match identity.peer().role {
            NodeRole::Manager => "manager",
            NodeRole::Worker => "worker",
        };
        tracing::info!(role, "the certificate was renewed");
        self.fabric.rotate_key()?;
        self.take_identity(dir, identity.with_authorities(&trusted))?;
        self.gossip.tell(|own| own.wireguard_key = self.fabric.public_key()).await
    }

    /// By this node's own manager. It needs no connection to another manager.
    async fn renewed_here(&self, csr_der: &[u8]) -> Option<pb::trust::Identity> {
        let manager = self.manager.as_ref()?;
        let (issuer, writer) = (manager.issuer().clone(), manager.writer().clone());
        match issuer.renew(&writer, self.vault.peer(), csr_der).await {
            Ok(renewed) => Some(renewed),
            Err(refusal) => {
                tracing::debug!(
                    reason = refusal.message,
                    "cannot renew the certificate locally; trying the other managers"
                );
                None
            }
        }
    }

    async fn renewed_elsewhere(&self, csr_der: Vec<u8>) -> Result<pb::trust::Identity, MemberError> {
        let request = Request::Renew(pb::trust::RenewRequest { csr_der });
        match ask_manager(&self.endpoint, &self.managers, request).await? {
            Reply::Renewed(renewed) => Ok(renewed.identity.ok_or(WireError::Missing("RenewReply.identity"))?),
            other => Err(unexpected(other)),
        }
    }

    /// Uses an identity from now on, once it is on disk, and tells the managers.
    pub(super) fn take_identity(&mut self, dir: &DataDir, identity: NodeIdentity) -> Result<(), MemberError> {
        self.vault.opened()?.renewed(dir, identity.clone())?;
        self.endpoint.set_identity(identity)?;
        self.introduce();
        Ok(())
    }

    /// Says whom it trusts, and its key. The session begins anew when that has changed.
    pub(super) fn introduce(&self) {
        self.introduction.send_if_modified(|told| {
            let now = described(
                NodeDescription { wireguard_key: self.fabric.public_key(), ..told.description.clone() },
                self.vault.identity(),
            );
            let changed = told.description != now;
            told.description = now;
            changed
        });
    }
}
