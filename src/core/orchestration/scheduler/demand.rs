//! What a task asks of a node, parsed once per task.

use super::nodes::NodeInfo;
use super::table::holder;
use crate::NodeId;
use crate::constraint::Constraint;
use crate::model::{Node, Placement, Platform, PortConfig, Resources, Task, TaskOrigin, TaskState};
use crate::store::View;
use std::collections::BTreeMap;

/// A label a service is to be spread over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SpreadKey {
    NodeLabel(String),
    EngineLabel(String),
}

impl SpreadKey {
    /// From the API's descriptor, `node.labels.<label>` or `engine.labels.<label>`. `node.id` groups no nodes: it is none.
    fn parse(text: &str) -> Option<Self> {
        let label = |prefix: &str| text.strip_prefix(prefix).map(str::to_owned);
        label("node.labels.").map(Self::NodeLabel).or_else(|| label("engine.labels.").map(Self::EngineLabel))
    }

    /// The node's value; nodes without the label count as having the empty one.
    pub(super) fn value<'a>(&self, node: &'a Node) -> &'a str {
        let value = match self {
            Self::NodeLabel(label) => node.spec.labels.get(label),
            Self::EngineLabel(label) => node.description.as_ref().and_then(|d| d.engine_labels.get(label)),
        };
        value.map_or("", String::as_str)
    }
}

/// What a task asks of a node.
pub struct Demand<'a> {
    pub(super) task: &'a Task,
    pub(super) constraints: Vec<Constraint>,
    pub(super) spread: Vec<SpreadKey>,
    /// Nodes that are fuller come first.
    pub(super) packs: bool,
    /// Per node, the tasks of the service that will stop once their replacements are up.
    replaced: BTreeMap<NodeId, u32>,
}

impl<'a> Demand<'a> {
    /// Fails with the words for the task when a constraint is none. A task that reserves neither CPU nor memory could
    /// be packed without end: it is spread, whatever the cluster does with others.
    pub fn of(task: &'a Task, binpack: bool) -> Result<Self, String> {
        let placement = &task.spec.placement;
        let constraints = Constraint::parse_all(&placement.constraints).map_err(|error| error.to_string())?;
        let spread = placement.spread.iter().filter_map(|text| SpreadKey::parse(text)).collect();
        let reserved = task.reservations();
        let packs = binpack && (reserved.nano_cpus > 0 || reserved.memory_bytes > 0);
        Ok(Self { task, constraints, spread, packs, replaced: BTreeMap::new() })
    }

    /// Ranks nodes without the tasks that are being replaced start-first. Counting them would send each replacement away
    /// from the node that it is about to leave empty.
    pub(super) fn discounting_replaced(mut self, view: &View) -> Self {
        if !is_replacement(self.task) || self.task.node.is_some() {
            return self;
        }
        let wanted = || view.tasks_of_service(self.task.service).filter(|task| task.is_wanted() && task.slot > 0);
        let mut newest: BTreeMap<u64, u64> = BTreeMap::new();
        for task in wanted().filter(|task| is_replacement(task)) {
            let index = newest.entry(task.slot).or_default();
            *index = task.meta.created.index.max(*index);
        }
        let old = wanted().filter(|task| newest.get(&task.slot).is_some_and(|index| task.meta.created.index < *index));
        for node in old.filter_map(|task| holder(task)) {
            *self.replaced.entry(node).or_default() += 1;
        }
        self
    }

    /// Whether the ranking depends on more than the node table.
    pub(super) fn discounts_replaced(&self) -> bool {
        !self.replaced.is_empty()
    }

    /// The tasks of the service that stay on the node.
    pub(super) fn replicas_on(&self, info: &NodeInfo) -> u32 {
        info.of_service(self.task.service).saturating_sub(self.replaced.get(&info.id()).copied().unwrap_or(0))
    }

    pub(super) fn reservations(&self) -> &'a Resources {
        self.task.reservations()
    }

    pub(super) fn host_ports(&self) -> &'a [PortConfig] {
        &self.task.host_ports
    }

    pub(super) fn platforms(&self) -> &'a [Platform] {
        &self.task.spec.placement.platforms
    }
}

/// Whether the task may have been started beside the one whose slot it takes.
pub(super) fn is_replacement(task: &Task) -> bool {
    matches!(task.origin, TaskOrigin::Update | TaskOrigin::Move) && task.desired == TaskState::Running
}

/// The node's values of the labels that a service placed so is spread over.
pub fn spread_path(placement: &Placement, node: &Node) -> Vec<String> {
    let keys = placement.spread.iter().filter_map(|text| SpreadKey::parse(text));
    keys.map(|key| key.value(node).to_owned()).collect()
}
