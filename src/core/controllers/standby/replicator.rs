//! The controller of standbys. It runs each group's rounds, keeps its images on the target, and starts its promotion or its
//! switch-over.

use super::group::is_healthy;
use super::round::{End, Purpose, Round};
use super::shutdown::Notices;
use super::status::FAILURES;
use super::survey::Survey;
use super::target::{self, NoTarget, Targets};
use super::{Group, Operation, Reply, Transfer, groups, promotion, stream, switch_over, update};
use crate::controller::{CallError, CallErrorKind, Controller, Effects, Input, Now, OpId, WriteOutcome};
use crate::image::copies::is_ready;
use crate::model::{Standby, TaskStatus};
use crate::store::{Txn, View};
use crate::unit::order;
use crate::volume_move::NeededImage;
use crate::volume_move::plan::images;
use crate::{Mono, NodeId, feature, volume};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// After the first failed round. It doubles up to the policy's interval, because each attempt may freeze the tasks.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// No change of the store marks the end of the wait for a lost node.
const ABSENCE_POLL_INTERVAL: Duration = Duration::from_secs(1);
const PROMOTION_RETRY_DELAY: Duration = Duration::from_secs(15);
/// Garbage collection may remove an image that no container uses.
const IMAGE_INTERVAL: Duration = Duration::from_secs(300);

#[derive(Clone, Debug)]
pub enum Request {
    Node(NodeId, Operation),
    /// Patches the target's spare generation from the source's shadow copy.
    Send {
        from: NodeId,
        to: NodeId,
        transfer: Transfer,
        max_rate: u64,
    },
    FetchImages(NodeId, Vec<NeededImage>),
}

#[derive(Debug, Default)]
pub struct Replicator {
    jobs: Vec<Job>,
    survey: Survey,
    notices: Notices,
}

/// The work on one group.
#[derive(Debug)]
struct Job {
    group: Group,
    round: Option<Round>,
    /// No round starts meanwhile. It has the round that is being recorded.
    write: Option<(OpId, Option<Round>)>,
    /// When this leader last began a round.
    began: Option<Mono>,
    not_before: Mono,
    promoted: Option<Mono>,
    failures: u32,
    targets: Targets,
    /// The copy has all that the tasks wrote before their node began to shut down.
    has_last_round: bool,
    /// At the last wakeup.
    was_shutting_down: bool,
    fetch: Option<Fetch>,
    image_error: String,
}

/// The last request to have the tasks' images on the target.
#[derive(Debug)]
struct Fetch {
    op: OpId,
    at: Mono,
    wanted: (NodeId, Vec<String>),
}

impl Controller for Replicator {
    const NAME: &'static str = "standbys";
    const INTERVAL: Duration = Duration::from_millis(500);
    /// A group has few calls at a time, and must not queue behind the first copies of others.
    const CALLS_MAX: usize = 1024;
    type Request = Request;
    type Response = Result<Reply, CallError>;

    fn input(&mut self, now: Now, view: &View, input: Input<Self::Response>, effects: &mut Effects<Request>) {
        let Some(op) = input.op() else { return self.wake(now, view, effects) };
        effects.wake_at(now.mono + Self::INTERVAL);
        if let Some(job) = self.jobs.iter_mut().find(|job| job.ops().any(|own| own == op)) {
            return job.input(now, view, input, effects);
        }
        let is_target = |name: &String, node| {
            self.jobs.iter().any(|job| job.targets.last == Some(node) && job.group.unit.contains(name))
        };
        self.survey.input(now, view, input, is_target, effects);
    }
}

