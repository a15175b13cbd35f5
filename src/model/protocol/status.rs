//! The verdict on one object, as `swarm_core::health::status` gives it. Clients show it and derive none of their own.

use serde::{Deserialize, Serialize};
use ts_rs::TS;

/// How much attention an object needs, the most first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, TS)]
#[serde(rename_all = "lowercase")]
pub enum Tone {
    Bad,
    Warn,
    /// A change is under way.
    Info,
    Ok,
    /// It is not meant to run.
    #[default]
    Neutral,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct Status {
    /// One or two words for people, such as `healthy`. Programs go by the tone.
    pub label: String,
    pub tone: Tone,
    /// Empty if the label says it all.
    pub reason: String,
}

impl Tone {
    pub fn labelled(self, label: &str) -> Status {
        Status { label: label.to_owned(), tone: self, reason: String::new() }
    }
}

impl Status {
    #[must_use]
    pub fn because(self, reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), ..self }
    }
}

/// Where a task is in its life.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, TS)]
#[serde(rename_all = "lowercase")]
pub enum TaskPhase {
    /// The cluster wants it to run, and it does not yet.
    #[default]
    Waiting,
    Running,
    Stopping,
    /// Its node is down, so its last report proves nothing.
    Lost,
    Ended,
    Failed,
}

/// An update or a rollback that is under way or has paused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct Rollout {
    pub status: Status,
    /// In Unix milliseconds.
    pub started_at: i64,
    pub can_promote: bool,
    /// False during a rollback, where it would lead to the version that is being left.
    pub can_roll_back: bool,
}

/// How far a rollout is in one slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, TS)]
#[serde(rename_all = "lowercase")]
pub enum RolloutStep {
    Updated,
    Failed,
    Starting,
    Old,
}

/// What stands between a volume and its loss. Times are Unix milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct Protection {
    /// The worst of its targets.
    pub backup: Status,
    /// The backups go on, so one can be requested.
    pub is_backed_up: bool,
    pub backed_up_at: Option<i64>,
    pub verified_at: Option<i64>,
    /// `None` if it has none and asks for none.
    pub standby: Option<Status>,
    pub standby_at: Option<i64>,
    /// Its data is out of reach, and its standby could take over.
    pub can_promote: bool,
}
