//! Decides when a service with a minimum of 0 is idle.
//!
//! Any node may proxy its requests, so every node that is not down must have reported none, without a gap, for the whole
//! idle time. Those reports are up to a sampling interval old, so all nodes are then asked for a fresh one.

use super::{SAMPLE_EVERY, ServiceLoad};
use crate::model::NodeState;
use crate::store::View;
use crate::{Mono, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How late a report may arrive. Beyond that one was lost, or an answer to a check is no longer fresh.
const DELAY_MAX: Duration = Duration::from_secs(2);

/// A node has had no request from `since` until `heard`.
#[derive(Clone, Copy, Debug)]
struct Quiet {
    since: Mono,
    heard: Mono,
}

/// A request for fresh reports.
#[derive(Debug)]
struct Check {
    round: u64,
    began: Mono,
    awaited: BTreeSet<NodeId>,
}

/// The requests of one service.
#[derive(Debug, Default)]
pub(super) struct Idle {
    nodes: BTreeMap<NodeId, Quiet>,
    check: Option<Check>,
}

impl Idle {
    /// Takes a node's report. True if it is the last one that a check waits for.
    pub fn hear(&mut self, now: Mono, node: NodeId, load: &ServiceLoad, round: u64) -> bool {
        let before = self.nodes.get(&node).filter(|quiet| now.since(quiet.heard) <= load.over + DELAY_MAX);
        let since = before.filter(|_| load.connections == 0 && load.active == 0).map(|quiet| quiet.since);
        self.nodes.insert(node, Quiet { since: since.unwrap_or(now), heard: now });
        self.check.take_if(|check| since.is_none() || now.since(check.began) > DELAY_MAX);
        let check = self.check.as_mut().filter(|check| check.round == round);
        check.is_some_and(|check| check.awaited.remove(&node) && check.awaited.is_empty())
    }

    /// Begins the check `round` if no node has had a request for `time`.
    pub fn begin_check(&mut self, now: Mono, view: &View, time: Duration, round: u64) -> bool {
        self.nodes.retain(|id, _| view.node(*id).is_some());
        let nodes = || view.nodes().filter(|node| node.status.state != NodeState::Down).map(|node| node.id);
        let is_idle =
            |quiet: &Quiet| now.since(quiet.since) >= time && now.since(quiet.heard) <= SAMPLE_EVERY + DELAY_MAX;
        let all_idle = nodes().all(|node| self.nodes.get(&node).is_some_and(is_idle));
        self.check = all_idle.then(|| Check { round, began: now, awaited: nodes().collect() });
        all_idle
    }
}
