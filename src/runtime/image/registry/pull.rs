//! Pulling an image: find it, download the layers that are missing, unpack them in order, give it its name.

use super::client::RegistryClient;
use super::download::{Download, fetch_small};
use super::progress::{PullProgress, PullState, Reporter, Sink};
use crate::image::auth::RegistryAuth;
use crate::image::config::{CONFIG_BYTES_MAX, ConfigFile};
use crate::image::digest::{Digest, digest_like};
use crate::image::error::{ImageError, Result};
use crate::image::incoming::{Found, Incoming, Naming};
use crate::image::layer::Packed;
use crate::image::manifest::{self, Descriptor, Document};
use crate::image::platform::Platform;
use crate::image::reference::Reference;
use crate::image::store::{Image, ImageStore, Inner};
use futures_util::future::{BoxFuture, FutureExt, Shared, WeakShared};
use futures_util::stream::{self, StreamExt};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use swarm_model::distribution::Need;
use tokio::task::JoinHandle;

/// Layers of one image downloaded at once (Docker's default).
const LAYERS_AT_ONCE: usize = 3;

type Answer = Result<Image>;
type Waiting = BoxFuture<'static, Answer>;
type Key = (Reference, Platform, [u8; 32], bool);

/// The pulls under way, so that those of the same image are one. Entries are dropped with their last waiter.
#[derive(Default)]
pub(super) struct Pulls(Mutex<HashMap<Key, (WeakShared<Waiting>, Reporter)>>);

/// Ends the task when nobody waits any more.
struct AbortOnDrop<T>(JoinHandle<T>);

impl<T> Drop for AbortOnDrop<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl<T> AbortOnDrop<Result<T>> {
    async fn join(mut self, what: &'static str) -> Result<T> {
        (&mut self.0).await.unwrap_or(Err(ImageError::Interrupted { what }))
    }
}

/// Runs disk work where it may block.
pub(super) async fn blocking<T: Send + 'static>(
    what: &'static str,
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work).await.unwrap_or(Err(ImageError::Interrupted { what }))
}

impl ImageStore {
    /// Pulls an image (Docker API `POST /images/create?fromImage=`). `platform` defaults to this machine.
    ///
    /// `progress` is called for every step, from another task; it must not block. Calls for the same
    /// image, platform and credentials share one download. Dropping the future stops it unless another
    /// waits; what has been downloaded is continued by the next pull.
    /// Errors leave the store as it was: [`ImageError::NotInRegistry`], [`ImageError::Unauthorized`],
    /// [`ImageError::Unreachable`], [`ImageError::PlatformMissing`], [`ImageError::DigestMismatch`],
    /// [`ImageError::BadLayer`], [`ImageError::DiskFull`], ...
    pub async fn pull(
        &self,
        reference: &Reference,
        platform: Option<&Platform>,
        auth: Option<&RegistryAuth>,
        progress: impl Fn(PullProgress) + Send + Sync + 'static,
    ) -> Result<Image> {
        let platform = platform.cloned().unwrap_or_else(Platform::host);
        self.pull_shared(reference, platform, auth, false, Arc::new(progress)).await
    }

    async fn pull_shared(
        &self,
        reference: &Reference,
        platform: Platform,
        auth: Option<&RegistryAuth>,
        must_run: bool,
        sink: Sink,
    ) -> Result<Image> {
        let key = (reference.clone(), platform.clone(), RegistryAuth::fingerprint(auth), must_run);
        let (answer, _subscription) = {
            let mut pulls = self.inner.registries.pulls.0.lock().unwrap_or_else(PoisonError::into_inner);
            pulls.retain(|_, (pull, _)| pull.upgrade().is_some());
            match pulls.get(&key).and_then(|(pull, reporter)| Some((pull.upgrade()?, reporter.clone()))) {
                Some((answer, reporter)) => (answer, reporter.subscribe(sink)),
                None => {
                    let reporter = Reporter::default();
                    let subscription = reporter.subscribe(sink);
                    let (inner, reference) = (self.inner.clone(), reference.clone());
                    let pull = Pull { inner, reference, platform, reporter: reporter.clone(), must_run };
                    let answer = start(pull, auth.cloned());
                    if let Some(weak) = answer.downgrade() {
                        pulls.insert(key, (weak, reporter));
                    }
                    (answer, subscription)
                }
            }
        };
        answer.await
    }

