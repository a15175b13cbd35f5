//! Derives problems from successive [`Observation`]s of all nodes.

use super::moves::{self, Moves};
use super::routes::Routes;
use super::{Observation, entries, hosts, listeners};
use crate::controller::CallError;
use crate::fabric::NameServers;
use crate::health::{self, Certificate, Kind, OOM_SHOWN, Problem};
use crate::model::{Advice, Node, NodeState, Remedy, Severity, advise};
use crate::store::View;
use crate::trust::Validity;
use crate::{NodeId, TaskId, WallTime};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Polls after which a new leader has found again what its predecessor had found.
const WARM_ROUNDS: usize = 5;
/// A node's state is a problem once it has been seen in this many polls in a row.
const ROUNDS_MIN: usize = 3;
/// The same for a tunnel, whose silence has already lasted when it is reported.
const TUNNEL_ROUNDS_MIN: usize = 1;
/// The same for an ejected task, which has then failed some trial requests too.
const OUTLIER_ROUNDS: usize = 4;
/// After a node has become ready, gossip and tunnels get this long to find it.
const SETTLE_TIME: Duration = Duration::from_secs(10);
const LOG_LOSS_SHOWN: Duration = Duration::from_secs(60);
const NAMED_MAX: usize = 5;

#[derive(Debug, Default)]
pub(super) struct Observer {
    rounds: usize,
    nodes: BTreeMap<NodeId, Observation>,
    /// To the last poll. A node that was no longer ready at its end does not count, because its response is not used.
    responded: BTreeSet<NodeId>,
    /// By ID, each with the number of further polls in which it must be seen.
    of_nodes: BTreeMap<String, (Problem, usize)>,
    pub routes: Routes,
    moves: Moves,
    /// When a counter was last seen to rise.
    oom_kills: BTreeMap<TaskId, WallTime>,
    log_losses: BTreeMap<NodeId, WallTime>,
}

impl Observer {
    /// Whether something shows that a recorded problem, which is not found any more, is over. Silence does not.
    pub fn has_ended(&self, view: &View, problem: &Problem, now: WallTime) -> bool {
        let is_unknown = |seen: &Observation| {
            seen.is_network_unknown || problem.code == "dns" && seen.name_servers == NameServers::Unknown
        };
        let is_known =
            |node: NodeId| self.responded.contains(&node) && self.latest(node).is_some_and(|it| !is_unknown(it));
        let is_shown = match problem.kind {
            // The node's own state replaces this one.
            Kind::Node if problem.code == "silent" => true,
            Kind::Node if problem.code == entries::CLOSED => {
                let mut named = view.nodes().filter(|node| node.display_name() == problem.name);
                named.all(|node| entries::is_settled(view, node, &self.nodes))
            }
            Kind::Node => view.nodes().any(|node| is_known(node.id) && node.display_name() == problem.name),
            Kind::Service => view.service_by_name(&problem.name).is_none_or(|service| {
                let mut nodes = crate::plan::serving(view, service.id).filter_map(|task| view.node(task.node?));
                nodes.all(|node| node.status.state != NodeState::Ready || self.responded.contains(&node.id))
            }),
            Kind::Volume if problem.code == moves::CODE => self.moves.has_ended(view, problem),
            Kind::Route => self.routes.has_ended(view, problem, now),
            _ => true,
        };
        is_shown && !self.of_nodes.contains_key(&problem.id()) && self.rounds >= WARM_ROUNDS
    }

    pub fn latest(&self, node: NodeId) -> Option<&Observation> {
        self.nodes.get(&node)
    }

    pub fn certificates(&self) -> impl Iterator<Item = Certificate> {
        self.nodes.iter().filter_map(|(node, seen)| {
            let (not_before, not_after) = seen.certificate?;
            Some(Certificate { node: Some(*node), validity: Validity { not_before, not_after } })
        })
    }

