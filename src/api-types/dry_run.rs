//! The response to a request with `dryRun`.

use crate::stacks::Action;
use crate::summary::Section;
use crate::warnings::Warnings;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use ts_rs::TS;

#[derive(Clone, Debug, Default, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase", default)]
#[ts(rename = "DryRun")]
pub struct Report {
    pub objects: Vec<ChangedObject>,
    /// This and the next two are empty with `dryRun=objects`.
    pub tasks: Vec<Step>,
    pub services: Vec<Outlook>,
    /// The change was played to its end.
    #[serde(rename = "Whole")]
    pub is_whole: bool,
    /// The deploy would copy the stack's volumes before it changes anything.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub takes_checkpoint: bool,
    /// What the change means for data and for what is public.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub summary: Vec<Section>,
    #[serde(flatten, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

#[derive(Clone, Debug, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct ChangedObject {
    pub action: Action,
    pub kind: String,
    #[serde(rename = "ID", default)]
    pub id: String,
    pub name: String,
    /// Specs of the Engine API, without the contents of secrets and configs.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    #[ts(type = "object")]
    pub before: Value,
    #[serde(default, skip_serializing_if = "Value::is_null")]
    #[ts(type = "object")]
    pub after: Value,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub content_changed: bool,
}

impl ChangedObject {
    /// False for an object that is written again as it is.
    pub fn differs(&self) -> bool {
        self.action != Action::Update || self.content_changed || self.before != self.after
    }
}

/// What would happen in one slot.
#[derive(Clone, Debug, Default, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase", default)]
#[ts(rename = "TaskStep")]
pub struct Step {
    #[serde(rename = "Step")]
    pub number: u64,
    /// Nanoseconds since the change.
    pub after: u64,
    pub service: String,
    /// A global service has a node in its place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub slot: Option<u64>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub place_node: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub place_hostname: String,
    pub action: TaskAction,
    /// Of a replacement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub order: Option<Order>,
    /// Why the task would wait.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// It would wait for a service that it depends on.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_dependency: bool,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub from: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub from_hostname: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub to: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub to_hostname: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, TS)]
#[serde(rename_all = "lowercase")]
pub enum TaskAction {
    Start,
    Stop,
    Replace,
    Move,
    #[default]
    Wait,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, TS)]
#[serde(rename_all = "kebab-case")]
pub enum Order {
    StartFirst,
    StopFirst,
}

/// How a service would stand in the end.
#[derive(Clone, Debug, Default, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase", default)]
pub struct Outlook {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    pub up: u64,
    pub wanted: u64,
    #[serde(rename = "Job")]
    pub is_job: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_removed: bool,
    /// It would be left with too few tasks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_short: bool,
    pub message: String,
}
