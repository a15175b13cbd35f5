//! The health of each route, from the requests that all proxies have counted.

use super::traffic::Window;
use super::{Observation, Traffic};
use crate::health::{self, Kind, Problem};
use crate::model::{Advice, Route, Service, advise};
use crate::store::View;
use crate::{ServiceId, TaskId, WallTime};
use std::collections::BTreeMap;
use std::time::Duration;

const ERRORS: &str = "errors";
const OUTLIER: &str = "task";
const CRITICAL_PERCENT: u64 = 50;
/// After this long without requests, the message says that it is about earlier ones.
const QUIET_TIME: Duration = Duration::from_secs(60);

/// Shorter than the time for which a proxy reports an ejection after the last request.
const TRAFFIC_TIME: Duration = Duration::from_secs(10);

/// Failures that are counted this soon after a task's start may still be those of its predecessor.
const START_TIME: Duration = Duration::from_secs(8);

/// A service, and one of its routes as it is displayed.
pub(super) type Key = (ServiceId, String);

#[derive(Debug, Default)]
pub(super) struct Routes {
    windows: BTreeMap<Key, Window>,
    /// In the current poll.
    counted: BTreeMap<Key, Traffic>,
}

/// Whether its requests go to tasks.
pub(super) fn is_forwarded(route: &Route) -> bool {
    route.options.redirect.is_empty() && route.options.maintenance.is_empty()
}

fn counters(seen: &Observation) -> BTreeMap<Key, Traffic> {
    seen.by_route.iter().flat_map(|(id, routes)| routes.iter().map(|(name, it)| ((*id, name.clone()), *it))).collect()
}

impl Routes {
    /// Adds what one node's proxy has counted between two observations.
    pub fn count(&mut self, before: &Observation, seen: &Observation) {
        let earlier = counters(before);
        for (key, traffic) in counters(seen) {
            let new = traffic.since(earlier.get(&key).copied().unwrap_or_default());
            self.counted.entry(key).and_modify(|sum| *sum = sum.plus(new)).or_insert(new);
        }
    }

    pub fn end_round(&mut self, view: &View, now: WallTime) {
        let (mut old, counted) = (std::mem::take(&mut self.windows), std::mem::take(&mut self.counted));
        for (service, route) in view.routes().filter(|(_, route)| is_forwarded(route)) {
            let key = (service.id, route.to_string());
            let mut window = old.remove(&key).unwrap_or_default();
            window.add(now, counted.get(&key).copied().unwrap_or_default());
            self.windows.insert(key, window);
        }
    }

    /// A check says little about the pages that have failed, unless its task has started since, as after a fix.
    pub fn check_passed(&mut self, view: &View, key: &Key, up_since: WallTime, now: WallTime) {
        let name = view.service(key.0).map(|service| &service.spec.name);
        let mut recorded = view.monitor().into_iter().flat_map(|record| record.problems());
        let recorded = recorded.find(|it| it.code == ERRORS && Some(&it.name) == name).map(|it| it.since);
        if let Some(window) =
            self.windows.get_mut(key).filter(|it| it.failed.or(recorded).is_some_and(|at| at <= up_since + START_TIME))
        {
            window.succeeded.get_or_insert(now);
        }
    }

    fn of(&self, service: ServiceId) -> impl Iterator<Item = (&String, &Window)> {
        let windows = self.windows.range((service, String::new())..).take_while(move |((id, _), _)| *id == service);
        windows.map(|((_, route), window)| (route, window))
    }

    /// Whether the problem's route or task has served a request since, or is gone.
    pub fn has_ended(&self, view: &View, problem: &Problem, now: WallTime) -> bool {
        let Some(service) = view.service_by_name(&problem.name) else { return true };
        if problem.code == OUTLIER {
            // While requests succeed, some go to that task, and a proxy would still report it if they failed.
            let has_traffic =
                self.of(service.id).any(|(_, it)| it.succeeded.is_some_and(|at| now.since(at) < TRAFFIC_TIME));
            let task = problem.part.parse().ok().and_then(|task| view.task(task));
            return has_traffic || self.of(service.id).next().is_none() || task.is_none_or(|task| !task.is_wanted());
        }
        // Below feature level 4, the record does not say which route it was.
        let mut windows =
            self.of(service.id).filter(|(route, _)| problem.part.is_empty() || **route == problem.part).peekable();
        windows.peek().is_none() || windows.any(|(_, window)| window.succeeded.is_some())
    }

    pub fn problems(&self, view: &View, now: WallTime) -> Vec<Problem> {
        let routed = view.services().filter(|service| !service.spec.endpoint.routes.is_empty());
        routed.flat_map(|service| self.errors(view, service, now)).collect()
    }

    /// One problem for all failing routes of the service.
    fn errors(&self, view: &View, service: &Service, now: WallTime) -> Option<Problem> {
        let failing = || self.of(service.id).filter_map(|(route, window)| Some((route, window, window.failing?)));
        let (route, window, (since, sum)) =
            failing().min_by_key(|(.., (_, sum))| sum.percent_failed() < CRITICAL_PERCENT)?;
        let how = match sum.errors >= sum.unanswered {
            true => "fail with 5xx or are cut short",
            false => "get no response before the client gives up",
        };
        let mut message = format!("{}% of the requests to {route} {how}", sum.percent_failed());
        if let others @ 1.. = failing().count() - 1 {
            message += &format!("; {others} more of its routes failed too");
        }
        if window.failed.is_some_and(|at| now.since(at) >= QUIET_TIME) {
            message += "; requests have stopped, and the next one that succeeds resolves this";
        }
        Some(
            of_route(view, service, ERRORS, route.clone(), since, message)
                .critical_if(sum.percent_failed() >= CRITICAL_PERCENT),
        )
    }
}

/// Of a task that a proxy has ejected.
pub(super) fn outlier(view: &View, task: TaskId, now: WallTime) -> Option<Problem> {
    let task = view.task(task).filter(|task| task.is_wanted())?;
    let (service, node) = (view.service(task.service)?, view.node_name(task.node?));
    let message = format!("task {} on {node} fails requests that the others serve, so it gets fewer", task.name());
    let remedy = advise!(
        "see {}; {} replaces the tasks",
        Advice::service_logs(&task.id.to_string()),
        Advice::service_restart(&service.spec.name)
    );
    let problem = of_route(view, service, OUTLIER, task.id.to_string(), now, message).with_remedy(remedy);
    // The route's errors are usually announced first. In their group, no message would name the task.
    Some(Problem { group: problem.id(), ..problem })
}

pub(super) fn of_route(
    view: &View,
    service: &Service,
    code: &str,
    part: String,
    since: WallTime,
    message: String,
) -> Problem {
    let name = &service.spec.name;
    let remedy = advise!("see {} and {}", Advice::route_errors(name), Advice::service_logs(name));
    Problem {
        kind: Kind::Route,
        part,
        is_observed: true,
        ..health::of_service(view, service, code, since, message, remedy)
    }
}