    /// Takes the responses to one poll.
    pub fn add_round(
        &mut self,
        view: &View,
        now: WallTime,
        responses: BTreeMap<NodeId, Result<Observation, CallError>>,
    ) {
        self.rounds += 1;
        self.responded.clear();
        let mut checked = Vec::new();
        let (mut found, mut responding) = (Vec::new(), Vec::new());
        for (id, response) in responses {
            let Some(node) = view.node(id).filter(|node| node.status.state == NodeState::Ready) else { continue };
            match response {
                Ok(seen) => {
                    self.responded.insert(id);
                    let outliers = seen.ejected.iter().filter_map(|task| super::routes::outlier(view, *task, now));
                    checked.extend(outliers.map(|problem| (problem, OUTLIER_ROUNDS)));
                    checked.extend(hosts::problems(view, node, &seen, now));
                    self.count(id, seen, now);
                    found.extend(self.of_node(view, node, now));
                    responding.extend((now.since(node.status.since) >= SETTLE_TIME).then_some(&**node));
                }
                Err(error) => {
                    let message = format!("its state is unknown, because it does not respond to the leader: {error}");
                    let problem = of_node(
                        node,
                        "silent",
                        now,
                        message,
                        advise!("run {} there, which tests the ports between the nodes", Advice::doctor()),
                    );
                    found.push(Problem { severity: Severity::Unknown, ..problem });
                }
            }
        }
        found.extend(self.without_gossip(&responding, now));
        let of_entries = entries::problems(view, &responding, &self.nodes, now);
        checked.extend(of_entries.into_iter().map(|problem| (problem, entries::ROUNDS)));
        // A node that does not respond keeps its last reading, so its silence resolves nothing.
        let seen = self.nodes.values().flat_map(|seen| &seen.listeners).map(|(task, ports)| (*task, ports)).collect();
        let deaf = view.services().filter_map(|service| listeners::problem(view, service, &seen, now));
        checked.extend(deaf.map(|problem| (problem, listeners::ROUNDS)));
        // Of two with one ID, the last counts.
        checked.sort_by_key(|(problem, _)| problem.severity);
        let found = found.into_iter().map(|problem| (problem, ROUNDS_MIN)).chain(checked);
        let found =
            found.chain(self.without_tunnels(&responding, now).into_iter().map(|problem| (problem, TUNNEL_ROUNDS_MIN)));
        let counted = |(problem, rounds): (Problem, usize)| {
            let (since, left) =
                self.of_nodes.get(&problem.id()).map_or((now, rounds), |(old, left)| (old.since, *left));
            (problem.id(), (Problem { since, ..problem }, left.saturating_sub(1)))
        };
        self.of_nodes = found.map(counted).collect();
        self.routes.end_round(view, now);
        self.moves.add_round(view, &self.nodes, now);
        self.nodes.retain(|node, _| view.node(*node).is_some_and(|node| node.status.state != NodeState::Down));
        self.log_losses.retain(|_, at| now.since(*at) < LOG_LOSS_SHOWN);
        self.oom_kills
            .retain(|task, at| now.since(*at) < OOM_SHOWN && view.task(*task).is_some_and(|it| it.is_wanted()));
    }

    /// Compares the node's counters with their last values. The first ones are only a baseline.
    fn count(&mut self, node: NodeId, mut seen: Observation, now: WallTime) {
        if let Some(before) = self.nodes.remove(&node) {
            if before.routes.is_some() {
                self.routes.count(&before, &seen);
            }
            let killed = seen.oom_kills.iter().filter(|(task, kills)| Some(*kills) > before.oom_kills.get(task));
            self.oom_kills.extend(killed.map(|(task, _)| (*task, now)));
            self.log_losses.extend((seen.log_lines_lost > before.log_lines_lost).then_some((node, now)));
            if seen.routes.is_none() {
                (seen.routes, seen.by_route) = (before.routes, before.by_route);
            }
        }
        self.nodes.insert(node, seen);
    }

    fn of_node(&self, view: &View, node: &Node, now: WallTime) -> Vec<Problem> {
        let Some(seen) = self.nodes.get(&node.id) else { return Vec::new() };
        let new = |code: &str, message: String, remedy: &str| of_node(node, code, now, message, remedy);
        let mut found: Vec<_> = seen.faults.iter().map(|it| new(&it.code, it.message.clone(), &it.remedy)).collect();
        let remedy = "check the collector; the daemon's log there has the error";
        if self.log_losses.contains_key(&node.id) {
            found.push(new("logs", "log lines are being lost before they reach their collector".to_owned(), remedy));
        } else if !seen.failing_log_drivers.is_empty() {
            let drivers = seen.failing_log_drivers.join(", ");
            found.push(new(
                "logs",
                format!("cannot ship logs with {drivers}; they are lost once they are rotated"),
                remedy,
            ));
        }
        let mut limited =
            view.tasks_of_node(node.id).filter(|it| it.is_wanted() && it.spec.resources.limit_memory_bytes > 0);
        if seen.lacks_memory_controller && limited.next().is_some() {
            let message = "the memory limits of its tasks have no effect, because the kernel has no memory controller";
            found.push(new("memory-limits", message.to_owned(), "add cgroup_enable=memory to the kernel command line"));
        }
        found
    }

