//! Maintenance runs: work that is done on one node at a time. An unfinished run is the cluster's maintenance lock.

use super::{Availability, Meta};
use crate::{NodeId, ServiceId, WallTime};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The stored object. There is at most one, and none before the first run. Feature level 2.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maintenance {
    pub meta: Meta,
    pub run: MaintenanceRun,
    /// The run before, so that a client that follows it sees its end even if the next one starts at once.
    pub previous: Option<MaintenanceRun>,
}

/// What is done on each node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MaintenanceAction {
    /// The node runs the command in its own configuration.
    Command,
    Upgrade(UpgradeTarget),
    /// A client does the work, and reports when it is done.
    Lock(LockHolder),
}

/// The binary that an upgrade installs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradeTarget {
    /// In lowercase hex.
    pub sha256: String,
    pub size: u64,
    /// For display.
    pub version: String,
    /// The node that received the file from the client.
    pub source: NodeId,
    /// A node returns to its old binary if the new one is not ready within this time.
    pub ready_timeout: Duration,
}

/// The client of `swarm node lock`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockHolder {
    /// For display.
    pub name: String,
    /// The client runs on the locked node, so a reboot of that node ends its work.
    pub ends_with_reboot: bool,
}

/// What a user asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaintenanceSpec {
    pub action: MaintenanceAction,
    /// Move or stop the node's tasks first.
    pub drain: bool,
    /// Drain even if the other nodes lack the resources for the tasks.
    pub force: bool,
    /// The run pauses when one phase of a step takes longer.
    pub timeout: Duration,
}

/// A run holds the lock while it is `Running` or `Paused`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MaintenanceState {
    Running,
    /// Nothing further is disrupted until an operator resumes, skips or cancels.
    Paused,
    Completed,
    /// A node rolled an upgrade back.
    Failed,
    Cancelled,
}

/// One pass over a set of nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaintenanceRun {
    /// Random.
    pub id: u64,
    pub spec: MaintenanceSpec,
    pub state: MaintenanceState,
    /// Why it is paused, or ended early.
    pub reason: String,
    /// It is cancelled once the current step has ended.
    pub cancelling: bool,
    pub started: WallTime,
    pub ended: Option<WallTime>,
    /// Services whose interruption the operator was warned of.
    pub announced: Vec<ServiceId>,
    pub pending: Vec<NodeId>,
    pub step: Option<MaintenanceStep>,
    pub finished: Vec<FinishedNode>,
    /// Step IDs issued so far.
    pub attempts: u64,
}

impl MaintenanceRun {
    /// Whether it holds the lock.
    pub fn is_active(&self) -> bool {
        matches!(self.state, MaintenanceState::Running | MaintenanceState::Paused)
    }
}

/// The phases of a step, in order. Without `drain`, `Running` follows `Checking`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum StepPhase {
    /// Waits for quorum and spare capacity. The node is untouched.
    Checking,
    /// Tasks move to other nodes.
    Draining,
    /// Tasks that cannot move are stopped.
    Stopping,
    /// The action is carried out.
    Running,
    /// The node has its earlier availability again, and its services recover.
    Verifying,
}

/// The work on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaintenanceStep {
    /// A node carries out the action at most once per ID. A retry has a new one.
    pub id: u64,
    pub node: NodeId,
    pub phase: StepPhase,
    /// When the phase began, in the leaders' time. `None` until the leader has seen a user's change.
    pub since: Option<WallTime>,
    /// What the phase waits for.
    pub waiting: String,
    /// The availability to restore; `Some` while the step keeps the node drained.
    pub restore: Option<Availability>,
    /// The services that the node served when the step began.
    pub services: Vec<ServiceBaseline>,
    pub result: Option<StepResult>,
}

/// How many of a service's tasks must be up for a step to go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceBaseline {
    pub service: ServiceId,
    /// On other nodes, once the node is drained.
    pub elsewhere: u64,
    /// On all nodes, once the node is back.
    pub total: u64,
}

/// How the action ended on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepOutcome {
    Succeeded,
    /// Pauses the run.
    Failed,
    /// The node is back on its old binary. Ends the run.
    RolledBack,
    /// The node changed nothing. The run goes on.
    Declined,
    /// An operator skipped or removed the node, or cancelled the run.
    Skipped,
}

/// An outcome and its explanation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepResult {
    pub outcome: StepOutcome,
    pub message: String,
}

impl StepResult {
    /// A result whose message is cut to the length of a task's error.
    pub fn new(outcome: StepOutcome, message: impl Into<String>) -> Self {
        let mut message = message.into();
        super::TaskStatus::cut(&mut message);
        Self { outcome, message }
    }
}

/// A node that the run is done with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinishedNode {
    pub node: NodeId,
    pub result: StepResult,
}
