//! Sends an image's parts to another node, and receives them without trusting the sender.
//!
//! A blob travels as its length and then as blocks that are compressed one by one. Each must expand to exactly
//! [`BLOCK_BYTES`], or to the rest of the blob, so a sender can neither exceed the length it announced nor stall with
//! empty blocks. A layer is its original tar, rebuilt from the unpacked files. Everything here blocks.

use super::config::CONFIG_BYTES_MAX;
use super::digest::{Digest, digest_like};
use super::error::{ImageError, Result};
use super::incoming::{Found, Incoming};
use super::manifest::{self, Document, MANIFEST_BYTES_MAX};
use super::origin::DOCUMENTS_MAX;
use super::platform::Platform;
use super::store::ImageStore;
use std::io::{self, Read};
use swarm_model::distribution::Grant;

/// Uncompressed bytes of a block.
const BLOCK_BYTES: u64 = 512 << 10;
/// The fastest ordinary level of Zstandard.
const LEVEL: i32 = 1;

/// One message of a transfer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Piece {
    /// A blob of this many bytes follows.
    Blob(u64),
    Block(Vec<u8>),
}

/// Yields the next piece, or `None` at the end. The error says why the transfer broke off.
pub type Pieces<'a> = &'a mut dyn FnMut() -> std::result::Result<Option<Piece>, String>;

/// What a description from another node must hash to.
#[derive(Clone, Debug)]
pub enum Expected {
    /// The digest of an index or manifest.
    Digest(Digest),
    Id(Digest),
}

fn failed(reason: impl ToString) -> ImageError {
    ImageError::Transfer { reason: reason.to_string() }
}

fn send_blob(mut source: impl Read, mut left: u64, out: &mut dyn FnMut(Piece) -> bool) -> io::Result<()> {
    let mut send = |piece| if out(piece) { Ok(()) } else { Err(io::Error::other("the receiver is gone")) };
    send(Piece::Blob(left))?;
    let (mut compressor, mut block) = (zstd::bulk::Compressor::new(LEVEL)?, Vec::new());
    while left > 0 {
        block.resize(left.min(BLOCK_BYTES) as usize, 0);
        source.read_exact(&mut block)?;
        send(Piece::Block(compressor.compress(&block)?))?;
        left -= block.len() as u64;
    }
    Ok(())
}

/// Reads one blob.
struct BlobReader<'a> {
    next: Pieces<'a>,
    /// Bytes in the blocks still to come.
    left: u64,
    block: io::Cursor<Vec<u8>>,
    /// Why the transfer failed, which says more than what the reader's user makes of it.
    error: Option<String>,
}

impl<'a> BlobReader<'a> {
    /// `None` at the end of the transfer.
    fn open(next: Pieces<'a>, bytes_max: u64) -> Result<Option<Self>> {
        match next().map_err(failed)? {
            Some(Piece::Blob(left)) if left <= bytes_max => {
                Ok(Some(Self { next, left, block: io::Cursor::default(), error: None }))
            }
            Some(Piece::Blob(bytes)) => {
                Err(failed(format!("it announced {bytes} bytes, and the limit is {bytes_max}")))
            }
            Some(Piece::Block(_)) => Err(failed("it sent more than it announced")),
            None => Ok(None),
        }
    }

    fn next_block(&mut self) -> std::result::Result<(), String> {
        let Some(Piece::Block(packed)) = (self.next)()? else {
            return Err("it sent less than it announced".to_owned());
        };
        let mut block = vec![0; self.left.min(BLOCK_BYTES) as usize];
        if zstd::bulk::decompress_to_buffer(&packed, &mut block[..]).ok() != Some(block.len()) {
            return Err("it sent an invalid block".to_owned());
        }
        self.left -= block.len() as u64;
        self.block = io::Cursor::new(block);
        Ok(())
    }
}

impl Read for BlobReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.error.is_none() && self.left > 0 && self.block.position() == self.block.get_ref().len() as u64 {
            self.error = self.next_block().err();
        }
        match &self.error {
            Some(error) => Err(io::Error::other(error.clone())),
            None => self.block.read(buffer),
        }
    }
}

fn read_small(next: Pieces<'_>, bytes_max: u64) -> Result<Option<Vec<u8>>> {
    let Some(mut reader) = BlobReader::open(next, bytes_max)? else { return Ok(None) };
    let mut bytes = Vec::new();
    reader.read_to_end(&mut bytes).map_err(failed)?;
    Ok(Some(bytes))
}

/// Follows `digest` through `offered` to this host's manifest.
fn find(mut digest: Digest, offered: &[Vec<u8>]) -> Result<Found> {
    let mut documents = Vec::new();
    while documents.len() < manifest::INDEX_DEPTH_MAX {
        let bytes = offered.iter().find(|bytes| digest_like(&digest, bytes) == digest);
        let bytes = bytes.ok_or_else(|| failed(format!("it does not have the manifest {}", digest.short())))?;
        documents.push((digest, bytes.clone()));
        match Document::parse(bytes, "the image")? {
            Document::Image(manifest) => return Ok(Found { manifest, documents }),
            Document::Index(entries) => {
                digest = manifest::choose(&entries, &Platform::host(), "the image")?.digest.clone()
            }
        }
    }
    Err(failed("the image's indexes are nested too deeply"))
}

