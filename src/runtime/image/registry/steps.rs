//! A pull in separate steps, for a task whose layers may also come from other nodes.

use super::progress::{PullProgress, Reporter};
use super::pull::Pull;
use crate::image::auth::RegistryAuth;
use crate::image::digest::Digest;
use crate::image::error::Result;
use crate::image::incoming::Incoming;
use crate::image::platform::Platform;
use crate::image::reference::Reference;
use crate::image::store::ImageStore;
use std::sync::Arc;
use swarm_model::distribution::Need;

impl ImageStore {
    fn steps(&self, reference: &Reference) -> Pull {
        let (inner, reference) = (self.inner.clone(), reference.clone());
        Pull { inner, reference, platform: Platform::host(), reporter: Reporter::default(), must_run: true }
    }

    /// Downloads the manifest and configuration of an image that this host can run. Errors as [`ImageStore::pull`].
    pub async fn pull_description(&self, reference: &Reference, auth: Option<&RegistryAuth>) -> Result<Incoming> {
        let pull = &self.steps(reference);
        pull.at_first_endpoint(auth, |client| async move { pull.describe(&client, pull.find(&client).await?).await })
            .await
    }

    /// Downloads and unpacks the layers with these chain IDs from the repository of `reference`.
    pub async fn pull_layers(
        &self,
        reference: &Reference,
        auth: Option<&RegistryAuth>,
        (incoming, layers): (&Arc<Incoming>, &[Digest]),
        need: &Need,
        progress: impl Fn(PullProgress) + Send + Sync + 'static,
    ) -> Result<()> {
        let pull = &self.steps(reference);
        let _subscription = pull.reporter.subscribe(Arc::new(progress));
        pull.at_first_endpoint(auth, |client| pull.layers(client, incoming, layers, need)).await
    }
}
