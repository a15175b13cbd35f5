//! What differs between the client's operating systems. The rest of this crate uses no API of only one of them.
//!
//! `unix.rs` (Linux and macOS) and `windows.rs` export the same names.

#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod system;

pub use system::*;

use crate::error::{CliError, Result};
use std::task::Poll;

/// Shells report a process that a signal ended with this number plus the signal's.
const SIGNAL_EXIT_BASE: i32 = 128;

/// The signals that commands handle. Windows has three: `Int` is Ctrl-C, `Quit` is Ctrl-Break, and `Hup` is the closing of
/// the console.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    Hup,
    Int,
    Quit,
    Term,
    Usr1,
    Usr2,
    Alrm,
    Tstp,
    Cont,
}

impl Signal {
    /// Without `SIG`, as the API takes it. Numbers differ between systems.
    pub fn name(self) -> String {
        format!("{self:?}").to_uppercase()
    }

    /// How a command ends that this signal has interrupted.
    pub fn exit(self) -> CliError {
        exit_by_signal(signal_number(self))
    }
}

/// The exit status of a process that the signal `number` ended.
pub fn exit_by_signal(number: i32) -> CliError {
    CliError::exit((SIGNAL_EXIT_BASE + number).into())
}

/// Receives signals. Their handlers stay installed for the life of the process.
pub struct Signals(Vec<(Signal, Listener)>);

impl Signals {
    /// A signal that this system lacks never arrives.
    pub fn listen(signals: &[Signal]) -> Result<Self> {
        let listeners = signals.iter().map(|signal| Ok((*signal, listen(*signal)?))).collect::<std::io::Result<_>>();
        listeners.map(Self).map_err(|error| CliError::usage(format!("cannot install signal handlers: {error}")))
    }

    /// Cancel-safe.
    pub async fn next(&mut self) -> Signal {
        std::future::poll_fn(|context| {
            let received =
                self.0.iter_mut().find_map(|(signal, it)| it.poll_recv(context).is_ready().then_some(*signal));
            received.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

/// How the terminal treats what is typed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Input {
    /// Each key is passed on as it is typed, including Ctrl-C.
    Raw,
    /// Lines, without echo.
    Hidden,
}

/// The home directory, if the environment names one.
pub fn home() -> Option<std::path::PathBuf> {
    std::env::var_os(HOME_VARIABLE).filter(|home| !home.is_empty()).map(Into::into)
}
