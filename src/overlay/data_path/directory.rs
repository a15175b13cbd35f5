//! The directory by which a data path process is found. Only root can enter it, and all releases share its files:
//!
//! | File | Purpose |
//! |---|---|
//! | `control.sock` | Sends the handover on each connection, then takes requests |
//! | `lock` | The process holds a POSIX write lock, so the kernel names it even if it hangs. It exits if the file is removed. |
//! | `stderr` | The last process's warnings, and why it failed |
//!
//! SIGTERM makes the process close its descriptors and then release the lock.

use nix::fcntl::{FcntlArg, fcntl};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::fd::AsRawFd;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const CONTROL: &str = "control.sock";
const LOCK: &str = "lock";
const STDERR: &str = "stderr";
const STDERR_BYTES_MAX: i64 = 400;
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
        // The process that is being replaced keeps the old one.
        let _ = fs::remove_file(self.0.join(STDERR));
        File::create(self.0.join(STDERR))
    }

    /// The end of what the last process wrote, on one line.
    pub fn last_error(&self) -> String {
        let mut text = Vec::new();
        if let Ok(mut file) = File::open(self.0.join(STDERR)) {
            // Fails if the file is shorter.
            let _ = file.seek(SeekFrom::End(-STDERR_BYTES_MAX));
            let _ = file.read_to_end(&mut text);
        }
        String::from_utf8_lossy(&text).replace(char::is_control, " ").trim().to_owned()
    }

    /// Through a descriptor, because a socket's address has only 108 bytes.
    fn with_socket<T>(&self, use_path: impl FnOnce(String) -> io::Result<T>) -> io::Result<T> {
        let directory = File::open(&self.0)?;
        use_path(format!("/proc/self/fd/{}/{CONTROL}", directory.as_raw_fd()))
    }

    pub fn connect(&self) -> io::Result<UnixStream> {
        self.with_socket(UnixStream::connect)
    }

    /// Makes the caller the directory's process for as long as it keeps the returned file.
    pub fn claim(&self) -> io::Result<(File, UnixListener)> {
        let lock = File::options().create(true).append(true).open(self.0.join(LOCK))?;
        fcntl(lock.as_raw_fd(), FcntlArg::F_SETLK(&write_lock()))?;
        let _ = fs::remove_file(self.0.join(CONTROL));
        Ok((lock, self.with_socket(UnixListener::bind)?))
    }

    fn process(&self) -> Option<Pid> {
        let (file, mut lock) = (File::open(self.0.join(LOCK)).ok()?, write_lock());
        fcntl(file.as_raw_fd(), FcntlArg::F_GETLK(&mut lock)).ok()?;
        // Other values would make kill(2) signal a whole group.
        (lock.l_pid > 0).then(|| Pid::from_raw(lock.l_pid))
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

fn write_lock() -> libc::flock {
    libc::flock { l_type: libc::F_WRLCK as _, l_whence: libc::SEEK_SET as _, l_start: 0, l_len: 0, l_pid: 0 }
}
