//! What a name stands for in its registry, without pulling it.

use super::client::RegistryClient;
use super::download::fetch_small;
use super::lock;
use super::progress::Reporter;
use super::pull::Pull;
use crate::image::auth::RegistryAuth;
use crate::image::config::ConfigFile;
use crate::image::digest::Digest;
use crate::image::error::{ImageError, Result};
use crate::image::manifest::{self, Descriptor, Document};
use crate::image::platform::Platform;
use crate::image::reference::Reference;
use crate::image::store::ImageStore;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

/// Tags asked for at a time, and of one repository in all: more are pulled by name.
const TAGS_PAGE: usize = 100;
const TAGS_MAX: usize = 1000;
/// Bytes of a page; a tag has at most 128.
const TAGS_BYTES_MAX: u64 = 1 << 20;
/// Cached manifests, and the size of the largest one.
const SUMMARIES_MAX: usize = 512;
const SUMMARY_BYTES_MAX: u64 = 64 << 10;

/// The manifests that lookups have read, by repository and digest. A registry counts a GET as a pull, but not a HEAD.
pub(super) type Summaries = HashMap<(String, Digest), Arc<Summary>>;

/// For each registry that limits its rate, the queue of repeated lookups, with the time at which one last failed again.
pub(super) type Queues = HashMap<String, Arc<tokio::sync::Mutex<Option<Instant>>>>;

pub(super) struct Summary {
    resolved: Resolved,
    /// Empty unless it is an index.
    entries: Vec<Descriptor>,
}

impl Summary {
    /// The manifest that a Linux host of this architecture would run.
    fn manifest_for(&self, architecture: &str) -> Option<&Digest> {
        if self.entries.is_empty() {
            return Some(&self.resolved.digest);
        }
        let platform = Platform { os: "linux".into(), architecture: architecture.into(), variant: String::new() };
        manifest::choose(&self.entries, &platform.normalised(), "").ok().map(|entry| &entry.digest)
    }
}

/// The answer (Docker API `GET /distribution/{name}/json`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resolved {
    /// Of the manifest or index.
    pub digest: Digest,
    pub media_type: String,
    /// Bytes of the manifest or index.
    pub size: u64,
    /// What it can run on.
    pub platforms: Vec<Platform>,
}

impl ImageStore {
    /// Asks the registry what a name stands for now, so that all nodes of a service run the same image.
    /// Errors as those of [`ImageStore::pull`].
    pub async fn resolve(&self, reference: &Reference, auth: Option<&RegistryAuth>) -> Result<Resolved> {
        let pull = self.lookup(reference);
        pull.at_first_endpoint(auth, |client| pull.resolve(client)).await
    }

    /// Repeats a lookup that was rate limited, one at a time for each registry. That gets past a limit for each second. If
    /// one fails even alone, the limit is for hours, and those that wait behind it fail without a request.
    pub async fn resolve_in_turn(&self, reference: &Reference, auth: Option<&RegistryAuth>) -> Result<Resolved> {
        let arrived = Instant::now();
        let registry = reference.registry().to_owned();
        let queue = {
            let mut queues = lock(&self.inner.registries.queues);
            queues.retain(|_, queue| Arc::strong_count(queue) > 1);
            queues.entry(registry.clone()).or_default().clone()
        };
        let mut last_refusal = queue.lock().await;
        if *last_refusal > Some(arrived) {
            return Err(ImageError::RateLimited { registry });
        }
        let result = self.resolve(reference, auth).await;
        if matches!(result, Err(ImageError::RateLimited { .. })) {
            *last_refusal = Some(Instant::now());
        }
        result
    }

    /// The digest that `tag` has moved to since it was `pinned`. `None` if it has not, or only for other architectures.
    pub async fn moved_to(
        &self,
        tag: &Reference,
        pinned: &Digest,
        architectures: &[String],
        auth: Option<&RegistryAuth>,
    ) -> Result<Option<Digest>> {
        let pull = self.lookup(tag);
        pull.at_first_endpoint(auth, |client| pull.moved_to(client, pinned, architectures)).await
    }

    /// The tags that a repository has (OCI distribution-spec, "Listing Tags").
    pub async fn tags(&self, reference: &Reference, auth: Option<&RegistryAuth>) -> Result<Vec<String>> {
        let pull = self.lookup(reference);
        pull.at_first_endpoint(auth, |client| pull.tags(client)).await
    }

    pub(super) fn lookup(&self, reference: &Reference) -> Pull {
        let (inner, reference) = (self.inner.clone(), reference.clone());
        Pull { inner, reference, platform: Platform::host(), reporter: Reporter::default(), must_run: false }
    }
}

