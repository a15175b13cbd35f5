//! The terminal this program runs in: raw while a program in a container has it, and afterwards as it was.

use crate::error::{CliError, Result};
use crate::platform::{self, Input, InputMode, Signal, Signals};
use std::io::IsTerminal as _;

/// What ends a program from outside. Each would leave a raw terminal behind if nobody waited for it.
const ENDING: [Signal; 4] = [Signal::Hup, Signal::Int, Signal::Quit, Signal::Term];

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
pub fn own(stream: &impl platform::Stream) -> Result<tokio::fs::File> {
    let owned = platform::duplicate(stream);
    let owned = owned.map_err(|error| CliError::usage(format!("cannot duplicate a standard stream: {error}")))?;
    Ok(tokio::fs::File::from_std(owned))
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
    let (columns, rows) = terminal_size::terminal_size_of(std::io::stdout())?;
    Some(Size { rows: rows.0, columns: columns.0 })
}

/// While it lives, each key is handed on as it is typed, Ctrl-C among them. Dropping it, also in a panic, makes the
/// terminal what it was.
pub struct Raw {
    _mode: InputMode,
    signals: Signals,
}

impl Raw {
    /// None when the input is no terminal. `is_proxied`: signals do not end this program.
    ///
    /// # Errors
    /// When the terminal refuses, or signals cannot be waited for; the terminal is then as it was.
    pub fn enter(is_proxied: bool) -> Result<Option<Self>> {
        if !std::io::stdin().is_terminal() {
            return Ok(None);
        }
        // First: between the two a signal would leave the terminal raw.
        let signals = Signals::listen(if is_proxied { &[] } else { &ENDING })?;
        let mode = InputMode::set(Input::Raw)
            .map_err(|error| CliError::usage(format!("cannot put the terminal in raw mode: {error}")))?;
        Ok(Some(Self { _mode: mode, signals }))
    }

    /// Waits for a signal that ends this program. What it is to end with then.
    pub async fn ended(&mut self) -> CliError {
        self.signals.next().await.exit()
    }
}