impl Replicator {
    fn wake(&mut self, now: Now, view: &View, effects: &mut Effects<Request>) {
        // A drill's store names the nodes of the original cluster.
        if view.is_drill() {
            return;
        }
        let mut old: BTreeMap<_, _> =
            self.jobs.drain(..).map(|job| ((job.group.unit.node, job.group.unit.names.clone()), job)).collect();
        for group in groups(view) {
            self.jobs.push(match old.remove(&(group.unit.node, group.unit.names.clone())) {
                Some(job) => Job { group, ..job },
                None => Job::new(group),
            });
        }
        old.values().flat_map(Job::ops).for_each(|op| effects.cancel(op));
        self.jobs.iter_mut().for_each(|job| job.wake(now, view, effects));
        self.survey.wake(now, view, self.jobs.iter().filter_map(|job| job.targets.last), effects);
        let is_safe =
            |node| self.jobs.iter().filter(|job| job.group.unit.node == node).all(|job| job.is_safe(now, view));
        self.notices.wake(now, view, is_safe, effects);

        let wanted: BTreeSet<&String> = self.jobs.iter().flat_map(|job| &job.group.unit.names).collect();
        let unwanted = view.volumes().filter(|it| it.standby.is_some() && !wanted.contains(&it.name));
        for record in unwanted.filter(|record| is_healthy(view, record)) {
            tracing::info!(volume = record.name, "no service asks for its standby any more");
            effects.write(update([&**record], now.leader, |_, _| None));
        }
    }
}

impl Job {
    fn new(group: Group) -> Self {
        Self {
            group,
            round: None,
            write: None,
            began: None,
            not_before: Mono::default(),
            promoted: None,
            failures: 0,
            targets: Targets::default(),
            has_last_round: false,
            was_shutting_down: false,
            fetch: None,
            image_error: String::new(),
        }
    }

    fn ops(&self) -> impl Iterator<Item = OpId> {
        let (round, write) = (self.round.iter().map(|it| it.op), self.write.iter().map(|(op, _)| *op));
        round.chain(write).chain(self.fetch.iter().map(|it| it.op))
    }

    fn wake(&mut self, now: Now, view: &View, effects: &mut Effects<Request>) {
        let is_lost = self.group.loss(view).is_some();
        let is_shutting_down = self.is_shutting_down(view);
        // Rounds that failed while the tasks ran, as for a freeze that is too long, say nothing about the last one.
        if is_shutting_down != std::mem::replace(&mut self.was_shutting_down, is_shutting_down) {
            self.has_last_round = false;
            self.failures = 0;
            self.not_before = now.mono;
        }
        let is_useless = |round: &mut Round| {
            let has_lost_target = view.is_node_lost(round.target) || volume::has_failed_disk(view, round.target);
            is_lost || has_lost_target || !round.is_current(view, &self.group)
        };
        if let Some(round) = self.round.take_if(is_useless) {
            effects.cancel(round.op);
        }
        if self.round.is_some() {
            return self.follow_round(now, view, Input::Wake, effects);
        }
        if self.write.is_some() {
            return;
        }
        if target::is_absent_briefly(view, &self.group, now.leader) {
            effects.wake_at(now.mono + ABSENCE_POLL_INTERVAL);
        }
        if let Some(txn) = self.note_state(now, view) {
            self.commit(txn, None, effects);
        } else if is_lost {
            self.promote(now, view, effects);
        } else if is_shutting_down && !self.has_last_round && self.failures < FAILURES {
            if self.has_stopped(view) && effects.is_due(self.not_before, now) {
                self.begin_round(now, view, Purpose::Shutdown, effects);
            }
        } else if let Some(txn) = switch_over::due(view, &self.group, now.leader) {
            tracing::info!(volumes = self.group.list(), "switching over to the standby");
            self.commit(txn, None, effects);
        } else if !is_shutting_down && effects.is_due(self.due(now, view), now) {
            self.begin_round(now, view, Purpose::Standby, effects);
        }
    }

    /// Gives new volumes their record of a standby, and notes since when the volumes are out of reach.
    fn note_state(&self, now: Now, view: &View) -> Option<Txn> {
        // A daemon that was stopped renews no lease either.
        let is_away = self.group.loss(view).is_some() || !is_ready(view, self.group.unit.node);
        let lost = (is_away && feature::level(view) >= 5).then_some(now.leader);
        let records =
            self.group.unit.records(view).filter(|record| record.standby.is_some() || record.moving.is_none());
        let txn = update(records, now.leader, |_, old| Some(Standby { lost: lost.and(old.lost).or(lost), ..old }));
        (!txn.changes.is_empty()).then_some(txn)
    }

