//! Runs the node's maintenance command so that it outlives the daemon.
//!
//! A shell waits for the command and writes its exit status to a file. That shell holds a file lock, so any later
//! daemon can tell a command that still runs from one that was killed.

use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use swarm_core::model::{StepOutcome, StepResult};
use systemctl::is_shutdown_pending;
use tokio::time::sleep;

/// The lock is this shell's standard input, which the command and the daemons that it starts must not inherit.
const SUPERVISOR: &str = r#"/bin/sh -c "$1" </dev/null; echo "$2 $?" >"$3""#;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Shells report death by signal N as this plus N.
const SIGNAL_BASE: u8 = 128;

/// The command was not started.
#[derive(Debug, thiserror::Error)]
pub(super) enum StartError {
    #[error("no maintenance command is configured")]
    NotConfigured,
    #[error("the command of an earlier run is still running")]
    Busy,
    #[error("cannot start the command: {0}")]
    Io(#[from] io::Error),
}

/// The command of one step.
pub(super) struct Command {
    step: String,
    lock: PathBuf,
    status: PathBuf,
    output: PathBuf,
}

impl Command {
    pub fn new(dir: &Path, step: u64) -> Self {
        let [lock, status, output] = ["lock", "status", "output.log"].map(|name| dir.join(name));
        Self { step: format!("{step:016x}"), lock, status, output }
    }

    pub fn start(&self, script: Option<&str>) -> Result<(), StartError> {
        let script = script.ok_or(StartError::NotConfigured)?;
        let lock = self.try_lock()?.ok_or(StartError::Busy)?;
        let output = create(&self.output)?;
        let mut shell = tokio::process::Command::new("/bin/sh");
        shell.args(["-c", SUPERVISOR, "swarm-maintenance", script, &self.step]).arg(std::path::absolute(&self.status)?);
        shell.stdin(lock).stdout(output.try_clone()?).stderr(output).current_dir("/").process_group(0).spawn()?;
        tracing::info!(output = %self.output.display(), "started the maintenance command");
        Ok(())
    }

    /// `None` while a command runs.
    fn try_lock(&self) -> io::Result<Option<File>> {
        let file = create(&self.lock)?;
        match file.try_lock() {
            Ok(()) => Ok(Some(file)),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    /// Waits for the command, and for a reboot that it has asked for. `rebooted`: since the step began.
    pub async fn finished(&self, rebooted: bool) -> StepResult {
        while matches!(self.try_lock(), Ok(None)) {
            sleep(POLL_INTERVAL).await;
        }
        let text = std::fs::read_to_string(&self.status).unwrap_or_default();
        let status = text.strip_prefix(&self.step).and_then(|status| status.trim().parse::<u8>().ok());
        let failed = |how| StepResult::new(StepOutcome::Failed, format!("{how} (output: {})", self.output.display()));
        if let Some(status @ 1..=SIGNAL_BASE) = status {
            return failed(format!("the command exited with status {status}"));
        }
        if rebooted {
            return StepResult::new(StepOutcome::Succeeded, "rebooted");
        }
        while is_shutdown_pending().await {}
        match status {
            Some(0) => StepResult::new(StepOutcome::Succeeded, ""),
            Some(status) => failed(format!("the command exited with status {status}")),
            None => failed("the command was killed".to_owned()),
        }
    }
}

fn create(path: &Path) -> io::Result<File> {
    File::options().write(true).create(true).truncate(true).mode(fsutil::PRIVATE).open(path)
}
