//! The rows of `GET /watch`. They hold no specs and no contents. Integer times are Unix milliseconds.
//!
//! A `Value` is a part of an Engine API spec, whose TypeScript type is written by hand.

use crate::summary::Address;
use crate::volumes::ClusterVolume;
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;
use swarm_model::model::Outcome;
use swarm_model::progress::State;
use swarm_model::status::{Protection, Rollout, RolloutStep, Status, TaskPhase};
use ts_rs::TS;

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
#[ts(rename = "Cluster")]
pub struct ClusterRow {
    #[serde(rename = "ID")]
    pub id: String,
    /// The manager that serves the stream.
    #[serde(rename = "NodeID", skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub node_id: Option<String>,
    /// If false, all rows are the last known state.
    pub quorum: bool,
    #[serde(rename = "LeaderID", skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub leader_id: Option<String>,
    pub managers: usize,
    pub reachable: usize,
    pub needed: usize,
    pub may_fail: usize,
}

/// As in `swarm status`.
#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
#[ts(rename = "Problem")]
pub struct ProblemRow {
    #[serde(rename = "ID")]
    pub id: String,
    pub kind: &'static str,
    pub name: String,
    /// Tells the problems of one object apart.
    pub code: String,
    pub severity: &'static str,
    pub status: Status,
    /// Its place in the list, the most urgent first.
    pub rank: usize,
    /// Absent if it has only just been found.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub since: Option<i64>,
    pub message: String,
    pub remedy: String,
    /// Present if a command of the remedy can give up data.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub caution: Option<String>,
    /// Its section of the runbook.
    pub runbook: String,
    /// The cause is gone, but not for long enough.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub recovering: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub muted_until: Option<i64>,
    /// This and the next two are the objects that it is about.
    pub stacks: Vec<String>,
    #[serde(rename = "ServiceID", skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub service_id: Option<String>,
    #[serde(rename = "NodeID", skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub node_id: Option<String>,
}

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
#[ts(rename = "Node")]
pub struct NodeRow {
    #[serde(rename = "ID")]
    pub id: String,
    pub version: u64,
    pub name: String,
    pub status: Status,
    #[ts(type = "'manager' | 'worker'")]
    pub role: &'static str,
    #[ts(type = "'active' | 'pause' | 'drain'")]
    pub availability: &'static str,
    #[ts(type = "'ready' | 'down' | 'unknown' | 'disconnected'")]
    pub state: &'static str,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    pub since: i64,
    /// Gossip does not reach it, although it may not be marked down yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub suspected: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leader: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub addr: Option<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub platform: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub engine_version: Option<String>,
    #[serde(rename = "NanoCPUs", skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub nano_cpus: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub memory_bytes: Option<i64>,
    pub conditions: Vec<NodeCondition>,
}

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct NodeCondition {
    #[serde(rename = "Type")]
    pub kind: String,
    pub message: String,
}

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
#[ts(rename = "Stack")]
pub struct StackRow {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    pub status: Status,
    /// The tasks of the services that are meant to keep running.
    pub up: u64,
    pub desired: u64,
    /// Its published ports.
    pub addresses: Vec<Address>,
    pub can_roll_back: bool,
    pub can_stop: bool,
    pub can_start: bool,
    /// It has a checkpoint.
    pub can_undo: bool,
    /// This and the rest are absent if only Docker's CLI has deployed it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub version: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub revision: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub outcome: Option<Outcome>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub updated_at: Option<i64>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub author: String,
}

