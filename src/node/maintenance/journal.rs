//! The steps that this node has begun. An entry is on disk before the step has any effect.

use fsutil::Fsync;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::{Path, PathBuf};
use swarm_core::model::StepResult;

/// More than the last one, because a deposed leader can repeat an older instruction.
const ENTRIES_MAX: usize = 32;

/// The journal cannot be used, so the step was not carried out.
#[derive(Debug, thiserror::Error)]
pub(super) enum JournalError {
    #[error("cannot access {}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("{} is damaged ({source}); remove it to let this node run steps again", path.display())]
    Damaged { path: PathBuf, source: serde_json::Error },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Entry {
    step: u64,
    /// The kernel's boot ID when the step began.
    pub boot_id: String,
    pub result: Option<StepResult>,
}

pub(super) struct Journal {
    path: PathBuf,
    entries: Vec<Entry>,
}

impl Journal {
    pub async fn open(dir: &Path) -> Result<Self, JournalError> {
        let path = dir.join("steps.json");
        let entries = match tokio::fs::read(&path).await {
            Ok(bytes) => {
                serde_json::from_slice(&bytes).map_err(|source| JournalError::Damaged { path: path.clone(), source })?
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(source) => return Err(JournalError::Io { path, source }),
        };
        Ok(Self { path, entries })
    }

    pub fn entry(&self, step: u64) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.step == step)
    }

    pub async fn begin(&mut self, step: u64, boot_id: &str) -> Result<(), JournalError> {
        self.entries.push(Entry { step, boot_id: boot_id.to_owned(), result: None });
        self.entries.drain(..self.entries.len().saturating_sub(ENTRIES_MAX));
        self.save().await
    }

    pub async fn end(&mut self, step: u64, result: StepResult) -> Result<(), JournalError> {
        if let Some(entry) = self.entries.iter_mut().find(|entry| entry.step == step) {
            entry.result = Some(result);
        }
        self.save().await
    }

    async fn save(&self) -> Result<(), JournalError> {
        let (path, entries) = (self.path.clone(), self.entries.clone());
        let saved = tokio::task::spawn_blocking(move || write(&path, &entries)).await;
        saved
            .unwrap_or_else(|error| Err(error.into()))
            .map_err(|source| JournalError::Io { path: self.path.clone(), source })
    }
}

fn write(path: &Path, entries: &[Entry]) -> io::Result<()> {
    if let Some(dir) = path.parent().filter(|dir| !dir.exists()) {
        std::fs::create_dir_all(dir)?;
        dir.parent().map(|parent| std::fs::File::open(parent)?.sync_all()).transpose()?;
    }
    let bytes = serde_json::to_vec(entries)?;
    fsutil::replace(path, &fsutil::temporary_for(path), &bytes, fsutil::PRIVATE, Fsync::FileAndDirectory)
}
