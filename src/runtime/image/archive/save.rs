//! Writing images as an archive: an OCI image layout (OCI image-spec, image-layout.md) with `manifest.json` and
//! `repositories` beside it, as Docker writes it from version 25 on and older versions read it.

use super::{blob_name, check_platform};
use crate::image::catalog::Catalog;
use crate::image::config::CONFIG_BYTES_MAX;
use crate::image::digest::{Digest, Hasher, HashingReader};
use crate::image::error::{ImageError, Result};
use crate::image::platform::Platform;
use crate::image::reference::Reference;
use crate::image::store::{ImageStore, Inner, Pins};
use crate::pieces::{Archive, Pieces};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufReader, Read, Write};
use std::sync::Arc;
use tar::{Builder, EntryType, Header};

/// Names in one request.
const NAMES_MAX: usize = 100;
/// Bytes of a layer read at a time.
const READ_BYTES: usize = 256 << 10;

/// What is written, complete and verified, before its first byte leaves.
struct Export {
    inner: Arc<Inner>,
    /// Files of the archive, by name.
    small: BTreeMap<String, Vec<u8>>,
    /// Layers by digest of their plain tar: chain id and bytes.
    layers: BTreeMap<Digest, (Digest, u64)>,
    _pins: Pins,
}

/// An image that was asked for: its id, its layers' chain ids, and under which names.
type Wanted = (Digest, Vec<Digest>, BTreeSet<Reference>);

type Writer = Box<dyn FnOnce(&mut Pieces) -> io::Result<()> + Send>;

impl ImageStore {
    /// The archive of some images (Docker API `GET /images/get`), which loads with the same ids. By id an image has no
    /// name in it; by a name without a tag it has all its tags. Blocks until the layers are read and found to be as
    /// their digests say.
    ///
    /// Errors: [`ImageError::NotFound`], [`ImageError::PlatformMissing`] if an image is for none of `platforms` (any if
    /// there are none), [`ImageError::NotKept`], [`ImageError::Damaged`].
    pub fn save(&self, names: &[String], platforms: &[Platform]) -> Result<Archive> {
        if names.is_empty() || names.len() > NAMES_MAX {
            let reason = format!("an archive must contain 1 to {NAMES_MAX} images, not {}", names.len());
            return Err(ImageError::BadArchive { reason });
        }
        let export = self.inner.export(names, platforms, &[])?;
        self.stream(Box::new(move |out| export.write(out)))
    }

    /// The compressed archive of one image without the layers `except`, by diff ID, for [`ImageStore::receive`].
    pub fn save_without(&self, id: &Digest, except: &[String]) -> Result<Archive> {
        let mut export = self.inner.export(&[id.to_string()], &[], except)?;
        export.small.extend(self.proof_files(id));
        self.stream(Box::new(move |out| {
            let mut encoder = zstd::Encoder::new(out, 1)?;
            export.write(&mut encoder)?;
            encoder.finish().map(drop)
        }))
    }

    fn stream(&self, write: Writer) -> Result<Archive> {
        let (pieces, archive) = Pieces::new();
        // Waits for its reader, as long as that likes.
        let thread = std::thread::Builder::new().name("image-save".to_owned());
        let spawned = thread.spawn(move || pieces.fill(write));
        spawned.map_err(|e| ImageError::io("cannot start a thread to save images from", &self.inner.dir, e))?;
        Ok(archive)
    }
}

/// The images of the names, each once.
fn wanted(catalog: &Catalog, names: &[String]) -> Result<Vec<Wanted>> {
    let mut all: Vec<Wanted> = Vec::new();
    for name in names {
        let mut add = |id: &Digest, reference: Option<Reference>| match all.iter_mut().find(|(known, ..)| known == id) {
            Some((.., references)) => references.extend(reference),
            None => {
                let chain_ids = catalog.images.get(id).map(|record| record.chain_ids.clone()).unwrap_or_default();
                all.push((id.clone(), chain_ids, reference.into_iter().collect()));
            }
        };
        let reference = Reference::parse(name).ok();
        // A name alone stands for all its tags.
        let bare = reference
            .as_ref()
            .filter(|_| !name.contains('@') && !name.rsplit('/').next().unwrap_or(name).contains(':'));
        let tags = catalog.tags.iter().filter(|(tag, _)| bare.is_some_and(|bare| bare.name() == tag.name()));
        let mut found = false;
        for (tag, id) in tags {
            add(id, Some(tag.clone()));
            found = true;
        }
        if !found {
            let id = &catalog.find(name)?.id;
            add(id, reference.filter(|reference| catalog.tags.get(reference) == Some(id)));
        }
    }
    Ok(all)
}

