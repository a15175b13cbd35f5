//! The responses of the routes that take a stack file as text.

use crate::dry_run::Report;
use serde::Serialize;
use serde_json::Value;
use ts_rs::TS;

/// The response to `GET /stacks/{name}/file`.
#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct StoredFile {
    pub dialect: &'static str,
    pub can_keep: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub file: Option<String>,
    /// The names of those that were given with it. Their values are not stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub variables: Option<Vec<String>>,
    /// The stack has changed since the file was deployed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub changed: Option<bool>,
}

/// The response to `POST /stacks/{name}/plan`. It has no plan if it has errors.
#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct FilePlan {
    pub errors: Vec<FileNote>,
    pub warnings: Vec<FileNote>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub plan: Option<Report>,
    /// Ties a deploy to this plan.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional, type = "object")]
    pub ticket: Option<Value>,
    /// The stored file, if the deploy would replace or delete it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub replaces: Option<String>,
}

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct FileNote {
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub file: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub line: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub column: Option<usize>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub path: String,
    pub message: String,
    /// Of a warning.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub code: Option<&'static str>,
}
