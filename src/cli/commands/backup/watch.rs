//! Polls work that the leader carries out, and shows its progress.

use crate::error::{CliError, Result};
use crate::output::escape;
use crate::output::progress::Board;
use crate::output::table::write_out;
use crate::units::human_size;
use api_types::backups::Transfer;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long the managers may be unavailable, for an election or a restart, before the command stops waiting.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(60);
/// Between two lines of figures when they are not shown on a terminal.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct Watch {
    board: Board,
    /// The command that shows how the work has ended.
    check: &'static str,
    answered: Instant,
    logged: BTreeMap<String, Instant>,
    results: String,
}

impl Watch {
    pub fn new(check: &'static str) -> Self {
        Self { board: Board::new(), check, answered: Instant::now(), logged: BTreeMap::new(), results: String::new() }
    }

    /// Waits for a moment and sends the request. `None` during a short outage.
    pub async fn poll<T>(&mut self, request: impl Future<Output = Result<T>>) -> Result<Option<T>> {
        tokio::time::sleep(POLL_INTERVAL).await;
        match request.await {
            Ok(response) => {
                self.answered = Instant::now();
                Ok(Some(response))
            }
            Err(error) if error.is_transient() => {
                let hint = format!("the work continues once there is a leader; check it with \"{}\"", self.check);
                if self.answered.elapsed() < OUTAGE_TIMEOUT {
                    Ok(None)
                } else {
                    Err(CliError::hinted(error.to_string(), hint))
                }
            }
            Err(error) => Err(error),
        }
    }

    pub fn progress(&mut self, label: &str, state: &str) {
        let (logged, line) =
            (self.logged.entry(label.to_owned()).or_insert_with(Instant::now), format!("{label}: {state}"));
        if logged.elapsed() < LOG_INTERVAL {
            return self.board.set_words(label, &line);
        }
        *logged = Instant::now();
        self.board.set(label, &line);
    }

    /// A result is written to standard output once all work has ended.
    pub fn end(&mut self, label: &str, result: Option<&str>) {
        self.board.set(label, &format!("{label}: {}", if result.is_some() { "done" } else { "failed" }));
        self.results.extend(result.map(|result| escape::line(&format!("{label}: {result}")).to_string() + "\n"));
    }

    /// Shows the reason at once, because the other work may go on for long.
    pub fn fail(&mut self, label: &str, reason: &str) {
        self.board.set(label, &format!("{label}: failed: {reason}"));
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        std::mem::replace(&mut self.board, Board::new()).finish();
        write_out(&self.results);
    }
}

/// There is no transfer before a node has begun.
pub(super) fn describe(transfer: Option<&Transfer>) -> String {
    let Some(Transfer { phase, done_bytes, total_bytes }) = transfer else { return "waiting".to_owned() };
    let size = |bytes: u64| human_size(bytes.cast_signed(), 3);
    match (*done_bytes, *total_bytes) {
        (0, 0) => phase.clone(),
        (done, 0) => format!("{phase}: {}", size(done)),
        (done, total) => format!("{phase}: {} of {}", size(done), size(total)),
    }
}
