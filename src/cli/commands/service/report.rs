//! Progress of one service while a command waits for it, on standard error.
//!
//! A terminal gets one line per service, updated in place. A pipe gets docker's wording, but only the first and final
//! task counts, a few distinct problems, and the outcome.

use crate::output::progress::{Board, bar};
use std::cell::RefCell;
use std::collections::BTreeSet;

const BAR_WIDTH: usize = 20;
/// In a pipe, the most distinct task errors printed for a service, and the most reasons for waiting.
const REASONS_MAX: usize = 3;

/// The state of a service at one poll.
#[derive(Debug, Default)]
pub struct Snapshot<'a> {
    pub name: &'a str,
    pub is_job: bool,
    pub is_rollback: bool,
    /// Tasks that are running, or completed for a job.
    pub done: usize,
    pub wanted: usize,
    /// State of the task that is furthest behind.
    pub slowest: Option<&'a str>,
    /// Slot or node, and the error of its task.
    pub errors: Vec<(&'a str, &'a str)>,
    /// What the update is waiting for.
    pub waiting: Option<&'a str>,
    /// Seconds left of the period in which the tasks must stay up.
    pub verifying: Option<u64>,
}

impl Snapshot<'_> {
    fn live_line(&self, outcome: Option<&str>) -> String {
        let Self { name, done, wanted, .. } = self;
        let bar = if done >= wanted { bar(1, 1, BAR_WIDTH) } else { bar(*done as u64, *wanted as u64, BAR_WIDTH) };
        let rollback = if self.is_rollback { "rollback, " } else { "" };
        let state = if self.is_job { "completed" } else { "running" };
        let verifying = self.verifying.map(|seconds| format!("verifying, {seconds}s left"));
        let error = self.errors.first().map(|(_, error)| *error);
        let detail = outcome.or(verifying.as_deref()).or(error).or(self.waiting).or(self.slowest);
        let detail = detail.map(|detail| format!(" ({detail})")).unwrap_or_default();
        format!("{bar} {name}: {rollback}{done}/{wanted} tasks {state}{detail}")
    }
}

/// What has been printed to a pipe for one service.
#[derive(Debug, Default)]
struct Printed {
    lines: BTreeSet<String>,
    /// `is_rollback` of the last snapshot.
    phase: Option<bool>,
    errors: BTreeSet<String>,
    waits: BTreeSet<String>,
}

impl Printed {
    fn new_lines(&mut self, now: &Snapshot<'_>) -> Vec<String> {
        let mut lines = Vec::new();
        if self.phase.replace(now.is_rollback) != Some(now.is_rollback) || now.done >= now.wanted {
            let what = if now.is_rollback { "rolling back update" } else { "overall progress" };
            let line = format!("{what}: {} out of {} tasks", now.done, now.wanted);
            lines.extend(self.lines.insert(line.clone()).then_some(line));
        }
        let errors = now.errors.iter().filter(|(_, error)| is_new(&mut self.errors, error));
        lines.extend(errors.map(|(slot, error)| format!("{slot}: {error}")));
        lines.extend(now.waiting.filter(|reason| is_new(&mut self.waits, reason)).map(str::to_owned));
        lines
    }
}

/// Records a reason. One that differs from an earlier one only in its numbers, such as a countdown, is not new.
fn is_new(seen: &mut BTreeSet<String>, reason: &str) -> bool {
    seen.len() < REASONS_MAX && seen.insert(reason.chars().filter(|c| !c.is_ascii_digit()).collect())
}

/// Prints the progress of one service.
pub struct Report<'a> {
    /// `None` with `--quiet`.
    board: Option<&'a RefCell<Board>>,
    /// Starts each line in a pipe when several services share it.
    prefix: String,
    printed: Printed,
}

impl<'a> Report<'a> {
    pub fn new(board: Option<&'a RefCell<Board>>, name: Option<&str>) -> Self {
        Self { board, prefix: name.map(|name| format!("{name}: ")).unwrap_or_default(), printed: Printed::default() }
    }

