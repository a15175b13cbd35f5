//! Containers that stand still for work of the daemon's own, such as making an image of one. A daemon that dies meanwhile
//! leaves a marker, by which the next one knows that nobody else wanted them to.

use std::io;
use std::time::Duration;

use super::link::Link;
use super::{Containers, Error, Result, Status, blocking, check_id, io_error, write_private};
use crate::shim::protocol::{HELD_FILE as MARKER, Request, Response};

const THAW_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Keeps a container frozen until it is dropped, or its limit has passed.
pub struct Frozen {
    containers: Containers,
    id: String,
    _link: Link,
}

impl Frozen {
    /// Whether no process of the container has run since it was frozen.
    pub fn is_intact(&self) -> bool {
        self.containers.is_paused(&self.id) && self.containers.run_dir(&self.id).join(MARKER).exists()
    }
}

impl Containers {
    /// Has the shim freeze a running container, and thaw it after `limit` at the latest, whatever becomes of the daemon.
    pub async fn freeze_for(&self, id: &str, limit: Duration) -> Result<Frozen> {
        let mut link = self.link(id).await?;
        let request = Request::Freeze { limit_ms: u64::try_from(limit.as_millis()).unwrap_or(u64::MAX) };
        let refused = |message: String| Error::Refused { id: id.to_owned(), message };
        if let Response::Failed { message, .. } =
            link.ask(&request).await.map_err(|error| self.link_error(id, error))?
        {
            let is_old = message.contains("does not support");
            return Err(refused(if is_old {
                "an earlier release started it; restart it once".to_owned()
            } else {
                message
            }));
        }
        Ok(Frozen { containers: self.clone(), id: id.to_owned(), _link: link })
    }

    /// Whether its shim has frozen it for [`Self::freeze_for`]. Only the shim's marker is empty.
    pub fn is_briefly_frozen(&self, id: &str) -> bool {
        self.run_dir(id).join(MARKER).metadata().is_ok_and(|marker| marker.len() == 0)
    }

    /// Waits for the end of such a freeze. A standby's recurs every few seconds, and must not fail a user's command.
    pub(super) async fn thawed(&self, id: &str) {
        // A shim that has died thaws nothing.
        while self.is_briefly_frozen(id) && matches!(self.status(id).await, Ok(Status::Paused { .. })) {
            tokio::time::sleep(THAW_POLL_INTERVAL).await;
        }
    }

    /// As [`Self::pause`], until [`Self::resume`] or the next daemon's [`Self::let_go_all`].
    pub async fn hold(&self, id: &str) -> Result<()> {
        check_id(id)?;
        let path = self.run_dir(id).join(MARKER);
        // What does not run has no such directory, which is told in better words below.
        match write_private(&path, b"daemon") {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(io_error("write", &path)(error)),
            Ok(()) | Err(_) => {}
        }
        let frozen = self.freeze(id, true).await;
        if frozen.is_err() {
            self.forget_hold(id)?;
        }
        frozen
    }

    /// Lets those go on that a daemon held when it died, and names them. For the start of a daemon, before it holds any.
    pub async fn let_go_all(&self) -> Result<Vec<String>> {
        let mut gone_on = Vec::new();
        for id in self.list()? {
            if !self.run_dir(&id).join(MARKER).exists() {
                continue;
            }
            let cgroup = self.cgroup(&id)?;
            if cgroup.is_frozen() {
                blocking(move || cgroup.freeze(false)).await??;
                gone_on.push(id.clone());
            }
            self.forget_hold(&id)?;
        }
        Ok(gone_on)
    }

    /// From here on it stands still, or goes, because a user wants it.
    pub(super) fn forget_hold(&self, id: &str) -> Result<()> {
        let path = self.run_dir(id).join(MARKER);
        match std::fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(io_error("remove", &path)(error)),
            Ok(()) | Err(_) => Ok(()),
        }
    }
}
