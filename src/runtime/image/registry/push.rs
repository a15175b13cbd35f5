//! Pushing an image: its layers as a registry has them already or packed anew, its configuration, its manifest.

use super::client::RegistryClient;
use super::login::Access;
use super::pull::blocking;
use super::retry::Attempts;
use super::upload::{Arrived, Step, Upload};
use crate::image::auth::RegistryAuth;
use crate::image::config::CONFIG_BYTES_MAX;
use crate::image::digest::{Digest, Hasher, HashingReader};
use crate::image::disk::{self, Scratch};
use crate::image::error::{ImageError, Result};
use crate::image::layer::Packed;
use crate::image::manifest::{self, Document, MANIFEST_BYTES_MAX};
use crate::image::reference::Reference;
use crate::image::store::{ImageStore, Inner, Pins};
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use reqwest::header;
use serde_json::json;
use std::io::{self, BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

// Media types of the OCI image specification.
const OCI_IMAGE_MEDIA_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";
const IMAGE_CONFIG_MEDIA_TYPE: &str = "application/vnd.oci.image.config.v1+json";
const IMAGE_LAYER_MEDIA_TYPE: &str = "application/vnd.oci.image.layer.v1.tar";
const IMAGE_LAYER_GZIP_MEDIA_TYPE: &str = "application/vnd.oci.image.layer.v1.tar+gzip";

/// Layers of one image that are sent at once.
const LAYERS_AT_ONCE: usize = 3;
/// Bytes of a layer read at a time.
const READ_BYTES: usize = 256 << 10;

/// One step of a push. `Display` gives the words of the docker command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PushProgress {
    /// First 12 digits of the plain layer's digest.
    pub layer: String,
    pub state: PushState,
}

/// Bytes are those of the compressed layer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PushState {
    Preparing,
    Exists,
    /// Taken over from another repository of the registry.
    Mounted {
        from: String,
    },
    Pushing {
        current: u64,
        total: u64,
    },
    /// A passing fault; it goes on where it stopped.
    Retrying {
        attempt: u32,
        reason: String,
    },
    Pushed,
}

impl std::fmt::Display for PushState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            PushState::Preparing => f.write_str("Preparing"),
            PushState::Exists => f.write_str("Layer already exists"),
            PushState::Mounted { from } => write!(f, "Mounted from {from}"),
            PushState::Pushing { .. } => f.write_str("Pushing"),
            PushState::Retrying { attempt, reason } => write!(f, "Retrying ({attempt}): {reason}"),
            PushState::Pushed => f.write_str("Pushed"),
        }
    }
}

/// What the registry has now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pushed {
    /// Of the manifest.
    pub digest: Digest,
    /// Bytes of the manifest.
    pub size: u64,
}

/// What is pushed.
struct Push {
    inner: Arc<Inner>,
    client: Arc<RegistryClient>,
    reference: Reference,
    id: Digest,
    /// The manifest it came with, and the layers in it.
    original: Option<(Vec<u8>, Vec<Packed>)>,
    progress: Arc<dyn Fn(PushProgress) + Send + Sync>,
    _pins: Pins,
}

/// One layer of it.
struct Layer {
    diff_id: Digest,
    chain_id: Digest,
    /// As the original manifest has it.
    original: Option<Packed>,
}

impl ImageStore {
    /// Pushes the image of that name and tag (Docker API `POST /images/{name}/push`). Dropping the future ends it.
    ///
    /// What was pulled keeps its digest as long as the registry has its layers, or can take them over from a repository
    /// of its own; otherwise layers are packed anew, and the manifest has another digest, the image the same id.
    /// `progress` must not block.
    /// Errors: [`ImageError::NotFound`], [`ImageError::Unauthorized`], [`ImageError::Unreachable`],
    /// [`ImageError::NotKept`], [`ImageError::Damaged`], [`ImageError::DiskFull`], ...
    pub async fn push(
        &self,
        reference: &Reference,
        auth: Option<&RegistryAuth>,
        progress: impl Fn(PushProgress) + Send + Sync + 'static,
    ) -> Result<Pushed> {
        let (inner, reference, auth) = (self.inner.clone(), reference.clone(), auth.cloned());
        let progress = Arc::new(progress);
        let prepared = blocking("preparing the push", move || prepare(inner, reference, auth.as_ref(), progress));
        let (push, layers) = prepared.await?;
        let shown = push.reference.familiar();
        push.run(layers).await.map_err(|error| match error {
            ImageError::NotInRegistry { registry, .. } => {
                ImageError::Protocol { registry, reason: format!("repository not found for {shown}") }
            }
            ImageError::Unauthorized { registry, hint, denied, .. } => {
                ImageError::Unauthorized { registry, reference: shown, hint, denied }
            }
            other => other,
        })
    }
}

