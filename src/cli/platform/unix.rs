//! Linux and macOS.

use super::{Input, Signal};
use nix::sys::termios::{LocalFlags, SetArg, Termios, cfmakeraw, tcgetattr, tcsetattr};
use nix::unistd::{Gid, Group, Pid, User};
use std::fs::{File, FileType};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, FileTypeExt as _, MetadataExt as _, PermissionsExt as _};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use time::UtcOffset;
use tokio::signal::unix::{SignalKind, signal};

/// Standard input, output or error.
pub use std::os::fd::AsFd as Stream;
pub(super) use tokio::signal::unix::Signal as Listener;

pub const HOME_VARIABLE: &str = "HOME";
/// Whether OpenSSH can run several commands over one login.
pub const HAS_SSH_CONTROL_MASTER: bool = true;
/// What is appended to a program's name, in turn, to find it in `PATH`.
pub const PROGRAM_SUFFIXES: &[&str] = &[""];

pub fn duplicate(stream: &impl Stream) -> io::Result<File> {
    stream.as_fd().try_clone_to_owned().map(File::from)
}

/// Runs `work` with a terminal that understands UTF-8 and escape sequences.
pub fn with_console<T>(work: impl FnOnce() -> T) -> T {
    work()
}

/// Sets the mode of the terminal on standard input, and restores it when dropped.
pub struct InputMode(Termios);

impl InputMode {
    pub fn set(input: Input) -> io::Result<Self> {
        let before = tcgetattr(io::stdin())?;
        let mut changed = before.clone();
        match input {
            Input::Raw => cfmakeraw(&mut changed),
            Input::Hidden => changed.local_flags.remove(LocalFlags::ECHO),
        }
        tcsetattr(io::stdin(), SetArg::TCSANOW, &changed)?;
        Ok(Self(before))
    }
}

impl Drop for InputMode {
    fn drop(&mut self) {
        // It fails only if the terminal is gone.
        let _ = tcsetattr(io::stdin(), SetArg::TCSANOW, &self.0);
    }
}

/// Discards what was typed and not yet read.
pub fn discard_input() {
    let _ = nix::sys::termios::tcflush(io::stdin(), nix::sys::termios::FlushArg::TCIFLUSH);
}

/// Reports changes of the window's size.
pub struct Resizes(Listener);

impl Resizes {
    pub fn listen() -> io::Result<Self> {
        signal(SignalKind::window_change()).map(Self)
    }

    pub async fn next(&mut self) {
        self.0.recv().await;
    }
}

pub(super) fn signal_number(signal: Signal) -> i32 {
    match signal {
        Signal::Hup => libc::SIGHUP,
        Signal::Int => libc::SIGINT,
        Signal::Quit => libc::SIGQUIT,
        Signal::Term => libc::SIGTERM,
        Signal::Usr1 => libc::SIGUSR1,
        Signal::Usr2 => libc::SIGUSR2,
        Signal::Alrm => libc::SIGALRM,
        Signal::Tstp => libc::SIGTSTP,
        Signal::Cont => libc::SIGCONT,
    }
}

pub(super) fn listen(wanted: Signal) -> io::Result<Listener> {
    signal(SignalKind::from_raw(signal_number(wanted)))
}

/// Asks a child to exit.
pub fn terminate(child: &mut tokio::process::Child) -> io::Result<()> {
    let Some(pid) = child.id().and_then(|pid| i32::try_from(pid).ok()) else { return Ok(()) };
    Ok(nix::sys::signal::kill(Pid::from_raw(pid), nix::sys::signal::SIGTERM)?)
}

/// The number of the signal that ended a process.
pub fn killed_by(status: ExitStatus) -> Option<i32> {
    status.signal()
}

/// Makes a child independent of this terminal, so that it survives Ctrl-C and the end of the session.
pub fn detach(command: &mut Command) {
    // SAFETY: between fork and exec only setsid is called, which is async-signal-safe and allocates nothing.
    unsafe {
        command.pre_exec(|| nix::unistd::setsid().map(drop).map_err(io::Error::from));
    }
}

