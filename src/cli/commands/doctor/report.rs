//! The result of the checks, as the API returns it and as it is printed.

use crate::output::escape;
use serde::{Deserialize, Serialize};
use std::fmt::Write as _;

/// Results of one check that are printed; the rest are counted.
const SHOWN_MAX: usize = 20;

/// Ordered by severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    Ok,
    Skipped,
    Warning,
    Failed,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Check {
    pub name: String,
    pub status: Status,
    pub message: String,
    /// Empty unless it is a warning or a failure.
    pub remedy: String,
}

/// The name of a check, which creates its results.
#[derive(Clone, Copy)]
pub struct Topic(pub &'static str);

impl Topic {
    pub fn ok(self, message: impl Into<String>) -> Check {
        self.result(Status::Ok, message.into(), String::new())
    }

    pub fn skipped(self, reason: impl std::fmt::Display) -> Check {
        self.result(Status::Skipped, format!("not checked: {reason}"), String::new())
    }

    pub fn warning(self, message: impl Into<String>, remedy: impl Into<String>) -> Check {
        self.result(Status::Warning, message.into(), remedy.into())
    }

    pub fn failed(self, message: impl Into<String>, remedy: impl Into<String>) -> Check {
        self.result(Status::Failed, message.into(), remedy.into())
    }

    fn result(self, status: Status, message: String, remedy: String) -> Check {
        Check { name: self.0.to_owned(), status, message, remedy }
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Report {
    /// No check failed.
    pub healthy: bool,
    pub checks: Vec<Check>,
}

impl Report {
    pub fn new(checks: Vec<Check>) -> Self {
        Self { healthy: checks.iter().all(|check| check.status != Status::Failed), checks }
    }

    pub fn render(&self) -> String {
        let mut out = String::new();
        for group in self.checks.chunk_by(|one, next| one.name == next.name) {
            let mut group: Vec<&Check> = group.iter().collect();
            group.sort_by_key(|check| std::cmp::Reverse(check.status));
            for check in group.iter().take(SHOWN_MAX) {
                let status = match check.status {
                    Status::Ok => "ok",
                    Status::Skipped => "skipped",
                    Status::Warning => "WARNING",
                    Status::Failed => "FAILED",
                };
                let _ = writeln!(out, "{status:9}{:12}{}", escape::line(&check.name), escape::line(&check.message));
                if !check.remedy.is_empty() {
                    let _ = writeln!(out, "{:21}Remedy: {}", "", escape::line(&check.remedy));
                }
            }
            if group.len() > SHOWN_MAX {
                let _ = writeln!(out, "{:21}and {} more; --format json lists all", "", group.len() - SHOWN_MAX);
            }
        }
        let count = |status| self.checks.iter().filter(|check| check.status == status).count();
        let (failed, warnings, skipped) = (count(Status::Failed), count(Status::Warning), count(Status::Skipped));
        out + &format!("\nFailed: {failed}, warnings: {warnings}, not checked: {skipped}\n")
    }
}
