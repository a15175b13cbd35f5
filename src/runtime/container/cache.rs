//! What the daemon remembers of its containers, so that a listing parses no file and asks no shim.
//!
//! The files and the shims remain the truth. A specification is checked against its file at each use, and a process is
//! remembered only from its start until the connection that waits for its end is closed.

use super::{Containers, DAMAGED, Error, Result, Status, check_id, io_error};
use crate::shim::protocol::SPEC_FILE;
use crate::spec::ContainerSpec;
use std::collections::{HashMap, HashSet};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

/// For a shim whose last request timed out. It is still asked, so that its recovery is noticed.
const SILENT_SHIM_TIMEOUT: Duration = Duration::from_millis(200);

/// A container's specification, as it was read.
#[derive(Debug)]
pub struct StoredSpec {
    pub spec: ContainerSpec,
    /// See [`Containers::created_at_ms`].
    pub created_at_ms: u64,
    /// The file's inode, size and change time.
    stamp: (u64, u64, i64, i64),
}

/// The process ID and the start time of a running container. Neither changes before it ends.
pub(super) type Started = OnceLock<(i32, u64)>;

#[derive(Debug, Default)]
pub(super) struct Cache(Mutex<Entries>);

#[derive(Debug, Default)]
struct Entries {
    revision: u64,
    specs: HashMap<String, Arc<StoredSpec>>,
    started: HashMap<String, Weak<Started>>,
    /// Keeps the entries of `started` from a start until the wait for the end begins.
    unawaited: HashMap<String, Arc<Started>>,
    silent: HashSet<String>,
}

impl Cache {
    fn lock(&self) -> MutexGuard<'_, Entries> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// After the container's specification was written or removed.
    pub fn spec_changed(&self, id: &str) {
        let mut entries = self.lock();
        entries.revision += 1;
        entries.specs.remove(id);
    }

    /// Lets the container's process be remembered until the result is dropped.
    pub fn watch(&self, id: &str) -> Arc<Started> {
        let mut entries = self.lock();
        let started = entries.started.get(id).and_then(Weak::upgrade).unwrap_or_default();
        entries.started.insert(id.to_owned(), Arc::downgrade(&started));
        started
    }

    /// As [`Self::watch`], until [`Self::take_unawaited`]. It does nothing if a wait has begun already.
    pub fn watch_until_awaited(&self, id: &str) {
        let started = self.watch(id);
        if Arc::strong_count(&started) == 1 {
            self.lock().unawaited.insert(id.to_owned(), started);
        }
    }

    pub fn take_unawaited(&self, id: &str) -> Option<Arc<Started>> {
        self.lock().unawaited.remove(id)
    }

    pub fn started(&self, id: &str) -> Option<Arc<Started>> {
        self.lock().started.get(id)?.upgrade()
    }

    /// Records whether the last request to the container's shim timed out.
    pub fn set_silent(&self, id: &str, is_silent: bool) {
        if is_silent {
            self.lock().silent.insert(id.to_owned());
        } else {
            self.lock().silent.remove(id);
        }
    }

    /// Before the record of its exit is removed.
    pub fn forget_run(&self, id: &str) {
        self.lock().started.remove(id);
        self.take_unawaited(id);
        self.set_silent(id, false);
    }
}

impl Containers {
    /// Changes whenever this daemon has created, described or deleted a container.
    pub fn revision(&self) -> u64 {
        self.inner.cache.lock().revision
    }

    /// As [`Self::spec`]. It returns the same `Arc` for as long as the file stays the same.
    pub fn stored_spec(&self, id: &str) -> Result<Arc<StoredSpec>> {
        check_id(id)?;
        let (path, revision) = (self.state_dir(id).join(SPEC_FILE), self.revision());
        let failed = |error: io::Error| match error.kind() {
            io::ErrorKind::NotFound => Error::NotFound(id.to_owned()),
            _ => io_error("read", &path)(error),
        };
        let meta = std::fs::metadata(&path).map_err(failed)?;
        let stamp = (meta.ino(), meta.len(), meta.ctime(), meta.ctime_nsec());
        if let Some(known) = self.inner.cache.lock().specs.get(id).filter(|known| known.stamp == stamp) {
            return Ok(Arc::clone(known));
        }
        let spec = serde_json::from_slice(&std::fs::read(&path).map_err(failed)?)
            .map_err(|error| io_error(DAMAGED, &path)(error.into()))?;
        let created_at_ms = u64::try_from(meta.mtime() * 1000 + meta.mtime_nsec() / 1_000_000).unwrap_or(0);
        let (stored, mut entries) = (Arc::new(StoredSpec { spec, created_at_ms, stamp }), self.inner.cache.lock());
        // The entry of a container that was deleted meanwhile would stay for ever.
        if entries.revision == revision {
            entries.specs.insert(id.to_owned(), Arc::clone(&stored));
        }
        Ok(stored)
    }

    /// As [`Self::status`], without asking the shim again. It is for showing a container, and does not notice a shim that hangs.
    pub async fn known_status(&self, id: &str) -> Result<Status> {
        let Some((pid, started_at_ms)) = self.inner.cache.started(id).and_then(|it| it.get().copied()) else {
            let is_silent = self.inner.cache.lock().silent.contains(id);
            return if is_silent { self.status_within(id, SILENT_SHIM_TIMEOUT).await } else { self.status(id).await };
        };
        Ok(match self.exit(id)? {
            Some(exit) => Status::Exited(exit),
            None if self.is_paused(id) => Status::Paused { pid, started_at_ms },
            None => Status::Running { pid, started_at_ms },
        })
    }

    /// Whether its program may have started and not ended. A shim that does not respond proves no exit.
    pub async fn may_run(&self, id: &str) -> bool {
        match self.known_status(id).await {
            Ok(Status::Running { .. } | Status::Paused { .. }) => true,
            Ok(Status::Created { .. } | Status::Exited(_)) | Err(Error::NotFound(_)) => false,
            Err(_) => matches!(self.exit(id), Ok(None)),
        }
    }

    /// As [`Self::status`], with a shorter timeout.
    pub(super) async fn status_within(&self, id: &str, limit: Duration) -> Result<Status> {
        tokio::time::timeout(limit, self.status(id)).await.map_err(|late| self.link_error(id, late.into()))?
    }
}