fn prepare(
    inner: Arc<Inner>,
    reference: Reference,
    auth: Option<&RegistryAuth>,
    progress: Arc<dyn Fn(PushProgress) + Send + Sync>,
) -> Result<(Push, Vec<Layer>)> {
    let not_found = || ImageError::NotFound { name: reference.familiar() };
    let record = {
        let state = inner.state();
        let id = state.catalog.id_of(&reference).ok_or_else(not_found)?;
        state.catalog.images.get(id).cloned().ok_or_else(not_found)?
    };
    let needed = record.chain_ids.iter().chain([&record.id]).chain(&record.manifest).cloned().collect();
    let pins = inner.pin(needed);
    let original = record.manifest.as_ref().and_then(|digest| original(&inner, digest, &record.id));
    let original = original.filter(|(_, layers)| layers.len() == record.diff_ids.len());
    let layers = record.diff_ids.iter().zip(&record.chain_ids).enumerate().map(|(i, (diff_id, chain_id))| Layer {
        diff_id: diff_id.clone(),
        chain_id: chain_id.clone(),
        original: original.as_ref().map(|(_, layers)| layers[i].clone()),
    });
    let layers = layers.collect();
    // The mirrors are for reading only.
    let endpoint = inner.registries.endpoint(reference.registry());
    let client = inner.registries.client(&endpoint, auth)?;
    Ok((Push { inner, client, reference, id: record.id, original, progress, _pins: pins }, layers))
}

/// The manifest that an image came with, if it can be read, and its layers.
fn original(inner: &Inner, digest: &Digest, id: &Digest) -> Option<(Vec<u8>, Vec<Packed>)> {
    let bytes = inner.blobs.read(digest, MANIFEST_BYTES_MAX).ok()?;
    let Ok(Document::Image(manifest)) = Document::parse(&bytes, id.short()) else { return None };
    let layers = manifest.layers.into_iter();
    let layers = layers.map(|layer| Packed {
        digest: layer.digest,
        size: layer.size,
        media_type: layer.media_type,
        repositories: Vec::new(),
    });
    (manifest.config.digest == *id).then(|| (bytes, layers.collect()))
}

impl Push {
    async fn run(self, layers: Vec<Layer>) -> Result<Pushed> {
        for layer in &layers {
            self.tell(layer, PushState::Preparing);
        }
        let pushing: Vec<_> = layers.iter().map(|layer| self.layer(layer)).collect();
        let pushed: Vec<Packed> = stream::iter(pushing).buffered(LAYERS_AT_ONCE).try_collect().await?;
        let config_bytes = self.config().await?;
        let same = |(_, layers): &&(Vec<u8>, Vec<Packed>)| {
            layers.iter().map(|l| &l.digest).eq(pushed.iter().map(|l| &l.digest))
        };
        let manifest = match self.original.as_ref().filter(same) {
            Some((bytes, _)) => bytes.clone(),
            None => self.new_manifest(config_bytes, &pushed),
        };
        self.put_manifest(&manifest).await?;
        let digest = Digest::sha256(&manifest);
        let done = Pushed { digest: digest.clone(), size: manifest.len() as u64 };
        let (inner, name, id) = (self.inner.clone(), self.reference.pinned(digest), self.id.clone());
        blocking("storing the digest", move || inner.name_pushed(&id, name, &manifest)).await?;
        Ok(done)
    }

    fn tell(&self, layer: &Layer, state: PushState) {
        (self.progress)(PushProgress { layer: layer.diff_id.short().to_owned(), state });
    }

    fn upload<'a>(&'a self, digest: &'a Digest, size: u64) -> Upload<'a> {
        let (client, policy) = (&*self.client, self.inner.registries.policy());
        Upload { client, repository: self.reference.repository(), digest, size, policy }
    }

