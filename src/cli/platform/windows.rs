//! Windows. `unix.rs` documents each item.
//!
//! Private files have no mode here. They inherit the access list of the user's profile, which excludes other users.

use super::{Input, Signal};
use std::fs::{File, FileType};
use std::io;
use std::os::windows::fs::FileExt as _;
use std::os::windows::io::AsRawHandle as _;
use std::os::windows::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::task::{Context, Poll};
use std::time::Duration;
use time::{OffsetDateTime, UtcOffset};
use tokio::signal::windows::{CtrlBreak, CtrlC, CtrlClose, ctrl_break, ctrl_c, ctrl_close};
use windows_sys::Win32::System::Console as console;
use windows_sys::Win32::System::JobObjects as jobs;
use windows_sys::Win32::System::Threading::CREATE_NEW_PROCESS_GROUP;

pub use std::os::windows::io::AsHandle as Stream;

pub const HOME_VARIABLE: &str = "USERPROFILE";
pub const HAS_SSH_CONTROL_MASTER: bool = false;
/// Without a suffix, only `.exe` is found.
pub const PROGRAM_SUFFIXES: &[&str] = &["", ".cmd", ".bat"];

const CODE_PAGE_UTF8: u32 = 65001;
/// The console reports a new size only among the keys, which go to the container unparsed.
const RESIZE_POLL_INTERVAL: Duration = Duration::from_millis(250);

pub fn duplicate(stream: &impl Stream) -> io::Result<File> {
    stream.as_handle().try_clone_to_owned().map(File::from)
}

/// Changes the mode of a console, and restores it when dropped.
struct Mode {
    console: File,
    before: u32,
}

impl Mode {
    fn change(stream: &impl Stream, add: u32, remove: u32) -> io::Result<Self> {
        let (console, mut before) = (duplicate(stream)?, 0);
        let handle = console.as_raw_handle();
        // SAFETY: the handle is open, and the pointer is to a local number.
        let changed = unsafe {
            console::GetConsoleMode(handle, &mut before) != 0
                && console::SetConsoleMode(handle, before & !remove | add) != 0
        };
        if changed { Ok(Self { console, before }) } else { Err(io::Error::last_os_error()) }
    }
}

impl Drop for Mode {
    fn drop(&mut self) {
        // SAFETY: the handle is open.
        unsafe { console::SetConsoleMode(self.console.as_raw_handle(), self.before) };
    }
}

/// Sets the code pages of input and output, and returns the previous ones.
fn swap_code_pages((input, output): (u32, u32)) -> (u32, u32) {
    // SAFETY: these take and return only numbers, and fail without a console.
    unsafe {
        let before = (console::GetConsoleCP(), console::GetConsoleOutputCP());
        console::SetConsoleCP(input);
        console::SetConsoleOutputCP(output);
        before
    }
}

pub fn with_console<T>(work: impl FnOnce() -> T) -> T {
    let sequences = console::ENABLE_PROCESSED_OUTPUT | console::ENABLE_VIRTUAL_TERMINAL_PROCESSING;
    // Each fails for a file or a pipe. They are restored in reverse order, since both may be one console.
    let _stdout = Mode::change(&io::stdout(), sequences, 0);
    let _stderr = Mode::change(&io::stderr(), sequences, 0);
    let before = swap_code_pages((CODE_PAGE_UTF8, CODE_PAGE_UTF8));
    let result = work();
    swap_code_pages(before);
    result
}

pub struct InputMode {
    _input: Mode,
    _output: Option<Mode>,
}

impl InputMode {
    pub fn set(input: Input) -> io::Result<Self> {
        let cooked = console::ENABLE_ECHO_INPUT | console::ENABLE_LINE_INPUT | console::ENABLE_PROCESSED_INPUT;
        Ok(match input {
            Input::Raw => Self {
                _input: Mode::change(&io::stdin(), console::ENABLE_VIRTUAL_TERMINAL_INPUT, cooked)?,
                _output: Mode::change(&io::stdout(), console::DISABLE_NEWLINE_AUTO_RETURN, 0).ok(),
            },
            Input::Hidden => Self { _input: Mode::change(&io::stdin(), 0, console::ENABLE_ECHO_INPUT)?, _output: None },
        })
    }
}

pub fn discard_input() {
    // SAFETY: the handle is open as long as the process runs, or null, for which the call fails.
    unsafe { console::FlushConsoleInputBuffer(io::stdin().as_raw_handle()) };
}

pub struct Resizes(Option<crate::output::terminal::Size>);

impl Resizes {
    pub fn listen() -> io::Result<Self> {
        Ok(Self(crate::output::terminal::size()))
    }

    pub async fn next(&mut self) {
        let before = self.0;
        while self.0 == before {
            tokio::time::sleep(RESIZE_POLL_INTERVAL).await;
            self.0 = crate::output::terminal::size();
        }
    }
}

