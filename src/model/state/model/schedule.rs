//! The schedule of a job, and the record of its runs.

use super::{JobStatus, Service, ServiceMode};
use crate::WallTime;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Extension: a job runs at these times, and not when it is created or updated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    pub cron: String,
    /// An IANA name. Empty means UTC.
    pub timezone: String,
    pub overlap: Overlap,
    /// How late a run may start. `None`: however late.
    pub catch_up: Option<Duration>,
    /// It also applies in a preview, which usually has production's secrets. Feature level 5.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_previews: bool,
}

/// What happens when a run is due while another is active.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Overlap {
    /// The new run is skipped.
    #[default]
    Forbid,
    Allow,
    /// The active run is stopped first.
    Replace,
}

impl Overlap {
    /// Runs that may be active together.
    pub const RUNS_MAX: usize = 10;
    /// The names in the API, in compose files and on the command line.
    pub const NAMES: [(&str, Self); 3] = [("forbid", Self::Forbid), ("allow", Self::Allow), ("replace", Self::Replace)];
}

/// The state of a [`Run`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunState {
    Running,
    Succeeded,
    Failed,
    /// Stopped in favour of a later run.
    Replaced,
}

impl RunState {
    /// The name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Replaced => "replaced",
        }
    }
}

/// One iteration of a scheduled job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    pub iteration: u64,
    /// `None`: started by a user.
    pub due: Option<WallTime>,
    pub started: WallTime,
    pub ended: Option<WallTime>,
    pub state: RunState,
    /// Why it failed.
    pub error: String,
}

/// A due time at which no run started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkippedRun {
    pub due: WallTime,
    pub reason: String,
}

/// What has become of a job's schedule. The default, for a service without one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Runs {
    /// The expression and zone that `cursor` belongs to. When the spec has others, the leader starts again from its own
    /// time, so the clock of the manager that wrote the spec does not matter.
    pub basis: String,
    /// Every due time up to this one has been started or skipped.
    pub cursor: WallTime,
    /// Oldest first.
    pub active: Vec<Run>,
    /// The one that ended last comes first.
    pub ended: Vec<Run>,
    pub skipped: u64,
    pub last_skipped: Option<SkippedRun>,
}

impl Service {
    /// Whether a task of this job iteration belongs to a run that is to go on.
    pub fn is_active_iteration(&self, iteration: Option<u64>) -> bool {
        match self.spec.schedule {
            Some(_) => self.runs.active.iter().any(|run| Some(run.iteration) == iteration),
            None => iteration == Some(self.job.map_or(0, |job| job.iteration)),
        }
    }

    /// A scheduled job that is scaled to 0 does not run.
    pub fn is_suspended(&self) -> bool {
        matches!(self.spec.mode, ServiceMode::ReplicatedJob { total_completions: 0, .. })
    }

    /// This job as if `iteration` were its newest, for code that looks at one iteration at a time.
    pub fn at_iteration(&self, iteration: u64) -> Self {
        Self { job: Some(JobStatus { iteration, ..self.job.unwrap_or_default() }), ..self.clone() }
    }
}
