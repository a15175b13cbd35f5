//! Cgroups of containers with `--cgroup-parent`, or started while the daemon had another parent.
//! A running container is never moved, so after the
//! daemon's parent changes (it now runs under systemd, for example) it has to be managed where it is.

use std::collections::HashMap;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Cgroup paths by container ID.
#[derive(Debug)]
pub(super) struct ForeignCgroups(Mutex<HashMap<String, String>>);

impl ForeignCgroups {
    /// Reads the OCI configuration that each shim left in `run_dir`.
    pub(super) fn scan(run_dir: &Path, parent: &str) -> Self {
        let foreign = std::fs::read_dir(run_dir).into_iter().flatten().flatten().filter_map(|entry| {
            let id = entry.file_name().into_string().ok()?;
            let config = std::fs::read(entry.path().join("config.json")).ok()?;
            let config: serde_json::Value = serde_json::from_slice(&config).ok()?;
            let path = config.pointer("/linux/cgroupsPath")?.as_str()?;
            let (its_parent, leaf) = path.rsplit_once('/')?;
            (leaf == id && its_parent != parent).then(|| (id, path.to_owned()))
        });
        Self(Mutex::new(foreign.collect()))
    }

    pub(super) fn path(&self, id: &str) -> Option<String> {
        self.lock().get(id).cloned()
    }

    pub(super) fn insert(&self, id: &str, parent: &str) {
        self.lock().insert(id.to_owned(), format!("{parent}/{id}"));
    }

    /// Called when a container is deleted, and before it starts again.
    pub(super) fn forget(&self, id: &str) {
        self.lock().remove(id);
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
