//! The key that opens locked managers, as the store has it.

use super::join::Issuer;
use pki::{SealError, SealingKey, TrustError, UnlockKey};
use swarm_core::Sensitive;
use swarm_core::model::Cluster;

const CONTEXT: &str = "key that opens locked managers";

/// Seals `key` for the store.
pub fn seal_unlock_key(sealing: &SealingKey, key: &UnlockKey) -> Result<Sensitive<Vec<u8>>, TrustError> {
    sealing.seal(CONTEXT, key.bytes().expose()).map(Sensitive::new)
}

impl Issuer {
    /// The key that opens this cluster's managers; `None`: they are not locked.
    pub fn unlock_key(&self, cluster: &Cluster) -> Result<Option<UnlockKey>, SealError> {
        let sealed = cluster.sealed_unlock_key.expose();
        if sealed.is_empty() {
            return Ok(None);
        }
        let plain = self.sealing.open(CONTEXT, sealed)?;
        let bytes = plain.into_inner().try_into().map_err(|_| SealError::Form { what: CONTEXT.to_owned() })?;
        Ok(Some(UnlockKey::from_bytes(Sensitive::new(bytes))))
    }

    /// A new one, sealed for the store.
    pub fn new_unlock_key(&self) -> Result<Sensitive<Vec<u8>>, TrustError> {
        seal_unlock_key(&self.sealing, &UnlockKey::generate()?)
    }
}
