//! What is kept of a container: one file each, replaced whole.

use node::error::chain;
use runtime::shim::Exit;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use swarm_core::TaskId;
use swarm_core::model::{NetworkWish, StandaloneSpec, TaskAttachment};
use swarm_core::standalone::Past;

/// `standalone/<id>.json`. Fields may be added, each with a default.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// 64 hexadecimal digits.
    pub id: String,
    /// What engine, volumes and network know it by. No task of the cluster has this id.
    pub task: TaskId,
    pub name: String,
    /// Milliseconds since 1970.
    pub created_ms: i64,
    pub spec: StandaloneSpec,
    /// False until all of it is there: what a crash leaves of it is removed.
    #[serde(default)]
    pub made: bool,
    #[serde(default)]
    pub past: Past,
    /// Its program ran when this was written.
    #[serde(default)]
    pub runs: bool,
    /// How it ended last.
    #[serde(default)]
    pub exit: Option<Exit>,
    /// Where it is on networks of this host while it runs, in the order of its links.
    #[serde(default)]
    pub places: Vec<TaskAttachment>,
    /// Its volumes without a name.
    #[serde(default)]
    pub volumes: Vec<String>,
    /// It is being removed, with those volumes or without.
    #[serde(default)]
    pub removing: Option<bool>,
}

pub(super) fn path(dir: &Path, id: &str) -> PathBuf {
    dir.join(format!("{id}.json"))
}

impl Record {
    /// The record of a container that is about to be created.
    pub(super) fn new(id: String, task: TaskId, name: String, created_ms: i64, spec: StandaloneSpec) -> Self {
        Self {
            id,
            task,
            name,
            created_ms,
            spec,
            made: false,
            past: Past::default(),
            runs: false,
            exit: None,
            places: Vec::new(),
            volumes: Vec::new(),
            removing: None,
        }
    }

    /// Written when this returns, also for a host that stops hard.
    pub(super) async fn save(&self, dir: &Path) -> std::io::Result<()> {
        let (path, text) = (path(dir, &self.id), serde_json::to_vec(self)?);
        tokio::task::spawn_blocking(move || pki::write_private_file(&path, &text)).await?
    }

    fn read(text: &[u8]) -> serde_json::Result<Self> {
        let mut record: Self = serde_json::from_slice(text)?;
        let spec = &mut record.spec;
        // While `bridge` was the only network of a host, its containers had no wish for it, and their files this key.
        // Without a wish they would have been taken off all networks.
        let is_on_bridge = spec.networks.is_empty() && matches!(spec.network_mode.as_str(), "" | "default" | "bridge");
        if is_on_bridge && serde_json::from_slice::<BTreeMap<String, IgnoredAny>>(text)?.contains_key("addr") {
            spec.networks.push(NetworkWish { network: "bridge".to_owned(), ..NetworkWish::default() });
        }
        Ok(record)
    }

    /// `None` when there is none that can be read.
    pub(super) fn load(dir: &Path, id: &str) -> Option<Self> {
        Self::read(&std::fs::read(path(dir, id)).ok()?).ok()
    }

    /// All that can be read; the others are told of and stay where they are.
    pub(super) fn load_all(dir: &Path) -> std::io::Result<Vec<Self>> {
        let mut records = Vec::new();
        for entry in std::fs::read_dir(dir)? {
            let path = entry?.path();
            if path.extension().is_none_or(|extension| extension != "json") {
                continue;
            }
            let read = std::fs::read(&path).and_then(|text| Ok(Self::read(&text)?));
            match read {
                Ok(record) => records.push(record),
                Err(error) => {
                    let (id, error) = (path.file_stem().unwrap_or_default().display(), chain(&error));
                    tracing::error!(path = %path.display(), error, "damaged container: remove it with \"swarm rm -f {id}\", which deletes its files outside volumes");
                }
            }
        }
        Ok(records)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_record_is_read_as_it_was_written_and_a_short_one_has_defaults() {
        let dir = tempfile::tempdir().expect("temp dir");
        let text = format!(r#"{{"id":"a","task":"{}","name":"web","created_ms":5,"spec":{{}}}}"#, TaskId(7));
        let short: Record = serde_json::from_str(&text).expect("what an earlier version wrote");
        assert_eq!((short.made, short.spec.clone()), (false, StandaloneSpec::default()));
        let record = Record { made: true, exit: Some(Exit { code: 3, ..Exit::default() }), ..short };
        record.save(dir.path()).await.expect("written");
        std::fs::write(dir.path().join("b.json"), "{").expect("written");
        assert_eq!(Record::load_all(dir.path()).expect("read"), [record]);
    }

    #[test]
    fn a_container_from_before_there_were_other_networks_stays_on_bridge() {
        let networks = |mode: &str, more: &str| {
            let spec = format!(r#"{{"network_mode":"{mode}","networks":[]}}"#);
            let text =
                format!(r#"{{"id":"a","task":"{}","name":"web","created_ms":5,"spec":{spec}{more}}}"#, TaskId(7));
            let record = Record::read(text.as_bytes()).expect("a record");
            record.spec.networks.into_iter().map(|wish| wish.network).collect::<Vec<_>>()
        };
        for mode in ["", "default", "bridge"] {
            assert_eq!(networks(mode, r#","addr":null"#), ["bridge"], "{mode}");
            assert!(networks(mode, "").is_empty(), "it was taken off all");
        }
        assert!(networks("host", r#","addr":null"#).is_empty());
    }
}