    /// The image if it is here, or else pulled: what a container needs before it starts. With a digest it is
    /// the very image; by tag it is what the tag means on this node.
    pub async fn ensure(
        &self,
        reference: &Reference,
        platform: Option<&Platform>,
        auth: Option<&RegistryAuth>,
        progress: impl Fn(PullProgress) + Send + Sync + 'static,
    ) -> Result<Image> {
        let stored = self.inner.state().image_named(reference);
        if let Some(image) = stored {
            return Ok(image);
        }
        let platform = platform.cloned().unwrap_or_else(Platform::host);
        self.pull_shared(reference, platform, auth, true, Arc::new(progress)).await
    }
}

fn start(pull: Pull, auth: Option<RegistryAuth>) -> Shared<Waiting> {
    let run = async move { pull.at_first_endpoint(auth.as_ref(), |client| pull.run(client, auth.is_none())).await };
    async move { AbortOnDrop(tokio::spawn(run)).join("the pull").await }.boxed().shared()
}

pub(super) struct Pull {
    pub inner: Arc<Inner>,
    pub reference: Reference,
    pub platform: Platform,
    pub reporter: Reporter,
    /// Reject an image that this host can neither run nor emulate.
    pub must_run: bool,
}

/// One layer that is missing.
struct Job {
    blob: Descriptor,
    diff_id: Digest,
    chain_id: Digest,
    below: Vec<Digest>,
    /// See [`Download::resume`].
    resume: bool,
    what: String,
}

impl Pull {
    async fn run(&self, client: Arc<RegistryClient>, public: bool) -> Answer {
        if let Some((image, top)) = self.already_here(&client).await? {
            self.announce();
            self.reporter.image(PullState::Digest(top));
            self.reporter.image(PullState::UpToDate { name: self.reference.familiar() });
            return Ok(image);
        }
        let found = self.find(&client).await?;
        // Only now, so that the API can report an earlier failure with an HTTP status.
        self.announce();
        let incoming = Arc::new(self.describe(&client, found).await?);
        let missing = incoming.missing(&Need::default());
        let known = missing.is_empty() && self.inner.state().image(&incoming.id).is_ok();
        let result = match self.layers(client, &incoming, &missing, &Need::default()).await {
            Ok(()) => self.finish(&incoming, known, public).await,
            Err(error) => Err(error),
        };
        if result.is_err() {
            blocking("cleaning up after the pull", move || incoming.discard()).await?;
        }
        result
    }

    fn announce(&self) {
        let tag = self.reference.digest().map(Digest::to_string).or(self.reference.tag().map(str::to_owned));
        let name = self.reference.repository().to_owned();
        self.reporter.image(PullState::Pulling { name, tag: tag.unwrap_or_default() });
    }

    pub(super) async fn find(&self, client: &RegistryClient) -> Result<Found> {
        let shown = self.reference.familiar();
        let (mut wanted, mut documents) = (self.reference.digest().cloned(), Vec::new());
        while documents.len() < manifest::INDEX_DEPTH_MAX {
            let (digest, bytes) = self.document(client, wanted.as_ref()).await?;
            let document = Document::parse(&bytes, &shown)?;
            documents.push((digest, bytes));
            match document {
                Document::Image(manifest) => return Ok(Found { manifest, documents }),
                Document::Index(entries) => {
                    wanted = Some(manifest::choose(&entries, &self.platform, &shown)?.digest.clone())
                }
            }
        }
        let limit = format!("{} nested indexes", manifest::INDEX_DEPTH_MAX);
        Err(ImageError::TooBig { what: format!("the index of {shown}"), limit })
    }

