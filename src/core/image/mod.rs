//! Cluster images: names, the pinning of services, the placement of copies and garbage collection.
//!
//! A service is pinned by the digest in its image reference, `app:1@sha256:...`, as it is to a registry's image. The
//! digest names an [`ImageVersion`], which stays in the store for as long as any kept spec or task has that reference.

pub mod collect;
pub mod copies;
mod pin;
mod write;

pub(crate) use pin::{check_access, pin};
pub(crate) use write::check_write;
pub use write::{Upload, drop_unused, publish, remove, set_holders, stage};

use crate::access::Scope;
use crate::model::{Image, ImageVersion, Service, ServiceSpec};
use crate::spec::{Refusal, is_reference};
use crate::store::View;
use crate::{ImageNameId, NodeId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// An image reference in its parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Parts<'a> {
    /// In the short form, without `docker.io/library/`.
    repository: &'a str,
    tag: Option<&'a str>,
    digest: Option<&'a str>,
}

impl<'a> Parts<'a> {
    fn of(reference: &'a str) -> Self {
        let (name, digest) = reference.split_once('@').map_or((reference, None), |(name, digest)| (name, Some(digest)));
        let tagged = name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
        let (repository, tag) = tagged.map_or((name, None), |(repository, tag)| (repository, Some(tag)));
        let short = ["docker.io/", "index.docker.io/"].iter().find_map(|hub| repository.strip_prefix(hub));
        let short = short.unwrap_or(repository);
        let repository = short.strip_prefix("library/").filter(|rest| !rest.contains('/')).unwrap_or(short);
        Self { repository, tag, digest }
    }

    fn name(&self) -> String {
        format!("{}:{}", self.repository, self.tag.unwrap_or("latest"))
    }
}

/// The hex digits of a reference that may be an image ID or the start of one.
fn id_prefix(reference: &str) -> Option<&str> {
    let digits = reference.strip_prefix("sha256:").unwrap_or(reference);
    (!digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(digits)
}

fn has_prefix(id: &str, digits: &str) -> bool {
    id.strip_prefix("sha256:").is_some_and(|hex| hex.starts_with(digits))
}

/// The name of a cluster image as it is stored.
pub fn parse_name(text: &str) -> Result<String, Refusal> {
    let parts = Parts::of(text);
    let is_id = id_prefix(text).is_some_and(|digits| digits.len() == 64);
    if is_id || parts.digest.is_some() || !is_reference(text) {
        let shown: String = text.chars().take(300).collect();
        return Err(Refusal::Invalid(format!("invalid image name {shown:?}: use REPOSITORY[:TAG], in lower case")));
    }
    Ok(parts.name())
}

/// The cluster image and version that `reference` names, by its digest or else by its tag.
pub fn resolve<'a>(view: &'a View, reference: &str) -> Option<(&'a Arc<Image>, &'a ImageVersion)> {
    let parts = Parts::of(reference);
    let found = |image: &'a Arc<Image>| Some((image, image.version(parts.digest.unwrap_or(&image.current))?));
    match (parts.tag, parts.digest) {
        (None, Some(_)) => {
            view.images().filter(|image| Parts::of(&image.name).repository == parts.repository).find_map(found)
        }
        _ => found(view.image(ImageNameId::of(&parts.name()))?),
    }
}

/// The version that a task with this image is pinned to. No registry has it.
pub fn pinned<'a>(view: &'a View, reference: &str) -> Option<&'a ImageVersion> {
    reference.contains('@').then(|| resolve(view, reference)).flatten().map(|(_, version)| version)
}

/// Whether `node` is recorded as keeping the image `id`.
pub fn is_holder(view: &View, node: NodeId, id: &str) -> bool {
    view.images().flat_map(|image| image.contents()).any(|image| image.id == id && image.holders.contains(&node))
}

/// Whether `scope` may see and run the image, and build on its layers.
pub fn is_usable(scope: &Scope, image: &Image) -> bool {
    image.stacks.is_empty() || image.stacks.iter().any(|stack| scope.has(Some(stack)))
}

/// The services whose present spec is pinned to a cluster image, each with the reference in its stored form.
pub fn users(view: &View) -> impl Iterator<Item = (String, &Arc<Service>)> {
    view.services().filter(|service| !service.removing).filter_map(|service| {
        let reference = &service.spec.task.container.image;
        let (image, version) = resolve(view, reference).filter(|_| reference.contains('@'))?;
        Some((image.reference(version), service))
    })
}

/// Whether a kept spec of the service has an image of this name, pinned or not.
pub(crate) fn has_name(service: &Service, name: &str) -> bool {
    kept_specs(service).any(|spec| Parts::of(&spec.task.container.image).name() == name)
}

/// The present spec of a service and those that it can be rolled back to.
fn kept_specs(service: &Service) -> impl Iterator<Item = &Arc<ServiceSpec>> {
    service.history.iter().map(|record| &record.spec).chain(&service.previous_spec).chain([&service.spec])
}

/// Every image that a task, a service or a kept revision of a service or stack names.
#[derive(Debug, Default)]
pub struct Named<'a> {
    references: BTreeSet<Parts<'a>>,
    tags: BTreeSet<String>,
    /// Digests in references, and the image IDs of the cluster images that they are pinned to.
    digests: BTreeSet<&'a str>,
    id_prefixes: Vec<&'a str>,
}

impl<'a> Named<'a> {
    /// O(tasks).
    pub fn in_view(view: &'a View) -> Self {
        let of_stacks = view.stacks().flat_map(|stack| &stack.revisions).flat_map(|revision| &revision.services);
        let specs = view.services().flat_map(|service| kept_specs(service)).chain(of_stacks).map(|spec| &spec.task);
        let mut all: BTreeSet<&str> = specs.map(|spec| spec.container.image.as_str()).collect();
        for task in view.tasks() {
            all.insert(&task.spec.container.image);
            all.extend(task.pull.as_ref().map(|pull| pull.image.as_str()));
        }
        let mut named = Self::default();
        for reference in all {
            let parts = Parts::of(reference);
            named.references.insert(parts);
            named.id_prefixes.extend(id_prefix(reference));
            named.tags.extend(parts.digest.is_none().then(|| parts.name()));
            named.digests.extend(parts.digest);
            let contents = pinned(view, reference).into_iter().flat_map(|version| &version.platforms);
            named.digests.extend(contents.map(|image| image.id.as_str()));
        }
        named
    }

    /// Whether something is pinned to this version, or names one of its images by ID.
    pub fn has_version(&self, image: &Image, version: &ImageVersion) -> bool {
        let tagged = Parts { digest: Some(&version.digest), ..Parts::of(&image.name) };
        [tagged, Parts { tag: None, ..tagged }].iter().any(|parts| self.references.contains(parts))
            || version.platforms.iter().any(|image| self.has_id(&image.id))
    }

    fn has_id(&self, id: &str) -> bool {
        self.id_prefixes.iter().any(|digits| has_prefix(id, digits))
    }

    /// Whether something names the image `id`, which has these tags and digest references on a node.
    fn has_image(&self, id: &str, names: &[String]) -> bool {
        let is_named = |name: &String| {
            let parts = Parts::of(name);
            parts.digest.map_or_else(|| self.tags.contains(&parts.name()), |digest| self.digests.contains(digest))
        };
        self.digests.contains(id) || self.has_id(id) || names.iter().any(is_named)
    }
}

#[cfg(test)]
mod properties;
#[cfg(test)]
mod tests;
