//! When each duty is due, and the request that carries it out.

use super::lock::Owner;
use super::manifest::{Draft, Expiry};
use super::snapshot::{BEGINS_CHAIN, INCIDENTAL, Snapshot, base_tags, copy_tags, stack_tags};
use super::writer::Ancestry;
use super::{Location, Operation, Save, Subject, Verify, pipeline, revision_of, subjects};
use crate::database::Action;
use crate::image::Named;
use crate::model::*;
use crate::schedule::{CORRECTION_MIN, Calendar};
use crate::store::View;
use crate::unit::Unit;
use crate::volume_move::plan::needed_image;
use crate::{ClusterId, NodeId, RepositoryId, TargetId, TaskId, WallTime, copies, volume};
use std::collections::BTreeMap;
use std::time::Duration;

/// Lets a new service set up its data before the first backup.
const FIRST_DELAY: Duration = Duration::from_secs(60);
/// Doubles with each failure.
const RETRY_DELAY: Duration = Duration::from_secs(60);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(3600);
/// Between backups of the cluster that follow its changes.
const CHANGE_INTERVAL: Duration = Duration::from_secs(300);
/// A backup does not notice that data which it reuses is gone, so a check also follows each one.
const CHECK_INTERVAL: Duration = Duration::from_secs(7 * 24 * 3600);

/// Work for the executor.
#[derive(Clone, Debug)]
pub enum Request {
    /// `None`: on the leader.
    Run(Option<NodeId>, Operation),
    /// Stores the images that the target lacks, and then the state.
    SaveCluster {
        target: String,
        access: TargetAccess,
        cluster: ClusterId,
        images: Vec<(String, PlatformImage)>,
        is_scheduled: bool,
        /// See [`Ancestry::tags`].
        tags: Vec<String>,
        owner: Owner,
    },
    SaveManifest(Location, Draft),
    /// Removes a stack's expired manifests, and then has `node` run `forget` without the snapshots that the others name.
    Expire {
        manifests: Location,
        expiry: Expiry,
        node: Option<NodeId>,
        forget: Operation,
    },
}

/// Why a duty that is due does not start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// It passes by itself.
    Wait,
    /// Counts as a failed attempt.
    Fail(String),
}

