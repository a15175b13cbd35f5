//! Schedules the `check` of each route, and judges the results.
//!
//! The leader asks one node at a time to request the path from one task, so an application gets the same few requests in
//! a cluster of any size. A node and task whose check has failed are tried again until they pass.

use super::Request;
use super::routes::{Key, is_forwarded, of_route};
use crate::controller::{Effects, Now, OpId};
use crate::health::Problem;
use crate::model::{Advice, NodeState, Route, Service, Severity, TaskStatus, advise};
use crate::store::View;
use crate::{Mono, NodeId, TaskId, WallTime, plan};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

pub(super) const CODE: &str = "check";
/// Between the starts of two checks, and the same until a failure is confirmed.
const INTERVAL: Duration = Duration::from_secs(20);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
const FAILURES: u32 = 3;
/// A task without a health check is up before it listens.
const WARM_UP: Duration = Duration::from_secs(20);
/// For all routes together, which leaves room for the polls among the monitor's requests.
const IN_FLIGHT_MAX: usize = 32;

/// What a node is asked to request through its proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteCheck {
    pub host: String,
    pub path: String,
    pub target: String,
    pub task: TaskId,
}

impl RouteCheck {
    /// For the whole response.
    pub const TIMEOUT: Duration = Duration::from_secs(8);
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckResult {
    Passed,
    Failed(String),
    /// No request reached the task, for this reason.
    Unknown(String),
}

/// The node that asks, and the task that is asked.
type Pair = (NodeId, TaskId);

#[derive(Debug, Default)]
pub(super) struct RouteChecks {
    routes: BTreeMap<Key, State>,
    in_flight: BTreeMap<OpId, (Key, Pair)>,
}

#[derive(Debug, Default)]
struct State {
    turn: usize,
    started: Option<Mono>,
    suspect: Option<Suspect>,
    /// The last check of another task than the suspect's has passed.
    has_passed: bool,
    /// Checks in a row without a result, and the last reason.
    unknown: (u32, String),
}

#[derive(Debug)]
struct Suspect {
    /// `None` once its node or task is gone. The next result of any other then takes its place.
    pair: Option<Pair>,
    failures: u32,
    since: WallTime,
    reason: String,
}

/// A service that was scaled to 0 by hand is meant to be down.
fn is_checked(service: &Service, route: &Route) -> bool {
    !route.options.check.is_empty()
        && is_forwarded(route)
        && service.stopped.is_none()
        && (service.wakes() || service.wanted_replicas() != Some(0))
}

impl RouteChecks {
    /// Starts the checks that are due.
    pub fn start(&mut self, now: Now, view: &View, effects: &mut Effects<Request>) {
        let mut old = std::mem::take(&mut self.routes);
        let checked = view.routes().filter(|(service, route)| is_checked(service, route));
        let mut checked: Vec<_> = checked.map(|(service, route)| ((service.id, route.to_string()), route)).collect();
        if checked.is_empty() {
            return;
        }
        // The longest wait first, so that routes which hang cannot starve the others.
        checked.sort_by_key(|(key, _)| old.get(key).and_then(|state| state.started));
        let proxies =
            view.nodes().filter(|it| it.status.state == NodeState::Ready && view.proxy_settings().runs_on(it));
        let proxies: Vec<NodeId> = proxies.map(|node| node.id).collect();
        for (key, route) in checked {
            let state = self.routes.entry(key.clone()).or_insert(old.remove(&key).unwrap_or_default());
            let is_busy =
                self.in_flight.len() >= IN_FLIGHT_MAX || self.in_flight.values().any(|(other, _)| *other == key);
            if is_busy || !state.is_due(now.mono) {
                continue;
            }
            let tasks =
                plan::serving(view, key.0).filter(|task| task.node.is_some_and(|node| !view.is_node_lost(node)));
            for (node, task) in state.next(now.mono, &proxies, tasks.map(|task| task.id).collect()) {
                let (host, path, target) = (route.host.clone(), route.path.clone(), route.options.check.clone());
                let op = effects.call(Request::Check { node, check: RouteCheck { host, path, target, task } });
                self.in_flight.insert(op, (key.clone(), (node, task)));
            }
        }
    }