    /// A manifest or index, by digest or by the tag, verified.
    pub(super) async fn document(&self, client: &RegistryClient, digest: Option<&Digest>) -> Result<(Digest, Vec<u8>)> {
        let tag = self.reference.tag().unwrap_or(crate::image::reference::DEFAULT_TAG);
        let what = format!("manifests/{}", digest.map_or(tag, Digest::as_str));
        let policy = self.inner.registries.policy();
        let max = manifest::MANIFEST_BYTES_MAX;
        let fetched = fetch_small(client, self.reference.repository(), &what, manifest::ACCEPT, max, policy).await;
        let (bytes, headers) = fetched.map_err(|e| self.with_name(e))?;
        let promised =
            headers.get("docker-content-digest").and_then(|v| v.to_str().ok()).and_then(|d| Digest::parse(d).ok());
        for expected in [digest, promised.as_ref()].into_iter().flatten() {
            let actual = digest_like(expected, &bytes);
            if actual != *expected {
                let what = format!("the manifest of {}", self.reference.familiar());
                return Err(ImageError::DigestMismatch {
                    what,
                    expected: expected.to_string(),
                    actual: actual.to_string(),
                });
            }
        }
        Ok((digest.cloned().unwrap_or_else(|| Digest::sha256(&bytes)), bytes))
    }

    /// The error with the name the user gave.
    fn with_name(&self, error: ImageError) -> ImageError {
        let reference = self.reference.familiar();
        match error {
            ImageError::NotInRegistry { registry, .. } => ImageError::NotInRegistry { registry, reference },
            ImageError::Unauthorized { registry, hint, denied, .. } => {
                ImageError::Unauthorized { registry, reference, hint, denied }
            }
            other => other,
        }
    }

    pub(super) async fn config(&self, client: &RegistryClient, descriptor: &Descriptor) -> Result<Vec<u8>> {
        if descriptor.size > CONFIG_BYTES_MAX {
            let what = format!("the configuration of {}", self.reference.familiar());
            return Err(ImageError::TooBig { what, limit: format!("{CONFIG_BYTES_MAX} bytes") });
        }
        // Never the stored copy: a manifest that merely names a private image's ID must not get that image.
        let what = format!("blobs/{}", descriptor.digest);
        let (repository, policy) = (self.reference.repository(), self.inner.registries.policy());
        let (bytes, _) = fetch_small(client, repository, &what, "*/*", CONFIG_BYTES_MAX, policy).await?;
        let actual = digest_like(&descriptor.digest, &bytes);
        if actual != descriptor.digest {
            let what = format!("the configuration of {}", self.reference.familiar());
            return Err(ImageError::DigestMismatch {
                what,
                expected: descriptor.digest.to_string(),
                actual: actual.to_string(),
            });
        }
        Ok(bytes)
    }

    pub(super) async fn describe(&self, client: &RegistryClient, found: Found) -> Result<Incoming> {
        let (config, id) = (self.config(client, &found.manifest.config).await?, found.manifest.config.digest.clone());
        let incoming = Incoming::new(&self.inner, id, config, Some(found), &self.reference.familiar())?;
        self.check_platform(&incoming.config)?;
        Ok(incoming)
    }

    fn check_platform(&self, config: &ConfigFile) -> Result<()> {
        let shown = self.reference.familiar();
        let platform = config.to_public().platform();
        // An empty architecture says nothing; a wrong one runs only with an emulator.
        if !platform.architecture.is_empty() && self.platform.rank(&platform).is_none() {
            if platform.os == self.platform.os && (!self.must_run || platform.is_emulated()) {
                let warning = format!("the platform of {shown} is {platform}, not {}", self.platform);
                self.reporter.image(PullState::Warning(warning));
                return Ok(());
            }
            let (wanted, available) = (self.platform.to_string(), vec![platform.to_string()]);
            return Err(ImageError::PlatformMissing { reference: shown, wanted, available });
        }
        Ok(())
    }

