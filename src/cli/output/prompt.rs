//! Questions before what cannot be undone.

use crate::error::{CliError, Result};
use crate::platform::{self, Input, InputMode};
use std::io::{BufRead as _, IsTerminal as _, Read as _};

/// Whether a person can see a question and answer it.
pub fn is_possible() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
}

/// Asks on standard error, so that standard output stays data; only `y` is yes. What answers may be no terminal.
pub fn confirm(question: &str) -> Result<bool> {
    eprint!("{question} [y/N] ");
    let mut answer = String::new();
    let read = std::io::stdin().lock().read_line(&mut answer);
    read.map_err(|error| CliError::usage(format!("cannot read from standard input: {error}")))?;
    Ok(is_yes(&answer))
}

/// Bytes of an answer.
const LINE_BYTES_MAX: u64 = 64 << 10;

/// Asks for a line, without its end.
pub fn line(question: &str) -> Result<String> {
    eprint!("{question}");
    let mut answer = Vec::new();
    let read = std::io::stdin().lock().take(LINE_BYTES_MAX).read_until(b'\n', &mut answer);
    read.map_err(|error| CliError::usage(format!("cannot read from standard input: {error}")))?;
    crate::secret_text::password(&answer, "standard input")
}

/// Asks for a line that the terminal does not show.
pub fn secret(question: &str) -> Result<String> {
    let _hidden = InputMode::set(Input::Hidden)
        .map_err(|error| CliError::usage(format!("cannot turn off terminal echo for the password: {error}")))?;
    // What was typed ahead has been shown.
    platform::discard_input();
    let answer = line(question);
    platform::discard_input();
    eprintln!();
    answer
}

fn is_yes(answer: &str) -> bool {
    answer.trim().eq_ignore_ascii_case("y")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_y_is_yes() {
        assert!(is_yes("y\n") && is_yes("Y"));
        assert!(!is_yes("\n") && !is_yes("yes!\n") && !is_yes("n"));
    }
}
