//! The response to `GET /usage`.

use serde::Serialize;
use ts_rs::TS;

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct ClusterUsage {
    pub nodes: Vec<NodeUsage>,
    pub services: Vec<ServiceUsage>,
    pub containers: Vec<ContainerUsage>,
    pub missing: Vec<MissingNode>,
}

/// CPU is in cores, memory in bytes, and the rest in bytes per second.
#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct Usage {
    #[serde(rename = "CPU")]
    pub cpu: f64,
    pub memory: u64,
    pub network_rx: u64,
    pub network_tx: u64,
    pub disk_read: u64,
    pub disk_write: u64,
}

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct NodeUsage {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    #[serde(rename = "CPUs")]
    pub cpus: usize,
    pub memory_total: u64,
    pub disk_used: u64,
    pub disk_total: u64,
    pub containers: usize,
    pub usage: Usage,
}

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceUsage {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    pub tasks: usize,
    /// 0 if any task has none.
    pub memory_limit: u64,
    pub usage: Usage,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub traffic: Option<TrafficRates>,
}

/// Requests and failed ones per second, and the mean seconds until a response.
#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct TrafficRates {
    pub requests: f64,
    pub errors: f64,
    pub latency: Option<f64>,
}

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct ContainerUsage {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    #[serde(rename = "NodeID")]
    pub node_id: String,
    pub node_name: String,
    /// Both are empty for a standalone container.
    #[serde(rename = "TaskID")]
    pub task_id: String,
    #[serde(rename = "ServiceID")]
    pub service_id: String,
    pub memory_limit: u64,
    pub usage: Usage,
}

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct MissingNode {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    /// Completes "node NAME ...".
    pub reason: String,
}
