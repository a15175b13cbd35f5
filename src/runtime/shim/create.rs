//! Everything libcontainer does, each time in a process of its own forked from the shim.
//!
//! The library allocates, changes directory and may hang on a frozen or starved cgroup; a helper keeps all of that
//! out of the shim, whose memory stays small and whose loop keeps serving. The process the helper makes outlives it
//! and becomes a child of the shim, which is its subreaper.
//! What a helper has to say comes as `Report` lines over a socket pair; its end is closed when the program runs.

use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::path::{Path, PathBuf};

use libcontainer::container::ContainerStatus;
use libcontainer::container::builder::ContainerBuilder;
use libcontainer::syscall::syscall::SyscallType;

use super::descriptors::{receive, send};
use super::executor::{Plan, RUNTIME_FAILED, Report, report, reset_signals};
use super::external::External;
use super::notes::Notes;
use super::within::{self, Held};
use super::{ulimits, userns};
use crate::apparmor;
use crate::cgroup::Cgroup;

/// The library's name for the container; each has a state directory of its own.
const NAME: &str = "c";
/// Directory of the library's state, below the run directory.
pub(crate) const ROOT: &str = "rt";

/// Standard streams of a process. `None` is the terminal, for all three.
pub(crate) type Stdio = Option<[OwnedFd; 3]>;

/// What to make.
pub(crate) enum Job {
    /// The container of the bundle in the run directory, once what it mounts is in its place.
    Container { held: Vec<Held>, staging: Option<userns::Staging> },
    /// A process in it, described by this file, and in this group below the container's.
    Exec { process: PathBuf, number: u64, below: Option<String> },
    /// The start of the container, by another runtime.
    Start,
}

/// A helper at work.
pub(crate) struct Helper {
    pub pid: i32,
    /// The shim's end of the report.
    pub report: OwnedFd,
    pub offspring: Offspring,
}

/// The processes that a helper has forked and that do not run their program yet. The shim learns no PID before the
/// helper is done, but only they have the helper's end of the report.
pub(crate) struct Offspring {
    descriptor: RawFd,
    /// As a link in `/proc/PID/fd` names it.
    socket: PathBuf,
}

impl Offspring {
    fn with(report: &OwnedFd) -> io::Result<Self> {
        let descriptor = report.as_raw_fd();
        Ok(Self { descriptor, socket: format!("socket:[{}]", nix::sys::stat::fstat(report)?.st_ino).into() })
    }

    /// Without its helper, such a process would wait forever for the signal to start. A frozen one dies when it thaws.
    pub fn kill(&self, cgroup: &Cgroup) {
        let is_ours = |pid: &i32| {
            std::fs::read_link(format!("/proc/{pid}/fd/{}", self.descriptor)).is_ok_and(|link| link == self.socket)
        };
        // The second pass finds a process that was forked during the first.
        for _ in 0..2 {
            for pid in cgroup.processes().into_iter().filter(is_ours) {
                // SAFETY: kill(2) takes plain numbers; the process was identified just now.
                unsafe { libc::kill(pid, libc::SIGKILL) };
            }
        }
    }
}

/// Forks a helper that does the job. The caller reads the report until its end.
pub(crate) fn spawn(
    run_dir: &Path,
    cgroup: &Cgroup,
    job: Job,
    mut plan: Plan,
    stdio: Stdio,
    tty: bool,
) -> io::Result<Helper> {
    let (ours, theirs) = socket_pair()?;
    plan.report = theirs.as_raw_fd();
    let offspring = Offspring::with(&theirs)?;
    // SAFETY: the shim has one thread, so the child may do anything.
    match unsafe { libc::fork() } {
        -1 => Err(io::Error::last_os_error()),
        0 => {
            drop(ours);
            reset_signals();
            let fd = theirs.as_raw_fd();
            Notes::install(fd);
            if let Some(external) = &plan.external {
                external_helper(external, &job, &plan, stdio, tty);
            }
            // The process inherits these cgroups before it gets a cgroup namespace, whose root they become.
            let result = match cgroup.adopt(std::process::id() as i32) {
                Err(error) if matches!(job, Job::Container { .. }) => Err(chain(&error)),
                Ok(()) | Err(_) => work(run_dir, &job, plan, stdio, tty),
            };
            match result {
                Ok((pid, master)) => send_pid(fd, pid, master.as_ref().map(AsRawFd::as_raw_fd)),
                Err(message) => report(fd, &Report::Failed { code: RUNTIME_FAILED, message }),
            }
            // SAFETY: ends the helper without the exit handlers of the shim it was forked from.
            unsafe { libc::_exit(0) }
        }
        pid => Ok(Helper { pid, report: ours, offspring }),
    }
}

