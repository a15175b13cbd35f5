//! The controller of standbys. It chooses each group's target, runs its rounds, keeps its images there, and promotes it.

use super::group::is_healthy;
use super::round::{self, End, Round};
use super::survey::Survey;
use super::{Group, Operation, Reply, Transfer, groups, promotion, update};
use crate::controller::{CallError, CallErrorKind, Controller, Effects, Input, Now, OpId, WriteOutcome};
use crate::image::copies::is_ready;
use crate::model::{Standby, TaskStatus, Volume};
use crate::store::{Txn, View};
use crate::volume_move::NeededImage;
use crate::volume_move::plan::images;
use crate::{Mono, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// After the first failed round. It doubles up to the policy's interval, because each attempt may freeze the tasks.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// No change of the store marks the end of the wait for a lost node.
const PROMOTION_POLL_INTERVAL: Duration = Duration::from_secs(1);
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
    /// The last round's target, which may have most of the data even if that round failed.
    target: Option<NodeId>,
    /// Targets that have failed by their own fault, such as a full disk. Each is tried again once all have.
    avoided: BTreeSet<NodeId>,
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
        let is_target =
            |name: &String, node| self.jobs.iter().any(|it| it.target == Some(node) && it.group.names.contains(name));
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
            self.jobs.drain(..).map(|job| ((job.group.node, job.group.names.clone()), job)).collect();
        for group in groups(view) {
            self.jobs.push(match old.remove(&(group.node, group.names.clone())) {
                Some(job) => Job { group, ..job },
                None => Job::new(group),
            });
        }
        old.values().flat_map(Job::ops).for_each(|op| effects.cancel(op));
        self.jobs.iter_mut().for_each(|job| job.wake(now, view, effects));
        self.survey.wake(now, view, self.jobs.iter().filter_map(|job| job.target), effects);

        let wanted: BTreeSet<&String> = self.jobs.iter().flat_map(|job| &job.group.names).collect();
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
            target: None,
            avoided: BTreeSet::new(),
            fetch: None,
            image_error: String::new(),
        }
    }

    fn ops(&self) -> impl Iterator<Item = OpId> {
        let (round, write) = (self.round.iter().map(|it| it.op), self.write.iter().map(|(op, _)| *op));
        round.chain(write).chain(self.fetch.iter().map(|it| it.op))
    }

    fn wake(&mut self, now: Now, view: &View, effects: &mut Effects<Request>) {
        let is_lost = view.is_node_lost(self.group.node);
        if let Some(round) =
            self.round.take_if(|it| is_lost || view.is_node_lost(it.target) || !it.is_current(view, &self.group))
        {
            effects.cancel(round.op);
        }
        if self.round.is_some() || self.write.is_some() {
            return;
        }
        if self.group.records(view).any(|record| record.standby.is_none() && record.moving.is_none()) {
            self.commit(update(self.group.records(view), now.leader, |_, standby| Some(standby)), None, effects);
        } else if is_lost {
            self.promote(now, view, effects);
        } else if self.group.is_healthy(view) && effects.is_due(self.due(now, view), now) {
            self.began = Some(now.mono);
            match self.choose_target(view) {
                Ok(target) => {
                    (self.target, self.round) = (Some(target), Some(Round::open(view, &self.group, target, effects)))
                }
                Err(why) => {
                    self.fail(now, view, why, effects);
                    // Nothing was frozen, and a node may join at any time.
                    self.not_before = now.mono + RETRY_DELAY;
                    effects.wake_at(self.not_before);
                }
            }
        }
    }

    fn due(&self, now: Now, view: &View) -> Mono {
        let copy = self.group.copy(view).filter(|copy| self.failures == 0 && !view.is_node_lost(copy.node));
        let Some(copy) = copy else { return self.not_before };
        let passed = self.began.map_or(now.leader.since(copy.time), |began| now.mono.since(began));
        (now.mono + self.group.policy.every.saturating_sub(passed)).max(self.not_before)
    }

    /// Keeps the node that has the data for as long as that can run the tasks, because another needs a full copy.
    fn choose_target(&mut self, view: &View) -> Result<NodeId, String> {
        let recorded = self.group.records(view).find_map(|record| Some(record.standby.as_ref()?.copy?.node));
        let recorded = recorded.filter(|node| *node != self.group.node && !view.is_node_lost(*node));
        if let Some(node) = recorded.filter(|node| !is_ready(view, *node)) {
            return Err(format!("{} is not responding", view.node_name(node)));
        }
        let nodes = self.group.targets(view);
        if nodes.iter().all(|node| self.avoided.contains(node)) {
            self.avoided.clear();
        }
        let rank = |node: &NodeId| (self.avoided.contains(node), Some(*node) != recorded, Some(*node) != self.target);
        // A copy on a drained node is better than none.
        nodes.into_iter().min_by_key(rank).or(recorded).ok_or_else(|| {
            "no other node can run its tasks; add a host, or check their constraints, reservations, host ports \
             and replicas per node"
                .to_owned()
        })
    }

    fn promote(&mut self, now: Now, view: &View, effects: &mut Effects<Request>) {
        match promotion::automatic(view, &self.group, now.leader) {
            Ok(Some(txn)) if self.promoted.is_none_or(|at| now.mono.since(at) >= PROMOTION_RETRY_DELAY) => {
                let age = self.group.copy(view).map(|copy| now.leader.since(copy.time));
                tracing::warn!(
                    volumes = self.group.names.join(", "),
                    ?age,
                    "promoting a standby; later writes are given up"
                );
                for warning in promotion::warnings(view, &self.group, now.leader) {
                    tracing::warn!(volumes = self.group.names.join(", "), "{warning}");
                }
                self.promoted = Some(now.mono);
                self.commit(txn, None, effects);
            }
            Ok(_) => effects.wake_at(now.mono + PROMOTION_POLL_INTERVAL),
            // The status reports it, and only a change of the store removes it.
            Err(_) => {}
        }
    }

    fn input(&mut self, now: Now, view: &View, input: Input<Result<Reply, CallError>>, effects: &mut Effects<Request>) {
        match input {
            Input::Written(_, outcome) => match (self.write.take().and_then(|(_, round)| round), outcome) {
                (Some(round), WriteOutcome::Applied) => {
                    effects.succeeded();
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
            input => {
                let Some(mut round) = self.round.take() else { return };
                match round.input(now, &self.group, input, effects) {
                    None => self.round = Some(round),
                    Some(End::Published) if round.is_current(view, &self.group) => {
                        self.record(now, view, round, effects)
                    }
                    Some(End::Published | End::Overtaken) => {
                        (self.began, self.not_before) = (None, now.mono + RETRY_DELAY)
                    }
                    Some(End::Failed(error)) => {
                        if error.node == round.target && error.kind != CallErrorKind::Unavailable {
                            self.avoided.insert(round.target);
                        }
                        self.fail(now, view, describe(view, &error), effects);
                    }
                }
            }
        }
    }

    fn record(&mut self, now: Now, view: &View, round: Round, effects: &mut Effects<Request>) {
        round::log(&self.group, "record");
        if self.group.copy(view).is_none_or(|copy| copy.node != round.target) {
            tracing::info!(
                volumes = self.group.names.join(", "),
                node = view.node_name(round.target),
                "created a standby"
            );
        }
        self.failures = 0;
        self.avoided.clear();
        let with_copy = |record: &Volume, old: Standby| {
            Some(Standby {
                since: old.since,
                copy: round.copy_of(record),
                image_error: self.image_error.clone(),
                ..Standby::default()
            })
        };
        self.commit(update(self.group.records(view), now.leader, with_copy), Some(round), effects);
    }

    fn fail(&mut self, now: Now, view: &View, error: String, effects: &mut Effects<Request>) {
        let delay = RETRY_DELAY.saturating_mul(1 << self.failures.min(16)).min(self.group.policy.every);
        (self.failures, self.not_before) = (self.failures.saturating_add(1), now.mono + delay);
        // The count stops where it matters, so that the same failure is not written for ever.
        let txn = update(self.group.records(view).filter(|it| it.moving.is_none()), now.leader, |_, old| {
            Some(Standby { failures: (old.failures + 1).min(super::status::FAILURES), error: error.clone(), ..old })
        });
        if !txn.changes.is_empty() {
            tracing::warn!(volumes = self.group.names.join(", "), error, "a standby round failed");
            self.commit(txn, None, effects);
        }
    }

    fn commit(&mut self, txn: Txn, round: Option<Round>, effects: &mut Effects<Request>) {
        self.write = Some((effects.write(txn), round));
    }

    /// It follows the record, which is what entitles the target to the images. No round waits for it.
    fn fetch_images(&mut self, now: Now, view: &View, target: NodeId, effects: &mut Effects<Request>) {
        let images = images(view, &self.group.names);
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
