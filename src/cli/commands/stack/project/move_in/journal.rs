//! The record of a move on the client. Each step is written before it is taken, so a move can resume or be undone.

use super::super::copies::{Inventory, Volume};
use super::super::memory;
use super::docker::{Source, Survey};
use super::owners::Owners;
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::json::text;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::PathBuf;

const KIND: &str = "moves";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Phase {
    /// Docker runs the project as it did before.
    #[default]
    Idle,
    /// Docker's containers may be stopped.
    Copying,
    /// The cluster may have services.
    Deploying,
    /// It has them, and they have not been seen to run yet.
    Starting,
    Done,
    /// The cluster's side is gone, and Docker's may be starting.
    Undoing,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Journal {
    /// Random. A node stores it with each copy of this move, until a container is given that copy.
    #[serde(default)]
    pub id: String,
    pub from: Vec<String>,
    pub cluster: String,
    pub phase: Phase,
    /// How the project ran before it was stopped.
    pub before: Survey,
    /// The keys of its services in the groups in which they stop.
    pub order: Vec<Vec<String>>,
    pub rest: Rest,
    /// By volume.
    pub transfers: BTreeMap<String, Transfer>,
    /// By an image's name and its ID under Docker, the reference that the cluster runs.
    pub images: BTreeMap<String, String>,
}

/// Docker's side once it had stopped. If that changes, the copies are outdated.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Rest {
    pub marks: BTreeSet<String>,
    /// The time of each host.
    pub since: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Transfer {
    pub source: Source,
    /// If the source is a single file, its name in the volume.
    pub file: String,
    pub bytes: u64,
    /// With the holes of sparse files, if that is known.
    #[serde(default)]
    pub apparent_bytes: Option<u64>,
    /// `None` in the journal of release 0.4.0.
    pub owners: Option<Owners>,
    /// The ID of the node that gets it.
    pub node: String,
    pub stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    Planned,
    /// The volume exists if the import has ended unnoticed.
    Sending,
    /// With the volume's generation at that time.
    Done(u64),
    /// As `Done`, but Docker's data may have changed since.
    Outdated(u64),
}

impl Stage {
    pub fn outdated(self) -> Self {
        if let Self::Done(generation) = self { Self::Outdated(generation) } else { self }
    }
}

impl Transfer {
    /// About how much Docker sends.
    pub fn sent_bytes(&self) -> u64 {
        self.bytes.max(self.apparent_bytes.unwrap_or(0))
    }

    pub fn is_done(&self) -> bool {
        matches!(self.stage, Stage::Done(_))
    }
}

/// The journal's file, which this process alone may write.
pub struct Store {
    pub path: PathBuf,
    _lock: File,
}

impl Store {
    pub fn open(project: &str, from: &[String]) -> Result<(Self, Journal)> {
        let path = memory::file(project, KIND, &from.join(" "))?;
        let lock = path.with_extension("lock");
        let created =
            path.parent().map_or(Ok(()), crate::platform::create_private_directory).and_then(|()| File::create(&lock));
        let file = created.map_err(|error| CliError::file("create", &lock, &error))?;
        file.try_lock()
            .map_err(|error| CliError::usage(format!("another command may be moving {project}: {error}")))?;
        let mut journal = memory::read(&path)?.unwrap_or_else(|| Journal { from: from.to_vec(), ..Journal::default() });
        if journal.id.is_empty() {
            journal.id = format!("{:032x}", rand::random::<u128>());
        }
        Ok((Self { path, _lock: file }, journal))
    }

    pub fn write(&self, journal: &Journal) -> Result<()> {
        memory::write(&self.path, journal)
    }
}

impl Journal {
    /// Whether the volume's node says that it has only what this move sent. The journal cannot know that, because anybody
    /// may have deployed the project since.
    pub fn owns_unused(&self, volume: &Volume) -> bool {
        let is_marked = volume.copies.iter().all(|copy| copy.unused_import.as_ref() == Some(&self.id));
        let Some(generation) = volume.idle_generation().filter(|_| is_marked) else { return false };
        self.transfers.get(&volume.name).is_some_and(|transfer| match transfer.stage {
            Stage::Planned => false,
            Stage::Sending => true,
            Stage::Done(then) | Stage::Outdated(then) => then == generation,
        })
    }

    /// Whether the cluster may have data that Docker lacks. `inventory` is `None` if the cluster cannot be asked.
    pub fn may_have_newer_data(&self, inventory: Option<&Inventory>) -> bool {
        // The stack and its volumes may have been renamed since, so their absence proves nothing.
        let was_deployed = matches!(self.phase, Phase::Deploying | Phase::Starting | Phase::Done);
        was_deployed
            || self.transfers.keys().any(|name| {
                inventory.is_none_or(|inventory| inventory.get(name).is_some_and(|volume| !self.owns_unused(volume)))
            })
    }

    pub fn remedy(&self) -> String {
        format!(
            "\"swarm deploy --from {}\" continues the move, and with --undo starts Docker's side again",
            self.from.join(" --from ")
        )
    }

    /// Fails if the move went to another cluster, whose stack and volumes of the same names are not ours to change.
    pub async fn bind_to(&mut self, client: &Client) -> Result<()> {
        let cluster = cluster_id(client).await?;
        if self.phase != Phase::Idle && self.cluster != cluster {
            let message = format!("this move goes to cluster {}, and {} is another", self.cluster, client.host());
            return Err(CliError::hinted(message, "select that cluster, or end the move with --undo"));
        }
        self.cluster = cluster;
        Ok(())
    }
}

async fn cluster_id(client: &Client) -> Result<String> {
    Ok(text(&client.get("/swarm").await?, "/ID").to_owned())
}

/// The project's moves that have begun and are not undone.
pub fn all(project: &str) -> Result<Vec<Journal>> {
    let entries = memory::directory(project, KIND).and_then(|directory| std::fs::read_dir(directory).ok());
    let paths = entries.into_iter().flatten().flatten().map(|entry| entry.path());
    let journals = paths.filter(|path| path.extension().is_some_and(|it| it == "json"));
    journals.filter_map(|path| memory::read(&path).transpose()).collect()
}

/// A plain deploy would start the application on a part of its data, or with other images and hostnames.
pub async fn check_none_unfinished(client: &Client, project: &str) -> Result<()> {
    for journal in all(project)?.iter().filter(|it| matches!(it.phase, Phase::Copying | Phase::Deploying)) {
        if journal.cluster == cluster_id(client).await?
            && crate::commands::stack::images::services(client, project).await?.is_empty()
        {
            return Err(CliError::hinted(
                format!("the move of {project} from Docker has not finished"),
                format!(
                    "{}; to deploy without the rest of its data, delete {}",
                    journal.remedy(),
                    memory::file(project, KIND, &journal.from.join(" "))?.display()
                ),
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    /// As release 0.4.0 wrote it, with an ID.
    fn journal(phase: &str, stage: Value) -> Journal {
        let source = json!({ "host": 0, "name": "data", "is_volume": true });
        let transfer = json!({ "source": source, "file": "", "bytes": 1, "node": "n", "stage": stage });
        let stored = json!({
            "from": [], "cluster": "c", "phase": phase, "before": { "containers": [], "services": [] }, "order": [],
            "rest": { "marks": [], "since": [] }, "transfers": { "data": transfer }, "images": {},
        });
        Journal { id: "ours".to_owned(), ..serde_json::from_value(stored).unwrap() }
    }

    fn inventory(generation: u64, unused_import: Option<&str>) -> Inventory {
        let copy = json!({
            "NodeID": "n", "Node": "host1", "State": "current", "Generation": generation, "Size": 1, "Users": [],
            "UnusedImport": unused_import,
        });
        let copies = vec![serde_json::from_value(copy).unwrap()];
        let volume = super::super::super::copies::Volume { name: "data".into(), copies };
        Inventory { volumes: vec![volume], free_bytes: Default::default() }
    }

    #[test]
    fn an_interrupted_move_owns_only_a_copy_that_its_node_vouches_for() {
        for stage in [json!("Sending"), json!({ "Done": 0 })] {
            let journal = journal("Copying", stage);
            for (found, is_own) in
                [(inventory(0, Some("ours")), true), (inventory(0, Some("theirs")), false), (inventory(0, None), false)]
            {
                assert_eq!(journal.owns_unused(&found.volumes[0]), is_own, "{found:?}");
                assert_eq!(journal.may_have_newer_data(Some(&found)), !is_own, "{found:?}");
            }
        }
    }

    #[test]
    fn the_cluster_may_have_newer_data_once_it_was_deployed_or_cannot_be_asked() {
        let empty = Inventory { volumes: Vec::new(), free_bytes: BTreeMap::new() };
        assert!(journal("Done", json!({ "Done": 0 })).may_have_newer_data(Some(&empty)));
        assert!(journal("Copying", json!("Sending")).may_have_newer_data(None));
        assert!(!journal("Copying", json!("Sending")).may_have_newer_data(Some(&empty)));
    }
}
