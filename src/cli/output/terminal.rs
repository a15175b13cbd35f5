//! The terminal this program runs in: raw while a program in a container has it, and afterwards as it was.

use crate::error::{CliError, Result};
use nix::sys::termios::{SetArg, Termios, cfmakeraw, tcgetattr, tcsetattr};
use std::io::IsTerminal as _;
use std::os::fd::{AsFd, AsRawFd as _};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Exit codes of programs that a signal ended begin above this number, in shells.
const SIGNAL_EXIT: i32 = 128;
/// What ends a program from outside. Each would leave a raw terminal behind if nobody waited for it.
const ENDING: [i32; 4] = [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT, libc::SIGTERM];

/// Rows and columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size {
    pub rows: u16,
    pub columns: u16,
}

/// One of this program's own streams, for reading or writing without holding anything else up.
///
/// # Errors
/// When there are no descriptors left.
pub fn own(stream: &impl AsFd) -> Result<tokio::fs::File> {
    let owned = stream.as_fd().try_clone_to_owned();
    let owned = owned.map_err(|error| CliError::usage(format!("cannot duplicate a standard stream: {error}")))?;
    Ok(tokio::fs::File::from_std(owned.into()))
}

/// A program can have the terminal only when this one's input is it.
pub fn check_input(stdin: bool, tty: bool) -> Result<()> {
    if tty && stdin && !std::io::stdin().is_terminal() {
        return Err(CliError::hinted("the input device is not a TTY", "omit -t when the input is a file or a pipe"));
    }
    Ok(())
}

/// The size of the window; none when the output is no terminal, or one without a size.
pub fn size() -> Option<Size> {
    // SAFETY: `winsize` is four numbers, for which zeros are a value.
    let mut found: libc::winsize = unsafe { std::mem::zeroed() };
    // SAFETY: the request writes a `winsize`, to which the pointer is; the descriptor is open as long as the process.
    let done = unsafe { libc::ioctl(std::io::stdout().as_raw_fd(), libc::TIOCGWINSZ, &mut found) };
    (done == 0 && found.ws_row > 0 && found.ws_col > 0).then_some(Size { rows: found.ws_row, columns: found.ws_col })
}

/// While it lives, each key is handed on as it is typed, Ctrl-C among them. Dropping it, also in a panic, makes the
/// terminal what it was.
pub struct Raw {
    before: Termios,
    signals: Vec<(i32, Signal)>,
}

impl Raw {
    /// None when the input is no terminal. `is_proxied`: signals do not end this program.
    ///
    /// # Errors
    /// When the terminal refuses, or signals cannot be waited for; the terminal is then as it was.
    pub fn enter(is_proxied: bool) -> Result<Option<Self>> {
        let stdin = std::io::stdin();
        if !stdin.is_terminal() {
            return Ok(None);
        }
        let failed =
            |error: &dyn std::fmt::Display| CliError::usage(format!("cannot put the terminal in raw mode: {error}"));
        let before = tcgetattr(&stdin).map_err(|error| failed(&error))?;
        // First: between the two a signal would leave the terminal raw.
        let ending = if is_proxied { &[][..] } else { &ENDING };
        let signals = ending.iter().map(|number| Ok((*number, signal(SignalKind::from_raw(*number))?)));
        let signals = signals.collect::<std::io::Result<_>>().map_err(|error| failed(&error))?;
        let mut raw = before.clone();
        cfmakeraw(&mut raw);
        tcsetattr(&stdin, SetArg::TCSANOW, &raw).map_err(|error| failed(&error))?;
        Ok(Some(Self { before, signals }))
    }

    /// Waits for a signal that ends this program. What it is to end with then.
    pub async fn ended(&mut self) -> CliError {
        if self.signals.is_empty() {
            return std::future::pending().await;
        }
        let waiting = self.signals.iter_mut().map(|(number, signal)| {
            Box::pin(async move {
                signal.recv().await;
                *number
            })
        });
        let (number, _, _) = futures_util::future::select_all(waiting).await;
        CliError::Exit(u8::try_from(SIGNAL_EXIT + number).unwrap_or(u8::MAX))
    }
}

impl Drop for Raw {
    fn drop(&mut self) {
        // A terminal that is gone needs nothing.
        let _ = tcsetattr(std::io::stdin(), SetArg::TCSANOW, &self.before);
    }
}
