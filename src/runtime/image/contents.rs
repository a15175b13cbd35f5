//! What takes reading many files to know of images: what they share, and what they are in a registry.

use super::catalog::ImageRecord;
use super::digest::Digest;
use super::manifest::{self, Document, MANIFEST_BYTES_MAX};
use super::store::ImageStore;
use std::collections::{BTreeMap, HashMap, HashSet};

/// More of an image.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageContent {
    /// Bytes of the files of its layers that other images have, too.
    pub shared: u64,
    /// None of an image that never was in a registry.
    pub manifest: Option<ImageManifest>,
}

/// The manifest that an image came with or was pushed with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageManifest {
    pub digest: Digest,
    pub media_type: String,
    pub size: u64,
    /// Bytes of the manifest, the configuration and the compressed layers.
    pub content: u64,
}

impl ImageStore {
    /// More of all images, by id. Blocks.
    pub fn contents(&self) -> BTreeMap<Digest, ImageContent> {
        let records: Vec<ImageRecord> = self.inner.state().catalog.images.values().cloned().collect();
        let mut users: HashMap<&Digest, usize> = HashMap::new();
        for layer in records.iter().flat_map(|record| &record.chain_ids) {
            *users.entry(layer).or_default() += 1;
        }
        let shared = users.into_iter().filter(|(_, users)| *users > 1);
        // One that goes meanwhile counts nothing.
        let size = |layer: &Digest| self.inner.layers.get(layer).map_or(0, |meta| meta.size);
        let shared: HashMap<&Digest, u64> = shared.map(|(layer, _)| (layer, size(layer))).collect();
        let content = |record: &ImageRecord| ImageContent {
            shared: record.chain_ids.iter().filter_map(|layer| shared.get(layer)).sum(),
            manifest: record.manifest.as_ref().and_then(|digest| self.manifest(digest)),
        };
        records.iter().map(|record| (record.id.clone(), content(record))).collect()
    }

    /// Bytes of the layers of these images, each layer counted once. Blocks.
    pub fn layer_bytes_of<'a>(&self, images: impl Iterator<Item = &'a Digest>) -> u64 {
        let layers: HashSet<Digest> = {
            let state = self.inner.state();
            let records = images.filter_map(|id| state.catalog.images.get(id));
            records.flat_map(|record| record.chain_ids.iter().cloned()).collect()
        };
        layers.iter().filter_map(|layer| self.inner.layers.get(layer)).map(|meta| meta.size).sum()
    }

    fn manifest(&self, digest: &Digest) -> Option<ImageManifest> {
        let bytes = self.inner.blobs.read(digest, MANIFEST_BYTES_MAX).ok()?;
        let Ok(Document::Image(parsed)) = Document::parse(&bytes, digest.short()) else { return None };
        let size = bytes.len() as u64;
        let parts = parsed.layers.iter().chain([&parsed.config]).map(|part| part.size);
        // What a manifest says of sizes is anybody's word.
        let content = parts.fold(size, u64::saturating_add);
        Some(ImageManifest { digest: digest.clone(), media_type: manifest::media_type(&bytes), size, content })
    }
}

#[cfg(test)]
mod tests {
    use crate::image::testing::{TarBuilder, TestImage, store};

    #[test]
    fn images_share_the_layers_that_they_have_in_common_and_no_others() {
        let (_dir, store) = store();
        let layer = |name: &str, text: &str| TarBuilder::new().file(name, 0o644, text).finish();
        let base = layer("base", "12345");
        let [one, two] = ["a", "bcd"].map(|text| TestImage::new(vec![base.clone(), layer("top", text)], ""));
        let alone = TestImage::new(vec![layer("alone", "12")], "");
        let name = serde_json::json!({ "io.containerd.image.name": "docker.io/library/one:1" });
        store.load(&one.oci(name)[..]).expect("loads");
        store.load(&two.docker_save(&["two:1"])[..]).expect("loads");
        store.load(&alone.docker_save(&["alone:1"])[..]).expect("loads");
        let contents = store.contents();
        assert_eq!([&one, &two, &alone].map(|image| contents[&image.id()].shared), [5, 5, 0]);
        assert_eq!(store.layer_bytes_of([one.id()].iter()), 5 + 1);
        assert_eq!(store.layer_bytes_of([one.id(), two.id(), one.id()].iter()), 5 + 1 + 3);
        let manifest = contents[&one.id()].manifest.as_ref().expect("it came with one");
        assert!(manifest.content > manifest.size + one.config.len() as u64, "{manifest:?}");
        assert_eq!(contents[&two.id()].manifest, None);
    }
}
