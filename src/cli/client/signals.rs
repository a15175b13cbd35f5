//! Signals of this program passed on to a container, as if its program ran here.

use crate::client::{Client, segment};
use crate::error::{CliError, Result};
use crate::platform::{Signal, Signals};

/// What is passed on: whatever a person or a supervisor sends, not what the system tells this program of itself.
const PASSED: [Signal; 9] = {
    use Signal::*;
    [Hup, Int, Quit, Term, Usr1, Usr2, Alrm, Tstp, Cont]
};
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
    let signals = Signals::listen(&PASSED)?;
    tokio::select! {
        done = work => done,
        lost = pass(client, container, signals) => Err(lost),
    }
}

async fn pass(client: &Client, container: &str, mut signals: Signals) -> CliError {
    let path = format!("/containers/{}/kill", segment(container));
    let mut ending = 0;
    let mut sending = futures_util::stream::FuturesUnordered::new();
    loop {
        let signal = tokio::select! {
            signal = signals.next() => signal,
            Some(()) = futures_util::StreamExt::next(&mut sending) => continue,
        };
        if matches!(signal, Signal::Int | Signal::Term) {
            ending += 1;
        }
        if ending >= PATIENCE {
            return CliError::usage(format!("got {PATIENCE} SIGTERM/SIGINTs, forcefully exiting"));
        }
        let path = path.as_str();
        // A container that has ended needs none.
        sending.push(async move { drop(client.post(path, &[("signal", Some(&signal.name()))], None).await) });
    }
}
