//! Records the history of stacks on every node, and collects it on the managers. The crate `history` has its files.

mod attribution;
mod collector;
mod events;
pub mod peer;
mod recorder;
pub mod report;

use crate::Ports;
use crate::backend::{Cluster, Failure};
use crate::handlers::usage;
use ::history::{Archive, Limits, Spool};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use swarm_core::{ClusterId, NodeId, WallTime};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub struct History {
    dir: PathBuf,
    cluster: Arc<dyn Cluster>,
    /// Opened at their first use, and again when this node has become another.
    files: Mutex<Option<Files>>,
    /// What the last round of collection could not get. `None` before the first.
    gaps: watch::Sender<Option<Vec<String>>>,
}

struct Files {
    owner: (ClusterId, NodeId),
    spool: Spool,
    archive: Archive,
}

impl Files {
    /// The files of another cluster are deleted. So is the spool of another node ID, whose minutes would be counted again.
    fn open(dir: &Path, owner @ (cluster, node): (ClusterId, NodeId)) -> io::Result<Self> {
        let archive_dir = dir.join(format!("hours-{cluster}"));
        let spool_dir = dir.join(format!("minutes-{node}"));
        let files =
            Self { owner, spool: Spool::open(&spool_dir)?, archive: Archive::open(&archive_dir, Limits::default())? };
        for entry in std::fs::read_dir(dir)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() && entry.path() != archive_dir && entry.path() != spool_dir {
                std::fs::remove_dir_all(entry.path())?;
            }
        }
        Ok(files)
    }
}

impl History {
    /// Starts the background tasks, which end with `shutdown`.
    pub fn start(
        dir: PathBuf,
        ports: &Ports,
        usage: watch::Receiver<Arc<usage::Report>>,
        shutdown: &CancellationToken,
    ) -> Arc<Self> {
        let cluster = Arc::clone(&ports.cluster);
        let history = Arc::new(Self { dir, cluster, files: Mutex::default(), gaps: watch::Sender::default() });
        let tasks = ports.cluster.background_tasks();
        let (own, own_ports) = (Arc::clone(&history), ports.clone());
        tasks.spawn("history-recorder", shutdown, move || recorder::run(own.clone(), own_ports.clone(), usage.clone()));
        let (own, own_ports) = (Arc::clone(&history), ports.clone());
        tasks.spawn("history-collector", shutdown, move || collector::run(own.clone(), own_ports.clone()));
        history
    }

    /// Runs `work` on a blocking thread, with this node's files.
    async fn with_files<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&mut Files) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Failure> {
        let status = self.cluster.status();
        let owner = status.cluster.zip(status.node);
        let owner = owner.ok_or_else(|| Failure::Unavailable("this node is not part of a swarm".to_owned()))?;
        let history = Arc::clone(self);
        let done = tokio::task::spawn_blocking(move || {
            let mut slot = history.files.lock().unwrap_or_else(PoisonError::into_inner);
            let files = match slot.take().filter(|files| files.owner == owner) {
                Some(files) => files,
                None => Files::open(&history.dir, owner)?,
            };
            work(slot.insert(files))
        });
        let result = done.await.map_err(io::Error::other).flatten();
        result.map_err(|error| Failure::Internal(format!("cannot use the history in {}: {error}", self.dir.display())))
    }
}

/// The time from `now` until the next `offset` after a full minute.
fn until_next_minute(now: WallTime, offset: Duration) -> Duration {
    let passed = (now.0 - offset.as_millis() as i64).rem_euclid(60_000);
    Duration::from_millis(60_000 - passed.unsigned_abs())
}
