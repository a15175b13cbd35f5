//! Canary analysis: raises the canaries' share of the requests step by step, and promotes them or rolls them back.
//!
//! Only the step is stored, so a new leader repeats the current one from its start. Requests to nodes only read. Each
//! write requires the version of the service that was judged.

mod verdict;

pub use verdict::{Outcomes, REQUESTS_MIN, Sample};

use crate::controller::{Controller, Effects, Input, Now, OpId};
use crate::model::{CanaryAnalysis, NodeState, Service, UpdateState, UpdateStatus};
use crate::store::{Change, ObjectRef, Precondition, Txn, View};
use crate::{Cause, Mono, NodeId, ServiceId};
use std::collections::BTreeMap;
use std::time::Duration;
use verdict::{Verdict, judge};

/// Bounds of the time between polls, which is a tenth of the shortest step.
const POLL_INTERVALS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));

/// A node's counters. `None` if it or its proxy did not respond.
pub type Reading = Option<BTreeMap<ServiceId, Sample>>;

#[derive(Debug, Default)]
pub struct Analyst {
    steps: BTreeMap<ServiceId, Step>,
    polls: BTreeMap<OpId, NodeId>,
    next_poll: Mono,
}

/// The requests of one service's current step.
#[derive(Debug)]
struct Step {
    /// The spec version, the log index at which its update began, and the number of the step.
    key: (u64, u64, u32),
    analysis: CanaryAnalysis,
    began: Mono,
    /// When the figures are next stored, if there is no verdict.
    next_note: Mono,
    /// A node's first reading is only its baseline.
    last: BTreeMap<NodeId, Sample>,
    sum: Sample,
}

/// Of an update whose canaries are being judged.
fn under_analysis(service: &Service) -> Option<(&UpdateStatus, &CanaryAnalysis)> {
    let status = service.update_status.as_ref().filter(|status| status.state == UpdateState::Updating);
    status.filter(|_| !service.removing && !service.is_halted()).zip(service.canary_analysis())
}

impl Controller for Analyst {
    const NAME: &'static str = "canary-analysis";
    /// A pass is O(services).
    const INTERVAL: Duration = Duration::from_secs(1);
    type Request = NodeId;
    type Response = Reading;

    fn input(&mut self, now: Now, view: &View, input: Input<Reading>, effects: &mut Effects<NodeId>) {
        match input {
            Input::Wake => self.pass(now, view, effects),
            Input::Response(op, reading) => {
                if let Some((node, reading)) = self.polls.remove(&op).zip(reading) {
                    self.add(node, &reading);
                }
            }
            // After a write that failed, the next pass comes to the same verdict.
            Input::Read(..) | Input::Written(..) => {}
        }
    }
}

impl Analyst {
    fn add(&mut self, node: NodeId, reading: &BTreeMap<ServiceId, Sample>) {
        for (service, step) in &mut self.steps {
            let sample = reading.get(service).filter(|it| it.version == step.key.0).copied().unwrap_or_default();
            if let Some(earlier) = step.last.insert(node, sample) {
                step.sum = step.sum.plus(sample.since(earlier));
            }
        }
    }

    fn pass(&mut self, now: Now, view: &View, effects: &mut Effects<NodeId>) {
        let mut old = std::mem::take(&mut self.steps);
        for service in view.services() {
            let Some((status, analysis)) = under_analysis(service) else { continue };
            let key = (service.spec_version, status.started_index, status.canary_step);
            let known = old.remove(&service.id).filter(|step| step.key == key && step.analysis == *analysis);
            let new = || {
                self.next_poll = now.mono;
                let (analysis, next_note) = (analysis.clone(), now.mono + analysis.interval);
                Step { key, analysis, began: now.mono, next_note, last: BTreeMap::new(), sum: Sample::default() }
            };
            self.steps.extend(known.or_else(|| status.canary_since.is_some().then(new)).map(|it| (service.id, it)));
        }
        let Some(shortest) = self.steps.values().map(|step| step.analysis.interval).min() else { return };
        if !effects.is_due(self.next_poll, now) {
            return;
        }
        self.next_poll = now.mono + (shortest / 10).clamp(POLL_INTERVALS.0, POLL_INTERVALS.1);
        effects.wake_at(self.next_poll);
        for (id, step) in &mut self.steps {
            let Some(service) = view.service(*id) else { continue };
            if let Some(change) = step.decide(now.mono, view, service) {
                let preconditions = vec![Precondition::Version(ObjectRef::Service(*id), service.meta.version)];
                effects.write(Txn { wall: now.leader, preconditions, changes: vec![change], ..Txn::default() });
            }
        }
        let asked: std::collections::BTreeSet<NodeId> = self.polls.values().copied().collect();
        for node in view.nodes().filter(|node| node.status.state != NodeState::Down && !asked.contains(&node.id)) {
            self.polls.insert(effects.call(node.id), node.id);
        }
    }
}

impl Step {
    fn decide(&mut self, now: Mono, view: &View, service: &Service) -> Option<Change> {
        let mut status = service.update_status.clone()?;
        let (verdict, figures) = judge(&self.analysis, self.sum);
        let figures = format!("at a weight of {}%, {figures}", self.analysis.weight(status.canary_step));
        let is_over = now >= self.began + self.analysis.interval && status.canary_since.is_some();
        match verdict {
            Verdict::Bad => {
                let lacking = service.previous_spec.as_ref().map(|previous| view.missing(&previous.task));
                if matches!(lacking, Some(None)) {
                    let reason =
                        Cause::CanaryRejected.with(format!("update rolled back by the canary analysis: {figures}"));
                    let (service, failed_version) = (service.id, service.spec_version);
                    return Some(Change::ServiceRollback { service, failed_version, reason });
                }
                status.state = UpdateState::Paused;
                status.message =
                    format!("update paused by the canary analysis, since it cannot be rolled back: {figures}");
                status.verdict = Some(Cause::CanaryRejected.with(&status.message));
            }
            Verdict::Good if is_over && status.canary_step as usize + 1 >= self.analysis.steps.len() => {
                status.promote();
                status.canary_note = format!("promoted by the canary analysis: {figures}");
                status.verdict = Some(Cause::CanaryPromoted.with(&status.canary_note));
            }
            Verdict::Good if is_over => {
                status.canary_step += 1;
                status.canary_note = figures;
                status.verdict = None;
            }
            Verdict::Open if now >= self.next_note => {
                self.next_note = now + self.analysis.interval;
                status.canary_note = format!("no verdict yet: {figures}");
                let is_starved = self.sum.canary.requests < REQUESTS_MIN && self.sum.stable.requests > 0;
                if is_starved && service.spec.endpoint.routes.iter().any(|route| route.options.sticky.is_some()) {
                    status.canary_note += "; sticky sessions keep returning clients on the old version";
                }
                status.verdict = Some(Cause::CanaryUndecided.with(&status.canary_note));
            }
            Verdict::Good | Verdict::Open => return None,
        }
        (service.update_status.as_ref() != Some(&status))
            .then_some(Change::ServiceUpdateStatus { service: service.id, status })
    }
}
