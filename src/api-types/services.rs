//! The parts of the Engine API's `Service` that the commands for projects read.
//!
//! The server writes the whole object field by field, as Docker does. A property test holds the two together.

use crate::stacks::ObjectVersion;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::IpAddr;
use swarm_model::model::{LABEL_NAMESPACE, LABEL_ONE_OFF, ServiceRole};

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Service {
    #[serde(rename = "ID")]
    pub id: String,
    pub version: ObjectVersion,
    pub spec: Spec,
    /// Its ports have the numbers that the cluster has chosen.
    pub endpoint: Endpoint,
    /// Only in a list with `status`.
    pub service_status: Counts,
    stopped_at: Option<String>,
    paused_at: Option<String>,
    schedule_status: Option<IgnoredAny>,
}

impl Service {
    pub fn is_stopped(&self) -> bool {
        self.stopped_at.is_some()
    }

    pub fn is_paused(&self) -> bool {
        self.paused_at.is_some()
    }

    pub fn is_scheduled(&self) -> bool {
        self.schedule_status.is_some()
    }

    pub fn is_one_off(&self) -> bool {
        self.label(LABEL_ONE_OFF).is_some()
    }

    pub fn label(&self, key: &str) -> Option<&str> {
        self.spec.labels.get(key).map(String::as_str)
    }

    pub fn stack(&self) -> Option<&str> {
        self.label(LABEL_NAMESPACE)
    }

    pub fn container(&self) -> &Container {
        &self.spec.task_template.container_spec
    }

    /// `None` unless it has a fixed number.
    pub fn replicas(&self) -> Option<u64> {
        self.spec.mode.replicated?.replicas
    }

    /// `None` unless it belongs to a project.
    pub fn role(&self) -> Option<ServiceRole> {
        let role = self.spec.swarm.compose.role.as_str();
        ServiceRole::NAMES.iter().find(|(name, _)| *name == role).map(|(_, role)| *role)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Spec {
    pub name: String,
    pub endpoint_spec: Endpoint,
    pub swarm: Extension,
    labels: BTreeMap<String, String>,
    mode: Mode,
    task_template: TaskTemplate,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Mode {
    replicated: Option<Replicated>,
}

#[derive(Clone, Copy, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Replicated {
    replicas: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct TaskTemplate {
    container_spec: Container,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Container {
    pub image: String,
    pub mounts: Vec<Mount>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Mount {
    pub source: String,
    pub target: String,
    pub read_only: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Endpoint {
    pub ports: Vec<Port>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Port {
    pub protocol: String,
    pub target_port: u16,
    /// 0 until the cluster has chosen one.
    pub published_port: u16,
    #[serde(rename = "HostIP")]
    pub host_ip: Option<IpAddr>,
    publish_mode: String,
}

impl Port {
    /// Only the nodes that run a task have it.
    pub fn is_host_mode(&self) -> bool {
        self.publish_mode == "host"
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Counts {
    pub running_tasks: u64,
}

/// What the spec has beyond the Engine API.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Extension {
    pub compose: Compose,
    pub depends_on: Vec<Dependency>,
    pub files: Vec<Files>,
    pub routes: Vec<Route>,
}

/// Empty unless the service belongs to a project.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Compose {
    /// Its key in the compose files.
    pub service: Option<String>,
    pub container_name: Option<String>,
    /// For [`crate::json::read_project_mount`], which refuses a record that this release does not understand.
    pub mounts: Vec<Value>,
    role: String,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Dependency {
    pub service: String,
    #[serde(default)]
    pub optional: bool,
}

/// Uploaded files of a project.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Files {
    pub source: String,
    pub target: String,
    pub image: String,
    pub file: String,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Route {
    pub host: String,
    pub path: String,
}
