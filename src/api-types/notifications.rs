//! The bodies of the routes for notifications.

use serde::{Deserialize, Serialize};

/// Of `/notification-settings`. In an update, an absent field keeps its value and an empty one is removed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct Settings {
    pub cluster_name: Option<String>,
    pub link: Option<String>,
    pub outdated_images: Option<bool>,
}

/// A message that the leader asks another manager to send. That one has the channel's address in its own store.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Relayed {
    pub channel: String,
    pub notices: Vec<swarm_model::model::Notice>,
    pub dropped: u64,
}