/// As on Linux.
pub(super) fn signal_number(signal: Signal) -> i32 {
    match signal {
        Signal::Hup => 1,
        Signal::Int => 2,
        Signal::Quit => 3,
        Signal::Usr1 => 10,
        Signal::Usr2 => 12,
        Signal::Alrm => 14,
        Signal::Term => 15,
        Signal::Cont => 18,
        Signal::Tstp => 20,
    }
}

pub(super) enum Listener {
    CtrlC(CtrlC),
    CtrlBreak(CtrlBreak),
    Close(CtrlClose),
    Never,
}

impl Listener {
    pub(super) fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<Option<()>> {
        match self {
            Self::CtrlC(events) => events.poll_recv(context),
            Self::CtrlBreak(events) => events.poll_recv(context),
            Self::Close(events) => events.poll_recv(context),
            Self::Never => Poll::Pending,
        }
    }
}

pub(super) fn listen(signal: Signal) -> io::Result<Listener> {
    match signal {
        Signal::Int => ctrl_c().map(Listener::CtrlC),
        Signal::Quit => ctrl_break().map(Listener::CtrlBreak),
        Signal::Hup => ctrl_close().map(Listener::Close),
        _ => Ok(Listener::Never),
    }
}

/// There is no request to exit. The child has received Ctrl-C from the console, if that is the reason.
pub fn terminate(child: &mut tokio::process::Child) -> io::Result<()> {
    child.start_kill()
}

pub fn killed_by(_: ExitStatus) -> Option<i32> {
    None
}

pub fn detach(command: &mut Command) {
    command.creation_flags(CREATE_NEW_PROCESS_GROUP);
}

/// Empty: here the child ends with this process also after this is dropped.
pub struct Tether;

pub fn spawn_ignoring_interrupts(command: &mut tokio::process::Command) -> io::Result<(tokio::process::Child, Tether)> {
    let child = command.creation_flags(CREATE_NEW_PROCESS_GROUP).kill_on_drop(true).spawn()?;
    let mut limits = jobs::JOBOBJECT_EXTENDED_LIMIT_INFORMATION::default();
    limits.BasicLimitInformation.LimitFlags = jobs::JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE;
    let (class, size) = (jobs::JobObjectExtendedLimitInformation, size_of_val(&limits) as u32);
    // The job's handle is closed only by the end of this process. If a call fails, the child still ends with its input.
    // SAFETY: the pointers are null or to `limits`, whose size is passed, and the child's handle is open.
    unsafe {
        let job = jobs::CreateJobObjectW(std::ptr::null(), std::ptr::null());
        jobs::SetInformationJobObject(job, class, (&raw const limits).cast(), size);
        jobs::AssignProcessToJobObject(job, child.raw_handle().unwrap_or_default());
    }
    Ok((child, Tether))
}

/// `C:\a` is `/C:/a`, and `\\server\share` is `/server/share`.
pub fn to_slashed(path: &Path) -> String {
    let path = path.to_string_lossy().replace('\\', "/");
    format!("/{}", path.trim_start_matches("//?/UNC").trim_start_matches("//?").trim_start_matches('/'))
}

pub fn from_slashed(path: &str) -> std::path::PathBuf {
    let path = path.trim_start_matches('/').replace('/', r"\");
    match path.split_once(':') {
        Some((_, "")) => format!(r"{path}\"),
        Some(_) => path,
        None => format!(r"\\{path}"),
    }
    .into()
}

pub async fn connect_socket(_: &Path) -> io::Result<tokio::io::DuplexStream> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "Unix sockets are not supported on Windows"))
}

pub fn group_of(_: &Path) -> Option<String> {
    None
}

pub fn user_id() -> Option<u32> {
    None
}

pub fn user_name() -> Option<String> {
    std::env::var("USERNAME").ok()
}

pub fn host_name() -> Option<String> {
    std::env::var("COMPUTERNAME").ok()
}

pub fn create_private_directory(path: &Path) -> io::Result<()> {
    std::fs::create_dir_all(path)
}

pub fn private_tempdir(prefix: &str, parent: &Path) -> io::Result<tempfile::TempDir> {
    tempfile::Builder::new().prefix(prefix).tempdir_in(parent)
}

pub fn read_at(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    file.seek_read(buffer, offset)
}

pub fn is_socket(_: FileType) -> bool {
    false
}

/// Windows has no abbreviations, so the name is the offset, as in Go.
pub fn time_zone(seconds: i64) -> Option<(UtcOffset, String)> {
    let offset = UtcOffset::local_offset_at(OffsetDateTime::from_unix_timestamp(seconds).ok()?).ok()?;
    let name = offset.format(time::macros::format_description!("[offset_hour sign:mandatory][offset_minute]"));
    Some((offset, name.ok()?))
}
