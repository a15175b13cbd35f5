//! Judges the results of the checks that each node runs on its own host.

use super::Observation;
use super::observer::of_node;
use crate::WallTime;
use crate::fabric::NameServers;
use crate::health::{self, Problem};
use crate::model::*;
use crate::store::View;

/// The node's own deadline has passed already.
const ROUNDS: usize = 2;
/// Long enough for a second test of the name servers, or for a new DHCP lease.
const EGRESS_ROUNDS: usize = 4;
/// The network thread is busy for a while when many containers start.
const NETWORK_ROUNDS: usize = 8;

/// Each with the number of polls in a row in which it must be seen.
pub(super) fn problems(view: &View, node: &Node, seen: &Observation, now: WallTime) -> Vec<(Problem, usize)> {
    let mut found = Vec::from_iter(seen.disks.iter().flat_map(|disk| disk.problems(node, now)).map(|it| (it, ROUNDS)));
    found.extend(shims(view, node, seen, now).map(|it| (it, ROUNDS)));
    if matches!(seen.name_servers, NameServers::Failing | NameServers::NeverWorked) {
        let message = "its name servers do not answer, so its containers cannot resolve outside names".to_owned();
        let problem = of_node(node, "dns", now, message, "check the servers in /etc/resolv.conf there");
        found.push((problem.critical_if(seen.name_servers == NameServers::Failing), EGRESS_ROUNDS));
    }
    if seen.has_lost_default_route {
        let message = "it has lost its default route, so it cannot reach other networks".to_owned();
        let problem =
            of_node(node, "default-route", now, message, "check that host's network settings and its DHCP client");
        found.push((problem.critical_if(true), EGRESS_ROUNDS));
    }
    if seen.is_network_unknown {
        let message = "the state of its network is unknown, because that part of the daemon does not respond";
        let problem = of_node(node, "network", now, message.to_owned(), "see the daemon's log there, and restart it");
        found.push((Problem { severity: Severity::Unknown, ..problem }, NETWORK_ROUNDS));
    }
    found
}

fn shims(view: &View, node: &Node, seen: &Observation, now: WallTime) -> impl Iterator<Item = Problem> {
    let message = |of: String| {
        format!("the shim of {of} does not respond, so its logging blocks and its exit would go unnoticed")
    };
    let (mut found, mut standalone) = (Vec::new(), Vec::new());
    for container in &seen.silent_shims {
        let task = view.tasks_of_node(node.id).find(|task| task.id.container_id() == *container);
        let Some((task, service)) = task.and_then(|task| Some((task, view.service(task.service)?))) else {
            standalone.push(format!("{container:.12}"));
            continue;
        };
        let message = message(format!("task {} on {}", task.name(), node.display_name()));
        let remedy =
            advise!("check that node's disk; {} replaces the task", Advice::service_restart(&service.spec.name));
        found.push(health::of_service(view, service, "shim", now, message, remedy));
    }
    // A node has one problem of each kind, so that problem must account for all containers.
    if let [first, others @ ..] = &standalone[..] {
        let more = if others.is_empty() { String::new() } else { format!(" (and {} more)", others.len()) };
        found.push(of_node(node, "shim", now, message(format!("container {first}{more}")), "restart that container"));
    }
    found.into_iter().map(|problem| Problem { severity: Severity::Unknown, ..problem })
}