impl Inner {
    fn export(self: &Arc<Self>, names: &[String], platforms: &[Platform], except: &[String]) -> Result<Export> {
        let wanted = wanted(&self.state().catalog, names)?;
        let needed = wanted.iter().flat_map(|(id, chain_ids, _)| chain_ids.iter().chain([id]));
        let pins = self.pin(needed.cloned().collect());
        let mut small = BTreeMap::new();
        let mut layers: BTreeMap<Digest, (Digest, u64)> = BTreeMap::new();
        let mut index = Index::default();
        for (id, chain_ids, references) in wanted {
            // What is still there stays from here on.
            let image = self.state().image(&id)?;
            let shown = references.first().map_or_else(|| image.id.short().to_owned(), Reference::familiar);
            check_platform(&image.config.platform(), platforms, &shown)?;
            for (diff_id, chain_id) in image.diff_ids.iter().zip(&chain_ids) {
                if !layers.contains_key(diff_id) && !except.iter().any(|layer| layer == diff_id.as_str()) {
                    layers.insert(diff_id.clone(), (chain_id.clone(), self.verify_layer(chain_id, &shown)?));
                }
            }
            let config = self.blobs.read(&image.id, CONFIG_BYTES_MAX)?;
            let sizes = image.diff_ids.iter().filter_map(|diff_id| Some((diff_id, layers.get(diff_id)?.1)));
            let manifest = manifest(&image.id, config.len(), sizes);
            index.add(&image.id, &manifest, &image.diff_ids, &references);
            small.insert(blob_name(&Digest::sha256(&manifest)), manifest);
            small.insert(blob_name(&image.id), config);
        }
        small.extend(index.files());
        Ok(Export { inner: self.clone(), small, layers, _pins: pins })
    }

    /// Reads a layer as it came and compares its digest; gives the bytes of its plain tar. `image` names it in errors.
    pub(crate) fn verify_layer(&self, chain_id: &Digest, image: &str) -> Result<u64> {
        let (name, layer) = (image.to_owned(), chain_id.short().to_owned());
        let Some(meta) = self.layers.get(chain_id) else { return Err(ImageError::Damaged { name, layer }) };
        let Some(bytes) = meta.tar_bytes else { return Err(ImageError::NotKept { name, layer }) };
        let mut tar = HashingReader::new(self.layers.rebuild(chain_id)?, Hasher::like(&meta.diff_id));
        let copied = io::copy(&mut BufReader::with_capacity(READ_BYTES, &mut tar), &mut io::sink());
        let (actual, read) = tar.finish();
        if copied.is_err() || (&actual, read) != (&meta.diff_id, bytes) {
            let error = copied.err().map(tracing::field::display);
            tracing::warn!(image, layer, error, "the stored layer does not match its digest");
            return Err(ImageError::Damaged { name, layer });
        }
        Ok(bytes)
    }
}