/// The helper for another runtime, which joins the cgroup and confines the process itself.
fn external_helper(external: &External, job: &Job, plan: &Plan, stdio: Stdio, tty: bool) -> ! {
    let spawn = |number: u64, process: Option<&Path>, stdio: Stdio| {
        prepare(plan)?;
        let console =
            tty.then(|| Console::listen(&external.run_dir, number)).transpose().map_err(|it| it.to_string())?;
        // Relative, because the address of a socket is short.
        let socket = console.as_ref().and_then(|console| console.path.file_name()).map(Path::new);
        let pid = external.spawn(number, process, socket, stdio)?;
        let master = console.map(Console::master).transpose().map_err(|error| error.to_string())?;
        send_pid(plan.report, pid, master.as_ref().map(AsRawFd::as_raw_fd));
        Ok(())
    };
    // First, since the program may end before the runtime returns.
    report(plan.report, &Report::Begun);
    let result = match job {
        Job::Container { held, .. } => {
            within::place(held).map_err(|it| it.to_string()).and_then(|()| spawn(0, None, stdio))
        }
        Job::Exec { process, number, .. } => spawn(*number, Some(process), stdio),
        Job::Start => external.run(0, &["start".as_ref()], None),
    };
    if let Err(message) = result {
        report(plan.report, &Report::Failed { code: RUNTIME_FAILED, message });
    }
    // SAFETY: ends the helper without the exit handlers of the shim it was forked from.
    unsafe { libc::_exit(0) }
}

/// What the process inherits from the helper.
fn prepare(plan: &Plan) -> Result<(), String> {
    if plan.apparmor_profile.as_deref() == Some(apparmor::DEFAULT_PROFILE) {
        apparmor::ensure_default().map_err(|error| error.to_string())?;
    }
    ulimits::set_defaults(&plan.own_ulimits).map_err(|error| format!("cannot set the default ulimits: {error}"))
}

fn work(run_dir: &Path, job: &Job, plan: Plan, stdio: Stdio, tty: bool) -> Result<(i32, Option<OwnedFd>), String> {
    let number = match job {
        Job::Container { .. } | Job::Start => 0,
        Job::Exec { number, .. } => *number,
    };
    prepare(&plan)?;
    new_keyring();
    if let Some(own) = &plan.userns {
        own.prepare(plan.oom_score_adj, userns::descriptors(&stdio)).map_err(|error| error.to_string())?;
    }
    let console = tty.then(|| Console::listen(run_dir, number)).transpose().map_err(|error| error.to_string())?;
    let mut builder = ContainerBuilder::new(NAME.to_owned(), SyscallType::default())
        .with_executor(plan)
        .with_root_path(run_dir.join(ROOT))
        .map_err(|error| error.to_string())?
        .with_console_socket(console.as_ref().map(|console| console.path.clone()));
    if let Some([stdin, stdout, stderr]) = stdio {
        builder = builder.with_stdin(stdin).with_stdout(stdout).with_stderr(stderr);
    }
    let pid = match job {
        Job::Container { held, staging } => {
            within::place(held).map_err(|error| format!("cannot mount a volume subpath: {error}"))?;
            staging.iter().try_for_each(userns::Staging::place).map_err(|error| error.to_string())?;
            let (mut container, _) = builder
                .as_init(run_dir)
                .with_systemd(false)
                .with_detach(true)
                .build()
                .map_err(|error| chain(&error))?;
            // Starting is the shim's own doing. The library is told here, once: execs at the same time would write
            // over each other, and the shim lets none begin before the start.
            container.set_status(ContainerStatus::Running).save().map_err(|error| chain(&error))?;
            container.pid().ok_or("the container has no process")?
        }
        Job::Start => return Err("the shim starts the containers of the built-in runtime".to_owned()),
        Job::Exec { process, below, .. } => builder
            .as_tenant()
            .with_process(Some(process))
            .with_sub_cgroup(below.clone())
            .with_detach(true)
            .build()
            .map(|(pid, _)| pid)
            .map_err(|error| chain(&error))?,
    };
    let master = console.map(|console| console.master()).transpose().map_err(|error| error.to_string())?;
    Ok((pid.as_raw(), master))
}