    /// Nodes that hear fewer than half of the others. If all do, one manager counts as the healthy side.
    fn without_gossip(&self, nodes: &[&Node], now: WallTime) -> Vec<Problem> {
        let others = nodes.len().saturating_sub(1);
        let is_isolated =
            |node: &&Node| self.latest(node.id).is_some_and(|seen| seen.gossip_alive.saturating_mul(2) < others);
        let mut isolated: Vec<&Node> = nodes.iter().copied().filter(is_isolated).collect();
        if isolated.len() == nodes.len()
            && let Some(manager) = isolated.iter().position(|node| node.raft.is_some())
        {
            isolated.remove(manager);
        }
        let message = "cut off from gossip, so other nodes send its tasks no traffic";
        let remedy = advise!("open 7946/udp between the nodes; {} there names the blocked direction", Advice::doctor());
        isolated
            .into_iter()
            .map(|node| of_node(node, "gossip", now, message.to_owned(), remedy.clone()).critical_if(true))
            .collect()
    }

    /// Both ends report a broken tunnel, so the nodes with the most of them are named until all are explained.
    fn without_tunnels(&self, nodes: &[&Node], now: WallTime) -> Vec<Problem> {
        let by_id: BTreeMap<NodeId, &Node> = nodes.iter().map(|node| (node.id, *node)).collect();
        let mut broken: BTreeMap<NodeId, BTreeSet<NodeId>> = BTreeMap::new();
        for (&node, seen) in self.nodes.iter().filter(|(node, _)| by_id.contains_key(node)) {
            for &peer in seen.silent_peers.iter().filter(|peer| by_id.contains_key(peer)) {
                broken.entry(node).or_default().insert(peer);
                broken.entry(peer).or_default().insert(node);
            }
        }
        let mut order: Vec<_> = broken.into_iter().filter_map(|(id, peers)| Some((*by_id.get(&id)?, peers))).collect();
        order.sort_by_key(|(node, peers)| (Reverse(peers.len()), node.raft.is_some()));
        let (mut named, mut found) = (BTreeSet::new(), Vec::new());
        for (node, peers) in order {
            let left: Vec<String> =
                peers.difference(&named).filter_map(|peer| Some(by_id.get(peer)?.display_name())).collect();
            if !left.is_empty() {
                let more = if left.len() > NAMED_MAX { " and others" } else { "" };
                let message = format!("no working tunnel to {}{more}", left[..left.len().min(NAMED_MAX)].join(", "));
                let remedy = advise!(
                    "open the overlay's port (4789/udp) between them; {} names the blocked direction",
                    Advice::doctor()
                );
                found.push(of_node(node, "tunnel", now, message, remedy).critical_if(true));
                named.insert(node.id);
            }
        }
        found
    }

    pub fn problems(&self, view: &View, now: WallTime) -> Vec<Problem> {
        let lasting = self.of_nodes.values().filter(|(_, left)| *left == 0);
        let mut found: Vec<Problem> = lasting.map(|(problem, _)| problem.clone()).collect();
        found.extend(self.routes.problems(view, now));
        found.extend(self.moves.problems(view, now));
        let killed = self.oom_kills.iter().filter_map(|(task, at)| Some((view.task(*task)?.service, *at)));
        for (service, at) in killed.collect::<BTreeMap<_, _>>() {
            let Some(service) = view.service(service) else { continue };
            let message = "a task ran out of memory, and one of its processes was killed".to_owned();
            found.push(health::of_service(view, service, "oom", at, message, health::oom_advice(service)));
        }
        found.into_iter().map(|problem| Problem { is_observed: true, ..problem }).collect()
    }
}

pub(super) fn of_node(node: &Node, code: &str, since: WallTime, message: String, remedy: impl Into<Remedy>) -> Problem {
    Problem::advised(Kind::Node, &node.display_name(), code, since, message, remedy)
}
