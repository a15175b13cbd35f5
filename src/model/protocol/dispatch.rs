//! What the dispatcher sends to a node.

use crate::fabric::FabricDelta;
use crate::model::{Config, Secret, Task};
use crate::{ConfigId, SecretId, TaskId};
use std::sync::Arc;

/// A message of assignments. With `complete`, what is not named is not assigned any more.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Assignments {
    pub complete: bool,
    /// Log index it was derived from.
    pub index: u64,
    pub tasks: Vec<Arc<Task>>,
    pub removed_tasks: Vec<TaskId>,
    /// Each with one content: what a task refers to. Two contents of one secret are two of these.
    pub secrets: Vec<Arc<Secret>>,
    /// With the version of the content.
    pub removed_secrets: Vec<(SecretId, u64)>,
    /// As for secrets.
    pub configs: Vec<Arc<Config>>,
    pub removed_configs: Vec<(ConfigId, u64)>,
    pub fabric: Option<FabricDelta>,
}

impl Assignments {
    /// `None` if it would tell the node nothing.
    pub fn if_any(self) -> Option<Self> {
        (self != Self { index: self.index, ..Self::default() }).then_some(self)
    }
}
