//! Users who deploy a project, and the oracle for the outcomes of its revisions.
//!
//! The oracle shares no code with the judge. It reads the tasks themselves, and knows the fate of each image.

use super::{Executor, Leader, Progress, rewritten};
use crate::check::Checks;
use crate::engine::Fate;
use crate::mutate::Mutation;
use crate::settings::SECOND;
use crate::world::World;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::control::{Deployment, Refusal, Refused, RollbackGuards};
use swarm_core::controller::CallError;
use swarm_core::model::*;
use swarm_core::releases::Releases;
use swarm_core::store::{Event, Object, Txn, View};
use swarm_core::{Cause, StackId, TaskId, WallTime};

pub const GOOD_RIGHTLY: &str = "a revision is good only after each of its services has run for the whole watch";
pub const FAILED_RIGHTLY: &str = "a revision fails only if one of its services has failed or is late";
pub const RETURNS_WHOLE: &str = "the rollback of a release returns all of its services to a revision that has run";

pub const STACK: &str = "shop";
const MIGRATION: &str = "migrate";
const WATCH: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Default)]
pub struct Verdicts;

impl Executor for Verdicts {
    type Controller = Releases;

    fn execute(&mut self, _: &mut World, _: Leader, request: Infallible) -> Progress<Infallible> {
        match request {}
    }

    fn lost(_: CallError) -> Infallible {
        unreachable!("the controller sends no requests")
    }

    fn distort(&mut self, mutation: Mutation, view: View) -> View {
        if !matches!(mutation, Mutation::SkipWatch | Mutation::HalfRollback) {
            return view;
        }
        rewritten(&view, |mut object| {
            match (&mut object, mutation) {
                (Object::Task(task), Mutation::SkipWatch) => {
                    let task = Arc::make_mut(task);
                    task.up_since = task.up_since.map(|time| WallTime(time.0 - WATCH.as_millis() as i64));
                }
                (Object::Stack(stack), Mutation::HalfRollback) => {
                    let [newest, earlier @ ..] = &mut Arc::make_mut(stack).revisions[..] else { return Some(object) };
                    let specs = earlier.iter_mut().flat_map(|revision| &mut revision.services);
                    for spec in specs.filter(|spec| spec.name == "shop_worker") {
                        *spec = Arc::clone(newest.service(&spec.name).unwrap_or(spec));
                    }
                }
                _ => {}
            }
            Some(object)
        })
    }
}

/// A service of the project, with the defaults of `swarm deploy`.
pub fn service(name: &str, image: &str) -> ServiceSpec {
    let container = ContainerSpec { image: image.to_owned(), ..ContainerSpec::default() };
    let mut spec = ServiceSpec::new(format!("{STACK}_{name}"), ServiceMode::Replicated { replicas: 1 }, container);
    let role = if name == MIGRATION { ServiceRole::OneShot } else { ServiceRole::Server };
    spec.labels.insert(LABEL_NAMESPACE.to_owned(), STACK.to_owned());
    spec.compose = Some(ComposeService { name: name.to_owned(), role, rolls_back: true, ..Default::default() }.into());
    spec.task.container.stop_grace_period = Some(Duration::from_secs(1));
    if name == MIGRATION {
        spec.task.restart.condition = RestartCondition::None;
    }
    spec
}

pub fn deploy(rng: &mut StdRng, view: &View, now: WallTime, specs: Vec<ServiceSpec>) -> Result<Txn, Refusal> {
    let mut deployment = Deployment::begin(view, STACK, None, now)?;
    deployment.time_out_after(TIMEOUT);
    deployment.prune(&specs.iter().map(|spec| spec.name.as_str()).collect()).map_err(refusal)?;
    deployment.services(specs, &mut || rng.random()).map_err(refusal)?;
    let mut deployed = deployment.finish("", StackId::random(rng)).map_err(refusal)?;
    deployed.txns.pop().ok_or_else(|| Refusal::NotNow("nothing changes".to_owned()))
}

fn refusal(refused: Refused) -> Refusal {
    Refusal::NotNow(refused.to_string())
}

