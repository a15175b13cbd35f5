//! The controller of route certificates: publishes them to the nodes, starts the jobs that are due, and commits their
//! outcomes.
//!
//! Jobs run concurrently, but passes and writes take turns. So a pass never plans on a view that lacks the outcome of a
//! finished job. A deposed leader's job can at worst place an order that nobody completes.

use super::{Job, Outcome, Work, plan, record};
use crate::controller::{Controller, Effects, Input, Now, OpId, WriteOutcome};
use crate::store::View;
use crate::{CertificateId, Mono, WallTime};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// Due times are by the wall clock, which may jump.
const PASS_INTERVAL_MAX: Duration = Duration::from_secs(60);
const WRITE_RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub enum Request {
    /// Offer the nodes the certificates and challenges of this view.
    Publish(View),
    /// The job's challenge, if it has one, is in the published set `sequence`.
    Run { job: Job, sequence: u64, now: WallTime },
}

#[derive(Debug)]
pub enum Response {
    Published { sequence: u64 },
    Finished(Outcome),
}

#[derive(Debug, Default)]
pub struct Issuer {
    /// The view of the last pass.
    published: View,
    next_pass: Mono,
    running: BTreeMap<OpId, Job>,
    /// An outcome may have cost a part of the CA's rate limit, so it stays here until it is committed.
    finished: VecDeque<(Job, Outcome)>,
    state: State,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Idle,
    Publishing,
    /// Writing which records are unused.
    Collecting,
    /// Writing the first outcome.
    Recording,
    RetryingAt(Mono),
}

impl Controller for Issuer {
    const NAME: &'static str = "certificates";
    /// A pass is O(host names).
    const INTERVAL: Duration = Duration::from_millis(100);
    type Request = Request;
    type Response = Response;

    fn input(&mut self, now: Now, view: &View, input: Input<Response>, effects: &mut Effects<Request>) {
        let is_wake = matches!(input, Input::Wake);
        match input {
            Input::Wake | Input::Read(..) => {}
            Input::Response(_, Response::Published { sequence }) => self.plan(now, sequence, effects),
            Input::Response(op, Response::Finished(outcome)) => {
                let job = self.running.remove(&op).inspect(|job| log(job, &outcome));
                self.finished.extend(job.map(|job| (job, outcome)));
                self.next_pass = now.mono;
            }
            Input::Written(_, WriteOutcome::Applied) => {
                if std::mem::take(&mut self.state) == State::Recording
                    && let Some((_, Outcome::Issued(_))) = self.finished.pop_front()
                {
                    effects.succeeded();
                }
            }
            Input::Written(..) => self.state = State::RetryingAt(now.mono + WRITE_RETRY_DELAY),
        }
        match self.state {
            State::Idle => {}
            State::RetryingAt(at) if effects.is_due(at, now) => self.state = State::Idle,
            State::RetryingAt(_) | State::Publishing | State::Collecting | State::Recording => return,
        }
        while let Some((job, outcome)) = self.finished.front() {
            let txn = record(view, job, outcome.clone(), now.host);
            if !txn.changes.is_empty() {
                effects.write(txn);
                self.state = State::Recording;
                return;
            }
            self.finished.pop_front();
        }
        if !is_wake {
            effects.wake_at(now.mono + Self::INTERVAL);
        } else if !view.has_same_certificate_inputs(&self.published) || effects.is_due(self.next_pass, now) {
            effects.call(Request::Publish(view.clone()));
            (self.state, self.published) = (State::Publishing, view.clone());
        }
    }
}

impl Issuer {
    /// Certificates are dated by the CA's clock, so the host's is used and not the leaders' time.
    fn plan(&mut self, now: Now, sequence: u64, effects: &mut Effects<Request>) {
        // `swarm route renew` has dropped these orders.
        let is_dropped = |_: &OpId, job: &mut Job| {
            let stored = self.published.certificate(CertificateId::of(&job.host));
            matches!(job.work, Work::Complete { .. }) && stored.is_some_and(|record| record.order.is_none())
        };
        self.running.extract_if(.., is_dropped).for_each(|(op, _)| effects.cancel(op));
        let busy = self.running.values().chain(self.finished.iter().map(|(job, _)| job));
        let plan = plan(&self.published, &busy.map(|job| (job.subject(), job.clone())).collect(), now.host);
        if !plan.txn.changes.is_empty() {
            effects.write(plan.txn);
            (self.state, self.next_pass) = (State::Collecting, now.mono);
            return;
        }
        for job in plan.jobs {
            self.running.insert(effects.call(Request::Run { job: job.clone(), sequence, now: now.host }), job);
        }
        if self.finished.is_empty() {
            let due_in = plan.wake_at.map_or(PASS_INTERVAL_MAX, |at| at.since(now.host));
            self.next_pass = now.mono + due_in.min(PASS_INTERVAL_MAX);
        }
        self.state = State::Idle;
    }
}

fn log(job: &Job, outcome: &Outcome) {
    let (host, source) = (job.host.as_str(), job.source.name());
    match outcome {
        Outcome::Ordered(_) => tracing::info!(host, "ordered a certificate"),
        Outcome::Issued(_) => tracing::info!(host, source, "obtained a certificate"),
        Outcome::Failed(fault) => tracing::warn!(host, source, error = fault.message, "cannot obtain a certificate"),
        Outcome::Ca(_) | Outcome::Account(_) | Outcome::Advice { .. } => {}
    }
}