impl ImageStore {
    /// Sends what the leader has granted. `out` returns false to stop.
    pub fn send(&self, grant: &Grant, out: &mut dyn FnMut(Piece) -> bool) -> Result<()> {
        let (inner, id) = (&self.inner, Digest::parse(&grant.image)?);
        let (record, mut documents) = {
            let catalog = &inner.state().catalog;
            let record = catalog.images.get(&id).ok_or_else(|| failed("it no longer has the image"))?;
            (record.clone(), catalog.origins.images.get(&id).map(|origin| origin.documents.clone()).unwrap_or_default())
        };
        if grant.layers.is_empty() {
            documents.extend(record.manifest.clone().filter(|manifest| !documents.contains(manifest)));
            let documents = documents.iter().filter_map(|digest| inner.blobs.read(digest, MANIFEST_BYTES_MAX).ok());
            let signatures = Some(self.stored_signatures(&id)).filter(|stored| !stored.is_empty());
            let signatures = signatures.and_then(|stored| serde_json::to_vec(&stored).ok());
            let mut blobs = [inner.blobs.read(&id, CONFIG_BYTES_MAX)?].into_iter().chain(signatures).chain(documents);
            return blobs.try_for_each(|blob| send_blob(&blob[..], blob.len() as u64, out).map_err(failed));
        }
        let _pins = inner.pin(record.chain_ids.clone());
        for wanted in &grant.layers {
            let at = record.chain_ids.iter().position(|layer| layer.as_str() == wanted);
            let at = at.ok_or_else(|| failed("the layer is not part of the granted image"))?;
            let (layer, number) = (&record.chain_ids[at], at + 1);
            let bytes = inner.layers.get(layer).and_then(|meta| meta.tar_bytes);
            let bytes = bytes.ok_or_else(|| failed(format!("it cannot rebuild the archive of layer {number}")))?;
            send_blob(inner.layers.rebuild(layer)?, bytes, out)
                .map_err(|error| failed(format!("layer {number}: {error}")))?;
        }
        Ok(())
    }

    /// Receives the configuration, signatures and manifests of an image that this host can run.
    pub fn receive_description(&self, expected: Expected, next: Pieces<'_>) -> Result<Incoming> {
        let config = read_small(next, CONFIG_BYTES_MAX)?.ok_or_else(|| failed("it sent nothing"))?;
        let mut signatures = None;
        let (id, found) = match expected {
            Expected::Id(id) => (id, None),
            Expected::Digest(digest) => {
                let mut offered = Vec::new();
                while offered.len() <= DOCUMENTS_MAX + 1
                    && let Some(document) = read_small(next, MANIFEST_BYTES_MAX)?
                {
                    offered.push(document);
                }
                // They come first, if at all. No manifest parses as a map of digests.
                signatures = offered.first().and_then(|blob| serde_json::from_slice(blob).ok());
                let found = find(digest, &offered)?;
                (found.manifest.config.digest.clone(), Some(found))
            }
        };
        if digest_like(&id, &config) != id {
            return Err(failed("the image's configuration does not match its digest"));
        }
        let mut incoming = Incoming::new(&self.inner, id, config, found, "the image")?;
        incoming.signatures = signatures.unwrap_or_default();
        match incoming.config.to_public().platform() {
            platform if platform.runs_on_host() => Ok(incoming),
            platform => Err(failed(format!("its image is for {platform}"))),
        }
    }
}

impl Incoming {
    /// Receives and unpacks these layers in order. After an error, those that were complete stay.
    pub fn receive_layers(&self, layers: &[Digest], next: Pieces<'_>) -> Result<()> {
        let diff_ids = &self.config.rootfs.diff_ids;
        for (at, layer) in self.chain.iter().enumerate().filter(|(_, layer)| layers.contains(layer)) {
            let what = format!("layer {}", at + 1);
            let compressed = self.found.as_ref().map(|found| found.manifest.layers[at].size);
            let reader = BlobReader::open(next, self.inner.layers.tar_bytes_max(compressed))?;
            let mut reader = reader.ok_or_else(|| failed(format!("it did not send {what}")))?;
            // Unpacking accepts compressed input, so the announced length must also bound what comes out of that.
            let store = self.inner.layers.limited_to(reader.left);
            let applied = store.apply(&mut reader, None, &diff_ids[..at], Some(&diff_ids[at]), &what);
            applied.map_err(|error| match (reader.error, error) {
                (Some(reason), _) => failed(reason),
                (None, ImageError::DigestMismatch { .. }) => failed(format!("{what} does not match its digest")),
                (None, other) => other,
            })?;
            self.received().insert(layer.clone());
        }
        Ok(())
    }
}
