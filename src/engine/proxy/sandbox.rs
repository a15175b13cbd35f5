//! The entry point of the proxy process. It starts as root and gives that up before it reads from any client.

use super::process::{DESCRIPTORS_MAX, LOCK};
use helper::{descriptors, lock};
use nix::sched::{CloneFlags, setns};
use nix::sys::prctl;
use nix::sys::resource::{Resource, setrlimit};
use nix::unistd::{Gid, Uid, chdir, chroot, setgroups, setresgid, setresuid};
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::net::TcpListener;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

/// The first argument with which the binary is to run [`main`].
pub const COMMAND: &str = "proxy";
/// The proxy's user and group ID. Distributions and systemd assign it to nobody, and it is not the shared `nobody`.
pub(super) const USER: u32 = 65_530;
/// The kernel's default `fs.nr_open`.
const OPEN_FILES_MAX: u64 = 1 << 20;
/// In the proxy's root directory.
pub(super) const ACCESS_LOG: &str = "access.log";
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Runs the proxy process. `args` are the run directory, the root directory, the network namespace and the HTTP port;
/// the sockets arrive on standard input.
pub fn main(args: impl Iterator<Item = OsString>) -> ExitCode {
    let result = match &args.map(PathBuf::from).collect::<Vec<_>>()[..] {
        [run_dir, root, netns, http_port] => run(run_dir, root, netns, &http_port.to_string_lossy()),
        _ => Err(format!("swarm {COMMAND} is an internal command that only the daemon starts; see \"swarm route\"")),
    };
    result.inspect_err(|error| eprintln!("{error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

fn failed<E: Into<io::Error>>(what: &'static str) -> impl FnOnce(E) -> String {
    move |error| format!("cannot {what}: {}", error.into())
}

fn run(run_dir: &Path, root: &Path, netns: &Path, http_port: &str) -> Result<(), String> {
    let _ = prctl::set_name(c"swarm-proxy");
    let sockets = descriptors::receive_bare(libc::STDIN_FILENO, DESCRIPTORS_MAX);
    let mut sockets = sockets.map_err(failed("receive the sockets"))?.into_iter();
    let (control, handover) = sockets.next().zip(sockets.next()).ok_or("the control sockets are missing")?;
    let listeners: Vec<TcpListener> = sockets.map(TcpListener::from).collect();
    let _lock = lock::shared(&run_dir.join(LOCK)).map_err(failed("lock the run directory"))?;
    super::warnings::send_to(run_dir);

    // Clients decide how much memory this process uses, so it must not inherit the daemon's protection: the kernel
    // would kill containers first. Raising the value needs no privilege, and a higher one stays if lowering it fails.
    let _ = std::fs::write("/proc/self/oom_score_adj", "0");

    let netns = File::open(netns).map_err(failed("open the ingress network's namespace"))?;
    setns(netns, CloneFlags::CLONE_NEWNET).map_err(failed("enter the ingress network's namespace"))?;
    chroot(root).and_then(|()| chdir("/")).map_err(failed("change the root directory"))?;
    // Otherwise the daemon's limit stays, which is the highest that it may set.
    let _ = setrlimit(Resource::RLIMIT_NOFILE, OPEN_FILES_MAX, OPEN_FILES_MAX);
    drop_privileges().map_err(failed("drop privileges"))?;

    serve_handover(handover.into(), &listeners).map_err(failed("start the handover thread"))?;
    let is_http =
        |listener: &TcpListener| listener.local_addr().is_ok_and(|address| address.port().to_string() == http_port);
    let (http, https) = listeners.into_iter().partition(is_http);
    let (control, access_log) = (control.into(), Some(ACCESS_LOG.into()));
    let options = proxy::Options { http, https, control, access_log, limits: proxy::Limits::default() };
    proxy::run(options).map_err(failed("serve"))
}

fn drop_privileges() -> nix::Result<()> {
    // Fails past the kernel's last capability.
    // SAFETY: this prctl takes only integers.
    let _ = (0..).find(|capability: &libc::c_ulong| unsafe { libc::prctl(libc::PR_CAPBSET_DROP, *capability) } != 0);
    let (user, group) = (Uid::from_raw(USER), Gid::from_raw(USER));
    setgroups(&[])?;
    setresgid(group, group, group)?;
    // This clears the permitted, effective and ambient capabilities.
    setresuid(user, user, user)?;
    prctl::set_no_new_privs()?;
    prctl::set_dumpable(false)
}

/// Gives the listeners to every later daemon, which needs them to replace this process without refusing a client.
fn serve_handover(socket: UnixListener, listeners: &[TcpListener]) -> io::Result<()> {
    let copies = listeners.iter().map(TcpListener::try_clone).collect::<io::Result<Vec<_>>>()?;
    let serve = move || {
        let descriptors: Vec<RawFd> = copies.iter().map(AsRawFd::as_raw_fd).collect();
        for daemon in socket.incoming() {
            if daemon.and_then(|daemon| descriptors::send_bare(daemon.as_raw_fd(), &descriptors)).is_err() {
                std::thread::sleep(ACCEPT_PAUSE);
            }
        }
    };
    std::thread::Builder::new().name("handover".into()).spawn(serve).map(drop)
}
