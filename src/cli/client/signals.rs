//! Signals of this program passed on to a container, as if its program ran here.

use crate::client::{Client, segment};
use crate::error::{CliError, Result};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// What is passed on: whatever a person or a supervisor sends, not what the system tells this program of itself.
const PASSED: [(&str, i32); 9] = [
    ("HUP", libc::SIGHUP),
    ("INT", libc::SIGINT),
    ("QUIT", libc::SIGQUIT),
    ("TERM", libc::SIGTERM),
    ("USR1", libc::SIGUSR1),
    ("USR2", libc::SIGUSR2),
    ("ALRM", libc::SIGALRM),
    ("TSTP", libc::SIGTSTP),
    ("CONT", libc::SIGCONT),
];
/// So many times INT or TERM end this program all the same: the daemon may not answer.
const PATIENCE: u32 = 3;

/// Waits for `work`, and passes signals on to the container meanwhile if that is wanted.
///
/// # Errors
/// Those of `work`, and when the user has lost patience.
pub async fn proxied<T>(
    client: &Client,
    container: &str,
    wanted: bool,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    if !wanted {
        return work.await;
    }
    let listen = |(name, number): &(&'static str, i32)| Ok((*name, signal(SignalKind::from_raw(*number))?));
    let signals: Vec<(&str, Signal)> = PASSED
        .iter()
        .map(listen)
        .collect::<std::io::Result<_>>()
        .map_err(|error| CliError::usage(format!("cannot install signal handlers: {error}")))?;
    tokio::select! {
        done = work => done,
        lost = pass(client, container, signals) => Err(lost),
    }
}

async fn pass(client: &Client, container: &str, mut signals: Vec<(&str, Signal)>) -> CliError {
    let path = format!("/containers/{}/kill", segment(container));
    let mut ending = 0;
    let mut sending = futures_util::stream::FuturesUnordered::new();
    loop {
        let next = futures_util::future::select_all(signals.iter_mut().map(|(name, signal)| {
            Box::pin(async move {
                signal.recv().await;
                *name
            })
        }));
        let name = tokio::select! {
            (name, _, _) = next => name,
            Some(()) = futures_util::StreamExt::next(&mut sending) => continue,
        };
        if matches!(name, "INT" | "TERM") {
            ending += 1;
        }
        if ending >= PATIENCE {
            return CliError::usage(format!("got {PATIENCE} SIGTERM/SIGINTs, forcefully exiting"));
        }
        let path = path.as_str();
        // A container that has ended needs none.
        sending.push(async move { drop(client.post(path, &[("signal", Some(name))], None).await) });
    }
}