/// What services, networks, secrets and configs have in common.
#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct Named {
    #[serde(rename = "ID")]
    pub id: String,
    pub version: u64,
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub stack: Option<String>,
    pub created_at: i64,
    pub updated_at: i64,
}

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
#[ts(rename = "Service")]
pub struct ServiceRow {
    #[serde(flatten)]
    pub named: Named,
    pub status: Status,
    pub image: String,
    #[ts(type = "'replicated' | 'global' | 'replicated-job' | 'global-job'")]
    pub mode: &'static str,
    pub job: bool,
    pub revision: u64,
    pub spec_version: u64,
    /// As in its progress.
    pub state: State,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub state_reason: Option<String>,
    /// Replicas have been missing for longer than a start takes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub late: bool,
    /// Why one of its routes cannot be reached.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub route_fault: Option<String>,
    /// The task whose log is most likely to say why it fails.
    #[serde(rename = "SuspectID", skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub suspect_id: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stopped: bool,
    pub up: u64,
    pub desired: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub completed: Option<usize>,
    /// Of its current tasks, since their last update.
    pub restarts: u64,
    /// Why it has too few tasks.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub reason: Option<String>,
    /// It is scaled to zero until a request arrives.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub asleep: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub autoscale: Option<Autoscale>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[ts(type = "Engine.Port[]")]
    pub ports: Vec<Value>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub networks: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub secrets: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub configs: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub rollout: Option<Rollout>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub update_status: Option<UpdateStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional, type = "Engine.Schedule")]
    pub schedule: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub schedule_status: Option<ScheduleStatus>,
}

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct Autoscale {
    pub min: u64,
    pub max: u64,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

/// Also a part of the Engine API's `Service`, as is [`ScheduleStatus`]. Both have their times in RFC 3339.
#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct UpdateStatus {
    pub state: &'static str,
    pub started_at: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub completed_at: Option<String>,
    pub message: String,
    /// Present while the update waits to be promoted, or will.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub canary: Option<CanaryStatus>,
}

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct CanaryStatus {
    pub tasks: u64,
    /// All canaries have been up since then.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub since: Option<String>,
}

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct ScheduleStatus {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub next_run: Option<String>,
    pub active: Vec<Run>,
    pub ended: Vec<Run>,
    pub skipped: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub last_skipped: Option<SkippedRun>,
}

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct Run {
    pub iteration: u64,
    pub state: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub due_at: Option<String>,
    pub started_at: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub ended_at: Option<String>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub error: String,
}

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct SkippedRun {
    pub due_at: String,
    pub reason: String,
}

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
#[ts(rename = "Task")]
pub struct TaskRow {
    #[serde(rename = "ID")]
    pub id: String,
    #[serde(rename = "ServiceID")]
    pub service_id: String,
    /// Absent for a global service.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub slot: Option<u64>,
    #[serde(rename = "NodeID", skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub node_id: Option<String>,
    pub status: Status,
    pub phase: TaskPhase,
    /// Present for the task that shows how far a rollout is in its slot.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub rollout: Option<RolloutStep>,
    pub state: &'static str,
    /// Absent means "running".
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub desired: Option<&'static str>,
    pub since: i64,
    pub created_at: i64,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub up: bool,
    /// It is still wanted, but was created from an earlier spec.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub outdated: bool,
    /// It has ended, and it matches the service's current spec.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub up_to_date: bool,
    pub spec_version: u64,
    /// Why it waits, or why it failed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub health: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub ready: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub exit_code: Option<i32>,
    #[serde(rename = "OOMKilled", default, skip_serializing_if = "std::ops::Not::not")]
    pub oom_killed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub restarts: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub iteration: Option<u64>,
}

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
#[ts(rename = "Network")]
pub struct NetworkRow {
    #[serde(flatten)]
    pub named: Named,
    pub driver: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub subnets: Vec<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub internal: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub attachable: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ingress: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional, type = "Engine.Policy")]
    pub policy: Option<Value>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
#[ts(rename = "Volume")]
pub struct VolumeRow {
    #[serde(rename = "ID")]
    pub id: String,
    #[serde(flatten)]
    pub volume: ClusterVolume,
    /// It may have been removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub stack: Option<String>,
    pub status: Status,
    /// Absent for a stack's token.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub protection: Option<Protection>,
}

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct RouteRow {
    #[serde(rename = "ID")]
    pub id: String,
    #[serde(flatten)]
    #[ts(skip)]
    pub spec: Value,
    #[serde(rename = "URL")]
    pub url: String,
    pub status: Status,
    #[serde(rename = "ServiceID")]
    pub service_id: String,
    pub service: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub stack: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub scales_to_zero: bool,
    pub backends: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub certificate: Option<CertificateStatus>,
}

/// Also in `GET /routes`. Its times are in RFC 3339.
#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct CertificateStatus {
    pub source: &'static str,
    pub state: &'static str,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub issuer: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub expires_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub next_attempt_at: Option<String>,
}

/// A secret or a config.
#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
#[ts(rename = "Content")]
pub struct ContentRow {
    #[serde(flatten)]
    pub named: Named,
    pub content_version: u64,
    /// The IDs of the services that mount it, or whose routes need it.
    pub used_by: Vec<String>,
}
