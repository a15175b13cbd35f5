//! Keeps the spread tree of the last run of tasks, so that the next step of the leader can continue with it.
//!
//! A step places a few thousand tasks, and building a tree is O(nodes) once every node has a task of the service. The kept
//! tree is used only if a new one would give the same nodes, so it saves work and never changes a placement.

use super::demand::Demand;
use super::place::is_alike;
use super::spread::Tree;
use super::table::NodeTable;
use crate::NodeId;
use crate::model::Task;
use std::collections::BTreeSet;
use std::sync::Arc;

#[derive(Clone, Debug, Default)]
pub(super) struct Resume {
    kept: Option<Kept>,
    #[cfg(test)]
    pub trees_built: usize,
}

#[derive(Clone, Debug)]
struct Kept {
    /// One of the tasks that the tree was built for.
    task: Arc<Task>,
    packs: bool,
    /// [`NodeTable::revision`] after the last placement.
    revision: u64,
    tree: Tree,
}

impl Resume {
    /// The tree of all nodes but the avoided: the kept one if it is still valid, else a new one.
    pub fn tree(&mut self, nodes: &mut NodeTable, demand: &Demand, avoided: &BTreeSet<NodeId>) -> Tree {
        let is_valid = |kept: &mut Kept| {
            (kept.revision, kept.packs) == (nodes.revision(), demand.packs)
                && !demand.discounts_replaced()
                && is_alike(&kept.task, demand.task)
                && kept.tree.avoided() == avoided
        };
        if let Some(kept) = self.kept.take_if(is_valid) {
            return kept.tree;
        }
        #[cfg(test)]
        (self.trees_built += 1);
        Tree::new(nodes, demand, avoided)
    }

    /// Keeps a tree from [`Self::tree`] that knows every change to `nodes`.
    pub fn keep(&mut self, nodes: &NodeTable, task: &Arc<Task>, demand: &Demand, tree: Tree) {
        if !demand.discounts_replaced() {
            self.kept = Some(Kept { task: Arc::clone(task), packs: demand.packs, revision: nodes.revision(), tree });
        }
    }
}
