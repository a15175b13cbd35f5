//! Decides which nodes hold the copies of a cluster image.

use crate::model::{Availability, Image, Node, NodeState, PlatformImage};
use crate::store::View;
use crate::{NodeId, VolumeId, WallTime};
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

/// Whether the image has too few holders, not counting those that were removed or have been down for long.
pub fn is_short(view: &View, image: &PlatformImage, now: WallTime) -> bool {
    let is_lost = |node: &Node| node.status.state == NodeState::Down && now.since(node.status.since) >= REPLACE_AFTER;
    image.holders.iter().filter_map(|id| view.node(*id)).filter(|node| !is_lost(node)).count() < COPIES
}

/// The holders that need not be any longer. One that is down stays: it may come back with the last copy. A holder is
/// released only for others that have just `confirmed` theirs.
pub fn surplus(view: &View, image: &PlatformImage, confirmed: &dyn Fn(NodeId) -> bool) -> Vec<NodeId> {
    let removed = image.holders.iter().filter(|node| view.node(**node).is_none());
    let present = image.holders.iter().filter(|node| view.node(**node).is_some() && confirmed(**node));
    removed.chain(present.skip(COPIES)).copied().collect()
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
        (!has_it, is_drained, !related.contains(&node.id), !is_native, node.id.0 ^ offset)
    };
    let mut nodes: Vec<_> =
        view.nodes().filter(|node| is_ready(view, node.id) && !image.holders.contains(&node.id)).collect();
    nodes.sort_by_cached_key(|node| rank(node));
    nodes.into_iter().map(|node| node.id).collect()
}
