//! Garbage collection: which images a node may remove.
//!
//! Several collections may run at once and on old reports, so the last copies are not protected by counting. Each rule
//! names the copies that stay, and no rule ever removes those:
//!
//! - A cluster image stays on its holders. Another node removes its copy only if two holders have confirmed theirs.
//! - An image that no registry has stays on the two nodes with the lowest IDs. A node removes its copy only if two nodes
//!   with lower IDs have confirmed theirs, which those two can never find.

use super::copies::COPIES;
use super::{Named, Stored};
use crate::NodeId;
use crate::store::View;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The images of restic and lego. Any node may have to run them, and one that cannot pull has only the copy that was
/// loaded on it.
pub fn helpers(view: &View) -> impl Iterator<Item = &str> {
    let lego = view.cluster().map(|cluster| cluster.spec.acme.dns.image());
    view.backup_targets().map(|target| target.access.image()).chain(lego)
}

/// The rules, for one state of the store and the reports of the nodes that responded.
#[derive(Debug)]
pub struct Collector<'a> {
    named: Named<'a>,
    /// By the IDs of cluster images.
    holders: BTreeMap<&'a str, BTreeSet<NodeId>>,
    copies: BTreeMap<&'a str, BTreeMap<NodeId, &'a Stored>>,
    reports: &'a BTreeMap<NodeId, Vec<Stored>>,
}

impl<'a> Collector<'a> {
    /// `view` must have been read from a leader, and after the reports were made.
    pub fn new(view: &'a View, reports: &'a BTreeMap<NodeId, Vec<Stored>>) -> Self {
        let mut holders: BTreeMap<&str, BTreeSet<NodeId>> = BTreeMap::new();
        for image in view.images().flat_map(|image| image.contents()) {
            holders.entry(&image.id).or_default().extend(&image.holders);
        }
        let mut copies: BTreeMap<&str, BTreeMap<NodeId, &Stored>> = BTreeMap::new();
        for (node, images) in reports.iter().filter(|(node, _)| view.node(**node).is_some()) {
            for image in images {
                copies.entry(&image.id).or_default().insert(*node, image);
            }
        }
        Self { named: Named::in_view_and(view, helpers(view)), holders, copies, reports }
    }

    /// What `node` may remove of the images that were idle for `min_age`, least recently used first.
    pub fn removable(&self, node: NodeId, min_age: Duration) -> Vec<&'a Stored> {
        let is_unused = |image: &Stored| {
            !image.held
                && !image.has_containers
                && image.idle >= min_age
                && !self.named.has_image(&image.id, &image.names)
        };
        let images = self.reports.get(&node).into_iter().flatten();
        let mut images: Vec<_> = images.filter(|image| is_unused(image) && self.is_spare(node, image)).collect();
        images.sort_by_key(|image| image.last_used);
        images
    }

    fn is_spare(&self, node: NodeId, image: &Stored) -> bool {
        let copies = self.copies.get(image.id.as_str()).into_iter().flatten();
        if let Some(holders) = self.holders.get(image.id.as_str()) {
            let confirmed = copies.clone().filter(|(other, copy)| copy.held && holders.contains(other));
            if holders.contains(&node) || confirmed.take(COPIES).count() < COPIES {
                return false;
            }
        }
        // A replaceable copy may go at any time, and one under other names would not keep this one's.
        let stays = |copy: &Stored| !copy.is_replaceable() && image.tags().all(|tag| copy.names.contains(tag));
        let lower = copies.take_while(|(other, _)| **other < node).filter(|(_, copy)| stays(copy));
        image.is_replaceable() || lower.take(COPIES).count() == COPIES
    }
}
