//! What one node needs to know to do its part, as differences.

use super::Assignments;
use crate::fabric::{self, FabricDelta, FabricState};
use crate::model::{Task, TaskState};
use crate::store::{Delta, View};
use crate::{ConfigId, NodeId, SecretId, TaskId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Follows the assignments of a single node. The leader keeps only [`SentTasks`] for each, and computes the network
/// changes of all nodes together.
#[derive(Debug)]
pub struct NodeWork {
    sent: SentTasks,
    fabric: FabricState,
}

/// The tasks, secrets and configs that a session has been sent.
#[derive(Debug)]
pub(super) struct SentTasks {
    node: NodeId,
    /// By desired state, pull request and pause: the only parts of a task that change for its agent.
    tasks: BTreeMap<TaskId, (TaskState, Option<u64>, bool)>,
    /// By version of the content, which never changes.
    secrets: BTreeSet<(SecretId, u64)>,
    configs: BTreeSet<(ConfigId, u64)>,
}

/// What a new view may change for nodes.
#[derive(Debug, Default)]
pub(super) struct Touched {
    /// Those that differ, or whose tasks do; of the old view and of the new.
    pub nodes: BTreeSet<NodeId>,
    /// Secrets or configs differ: that may be so for any node.
    pub contents: bool,
    pub delta: Delta,
}

impl Touched {
    pub fn between(old: &View, new: &View) -> Self {
        let delta = Delta::between(old, new);
        let nodes = delta.nodes.iter().flat_map(|node| node.both().map(|node| node.id));
        let of_containers = delta.attachments.iter().flat_map(|one| one.both().map(|one| one.node));
        let of_tasks = delta.tasks.iter().flat_map(|task| task.both().filter_map(|task| task.node));
        let of_disks = delta.disks.iter().flat_map(|disk| disk.both().map(|disk| disk.node));
        let nodes = nodes.chain(of_tasks).chain(of_containers).chain(of_disks).collect();
        Self { nodes, contents: !delta.secrets.is_empty() || !delta.configs.is_empty(), delta }
    }
}

impl NodeWork {
    /// Nothing sent yet.
    pub fn new(node: NodeId) -> Self {
        Self { sent: SentTasks::new(node), fabric: FabricState::default() }
    }

    /// Everything, for the begin of a session.
    pub fn whole(&mut self, view: &View) -> Assignments {
        *self = Self::new(self.sent.node);
        self.fabric = fabric::derive(view, self.sent.node);
        self.sent.whole(view, FabricDelta::complete(&self.fabric))
    }

    /// What is new in `view`, which differs by `delta` from that of the last call; `None` when nothing is.
    pub fn changes(&mut self, view: &View, delta: &Delta) -> Option<Assignments> {
        let mut out = self.changes_around(view, delta).unwrap_or_default();
        self.sent.update(view, &mut out);
        Assignments { index: view.index(), ..out }.if_any()
    }

    /// The same, when neither the tasks of the node nor what they refer to differ.
    pub fn changes_around(&mut self, view: &View, delta: &Delta) -> Option<Assignments> {
        let fabric = fabric::follow(&mut self.fabric, delta, view, self.sent.node);
        Assignments { index: view.index(), fabric, ..Assignments::default() }.if_any()
    }
}

impl SentTasks {
    pub fn new(node: NodeId) -> Self {
        Self { node, tasks: BTreeMap::new(), secrets: BTreeSet::new(), configs: BTreeSet::new() }
    }

    /// The first message of a session.
    pub fn whole(&mut self, view: &View, fabric: FabricDelta) -> Assignments {
        let mut all = Assignments { complete: true, index: view.index(), fabric: Some(fabric), ..Default::default() };
        self.update(view, &mut all);
        all
    }

    /// Adds what differs in `view` to `out`.
    pub fn update(&mut self, view: &View, out: &mut Assignments) {
        let wanted: BTreeMap<TaskId, Arc<Task>> = view
            .tasks_of_node(self.node)
            .filter(|task| task.status.state >= TaskState::Assigned && task.status.state != TaskState::Orphaned)
            .map(|task| (task.id, task.clone()))
            .collect();
        for (id, task) in &wanted {
            // Ended tasks are named too: the agent keeps their logs for as long as they are.
            // A revivable task runs on until the planner has decided about it.
            let desired = if task.revivable { TaskState::Running } else { task.desired };
            let sent = (desired, task.pull.as_ref().map(|pull| pull.request), task.paused);
            if self.tasks.insert(*id, sent) != Some(sent) {
                out.tasks.push(if task.revivable {
                    Arc::new(Task { desired, ..(**task).clone() })
                } else {
                    task.clone()
                });
            }
        }
        out.removed_tasks = self.tasks.keys().filter(|id| !wanted.contains_key(id)).copied().collect();
        self.tasks.retain(|id, _| wanted.contains_key(id));
        self.contents(view, &wanted, out);
    }

    /// Contents of secrets and configs go only to nodes that run a task which needs them: those it needs, and no
    /// other versions.
    fn contents(&mut self, view: &View, wanted: &BTreeMap<TaskId, Arc<Task>>, out: &mut Assignments) {
        let live = || wanted.values().filter(|task| !task.status.state.is_terminal());
        let mut secrets = BTreeSet::new();
        for reference in live().flat_map(|task| &task.spec.container.secrets) {
            let key = (reference.id, reference.version);
            let Some(secret) = view.secret(reference.id).filter(|secret| secret.has(reference.version)) else {
                continue;
            };
            if secrets.insert(key) && !self.secrets.contains(&key) {
                out.secrets.extend(secret.at(reference.version));
            }
        }
        let mut configs = BTreeSet::new();
        for reference in live().flat_map(|task| &task.spec.container.configs) {
            let key = (reference.id, reference.version);
            let Some(config) = view.config(reference.id).filter(|config| config.has(reference.version)) else {
                continue;
            };
            if configs.insert(key) && !self.configs.contains(&key) {
                out.configs.extend(config.at(reference.version));
            }
        }
        out.removed_secrets = self.secrets.difference(&secrets).copied().collect();
        out.removed_configs = self.configs.difference(&configs).copied().collect();
        self.secrets = secrets;
        self.configs = configs;
    }
}
