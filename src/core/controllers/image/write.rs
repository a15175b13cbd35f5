//! Transactions on cluster images. An upload first adds a version, and moves the name only when it has its copies.

use super::{Named, Parts, users};
use crate::model::{Image, ImageVersion, Meta, PlatformImage, stack_of};
use crate::spec::{self, Refusal};
use crate::store::{Change, Object, ObjectRef, Precondition, Txn, View};
use crate::{ImageNameId, NodeId, WallTime, feature};
use std::sync::Arc;
use std::time::Duration;

/// Earlier versions of a name that are kept although nothing uses them.
const UNUSED_VERSIONS_MAX: usize = 10;
/// Entries of [`Image::last_builds`] beyond which those of stacks that do not exist are dropped.
const LAST_BUILDS_MAX: usize = 100;
/// Time for which an upload waits to be published or deployed.
const STAGED_TIME_MAX: Duration = Duration::from_secs(3600);
/// Content that has arrived on a node.
#[derive(Clone, Debug)]
pub struct Upload {
    /// From [`super::parse_name`].
    pub name: String,
    pub stack: Option<String>,
    /// See [`ImageVersion::restricted`].
    pub restricted: bool,
    pub platforms: Vec<PlatformImage>,
}

fn find<'a>(view: &'a View, name: &str) -> Result<&'a Arc<Image>, Refusal> {
    view.image(ImageNameId::of(name)).ok_or_else(|| Refusal::NotFound(format!("No such cluster image: {name}")))
}

/// Writes `new` over `old`; a record without versions is deleted.
pub(super) fn replace(old: &Image, new: Image, now: WallTime) -> Txn {
    let object = ObjectRef::Image(old.id);
    let change = match new {
        new if new == *old => return Txn::default(),
        new if new.versions.is_empty() => Change::Delete(object),
        new => Change::Replace(Object::Image(Arc::new(new))),
    };
    let preconditions = vec![Precondition::Version(object, old.meta.version)];
    Txn { term: None, wall: now, preconditions, changes: vec![change] }
}

/// Adds an upload as a version of its name, which does not move yet.
pub fn stage(view: &View, upload: Upload, now: WallTime) -> Result<Txn, Refusal> {
    let Upload { name, stack, mut restricted, mut platforms } = upload;
    stack.as_deref().map(spec::stack_name).transpose()?;
    platforms.sort_by(|a, b| (&a.platform, &a.variant).cmp(&(&b.platform, &b.variant)));
    if let Some(pair) = platforms.windows(2).find(|pair| pair[0].platform_name() == pair[1].platform_name()) {
        return Err(Refusal::Invalid(format!("{name} has two images for {}", pair[0].platform_name())));
    }
    let digest = ImageVersion::digest_of(platforms.iter().map(|image| image.id.as_str()).collect());
    let old = view.image(ImageNameId::of(&name));
    let same = old.and_then(|old| old.version(&digest));
    if let Some(same) = same {
        restricted &= same.restricted;
        for (image, known) in platforms.iter_mut().zip(&same.platforms) {
            let added = std::mem::replace(&mut image.holders, known.holders.clone());
            image.holders.extend(added.into_iter().filter(|node| !known.holders.contains(node)));
        }
    }
    let published = same.is_some_and(|same| same.published);
    let version = ImageVersion { digest, uploaded: now, published, restricted, platforms };
    let Some(old) = old else {
        let (id, stacks) = (ImageNameId::of(&name), stack.into_iter().collect());
        let image = Image {
            id,
            meta: Meta::default(),
            name,
            stacks,
            current: String::new(),
            versions: vec![version],
            kept_for: Vec::new(),
            last_builds: Default::default(),
        };
        return Ok(Txn { wall: now, changes: vec![Change::Create(Object::Image(Arc::new(image)))], ..Txn::default() });
    };
    let mut new = (**old).clone();
    new.stacks.extend(stack.filter(|stack| !old.stacks.is_empty() && !old.stacks.contains(stack)));
    let (named, mut unused) = (Named::in_view(view), 0);
    new.versions.retain(|earlier| {
        if earlier.digest == version.digest {
            return false;
        }
        let is_used = earlier.digest == old.current || named.has_version(old, earlier);
        unused += usize::from(!is_used);
        is_used || unused <= UNUSED_VERSIONS_MAX
    });
    new.versions.insert(0, version);
    Ok(replace(old, new, now))
}

