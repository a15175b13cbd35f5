//! The copies of volumes on all nodes, for the commands that fill or delete a project's data.

use crate::client::{Client, decode, segment};
use crate::error::{CliError, Result};
use api_types::volumes::{ClusterVolume, ClusterVolumes, NodeCopy};
use std::collections::BTreeMap;
use swarm_model::model::CopyState;

/// The copies that exist.
#[derive(Debug)]
pub struct Inventory {
    pub volumes: Vec<Volume>,
    /// By node ID. A node that did not respond is absent.
    pub free_bytes: BTreeMap<String, u64>,
}

#[derive(Debug)]
pub struct Volume {
    pub name: String,
    pub copies: Vec<NodeCopy>,
}

impl Inventory {
    /// For `sizes`, each node walks all its volumes.
    pub async fn fetch(client: &Client, sizes: bool) -> Result<Self> {
        let all: ClusterVolumes = decode(
            client.get_with("/cluster-volumes", &[("copies", Some("1")), ("brief", (!sizes).then_some("1"))]).await?,
        )?;
        let existing = |ClusterVolume { name, mut copies, .. }| {
            copies.retain(|copy| copy.state != CopyState::Missing);
            Volume { name, copies }
        };
        Ok(Self { volumes: all.volumes.into_iter().map(existing).collect(), free_bytes: all.free_bytes })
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
        let Some(lost) = self.copies.iter().find(|copy| copy.state == CopyState::Unreachable) else { return Ok(()) };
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
