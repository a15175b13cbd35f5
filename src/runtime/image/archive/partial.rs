//! Receives cluster images as `docker save` archives that leave out the layers which this node has.
//!
//! A layer is reused by its diff ID, also on top of other layers than it has here: its tar is rebuilt and unpacked again.

use super::load::{Source, check_digest, saved_images};
use super::spool::{Found, Spool, bad};
use crate::image::catalog::ImageRecord;
use crate::image::config::ConfigFile;
use crate::image::digest::{Digest, Hasher, HashingReader, chain_ids};
use crate::image::error::{ImageError, Result};
use crate::image::layer::{LayerMeta, decompress};
use crate::image::reference::Reference;
use crate::image::store::{Image, ImageStore, NewImage, Pins};
use std::collections::BTreeSet;
use std::io::{self, Read};

/// Images in one upload.
const PLATFORMS_MAX: usize = 16;
/// Bytes of a plain layer that are hashed before it is taken for a decompression bomb.
const PLAIN_BYTES_MAX: u64 = 256 << 30;

/// What [`ImageStore::receive`] accepts.
#[derive(Clone, Debug)]
pub struct Intake {
    /// Each image is named by this repository and its own ID. If it has a digest, the archive must have that manifest.
    pub name: Reference,
    /// The archive must have this image and no other.
    pub id: Option<Digest>,
    /// The diff IDs that may be left out; `None`: any. The sender must prove that it has every other layer.
    pub reusable: Option<BTreeSet<String>>,
}

impl ImageStore {
    /// Those of the layers, by diff ID, that [`ImageStore::receive`] can do without. Their images count as used.
    pub fn reusable(&self, layers: &[String]) -> Vec<String> {
        let is_here = |layer: &&String| Digest::parse(layer).is_ok_and(|diff_id| self.stored_layer(&diff_id).is_some());
        layers.iter().filter(is_here).cloned().collect()
    }

    /// The chain ID of a layer whose tar can be rebuilt.
    fn stored_layer(&self, diff_id: &Digest) -> Option<(Digest, Pins)> {
        let mut found = Vec::new();
        for record in self.inner.state().catalog.images.values() {
            let at = record.diff_ids.iter().position(|layer| layer == diff_id);
            found.extend(at.and_then(|at| Some((record.id.clone(), record.chain_ids.get(at)?.clone()))));
        }
        found.into_iter().find_map(|(image, chain_id)| {
            let pins = self.inner.pin(vec![chain_id.clone()]);
            self.inner.layers.get(&chain_id)?.tar_bytes?;
            self.inner.state().usage.touch(&image);
            Some((chain_id, pins))
        })
    }

    /// Stores and holds the images of an archive, or none of them if one is bad. Blocks.
    ///
    /// Errors: [`ImageError::LayerLeftOut`], and those of [`ImageStore::load`].
    pub fn receive(&self, archive: impl Read, intake: &Intake) -> Result<Vec<Image>> {
        let spool = Spool::read(archive, &self.inner.tmp)?;
        let sources = saved_images(&spool)?;
        if sources.len() > PLATFORMS_MAX {
            return Err(ImageError::TooBig { what: "the upload".into(), limit: format!("{PLATFORMS_MAX} platforms") });
        }
        let mut pins = Vec::new();
        let unpacked: Result<Vec<NewImage>> =
            sources.into_iter().map(|source| self.unpack_partial(&spool, source, intake, &mut pins)).collect();
        let store = |new: NewImage| {
            let id = self.inner.commit(new)?.id;
            intake.name.digest().map(|digest| self.take_proof(&spool, &id, digest)).transpose()?;
            self.hold(&id, None)
        };
        let stored: Result<Vec<Image>> = unpacked.and_then(|all| all.into_iter().map(store).collect());
        drop(pins);
        if stored.is_err() {
            self.inner.collect_layers()?;
        }
        stored
    }