/// While it exists, a child is terminated if this process ends for any reason.
pub struct Tether {
    _watcher: tokio::process::Child,
    /// Closed after the watcher has been killed.
    _pipe: io::PipeWriter,
}

/// Starts a child that can use the terminal but ignores Ctrl-C.
pub fn spawn_ignoring_interrupts(command: &mut tokio::process::Command) -> io::Result<(tokio::process::Child, Tether)> {
    let spawn = |command: &mut tokio::process::Command| {
        use nix::sys::signal::{SIGINT, SigHandler};
        // SAFETY: between fork and exec only signal is called, which is async-signal-safe and installs no handler here.
        unsafe { command.pre_exec(|| Ok(nix::sys::signal::signal(SIGINT, SigHandler::SigIgn).map(drop)?)) };
        command.kill_on_drop(true).spawn()
    };
    let (child, (reader, writer)) = (spawn(command)?, io::pipe()?);
    let mut watcher = tokio::process::Command::new("/bin/sh");
    watcher.args(["-c", "read -r _; kill \"$0\""]).args(child.id().map(|pid| pid.to_string()));
    let watcher = spawn(watcher.stdin(reader).stdout(Stdio::null()).stderr(Stdio::null()))?;
    Ok((child, Tether { _watcher: watcher, _pipe: writer }))
}

/// An absolute path as text that starts at one root and has `/` between its parts.
pub fn to_slashed(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

/// The inverse of [`to_slashed`].
pub fn from_slashed(path: &str) -> std::path::PathBuf {
    path.into()
}

pub async fn connect_socket(path: &Path) -> io::Result<tokio::net::UnixStream> {
    tokio::net::UnixStream::connect(path).await
}

/// The name of a file's group, unless that is root's.
pub fn group_of(path: &Path) -> Option<String> {
    let gid = std::fs::metadata(path).ok().map(|found| found.gid()).filter(|gid| *gid != 0)?;
    Some(Group::from_gid(Gid::from_raw(gid)).ok()??.name)
}

/// The effective user ID, where users have numbers.
pub fn user_id() -> Option<u32> {
    Some(nix::unistd::geteuid().as_raw())
}

pub fn user_name() -> Option<String> {
    Some(User::from_uid(nix::unistd::getuid()).ok()??.name)
}

pub fn host_name() -> Option<String> {
    nix::unistd::gethostname().ok()?.into_string().ok()
}

/// Creates a directory and its parents, for this user only.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// A temporary directory for this user only.
pub fn private_tempdir(prefix: &str, parent: &Path) -> io::Result<tempfile::TempDir> {
    tempfile::Builder::new().prefix(prefix).permissions(std::fs::Permissions::from_mode(0o700)).tempdir_in(parent)
}

/// The file's own position is undefined afterwards.
pub fn read_at(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    file.read_at(buffer, offset)
}

pub fn is_socket(kind: FileType) -> bool {
    kind.is_socket()
}

/// The offset and the abbreviation of the local time zone, at `seconds` since 1970.
pub fn time_zone(seconds: i64) -> Option<(UtcOffset, String)> {
    // SAFETY: `tm` is plain data, for which zeros are a value.
    let mut broken_down: libc::tm = unsafe { std::mem::zeroed() };
    // SAFETY: both pointers are to values that live here, and nothing else writes them.
    if unsafe { libc::localtime_r(&seconds, &mut broken_down) }.is_null() {
        return None;
    }
    let zone = match broken_down.tm_zone.is_null() {
        true => String::new(),
        // SAFETY: not null, and then a string of the C library's own that ends with a zero and is never freed.
        false => unsafe { std::ffi::CStr::from_ptr(broken_down.tm_zone) }.to_string_lossy().into_owned(),
    };
    Some((UtcOffset::from_whole_seconds(i32::try_from(broken_down.tm_gmtoff).ok()?).ok()?, zone))
}