    pub fn progress(&mut self, now: &Snapshot<'_>) {
        self.show(now, None);
    }

    /// The last line: `outcome` on a terminal, and docker's `verify` line in a pipe.
    pub fn finish(&mut self, now: &Snapshot<'_>, outcome: &str, verify: &str) {
        self.show(now, Some(outcome));
        self.event(&format!("verify: {verify}"));
    }

    /// The only line of a service that has no tasks to wait for.
    pub fn without_tasks(&mut self, name: &str, outcome: &str) {
        if let Some(board) = self.board.filter(|board| board.borrow().is_live()) {
            board.borrow_mut().set(name, &format!("{} {name}: {outcome}", bar(1, 1, BAR_WIDTH)));
        }
        self.event(outcome);
    }

    /// Prints a line once, in a pipe only: a terminal's line shows the current state instead.
    pub fn event(&mut self, line: &str) {
        if self.board.is_some_and(|board| !board.borrow().is_live()) && self.printed.lines.insert(line.to_owned()) {
            self.print(line);
        }
    }

    fn show(&mut self, now: &Snapshot<'_>, outcome: Option<&str>) {
        let Some(board) = self.board else { return };
        if board.borrow().is_live() {
            board.borrow_mut().set(now.name, &now.live_line(outcome));
        } else {
            self.printed.new_lines(now).iter().for_each(|line| self.print(line));
        }
    }

    fn print(&self, line: &str) {
        eprintln!("{}", crate::output::escape::line(&format!("{}{line}", self.prefix)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn web(done: usize) -> Snapshot<'static> {
        Snapshot { name: "web", done, wanted: 4, ..Snapshot::default() }
    }

    #[test]
    fn a_pipe_gets_the_first_and_the_final_count_of_each_phase() {
        let mut printed = Printed::default();
        let rollback = [2, 3, 4].map(|done| Snapshot { is_rollback: true, ..web(done) });
        let polls = [0, 0, 1, 2, 3, 4, 4].map(web).into_iter().chain(rollback);
        let lines: Vec<String> = polls.flat_map(|now| printed.new_lines(&now)).collect();
        let expected = [
            "overall progress: 0 out of 4 tasks",
            "overall progress: 4 out of 4 tasks",
            "rolling back update: 2 out of 4 tasks",
            "rolling back update: 4 out of 4 tasks",
        ];
        assert_eq!(lines, expected);
    }

    #[test]
    fn a_pipe_gets_each_reason_once_and_only_a_few() {
        let mut printed = Printed::default();
        printed.new_lines(&web(0));
        let mut poll = |errors, waiting| printed.new_lines(&Snapshot { errors, waiting, ..web(0) });
        assert_eq!(poll(vec![("1/4", "restart in 10s"), ("2/4", "restart in 10s")], None), ["1/4: restart in 10s"]);
        assert_eq!(poll(vec![("1/4", "restart in 9s")], Some("pulling web:2")), ["pulling web:2"]);
        assert_eq!(poll(vec![("1/4", "a"), ("2/4", "b"), ("3/4", "c")], Some("pulling web:2")), ["1/4: a", "2/4: b"]);
    }

    #[test]
    fn a_terminal_line_has_the_count_and_the_most_useful_detail() {
        let preparing = Snapshot { slowest: Some("preparing"), ..web(1) };
        assert_eq!(preparing.live_line(None), "[=====>              ] web: 1/4 tasks running (preparing)");
        let failing = Snapshot { errors: vec![("2/4", "no suitable node")], is_rollback: true, ..preparing };
        assert!(failing.live_line(None).ends_with("] web: rollback, 1/4 tasks running (no suitable node)"));
        let up = Snapshot { verifying: Some(3), ..web(4) };
        assert!(up.live_line(None).ends_with("=] web: 4/4 tasks running (verifying, 3s left)"));
        assert!(up.live_line(Some("converged")).ends_with("4/4 tasks running (converged)"));
    }
}
