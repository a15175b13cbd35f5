//! Finds the cosign signatures of a digest in its repository. Nothing is verified here.
//!
//! Cosign 2 stores them as the layers of the tag `sha256-HEX.sig`. Cosign 3 stores Sigstore bundles as referrers, which
//! the referrers API lists or, in registries without it, the index with the tag `sha256-HEX` (OCI distribution-spec 1.1).

use super::client::RegistryClient;
use super::download::fetch_small;
use super::pull::Pull;
use crate::image::auth::RegistryAuth;
use crate::image::digest::Digest;
use crate::image::error::{ImageError, Result};
use crate::image::manifest::{self, ACCEPT, Document, INDEX_DEPTH_MAX, MANIFEST_BYTES_MAX};
use crate::image::reference::Reference;
use crate::image::store::{Image, ImageStore};
use reqwest::header::{HeaderMap, LINK};
use serde_json::Value;
use std::sync::Arc;
use swarm_model::image_policy::{SIGN_PREDICATE, Signature};

/// Layers that are read from the `.sig` tag, and again from the referrers. Cosign appends, so the last ones count.
const SIGNATURES_MAX: usize = 32;
/// Pages of the referrers API.
const PAGES_MAX: usize = 4;
/// A bundle with a transparency log entry has about 10 KiB.
const BLOB_BYTES_MAX: u64 = 128 << 10;
/// A `.sig` manifest or a list of referrers.
const LIST_BYTES_MAX: u64 = 1 << 20;

const SIMPLE_SIGNING: &str = "application/vnd.dev.cosign.simplesigning.v1+json";
const SIGNATURE_ANNOTATION: &str = "dev.cosignproject.cosign/signature";
const BUNDLE: &str = "application/vnd.dev.sigstore.bundle";
const PREDICATE_ANNOTATION: &str = "dev.sigstore.bundle.predicateType";
/// In the fallback index, cosign lists a bundle with the type of its empty configuration.
const ARTIFACT_TYPES: [&str; 3] = [BUNDLE, "application/vnd.oci.empty.", "application/vnd.dev.cosign.artifact.sig."];

/// What a repository has for one digest.
#[derive(Debug, Default)]
pub struct FoundSignatures {
    pub signatures: Vec<Signature>,
    /// A request failed, so there may be more.
    pub error: Option<ImageError>,
}

impl ImageStore {
    /// The signatures that the repository of `name` has for `digest`.
    pub async fn fetch_signatures(
        &self,
        name: &Reference,
        digest: &Digest,
        auth: Option<&RegistryAuth>,
    ) -> FoundSignatures {
        let pull = &self.lookup(name);
        let search = |client: Arc<RegistryClient>| async move {
            let mut search = Search { pull, client, found: FoundSignatures::default() };
            search.run(digest).await;
            if !search.found.signatures.is_empty() {
                return Ok(search.found);
            }
            // A mirror may have the image without its signatures, so having none is a failure that leads on.
            let (registry, reference) = (search.client.endpoint.host.clone(), format!("signatures of {digest}"));
            Err(search.found.error.unwrap_or(ImageError::NotInRegistry { registry, reference }))
        };
        pull.at_first_endpoint(auth, search).await.unwrap_or_else(|error| FoundSignatures {
            signatures: Vec::new(),
            error: Some(error).filter(|error| !matches!(error, ImageError::NotInRegistry { .. })),
        })
    }

    /// Whether the index or manifest `digest` leads to `image`. This follows the hashes, because names prove nothing.
    pub async fn leads_to(
        &self,
        name: &Reference,
        digest: &Digest,
        image: &Image,
        auth: Option<&RegistryAuth>,
    ) -> Result<bool> {
        let (mut digest, platform, shown) = (digest.clone(), image.config.platform().normalised(), name.familiar());
        for _ in 0..INDEX_DEPTH_MAX {
            let bytes = match self.inner.blobs.read(&digest, MANIFEST_BYTES_MAX) {
                Ok(bytes) => bytes,
                Err(_) => {
                    let (pull, digest) = (&self.lookup(&name.pinned(digest.clone())), &digest);
                    let fetch = |client: Arc<RegistryClient>| async move { pull.document(&client, Some(digest)).await };
                    pull.at_first_endpoint(auth, fetch).await?.1
                }
            };
            match Document::parse(&bytes, &shown) {
                Ok(Document::Image(manifest)) => return Ok(manifest.config.digest == image.id),
                Ok(Document::Index(entries)) => {
                    // An index may describe the platform otherwise than the image does.
                    let pulled_by = self.inner.state().catalog.images.get(&image.id).and_then(|r| r.manifest.clone());
                    let pulled = entries.iter().find(|entry| Some(&entry.digest) == pulled_by.as_ref());
                    let Some(entry) = pulled.or_else(|| manifest::choose(&entries, &platform, &shown).ok()) else {
                        break;
                    };
                    digest = entry.digest.clone();
                }
                Err(_) => break,
            }
        }
        Ok(false)
    }
}

