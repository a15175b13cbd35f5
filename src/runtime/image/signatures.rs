//! The signatures that a node keeps with an image, so that checking it again needs no registry.
//!
//! They are kept unjudged, and verified against the current keys at each use. The store guarantees only that each
//! digest leads to the image that it is kept with.

use super::digest::Digest;
use super::error::Result;
use super::store::ImageStore;
use std::collections::BTreeMap;
use swarm_model::image_policy::Signature;

/// They are part of the catalog, which is written as a whole.
const DIGESTS_MAX: usize = 4;
const SIGNATURES_MAX: usize = 8;

/// By the digest of the index or manifest that they sign.
pub type StoredSignatures = BTreeMap<Digest, Vec<Signature>>;

/// Replaces the signatures of `digest` with the first of `signatures`.
pub(super) fn put(stored: &mut StoredSignatures, digest: &Digest, signatures: &[Signature]) {
    stored.remove(digest);
    while stored.len() >= DIGESTS_MAX {
        stored.pop_first();
    }
    let kept = signatures.iter().filter(|signature| signature.is_within_limits()).take(SIGNATURES_MAX);
    stored.insert(digest.clone(), kept.cloned().collect());
}

impl ImageStore {
    pub fn stored_signatures(&self, id: &Digest) -> StoredSignatures {
        let state = self.inner.state();
        state.catalog.origins.images.get(id).map(|origin| origin.signatures.clone()).unwrap_or_default()
    }

    /// The caller has checked with [`ImageStore::leads_to`] that `digest` leads to the image `id`. Blocks.
    pub fn store_signatures(&self, id: &Digest, digest: &Digest, signatures: &[Signature]) -> Result<()> {
        self.inner.change(&mut self.inner.state(), |catalog| {
            put(&mut catalog.origins.images.entry(id.clone()).or_default().signatures, digest, signatures);
            Ok(())
        })
    }
}