    /// If the check has passed, returns its route and since when its task has been up.
    pub fn finished(&mut self, view: &View, op: OpId, result: CheckResult, now: WallTime) -> Option<(Key, WallTime)> {
        let (key, pair @ (node, task)) = self.in_flight.remove(&op)?;
        let (state, task) = (self.routes.get_mut(&key)?, view.task(task).filter(|task| task.is_wanted())?);
        let is_suspect = state.suspect.as_ref().is_none_or(|suspect| suspect.pair.is_none_or(|it| it == pair));
        let unknown = std::mem::take(&mut state.unknown).0;
        match result {
            CheckResult::Passed => {
                state.has_passed = true;
                state.suspect.take_if(|_| is_suspect);
                return Some((key, task.up_since?));
            }
            CheckResult::Unknown(reason) => {
                state.unknown = (unknown + 1, reason);
                state.suspect.iter_mut().filter(|_| is_suspect).for_each(|suspect| suspect.pair = None);
            }
            CheckResult::Failed(mut reason) if is_suspect => {
                TaskStatus::cut(&mut reason);
                let reason = format!("{reason} (task {}, asked by {})", task.name(), view.node_name(node));
                let (failures, since) = state.suspect.as_ref().map_or((0, now), |it| (it.failures, it.since));
                let failures = failures + u32::from(task.up_since.is_some_and(|up| now.since(up) >= WARM_UP));
                state.suspect = Some(Suspect { pair: Some(pair), failures, since, reason });
            }
            CheckResult::Failed(_) => state.has_passed = false,
        }
        None
    }

    /// Whether the problem's route has passed a check since, or has none any more.
    pub fn has_ended(&self, view: &View, problem: &Problem) -> bool {
        let state = view.service_by_name(&problem.name).and_then(|it| self.routes.get(&(it.id, problem.part.clone())));
        state.is_none_or(|state| state.has_passed && state.suspect.is_none())
    }

    /// The most severe first.
    pub fn problems(&self, view: &View, now: WallTime) -> Vec<Problem> {
        let problem = |((service, route), state): (&Key, &State)| {
            let service = view.service(*service)?;
            let remedy = advise!(
                "see {}; if this began with a deploy, roll that back",
                Advice::service_logs(&service.spec.name)
            );
            let new = |since, message| of_route(view, service, CODE, route.clone(), since, message).with_remedy(remedy);
            if let Some(suspect) = state.suspect.as_ref().filter(|suspect| suspect.failures >= FAILURES) {
                let others = if state.has_passed { "; another task passes" } else { "" };
                let message = format!("the check of {route} fails: {}{others}", suspect.reason);
                return Some(new(suspect.since, message).critical_if(!state.has_passed));
            }
            let (_, reason) = Some(&state.unknown).filter(|(count, _)| *count >= FAILURES)?;
            Some(Problem { severity: Severity::Unknown, ..new(now, format!("{route} cannot be checked: {reason}")) })
        };
        let mut problems: Vec<Problem> = self.routes.iter().filter_map(problem).collect();
        problems.sort_by_key(|problem| std::cmp::Reverse(problem.severity));
        problems
    }
}

impl State {
    fn is_due(&self, now: Mono) -> bool {
        let is_unconfirmed = self.suspect.as_ref().is_some_and(|suspect| suspect.failures < FAILURES);
        self.started.is_none_or(|at| now.since(at) >= if is_unconfirmed { RETRY_INTERVAL } else { INTERVAL })
    }

    /// The suspect, and the next of the other tasks, which shows whether the whole route is down.
    fn next(&mut self, now: Mono, nodes: &[NodeId], mut tasks: Vec<TaskId>) -> Vec<Pair> {
        let mut pairs = Vec::new();
        if let Some(suspect) = &mut self.suspect {
            suspect.pair = suspect.pair.filter(|(node, task)| nodes.contains(node) && tasks.contains(task));
            tasks.retain(|task| suspect.pair.is_none_or(|(_, suspect)| suspect != *task));
            self.has_passed &= !tasks.is_empty();
            pairs.extend(suspect.pair);
        }
        if !nodes.is_empty() && !tasks.is_empty() {
            self.turn += 1;
            // Each node asks every task in turn, so that all paths between them are tried.
            pairs.push((nodes[self.turn / tasks.len() % nodes.len()], tasks[self.turn % tasks.len()]));
        }
        self.started = if pairs.is_empty() { self.started } else { Some(now) };
        pairs
    }
}