/// The next release, or now and then a rollback. Most users wait for the outcome of the last one.
pub fn wish(rng: &mut StdRng, view: &View, now: WallTime) -> Option<Result<Txn, Refusal>> {
    if unsettled(view).next().is_some() && rng.random_bool(0.9) {
        return None;
    }
    if rng.random_bool(0.1) {
        let deployment = Deployment::begin(view, STACK, None, now).ok()?;
        let mut deployed = deployment.restore(None, RollbackGuards::Keep, "", &mut || rng.random()).ok()?;
        return deployed.txns.pop().map(Ok);
    }
    let troubles = [Fate::Crashes, Fate::NoImage, Fate::NoCommand, Fate::Flaky, Fate::SlowPull, Fate::Stubborn];
    let tag = rng.random_range(1..100);
    let mut specs = Vec::new();
    for (name, usual, chance) in
        [(MIGRATION, Fate::Completes, 0.4), ("web", Fate::Runs, 1.0), ("worker", Fate::Runs, 0.8)]
    {
        if !rng.random_bool(chance) {
            continue;
        }
        let possible = if name == MIGRATION { &troubles[..3] } else { &troubles[..] };
        let fate = if rng.random_bool(0.75) { usual } else { *possible.choose(rng)? };
        let mut spec = service(name, &fate.image(tag));
        if name == "web" {
            spec.mode = ServiceMode::Replicated { replicas: rng.random_range(1..=3) };
            let order = *[UpdateOrder::StartFirst, UpdateOrder::StopFirst].choose(rng)?;
            spec.update = Some(UpdateConfig { order, ..UpdateConfig::default() });
        }
        let migration = specs.iter().filter(|it: &&ServiceSpec| it.runs_with_release());
        let condition = DependencyCondition::Completed;
        spec.depends_on =
            migration.map(|it| Dependency { service: it.name.clone(), condition, optional: false }).collect();
        specs.push(spec);
    }
    Some(deploy(rng, view, now, specs))
}

/// The releases that have no outcome yet. Only a user can end one whose canaries wait, and only a project's times out.
pub fn unsettled(view: &View) -> impl Iterator<Item = String> {
    let newest = view.stacks().filter_map(|stack| stack.revisions.first());
    let open = newest.filter(|revision| revision.is_project() && revision.outcome() == Some(Outcome::InProgress));
    let awaited = open.filter(|revision| {
        revision.services.iter().all(|spec| spec.update.as_ref().is_none_or(|update| update.canary == 0))
    });
    awaited.map(|revision| format!("revision {} has no outcome", revision.number))
}

/// What the oracle remembers beyond the store.
#[derive(Debug, Default)]
pub struct Seen {
    /// The states of the last seconds, in one of which a verdict was reached, each with the time at which it ended.
    recent: VecDeque<(u64, View)>,
    /// By [`Release::since`], when a release was written.
    began: BTreeMap<u64, u64>,
    /// By service, the last log index at which one of its tasks or pulls failed.
    troubles: BTreeMap<String, u64>,
    /// When each task came up, in the simulator's own time.
    came_up: BTreeMap<TaskId, u64>,
}

/// Less than [`TIMEOUT`], because a host's clock may run fast.
const TIMEOUT_US: u64 = 29 * SECOND;
/// A write of a controller that takes longer than this is lost.
const DECISION_US: u64 = 60 * SECOND;

impl Checks {
    pub fn releases_judged(&mut self, before: &View, after: &View, events: &[Event]) {
        let Some(stack) = after.stack_by_name(STACK) else { return };
        let now = self.now;
        if let Some(release) = stack.revisions.first().and_then(|revision| revision.release.as_ref()) {
            self.releases.began.entry(release.since).or_insert(now);
        }
        self.releases.recent.retain(|(ended, _)| ended + DECISION_US > now);
        self.releases.recent.push_back((now, before.clone()));
        for event in events {
            match event {
                Event::Updated { old: Object::Task(old), new: Object::Task(new) } => {
                    if old.up_since.is_none() && new.up_since.is_some() {
                        self.releases.came_up.insert(new.id, now);
                    }
                    let has_ended = new.status.state.is_terminal() && new.status.state != TaskState::Shutdown;
                    let has_failed_pull = new.status.pulled.as_ref().is_some_and(|pull| !pull.error.is_empty());
                    let has_failed =
                        old.status != new.status && (has_ended || has_failed_pull || new.status.is_overdue());
                    // A migration is not repeated after a drain or the loss of its node, so that is its failure.
                    let is_interrupted =
                        |service: &Service| service.spec.runs_with_release() && old.is_wanted() && !new.is_wanted();
                    let is_troubled = |service: &&Arc<Service>| {
                        (has_failed || is_interrupted(service)) && !service.spec.has_succeeded(new)
                    };
                    let service = after.service(new.service).filter(is_troubled);
                    self.releases.troubles.extend(service.map(|it| (it.spec.name.clone(), after.index())));
                }
                Event::Updated { old: Object::Stack(old), new: Object::Stack(new) } => {
                    for revision in &new.revisions {
                        let earlier = old.revision(revision.number).and_then(StackRevision::outcome);
                        let release =
                            revision.release.as_ref().filter(|it| earlier.is_some_and(|was| was != it.outcome));
                        release.into_iter().for_each(|release| self.outcome_given(after, new, revision, release));
                    }
                }
                _ => {}
            }
        }
    }

