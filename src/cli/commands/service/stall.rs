//! `--timeout`: a command that waits gives up when nothing has made progress for that long.

use crate::units::parse_duration_ns;
use clap::Args;
use std::time::Duration;
use swarm_model::progress::TIMEOUT_DEFAULT;

#[derive(Clone, Copy, Debug, Default, Args)]
pub struct TimeoutOption {
    /// Fail after this long without progress (0 for no limit) [default: 2m]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration_ns)]
    timeout: Option<i64>,
}

impl TimeoutOption {
    pub(crate) const NONE: Self = Self { timeout: Some(0) };

    pub(crate) fn of_seconds(seconds: Option<u32>) -> Self {
        Self { timeout: seconds.map(|seconds| i64::from(seconds) * 1_000_000_000) }
    }

    /// In nanoseconds.
    pub(crate) fn given(self) -> Option<i64> {
        self.timeout.map(|ns| ns.max(0))
    }

    /// Zero is no limit.
    pub fn limit(self) -> Duration {
        self.timeout.map_or(TIMEOUT_DEFAULT, |ns| Duration::from_nanos(u64::try_from(ns).unwrap_or(0)))
    }
}
