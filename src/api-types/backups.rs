//! The bodies of the routes for a stack's backups and for restores.

use serde::{Deserialize, Serialize};
use swarm_core::backup::coverage;

/// An entry of `GET /backups/missing`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Unprotected {
    pub stack: String,
    pub service: String,
    /// A volume's name, or a path on a host.
    pub name: String,
    pub is_host_directory: bool,
}

impl From<coverage::Unprotected> for Unprotected {
    fn from(coverage::Unprotected { stack, name, is_host_directory, service }: coverage::Unprotected) -> Self {
        Self { stack, service, name, is_host_directory }
    }
}
