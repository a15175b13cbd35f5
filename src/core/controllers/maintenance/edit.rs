//! State transitions of the active run, shared by the leader and by users' requests.

use crate::model::*;
use crate::store::{Change, Object, ObjectRef, Precondition, Txn, View};
use crate::{NodeId, WallTime};
use std::sync::Arc;

/// A copy of the active run, and the change of a node's availability that must be written with it.
pub(crate) struct Edit<'a> {
    view: &'a View,
    stored: &'a Maintenance,
    now: WallTime,
    pub run: MaintenanceRun,
    node: Option<Node>,
}

impl<'a> Edit<'a> {
    /// `None` if no run is active.
    pub fn new(view: &'a View, now: WallTime) -> Option<Self> {
        let stored = view.maintenance().filter(|stored| stored.run.is_active())?;
        Some(Self { view, stored, now, run: stored.run.clone(), node: None })
    }

    /// A step ID that no node has seen.
    pub fn next_id(&mut self) -> u64 {
        self.run.attempts += 1;
        self.run.id.wrapping_add(self.run.attempts)
    }

    pub fn begin_step(&mut self, node: NodeId) {
        self.run.pending.retain(|other| *other != node);
        self.run.step = Some(MaintenanceStep {
            id: self.next_id(),
            node,
            phase: StepPhase::Checking,
            since: Some(self.now),
            waiting: String::new(),
            restore: None,
            services: Vec::new(),
            result: None,
        });
    }

    /// Enters the phase. The node is drained in the phases from `Draining` to `Running`, if the run drains at all.
    pub fn enter(&mut self, phase: StepPhase) {
        let Some(step) = &mut self.run.step else { return };
        (step.phase, step.since, step.waiting) = (phase, Some(self.now), String::new());
        if phase == StepPhase::Draining {
            step.restore = self.view.node(step.node).map(|node| node.spec.availability);
            self.set_availability(Availability::Drain);
        } else if phase == StepPhase::Verifying {
            self.restore_availability();
        }
    }

    fn restore_availability(&mut self) {
        if let Some(earlier) = self.run.step.as_mut().and_then(|step| step.restore.take()) {
            self.set_availability(earlier);
        }
    }

    fn set_availability(&mut self, availability: Availability) {
        let node = self.run.step.as_ref().and_then(|step| self.view.node(step.node));
        self.node = node.map(|node| Node { spec: NodeSpec { availability, ..node.spec.clone() }, ..(**node).clone() });
    }

    /// Ends the step with its result, or else as skipped for this reason.
    pub fn end_step(&mut self, skipped: &str) {
        self.restore_availability();
        if let Some(step) = self.run.step.take() {
            let result = step.result.unwrap_or_else(|| StepResult::new(StepOutcome::Skipped, skipped));
            self.run.finished.push(FinishedNode { node: step.node, result });
        }
    }

    pub fn pause(&mut self, reason: String) {
        (self.run.state, self.run.reason) = (MaintenanceState::Paused, reason);
    }

    /// Ends the run and frees the lock.
    pub fn end(&mut self, state: MaintenanceState, reason: &str) {
        self.end_step(reason);
        (self.run.state, self.run.reason, self.run.ended) = (state, reason.to_owned(), Some(self.now));
    }

    pub fn is_changed(&self) -> bool {
        self.run != self.stored.run
    }

    pub fn into_txn(self) -> Txn {
        let mut preconditions = vec![Precondition::Version(ObjectRef::Maintenance, self.stored.meta.version)];
        let new = Maintenance { meta: self.stored.meta, run: self.run, previous: self.stored.previous.clone() };
        let mut changes = vec![Change::Replace(Object::Maintenance(Arc::new(new)))];
        if let Some(node) = self.node {
            preconditions.push(Precondition::Version(ObjectRef::Node(node.id), node.meta.version));
            changes.push(Change::Replace(node.into()));
        }
        Txn { term: None, wall: self.now, preconditions, changes }
    }
}
