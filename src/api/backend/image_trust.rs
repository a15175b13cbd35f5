//! The I/O behind the image policy: registries' signatures and the admission hook.

use super::{Answer, RegistryAuth};
use futures_util::future::BoxFuture;
use std::sync::Arc;
use swarm_core::image_policy::{Finding, HookRequest, HookResponse};
use swarm_core::model::{AdmissionHook, ImagePolicy, ImageRule};
use swarm_core::warning::Warning;

/// Every method has a time limit of its own.
pub trait ImageTrust: Send + Sync + 'static {
    /// The policy that this node enforces.
    fn image_policy(&self) -> Arc<ImagePolicy>;

    /// Whether the registry has a signature of `pinned`, an image with a digest, by one of the rule's keys.
    fn check_signatures<'a>(
        &'a self,
        pinned: &'a str,
        rule: &'a ImageRule,
        auth: Option<RegistryAuth>,
    ) -> BoxFuture<'a, Finding>;

    fn ask_hook<'a>(&'a self, hook: &'a AdmissionHook, request: &'a HookRequest) -> BoxFuture<'a, HookResponse>;

    /// Checks an image of this host for a new standalone container. Returns the warnings, or `Forbidden`.
    fn admit_container<'a>(&'a self, image: &'a str) -> Answer<'a, Vec<Warning>>;
}
