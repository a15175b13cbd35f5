//! One line of progress for each host, followed by the warnings and failures of all hosts.

use crate::error::{CliError, Result};
use crate::output::escape;
use crate::output::progress::Board;
use std::cell::RefCell;
use std::collections::BTreeMap;

#[derive(Default)]
pub struct Progress {
    board: RefCell<Option<Board>>,
    /// Each message, with the hosts it applies to.
    warnings: RefCell<BTreeMap<String, Vec<String>>>,
    failures: RefCell<Vec<(String, CliError)>>,
}

impl Progress {
    pub fn set(&self, host: &str, status: &str) {
        self.board.borrow_mut().get_or_insert_with(Board::new).set(host, &format!("{host}: {status}"));
    }

    pub fn warn(&self, host: &str, message: String) {
        self.warnings.borrow_mut().entry(message).or_default().push(host.to_owned());
    }

    /// Records a failure of the host, so that the others can go on.
    pub fn check<T>(&self, host: &str, result: Result<T>) -> Option<T> {
        let record = |error| {
            self.set(host, "failed");
            self.failures.borrow_mut().push((host.to_owned(), error));
        };
        result.map_err(record).ok()
    }

    pub fn has_failures(&self) -> bool {
        !self.failures.borrow().is_empty()
    }

    /// Leaves the lines as they are, so that something else can be printed. New ones appear below it.
    pub fn pause(&self) {
        if let Some(board) = self.board.take() {
            board.finish();
        }
    }

    /// Prints the warnings and failures. Fails if a host did.
    pub fn finish(self) -> Result<()> {
        self.pause();
        let indented = |text: &str| escape::text(text).replace('\n', "\n  ");
        for (message, hosts) in self.warnings.take() {
            eprintln!("Warning: {}: {}", hosts.join(", "), indented(&message));
        }
        for (host, error) in self.failures.borrow().iter() {
            let hint = error.hint().map(|hint| format!("\nhint: {hint}")).unwrap_or_default();
            eprintln!("Error: {host}: {}", indented(&format!("{error}{hint}")));
        }
        if self.has_failures() { Err(CliError::Exit(1)) } else { Ok(()) }
    }
}