    fn is_shutting_down(&self, view: &View) -> bool {
        view.node(self.group.unit.node).is_some_and(|node| node.is_shutting_down())
    }

    /// Whether the tasks that a shutdown stops have ended.
    fn has_stopped(&self, view: &View) -> bool {
        !self.group.unit.tasks(view).any(|task| volume::is_live(task) && order::has_paused_volume(view, task))
    }

    /// Whether a node that is shutting down has nothing left to wait for.
    fn is_safe(&self, now: Now, view: &View) -> bool {
        let is_moving = self.group.is_switching(view);
        let is_hopeless =
            self.failures >= FAILURES || self.group.loss(view).is_some() || !self.group.can_be_copied(view);
        let is_done = self.has_last_round && switch_over::due(view, &self.group, now.leader).is_none();
        !is_moving && self.write.is_none() && (is_done || is_hopeless)
    }

    fn due(&self, now: Now, view: &View) -> Mono {
        let copy = self.group.copy(view).filter(|copy| self.failures == 0 && !view.is_node_lost(copy.node));
        let Some(copy) = copy else { return self.not_before };
        if target::is_outdated(view, &self.group, now.leader) || stream::needs_round(view, &self.group) {
            return self.not_before;
        }
        // After a switch-over the old copy is still a volume, which a user could remove.
        let is_old_copy = self.group.unit.records(view).any(|record| record.stale.contains(&copy.node));
        let first = if is_old_copy { Duration::MAX } else { now.leader.since(copy.time) };
        let passed = self.began.map_or(first, |began| now.mono.since(began));
        (now.mono + self.group.policy.every.saturating_sub(passed)).max(self.not_before)
    }

    fn begin_round(&mut self, now: Now, view: &View, purpose: Purpose, effects: &mut Effects<Request>) {
        if !self.group.can_be_copied(view) {
            return;
        }
        match self.targets.choose(view, &self.group, now.leader) {
            Ok(target) => {
                self.began = Some(now.mono);
                self.targets.last = Some(target);
                self.round = Some(Round::open(view, &self.group, target, purpose, now, effects));
            }
            Err(why) => {
                // A host that is shutting down cannot wait for another one's return.
                if why != NoTarget::Away || purpose == Purpose::Shutdown {
                    self.fail(now, view, why.to_string(), effects);
                }
                // Nothing was frozen, and a node may join or return at any time.
                self.not_before = now.mono + RETRY_DELAY;
                effects.wake_at(self.not_before);
            }
        }
    }

    fn promote(&mut self, now: Now, view: &View, effects: &mut Effects<Request>) {
        match promotion::automatic(view, &self.group, now.leader) {
            Ok(Some(txn)) if self.promoted.is_none_or(|at| now.mono.since(at) >= PROMOTION_RETRY_DELAY) => {
                let age = self.group.promotable(view).map(|copy| now.leader.since(copy.time));
                tracing::warn!(volumes = self.group.list(), ?age, "promoting a standby; later writes are given up");
                for warning in promotion::warnings(view, &self.group, now.leader) {
                    tracing::warn!(volumes = self.group.list(), "{warning}");
                }
                self.promoted = Some(now.mono);
                self.commit(txn, None, effects);
            }
            Ok(_) => effects.wake_at(now.mono + ABSENCE_POLL_INTERVAL),
            // The status reports it, and only a change of the store removes it.
            Err(_) => {}
        }
    }

