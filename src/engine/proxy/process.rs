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
use nix::fcntl::{FcntlArg, fcntl};
use nix::sys::signal::{Signal, kill};
use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, recvmsg, sendmsg};
use nix::unistd::Pid;
use std::fs::{self, DirBuilder, File};
use std::io::{self, IoSlice, IoSliceMut, Read};
use std::net::TcpListener;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::Stdio;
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
const DESCRIPTORS_MAX: usize = 6;
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(30);
/// How long open requests may take when the node leaves or the host shuts down.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(10);
const STDERR_BYTES_MAX: u64 = 400;

/// Where the proxy's files are.
#[derive(Clone, Debug)]
pub struct ProxyDirs {
    /// Sockets and locks, which only root can reach.
    pub(super) run: PathBuf,
    /// The proxy's root directory, which holds only its access log.
    root: PathBuf,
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

    /// What the last process wrote before it exited, on one line.
    pub(super) fn last_error(&self) -> String {
        let mut text = Vec::new();
        let _ = File::open(self.run.join(STDERR)).and_then(|file| file.take(STDERR_BYTES_MAX).read_to_end(&mut text));
        String::from_utf8_lossy(&text).replace(char::is_control, " ").trim().to_owned()
    }
}

/// Differs when the daemon runs another binary than the proxy, or the ingress network was created anew.
pub(super) fn identity(netns: &Path) -> io::Result<String> {
    let (executable, netns) = (fs::metadata(EXECUTABLE)?, fs::metadata(netns)?);
    Ok(format!("{}:{}:{} {}", executable.dev(), executable.ino(), executable.mtime(), netns.ino()))
}

fn connect(dirs: &ProxyDirs) -> io::Result<tokio::net::UnixStream> {
    let stream = UnixStream::connect(dirs.run.join(CONTROL))?;
    stream.set_nonblocking(true)?;
    tokio::net::UnixStream::from_std(stream)
}

/// Starts a proxy that accepts on `listeners` once it has routes. If it fails, the returned control connection closes.
pub(super) fn spawn(
    dirs: &ProxyDirs,
    netns: &Path,
    listeners: impl Iterator<Item = RawFd>,
) -> io::Result<tokio::net::UnixStream> {
    for dir in [&dirs.run, &dirs.root] {
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    }
    std::os::unix::fs::chown(&dirs.root, Some(USER), Some(USER))?;
    dirs.unlink_sockets();
    fs::write(dirs.run.join(IDENTITY), identity(netns)?)?;
    let sockets = [UnixListener::bind(dirs.run.join(CONTROL))?, UnixListener::bind(dirs.run.join(HANDOVER))?];
    let control = connect(dirs)?;
    let (ours, theirs) = UnixStream::pair()?;
    send_descriptors(&ours, &sockets.iter().map(AsRawFd::as_raw_fd).chain(listeners).collect::<Vec<_>>())?;

    let mut command = tokio::process::Command::new(EXECUTABLE);
    command.arg0("swarm").arg(COMMAND).args([&dirs.run, &dirs.root, netns]);
    // Its own process group keeps a terminal's signals to the daemon away from it.
    command.env_clear().current_dir("/").process_group(0);
    command.stdin(OwnedFd::from(theirs)).stdout(Stdio::null()).stderr(File::create(dirs.run.join(STDERR))?);
    let mut child = command.spawn()?;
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
    let Ok(handover) = UnixStream::connect(dirs.run.join(HANDOVER)) else { return Ok(None) };
    handover.set_read_timeout(Some(HANDOVER_TIMEOUT))?;
    let listeners = tokio::task::spawn_blocking(move || receive_descriptors(handover)).await??;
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

/// A POSIX lock of this kind on a whole file.
pub(super) fn whole_file(kind: libc::c_int) -> libc::flock {
    libc::flock { l_type: kind as _, l_whence: libc::SEEK_SET as _, l_start: 0, l_len: 0, l_pid: 0 }
}

fn any_process(dirs: &ProxyDirs) -> Option<Pid> {
    let (file, mut lock) = (File::open(dirs.run.join(LOCK)).ok()?, whole_file(libc::F_WRLCK));
    fcntl(file.as_raw_fd(), FcntlArg::F_GETLK(&mut lock)).ok()?;
    // Other values would make kill(2) signal a whole group.
    (lock.l_pid > 0).then(|| Pid::from_raw(lock.l_pid))
}

pub(super) fn send_descriptors(socket: &UnixStream, descriptors: &[RawFd]) -> io::Result<()> {
    let rights = [ControlMessage::ScmRights(descriptors)];
    sendmsg::<()>(socket.as_raw_fd(), &[IoSlice::new(&[0])], &rights, MsgFlags::MSG_NOSIGNAL, None)?;
    Ok(())
}

pub(super) fn receive_descriptors(socket: impl AsFd) -> io::Result<Vec<OwnedFd>> {
    let (mut byte, mut space) = ([0], nix::cmsg_space!([RawFd; DESCRIPTORS_MAX]));
    let mut data = [IoSliceMut::new(&mut byte)];
    let message = recvmsg::<()>(socket.as_fd().as_raw_fd(), &mut data, Some(&mut space), MsgFlags::MSG_CMSG_CLOEXEC)?;
    let Some(ControlMessageOwned::ScmRights(descriptors)) = message.cmsgs()?.next() else {
        return Err(io::ErrorKind::UnexpectedEof.into());
    };
    // SAFETY: the kernel has just created these descriptors, and nothing else knows their numbers.
    Ok(descriptors.into_iter().map(|descriptor| unsafe { OwnedFd::from_raw_fd(descriptor) }).collect())
}
