//! Helpers for this machine: programs, namespaces, processes and waiting.

use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use nix::libc;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::signal::{SigHandler, Signal, signal};

/// For anything that is waited for. Docker may be without a leader for a minute.
pub const TIMEOUT: Duration = Duration::from_secs(180);
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(5);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(40);

static INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Makes SIGINT and SIGTERM fail the next wait or measurement, so that unwinding removes the cluster.
pub fn clean_up_on_interrupt() {
    extern "C" fn note(_: i32) {
        INTERRUPTED.store(true, Ordering::Relaxed);
    }
    for kind in [Signal::SIGINT, Signal::SIGTERM] {
        // SAFETY: the handler only stores to an atomic.
        unsafe { signal(kind, SigHandler::Handler(note)) }.expect("the signal can be handled");
    }
}

fn check_interrupt() {
    assert!(!INTERRUPTED.load(Ordering::Relaxed), "interrupted");
}

/// Polls at a twentieth of the time waited so far: short waits are timed precisely, and long ones add little load.
pub fn wait_for<T>(what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        check_interrupt();
        if let Some(value) = poll() {
            return value;
        }
        assert!(start.elapsed() < TIMEOUT, "not within {TIMEOUT:?}: {what}");
        std::thread::sleep((start.elapsed() / 20).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX));
    }
}

pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    wait_for(what, || holds().then_some(()));
}

/// In seconds.
pub fn timed(work: impl FnOnce()) -> f64 {
    check_interrupt();
    let start = Instant::now();
    work();
    start.elapsed().as_secs_f64()
}

pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

pub fn in_repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

/// On a disk, which `/tmp` need not be.
pub fn temporary_directory() -> tempfile::TempDir {
    tempfile::Builder::new().prefix("swarm-bench-").tempdir_in("/var/tmp").expect("a directory in /var/tmp")
}

/// A program that scripts/setup.sh has fetched, or else one of this machine.
pub fn program(name: &str) -> Command {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let fetched = ["target/tools/docker-28/bin", "target/tools"].map(in_repository);
    let directories =
        fetched.into_iter().chain(std::env::split_paths(&path)).chain(["/usr/sbin", "/sbin"].map(Into::into));
    let mut command = Command::new(name);
    command.env("PATH", std::env::join_paths(directories).expect("no colon in the repository's path"));
    command.env_remove("DOCKER_HOST").stdin(Stdio::null());
    command
}

/// Returns the output of a command, which must succeed.
pub fn run(command: &mut Command) -> String {
    let name = command.get_program().display().to_string();
    let output =
        command.output().unwrap_or_else(|error| panic!("cannot run {name}: {error}; run scripts/setup.sh bench"));
    assert!(output.status.success(), "{command:?}: {}: {}", output.status, String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

pub fn ip(arguments: &str) {
    run(program("ip").args(arguments.split(' ')));
}

/// Starts a command in a network namespace, with its own host name and mount table.
pub fn spawn_in(namespace: &str, hostname: &str, command: &mut Command, log: &Path) -> Child {
    let namespace = File::open(format!("/run/netns/{namespace}")).expect("the namespace exists");
    let log = File::create(log).expect("the directory is writable");
    command.stdout(log.try_clone().expect("a second descriptor")).stderr(log);
    let hostname = hostname.to_owned();
    // SAFETY: between fork and exec only system calls are made; nothing is allocated, no lock taken.
    unsafe {
        command.pre_exec(move || {
            setns(&namespace, CloneFlags::CLONE_NEWNET)?;
            unshare(CloneFlags::CLONE_NEWUTS | CloneFlags::CLONE_NEWNS)?;
            mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_SLAVE, None::<&str>)?;
            Ok(nix::unistd::sethostname(&hostname)?)
        });
    }
    command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"))
}

/// A file below `/proc/PID`; empty once the process is gone.
fn proc_file(pid: i32, name: &str) -> String {
    String::from_utf8_lossy(&std::fs::read(format!("/proc/{pid}/{name}")).unwrap_or_default()).into_owned()
}

pub fn process_name(pid: i32) -> String {
    proc_file(pid, "comm").trim_end().to_owned()
}

fn processes() -> impl Iterator<Item = i32> {
    let entries = std::fs::read_dir("/proc").expect("proc is mounted");
    entries.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// The processes in these network namespaces.
pub fn processes_in(namespaces: &[String]) -> Vec<i32> {
    let inode = |path: String| std::fs::metadata(path).ok().map(|metadata| metadata.ino());
    let inodes: Vec<u64> = namespaces.iter().filter_map(|name| inode(format!("/run/netns/{name}"))).collect();
    processes().filter(|pid| inode(format!("/proc/{pid}/ns/net")).is_some_and(|own| inodes.contains(&own))).collect()
}

/// The processes whose command line starts with `prefix` and whose root file system is stored below `storage`.
pub fn contained_processes(storage: &Path, prefix: &str) -> Vec<i32> {
    let storage = storage.display().to_string();
    let is_root = |mount: &str| mount.split(' ').nth(4) == Some("/") && mount.contains(&storage);
    let named = processes().filter(|pid| proc_file(*pid, "cmdline").starts_with(prefix));
    named.filter(|pid| proc_file(*pid, "mountinfo").lines().any(is_root)).collect()
}

/// The sum of a field of `smaps_rollup`, in millions of bytes. A process that has exited counts as zero.
pub fn memory_mb(pids: &[i32], field: &str) -> f64 {
    let kib = |pid: &i32| {
        let text = proc_file(*pid, "smaps_rollup");
        let value = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
        value.split_whitespace().next()?.parse::<f64>().ok()
    };
    let total = pids.iter().filter_map(kib).sum::<f64>() * 1024.0 / 1e6;
    assert!(total > 0.0, "no {field} for the processes {pids:?}");
    total
}

/// The CPU time of each process and of the children that it has reaped. `None` once it has exited.
pub fn cpu_seconds(pids: &[i32]) -> Vec<Option<f64>> {
    /// `USER_HZ`, in which proc(5) gives the children's time.
    const TICKS_PER_SECOND: f64 = 100.0;
    let of = |pid: &i32| {
        let stat = proc_file(*pid, "stat");
        let children: f64 =
            stat.rsplit_once(") ")?.1.split(' ').skip(13).take(2).filter_map(|it| it.parse::<f64>().ok()).sum();
        let mut own = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: the pointer is valid. The clock is the one that clock_getcpuclockid(3) returns.
        (unsafe { libc::clock_gettime((!*pid << 3) | 2, &raw mut own) } == 0).then_some(())?;
        Some(own.tv_sec as f64 + own.tv_nsec as f64 / 1e9 + children / TICKS_PER_SECOND)
    };
    pids.iter().map(of).collect()
}
