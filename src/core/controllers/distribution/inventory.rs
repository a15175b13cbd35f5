//! Which node has which image. Equal reports share one record, so memory grows with the number of distinct images.

use super::NodeImage;
use crate::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

type Index = BTreeMap<String, BTreeSet<Arc<NodeImage>>>;

#[derive(Debug, Default, PartialEq)]
pub(super) struct Inventory {
    nodes: BTreeMap<NodeId, Vec<Arc<NodeImage>>>,
    holders: BTreeMap<Arc<NodeImage>, BTreeSet<NodeId>>,
    /// By image ID, name and chain ID.
    index: Index,
}

fn keys(image: &NodeImage) -> impl Iterator<Item = &String> {
    image.names.iter().chain(&image.layers).chain([&image.id])
}

impl Inventory {
    /// Replaces what is known of a node.
    pub(super) fn report(&mut self, node: NodeId, images: Vec<NodeImage>) {
        self.forget(node);
        let mut shared = Vec::new();
        for image in images {
            let known = self.holders.get_key_value(&image).map(|(known, _)| known.clone());
            let image = known.unwrap_or_else(|| {
                let image = Arc::new(image);
                for key in keys(&image) {
                    self.index.entry(key.clone()).or_default().insert(image.clone());
                }
                image
            });
            self.holders.entry(image.clone()).or_default().insert(node);
            shared.push(image);
        }
        self.nodes.insert(node, shared);
    }

    pub(super) fn forget(&mut self, node: NodeId) {
        for image in self.nodes.remove(&node).unwrap_or_default() {
            let Some(holders) = self.holders.get_mut(&image) else { continue };
            holders.remove(&node);
            if !holders.is_empty() {
                continue;
            }
            self.holders.remove(&image);
            for key in keys(&image) {
                if self.index.get_mut(key).is_some_and(|images| images.remove(&image) && images.is_empty()) {
                    self.index.remove(key);
                }
            }
        }
    }

    pub(super) fn has_reported(&self, node: NodeId) -> bool {
        self.nodes.contains_key(&node)
    }

    /// Every copy of an image that has `key` as its ID, a name or a chain ID.
    pub(super) fn copies<'a>(&'a self, key: &str) -> impl Iterator<Item = (NodeId, &'a NodeImage)> + use<'a> {
        let images = self.index.get(key).into_iter().flatten();
        images.flat_map(|image| self.holders.get(image).into_iter().flatten().map(move |node| (*node, &**image)))
    }
}
