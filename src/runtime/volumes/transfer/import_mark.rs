//! The mark of an import: `NAME/import-id` says that the volume has exactly what the import with that ID delivered.
//!
//! It arrives in the same rename as the data, and is durably removed before any container is given the volume. So the
//! importer can take its copy back without risk, even if it never learned whether the import ended.

use super::error::Result;
use super::staging::write_synced;
use crate::volumes::{self, VolumeError, Volumes, check, failed};
use fsutil::{if_present, may_exist};
use std::fs::{self, File};
use std::path::Path;
use swarm_model::trash::Disposal;

const IMPORT_ID: &str = "import-id";

/// Marks the copy in `staging`.
pub(super) fn write(staging: &Path, import_id: &str) -> Result<()> {
    Ok(write_synced(&staging.join(IMPORT_ID), import_id.as_bytes()).map_err(failed("write", staging))?)
}

impl Volumes {
    /// Called after the volume's watches have been told of its use, so that no import can bring a mark afterwards.
    pub(in crate::volumes) async fn clear_import_mark(&self, name: &str) -> volumes::Result<()> {
        let dir = self.dir.join(name);
        let mark = dir.join(IMPORT_ID);
        if !may_exist(&mark) {
            return Ok(());
        }
        self.locked(name, move |_, _| {
            let cleared = fs::remove_file(&mark).and_then(|()| File::open(&dir)?.sync_all());
            if_present(cleared).map(drop).map_err(failed("remove", &mark))
        })
        .await
    }

    /// The import that filled the volume, unless a container has been given the volume since. A mark that cannot be read
    /// proves nothing. It blocks.
    pub fn unused_import(&self, name: &str) -> Option<String> {
        check(name).ok()?;
        fs::read_to_string(self.dir.join(name).join(IMPORT_ID)).ok()
    }

    /// Deletes the volume only if [`Self::unused_import`] is `import_id`.
    pub async fn remove_import(&self, name: &str, import_id: &str) -> volumes::Result<()> {
        check(name)?;
        // A container that is given the volume meanwhile waits for the lock, and then finds no volume.
        self.remove_if(name, Disposal::Delete, || match self.unused_import(name).as_deref() == Some(import_id) {
            true => Ok(()),
            false => Err(VolumeError::UsedMeanwhile(name.to_owned())),
        })
        .await
        .map(drop)
    }
}