    fn unpack_partial(&self, spool: &Spool, source: Source, intake: &Intake, pins: &mut Vec<Pins>) -> Result<NewImage> {
        let shown = intake.name.familiar();
        for expected in source.config_digest.iter().chain(&intake.id) {
            check_digest(&format!("the configuration of {shown}"), expected, &source.config)?;
        }
        let config = ConfigFile::parse(&source.config, &shown)?;
        // Project files are for every processor.
        let is_files = config.architecture.is_empty()
            && config.to_public().labels.contains_key(swarm_model::model::LABEL_FILES_IMAGE);
        let diff_ids = config.rootfs.diff_ids;
        if diff_ids.len() != source.layers.len() {
            let reason = format!("it has {} layers, its configuration {}", source.layers.len(), diff_ids.len());
            return Err(ImageError::BadManifest { what: shown, reason });
        }
        let platform = format!("{}/{}", if config.os.is_empty() { "linux" } else { &config.os }, config.architecture);
        let platform = config.variant.filter(|v| !v.is_empty()).map_or(platform.clone(), |v| format!("{platform}/{v}"));
        if platform.len() > 64 || !is_files && crate::image::Platform::parse(&platform).is_err() {
            return Err(ImageError::BadManifest { what: shown, reason: "it names no valid platform".to_owned() });
        }
        let chain_ids = chain_ids(&diff_ids);
        pins.push(self.inner.pin(chain_ids.clone()));
        let mut size = 0;
        for (at, (name, _)) in source.layers.iter().enumerate() {
            let (below, diff_id, what) = (&diff_ids[..at], &diff_ids[at], format!("layer {} of {shown}", at + 1));
            let may_reuse = intake.reusable.as_ref().is_none_or(|layers| layers.contains(diff_id.as_str()));
            let left_out = || ImageError::LayerLeftOut { what: what.clone() };
            let layer: LayerMeta = match (spool.find(name), self.inner.layers.get(&chain_ids[at])) {
                (Some(file), Some(stored)) => check_layer(&file, diff_id, &what).map(|()| stored)?,
                (Some(file), None) => {
                    self.inner.layers.apply(file.open()?, Some(file.bytes), below, Some(diff_id), &what)?
                }
                (None, _) if !may_reuse => return Err(left_out()),
                (None, Some(stored)) => stored,
                (None, None) => {
                    let (other, _pins) = self.stored_layer(diff_id).ok_or_else(left_out)?;
                    self.inner.layers.apply(self.inner.layers.rebuild(&other)?, None, below, Some(diff_id), &what)?
                }
            };
            size += layer.size;
        }
        let id = Digest::sha256(&source.config);
        let names = vec![intake.name.pinned(id.clone())];
        let record = ImageRecord { id, diff_ids, chain_ids, size, created: config.created, manifest: None };
        Ok(NewImage { record, config: source.config, manifest: None, names })
    }
}

/// Checks that a file is the layer `diff_id`, without unpacking it.
fn check_layer(file: &Found<'_>, diff_id: &Digest, what: &str) -> Result<()> {
    let unreadable = |error: io::Error| bad(format!("{what}: {error}"));
    let plain = decompress(file.open()?).map_err(unreadable)?.take(PLAIN_BYTES_MAX);
    let mut hashing = HashingReader::new(plain, Hasher::like(diff_id));
    io::copy(&mut hashing, &mut io::sink()).map_err(unreadable)?;
    match hashing.finish().0 {
        actual if actual == *diff_id => Ok(()),
        actual => Err(ImageError::DigestMismatch {
            what: what.to_owned(),
            expected: diff_id.to_string(),
            actual: actual.to_string(),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::testing::{TarBuilder, TestImage, store};
    use futures_util::TryStreamExt as _;

    fn layer(name: &str) -> Vec<u8> {
        TarBuilder::new().file(name, 0o644, name).finish()
    }

    fn intake(reusable: Option<BTreeSet<String>>) -> Intake {
        Intake { name: Reference::parse("app:1").expect("a name"), id: None, reusable }
    }

    #[tokio::test]
    async fn a_layer_may_be_left_out_only_by_a_sender_that_may_use_it() {
        let ((_a, source), (_b, target)) = (store(), store());
        let image = TestImage::new(vec![layer("base"), layer("new"), layer("top")], "");
        source.load(&image.docker_save(&[])[..]).expect("loads");
        target.load(&TestImage::new(vec![layer("base"), layer("top")], "").docker_save(&[])[..]).expect("loads");
        let all: Vec<String> = image.layers.iter().map(|layer| Digest::sha256(layer).to_string()).collect();
        let there = target.reusable(&all);
        assert_eq!(there, [all[0].clone(), all[2].clone()]);
        let pieces: Vec<_> =
            source.save_without(&image.id(), &there).expect("saves").try_collect().await.expect("read");
        let (archive, bytes) = (pieces.concat(), target.layer_bytes().expect("counts"));

        let refused = target.receive(&archive[..], &intake(Some([all[0].clone()].into())));
        assert!(matches!(refused, Err(ImageError::LayerLeftOut { .. })), "{refused:?}");
        let forged =
            TestImage { layers: vec![layer("forged"), layer("new"), layer("top")], config: image.config.clone() };
        let refused = target.receive(&forged.docker_save(&[])[..], &intake(Some(BTreeSet::new())));
        assert!(matches!(refused, Err(ImageError::DigestMismatch { .. })), "{refused:?}");
        let other = Intake { id: Some(Digest::sha256(b"other")), ..intake(None) };
        assert!(target.receive(&archive[..], &other).is_err());
        assert!(target.receive(&archive[..archive.len() / 2], &intake(None)).is_err());
        assert_eq!((target.list().expect("lists").len(), target.layer_bytes().expect("counts")), (1, bytes));

        let received = target.receive(&archive[..], &intake(None)).expect("receives");
        assert_eq!(received[0].repo_digests, [format!("app@{}", image.id())]);
        assert!(target.gc_report().iter().any(|copy| copy.id == image.id().as_str() && copy.held && copy.fetched));
    }
}
