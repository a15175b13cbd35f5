//! Finds tasks that do not listen on the TCP ports to which their service's published ports and routes lead.

use crate::health::{self, Problem};
use crate::model::{Advice, Protocol, Service, Task, TaskOrigin, advise};
use crate::store::View;
use crate::{TaskId, WallTime, plan};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Polls in a row. They span two of the node's readings, so a server that reloads at one of them is no problem.
pub(super) const ROUNDS: usize = 5;
/// Until a task that replaces another must listen, and until a new one must, which may first set up its data.
const REPLACEMENT_TIME: Duration = Duration::from_secs(25);
const FIRST_START_TIME: Duration = Duration::from_secs(300);
/// More ports than this are a range, in which listeners come and go, as with passive FTP.
const FIXED_PORTS_MAX: usize = 8;
const CLOSED_PORTS_MAX: usize = 32;

/// The TCP ports of one task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Listeners {
    pub open: BTreeSet<u16>,
    /// They had a listener earlier.
    pub closed: BTreeSet<u16>,
    /// Their accept queue is full, so the kernel drops further connections.
    pub full: BTreeSet<u16>,
}

impl Listeners {
    #[must_use]
    pub fn followed_by(self, open: BTreeSet<u16>) -> Self {
        let closed = self.open.union(&self.closed).filter(|port| !open.contains(port));
        Self { closed: closed.copied().take(CLOSED_PORTS_MAX).collect(), open, full: BTreeSet::new() }
    }

    /// Files often publish a port that the application is not set up to use, so one that never had a listener counts
    /// only if none has.
    fn dead_port(&self, ports: &BTreeSet<u16>, task: &Task, now: WallTime) -> Option<u16> {
        let is_deaf = ports.is_disjoint(&self.open);
        let closed = ports.intersection(&self.closed).next().filter(|_| is_deaf || ports.len() <= FIXED_PORTS_MAX);
        let allowed = if task.origin == TaskOrigin::Scale { FIRST_START_TIME } else { REPLACEMENT_TIME };
        let is_late = is_deaf && now.since(task.up_since?) >= allowed;
        closed.or(ports.first().filter(|_| is_late)).or(ports.intersection(&self.full).next()).copied()
    }
}

pub(super) fn problem(
    view: &View,
    service: &Service,
    seen: &BTreeMap<TaskId, &Listeners>,
    now: WallTime,
) -> Option<Problem> {
    let (endpoint, container) = (&service.spec.endpoint, &service.spec.task.container);
    let published = endpoint.ports.iter().filter(|port| port.protocol == Protocol::Tcp).map(|port| port.target_port);
    let routes = endpoint.routes.iter().filter(|it| super::routes::is_forwarded(it));
    let ports: BTreeSet<u16> = published.chain(routes.map(|route| route.port)).collect();
    // Another runtime may have its own TCP stack, and a task that can change its firewall may forward the port.
    if ports.is_empty() || !container.runtime.is_empty() || container.may_change_network() {
        return None;
    }
    let current = plan::serving(view, service.id).filter(|task| plan::is_current(view, service, task));
    let dead: Vec<_> =
        current.filter_map(|task| Some((task, seen.get(&task.id)?.dead_port(&ports, task, now)?))).collect();
    let ((task, port), all) = (dead.first()?, plan::serving(view, service.id).count());
    let (fault, advice) = match seen.get(&task.id)?.full.contains(port) {
        true => ("connections are not accepted", "it hangs, is overloaded or has no file descriptors left"),
        false => ("nothing listens", "it must listen on that port, and not only on 127.0.0.1"),
    };
    let message = format!(
        "{fault} on port {port} in {} of {all} tasks, such as {} on {}",
        dead.len(),
        task.name(),
        view.node_name(task.node?)
    );
    let remedy = advise!("{advice}; see {}", Advice::service_logs(&service.spec.name));
    Some(health::of_service(view, service, "port", now, message, remedy).critical_if(dead.len() == all))
}