    fn outcome_given(&mut self, view: &View, stack: &Stack, revision: &StackRevision, release: &Release) {
        let number = revision.number;
        match (release.outcome, &release.failure) {
            (Outcome::Good, _) => {
                // The clock of a user's manager may be off, so only the controller's verdict is held to the watch.
                let watched_until = release.ended.filter(|_| stack.revisions[0].number == number);
                // A new leader's time resumes at the last entry that it has, so it may lack a watch that has passed.
                let has_lasted = |task: &Task| {
                    self.releases.came_up.get(&task.id).is_some_and(|up| Duration::from_micros(self.now - up) >= WATCH)
                };
                let is_watched = |task: &Task| {
                    watched_until
                        .is_none_or(|end| task.up_since.is_some_and(|up| up + WATCH <= end) || has_lasted(task))
                };
                let doubt = |view: &View| {
                    release.services.iter().find_map(|name| doubt(view, revision.service(name)?, &is_watched))
                };
                if self.releases.recent.iter().rev().all(|(_, view)| doubt(view).is_some()) {
                    let last = self.releases.recent.back().and_then(|(_, view)| doubt(view));
                    self.fail(GOOD_RIGHTLY, format!("revision {number}: {}", last.unwrap_or_default()));
                }
            }
            (Outcome::Failed, Some(failure)) => {
                let is_justified = match failure.reason.cause {
                    Cause::Timeout => {
                        self.releases.began.get(&release.since).is_some_and(|began| self.now - began >= TIMEOUT_US)
                    }
                    Cause::Dependency => !self.releases.troubles.is_empty(),
                    _ => {
                        self.releases.troubles.contains_key(&failure.service)
                            && self.is_to_blame(view, release, failure)
                    }
                };
                if !is_justified {
                    self.fail(FAILED_RIGHTLY, format!("revision {number}: {failure:?}"));
                }
                if failure.rollback.is_some() {
                    self.rolled_back(view, stack, revision, release);
                }
            }
            (Outcome::Failed, None) => self.fail(FAILED_RIGHTLY, format!("revision {number} has no failure")),
            (Outcome::InProgress | Outcome::Superseded, _) => {}
        }
    }

    /// The trouble is news, or else the release has left the service on a version that had it before.
    fn is_to_blame(&self, view: &View, release: &Release, failure: &ReleaseFailure) -> bool {
        let last = self.releases.troubles.get(&failure.service).copied().unwrap_or(0);
        let mut states = self.releases.recent.iter().map(|(_, view)| view).chain([view]);
        last > release.since
            || states.any(|view| {
                view.service_by_name(&failure.service).is_some_and(|it| it.spec_written.index < release.since)
            })
    }

    fn rolled_back(&mut self, view: &View, stack: &Stack, failed: &StackRevision, release: &Release) {
        let earlier = self.releases.recent.back().and_then(|(_, view)| view.stack(stack.id)).cloned();
        let good = earlier.as_ref().zip(release.fallback).and_then(|(stack, number)| stack.revision(number));
        let Some(good) = good.filter(|good| good.outcome() != Some(Outcome::Failed)) else {
            return self
                .fail(RETURNS_WHOLE, format!("revision {} falls back to {:?}", failed.number, release.fallback));
        };
        for name in failed.services.iter().chain(&good.services).map(|spec| &spec.name) {
            let present = view.service_by_name(name).filter(|service| !service.removing);
            let image = present.map(|service| &service.spec.task.container.image);
            let wanted = good.service(name).map(|spec| &spec.task.container.image);
            // A migration is not interrupted.
            let may_stay = present.is_some_and(|service| {
                let mut states = self.releases.recent.iter().flat_map(|(_, view)| view.tasks_of_service(service.id));
                service.spec.runs_with_release()
                    && states
                        .any(|task| Some(&task.spec.container.image) == image && task.status.state >= TaskState::Ready)
            });
            if image != wanted && !may_stay {
                self.fail(
                    RETURNS_WHOLE,
                    format!("after revision {}, {name} has {image:?}, not {wanted:?}", failed.number),
                );
            }
        }
    }
}

/// Why the service does not run as `spec` says, or has not done so for a whole watch.
fn doubt(view: &View, spec: &ServiceSpec, is_watched: &impl Fn(&Task) -> bool) -> Option<String> {
    let name = &spec.name;
    let Some(service) = view.service_by_name(name) else { return Some(format!("{name} does not exist")) };
    let image = &spec.task.container.image;
    let tasks = view.tasks_of_service(service.id).filter(|task| task.spec.container.image == *image);
    let wanted = service.wanted_replicas().unwrap_or(0) as usize;
    if spec.runs_with_release() {
        let has_completed = Fate::of(image) == Fate::Completes || service.one_shot.skipped.is_some() || wanted == 0;
        return (!has_completed).then(|| format!("{name} cannot have completed with {image}"));
    }
    let up = tasks.filter(|task| task.status.state == TaskState::Running && is_watched(task)).count();
    (up < wanted).then(|| format!("{name} has {up} of {wanted} tasks of {image} that have run for the whole watch"))
}
