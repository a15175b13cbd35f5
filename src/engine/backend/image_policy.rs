//! The image policy, bound to the API's port.

use super::BoundLocal;
use super::images::credentials;
use crate::image_policy::{ask_hook, check_in_registry};
use api::backend::{Answer, Failure, ImageTrust, RegistryAuth};
use futures_util::future::BoxFuture;
use std::sync::Arc;
use swarm_core::image_policy::{Finding, HookRequest, HookResponse};
use swarm_core::model::{AdmissionHook, ImagePolicy, ImageRule};
use swarm_core::warning::Warning;

impl ImageTrust for BoundLocal {
    fn image_policy(&self) -> Arc<ImagePolicy> {
        self.engine.image_policy.policy()
    }

    fn check_signatures<'a>(
        &'a self,
        pinned: &'a str,
        rule: &'a ImageRule,
        auth: Option<RegistryAuth>,
    ) -> BoxFuture<'a, Finding> {
        Box::pin(async move { check_in_registry(&self.engine.images, pinned, rule, credentials(auth).as_ref()).await })
    }

    fn ask_hook<'a>(&'a self, hook: &'a AdmissionHook, request: &'a HookRequest) -> BoxFuture<'a, HookResponse> {
        Box::pin(ask_hook(hook, request))
    }

    fn admit_container<'a>(&'a self, name: &'a str) -> Answer<'a, Vec<Warning>> {
        Box::pin(async move {
            // Creating the container reports a missing image, in the words at which clients pull it.
            let Ok(image) = self.engine.images.inspect(name) else { return Ok(Vec::new()) };
            let checked = self.engine.image_policy.check_new_container(name, &image).await;
            checked.map_err(|violation| Failure::Forbidden(violation.to_string()))
        })
    }
}
