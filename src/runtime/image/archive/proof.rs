//! Carries an image's registry manifests and signatures in the archive that nodes and backups exchange.
//!
//! With them, a copy is verified against the registry's digest and the image policy without the registry. They grant nothing
//! by being here: whoever runs the image follows the hashes and checks the signatures.

use super::blob_name;
use super::load::check_digest;
use super::spool::{Spool, bad};
use crate::image::digest::Digest;
use crate::image::error::Result;
use crate::image::manifest::MANIFEST_BYTES_MAX;
use crate::image::origin::DOCUMENTS_MAX;
use crate::image::store::ImageStore;
use crate::image::{StoredSignatures, signatures};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const FILE: &str = "swarm-proof.json";

#[derive(Serialize, Deserialize)]
struct Proof {
    /// Blobs of the archive.
    documents: Vec<Digest>,
    signatures: StoredSignatures,
}

impl ImageStore {
    fn documents(&self, id: &Digest) -> Vec<Digest> {
        let catalog = &self.inner.state().catalog;
        let mut all = catalog.origins.images.get(id).map(|origin| origin.documents.clone()).unwrap_or_default();
        let own = catalog.images.get(id).and_then(|record| record.manifest.clone());
        all.extend(own.filter(|own| !all.contains(own)));
        all
    }

    /// Whether this node can prove to another that the registry's `digest` is the image `id`.
    pub fn has_proof(&self, id: &Digest, digest: &Digest) -> bool {
        self.documents(id).contains(digest)
    }

    /// The files to add to the image's archive, by name.
    pub(super) fn proof_files(&self, id: &Digest) -> BTreeMap<String, Vec<u8>> {
        let (mut files, mut documents) = (BTreeMap::new(), self.documents(id));
        documents.retain(|digest| {
            self.inner
                .blobs
                .read(digest, MANIFEST_BYTES_MAX)
                .map(|bytes| files.insert(blob_name(digest), bytes))
                .is_ok()
        });
        if !documents.is_empty() {
            let proof = serde_json::json!(Proof { documents, signatures: self.stored_signatures(id) });
            files.insert(FILE.to_owned(), proof.to_string().into_bytes());
        }
        files
    }

    /// Fails unless the archive has the manifest or index `digest`.
    pub(super) fn take_proof(&self, spool: &Spool, id: &Digest, digest: &Digest) -> Result<()> {
        let proof = serde_json::from_slice(&spool.small(FILE, MANIFEST_BYTES_MAX)?);
        let Proof { mut documents, signatures } = proof.map_err(|error| bad(format!("{FILE}: {error}")))?;
        documents.truncate(DOCUMENTS_MAX);
        if !documents.contains(digest) {
            return Err(bad(format!("it lacks the manifest {}", digest.short())));
        }
        let _pins = self.inner.pin(documents.clone());
        for document in &documents {
            let bytes = spool.small(&blob_name(document), MANIFEST_BYTES_MAX)?;
            check_digest("a manifest", document, &bytes)?;
            self.inner.blobs.put(document, &bytes)?;
        }
        self.inner.change(&mut self.inner.state(), |catalog| {
            let origin = catalog.origins.images.entry(id.clone()).or_default();
            origin.add_documents(&documents);
            if let Some(sent) = signatures.get(digest).filter(|_| !origin.signatures.contains_key(digest)) {
                signatures::put(&mut origin.signatures, digest, sent);
            }
            Ok(())
        })
    }
}
