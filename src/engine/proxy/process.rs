//! Starts, finds and ends proxy processes.
//!
//! The files in the run directory are shared with the proxies of other releases:
//!
//! | File | Purpose |
//! |---|---|
//! | `control.sock` | Speaks `proxy::protocol` |
//! | `handover.sock` | Answers each connection with the listening sockets |
//! | `identity` | The executable and network namespace of the process behind those two |
//! | `lock` | Every proxy process holds a read lock, so the kernel can name them, draining ones included |
//! | `stderr` | Why the last process failed |
//! | `warnings` | A FIFO with the proxy's warnings, one per line |

use super::control::Control;
use super::sandbox::{COMMAND, USER};
use helper::{descriptors, lock, socket, stderr};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs::{self, DirBuilder};
use std::io;
use std::net::TcpListener;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::broadcast;
use tokio::time::{sleep, timeout};

const CONTROL: &str = "control.sock";
const HANDOVER: &str = "handover.sock";
const IDENTITY: &str = "identity";
const STDERR: &str = "stderr";
pub(super) const LOCK: &str = "lock";
const EXECUTABLE: &str = "/proc/self/exe";

/// The two Unix sockets, and two ports in two address families.
pub(super) const DESCRIPTORS_MAX: usize = 6;
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(30);
/// How long open requests may take when the node leaves or the host shuts down.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Where the proxy's files are.
#[derive(Clone, Debug)]
pub struct ProxyDirs {
    /// Sockets and locks, which only root can reach.
    pub(super) run: PathBuf,
    /// The proxy's root directory, which holds only its access log.
    pub(super) root: PathBuf,
}

impl ProxyDirs {
    /// Below the daemon's directories.
    pub fn new(data_dir: &Path, run_dir: &Path) -> Self {
        let below = |dir: &Path| std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned()).join("proxy");
        Self { run: below(run_dir), root: below(data_dir) }
    }

    /// Makes the current process unreachable for later daemons.
    pub(super) fn unlink_sockets(&self) {
        for name in [HANDOVER, CONTROL] {
            let _ = fs::remove_file(self.run.join(name));
        }
    }

    /// The control and the handover socket of a new process.
    fn bind_sockets(&self) -> io::Result<[UnixListener; 2]> {
        Ok([socket::bind(&self.run, CONTROL)?, socket::bind(&self.run, HANDOVER)?])
    }

    /// The end of what the last process wrote before it exited, on one line.
    pub(super) fn last_error(&self) -> String {
        stderr::tail(&self.run.join(STDERR))
    }
}

/// Differs when the daemon runs another binary than the proxy, the ingress network was created anew, or the two ports
/// were swapped.
pub(super) fn identity(netns: &Path, http_port: u16) -> io::Result<String> {
    let (executable, netns) = (fs::metadata(EXECUTABLE)?, fs::metadata(netns)?);
    Ok(format!("{}:{}:{} {} {http_port}", executable.dev(), executable.ino(), executable.mtime(), netns.ino()))
}

pub(super) fn connect(dirs: &ProxyDirs) -> io::Result<tokio::net::UnixStream> {
    let stream = socket::connect(&dirs.run, CONTROL)?;
    stream.set_nonblocking(true)?;
    tokio::net::UnixStream::from_std(stream)
}

/// Starts a proxy that accepts on `listeners` once it has routes. If it fails, the returned control connection closes.
pub(super) fn spawn(
    dirs: &ProxyDirs,
    netns: &Path,
    http_port: u16,
    listeners: impl Iterator<Item = RawFd>,
) -> io::Result<tokio::net::UnixStream> {
    for dir in [&dirs.run, &dirs.root] {
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    }
    std::os::unix::fs::chown(&dirs.root, Some(USER), Some(USER))?;
    dirs.unlink_sockets();
    fs::write(dirs.run.join(IDENTITY), identity(netns, http_port)?)?;
    let sockets = dirs.bind_sockets()?;
    let control = connect(dirs)?;
    let (ours, theirs) = UnixStream::pair()?;
    let passed: Vec<_> = sockets.iter().map(AsRawFd::as_raw_fd).chain(listeners).collect();
    descriptors::send_bare(ours.as_raw_fd(), &passed)?;

    let stderr = stderr::create(&dirs.run.join(STDERR))?.into();
    let port = PathBuf::from(http_port.to_string());
    let mut child =
        helper::process::spawn(Path::new(EXECUTABLE), COMMAND, &[&dirs.run, &dirs.root, netns, &port], theirs, stderr)?;
    tokio::spawn(async move {
        if let Some(status) = child.wait().await.ok().filter(|status| !status.success()) {
            tracing::warn!(%status, "the HTTP proxy exited");
        }
    });
    Ok(control)
}

