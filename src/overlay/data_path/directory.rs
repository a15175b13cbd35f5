//! The directory by which a data path process is found. Only root can enter it, and all releases share its files:
//!
//! | File | Purpose |
//! |---|---|
//! | `control.sock` | Sends the handover on each connection, then takes requests |
//! | `lock` | The process holds a POSIX write lock, so the kernel names it even if it hangs. It exits if the file is removed. |
//! | `stderr` | The last process's warnings, and why it failed |
//!
//! SIGTERM makes the process close its descriptors and then release the lock.

use helper::{lock, socket, stderr};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const CONTROL: &str = "control.sock";
const LOCK: &str = "lock";
const STDERR: &str = "stderr";
/// How long the process gets to release its lock after each signal.
const SIGNALS: [(Signal, Duration); 2] =
    [(Signal::SIGTERM, Duration::from_secs(1)), (Signal::SIGKILL, Duration::from_secs(5))];
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(1);

#[derive(Clone, Debug)]
pub(super) struct Directory(pub PathBuf);

impl Directory {
    /// That of the fabric with this run directory.
    pub fn below(run_dir: &Path) -> Self {
        Self(std::path::absolute(run_dir).unwrap_or_else(|_| run_dir.to_owned()).join("data-path"))
    }

    /// Creates the directory, and an empty file for a new process's standard error.
    pub fn create(&self) -> io::Result<File> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
        stderr::create(&self.0.join(STDERR))
    }

    /// The end of what the last process wrote, on one line.
    pub fn last_error(&self) -> String {
        stderr::tail(&self.0.join(STDERR))
    }

    pub fn connect(&self) -> io::Result<UnixStream> {
        socket::connect(&self.0, CONTROL)
    }

    /// Makes the caller the directory's process for as long as it keeps the returned file.
    pub fn claim(&self) -> io::Result<(File, UnixListener)> {
        let lock = lock::exclusive(&self.0.join(LOCK))?;
        let _ = fs::remove_file(self.0.join(CONTROL));
        Ok((lock, socket::bind(&self.0, CONTROL)?))
    }

    fn process(&self) -> Option<Pid> {
        lock::holder(&self.0.join(LOCK))
    }

    /// Ends the process, if there is one.
    pub fn end_process(&self) {
        for (signal, timeout) in SIGNALS {
            let Some(pid) = self.process() else { return };
            let (_, deadline) = (kill(pid, signal), Instant::now() + timeout);
            while self.process() == Some(pid) && Instant::now() < deadline {
                std::thread::sleep(EXIT_POLL_INTERVAL);
            }
        }
    }

    /// Ends the process and removes the directory.
    pub fn remove(&self) {
        self.end_process();
        let _ = fs::remove_dir_all(&self.0);
    }
}
