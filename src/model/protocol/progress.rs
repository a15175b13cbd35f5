//! The progress of services, as `swarm_core::health::progress` judges it and the API serves it.
//!
//! Clients render these types and decide nothing, except for how long they are willing to wait.

use crate::{Mono, Reason};
use serde::{Deserialize, Serialize};
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::time::Duration;
use ts_rs::TS;

/// How long a command or a release waits without progress, unless `--timeout` says otherwise.
pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(120);

/// How far the present version of a service is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, TS)]
#[serde(rename_all = "kebab-case")]
#[ts(rename = "ServiceState")]
pub enum State {
    /// A node is pulling, starting or stopping its tasks, or its job is running.
    #[default]
    Working,
    /// No node is at work on it. It waits for a dependency, a volume or room.
    Blocked,
    /// Its tasks fail or are late, and the cluster keeps trying.
    Failing,
    /// All its tasks are ready, and have not been so for the `monitor` time yet.
    Watching,
    Ready,
    /// It was meant to exit, and has exited with 0.
    Completed,
    /// A job that runs on a schedule.
    Scheduled,
    /// It has no replicas, or sleeps until a request arrives.
    Idle,
    /// Its canaries are ready, and wait to be promoted.
    Canary,
    /// All its tasks are frozen.
    Paused,
    /// A user has stopped or paused it, so its present version does not run.
    Stopped,
    /// It will not run as specified unless somebody changes something.
    Failed,
    /// The change that was asked about has failed, and the version before it runs again.
    RolledBack,
}

impl State {
    pub fn verdict(self) -> Verdict {
        match self {
            Self::Working | Self::Blocked | Self::Failing => Verdict::Pending,
            Self::Watching => Verdict::Live,
            Self::Ready | Self::Completed | Self::Scheduled | Self::Idle | Self::Canary | Self::Paused => Verdict::Done,
            Self::Stopped | Self::Failed | Self::RolledBack => Verdict::Failed,
        }
    }
}

/// What a client that waits should do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    Failed,
    #[default]
    Pending,
    /// Everything runs, and is still being watched.
    Live,
    Done,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceProgress {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    pub state: State,
    /// Why it is in that state, if there is more to say.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
    pub is_job: bool,
    /// It is going back to an earlier version, or has done so since the change that was asked about.
    pub is_rollback: bool,
    /// Replicas have been missing for longer than a start takes, which is a problem in the status.
    pub is_late: bool,
    /// A task that it waits for or watches is the restart of one that has ended.
    pub has_restarted: bool,
    /// The slots whose task of the present version is ready, or has completed if it is meant to.
    pub done: u64,
    pub wanted: u64,
    /// Some of the other slots, the slowest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub slots: Vec<SlotProgress>,
    /// What its update is waiting for, or how far its canaries are.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub update: Option<String>,
    /// What is left of the watch, rounded up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub watch_seconds: Option<u64>,
    /// The task whose log is most likely to explain a failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspect: Option<Suspect>,
    /// Why one of its routes cannot be reached.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub route_fault: Option<Reason>,
    #[serde(skip)]
    pub advance: Advance,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SlotProgress {
    /// Such as `2/3`, or the node of a global task.
    pub name: String,
    /// The state of its task.
    pub state: String,
    /// Empty if the task is simply on its way.
    pub reason: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase", default)]
pub struct Suspect {
    #[serde(rename = "ID")]
    pub id: String,
    pub slot: u64,
    #[serde(rename = "TTY")]
    pub tty: bool,
}

impl Suspect {
    pub fn of(task: &crate::model::Task) -> Self {
        Self { id: task.id.to_string(), slot: task.slot, tty: task.spec.container.tty }
    }
}

/// What a timeout needs to know. It has no times, because the clocks of clients and managers differ.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Advance {
    /// Changes with each step forward. A restart is no step, so a crash loop leaves it as it is.
    pub mark: u32,
    /// Waits that the user has configured between two steps, such as an update's delay.
    pub allowance_ms: u64,
    /// Work is going on that shows no steps and has a limit of its own, such as a job or a first health check.
    pub is_busy: bool,
    /// An attempt is under way that may yet succeed, so this is no moment to give up.
    pub is_trying: bool,
}

impl Advance {
    /// A digest of facts. Releases may differ in it, which costs a client one restart of its timeout.
    pub fn mark_of<T: Hash>(facts: impl IntoIterator<Item = T>) -> u32 {
        let mut hasher = DefaultHasher::new();
        facts.into_iter().for_each(|fact| fact.hash(&mut hasher));
        hasher.finish() as u32
    }
}

/// Measures the time without progress.
#[derive(Clone, Debug, Default)]
pub struct Stall {
    last: Option<Advance>,
    /// The timeout counts from here.
    start: Mono,
}

impl Stall {
    /// Whether nothing has advanced for `timeout`. Zero is no limit.
    pub fn has_expired(&mut self, advance: Advance, timeout: Duration, now: Mono) -> bool {
        // Work that was going on at the last look may have lasted until now.
        let has_advanced = self.last.replace(advance).is_none_or(|last| last.mark != advance.mark || last.is_busy);
        if has_advanced || advance.is_busy {
            self.start = self.start.max(now + Duration::from_millis(advance.allowance_ms));
        }
        !timeout.is_zero() && !advance.is_trying && now >= self.start + timeout
    }

    /// When it expires unless something advances.
    pub fn deadline(&self, timeout: Duration) -> Mono {
        self.start + timeout
    }
}

/// A reason, with the service that it is about.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase", default)]
pub struct Finding {
    /// Empty if it is about none.
    pub service: String,
    #[serde(flatten)]
    pub reason: Reason,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub suspect: Option<Suspect>,
}

/// The progress of one service or of several.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Progress {
    pub verdict: Verdict,
    /// Why it has failed. Causes come before their consequences.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<Finding>,
    /// What it waits for, while it is pending.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting: Option<Finding>,
    pub services: Vec<ServiceProgress>,
    pub advance: Advance,
    /// Of the revision that was asked about.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release: Option<ReleaseProgress>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ReleaseProgress {
    pub revision: u64,
    pub outcome: crate::model::Outcome,
    /// After a failure: sentences on what runs now.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub summary: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);

    /// The second at which it expires, given the advance at each second.
    fn expiry(timeout: Duration, advance: impl Fn(u64) -> Advance) -> Option<u64> {
        let mut stall = Stall::default();
        (0..100).find(|second| stall.has_expired(advance(*second), timeout, Mono(second * 1000)))
    }

    #[test]
    fn the_timeout_counts_from_the_last_step_or_the_end_of_work() {
        let still = Advance::default();
        assert_eq!(expiry(TIMEOUT, |_| still), Some(10));
        assert_eq!(expiry(Duration::ZERO, |_| still), None);
        assert_eq!(expiry(TIMEOUT, |second| Advance { mark: u32::from(second >= 7), ..still }), Some(17));
        assert_eq!(expiry(TIMEOUT, |_| Advance { allowance_ms: 5000, ..still }), Some(15));
        assert_eq!(expiry(TIMEOUT, |second| Advance { is_busy: second <= 30, ..still }), Some(41));
    }

    #[test]
    fn an_attempt_defers_the_expiry_and_does_not_restart_the_timeout() {
        assert_eq!(expiry(TIMEOUT, |second| Advance { is_trying: second <= 30, ..Advance::default() }), Some(31));
    }
}