    fn input(&mut self, now: Now, view: &View, input: Input<Result<Reply, CallError>>, effects: &mut Effects<Request>) {
        match input {
            Input::Written(_, outcome) => match (self.write.take().and_then(|(_, round)| round), outcome) {
                (Some(round), WriteOutcome::Applied) => {
                    effects.succeeded();
                    self.has_last_round = round.purpose == Purpose::Shutdown;
                    self.fetch_images(now, view, round.target, effects);
                }
                // The recorded copy is older than the published one, which is safe. The next round is due at once.
                (Some(_), _) => self.began = None,
                (None, WriteOutcome::Conflict) => self.promoted = None,
                (None, _) => {}
            },
            Input::Response(op, response) if self.fetch.as_ref().is_some_and(|fetch| fetch.op == op) => {
                self.image_error = response.err().map(|error| describe(view, &error)).unwrap_or_default();
            }
            input => self.follow_round(now, view, input, effects),
        }
    }

    fn follow_round(
        &mut self,
        now: Now,
        view: &View,
        input: Input<Result<Reply, CallError>>,
        effects: &mut Effects<Request>,
    ) {
        let Some(mut round) = self.round.take() else { return };
        match round.input(now, &self.group, input, effects) {
            None => self.round = Some(round),
            Some(End::Published) if round.is_current(view, &self.group) => self.record(now, view, round, effects),
            Some(End::Published | End::Overtaken) => {
                self.began = None;
                self.not_before = now.mono + RETRY_DELAY;
            }
            Some(End::Failed(error)) => {
                // One error that may pass is not worth a full copy elsewhere.
                let is_lasting = error.kind != CallErrorKind::Unavailable || self.failures + 1 >= FAILURES;
                if error.node == round.target && is_lasting {
                    self.targets.avoided.insert(round.target);
                }
                self.fail(now, view, describe(view, &error), effects);
            }
        }
    }

    fn record(&mut self, now: Now, view: &View, round: Round, effects: &mut Effects<Request>) {
        if self.group.copy(view).is_none_or(|copy| copy.node != round.target) {
            tracing::info!(volumes = self.group.list(), node = view.node_name(round.target), "created a standby");
        }
        self.failures = 0;
        self.targets.avoided.clear();
        let txn = round.record(view, &self.group, Some(&self.image_error), now.leader);
        self.commit(txn, Some(round), effects);
    }

    fn fail(&mut self, now: Now, view: &View, error: String, effects: &mut Effects<Request>) {
        let longest = if self.is_shutting_down(view) { RETRY_DELAY } else { self.group.policy.every };
        let delay = RETRY_DELAY.saturating_mul(1 << self.failures.min(16)).min(longest);
        (self.failures, self.not_before) = (self.failures.saturating_add(1), now.mono + delay);
        // The count stops where it matters, so that the same failure is not written for ever.
        let records = self.group.unit.records(view).filter(|record| record.moving.is_none());
        let txn = update(records, now.leader, |_, old| {
            Some(Standby { failures: (old.failures + 1).min(FAILURES), error: error.clone(), ..old })
        });
        if !txn.changes.is_empty() {
            tracing::warn!(volumes = self.group.list(), error, "a standby round failed");
            self.commit(txn, None, effects);
        }
    }

    fn commit(&mut self, txn: Txn, round: Option<Round>, effects: &mut Effects<Request>) {
        self.write = Some((effects.write(txn), round));
    }

    /// It follows the record, which is what entitles the target to the images. No round waits for it.
    fn fetch_images(&mut self, now: Now, view: &View, target: NodeId, effects: &mut Effects<Request>) {
        let images = images(view, &self.group.unit.names);
        let wanted = (target, images.iter().map(|image| image.name.clone()).collect());
        if self.fetch.as_ref().is_none_or(|last| last.wanted != wanted || now.mono.since(last.at) >= IMAGE_INTERVAL) {
            self.fetch = Some(Fetch { op: effects.call(Request::FetchImages(target, images)), at: now.mono, wanted });
        }
    }
}

fn describe(view: &View, error: &CallError) -> String {
    let mut text = format!("{}: {error}", view.node_name(error.node));
    TaskStatus::cut(&mut text);
    text
}
