//! Cluster images: names, the pinning of services, the placement of copies and garbage collection.
//!
//! A service is pinned by the digest in its image reference, `app:1@sha256:...`, as it is to a registry's image. The
//! digest names an [`ImageVersion`](crate::model::ImageVersion), which stays in the store for as long as any kept spec or task has that reference.

pub mod collect;
pub mod copies;
pub mod daily_check;
pub mod fetcher;
pub mod kept;
pub mod outdated;
mod pin;
pub mod protocol;
pub mod repair;
pub mod replication;
pub mod survey;
mod write;

pub use crate::store::images::{Named, pinned, resolve};
pub(crate) use pin::{check_access, pin};
pub use swarm_model::image::*;
pub use write::{Upload, add_holder, drop_unused, last_build, publish, remove, set_holders, stage};

use crate::NodeId;
use crate::access::Scope;
use crate::model::{Image, Service};
use crate::store::View;
use crate::store::images::{Parts, has_prefix, id_prefix, kept_specs};
use std::sync::Arc;

/// Whether `node` is recorded as keeping the image `id`.
pub fn is_holder(view: &View, node: NodeId, id: &str) -> bool {
    view.images().flat_map(|image| image.contents()).any(|image| image.id == id && image.holders.contains(&node))
}

/// Whether `scope` may see and run the image, and build on its layers.
pub fn is_usable(scope: &Scope, image: &Image) -> bool {
    if image.is_kept() {
        return scope.stacks().is_none();
    }
    image.stacks.is_empty() || image.stacks.iter().any(|stack| scope.has(Some(stack)))
}

/// The services whose present spec is pinned to a cluster image, each with the reference in its stored form.
pub fn users(view: &View) -> impl Iterator<Item = (String, &Arc<Service>)> {
    view.services().filter(|service| !service.removing).flat_map(move |service| {
        service.spec.task.container.images().filter_map(move |reference| {
            let (image, version) = resolve(view, reference).filter(|_| reference.contains('@'))?;
            Some((image.reference(version), service))
        })
    })
}

/// Whether a kept spec of the service has an image of this name, pinned or not.
pub(crate) fn has_name(service: &Service, name: &str) -> bool {
    kept_specs(service).any(|spec| Parts::of(&spec.task.container.image).name() == name)
}

#[cfg(test)]
mod properties;
#[cfg(test)]
mod tests;