impl Export {
    fn write(self, out: &mut dyn Write) -> io::Result<()> {
        let mut tar = Builder::new(out);
        let mut directories = BTreeSet::new();
        let blobs = self.layers.iter().map(|(digest, layer)| (blob_name(digest), Some((digest, layer))));
        let mut entries: BTreeMap<String, _> = self.small.keys().map(|name| (name.clone(), None)).collect();
        entries.extend(blobs);
        for (name, layer) in entries {
            for (at, _) in name.match_indices('/') {
                if directories.insert(name[..=at].to_owned()) {
                    tar.append_data(&mut header(EntryType::Directory, 0), &name[..=at], io::empty())?;
                }
            }
            match (layer, self.small.get(&name)) {
                (Some((diff_id, (chain_id, bytes))), _) => {
                    let rebuilt = self.inner.layers.rebuild(chain_id).map_err(|e| io::Error::other(e.one_line()))?;
                    let mut content = HashingReader::new(rebuilt, Hasher::like(diff_id));
                    let buffered = BufReader::with_capacity(READ_BYTES, (&mut content).take(*bytes));
                    tar.append_data(&mut header(EntryType::Regular, *bytes), &name, buffered)?;
                    // It was right a moment ago: the disk fails, and the reader must not take it for whole.
                    if content.finish() != (diff_id.clone(), *bytes) {
                        return Err(io::Error::other(format!("layer {} changed while it was read", chain_id.short())));
                    }
                }
                (None, Some(bytes)) => {
                    tar.append_data(&mut header(EntryType::Regular, bytes.len() as u64), &name, &bytes[..])?;
                }
                (None, None) => {}
            }
        }
        tar.finish()
    }
}

/// The same for the same images, whenever it is written.
fn header(kind: EntryType, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(if kind == EntryType::Directory { 0o755 } else { 0o644 });
    header.set_size(size);
    header
}

/// Of plain layers.
fn manifest<'a>(id: &Digest, config_bytes: usize, layers: impl Iterator<Item = (&'a Digest, u64)>) -> Vec<u8> {
    let layer = |(digest, size)| json!({ "mediaType": "application/vnd.oci.image.layer.v1.tar", "digest": digest, "size": size });
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": { "mediaType": "application/vnd.oci.image.config.v1+json", "digest": id, "size": config_bytes },
        "layers": layers.map(layer).collect::<Vec<_>>(),
    });
    manifest.to_string().into_bytes()
}

/// The files that say what is in the archive.
#[derive(Default)]
struct Index {
    /// Of `index.json`.
    manifests: Vec<Value>,
    /// Of `manifest.json`.
    images: Vec<Value>,
    /// Of `repositories`: name, tag, topmost layer.
    repositories: BTreeMap<String, BTreeMap<String, String>>,
}

impl Index {
    fn add(&mut self, id: &Digest, manifest: &[u8], diff_ids: &[Digest], references: &BTreeSet<Reference>) {
        let descriptor = json!({
            "mediaType": "application/vnd.oci.image.manifest.v1+json",
            "digest": Digest::sha256(manifest),
            "size": manifest.len(),
        });
        if references.is_empty() {
            self.manifests.push(descriptor.clone());
        }
        for reference in references {
            let tag = reference.tag().unwrap_or_default();
            let mut named = descriptor.clone();
            named["annotations"] =
                json!({ "io.containerd.image.name": reference, "org.opencontainers.image.ref.name": tag });
            self.manifests.push(named);
            if let Some(top) = diff_ids.last() {
                let tags = self.repositories.entry(reference.familiar_name()).or_default();
                tags.insert(tag.to_owned(), top.hex().to_owned());
            }
        }
        let names: Vec<String> = references.iter().map(Reference::familiar).collect();
        self.images.push(json!({
            "Config": blob_name(id),
            "RepoTags": if names.is_empty() { Value::Null } else { names.into() },
            "Layers": diff_ids.iter().map(blob_name).collect::<Vec<_>>(),
        }));
    }

    fn files(self) -> Vec<(String, Vec<u8>)> {
        let index = json!({
            "schemaVersion": 2,
            "mediaType": "application/vnd.oci.image.index.v1+json",
            "manifests": self.manifests,
        });
        let mut files = vec![
            ("index.json", index),
            ("manifest.json", self.images.into()),
            ("oci-layout", json!({ "imageLayoutVersion": "1.0.0" })),
        ];
        if !self.repositories.is_empty() {
            files.push(("repositories", json!(self.repositories)));
        }
        files.into_iter().map(|(name, value)| (name.to_owned(), value.to_string().into_bytes())).collect()
    }
}

#[cfg(test)]
#[path = "save_tests.rs"]
mod tests;
