//! The response to `GET /stacks/{name}/report` and `GET /services/{id}/report`.

use crate::warnings::Warnings;
use serde::{Deserialize, Serialize};
use ts_rs::TS;

/// Columns with one entry for each step, oldest first. `None` is a gap: nothing was measured.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
#[ts(rename = "StackReport")]
pub struct Report {
    /// The length of a step in seconds.
    pub step: i64,
    /// The start of each step in Unix seconds.
    pub time: Vec<i64>,
    /// How much of each step was recorded. A rate is a count divided by this.
    pub seconds: Vec<u32>,
    /// Of all routes together.
    pub traffic: TrafficHistory,
    pub routes: Vec<RouteHistory>,
    pub services: Vec<ServiceHistory>,
    pub volumes: Vec<VolumeHistory>,
    /// The path at which clients waited longest in total, in each step and in the whole period.
    pub slowest_path: Vec<Option<String>>,
    pub slowest_paths: Vec<SlowPath>,
    /// Oldest first.
    pub marks: Vec<Mark>,
    #[serde(flatten)]
    pub warnings: Warnings,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct TrafficHistory {
    pub requests: Vec<Option<u64>>,
    /// Those with a server error, and those whose client gave up waiting.
    pub errors: Vec<Option<u64>>,
    /// Percentiles of the seconds until the response began.
    pub median: Vec<Option<f32>>,
    pub p95: Vec<Option<f32>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct RouteHistory {
    /// Its host and path.
    pub route: String,
    pub service: String,
    #[serde(flatten)]
    pub traffic: TrafficHistory,
}

/// Of all its tasks together.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceHistory {
    /// Without the name of the stack, as all names here.
    pub name: String,
    /// The mean, in cores.
    #[serde(rename = "CPU")]
    pub cpu: Vec<Option<f32>>,
    /// The bytes in the highest sample.
    pub memory: Vec<Option<u64>>,
    pub restarts: Vec<u32>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct VolumeHistory {
    pub name: String,
    /// In bytes.
    pub size: Vec<Option<u64>>,
}

/// The requests to one path that took at least 100 ms. Times are in seconds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct SlowPath {
    /// With its host, and with `*` in place of IDs.
    pub path: String,
    pub requests: u64,
    pub mean: f32,
    pub longest: f32,
}

/// Something that has happened to the stack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct Mark {
    /// In Unix milliseconds.
    pub time: i64,
    pub kind: MarkKind,
    pub text: String,
}

/// The history stores the position of each variant, so a new one goes to the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, TS)]
#[serde(rename_all = "lowercase")]
pub enum MarkKind {
    Release,
    Backup,
    Restore,
    Failover,
    Problem,
}
