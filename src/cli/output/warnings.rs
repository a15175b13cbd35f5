//! Prints warnings to standard error, one on each line.

use super::escape;
use api_types::warnings::Warnings;
use serde_json::Value;
use swarm_model::warning::{Warning, WarningCode};

pub fn line(warning: &Warning) -> String {
    format!("warning: {}", escape::line(&warning.to_string()))
}

/// For what the client itself has found.
pub fn warn(code: WarningCode, message: impl Into<String>) {
    show([&code.with(message)]);
}

/// Leaves out those that are only for `--verbose`.
pub fn show<'a>(warnings: impl IntoIterator<Item = &'a Warning>) {
    show_all(warnings.into_iter().filter(|warning| !warning.code.is_verbose()));
}

pub fn show_all<'a>(warnings: impl IntoIterator<Item = &'a Warning>) {
    warnings.into_iter().for_each(|warning| eprintln!("{}", line(warning)));
}

/// Shows the warnings of a response.
pub fn relay(response: &Value) {
    show(&Warnings::of(response).0);
}
