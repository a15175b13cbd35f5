//! A node's part in a maintenance run.

use crate::model::{MaintenanceAction, MaintenanceRun, StepResult};
use crate::store::View;
use std::time::Duration;

/// Default of [`crate::model::MaintenanceSpec::timeout`]: enough for a package upgrade and the reboot of a slow server.
pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30 * 60);

/// What a node is to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Instruction {
    pub step: u64,
    pub action: MaintenanceAction,
}

/// A node's response to an [`Instruction`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    pub step: u64,
    pub result: StepResult,
}

/// The run that holds the lock.
pub fn active(view: &View) -> Option<&MaintenanceRun> {
    view.maintenance().map(|stored| &stored.run).filter(|run| run.is_active())
}
