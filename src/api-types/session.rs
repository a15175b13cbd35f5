//! The response to `GET /ui/session`. `swarm ui` changes `Login`, and adds `Context`.

use serde::Serialize;
use ts_rs::TS;

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
#[ts(rename = "ManagerSession")]
pub struct Session {
    pub authenticated: bool,
    /// "none" if the connection needs no login.
    #[ts(type = "'token' | 'link' | 'none'")]
    pub login: &'static str,
    /// Of the token.
    pub name: String,
    pub read_only: bool,
    /// `None` stands for all.
    pub stacks: Option<Vec<String>>,
    pub node: Option<String>,
    pub version: &'static str,
    pub has_leader: bool,
    /// The highest that the manager supports.
    pub feature_level: u32,
    pub managers: Vec<SessionManager>,
}

#[derive(Clone, Debug, Serialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct SessionManager {
    pub name: String,
    pub address: std::net::IpAddr,
    #[serde(rename = "Self")]
    pub is_self: bool,
}
