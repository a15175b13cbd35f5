//! The verdict on each stack, service, task, node, route and volume, which `swarm status` and the dashboard show.
//!
//! An object never looks better than its worst problem, muted or not. Without a quorum every verdict is "unknown".

mod data;
mod rollout;
mod routes;
mod services;
mod stacks;
mod subjects;
mod tasks;

pub use data::{of_backup, protections};
pub use rollout::{rollout, rollout_steps};
pub use stacks::{Member, member_of};
pub use subjects::Subjects;
pub use swarm_model::status::*;
pub use tasks::phase;

use super::{Health, Kind, Problem};
use crate::dispatch::conditions;
use crate::model::{Node, NodeState, Severity};
use crate::store::View;
use crate::{NodeId, ServiceId};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// What the verdicts on the objects of one view have in common.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Judge {
    has_quorum: bool,
    /// What the most urgent problem of each object makes of it.
    stacks: BTreeMap<String, Status>,
    services: BTreeMap<ServiceId, Status>,
    nodes: BTreeMap<NodeId, Status>,
    volumes: BTreeMap<String, Status>,
}

impl Judge {
    /// `has_quorum` is the `confirmed` with which `health` was assessed.
    pub fn new(view: &View, health: &Health, has_quorum: bool) -> Self {
        let muted = health.muted.iter().map(|(problem, _)| problem);
        let mut problems: Vec<&Problem> = health.problems.iter().chain(muted).collect();
        problems.sort_by_key(|problem| urgency(problem));

        let mut judge = Self { has_quorum, ..Self::default() };
        for problem in problems {
            let status = of_problem(problem);
            let subjects = Subjects::of(view, problem);
            for stack in subjects.stacks {
                let reason = format!("{} {}: {}", problem.kind.as_str(), problem.name, status.reason);
                judge.stacks.entry(stack).or_insert_with(|| status.clone().because(reason));
            }
            if let Some(service) = subjects.service {
                judge.services.entry(service).or_insert_with(|| status.clone());
            }
            if let Some(node) = subjects.node {
                judge.nodes.entry(node).or_insert_with(|| status.clone());
            }
            if problem.kind == Kind::Volume {
                judge.volumes.entry(problem.name.clone()).or_insert(status);
            }
        }
        judge
    }

    /// Whether `other` gives the same verdicts on this service and its tasks, as long as they do not change.
    pub fn agrees_on(&self, other: &Self, service: ServiceId) -> bool {
        self.has_quorum == other.has_quorum && self.services.get(&service) == other.services.get(&service)
    }

    /// `is_suspected`: gossip does not reach the node, although it may not be marked down yet.
    pub fn node(&self, node: &Node, is_suspected: bool) -> Status {
        let has_conditions = node.description.as_ref().is_some_and(|it| conditions::of(it).next().is_some());
        let own = match node.status.state {
            NodeState::Down => Tone::Bad.labelled("down"),
            NodeState::Unknown => Tone::Warn.labelled("unknown"),
            NodeState::Disconnected => Tone::Warn.labelled("disconnected"),
            NodeState::Ready if is_suspected => Tone::Bad.labelled("unreachable"),
            NodeState::Ready if has_conditions => Tone::Warn.labelled("degraded"),
            NodeState::Ready => Tone::Ok.labelled("ready"),
        };
        // Gossip needs no quorum, and this tells the user which hosts to bring back.
        if is_suspected && !self.has_quorum {
            return own;
        }
        self.settle(own, self.nodes.get(&node.id))
    }

    /// The worse of an object's `own` state and its problem. The problem has the better reason.
    fn settle(&self, own: Status, problem: Option<&Status>) -> Status {
        match problem {
            _ if !self.has_quorum => Tone::Warn.labelled("unknown").because("the managers have no quorum"),
            Some(problem) if problem.tone < own.tone => problem.clone(),
            Some(problem) if problem.tone == own.tone => own.because(&problem.reason),
            Some(_) | None => own,
        }
    }
}

/// Sorts the most urgent problem first. Within one severity, the order of kinds puts causes before their consequences.
pub fn urgency(problem: &Problem) -> impl Ord + use<> {
    (problem.is_recovering, Reverse(problem.severity), problem.kind)
}

/// What a problem makes of its object.
pub fn of_problem(problem: &Problem) -> Status {
    let status = match problem.severity {
        _ if problem.is_recovering => Tone::Warn.labelled("recovering"),
        Severity::Critical => Tone::Bad.labelled("failing"),
        Severity::Warning => Tone::Warn.labelled("warning"),
        Severity::Unknown => Tone::Warn.labelled("unknown"),
    };
    status.because(&problem.message)
}