    /// Brings the layers with these chain IDs here.
    pub(super) async fn layers(
        &self,
        client: Arc<RegistryClient>,
        incoming: &Arc<Incoming>,
        missing: &[Digest],
        need: &Need,
    ) -> Result<()> {
        let (shown, config, chain) = (self.reference.familiar(), &incoming.config, &incoming.chain);
        let mut jobs = Vec::new();
        for (i, blob) in incoming.found.iter().flat_map(|found| &found.manifest.layers).enumerate() {
            if !missing.contains(&chain[i]) || incoming.received().contains(&chain[i]) {
                self.reporter.layer(blob.digest.short(), PullState::AlreadyExists);
                continue;
            }
            self.reporter.layer(blob.digest.short(), PullState::Waiting);
            jobs.push(Job {
                blob: blob.clone(),
                diff_id: config.rootfs.diff_ids[i].clone(),
                chain_id: chain[i].clone(),
                below: config.rootfs.diff_ids[..i].to_vec(),
                resume: !need.restricted,
                what: format!("layer {} of {shown} ({})", i + 1, blob.digest.short()),
            });
        }
        let downloads = stream::iter(jobs).map(|job| {
            let (inner, client, reporter) = (self.inner.clone(), client.clone(), self.reporter.clone());
            let repository = self.reference.repository().to_owned();
            let task =
                AbortOnDrop(tokio::spawn(async move { download(inner, client, repository, reporter, job).await }));
            async move { task.join("the download").await }
        });
        let mut downloads = std::pin::pin!(downloads.buffered(LAYERS_AT_ONCE));
        while let Some(job) = downloads.next().await {
            self.unpack(job?, incoming).await?;
        }
        Ok(())
    }

    async fn unpack(&self, job: Job, incoming: &Arc<Incoming>) -> Result<()> {
        let registries = &self.inner.registries;
        let _turn = registries.locks.lock(&job.chain_id).await;
        let short = job.blob.digest.short().to_owned();
        // A task may have to prove that it has the content of a layer that is here: see `Incoming::missing`.
        if self.must_run || self.inner.layers.get(&job.chain_id).is_none() {
            let Ok(_slot) = registries.unpacks.acquire().await else {
                return Err(ImageError::Interrupted { what: "unpacking" });
            };
            self.reporter.layer(&short, PullState::Extracting);
            // The pins go along: if this pull is dropped, the blocking work goes on and needs its layers.
            let (inner, incoming, repository) = (self.inner.clone(), incoming.clone(), self.reference.name());
            blocking("unpacking", move || {
                let Descriptor { digest, size, media_type, .. } = job.blob;
                let blob = inner.blobs.open(&digest)?;
                inner.layers.apply(blob, Some(size), &job.below, Some(&job.diff_id), &job.what)?;
                incoming.received().insert(job.chain_id.clone());
                let form = Packed { digest, size, media_type, repositories: vec![repository] };
                inner.layers.remember_packed(&job.chain_id, form)
            })
            .await?;
        }
        self.reporter.layer(&short, PullState::PullComplete);
        Ok(())
    }

    async fn finish(&self, incoming: &Arc<Incoming>, known: bool, public: bool) -> Answer {
        let top = incoming.digest().cloned();
        let mut names: Vec<Reference> = top.iter().map(|top| self.reference.pinned(top.clone())).collect();
        if self.reference.digest().is_none() {
            names.extend(self.reference.tagged());
        }
        let (incoming, naming) = (incoming.clone(), Naming { names, public, ..Naming::default() });
        let image = blocking("storing the image", move || incoming.commit(naming)).await?;
        top.into_iter().for_each(|top| self.reporter.image(PullState::Digest(top)));
        let name = self.reference.familiar();
        self.reporter.image(if known { PullState::UpToDate { name } } else { PullState::Downloaded { name } });
        Ok(image)
    }
}

async fn download(
    inner: Arc<Inner>,
    client: Arc<RegistryClient>,
    repository: String,
    reporter: Reporter,
    job: Job,
) -> Result<Job> {
    let Ok(slot) = inner.registries.downloads.acquire().await else {
        return Err(ImageError::Interrupted { what: "the download" });
    };
    let download = Download {
        inner: &inner,
        client: &client,
        repository: &repository,
        blob: &job.blob,
        what: &job.what,
        resume: job.resume,
        reporter: &reporter,
        policy: inner.registries.policy(),
    };
    download.run().await?;
    reporter.layer(job.blob.digest.short(), PullState::DownloadComplete);
    drop(slot);
    Ok(job)
}