    /// Brings a layer to the registry, in a form that it has if there is one.
    async fn layer(&self, layer: &Layer) -> Result<Packed> {
        let (inner, chain_id) = (self.inner.clone(), layer.chain_id.clone());
        let known = blocking("reading layer metadata", move || Ok(inner.layers.packed(&chain_id))).await?;
        let registry = format!("{}/", self.reference.registry());
        for form in layer.original.iter().chain(&known) {
            let upload = self.upload(&form.digest, form.size);
            if upload.exists().await? {
                return self.arrived(layer, form.clone(), Arrived::WasThere).await;
            }
            let elsewhere =
                known.iter().filter(|known| known.digest == form.digest).flat_map(|known| &known.repositories);
            for from in elsewhere.filter_map(|place| place.strip_prefix(&registry)) {
                if from != self.reference.repository() && upload.mount(from).await {
                    return self.arrived(layer, form.clone(), Arrived::Mounted(from.to_owned())).await;
                }
            }
        }
        let Ok(slot) = self.inner.registries.unpacks.acquire().await else {
            return Err(ImageError::Interrupted { what: "packing" });
        };
        let (inner, chain_id, shown) = (self.inner.clone(), layer.chain_id.clone(), self.reference.familiar());
        let (file, form) = blocking("packing a layer", move || pack(&inner, &chain_id, &shown)).await?;
        drop(slot);
        let upload = self.upload(&form.digest, form.size);
        if upload.exists().await? {
            return self.arrived(layer, form, Arrived::WasThere).await;
        }
        let (progress, id, total) = (self.progress.clone(), layer.diff_id.short().to_owned(), form.size);
        let told = move |step| {
            let state = match step {
                Step::Sent(current) => PushState::Pushing { current, total },
                Step::Again(attempt, reason) => PushState::Retrying { attempt, reason },
            };
            progress(PushProgress { layer: id.clone(), state });
        };
        upload.send(&file.path().join(PACKED), told).await?;
        self.arrived(layer, form, Arrived::Sent).await
    }

    async fn arrived(&self, layer: &Layer, mut form: Packed, how: Arrived) -> Result<Packed> {
        self.tell(
            layer,
            match &how {
                Arrived::WasThere => PushState::Exists,
                Arrived::Mounted(from) => PushState::Mounted { from: from.clone() },
                Arrived::Sent => PushState::Pushed,
            },
        );
        form.repositories = vec![self.reference.name()];
        let (inner, chain_id, remembered) = (self.inner.clone(), layer.chain_id.clone(), form.clone());
        blocking("saving layer metadata", move || {
            // Only what is known to be this layer: a manifest alone may say anything.
            let known =
                how == Arrived::Sent || inner.layers.packed(&chain_id).iter().any(|k| k.digest == remembered.digest);
            if known { inner.layers.remember_packed(&chain_id, remembered) } else { Ok(()) }
        })
        .await?;
        Ok(form)
    }

    /// Bytes of the configuration.
    async fn config(&self) -> Result<usize> {
        let (inner, id) = (self.inner.clone(), self.id.clone());
        // Read for its digest.
        let bytes = blocking("reading the configuration", move || inner.blobs.read(&id, CONFIG_BYTES_MAX)).await?.len();
        let upload = self.upload(&self.id, bytes as u64);
        if !upload.exists().await? {
            upload.send(&self.inner.blobs.path(&self.id), |_| ()).await?;
        }
        Ok(bytes)
    }

