//! Finds the time of the next tick without visiting every session and node after each input.

use super::{Dispatch, Effects, SessionId};
use crate::{Mono, NodeId};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(super) struct Deadlines {
    /// Every session, at or before its expiry. Heartbeats only postpone that, so an entry is corrected once it is first.
    sessions: BTreeSet<(Mono, SessionId)>,
    /// When the state of a node may change by itself, and the same by node.
    nodes: BTreeSet<(Mono, NodeId)>,
    by_node: BTreeMap<NodeId, Vec<Mono>>,
    outdated: BTreeSet<NodeId>,
}

impl Deadlines {
    /// The session is new, or may expire earlier than before.
    pub fn watch(&mut self, session: SessionId, expires_at: Mono) {
        self.sessions.insert((expires_at, session));
    }

    /// The node's presence has changed, or is about to.
    pub fn review(&mut self, node: NodeId) {
        self.outdated.insert(node);
    }
}

impl Dispatch {
    pub(super) fn schedule(&mut self, out: &mut Effects) {
        let report = self.report_due.filter(|_| self.writing.is_none());
        let all = [self.first_expiry(), self.next_node_deadline(), self.new_peers.due(), self.pacer.due()];
        // One that passed during another input still waits for its tick.
        self.wake_at = all.into_iter().flatten().chain(report.filter(|at| *at > self.ticked)).min();
        out.wake_at = self.wake_at;
    }

    fn first_expiry(&mut self) -> Option<Mono> {
        loop {
            let (at, session) = *self.deadlines.sessions.first()?;
            let expires_at = self.sessions.get(&session).map(|open| open.expires_at());
            if expires_at == Some(at) {
                return expires_at;
            }
            self.deadlines.sessions.pop_first();
            self.deadlines.sessions.extend(expires_at.map(|at| (at, session)));
        }
    }

    fn next_node_deadline(&mut self) -> Option<Mono> {
        for node in std::mem::take(&mut self.deadlines.outdated) {
            for at in self.deadlines.by_node.remove(&node).unwrap_or_default() {
                self.deadlines.nodes.remove(&(at, node));
            }
            let Some(presence) = self.nodes.get(&node) else { continue };
            let mut times = Vec::from_iter(presence.over_at);
            if presence.session.is_none() {
                times.extend([false, true].map(|seen| presence.down_at(seen, self.timeouts())));
            }
            self.deadlines.nodes.extend(times.iter().map(|at| (*at, node)));
            self.deadlines.by_node.insert(node, times);
        }
        let mut ahead = self.deadlines.nodes.range((self.ticked, NodeId(u128::MAX))..).map(|(at, _)| *at);
        ahead.find(|at| *at > self.ticked)
    }
}
