//! Finds an image: at which endpoint, and whether the local copy is still the one that its name stands for.

use super::client::RegistryClient;
use super::pull::{Pull, blocking};
use super::retry::{Attempts, RetryPolicy};
use crate::image::auth::RegistryAuth;
use crate::image::digest::Digest;
use crate::image::error::{ImageError, Result};
use crate::image::reference::DEFAULT_TAG;
use crate::image::store::Image;
use std::sync::Arc;

impl Pull {
    /// Runs `attempt` at each mirror in turn and then at the registry itself, until it succeeds.
    pub(super) async fn at_first_endpoint<T, F: Future<Output = Result<T>>>(
        &self,
        auth: Option<&RegistryAuth>,
        attempt: impl Fn(Arc<RegistryClient>) -> F,
    ) -> Result<T> {
        const PREPARING: &str = "preparing the connection";
        let mut failures = String::new();
        for mirror in self.inner.registries.mirrors(&self.reference) {
            let inner = self.inner.clone();
            // Credentials are for the registry, not for its mirrors.
            let client = move || inner.registries.client(&inner.registries.settings().mirror_endpoint(&mirror), None);
            let result = match blocking(PREPARING, client).await {
                Ok(client) => attempt(client).await,
                Err(error) => Err(error),
            };
            match result {
                Err(error) if !matches!(error, ImageError::DiskFull { .. }) => {
                    tracing::warn!(error = %error.one_line(), "the mirror failed; trying the next endpoint");
                    failures += &format!("; mirror: {}", error.one_line());
                }
                done => return done,
            }
        }
        let (inner, registry, auth) = (self.inner.clone(), self.reference.registry().to_owned(), auth.cloned());
        let client = move || inner.registries.client(&inner.registries.endpoint(&registry), auth.as_ref());
        attempt(blocking(PREPARING, client).await?).await.map_err(|error| match error {
            ImageError::Unreachable { registry, reason } => {
                ImageError::Unreachable { registry, reason: reason + &failures }
            }
            other => other,
        })
    }

    /// The digest that the name stands for; `None` if the registry does not support HEAD or names none.
    pub(super) async fn head(&self, client: &RegistryClient, policy: &RetryPolicy) -> Result<Option<Digest>> {
        let name = self.reference.digest().map_or(self.reference.tag().unwrap_or(DEFAULT_TAG), Digest::as_str);
        let (what, mut attempts) = (format!("manifests/{name}"), Attempts::new(policy));
        loop {
            match client.head(self.reference.repository(), &what).await {
                Ok(response) => {
                    let digest = response.headers().get("docker-content-digest").and_then(|value| value.to_str().ok());
                    return Ok(digest.and_then(|digest| Digest::parse(digest).ok()));
                }
                Err(super::retry::Fault::Final(ImageError::Protocol { .. })) => return Ok(None),
                Err(fault) => attempts.again(fault, |_, _| ()).await?,
            }
        }
    }

    /// As [`Self::head`], but a rejection is `None` too, because the response to a GET has a body with the reason.
    pub(super) async fn current_digest(&self, client: &RegistryClient) -> Result<Option<Digest>> {
        match self.head(client, self.inner.registries.policy()).await {
            Err(ImageError::Unauthorized { .. } | ImageError::NotInRegistry { .. }) => Ok(None),
            other => other,
        }
    }

    /// The local image with its digest, if it is complete and a HEAD request shows that the name has not moved.
    pub(super) async fn already_here(&self, client: &RegistryClient) -> Result<Option<(Image, Digest)>> {
        let local = self.inner.state().image_named(&self.reference);
        let Some(local) = local.filter(|image| self.platform.distance(&image.config.platform()).is_some()) else {
            return Ok(None);
        };
        let Some(digest) = self.current_digest(client).await? else { return Ok(None) };
        let remote = self.inner.state().image_named(&self.reference.pinned(digest.clone()));
        let chain = crate::image::digest::chain_ids(&local.diff_ids);
        let is_complete = chain.iter().all(|layer| self.inner.layers.get(layer).is_some());
        Ok(remote.filter(|remote| remote.id == local.id && is_complete).map(|image| (image, digest)))
    }
}