/// A proxy that an earlier daemon started.
pub(super) struct Adopted {
    pub control: tokio::net::UnixStream,
    pub listeners: Vec<TcpListener>,
    pub identity: String,
}

/// `None` if no proxy runs. An error means that one runs and does not respond.
pub(super) async fn adopt(dirs: &ProxyDirs) -> io::Result<Option<Adopted>> {
    let Ok(handover) = socket::connect(&dirs.run, HANDOVER) else { return Ok(None) };
    handover.set_read_timeout(Some(HANDOVER_TIMEOUT))?;
    let receive = move || descriptors::receive_bare(handover.as_raw_fd(), DESCRIPTORS_MAX);
    let listeners = match tokio::task::spawn_blocking(receive).await {
        // The daemon is exiting. An error would make it kill the proxy.
        Err(error) if error.is_cancelled() => std::future::pending().await,
        received => received??,
    };
    Ok(Some(Adopted {
        control: connect(dirs)?,
        listeners: listeners.into_iter().map(TcpListener::from).collect(),
        identity: fs::read_to_string(dirs.run.join(IDENTITY)).unwrap_or_default(),
    }))
}

/// Ends every proxy process of these directories. Open requests get a few seconds.
pub async fn terminate(dirs: &ProxyDirs) {
    let exited = async {
        if let Ok(stream) = connect(dirs) {
            let _ = Control::new(stream, broadcast::Sender::new(1)).shutdown().await;
        }
        while any_process(dirs).is_some() {
            sleep(EXIT_POLL_INTERVAL).await;
        }
    };
    let _ = timeout(EXIT_TIMEOUT, exited).await;
    kill_all(dirs).await;
}

pub(super) async fn kill_all(dirs: &ProxyDirs) {
    let killed = async {
        while let Some(pid) = any_process(dirs) {
            let _ = kill(pid, Signal::SIGKILL);
            sleep(EXIT_POLL_INTERVAL).await;
        }
    };
    if timeout(EXIT_TIMEOUT, killed).await.is_err() {
        tracing::warn!("the HTTP proxy did not exit after SIGKILL");
    }
    dirs.unlink_sockets();
}

fn any_process(dirs: &ProxyDirs) -> Option<Pid> {
    lock::holder(&dirs.run.join(LOCK))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dirs(base: &Path) -> ProxyDirs {
        let dirs = ProxyDirs::new(base, base);
        fs::create_dir_all(&dirs.run).unwrap();
        dirs
    }

    #[tokio::test]
    async fn a_proxy_is_adopted_from_a_run_directory_with_a_long_path() {
        let base = tempfile::tempdir().unwrap();
        let dirs = dirs(&base.path().join("d".repeat(200)));
        let [_control, handover] = dirs.bind_sockets().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || descriptors::send_bare(handover.accept()?.0.as_raw_fd(), &[listener.as_raw_fd()]));
        let adopted = adopt(&dirs).await.unwrap().expect("the proxy is found");
        assert_eq!(adopted.listeners[0].local_addr().unwrap(), address);
    }

    #[test]
    fn earlier_output_does_not_hide_the_last_error() {
        let base = tempfile::tempdir().unwrap();
        let dirs = dirs(base.path());
        fs::write(dirs.run.join(STDERR), "earlier\n".repeat(100) + "cannot serve\n").unwrap();
        assert!(dirs.last_error().ends_with("earlier cannot serve"));
    }
}
