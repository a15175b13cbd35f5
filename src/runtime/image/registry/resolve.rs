//! What a name stands for in its registry, without pulling it.

use super::client::RegistryClient;
use super::download::fetch_small;
use super::progress::Reporter;
use super::pull::Pull;
use crate::image::auth::RegistryAuth;
use crate::image::config::ConfigFile;
use crate::image::digest::Digest;
use crate::image::error::{ImageError, Result};
use crate::image::manifest::{self, Document};
use crate::image::platform::Platform;
use crate::image::reference::Reference;
use crate::image::store::ImageStore;
use std::sync::Arc;

/// Tags asked for at a time, and of one repository in all: more are pulled by name.
const TAGS_PAGE: usize = 100;
const TAGS_MAX: usize = 1000;
/// Bytes of a page; a tag has at most 128.
const TAGS_BYTES_MAX: u64 = 1 << 20;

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
        let shown = self.reference.familiar();
        let (digest, bytes) = self.document(&client, self.reference.digest()).await?;
        let platforms = match Document::parse(&bytes, &shown)? {
            Document::Index(entries) => {
                let images = entries.iter().filter(|entry| entry.is_image());
                images.filter_map(|entry| entry.platform.clone()).map(Platform::normalised).collect()
            }
            Document::Image(manifest) => {
                let config = self.config(&client, &manifest.config).await?;
                vec![ConfigFile::parse(&config, &shown)?.to_public().platform()]
            }
        };
        Ok(Resolved { digest, media_type: manifest::media_type(&bytes), size: bytes.len() as u64, platforms })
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
