//! The response to `GET /audit`.

use serde::Serialize;
use ts_rs::TS;

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct AuditPage {
    pub records: Vec<AuditRecord>,
    /// The limit has left matching records out.
    pub more: bool,
    /// There is no leader, and this is the manager's last known state.
    pub stale: bool,
}

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct AuditRecord {
    #[serde(rename = "ID")]
    pub id: u64,
    pub time: String,
    pub user: AuditUser,
    pub address: String,
    pub dashboard: bool,
    pub node: String,
    pub action: String,
    pub object: String,
    pub stack: String,
    pub fields: Vec<String>,
    pub detail: String,
    pub result: &'static str,
    pub status: u16,
    pub count: u64,
}

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct AuditUser {
    pub kind: &'static str,
    pub name: String,
    pub login: String,
}
