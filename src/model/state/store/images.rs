//! Finds the cluster image that a reference names, and keeps the versions that are named from being dropped.

use super::{Conflict, View};
use crate::ImageNameId;
use crate::model::{Image, ImageVersion, Service, ServiceSpec};
use crate::spec::Refusal;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Estimated bytes of one record, which is written as a whole.
const RECORD_BYTES_MAX: usize = 1 << 20;
/// Estimated bytes of all records, which are in every snapshot.
const RECORDS_BYTES_MAX: usize = 8 << 20;

/// An image reference in its parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Parts<'a> {
    /// In the short form, without `docker.io/library/`.
    pub repository: &'a str,
    pub tag: Option<&'a str>,
    pub digest: Option<&'a str>,
}

impl<'a> Parts<'a> {
    pub fn of(reference: &'a str) -> Self {
        let (name, digest) = reference.split_once('@').map_or((reference, None), |(name, digest)| (name, Some(digest)));
        let tagged = name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
        let (repository, tag) = tagged.map_or((name, None), |(repository, tag)| (repository, Some(tag)));
        let short = ["docker.io/", "index.docker.io/"].iter().find_map(|hub| repository.strip_prefix(hub));
        let short = short.unwrap_or(repository);
        let repository = short.strip_prefix("library/").filter(|rest| !rest.contains('/')).unwrap_or(short);
        Self { repository, tag, digest }
    }

    pub fn name(&self) -> String {
        format!("{}:{}", self.repository, self.tag.unwrap_or("latest"))
    }
}

/// The hex digits of a reference that may be an image ID or the start of one.
pub fn id_prefix(reference: &str) -> Option<&str> {
    let digits = reference.strip_prefix("sha256:").unwrap_or(reference);
    (!digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(digits)
}

pub fn has_prefix(id: &str, digits: &str) -> bool {
    id.strip_prefix("sha256:").is_some_and(|hex| hex.starts_with(digits))
}

/// The cluster image and version that `reference` names, by its digest or else by its tag.
pub fn resolve<'a>(view: &'a View, reference: &str) -> Option<(&'a Arc<Image>, &'a ImageVersion)> {
    let parts = Parts::of(reference);
    let found = |image: &'a Arc<Image>| Some((image, image.version(parts.digest.unwrap_or(&image.current))?));
    match (parts.tag, parts.digest) {
        (None, Some(_)) => view
            .images()
            .filter(|image| !image.is_kept() && Parts::of(&image.name).repository == parts.repository)
            .find_map(found),
        _ => found(view.image(ImageNameId::of(&parts.name()))?),
    }
}

/// The version that a task with this image is pinned to. No registry has it.
pub fn pinned<'a>(view: &'a View, reference: &str) -> Option<&'a ImageVersion> {
    reference.contains('@').then(|| resolve(view, reference)).flatten().map(|(_, version)| version)
}

/// The present spec of a service and those that it can be rolled back to.
pub fn kept_specs(service: &Service) -> impl Iterator<Item = &Arc<ServiceSpec>> {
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
        Self::in_view_and(view, [])
    }

    /// The same with these further references.
    pub fn in_view_and(view: &'a View, others: impl IntoIterator<Item = &'a str>) -> Self {
        let of_stacks = view.stacks().flat_map(|stack| &stack.revisions).flat_map(|revision| &revision.services);
        let specs = view.services().flat_map(|service| kept_specs(service)).chain(of_stacks).map(|spec| &spec.task);
        let mut all: BTreeSet<&str> = specs.flat_map(|spec| spec.container.images()).map(String::as_str).collect();
        for task in view.tasks() {
            all.extend(task.spec.container.images().map(String::as_str));
            all.extend(task.pull.as_ref().map(|pull| pull.image.as_str()));
        }
        all.extend(others);
        Self::only(view, all)
    }

    /// These references alone.
    pub fn only(view: &'a View, references: impl IntoIterator<Item = &'a str>) -> Self {
        let mut named = Self::default();
        for reference in references {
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
        if image.is_kept() {
            return Parts::of(&image.name).digest.is_some_and(|digest| self.digests.contains(digest));
        }
        let tagged = Parts { digest: Some(&version.digest), ..Parts::of(&image.name) };
        [tagged, Parts { tag: None, ..tagged }].iter().any(|parts| self.references.contains(parts))
            || version.platforms.iter().any(|image| self.has_id(&image.id))
    }

    fn has_id(&self, id: &str) -> bool {
        self.id_prefixes.iter().any(|digits| has_prefix(id, digits))
    }

    /// Whether something names the image `id`, which has these tags and digest references on a node.
    pub fn has_image(&self, id: &str, names: &[String]) -> bool {
        let is_named = |name: &String| {
            let parts = Parts::of(name);
            parts.digest.map_or_else(|| self.tags.contains(&parts.name()), |digest| self.digests.contains(digest))
        };
        self.digests.contains(id) || self.has_id(id) || names.iter().any(is_named)
    }
}

fn record_bytes(image: &Image) -> usize {
    image.name.len() + image.contents().map(|content| 300 + 75 * content.layers.len()).sum::<usize>()
}

/// What the store checks when it applies the write, since a service may have been pinned after the writer looked.
pub(super) fn check_write(view: &View, id: ImageNameId, new: Option<&Image>) -> Result<(), Conflict> {
    let old = view.image(id);
    if let Some(old) = old {
        let is_dropped = |version: &&ImageVersion| new.is_none_or(|new| new.version(&version.digest).is_none());
        let mut named = None;
        for version in old.versions.iter().filter(is_dropped) {
            if named.get_or_insert_with(|| Named::in_view(view)).has_version(old, version) {
                let (name, user) = (old.reference(version), "a service or one of its revisions".to_owned());
                return Err(Conflict::InUse { kind: "cluster image", name, user });
            }
        }
    }
    let (before, after) = (old.map_or(0, |old| record_bytes(old)), new.map_or(0, record_bytes));
    // Copies of private images have a limit of their own, so that they never block an upload.
    let is_alike = |image: &&Arc<Image>| new.is_some_and(|new| new.is_kept() == image.is_kept());
    let others = || view.images().filter(is_alike).map(|image| record_bytes(image)).sum::<usize>() - before;
    if after > before && (after > RECORD_BYTES_MAX || others() + after > RECORDS_BYTES_MAX) {
        let message = "there are too many cluster images: remove some, or run \"swarm image prune --cluster\"";
        return Err(Conflict::Refused(Refusal::NotNow(message.to_owned())));
    }
    Ok(())
}