struct Search<'a> {
    pull: &'a Pull,
    client: Arc<RegistryClient>,
    found: FoundSignatures,
}

impl Search<'_> {
    async fn run(&mut self, digest: &Digest) {
        let tag = format!("{}-{}", digest.algorithm(), digest.hex());
        let signed = self.json(&format!("manifests/{tag}.sig")).await;
        for layer in last(&signed["layers"]) {
            self.layer(layer).await;
        }
        let mut referrers = self.referrers(digest).await;
        if referrers.is_empty() {
            referrers = candidates(&self.json(&format!("manifests/{tag}")).await);
        }
        for referrer in referrers.iter().rev().take(SIGNATURES_MAX) {
            let manifest = self.json(&format!("manifests/{referrer}")).await;
            if !is_attestation(&manifest) {
                self.layer(&manifest["layers"][0]).await;
            }
        }
    }

    async fn fetch(&self, what: &str, bytes_max: u64) -> Result<(Vec<u8>, HeaderMap)> {
        let (repository, policy) = (self.pull.reference.repository(), self.pull.inner.registries.policy());
        fetch_small(&self.client, repository, what, ACCEPT, bytes_max, policy).await
    }

    /// `None` if it does not exist or the request fails. A registry that is unavailable is not asked again.
    async fn get(&mut self, what: &str, bytes_max: u64) -> Option<Vec<u8>> {
        if self.found.error.as_ref().is_some_and(is_unavailable) {
            return None;
        }
        match self.fetch(what, bytes_max).await {
            Ok((bytes, _)) => return Some(bytes),
            Err(ImageError::NotInRegistry { .. }) => {}
            Err(error) => self.found.error = Some(error),
        }
        None
    }

    async fn json(&mut self, what: &str) -> Value {
        self.get(what, LIST_BYTES_MAX).await.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
    }

    async fn referrers(&mut self, digest: &Digest) -> Vec<Digest> {
        let (mut all, mut query) = (Vec::new(), Some(String::new()));
        for _ in 0..PAGES_MAX {
            let Some(page) = query.take().filter(|_| !self.found.error.as_ref().is_some_and(is_unavailable)) else {
                break;
            };
            match self.fetch(&format!("referrers/{digest}{page}"), LIST_BYTES_MAX).await {
                Ok((bytes, headers)) => {
                    all.extend(candidates(&serde_json::from_slice(&bytes).unwrap_or_default()));
                    query = next_query(&headers);
                }
                Err(error) if is_unavailable(&error) => self.found.error = Some(error),
                // Registries without the API respond with all kinds of statuses.
                Err(_) => {}
            }
        }
        all
    }

    async fn layer(&mut self, layer: &Value) {
        let kind = layer["mediaType"].as_str().unwrap_or_default();
        let is_wanted = (kind == SIMPLE_SIGNING || kind.starts_with(BUNDLE))
            && layer["size"].as_u64().is_some_and(|size| size <= BLOB_BYTES_MAX);
        let Some(digest) = digest_of(layer).filter(|_| is_wanted) else { return };
        let Some(blob) = self.get(&format!("blobs/{digest}"), BLOB_BYTES_MAX).await else { return };
        match layer["annotations"][SIGNATURE_ANNOTATION].as_str().filter(|_| kind == SIMPLE_SIGNING) {
            Some(signature) => self.found.signatures.extend(Signature::simple(blob, signature)),
            None => self.found.signatures.extend(Signature::of_bundle(&blob)),
        }
    }
}

fn is_unavailable(error: &ImageError) -> bool {
    matches!(error, ImageError::Unreachable { .. } | ImageError::RateLimited { .. })
}

fn digest_of(descriptor: &Value) -> Option<Digest> {
    Digest::parse(descriptor["digest"].as_str()?).ok()
}

/// The newest entries of a list, newest first.
fn last(list: &Value) -> Vec<&Value> {
    list.as_array().into_iter().flatten().rev().take(SIGNATURES_MAX).collect()
}

/// By its annotation, which only saves a download: the signed statement has the last word.
fn is_attestation(manifest: &Value) -> bool {
    manifest["annotations"][PREDICATE_ANNOTATION].as_str().is_some_and(|kind| kind != SIGN_PREDICATE)
}

/// The referrers in an index that may be signatures.
fn candidates(index: &Value) -> Vec<Digest> {
    let may_sign = |entry: &&Value| {
        let kind = entry["artifactType"].as_str();
        kind.is_none_or(|kind| ARTIFACT_TYPES.iter().any(|known| kind.starts_with(known))) && !is_attestation(entry)
    };
    index["manifests"].as_array().into_iter().flatten().filter(may_sign).filter_map(digest_of).collect()
}

/// The query of the next page. The rest of the link is ignored, so it cannot lead to another server.
fn next_query(headers: &HeaderMap) -> Option<String> {
    let (url, _) = headers.get(LINK)?.to_str().ok()?.split_once('>')?;
    Some(format!("?{}", url.split_once('?')?.1))
}
