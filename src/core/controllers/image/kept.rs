//! The cluster's copies of private images, with which a service starts after its registry login has expired.
//!
//! A copy is an [`Image`] record, so it is replicated, backed up and collected like an upload. Unlike an upload it changes
//! the meaning of no name: its holders are just further sources, whose content is verified against the registry's digest.

use super::{Parts, copies, pinned, write};
use crate::distribution::Need;
use crate::model::*;
use crate::store::{Change, Object, Txn, View};
use crate::volume_move::NeededImage;
use crate::{ImageNameId, NodeId, ServiceId, WallTime, constraint};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The nodes that take turns to fetch one image.
const FETCHERS_MAX: usize = 2;

/// A private image of which a stack has no copy for one architecture.
#[derive(Clone, Debug)]
pub struct Missing {
    pub service: ServiceId,
    pub image: NeededImage,
    pub architecture: String,
    /// The nodes that may fetch it, best first. Not empty.
    pub nodes: Vec<NodeId>,
}

impl Missing {
    pub fn key(&self) -> [String; 3] {
        [&self.image.name, &self.image.stack, &self.architecture].map(String::clone)
    }
}

fn name_of(reference: &str) -> Option<String> {
    let parts = Parts::of(reference);
    Some(format!("{}@{}", parts.repository, parts.digest?))
}

/// The record of the copy of a pinned image.
pub fn find<'a>(view: &'a View, reference: &str) -> Option<&'a Arc<Image>> {
    view.image(ImageNameId::of(&name_of(reference)?))
}

/// The copy that `stack` has proved its right to.
pub fn copy_for<'a>(view: &'a View, reference: &str, stack: &str, architecture: &str) -> Option<&'a PlatformImage> {
    let record = find(view, reference)?;
    let kept = record.kept_for.iter().find(|it| it.stack == stack && it.architecture == architecture)?;
    record.contents().find(|image| image.id == kept.id)
}

pub fn architecture(node: &Node) -> Option<String> {
    node.description.as_ref().map(|it| constraint::architecture(&it.platform.architecture))
}

/// The service's image, if it is pinned and is pulled with a login.
pub fn private_image(view: &View, service: &Service) -> Option<NeededImage> {
    let ContainerSpec { image, pull_auth, pull_policy, .. } = &service.spec.task.container;
    let is_lasting = !service.removing && service.spec.task.one_off.is_none();
    let is_pulled = pull_auth.is_some() && *pull_policy != PullPolicy::Never && image.contains('@');
    (is_lasting && is_pulled && pinned(view, image).is_none()).then(|| NeededImage {
        name: image.clone(),
        pull: true,
        auth: pull_auth.clone(),
        stack: stack_of(&service.spec.labels).unwrap_or_default().to_owned(),
        restricted: service.token_images.contains(image),
    })
}

/// The service's images that are pulled with its login, and that cannot be kept: one without a digest, and those of init
/// containers.
pub fn unkeepable<'a>(view: &'a View, service: &'a Service) -> impl Iterator<Item = &'a String> {
    let container = &service.spec.task.container;
    let registry = |image: &'a str| image.split_once('/').map(|(first, _)| first);
    let init = container.init_images().filter(move |it| {
        **it != container.image && registry(it).is_some() && registry(it) == registry(&container.image)
    });
    let has_login = container.pull_auth.is_some() && container.pull_policy != PullPolicy::Never;
    init.chain(Some(&container.image).filter(|it| !it.contains('@')))
        .filter(move |it| has_login && pinned(view, it).is_none())
}

/// One for each service. O(services + nodes) while nothing is missing.
pub fn missing(view: &View, now: WallTime) -> Vec<Missing> {
    let private: Vec<_> =
        view.services().filter_map(|service| Some((service, private_image(view, service)?))).collect();
    if private.is_empty() {
        return Vec::new();
    }
    let (by_architecture, mut all) = (ready_nodes(view), Vec::new());
    for (service, image) in private {
        for (architecture, nodes) in &by_architecture {
            let copy = copy_for(view, &image.name, &image.stack, architecture);
            if copy.is_none_or(|copy| copies::holders(view, copy, now).next().is_none()) {
                let (nodes, architecture) = (fetchers(view, service, nodes), architecture.clone());
                all.extend((!nodes.is_empty()).then(|| Missing {
                    service: service.id,
                    image: image.clone(),
                    architecture,
                    nodes,
                }));
            }
        }
    }
    all
}

fn ready_nodes(view: &View) -> BTreeMap<String, Vec<&Node>> {
    let mut all: BTreeMap<String, Vec<&Node>> = BTreeMap::new();
    for node in view.nodes().filter(|node| node.status.state == NodeState::Ready) {
        architecture(node).into_iter().for_each(|name| all.entry(name).or_default().push(node));
    }
    all
}

/// A node with a task has the image or is pulling it. The password goes to no node that could not get such a task.
fn fetchers(view: &View, service: &Service, nodes: &[&Node]) -> Vec<NodeId> {
    let with_tasks: BTreeSet<NodeId> =
        view.tasks_of_service(service.id).filter(|it| it.is_wanted()).filter_map(|it| it.node).collect();
    let mut nodes: Vec<_> =
        nodes.iter().filter(|node| crate::constraint::fits(&service.spec.task.placement, node)).collect();
    nodes.sort_by_key(|node| {
        (!with_tasks.contains(&node.id), node.spec.availability != Availability::Active, node.raft.is_none())
    });
    nodes.into_iter().map(|node| node.id).take(FETCHERS_MAX).collect()
}

/// The service for which `node` may be asked to fetch this, although it has no task.
pub(crate) fn fetched_for(view: &View, node: NodeId, need: &Need) -> Option<ServiceId> {
    let nodes = ready_nodes(view).remove(&architecture(view.node(node)?)?)?;
    let is_needed = |it: NeededImage| *need == Need { image: it.name, stack: it.stack, restricted: it.restricted };
    let mut users = view.services().filter(|service| private_image(view, service).is_some_and(is_needed));
    users.find(|service| fetchers(view, service, &nodes).contains(&node)).map(|service| service.id)
}

/// Records that `node` has fetched `image` and holds it.
pub fn record(view: &View, missing: &Missing, node: NodeId, image: PlatformImage, now: WallTime) -> Txn {
    let Some(name) = name_of(&missing.image.name) else { return Txn::default() };
    let (id, (meta, stacks, current, versions, kept_for, last_builds)) = (ImageNameId::of(&name), Default::default());
    let old = view.image(id);
    let mut new =
        old.map_or(Image { id, meta, name, stacks, current, versions, kept_for, last_builds }, |old| (**old).clone());
    let (stack, architecture, digest) = (missing.image.stack.clone(), missing.architecture.clone(), image.id.clone());
    new.kept_for.retain(|it| (&it.stack, &it.architecture) != (&stack, &architecture));
    new.kept_for.push(KeptFor { stack, architecture, id: digest.clone() });
    let mut holders = new.contents().find(|it| it.id == digest).map(|it| it.holders.clone()).unwrap_or_default();
    holders.extend((!holders.contains(&node)).then_some(node));
    new.versions.retain(|version| version.digest != digest);
    let platforms = vec![PlatformImage { holders, ..image }];
    new.versions.insert(0, ImageVersion { digest, uploaded: now, published: true, restricted: false, platforms });
    match old {
        Some(old) => write::replace(old, new, now),
        None => Txn { wall: now, changes: vec![Change::Create(Object::Image(Arc::new(new)))], ..Txn::default() },
    }
}
