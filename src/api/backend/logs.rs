//! Logs as ports give them.

use super::Failure;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use swarm_core::model::stack_of;
use swarm_core::store::View;
use swarm_core::{NodeId, ServiceId, TaskId};

/// Which tasks' logs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogSelector {
    /// Every task of the service, also those made while it is followed.
    Service(ServiceId),
    /// The same for the services of a stack that have these names, also if they are removed and created again.
    Stack {
        name: String,
        services: Vec<String>,
    },
    Task(TaskId),
}

impl LogSelector {
    /// The services that it means at present.
    pub fn services(&self, view: &View) -> Vec<ServiceId> {
        match self {
            Self::Service(id) => vec![*id],
            Self::Stack { name, services } => {
                let named = services.iter().filter_map(|service| view.service_by_name(service));
                named.filter(|service| stack_of(&service.spec.labels) == Some(name)).map(|service| service.id).collect()
            }
            Self::Task(_) => Vec::new(),
        }
    }
}

/// Which part of a log. Times are nanoseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogOptions {
    pub follow: bool,
    pub stdout: bool,
    pub stderr: bool,
    pub since_ns: Option<i64>,
    pub until_ns: Option<i64>,
    /// The newest records of each task; `None` is all.
    pub tail: Option<u64>,
    /// For tasks: only the records among those that match this [`Pattern`](swarm_core::logging::Pattern).
    pub grep: String,
    /// For services: also the logs that removed tasks have left.
    pub kept: bool,
    /// For services: leaves out each task that has ended and has a successor with a log.
    pub only_current: bool,
}

/// Where a container wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogStream {
    Stdout,
    Stderr,
}

/// Whose log a record is from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogSource {
    pub node: NodeId,
    pub service: ServiceId,
    pub task: TaskId,
}

/// One record of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogRecord {
    /// Nanoseconds since 1970.
    pub time_ns: i64,
    pub stream: LogStream,
    /// `None` for a container that belongs to no task.
    pub source: Option<LogSource>,
    /// As written, its newline included where it had one.
    pub line: Bytes,
}

/// Records in the order they come. An error ends the log of one node, not the stream.
pub type LogRecords = BoxStream<'static, Result<LogRecord, Failure>>;

/// Which entries of the proxy's access log. Times are written as in the log, and empty for no bound.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct AccessLogQuery {
    /// Names of services, each with the time of its first entry that counts. `None`: every entry.
    pub services: Option<std::collections::BTreeMap<String, String>>,
    pub host: String,
    /// Only those with a status of 5xx, or without a response.
    pub errors: bool,
    pub since: String,
    pub until: String,
    pub tail: usize,
}

impl AccessLogQuery {
    pub fn matches(&self, entry: &serde_json::Value) -> bool {
        let text = |key: &str| entry[key].as_str().unwrap_or_default();
        let time = text("time");
        entry["status"].as_u64().is_some_and(|status| !self.errors || status >= 499)
            && self.services.as_ref().is_none_or(|all| all.get(text("service")).is_some_and(|first| *time >= **first))
            && (self.host.is_empty() || text("host") == self.host)
            && *time >= *self.since
            && (self.until.is_empty() || *time <= *self.until)
    }
}
