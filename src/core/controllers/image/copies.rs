//! Decides which nodes hold the copies of a cluster image.

use crate::model::{Availability, Image, ImageVersion, Node, NodeState, PlatformImage};
use crate::store::View;
use crate::{NodeId, VolumeId, WallTime, maintenance};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Copies of every cluster image, and of any image that no registry has.
pub const COPIES: usize = 2;
/// A holder that has been down for this long is replaced. A reboot should take less.
pub const REPLACE_AFTER: Duration = Duration::from_secs(60);

/// Whether the node has a session with the leader.
pub fn is_ready(view: &View, node: NodeId) -> bool {
    view.node(node).is_some_and(|node| node.status.state == NodeState::Ready)
}

/// Whether the node was drained by a user, who may be about to remove it. Maintenance gives its nodes back.
pub fn is_retiring(view: &View, node: NodeId) -> bool {
    view.node(node).is_some_and(|it| it.spec.availability == Availability::Drain)
        && !maintenance::has_drained(view, node)
}

/// The holders, without those that were removed, have left or have been down for long.
pub(super) fn holders<'a>(
    view: &'a View,
    image: &'a PlatformImage,
    now: WallTime,
) -> impl Iterator<Item = NodeId> + 'a {
    let is_lost = move |node: &Node| {
        node.has_left() || node.status.state == NodeState::Down && now.since(node.status.since) >= REPLACE_AFTER
    };
    image.holders.iter().copied().filter(move |id| view.node(*id).is_some_and(|node| !is_lost(node)))
}

/// Whether the image has too few holders that are neither lost nor retiring.
pub fn is_short(view: &View, image: &PlatformImage, now: WallTime) -> bool {
    holders(view, image, now).filter(|node| !is_retiring(view, *node)).count() < COPIES
}

/// Whether a copy on `target` would improve on those that `holders` have.
pub fn is_useful(view: &View, holders: &[NodeId], target: NodeId) -> bool {
    let staying = holders.iter().filter(|node| !is_retiring(view, **node)).count();
    holders.len() < COPIES || staying < COPIES && !is_retiring(view, target)
}

/// Whether the image should get another copy, and a node is ready for it.
pub fn is_repairable(view: &View, image: &PlatformImage, now: WallTime) -> bool {
    let holders: Vec<NodeId> = holders(view, image, now).collect();
    let mut targets = view.nodes().map(|node| node.id).filter(|id| is_ready(view, *id) && !image.holders.contains(id));
    is_short(view, image, now) && targets.any(|target| is_useful(view, &holders, target))
}

/// The names of the images that a service needs and that no ready node but `node` holds.
pub fn last_held_by(view: &View, node: NodeId) -> BTreeSet<String> {
    let is_last = |image: &PlatformImage| {
        image.holders.contains(&node) && image.holders.iter().all(|other| *other == node || !is_ready(view, *other))
    };
    let needed = super::users(view).filter_map(|(reference, _)| super::resolve(view, &reference));
    let uploads =
        needed.filter(|(_, version)| version.platforms.iter().any(is_last)).map(|(record, _)| record.name.clone());
    let private = view.services().filter_map(|it| super::kept::find(view, &super::kept::private_image(view, it)?.name));
    uploads.chain(private.filter(|record| record.contents().any(is_last)).map(|record| record.name.clone())).collect()
}

/// The images, by name, of which no node has the current version or one that a service needs.
pub fn problems(view: &View) -> impl Iterator<Item = (String, String)> {
    let needed: BTreeSet<String> = super::users(view).map(|(reference, _)| reference).collect();
    view.images().filter_map(move |record| {
        let matters = |it: &&ImageVersion| it.digest == record.current || needed.contains(&record.reference(it));
        let is_lost =
            |image: &PlatformImage| image.holders.iter().all(|id| view.node(*id).is_none_or(|it| it.has_left()));
        let message = "no node has a copy; upload it again, or remove it with \"swarm image rm --cluster\"";
        let is_lost = record.versions.iter().filter(matters).flat_map(|version| &version.platforms).any(is_lost);
        is_lost.then(|| (record.name.clone(), message.to_owned()))
    })
}

/// The holders that need not be any longer. One that is down stays: it may come back with the last copy. A holder is
/// released only for others that have just `confirmed` theirs.
pub fn surplus(view: &View, image: &PlatformImage, confirmed: &dyn Fn(NodeId) -> bool) -> Vec<NodeId> {
    let removed = image.holders.iter().filter(|node| view.node(**node).is_none());
    let mut present: Vec<_> = image.holders.iter().filter(|id| view.node(**id).is_some() && confirmed(**id)).collect();
    present.sort_by_key(|node| is_retiring(view, **node));
    removed.chain(present.into_iter().skip(COPIES)).copied().collect()
}

/// The image IDs that each node holds.
pub fn held(view: &View) -> BTreeMap<NodeId, BTreeSet<String>> {
    let mut held: BTreeMap<NodeId, BTreeSet<String>> = BTreeMap::new();
    for image in view.images().flat_map(|image| image.contents()) {
        for node in &image.holders {
            held.entry(*node).or_default().insert(image.id.clone());
        }
    }
    held
}

/// The ready nodes that could become holders, best first: one with tasks of the image has it already, and one that holds
/// another version has most of its layers. Any node will do, whatever its platform.
pub fn candidates(view: &View, record: &Image, image: &PlatformImage) -> Vec<NodeId> {
    let references: Vec<String> = record
        .versions
        .iter()
        .filter(|version| version.platforms.iter().any(|other| other.id == image.id))
        .map(|version| record.reference(version))
        .collect();
    let services = view.services().filter(|service| references.contains(&service.spec.task.container.image));
    let tasks = services.flat_map(|service| view.tasks_of_service(service.id));
    let running: BTreeSet<NodeId> = tasks.filter_map(|task| task.node).collect();
    let related = record.contents().filter(|other| other.platform == image.platform);
    let related: BTreeSet<NodeId> = related.flat_map(|other| &other.holders).copied().collect();
    // Spreads the names over the nodes.
    let offset = VolumeId::of(&record.name).0;
    let rank = |node: &Node| {
        let is_native = node.description.as_ref().is_some_and(|description| image.runs_on(&description.platform));
        let is_drained = node.spec.availability == Availability::Drain;
        let has_it = is_native && running.contains(&node.id);
        (is_retiring(view, node.id), !has_it, is_drained, !related.contains(&node.id), !is_native, node.id.0 ^ offset)
    };
    let mut nodes: Vec<_> =
        view.nodes().filter(|node| is_ready(view, node.id) && !image.holders.contains(&node.id)).collect();
    nodes.sort_by_cached_key(|node| rank(node));
    nodes.into_iter().map(|node| node.id).collect()
}
