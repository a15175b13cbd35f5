//! Prints the progress of services while a command waits for them, on standard error.
//!
//! A terminal gets one line per service, updated in place. A pipe gets docker's wording, but only the first and final
//! task counts, a few distinct problems, and the outcome.

use crate::output::escape;
use crate::output::progress::{Board, bar};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::Cause;
use swarm_model::progress::{Progress, ServiceProgress, State};

const BAR_WIDTH: usize = 20;
/// In a pipe, the most distinct task errors printed for a service, and the most reasons for waiting.
const REASONS_MAX: usize = 3;

pub struct Report {
    /// `None` with `--quiet`.
    board: Option<Board>,
    /// Each line in a pipe begins with the name of its service.
    names: bool,
    printed: BTreeMap<String, Printed>,
}

impl Report {
    pub fn new(quiet: bool, names: bool) -> Self {
        Self { board: (!quiet).then(Board::new), names, printed: BTreeMap::new() }
    }

    pub fn show(&mut self, progress: &Progress) {
        let Some(board) = &mut self.board else { return };
        for service in &progress.services {
            if board.is_live() {
                board.set(&service.name, &live_line(service));
                continue;
            }
            let prefix = if self.names { format!("{}: ", service.name) } else { String::new() };
            for line in self.printed.entry(service.name.clone()).or_default().new_lines(service) {
                eprintln!("{}", escape::line(&format!("{prefix}{line}")));
            }
        }
    }

    /// Adds a line below those of the services. The same line is not repeated.
    pub fn announce(&mut self, line: &str) {
        self.board.iter_mut().for_each(|board| board.set("", line));
    }

    pub fn finish(self) {
        self.board.into_iter().for_each(Board::finish);
    }
}

fn reason(service: &ServiceProgress) -> &str {
    service.reason.as_ref().map_or("", |reason| &reason.text)
}

fn live_line(service: &ServiceProgress) -> String {
    let ServiceProgress { name, done, wanted, .. } = service;
    let bar = if done >= wanted { bar(1, 1, BAR_WIDTH) } else { bar(*done, *wanted, BAR_WIDTH) };
    let error = service.slots.iter().map(|slot| &slot.reason).find(|reason| !reason.is_empty());
    let detail = match service.state {
        State::Scheduled | State::Paused => return format!("{bar} {name}: {}", reason(service)),
        State::Watching => service.watch_seconds.map(|seconds| format!("verifying, {seconds}s left")),
        State::Ready | State::Idle => Some("converged".to_owned()),
        State::Completed => Some(if service.is_job { "job complete" } else { "complete" }.to_owned()),
        State::Canary => Some(reason(service).to_owned()),
        State::Failed => Some("failed".to_owned()),
        State::RolledBack => Some("rolled back".to_owned()),
        State::Stopped => Some("stopped".to_owned()),
        State::Working | State::Blocked | State::Failing => {
            error.or(service.update.as_ref()).or(service.slots.first().map(|slot| &slot.state)).cloned()
        }
    };
    let detail = detail.map(|detail| format!(" ({detail})")).unwrap_or_default();
    let rollback = if service.is_rollback { "rollback, " } else { "" };
    let state = if service.is_job { "completed" } else { "running" };
    format!("{bar} {name}: {rollback}{done}/{wanted} tasks {state}{detail}")
}

/// What has been printed to a pipe for one service.
#[derive(Debug, Default)]
struct Printed {
    lines: BTreeSet<String>,
    /// `is_rollback` and the state of the last answer.
    last: Option<(bool, State)>,
    errors: BTreeSet<String>,
    waits: BTreeSet<String>,
}

