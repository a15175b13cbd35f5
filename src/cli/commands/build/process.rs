//! Child processes and temporary files that do not outlive an interrupted command.

use crate::error::{CliError, Result};
use crate::platform::{self, Signal, Signals};
use std::fs::File;
use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tokio::process::{Child, Command};

/// How long an interrupted builder may take to clean up before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long a program may take to answer a question. It may have to connect over SSH.
const QUERY_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs `work`, and drops it when a signal ends the command, so that its destructors run.
///
/// Signal handlers stay installed for the life of the process, so `work` must be all that is left to do.
pub async fn interruptible(work: impl Future<Output = Result<()>>) -> Result<()> {
    let mut wanted = vec![Signal::Int, Signal::Term];
    // Under nohup, SIGHUP must stay ignored.
    wanted.extend(std::io::stderr().is_terminal().then_some(Signal::Hup));
    let mut signals = Signals::listen(&wanted)?;
    tokio::select! {
        biased;
        signal = signals.next() => Err(signal.exit()),
        done = work => done,
    }
}

/// A child that is stopped and waited for when it is dropped, before the files that it writes are removed.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = platform::terminate(&mut self.0);
        let deadline = Instant::now() + STOP_TIMEOUT;
        while matches!(self.0.try_wait(), Ok(None)) && Instant::now() < deadline {
            std::thread::sleep(STOP_POLL_INTERVAL);
        }
        let _ = self.0.start_kill();
    }
}

/// A command that cleans up. It is started when this is dropped, also by an interrupt, and nobody waits for it.
pub struct Finally(pub Command);

impl Drop for Finally {
    fn drop(&mut self) {
        let _ = self.0.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    }
}

pub async fn run(command: &mut Command) -> std::io::Result<ExitStatus> {
    Running(command.spawn()?).0.wait().await
}

/// The standard output of a short command, or why it failed.
pub async fn query(command: &mut Command) -> std::result::Result<String, String> {
    let output = tokio::time::timeout(QUERY_TIMEOUT, command.stdin(Stdio::null()).kill_on_drop(true).output()).await;
    match output {
        Err(_) => Err(format!("no response within {} s", QUERY_TIMEOUT.as_secs())),
        Ok(Err(error)) if error.kind() == std::io::ErrorKind::NotFound => Err("not installed".to_owned()),
        Ok(Err(error)) => Err(error.to_string()),
        Ok(Ok(output)) if output.status.success() => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        Ok(Ok(output)) => {
            let errors = String::from_utf8_lossy(&output.stderr);
            Err(errors.lines().find(|line| !line.is_empty()).map_or(output.status.to_string(), str::to_owned))
        }
    }
}

/// A directory that Docker can use if it is a snap, which sees neither `/tmp` nor `/var/tmp`.
fn snap_directory(search_path: &std::ffi::OsStr, home: &std::path::Path) -> Option<PathBuf> {
    let found = std::env::split_paths(search_path).find(|directory| directory.join("docker").exists())?;
    let common = home.join("snap/docker/common");
    (found.ends_with("snap/bin") && std::fs::create_dir_all(&common).is_ok()).then_some(common)
}

/// `$TMPDIR`, else `/var/tmp`: images are large, and `/tmp` is often in memory.
fn scratch_root() -> PathBuf {
    let named = std::env::var_os("TMPDIR").and_then(|path| std::path::absolute(path).ok());
    named
        .or_else(|| snap_directory(&std::env::var_os("PATH")?, &std::env::home_dir()?))
        .or_else(|| Some(PathBuf::from("/var/tmp")).filter(|path| path.is_absolute() && path.is_dir()))
        .unwrap_or_else(std::env::temp_dir)
}

fn no_scratch(error: std::io::Error) -> CliError {
    CliError::hinted(format!("cannot create a temporary file: {error}"), "set TMPDIR to a writable directory")
}

/// A directory that only this user can read.
pub fn scratch_directory() -> Result<TempDir> {
    platform::private_tempdir("swarm-build-", &scratch_root()).map_err(no_scratch)
}

/// A file without a name.
pub fn scratch_file() -> Result<File> {
    tempfile::tempfile_in(scratch_root()).map_err(no_scratch)
}

#[cfg(test)]
mod tests {
    #[test]
    fn builds_go_to_the_snap_s_directory_only_if_that_is_the_docker_in_use() {
        let home = tempfile::tempdir().unwrap();
        let [snap, usual] = ["snap/bin", "usr/bin"].map(|name| home.path().join(name));
        for directory in [&snap, &usual] {
            std::fs::create_dir_all(directory).unwrap();
            std::fs::write(directory.join("docker"), "").unwrap();
        }
        let chosen = |order| super::snap_directory(&std::env::join_paths(order).unwrap(), home.path());
        assert_eq!(chosen([&usual, &snap]), None);
        assert_eq!(chosen([&snap, &usual]), Some(home.path().join("snap/docker/common")));
    }
}
