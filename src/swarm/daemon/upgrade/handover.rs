//! What one process of an upgrade passes to the next: the service manager's variables and sockets, and a [`Handover`]
//! on standard input, which keeps the unlock key out of the environment and off the disk.
//!
//! Different versions meet here, so fields may only be added, each with a default.

use crate::daemon::systemd::Notifier;
use nix::sys::signal::SigSet;
use serde::{Deserialize, Serialize};
use std::io::{self, Write as _};
use std::os::fd::{AsRawFd as _, OwnedFd, RawFd};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use swarm_core::feature;
use swarm_core::model::NodeDescription;

/// Set if standard input holds a [`Handover`].
const VARIABLE: &str = "SWARM_HANDOVER";
/// sd_listen_fds(3).
const FIRST_SOCKET: RawFd = 3;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::daemon) struct Handover {
    pub role: Role,
    /// The number of listening sockets, from descriptor 3 on.
    pub sockets: u32,
    /// On a manager with autolock.
    pub unlock_key: Option<String>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(in crate::daemon) enum Role {
    #[default]
    Daemon,
    /// The old binary, which supervises the trial.
    Guard(Plan),
    /// The new binary, not installed yet. It advertises at most the old one's feature level, so that the cluster's
    /// level cannot rise while a rollback is possible.
    Trial { step: u64, feature_level: u32 },
}

impl Role {
    /// Fails the trial if the old binary is too old, so that it takes the node back before anything has changed.
    pub(in crate::daemon) fn check_predecessor(&self) -> Result<(), String> {
        match self {
            Self::Trial { feature_level, .. } if *feature_level < feature::LEVEL_MIN => Err(format!(
                "cannot upgrade a running release before {0}: run \"swarm upgrade\" with release {0} first",
                feature::RELEASE_MIN
            )),
            Self::Trial { .. } | Self::Daemon | Self::Guard(_) => Ok(()),
        }
    }

    pub(in crate::daemon) fn limit_feature_level(&self, mut description: NodeDescription) -> NodeDescription {
        if let Self::Trial { feature_level, .. } = self {
            description.engine_labels.entry(feature::LABEL.to_owned()).or_insert_with(|| feature_level.to_string());
        }
        description
    }
}

/// The binary that a node is to install.
#[derive(Clone, Serialize, Deserialize)]
pub(in crate::daemon) struct Plan {
    pub step: u64,
    pub sha256: String,
    /// For the trial, from its start to its exit.
    pub timeout: Duration,
}

impl Handover {
    /// `None` at an ordinary start.
    ///
    /// # Safety
    /// No other thread may be running.
    pub(in crate::daemon) unsafe fn take() -> io::Result<Option<Self>> {
        if std::env::var_os(VARIABLE).is_none() {
            return Ok(None);
        }
        // SAFETY: the caller guarantees that this is the only thread.
        unsafe { std::env::remove_var(VARIABLE) };
        let handover = serde_json::from_reader(io::stdin().lock())?;
        nix::unistd::dup2_stdin(std::fs::File::open("/dev/null")?)?;
        Ok(Some(handover))
    }
}

/// Starts binaries with this process's command line.
pub(in crate::daemon) struct Launcher {
    pub(super) notifier: Notifier,
    /// Duplicates, whose numbers are above those of the originals.
    sockets: Vec<OwnedFd>,
}

impl Launcher {
    /// `sockets` are those that the service manager passed.
    pub(in crate::daemon) fn new(notifier: Notifier, sockets: &[OwnedFd]) -> io::Result<Self> {
        Ok(Self { notifier, sockets: sockets.iter().map(OwnedFd::try_clone).collect::<io::Result<_>>()? })
    }

    pub(super) fn command(&self, binary: &Path, role: Role, unlock_key: Option<String>) -> io::Result<Command> {
        let sockets: Vec<RawFd> = self.sockets.iter().map(OwnedFd::as_raw_fd).collect();
        let handover = Handover { role, sockets: sockets.len().try_into().map_err(io::Error::other)?, unlock_key };
        // It is far smaller than a pipe's buffer.
        let (reader, mut writer) = io::pipe()?;
        writer.write_all(&serde_json::to_vec(&handover)?)?;
        let mut command = Command::new(binary);
        command.args(std::env::args_os().skip(1)).env(VARIABLE, "1").stdin(reader);
        // SAFETY: the closure makes only system calls and allocates nothing.
        unsafe {
            command.pre_exec(move || {
                for (socket, number) in sockets.iter().zip(FIRST_SOCKET..) {
                    nix::errno::Errno::result(libc::dup2(*socket, number))?;
                }
                Ok(SigSet::empty().thread_set_mask()?)
            });
        }
        Ok(command)
    }

    /// Replaces this process, which keeps its ID and so its supervisor. Returns only the message of a failure.
    pub(super) fn exec(&self, binary: &Path, role: Role, unlock_key: Option<String>) -> String {
        self.notifier.allow_time_to_start();
        let error = match self.command(binary, role, unlock_key) {
            Ok(mut command) => command.envs(self.notifier.environment()).exec(),
            Err(error) => error,
        };
        format!("cannot execute {}: {error}", binary.display())
    }
}

/// Children that outlive a daemon, such as the proxy, are still children after an exec. Collects each when it exits.
pub(in crate::daemon) fn reap_inherited_children() {
    let children = std::fs::read_to_string("/proc/thread-self/children").unwrap_or_default();
    for pid in children.split_whitespace().filter_map(|pid| pid.parse().ok()).map(nix::unistd::Pid::from_raw) {
        let wait = move || while nix::sys::wait::waitpid(pid, None) == Err(nix::Error::EINTR) {};
        if let Err(error) = std::thread::Builder::new().name("reaper".to_owned()).spawn(wait) {
            tracing::warn!(%error, %pid, "cannot wait for an inherited child process");
        }
    }
}
