//! The controller that watches the cluster: it polls the nodes, records the problems that last, and queues notices for
//! the [notifier](crate::notify).
//!
//! A late request only reads, or deletes the kept logs of a service that this leader knew to be removed.

mod deploys;
mod disks;
mod entries;
mod hosts;
mod incidents;
mod listeners;
mod moves;
mod observation;
mod observer;
mod route_checks;
mod routes;
#[cfg(test)]
mod tests;
mod traffic;

pub use disks::{DiskCheck, Forecast, VolumeUsage};
pub use listeners::Listeners;
pub use observation::{Entry, Fault, Observation, Traffic};
pub use route_checks::{CheckResult, RouteCheck};

use crate::controller::{CallError, Controller, Effects, Input, Now, OpId};
use crate::dispatch::overload_grace;
use crate::health::{self, Measurements};
use crate::model::{MonitorRecord, NodeState};
use crate::store::{Change, ObjectRef, Precondition, Txn, View};
use crate::{Mono, NodeId, ServiceId};
use incidents::Tracker;
use observer::Observer;
use route_checks::RouteChecks;
use std::collections::BTreeMap;
use std::time::Duration;

/// Between two polls of the nodes. In a large cluster it grows, so that the leader sends at most 40 requests a second.
const POLL_INTERVAL: Duration = Duration::from_secs(4);
const POLL_TIME_PER_NODE: Duration = Duration::from_millis(25);
/// An assessment reads every task, so they are further apart by this much for each.
const PAUSE_PER_TASK: Duration = Duration::from_micros(200);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Of the leader itself. Certificates of nodes are left out.
    Measure,
    /// The node also deletes the logs that it keeps for the services in `forget`.
    Observe {
        node: NodeId,
        forget: Vec<ServiceId>,
    },
    Check {
        node: NodeId,
        check: RouteCheck,
    },
}

#[derive(Debug)]
pub enum Response {
    Measured(Measurements),
    Observed(Result<Observation, CallError>),
    Checked(CheckResult),
}

#[derive(Debug, Default)]
pub struct Monitor {
    measured: Option<Measurements>,
    /// The requests of the current poll, and the responses so far.
    asked: BTreeMap<OpId, Option<NodeId>>,
    responses: BTreeMap<NodeId, Result<Observation, CallError>>,
    observer: Observer,
    tracker: Tracker,
    checks: RouteChecks,
    /// `None` until the first input.
    poll_at: Option<Mono>,
    assess_at: Mono,
    is_writing: bool,
}

impl Controller for Monitor {
    const NAME: &'static str = "problems";
    const INTERVAL: Duration = Duration::from_secs(1);
    const CALLS_MAX: usize = 64;
    type Request = Request;
    type Response = Response;

    fn input(&mut self, now: Now, view: &View, input: Input<Response>, effects: &mut Effects<Request>) {
        match input {
            Input::Response(op, Response::Checked(result)) => {
                if let Some((route, up_since)) = self.checks.finished(view, op, result, now.leader) {
                    self.observer.routes.check_passed(view, &route, up_since, now.leader);
                }
            }
            Input::Response(op, Response::Measured(measured)) => {
                self.measured = Some(measured);
                self.responded(op, now, view, effects);
            }
            Input::Response(op, Response::Observed(result)) => {
                self.responses.extend(self.asked.get(&op).copied().flatten().map(|node| (node, result)));
                self.responded(op, now, view, effects);
            }
            Input::Written(..) => self.is_writing = false,
            Input::Wake | Input::Read(..) => {}
        }
        // A poll takes a handshake with every node, so the first one lets their sessions go first.
        let poll_at = *self.poll_at.get_or_insert_with(|| now.mono + overload_grace(view.nodes().count()));
        if self.asked.is_empty() && effects.is_due(poll_at, now) {
            self.poll(now, view, effects);
        }
        if !self.is_writing && effects.is_due(self.assess_at, now) {
            self.assess_at = now.mono + Self::INTERVAL + PAUSE_PER_TASK * count(view.task_count());
            effects.wake_at(self.assess_at);
            self.checks.start(now, view, effects);
            self.assess(now, view, effects);
        }
    }
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

impl Monitor {
    fn poll(&mut self, now: Now, view: &View, effects: &mut Effects<Request>) {
        self.asked.insert(effects.call(Request::Measure), None);
        for node in view.nodes().filter(|node| node.status.state == NodeState::Ready) {
            let kept = self.observer.latest(node.id).into_iter().flat_map(|seen| &seen.kept_logs);
            let forget = kept.copied().filter(|service| view.service(*service).is_none()).collect();
            self.asked.insert(effects.call(Request::Observe { node: node.id, forget }), Some(node.id));
        }
        self.poll_at = Some(now.mono + POLL_INTERVAL.max(POLL_TIME_PER_NODE * count(self.asked.len())));
    }

    fn responded(&mut self, op: OpId, now: Now, view: &View, effects: &mut Effects<Request>) {
        if self.asked.remove(&op).is_some() && self.asked.is_empty() {
            self.observer.add_round(view, now.leader, std::mem::take(&mut self.responses));
            effects.succeeded();
        }
    }

    fn assess(&mut self, now: Now, view: &View, effects: &mut Effects<Request>) {
        let Some(mut measured) = self.measured.clone() else { return };
        measured.certificates.extend(self.observer.certificates());
        let mut found = health::find(view, true, &measured, now.leader);
        found
            .problems
            .extend(self.observer.problems(view, now.leader).into_iter().filter(|it| !view.is_trial(&it.stack)));
        found.problems.extend(self.checks.problems(view, now.leader));
        found.problems.iter().filter(|problem| problem.is_observed).for_each(crate::runbook::debug_check);
        let old = view.monitor().map_or_else(MonitorRecord::default, |record| (**record).clone());
        let mut new = old.clone();
        let has_ended = |problem: &health::Problem| match problem.code.as_str() {
            route_checks::CODE => self.checks.has_ended(view, problem),
            _ => self.observer.has_ended(view, problem, now.leader),
        };
        self.tracker.advance(&mut new, view, &found, has_ended, now);
        deploys::announce(&mut new, view, now.leader);
        crate::notify::trim(&mut new, view, now.leader);
        if new != old {
            self.is_writing = true;
            effects.write(store(view, new));
        }
    }
}

/// Replaces the record of `view`, unless it has been written since.
pub(crate) fn store(view: &View, record: MonitorRecord) -> Txn {
    let (unchanged, change) = match view.monitor() {
        Some(old) => (Precondition::Version(ObjectRef::Monitor, old.meta.version), Change::Replace(record.into())),
        None => (Precondition::Absent(ObjectRef::Monitor), Change::Create(record.into())),
    };
    Txn { preconditions: vec![unchanged], changes: vec![change], ..Txn::default() }
}
