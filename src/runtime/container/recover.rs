//! Finding the containers again after the daemon, or the host, was away.

use std::io;
use std::time::Duration;

use super::exec_files::SweepOnDrop;
use super::{Containers, Error, Exit, KILL_MS_MAX, Result, Status, blocking, io_error};
use crate::shim::exit_file;
use crate::shim::log::now_ns;
use crate::shim::protocol::PID_FILE;

/// A container found on disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovered {
    pub id: String,
    pub found: Found,
}

/// What has become of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Found {
    /// Its shim answers.
    Alive(Status),
    /// It ended, perhaps while nobody looked.
    Ended(Exit),
    /// Its shim is gone without a record. Whatever was left of it has been killed, and this exit recorded.
    Lost(Exit),
}

/// A daemon that starts asks its shims in turn, and serves nothing meanwhile.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(2);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Containers {
    /// As [`Self::status`], with a short timeout. After [`Error::Timeout`] the shim exists and has recorded no exit.
    pub async fn status_at_startup(&self, id: &str) -> Result<Status> {
        self.status_within(id, STARTUP_TIMEOUT).await
    }

    /// Looks at each of these containers once: adopts those whose shim answers, reports those that ended, and kills what
    /// is left of those whose shim was killed or that a reboot ended. One that cannot be judged, such as one whose shim
    /// lives but does not answer in time, is logged and left out, unharmed.
    pub async fn recover(&self, ids: Vec<String>) -> Result<Vec<Recovered>> {
        let mut out = Vec::new();
        for id in ids {
            let found = match self.status_at_startup(&id).await {
                Ok(Status::Exited(exit)) => Ok(Found::Ended(exit)),
                Ok(status) => {
                    // An earlier release may have left files.
                    drop(SweepOnDrop(self.run_dir(&id)));
                    Ok(Found::Alive(status))
                }
                Err(Error::NotFound(_)) => self.bury(&id).await,
                Err(error) => Err(error),
            };
            match found {
                Ok(found) => out.push(Recovered { id, found }),
                Err(error) => {
                    let cause = std::error::Error::source(&error).map(ToString::to_string).unwrap_or_default();
                    tracing::error!(id, %error, cause, "cannot determine the container's state; leaving it unchanged");
                }
            }
        }
        Ok(out)
    }

    /// Ends a container of which nothing can be learned any more: kills its processes, and its shim unless that
    /// records the end. Returns how it ended, once nothing of it runs; on an error something may. An unknown id is
    /// success.
    pub async fn put_down(&self, id: &str) -> Result<Exit> {
        let cgroup = self.cgroup(id)?;
        let killed = blocking(move || {
            if cgroup.is_frozen() {
                cgroup.freeze(false)?; // On v1 a frozen process does not even die.
            }
            cgroup.kill()
        });
        if self.exit(id)?.is_none() {
            killed.await??;
        }
        match self.bury(id).await? {
            Found::Ended(exit) | Found::Lost(exit) => Ok(exit),
            Found::Alive(_) => Err(Error::Running(id.to_owned())),
        }
    }

    /// As [`Self::stop`], for a container whose shim hangs. A database must still get its chance to shut down cleanly.
    pub(super) async fn stop_without_shim(&self, id: &str, signal: i32, grace: Duration) -> Result<Exit> {
        tracing::warn!(container = id, "the container's shim does not respond; sending the stop signal directly");
        let cgroup = self.cgroup(id)?;
        // The main process is the oldest one.
        let aged = cgroup.processes().into_iter().filter_map(|pid| Some((crate::shim::start_time(pid)?, pid)));
        if let Some((_, pid)) = aged.min() {
            // SAFETY: kill(2) takes plain numbers; the pid was read from the cgroup just now.
            unsafe { libc::kill(pid, signal) };
            if cgroup.is_frozen() {
                cgroup.freeze(false)?;
            }
            let began = tokio::time::Instant::now();
            while began.elapsed() < grace && cgroup.processes().contains(&pid) {
                tokio::time::sleep(EXIT_POLL_INTERVAL).await;
            }
        }
        self.kill(id).await
    }

    async fn bury(&self, id: &str) -> Result<Found> {
        self.end_silent_shim(id).await?;
        if let Some(exit) = self.exit(id)? {
            return Ok(Found::Ended(exit));
        }
        let cgroup = self.cgroup(id)?;
        let oom_killed = cgroup.oom_kills() > 0;
        blocking(move || cgroup.remove()).await??;
        let _ = std::fs::remove_dir_all(self.run_dir(id));
        let exit = Exit {
            code: 128 + libc::SIGKILL,
            signal: Some(libc::SIGKILL),
            oom_killed,
            started_at_ms: 0,
            finished_at_ms: now_ns() / 1_000_000,
            error: Some(
                "the container's shim was killed or the host was restarted; its exit status is unknown".to_owned(),
            ),
        };
        match exit_file::write(&self.state_dir(id), &self.run_dir(id), &exit, "daemon") {
            // Deleted meanwhile, or never made.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            // The container is dead either way, and callers must be able to remove it.
            Err(error) => tracing::warn!(container = id, %error, "cannot record the exit of a container"),
            Ok(()) => {}
        }
        Ok(Found::Lost(exit))
    }

    /// A shim between its container's end and its own, or one that lost its socket: it gets time to end.
    pub(super) async fn end_silent_shim(&self, id: &str) -> Result<()> {
        let path = self.run_dir(id).join(PID_FILE);
        let text = match std::fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(io_error("read", &path)(error)),
        };
        let mut numbers = text.split_whitespace();
        let (Some(pid), Some(start)) = (
            numbers.next().and_then(|text| text.parse::<i32>().ok()),
            numbers.next().and_then(|text| text.parse::<u64>().ok()),
        ) else {
            return Ok(());
        };
        let alive = || crate::shim::start_time(pid) == Some(start);
        let give_up = tokio::time::Instant::now() + Duration::from_millis(KILL_MS_MAX / 4);
        while alive() && tokio::time::Instant::now() < give_up {
            // Not our child, so its end can only be looked for.
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        if alive() {
            // SAFETY: plain numbers; process id and start time together name the shim.
            unsafe { libc::kill(pid, libc::SIGKILL) };
        }
        Ok(())
    }
}