/// Points the name at one of its versions. `built_for` is the stack whose files have built it.
pub fn publish(view: &View, name: &str, digest: &str, built_for: Option<&str>, now: WallTime) -> Result<Txn, Refusal> {
    let old = find(view, name)?;
    let mut new = Image { current: digest.to_owned(), ..(**old).clone() };
    let version = new.versions.iter_mut().find(|version| version.digest == digest);
    let missing = || Refusal::NotFound(format!("cluster image {name} has no version {digest}: upload it again"));
    version.ok_or_else(missing)?.published = true;
    match built_for.filter(|_| feature::level(view) >= 5) {
        Some(stack) => {
            spec::stack_name(stack)?;
            // Previews come and go. A stack that has built but not deployed yet keeps its entry until there are many.
            let is_crowded = new.last_builds.len() >= LAST_BUILDS_MAX;
            new.last_builds.retain(|other, _| !is_crowded || view.stack_by_name(other).is_some());
            new.last_builds.insert(stack.to_owned(), digest.to_owned());
        }
        None => new.last_builds.clear(),
    }
    Ok(replace(old, new, now))
}

/// The version that the name stands for in a stack that builds it. A preview or a staging stack builds under the same
/// name as production, so another stack's build never counts.
pub fn last_build<'a>(view: &View, image: &'a Image, stack: &str) -> Option<&'a ImageVersion> {
    if image.last_builds.is_empty() || image.current.is_empty() {
        return image.version(&image.current);
    }
    let is_running = |version: &&ImageVersion| {
        let reference = image.reference(version);
        let mut own = view.services().filter(|service| stack_of(&service.spec.labels) == Some(stack));
        own.any(|service| service.spec.task.container.image == reference)
    };
    match image.last_builds.get(stack) {
        Some(digest) => image.version(digest),
        // It was built before builds were recorded.
        None => image.versions.iter().find(is_running),
    }
}

/// Changes the holders of the image `id` in all versions of a name.
pub fn set_holders(view: &View, name: &str, id: &str, change: &dyn Fn(&mut Vec<NodeId>), now: WallTime) -> Txn {
    let Ok(old) = find(view, name) else { return Txn::default() };
    let mut new = (**old).clone();
    let contents = new.versions.iter_mut().flat_map(|version| &mut version.platforms);
    contents.filter(|image| image.id == id).for_each(|image| change(&mut image.holders));
    replace(old, new, now)
}

/// Records that `node` holds the image `id`, unless that is known.
pub fn add_holder(view: &View, name: &str, id: &str, node: NodeId, now: WallTime) -> Txn {
    set_holders(view, name, id, &|holders| holders.extend((!holders.contains(&node)).then_some(node)), now)
}

/// Removes a name, or one version if `reference` has a digest. Content that a kept revision or a task names stays, without
/// the name. So does that of a present service, which takes `force`.
pub fn remove(view: &View, reference: &str, force: bool, now: WallTime) -> Result<Txn, Refusal> {
    let parts = Parts::of(reference);
    let old = match parts.digest {
        None => find(view, &parts.name())?,
        Some(_) => super::resolve(view, reference).map_or_else(|| find(view, reference), |(image, _)| Ok(image))?,
    };
    let is_meant = |version: &ImageVersion| parts.digest.is_none_or(|digest| digest == version.digest);
    let meant: Vec<String> = old.versions.iter().filter(|one| is_meant(one)).map(|one| old.reference(one)).collect();
    if let Some((_, service)) = users(view).find(|(pinned, _)| !force && meant.contains(pinned)) {
        return Err(Refusal::Exists(format!(
            "cluster image {} is in use by service {}: remove the service first, or use --force to remove only the name",
            old.name, service.spec.name
        )));
    }
    let named = Named::in_view(view);
    let mut new = (**old).clone();
    new.versions.retain(|version| !is_meant(version) || named.has_version(old, version));
    if old.version(&old.current).is_some_and(is_meant) {
        new.current.clear();
    }
    if new == **old {
        return Err(Refusal::Exists(format!(
            "cluster image {reference} is kept for a task, a service or a rollback, and cannot be removed before them"
        )));
    }
    Ok(replace(old, new, now))
}

/// Drops the versions that have no name and that nothing uses, one transaction for each record. Recent uploads that wait
/// to be published stay. Without `earlier`, so do the versions that a name stood for before it moved.
pub fn drop_unused(view: &View, earlier: bool, now: WallTime) -> Vec<Txn> {
    let may_go = |image: &Image, version: &ImageVersion| match version.published {
        true => version.digest != image.current && (earlier || image.current.is_empty()),
        false => now.since(version.uploaded) > STAGED_TIME_MAX,
    };
    let mut named = None;
    let mut txns = Vec::new();
    for old in view.images().filter(|image| image.versions.iter().any(|version| may_go(image, version))) {
        let named = named.get_or_insert_with(|| Named::in_view(view));
        let mut new = (**old).clone();
        new.versions.retain(|version| !may_go(old, version) || named.has_version(old, version));
        txns.extend(Some(replace(old, new, now)).filter(|txn| !txn.changes.is_empty()));
    }
    txns
}
