//! The copies of volumes on all nodes, for the commands that fill or delete a project's data.

use crate::client::{Client, decode, segment};
use crate::error::{CliError, Result};
use serde::Deserialize;
use std::collections::BTreeMap;

/// The response to `GET /cluster-volumes?copies=1`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Inventory {
    pub volumes: Vec<Volume>,
    /// By node ID. A node that did not respond is absent.
    #[serde(default)]
    pub free_bytes: BTreeMap<String, u64>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Volume {
    pub name: String,
    pub copies: Vec<NodeCopy>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeCopy {
    #[serde(rename = "NodeID")]
    pub node_id: String,
    pub node: String,
    pub state: String,
    /// It rises when a task starts on the copy.
    pub generation: Option<u64>,
    /// Negative if unknown.
    pub size: i64,
    pub users: Vec<String>,
    /// The ID of the import that filled it, until a container is given the volume.
    pub unused_import: Option<String>,
}

impl Inventory {
    /// For `sizes`, each node walks all its volumes.
    pub async fn fetch(client: &Client, sizes: bool) -> Result<Self> {
        let mut all: Self = decode(
            client.get_with("/cluster-volumes", &[("copies", Some("1")), ("brief", (!sizes).then_some("1"))]).await?,
        )?;
        all.volumes.iter_mut().for_each(|volume| volume.copies.retain(|copy| copy.state != "missing"));
        Ok(all)
    }

    /// `None` if no node has a copy.
    pub fn get(&self, name: &str) -> Option<&Volume> {
        self.volumes.iter().find(|volume| volume.name == name && !volume.copies.is_empty())
    }
}

impl Volume {
    /// `None` unless it has exactly one copy, and nothing uses that.
    pub fn idle_generation(&self) -> Option<u64> {
        let [only] = &self.copies[..] else { return None };
        only.generation.filter(|_| only.users.is_empty())
    }

    pub fn check_reachable(&self) -> Result<()> {
        let Some(lost) = self.copies.iter().find(|copy| copy.state == "unreachable") else { return Ok(()) };
        let message = format!("volume {} is on node {}, which does not respond", self.name, lost.node);
        Err(CliError::hinted(message, "try again when \"swarm node ls\" shows it as ready"))
    }

    /// Deletes every copy, and the record that would make a task wait for them.
    pub async fn delete(&self, client: &Client) -> Result<()> {
        self.delete_copies(client, None).await
    }

    /// As [`Self::delete`], but a node refuses unless its copy has only what this import delivered.
    pub async fn delete_import(&self, client: &Client, import_id: &str) -> Result<()> {
        self.delete_copies(client, Some(import_id)).await
    }

    async fn delete_copies(&self, client: &Client, import_id: Option<&str>) -> Result<()> {
        let path = format!("/cluster-volumes/{}", segment(&self.name));
        for copy in &self.copies {
            eprintln!("Removing volume {} on {}", self.name, copy.node);
            client
                .delete(
                    &format!("{path}/copy"),
                    &[("node", Some(&copy.node_id)), ("import", import_id), ("force", Some("1"))],
                )
                .await?;
        }
        match client.post(&format!("{path}/release"), &[], None).await {
            Err(error) if !error.is_not_found() => Err(error),
            Ok(_) | Err(_) => Ok(()),
        }
    }
}