/// Joins a new session keyring, which the process inherits in place of the daemon's (keyctl(2)). Done as root, because
/// other users have a quota of 200 keys. It fails where keyrings are absent or filtered, which must not stop containers.
fn new_keyring() {
    const JOIN_SESSION_KEYRING: libc::c_long = 1;
    // SAFETY: a null name asks for a new anonymous keyring.
    unsafe { libc::syscall(libc::SYS_keyctl, JOIN_SESSION_KEYRING, std::ptr::null::<libc::c_char>()) };
}

/// Lets the created program run: what the library's own `start` sends.
pub(crate) fn start(run_dir: &Path) -> io::Result<()> {
    use std::io::Write;
    // The working directory of the shim is the run directory, which keeps the address short (unix(7), 108 bytes).
    let _ = run_dir;
    let path = Path::new(ROOT).join(NAME).join("notify.sock");
    std::os::unix::net::UnixStream::connect(path)?.write_all(b"start container")
}

fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let next = error.to_string();
        if !text.ends_with(&next) {
            text = format!("{text}: {next}");
        }
        cause = error.source();
    }
    text
}

/// The socket over which the library hands out the terminal it made inside the container.
struct Console {
    listener: std::os::unix::net::UnixListener,
    path: PathBuf,
}

impl Console {
    fn listen(run_dir: &Path, number: u64) -> io::Result<Self> {
        let name = format!("console-{number}.sock");
        let _ = std::fs::remove_file(&name);
        // Relative for the length's sake; the library links to the absolute one.
        let listener = std::os::unix::net::UnixListener::bind(&name)?;
        Ok(Self { listener, path: run_dir.join(name) })
    }

    fn master(self) -> io::Result<OwnedFd> {
        let _ = std::fs::remove_file(&self.path);
        let (stream, _) = self.listener.accept()?;
        let mut byte = [0u8; 64];
        let (_, mut fds) = receive(stream.as_raw_fd(), &mut byte)?;
        fds.pop().ok_or_else(|| io::Error::other("no terminal was received on the console socket"))
    }
}

fn socket_pair() -> io::Result<(OwnedFd, OwnedFd)> {
    let mut fds = [0; 2];
    // SAFETY: `fds` has room for the two descriptors and outlives the call.
    let result =
        unsafe { libc::socketpair(libc::AF_UNIX, libc::SOCK_STREAM | libc::SOCK_CLOEXEC, 0, fds.as_mut_ptr()) };
    if result != 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the kernel returned these new descriptors to us alone.
    Ok(unsafe { (OwnedFd::from_raw_fd(fds[0]), OwnedFd::from_raw_fd(fds[1])) })
}

fn send_pid(fd: RawFd, pid: i32, master: Option<RawFd>) {
    let Ok(mut bytes) = serde_json::to_vec(&Report::Pid(pid)) else { return };
    bytes.push(b'\n');
    if send(fd, &bytes, master.as_slice()).is_err() {
        report(fd, &Report::Failed { code: RUNTIME_FAILED, message: "cannot pass the terminal to the shim".into() });
    }
}