impl Printed {
    fn new_lines(&mut self, service: &ServiceProgress) -> Vec<String> {
        let ServiceProgress { id, state, is_rollback, done, wanted, .. } = service;
        let last = self.last.replace((*is_rollback, *state));
        let mut lines = Vec::new();
        if matches!(state, State::Scheduled | State::Paused) {
            lines.push(reason(service).to_owned());
        } else if last.is_none_or(|(was_rollback, _)| was_rollback != *is_rollback) || done >= wanted {
            let what = if *is_rollback { "rolling back update" } else { "overall progress" };
            lines.push(format!("{what}: {done} out of {wanted} tasks"));
        }
        if last.is_some_and(|(_, state)| state == State::Watching) && *state == State::Failing {
            lines.push("verify: Detected task failure".to_owned());
        }
        let errors =
            service.slots.iter().filter(|slot| !slot.reason.is_empty() && is_new(&mut self.errors, &slot.reason));
        lines.extend(errors.map(|slot| format!("{}: {}", slot.name, slot.reason)));
        // Each step of a canary analysis is worth a line, and so is a rollback.
        let is_analysis =
            *state == State::Working && service.reason.as_ref().is_some_and(|it| it.cause == Cause::CanaryUndecided);
        lines
            .extend(service.update.clone().filter(|note| is_analysis || *is_rollback || is_new(&mut self.waits, note)));
        lines.extend(match state {
            State::Ready | State::Idle => Some(format!("verify: Service {id} converged")),
            State::Completed if service.is_job => Some("verify: job complete".to_owned()),
            State::Completed => Some(format!("verify: Service {id} completed")),
            State::Canary => Some(format!("verify: {}", reason(service))),
            _ => None,
        });
        lines.retain(|line| self.lines.insert(line.clone()));
        lines
    }
}

/// Records a reason. One that differs from an earlier one only in its numbers, such as a countdown, is not new.
fn is_new(seen: &mut BTreeSet<String>, reason: &str) -> bool {
    seen.len() < REASONS_MAX && seen.insert(reason.chars().filter(|c| !c.is_ascii_digit()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::progress::SlotProgress;

    fn web(state: State, done: u64, reason: &str) -> ServiceProgress {
        let slot = SlotProgress { name: "2/2".into(), state: "ready".into(), reason: reason.into() };
        let slots = Vec::from_iter((done < 2).then_some(slot));
        ServiceProgress { id: "x".into(), name: "web".into(), state, done, wanted: 2, slots, ..Default::default() }
    }

    #[test]
    fn a_pipe_gets_the_first_and_the_last_count_and_each_problem_once() {
        let answers = [
            web(State::Working, 0, ""),
            web(State::Working, 1, ""),
            web(State::Watching, 2, ""),
            web(State::Failing, 1, "restarts in 5 s"),
            web(State::Failing, 1, "restarts in 4 s"),
            web(State::Watching, 2, ""),
            web(State::Ready, 2, ""),
            web(State::Ready, 2, ""),
        ];
        let mut printed = Printed::default();
        let lines: Vec<String> = answers.iter().flat_map(|answer| printed.new_lines(answer)).collect();
        let expected = [
            "overall progress: 0 out of 2 tasks",
            "overall progress: 2 out of 2 tasks",
            "verify: Detected task failure",
            "2/2: restarts in 5 s",
            "verify: Service x converged",
        ];
        assert_eq!(lines, expected);
    }

    #[test]
    fn a_task_that_stops_for_planned_work_is_no_failure() {
        let mut printed = Printed::default();
        printed.new_lines(&web(State::Watching, 2, ""));
        assert_eq!(printed.new_lines(&web(State::Blocked, 1, "")), [""; 0]);
    }

    #[test]
    fn a_terminal_gets_the_most_telling_detail() {
        assert!(live_line(&web(State::Working, 1, "")).ends_with(" web: 1/2 tasks running (ready)"));
        assert!(live_line(&web(State::Blocked, 1, "no node fits")).ends_with("(no node fits)"));
        let watched = ServiceProgress { watch_seconds: Some(3), is_rollback: true, ..web(State::Watching, 2, "") };
        assert!(live_line(&watched).ends_with(" web: rollback, 2/2 tasks running (verifying, 3s left)"));
    }
}