impl Subject<'_> {
    /// The duty's schedule, if it has one.
    pub fn calendar(&self, duty: Duty) -> Option<Calendar> {
        let schedule = match (duty, self.owner) {
            (Duty::Backup, None) => Schedule { cron: self.target.schedule.clone(), ..Schedule::default() },
            (Duty::Backup, Some((_, policy))) => policy.schedule_of(&policy.schedule),
            (Duty::Verification, Some((_, policy))) if !policy.verify.is_empty() || self.recipe.is_some() => {
                policy.schedule_of(&policy.verify_schedule)
            }
            (Duty::Verification | Duty::Retention | Duty::Check, _) => return None,
        };
        Calendar::of(&schedule).ok()
    }

    pub fn keep(&self) -> Retention {
        self.owner.map_or(self.target.keep, |(_, policy)| policy.keep)
    }

    /// When the duty is next due. Due times that were missed give one attempt.
    pub fn due(&self, view: &View, duty: Duty, now: WallTime) -> Option<WallTime> {
        let record = self.record(view).filter(|_| !self.target.paused)?;
        let attempts = record.attempts(duty);
        if attempts.requested > attempts.served {
            return Some(now);
        }
        let (first, calendar) = (record.meta.created.wall.min(now) + FIRST_DELAY, self.calendar(duty));
        let has_backup = record.backup.succeeded.is_some();
        let is_wanted = match duty {
            Duty::Backup => true,
            Duty::Verification => has_backup && calendar.is_some(),
            Duty::Retention => has_backup && self.keep() != Retention::ALL,
            Duty::Check => has_backup,
        };
        let scheduled = match (duty, attempts.last) {
            _ if !is_wanted => return None,
            // The clock was wrong then.
            (_, Some(last)) if last.since(now) > CORRECTION_MIN => Some(now),
            (Duty::Backup | Duty::Verification, None) => Some(first),
            (Duty::Backup | Duty::Verification, Some(last)) => calendar?.next(last),
            // Also after a failed backup, which a lower retention may help.
            (Duty::Retention, last) => (last < record.backup.last).then_some(now),
            (Duty::Check, last) if last < record.backup.succeeded => Some(now),
            (Duty::Check, last) => Some(last.unwrap_or(record.meta.created.wall) + CHECK_INTERVAL),
        };
        let delay = RETRY_DELAY.saturating_mul(1 << attempts.failures.saturating_sub(1).min(16)).min(RETRY_DELAY_MAX);
        let again = match attempts.failures {
            // The log after a gap is of no use without a snapshot to replay it on.
            0 if duty == Duty::Backup && self.log(view).is_some_and(|log| !log.has_base) => Some(Duration::ZERO),
            0 => (duty == Duty::Backup && self.is_outdated(view)).then(|| {
                // Otherwise a restore of everything would give the newer data to the older code.
                let has_newer_data =
                    view.repositories().any(|it| it.target == record.target && it.index > record.index);
                if has_newer_data { Duration::ZERO } else { CHANGE_INTERVAL }
            }),
            _ => Some(delay),
        };
        scheduled.into_iter().chain(attempts.last.zip(again).map(|(last, delay)| last + delay)).min()
    }

    /// Whether this is the cluster, and users have changed it since its last good backup.
    pub fn is_outdated(&self, view: &View) -> bool {
        let Some(record) = self.record(view).filter(|_| self.owner.is_none()) else { return false };
        let services = view.services().map(|service| service.spec_written.index);
        let secrets = view.secrets().map(|secret| secret.meta.version);
        let configs = view.configs().map(|config| config.meta.version);
        let images = view.images().map(|image| image.meta.version);
        let certificates = view.certificates().map(|certificate| certificate.meta.created.index);
        let volumes = view.volumes().map(|volume| volume.meta.created.index);
        services
            .chain(secrets)
            .chain(configs)
            .chain(images)
            .chain(certificates)
            .chain(volumes)
            .any(|at| at > record.index)
    }

    /// The request for the duty. `together` are the volumes of a backup, this one among them.
    pub fn request(&self, view: &View, duty: Duty, together: &[&Self]) -> Result<Request, Obstacle> {
        self.request_with(view, duty, together, |_| true, WallTime(0))
    }

    /// As [`Self::request`], where only some of the volumes are due. For `interrupted`, see [`Owner`].
    pub(super) fn request_with(
        &self,
        view: &View,
        duty: Duty,
        together: &[&Self],
        is_due: impl Fn(&Self) -> bool,
        interrupted: WallTime,
    ) -> Result<Request, Obstacle> {
        let ancestry = Ancestry::of(view.cluster().ok_or(Obstacle::Wait)?);
        let (cluster, tags) = (ancestry.cluster, ancestry.tags(view.index()));
        let (location, owner) = (self.location(), Owner { cluster, interrupted });
        // Its volumes may be from different times.
        if self.owner.is_some_and(|(service, _)| view.holder(service.id).is_some()) {
            return Err(Obstacle::Wait);
        }
        let node = self.owner.map(|_| self.copy(view)).transpose()?.map(|(node, _)| node);
        let mut records = together.iter().filter_map(|one| one.record(view));
        let is_scheduled = records.all(|record| record.backup.requested <= record.backup.served);
        let operation = match (duty, self.owner) {
            (Duty::Check, _) => Operation::Check(location),
            (Duty::Retention, _) => {
                let (keep, epochs) = (self.keep(), ancestry.epochs.clone());
                let location = Location { owner: Some(owner), ..location };
                let forget = Operation::Forget { location, cluster, keep, epochs, named: Vec::new() };
                let Some(stack) = self.unit() else { return Ok(Request::Run(node, forget)) };
                let keep = self.siblings(view).iter().map(|it| (it.volume.clone(), it.keep())).collect();
                let manifests = Location::of_manifests(&self.target.access, stack);
                return Ok(Request::Expire { manifests, expiry: Expiry { own: ancestry, keep }, node, forget });
            }
            (Duty::Backup, None) => {
                let (target, images) = (self.target.name.clone(), needed_images(view));
                return Ok(Request::SaveCluster {
                    target,
                    access: location.access,
                    cluster,
                    images,
                    is_scheduled,
                    tags,
                    owner,
                });
            }
            (Duty::Backup, Some((service, policy))) => {
                let task = self.task_for_commands(view);
                if task.is_none() && policy.mode == BackupMode::Command {
                    return Err(Obstacle::Fail(format!("service {} has no task that is up", service.spec.name)));
                }
                let volumes = together.iter().map(|one| Ok((one.volume.clone(), one.copy(view)?.1)));
                let volumes = volumes.collect::<Result<_, Obstacle>>()?;
                let tags_of = |one: &&Self| {
                    let of_stack = one.unit().map(|stack| stack_tags(stack, revision_of(view, stack)));
                    let incidental = (of_stack.is_some() && !is_due(one)).then(|| INCIDENTAL.to_owned());
                    let copy = node.and_then(|node| view.disk(node)?.copies.get(&one.volume)).map(copy_tags);
                    let own = of_stack.into_iter().flatten().chain(incidental).chain(copy.unwrap_or_default());
                    let log = one.log(view);
                    let of_log = log.into_iter().flat_map(|log| base_tags(&log.history, log.end));
                    let begins_chain = log.filter(|log| !log.has_base).map(|_| BEGINS_CHAIN.to_owned());
                    tags.iter().cloned().chain(own).chain(of_log).chain(begins_chain).collect()
                };
                let others = together.iter().filter(|one| one.id() != self.id());
                let companions =
                    others.filter_map(|one| Some((pipeline::checked(one.owner?.1), one.task_for_commands(view))));
                let (mut policy, companions): (_, Vec<_>) = (pipeline::checked(policy), companions.collect());
                // One freeze must suit them all, and one upload follows the other.
                for (other, _) in &companions {
                    policy.max_freeze = policy.max_freeze.min(other.max_freeze);
                    policy.timeout = policy.timeout.max(other.timeout);
                }
                Operation::Save(Box::new(Save {
                    access: location.access,
                    cluster,
                    volumes,
                    policy,
                    task,
                    is_scheduled,
                    tags: together.iter().map(tags_of).collect(),
                    companions,
                    owner: Some(owner),
                }))
            }
            (Duty::Verification, owner) => {
                let fail = |why: &str| Obstacle::Fail(why.to_owned());
                let policy = owner.map(|(_, policy)| policy.clone()).filter(|_| self.calendar(duty).is_some());
                let mut policy = policy.ok_or_else(|| fail("it has no verify command"))?;
                let snapshot = self.record(view).map(|record| record.snapshot.clone()).filter(|id| !id.is_empty());
                let snapshot = snapshot.ok_or_else(|| fail("it has no good backup yet"))?;
                let task = self.task(view).ok_or_else(|| fail("no task uses the volume, so its image is not known"))?;
                let image = needed_image(task);
                let recipe = self.recipe.filter(|_| policy.verify.is_empty());
                if let Some(recipe) = recipe {
                    policy.verify = recipe.command(Action::Verify { server: &task.spec.container });
                }
                let is_recipe = recipe.is_some();
                Operation::Verify(Box::new(Verify { location, snapshot, policy, task: task.clone(), image, is_recipe }))
            }
        };
        Ok(Request::Run(node, operation))
    }

    /// The volumes of its stack that go to its target, this one among them.
    fn siblings<'v>(&self, view: &'v View) -> Vec<Subject<'v>> {
        let is_sibling = |it: &Subject<'_>| it.target.id == self.target.id && it.unit() == self.unit();
        subjects(view).into_values().filter(is_sibling).collect()
    }

    /// The request for the manifest that completes the backups of its stack, which have made these `new` snapshots.
    pub(super) fn manifest(&self, view: &View, mut new: BTreeMap<RepositoryId, Snapshot>) -> Option<Request> {
        let (own, stack) = (Ancestry::of(view.cluster()?), self.unit()?);
        let revision = new.values().filter_map(Snapshot::revision).max().unwrap_or_else(|| revision_of(view, stack));
        let tags = own.all_tags(view.index()).into_iter().chain(stack_tags(stack, revision)).collect();
        let volumes = self.siblings(view).into_iter().map(|it| (it.volume.clone(), new.remove(&it.id()))).collect();
        Some(Request::SaveManifest(Location::of_manifests(&self.target.access, stack), Draft { own, tags, volumes }))
    }

    /// The node and the copy to back up. A copy that no task may start on must not become the latest snapshot.
    fn copy(&self, view: &View) -> Result<(NodeId, CurrentCopy), Obstacle> {
        let record = view.volume_by_name(&self.volume).ok_or_else(|| {
            let why = "the volume has no single copy yet; it needs a service with one replica, or a name per slot";
            Obstacle::Fail(why.to_owned())
        })?;
        if record.moving.is_some() {
            return Err(Obstacle::Wait);
        }
        if view.is_node_lost(record.node) {
            let obstacle = volume::obstacle(view, record.node).unwrap_or_default();
            return Err(Obstacle::Fail(format!("{} {obstacle}", view.node_name(record.node))));
        }
        if let Some(problem) = copies::problem(view, record) {
            return Err(Obstacle::Fail(problem));
        }
        if view.node(record.node).is_some_and(|node| node.status.state != NodeState::Ready) {
            return Err(Obstacle::Wait);
        }
        let current = record.current.clone().ok_or_else(|| Obstacle::Fail("the volume has no data yet".to_owned()))?;
        Ok((record.node, current))
    }

    /// The volumes that tasks mount together with this one, if it is frozen. That also holds while there is no task,
    /// since one could start between two backups.
    pub(super) fn companions(&self, view: &View) -> Vec<String> {
        let record = view.volume_by_name(&self.volume).filter(|_| self.is_frozen());
        record.map(|record| Unit::tied_to(view, record).names).unwrap_or_default()
    }

    pub(super) fn is_among(&self, target: TargetId, companions: &[String]) -> bool {
        self.is_frozen() && self.target.id == target && companions.contains(&self.volume)
    }

    fn is_frozen(&self) -> bool {
        self.owner.is_some_and(|(_, policy)| policy.mode == BackupMode::Freeze)
    }

    /// The task whose container runs the volume's commands.
    fn task_for_commands(&self, view: &View) -> Option<TaskId> {
        self.task(view).filter(|task| task.is_wanted() && task.is_container_up()).map(|task| task.id)
    }
}

/// The cluster images that a name stands for or that something uses, each with a name.
pub fn needed_images(view: &View) -> Vec<(String, PlatformImage)> {
    let (named, mut images) = (Named::in_view(view), BTreeMap::new());
    for record in view.images() {
        let versions = record.versions.iter().filter(|it| it.digest == record.current || named.has_version(record, it));
        for image in versions.flat_map(|version| &version.platforms) {
            images.insert((&record.name, &image.id), (record.name.clone(), image.clone()));
        }
    }
    images.into_values().collect()
}