    fn new_manifest(&self, config_bytes: usize, layers: &[Packed]) -> Vec<u8> {
        let layer = |layer: &Packed| json!({ "mediaType": layer_type(&layer.media_type), "digest": layer.digest, "size": layer.size });
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": OCI_IMAGE_MEDIA_TYPE,
            "config": { "mediaType": IMAGE_CONFIG_MEDIA_TYPE, "digest": self.id, "size": config_bytes },
            "layers": layers.iter().map(layer).collect::<Vec<_>>(),
        });
        manifest.to_string().into_bytes()
    }

    async fn put_manifest(&self, manifest: &[u8]) -> Result<()> {
        let access = Access::push(self.reference.repository());
        let tag = self.reference.tag().unwrap_or(crate::image::reference::DEFAULT_TAG);
        let mut attempts = Attempts::new(self.inner.registries.policy());
        loop {
            let request = |base: &str| {
                let url = format!("{base}/v2/{}/manifests/{tag}", self.reference.repository());
                let request = self.client.http.put(url).header(header::CONTENT_TYPE, manifest::media_type(manifest));
                Ok(request.body(manifest.to_vec()))
            };
            let answer = match self.client.ask(&access, request).await {
                Ok(response) => self.client.check(&access, "the manifest", response).await,
                Err(fault) => Err(fault),
            };
            match answer {
                Ok(_) => return Ok(()),
                Err(fault) => attempts.again(fault, |_, _| ()).await?,
            }
        }
    }
}

/// The type of a layer in an OCI manifest, whatever another manifest called it.
fn layer_type(media_type: &str) -> &'static str {
    match media_type.rsplit(['.', '+']).next() {
        Some("zstd") => "application/vnd.oci.image.layer.v1.tar+zstd",
        Some("tar") => IMAGE_LAYER_MEDIA_TYPE,
        Some(_) | None => IMAGE_LAYER_GZIP_MEDIA_TYPE,
    }
}

/// The file in the directory that [`pack`] makes.
const PACKED: &str = "layer";

/// Compresses a layer into a temporary file, after its digest was found right.
fn pack(inner: &Inner, chain_id: &Digest, image: &str) -> Result<(Scratch, Packed)> {
    let (name, layer) = (image.to_owned(), chain_id.short().to_owned());
    let Some(meta) = inner.layers.get(chain_id) else { return Err(ImageError::Damaged { name, layer }) };
    if meta.tar_bytes.is_none() {
        return Err(ImageError::NotKept { name, layer });
    }
    let scratch = Scratch::directory(&inner.tmp, "push")?;
    let path: PathBuf = scratch.path().join(PACKED);
    let mut tar = HashingReader::new(inner.layers.rebuild(chain_id)?, Hasher::like(&meta.diff_id));
    let (digest, size) = compress(&mut tar, &path).map_err(|e| ImageError::io("cannot write", &path, e))?;
    if tar.finish().0 != meta.diff_id {
        return Err(ImageError::Damaged { name, layer });
    }
    Ok((scratch, Packed { digest, size, media_type: IMAGE_LAYER_GZIP_MEDIA_TYPE.to_owned(), repositories: Vec::new() }))
}

fn compress(tar: &mut impl io::Read, path: &Path) -> io::Result<(Digest, u64)> {
    let file = disk::create_new(path).map_err(|e| io::Error::other(e.one_line()))?;
    let out = Hashed { inner: BufWriter::new(file), hasher: Hasher::sha256(), bytes: 0 };
    let mut packer = GzEncoder::new(out, Compression::default());
    io::copy(&mut BufReader::with_capacity(READ_BYTES, tar), &mut packer)?;
    let mut out = packer.finish()?;
    out.flush()?;
    Ok((out.hasher.finish(), out.bytes))
}

/// Passes bytes on, hashes and counts them.
struct Hashed<W> {
    inner: W,
    hasher: Hasher,
    bytes: u64,
}

impl<W: Write> Write for Hashed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.inner.write(bytes)?;
        self.hasher.update(&bytes[..count]);
        self.bytes += count as u64;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

impl Inner {
    /// The image is also known by the digest it was pushed with; it keeps the manifest when it had none.
    fn name_pushed(self: &Arc<Self>, id: &Digest, name: Reference, manifest: &[u8]) -> Result<()> {
        let digest = Digest::sha256(manifest);
        let _pins = self.pin(vec![digest.clone()]);
        let wanted = self.state().catalog.images.get(id).is_some_and(|record| record.manifest.is_none());
        if wanted {
            self.blobs.put(&digest, manifest)?;
        }
        let mut state = self.state();
        self.change(&mut state, |catalog| {
            // It may have been removed meanwhile.
            if let Some(record) = catalog.images.get_mut(id) {
                if wanted {
                    record.manifest.get_or_insert(digest);
                }
                catalog.digests.insert(name, id.clone());
            }
            Ok(())
        })
    }
}
