//! An image on its way into the store: its configuration is verified, and its layers may come from several sources.

use super::catalog::ImageRecord;
use super::config::ConfigFile;
use super::digest::{Digest, chain_ids};
use super::error::{ImageError, Result};
use super::manifest::Manifest;
use super::origin::NewTag;
use super::reference::Reference;
use super::store::{Image, Inner, NewImage, Pins};
use std::collections::HashSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use swarm_model::distribution::Need;

/// A manifest, with the way to it from a digest.
#[derive(Debug)]
pub(super) struct Found {
    pub manifest: Manifest,
    /// From the index, if there is one, down to the manifest. Never empty.
    pub documents: Vec<(Digest, Vec<u8>)>,
}

/// While it lives, the layers that have arrived are not collected.
#[derive(Debug)]
pub struct Incoming {
    pub(super) inner: Arc<Inner>,
    pub(super) id: Digest,
    pub(super) config: ConfigFile,
    config_bytes: Vec<u8>,
    pub(super) chain: Vec<Digest>,
    /// `None` for an image that is known by its ID only.
    pub(super) found: Option<Found>,
    /// As another node has sent them.
    pub(super) signatures: super::StoredSignatures,
    /// Chain IDs of the layers whose content a source has supplied.
    received: Mutex<HashSet<Digest>>,
    _pins: Pins,
}

/// What an image is stored as.
#[derive(Clone, Debug, Default)]
pub struct Naming {
    pub names: Vec<Reference>,
    pub tag: Option<NewTag>,
    /// A registry serves it without credentials.
    pub public: bool,
    /// The stack that may use it from now on.
    pub stack: Option<String>,
}

impl Incoming {
    /// The caller has verified `config_bytes` against `id`, and `found` against the digest that was asked for.
    pub(super) fn new(
        inner: &Arc<Inner>,
        id: Digest,
        config_bytes: Vec<u8>,
        found: Option<Found>,
        shown: &str,
    ) -> Result<Self> {
        let config = ConfigFile::parse(&config_bytes, shown)?;
        let chain = chain_ids(&config.rootfs.diff_ids);
        let mut pinned = chain.clone();
        if let Some(Found { manifest, documents }) = &found {
            if manifest.layers.len() != chain.len() {
                let reason = format!("it lists {} layers, its configuration {}", manifest.layers.len(), chain.len());
                return Err(ImageError::BadManifest { what: format!("the manifest of {shown}"), reason });
            }
            pinned.extend(manifest.layers.iter().map(|layer| layer.digest.clone()));
            pinned.extend(documents.iter().map(|(digest, _)| digest.clone()));
        }
        let _pins = inner.pin(pinned);
        let (signatures, received) = Default::default();
        Ok(Self { inner: inner.clone(), id, config, config_bytes, chain, found, signatures, received, _pins })
    }

    /// The digest of its index or manifest, if it came with one. Only then can a registry supply its layers.
    pub fn digest(&self) -> Option<&Digest> {
        self.found.as_ref()?.documents.first().map(|(digest, _)| digest)
    }

    /// The chain IDs of the layers still to get, lowest first. For a restricted task that includes layers that are here
    /// as part of a private image: naming a layer in a configuration must not be enough to read it.
    pub fn missing(&self, need: &Need) -> Vec<Digest> {
        let open = need.restricted.then(|| self.inner.state().catalog.open_layers(need));
        let is_allowed =
            |layer| open.as_ref().is_none_or(|open| open.contains(layer)) || self.received().contains(layer);
        self.chain
            .iter()
            .filter(|layer| !is_allowed(*layer) || self.inner.layers.get(layer).is_none())
            .cloned()
            .collect()
    }

    pub(super) fn received(&self) -> MutexGuard<'_, HashSet<Digest>> {
        self.received.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stores the image, whose layers have all arrived. Blocks.
    pub fn commit(&self, naming: Naming) -> Result<Image> {
        let inner = &self.inner;
        let mut size = 0;
        for layer in &self.chain {
            let damaged = || ImageError::Damaged { name: self.id.short().to_owned(), layer: layer.short().to_owned() };
            size += inner.layers.get(layer).ok_or_else(damaged)?.size;
        }
        // The compressed layers are no longer needed, unless another pull is about to unpack them too.
        // Removed before the commit, whose sync would otherwise write them to disk.
        let blobs = self.found.iter().flat_map(|found| &found.manifest.layers).map(|layer| &layer.digest);
        blobs.filter(|blob| inner.pin_count(blob) <= 1).try_for_each(|blob| inner.blobs.remove(blob))?;
        let documents = self.found.as_ref().map_or(&[][..], |found| &found.documents);
        documents.iter().try_for_each(|(digest, bytes)| inner.blobs.put(digest, bytes))?;
        let manifest = documents.last().cloned();
        let record = ImageRecord {
            id: self.id.clone(),
            diff_ids: self.config.rootfs.diff_ids.clone(),
            chain_ids: self.chain.clone(),
            size,
            created: self.config.created.clone(),
            manifest: manifest.as_ref().map(|(digest, _)| digest.clone()),
        };
        let new = NewImage { record, config: self.config_bytes.clone(), manifest, names: naming.names };
        inner.commit_with(new, &|catalog| {
            let origin = catalog.origins.images.entry(self.id.clone()).or_default();
            origin.public |= naming.public;
            origin.stacks.extend(naming.stack.clone());
            origin.stacks.sort();
            origin.stacks.dedup();
            origin.add_documents(&Vec::from_iter(documents.iter().map(|(digest, _)| digest.clone())));
            // Only these digests are known to lead to the image.
            for (digest, _) in documents {
                if let Some(sent) = self.signatures.get(digest).filter(|_| origin.signatures.is_empty()) {
                    super::signatures::put(&mut origin.signatures, digest, sent);
                }
            }
            if let Some(tag) = &naming.tag {
                catalog.put_tag(tag.clone(), &self.id);
            }
        })
    }

    /// Gives up, and removes the layers that no image has. Blocks.
    pub fn discard(self: Arc<Self>) -> Result<()> {
        let inner = self.inner.clone();
        drop(self);
        inner.collect_layers()
    }
}
