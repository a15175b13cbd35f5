//! One host's daemon: started so that it outlives the command, waited for, killed.

use std::fs;
use std::io::{Read as _, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use nix::sched::{CloneFlags, setns, unshare};

use super::process::{MARK, Process};
use super::state::{Cluster, Host};
use super::{DevError, netns};

/// A daemon answers within a fraction of a second; on a machine busy compiling it takes longer.
const READY_LIMIT: Duration = Duration::from_secs(30);
/// How often an unready daemon is asked.
const READY_POLL: Duration = Duration::from_millis(20);
/// A killed process is gone at once, unless the kernel is busy for it.
const KILL_LIMIT: Duration = Duration::from_secs(10);
/// How much of the end of a log is read for the reason of an exit.
const LOG_TAIL_BYTES: u64 = 64 << 10;
/// Written to the log before each start, so that an earlier run's error is not reported again.
pub(super) const START_MARKER: &str = "--- swarm dev: starting the daemon ---";

/// Starts the daemon of host `index` and records it, with other options when some are given. Does not wait for it to
/// answer.
pub(super) fn start(cluster: &mut Cluster, index: u8, options: Option<Vec<String>>) -> Result<(), DevError> {
    if let Some(p) = cluster.host(index)?.daemon.filter(|p| p.is_alive()) {
        return Err(DevError::Running(index, p.pid));
    }
    if let Some(options) = options {
        cluster.host_mut(index)?.daemon_options = options;
    }
    let host = cluster.host(index)?;
    let failed = || format!("host {index}: cannot start its daemon");
    for dir in [&host.run_dir, &host.data_dir] {
        fs::create_dir_all(dir).map_err(DevError::io(format!("cannot create {}", dir.display())))?;
    }
    let log = fs::File::options().create(true).append(true).open(host.log()).map_err(DevError::io(failed()))?;
    writeln!(&log, "{START_MARKER}").map_err(DevError::io(failed()))?;
    let namespace = netns::open(&netns::path(&host.namespace))?;
    let mut command = Command::new(binary(cluster, host).map_err(DevError::io(failed()))?);
    command
        .arg("daemon")
        .arg("--data-dir")
        .arg(&host.data_dir)
        .arg("--run-dir")
        .arg(&host.run_dir)
        .arg("-H")
        .arg(format!("unix://{}", host.socket.display()))
        .args(&host.daemon_options)
        .env(MARK, cluster.state.name.mark())
        // The machine's own configuration is not meant for these hosts.
        .env("SWARM_CONFIG_FILE", "/dev/null")
        .env_remove("DOCKER_HOST")
        .env_remove("SWARM_HOST")
        .current_dir("/")
        .stdin(Stdio::null())
        .stdout(log.try_clone().map_err(DevError::io(failed()))?)
        .stderr(log);
    let hostname = format!("{}-{index}", cluster.state.name.as_str());
    // SAFETY: between fork and exec only system calls are made; nothing is allocated, no lock taken.
    unsafe {
        command.pre_exec(move || {
            setns(namespace.as_fd(), CloneFlags::CLONE_NEWNET)?;
            // A host name of its own, so that the nodes can be told apart by it.
            unshare(CloneFlags::CLONE_NEWUTS)?;
            nix::unistd::sethostname(&hostname)?;
            nix::unistd::setsid()?;
            Ok(())
        });
    }
    let child = command.spawn().map_err(DevError::io(failed()))?;
    cluster.host_mut(index)?.daemon = Process::of(child.id().cast_signed());
    cluster.save()
}

/// A host that allows upgrades has its own copy, which `swarm upgrade` replaces.
fn binary(cluster: &Cluster, host: &Host) -> std::io::Result<std::path::PathBuf> {
    let (dir, own) = (host.data_dir.join("bin"), host.data_dir.join("bin/swarm"));
    if !own.exists() && host.daemon_options.iter().any(|option| option == "--allow-upgrade") {
        fs::create_dir_all(dir)?;
        fs::copy(&cluster.state.swarm, &own)?;
    }
    Ok(if own.exists() { own } else { cluster.state.swarm.clone() })
}

/// Starts the daemon of host `index` and waits until it answers. Options it does not come up with are forgotten.
pub(super) fn start_ready(cluster: &mut Cluster, index: u8, options: Option<Vec<String>>) -> Result<(), DevError> {
    let before = cluster.host(index)?.daemon_options.clone();
    start(cluster, index, options)?;
    wait_ready(cluster.host(index)?).inspect_err(|_| {
        if let Ok(host) = cluster.host_mut(index) {
            host.daemon_options = before;
            // The error that is told is the daemon's.
            let _ = cluster.save();
        }
    })
}

/// Waits until the daemon answers a ping on its socket.
pub(super) fn wait_ready(host: &Host) -> Result<(), DevError> {
    let until = Instant::now() + READY_LIMIT;
    loop {
        if ping(&host.socket) {
            return Ok(());
        }
        let what = if !host.daemon.is_some_and(Process::is_alive) {
            format!("its daemon exited: {}", exit_reason(&log_tail(&host.log())))
        } else if Instant::now() > until {
            format!("its daemon is not responding on {} after {} s", host.socket.display(), READY_LIMIT.as_secs())
        } else {
            std::thread::sleep(READY_POLL);
            continue;
        };
        return Err(DevError::Daemon { index: host.index, what, log: host.log().display().to_string() });
    }
}

/// Kills the daemon alone.
pub(super) fn kill(host: &Host, cluster: &str) -> Result<(), DevError> {
    let Some(p) = host.daemon.filter(|p| p.is_alive()) else {
        return Err(DevError::NotRunning(host.index, cluster.to_owned()));
    };
    if p.end(KILL_LIMIT) {
        return Ok(());
    }
    Err(DevError::Daemon {
        index: host.index,
        what: format!("process {} did not exit within {} s of SIGKILL", p.pid, KILL_LIMIT.as_secs()),
        log: host.log().display().to_string(),
    })
}

/// `GET /_ping` (Docker API): true when the daemon answers 200.
fn ping(socket: &Path) -> bool {
    let ask = || -> std::io::Result<bool> {
        let mut stream = UnixStream::connect(socket)?;
        stream.set_read_timeout(Some(READY_LIMIT))?;
        stream.write_all(b"GET /_ping HTTP/1.1\r\nHost: swarm\r\nConnection: close\r\n\r\n")?;
        let mut status = [0; 12];
        stream.read_exact(&mut status)?;
        Ok(&status == b"HTTP/1.1 200")
    };
    ask().unwrap_or(false)
}

fn log_tail(path: &Path) -> String {
    let read = || -> std::io::Result<String> {
        use std::io::Seek as _;
        let mut file = fs::File::open(path)?;
        let start = file.metadata()?.len().saturating_sub(LOG_TAIL_BYTES);
        file.seek(std::io::SeekFrom::Start(start))?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    };
    read().unwrap_or_default()
}

/// The error with which the daemon exited. Its other threads may log after it, so it need not be the last line.
pub(super) fn exit_reason(log: &str) -> String {
    let last_run = log.rsplit(START_MARKER).next().unwrap_or(log);
    let lines = || last_run.lines().map(str::trim).filter(|line| !line.is_empty());
    let fatal = lines().rev().find_map(|line| line.strip_prefix("swarm daemon: ").or(line.strip_prefix("error: ")));
    let is_routine = |line: &str| matches!(line.split_whitespace().nth(1), Some("TRACE" | "DEBUG" | "INFO" | "WARN"));
    let other = || lines().rfind(|line| !is_routine(line) && !line.starts_with("note: "));
    fatal.or_else(other).unwrap_or("it logged no error").to_owned()
}