impl Pull {
    async fn resolve(&self, client: Arc<RegistryClient>) -> Result<Resolved> {
        let name = self.reference.name();
        let is_known = lock(&self.inner.registries.summaries).keys().any(|(known, _)| *known == name);
        // The HEAD request also proves that this caller may read the cached manifest.
        let current = if is_known { self.current_digest(&client).await? } else { None };
        let summary = match current.filter(|found| self.reference.digest().is_none_or(|wanted| wanted == found)) {
            Some(digest) => self.summary(&client, &digest).await?,
            None => self.fetch_summary(&client, self.reference.digest()).await?,
        };
        Ok(summary.resolved.clone())
    }

    async fn moved_to(
        &self,
        client: Arc<RegistryClient>,
        pinned: &Digest,
        architectures: &[String],
    ) -> Result<Option<Digest>> {
        let current = match self.current_digest(&client).await? {
            Some(digest) => digest,
            None => self.fetch_summary(&client, None).await?.resolved.digest.clone(),
        };
        if current == *pinned {
            return Ok(None);
        }
        // If either cannot be read, as after the registry's garbage collection, the tag has moved all the same.
        let both = tokio::try_join!(self.summary(&client, pinned), self.summary(&client, &current));
        let is_same = both.is_ok_and(|(old, new)| {
            architectures.iter().any(|it| old.manifest_for(it).is_some())
                && architectures.iter().all(|it| old.manifest_for(it) == new.manifest_for(it))
        });
        Ok((!is_same).then_some(current))
    }

    async fn summary(&self, client: &RegistryClient, digest: &Digest) -> Result<Arc<Summary>> {
        let cached = lock(&self.inner.registries.summaries).get(&(self.reference.name(), digest.clone())).cloned();
        match cached {
            Some(summary) => Ok(summary),
            None => self.fetch_summary(client, Some(digest)).await,
        }
    }

    async fn fetch_summary(&self, client: &RegistryClient, digest: Option<&Digest>) -> Result<Arc<Summary>> {
        let shown = self.reference.familiar();
        let (digest, bytes) = self.document(client, digest).await?;
        let (platforms, entries) = match Document::parse(&bytes, &shown)? {
            Document::Index(entries) => {
                let images = entries.iter().filter(|entry| entry.is_image());
                (images.filter_map(|entry| entry.platform.clone()).map(Platform::normalised).collect(), entries)
            }
            Document::Image(manifest) => {
                let config = self.config(client, &manifest.config).await?;
                (vec![ConfigFile::parse(&config, &shown)?.to_public().platform()], Vec::new())
            }
        };
        let (key, size) = ((self.reference.name(), digest.clone()), bytes.len() as u64);
        let resolved = Resolved { digest, media_type: manifest::media_type(&bytes), size, platforms };
        let (summary, mut cache) = (Arc::new(Summary { resolved, entries }), lock(&self.inner.registries.summaries));
        if cache.len() >= SUMMARIES_MAX {
            cache.clear();
        }
        cache.extend((size <= SUMMARY_BYTES_MAX).then(|| (key, summary.clone())));
        Ok(summary)
    }

    async fn tags(&self, client: Arc<RegistryClient>) -> Result<Vec<String>> {
        let (reference, policy) = (&self.reference, self.inner.registries.policy());
        let mut tags: Vec<String> = Vec::new();
        loop {
            let after = tags.last().map(|last| format!("&last={last}")).unwrap_or_default();
            let what = format!("tags/list?n={TAGS_PAGE}{after}");
            let asked = fetch_small(&client, reference.repository(), &what, "application/json", TAGS_BYTES_MAX, policy);
            let (bytes, headers) = asked.await?;
            let page: TagList = serde_json::from_slice(&bytes)
                .map_err(|error| client.protocol(format!("its list of tags is not valid: {error}")))?;
            let page = page.tags.unwrap_or_default();
            // Each is checked, as it becomes a part of names and addresses.
            for tag in &page {
                Reference::parse(&format!("{}:{tag}", reference.name()))?;
            }
            let more = !page.is_empty() && headers.contains_key(reqwest::header::LINK);
            tags.extend(page);
            if !more {
                tags.sort();
                return Ok(tags);
            }
            if tags.len() >= TAGS_MAX {
                let what = format!("the number of tags of {}", reference.familiar_name());
                return Err(ImageError::TooBig { what, limit: TAGS_MAX.to_string() });
            }
        }
    }
}

#[derive(serde::Deserialize)]
struct TagList {
    tags: Option<Vec<String>>,
}
