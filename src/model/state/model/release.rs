//! What has become of a stack's revision. Feature level 5.

use super::{CheckpointReason, FailureAction, ServiceMode, ServiceSpec, Stack, StackRevision};
use crate::{Reason, TaskId, WallTime};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use ts_rs::TS;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, TS)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    #[default]
    InProgress,
    Good,
    Failed,
    /// Another deploy or a change by hand came before its verdict.
    Superseded,
}

impl Outcome {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::InProgress => "in progress",
            Self::Good => "good",
            Self::Failed => "failed",
            Self::Superseded => "superseded",
        }
    }
}

/// The attempt to bring a revision into service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    pub outcome: Outcome,
    /// The log index on which the deploy was decided.
    pub since: u64,
    /// When it got its outcome.
    pub ended: Option<WallTime>,
    /// The sorted names of the services that it has changed, and that decide its outcome.
    pub services: Vec<String>,
    /// The revision to return to if it fails.
    pub fallback: Option<u64>,
    /// It fails after this long without progress. Zero is no limit.
    pub timeout: Duration,
    /// It is the cluster's own rollback of the revision before it.
    pub is_automatic: bool,
    pub failure: Option<ReleaseFailure>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseFailure {
    pub service: String,
    pub reason: Reason,
    /// The task whose log is most likely to explain it.
    pub task: Option<TaskId>,
    /// The revision that has undone it.
    pub rollback: Option<u64>,
    /// Sentences on what runs now, and on what a rollback has left as it was.
    pub consequences: Vec<String>,
}

impl Stack {
    /// The version at which it was last written for more than an outcome.
    pub fn deployed_version(&self) -> u64 {
        self.outcome_only_since.unwrap_or(self.meta.version)
    }

    pub fn revision(&self, number: u64) -> Option<&StackRevision> {
        self.revisions.iter().find(|revision| revision.number == number)
    }

    /// Whether an undo has taken this revision back. That is known while the checkpoint of its data is kept.
    pub fn was_undone(&self, number: u64) -> bool {
        // An undo writes the earlier revision and the checkpoint of the replaced data in one transaction.
        let has_gone_back_at = |index: u64| {
            let returns = self.revisions.iter().filter(|later| later.number > number && later.restores.is_some());
            returns.filter_map(|later| later.release.as_ref()).any(|release| release.since == index)
        };
        let mut replaced = self.checkpoints.iter().filter(|checkpoint| checkpoint.reason == CheckpointReason::Restore);
        replaced.any(|checkpoint| checkpoint.revision == number && has_gone_back_at(checkpoint.index))
    }
}

impl StackRevision {
    /// `None` if it was deployed below feature level 5.
    pub fn outcome(&self) -> Option<Outcome> {
        self.release.as_ref().map(|release| release.outcome)
    }

    /// Whether a rollback may choose it. Nothing is known against a revision without an outcome.
    pub fn is_good(&self) -> bool {
        self.outcome().is_none_or(|outcome| outcome == Outcome::Good)
    }

    /// Whether it was deployed with Compose's meaning.
    pub fn is_project(&self) -> bool {
        self.services.iter().any(|spec| spec.compose.is_some())
    }

    /// Whether the two differ in no more than restarts and replica counts.
    pub fn is_same_version(&self, other: &Self) -> bool {
        self.services.len() == other.services.len()
            && self.networks == other.networks
            && self.contents == other.contents
            && self.services.iter().zip(&other.services).all(|(one, other)| one.is_same_version(other))
    }
}

impl ServiceSpec {
    /// Whether the two differ in no more than a restart and registry credentials.
    pub fn is_same_but_restarted(&self, other: &Self) -> bool {
        let mut compared = self.clone();
        compared.task.force_update = other.task.force_update;
        compared.task.container.pull_auth.clone_from(&other.task.container.pull_auth);
        compared == *other
    }

    /// As [`Self::is_same_but_restarted`], and the replica counts may differ too.
    pub fn is_same_version(&self, other: &Self) -> bool {
        let is_scale =
            matches!((&self.mode, &other.mode), (ServiceMode::Replicated { .. }, ServiceMode::Replicated { .. }));
        let mode = if is_scale { &other.mode } else { &self.mode };
        self == other || Self { mode: mode.clone(), ..self.clone() }.is_same_but_restarted(other)
    }

    /// Whether its failure rolls its release back, and it goes back when that of another service does.
    pub fn rolls_back_with_release(&self) -> bool {
        let is_explicit = self.update.as_ref().is_some_and(|update| update.failure_action == FailureAction::Rollback);
        self.compose.as_ref().is_some_and(|compose| compose.rolls_back || is_explicit)
    }
}
