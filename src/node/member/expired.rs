//! Gets a node back whose certificate has expired while it was off. See [`crate::manager::Issuer::extend_own`].

use super::{Member, MemberError};
use crate::disk::DataDir;
use pki::{NodeIdentity, NodeKey};
use swarm_core::trust::CaDigest;
use wire::{WireError, pb};

impl Member {
    pub(super) fn has_expired(&self) -> bool {
        !self.vault.is_locked() && self.clock.wall() > self.vault.peer().validity.not_after
    }

    /// Extends an expired certificate for long enough to renew it in the usual way.
    pub(super) async fn extend_certificate(&mut self, dir: &DataDir) -> Result<(), MemberError> {
        let old = self.vault.opened()?.identity.clone();
        let key = NodeKey::from_pkcs8(old.key_pkcs8().expose())?;
        let csr_der = key.signing_request(self.node())?;
        let own = self.manager.as_ref().and_then(|manager| {
            let extended = manager.issuer().extend_own(&manager.writer().feed.view(), old.certificate_der(), &csr_der);
            extended.inspect_err(|why| tracing::debug!(why.message, "cannot extend the certificate locally")).ok()
        });
        let issued = match own {
            Some(issued) => issued,
            None => {
                let request = pb::trust::JoinRequest {
                    csr_der,
                    expired_certificate_der: old.certificate_der().to_vec(),
                    wall: self.clock.wall().0,
                    ..Default::default()
                };
                let managers: Vec<_> = self.managers.all().into_iter().map(|(_, address)| address).collect();
                let reply =
                    super::entry::ask_all(&self.endpoint, CaDigest::of(old.ca_der()), &request, &managers).await?;
                reply.identity.ok_or(WireError::Missing("JoinReply.identity"))?
            }
        };
        let trusted: Vec<Vec<u8>> = old.authorities().map(<[u8]>::to_vec).collect();
        let identity = NodeIdentity::from_issued(&key, issued.certificate_der, issued.ca_certificate_der, None)?;
        tracing::warn!("this node's certificate had expired and was extended");
        self.take_identity(dir, identity.with_authorities(&trusted))
    }
}
