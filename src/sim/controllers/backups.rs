//! A backup target, the nodes' side of backups, and users who restore stacks. A snapshot holds the number of a write.

use super::{Executor, Leader, Progress, ResponseOf, send};
use crate::check::Checks;
use crate::mutate::Mutation;
use crate::net::HostId;
use crate::world::World;
use rand::RngExt;
use rand::seq::IteratorRandom;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use swarm_core::backup::choice::Catalog;
use swarm_core::backup::manifest::Manifest;
use swarm_core::backup::plan::Request;
use swarm_core::backup::restore::restorer::{self, Restorer};
use swarm_core::backup::restore::{self, advance, plan};
use swarm_core::backup::runner::Runner;
use swarm_core::backup::snapshot::{SCHEDULED, Snapshot, cluster_tag};
use swarm_core::backup::writer::Ancestry;
use swarm_core::backup::{Location, Operation, Save, Saved, retention};
use swarm_core::control::{self, Refusal};
use swarm_core::controller::{CallError, CallErrorKind};
use swarm_core::model::*;
use swarm_core::store::{Event, Object, Txn, View};
use swarm_core::{NodeId, WallTime};

pub const TOGETHER: &str = "a restore takes the volumes of one task from one instant";
pub const LAST_WHOLE: &str = "no snapshot of a stack's last complete backup is removed";
pub const STOPPED_FIRST: &str = "no task of a held service runs while a restore replaces its stack's data";
pub const LOST_ONLY: &str = "a restore of lost data never replaces a copy that its node has";

pub const TARGET: &str = "target";
/// Of the backups of two volumes, those that fail after the first.
const INTERRUPTED_PERCENT: u32 = 25;

#[derive(Debug, Default)]
pub struct Target {
    /// By path.
    repositories: BTreeMap<String, Vec<Snapshot>>,
    /// By snapshot: its write, and the freeze that it is from.
    contents: BTreeMap<String, (u64, u64)>,
    /// The snapshots from a time when a user had separated the volumes of `db`, so that its task could not run.
    apart: BTreeSet<String>,
}

impl Target {
    fn list(&self, location: &Location) -> Vec<Snapshot> {
        self.repositories.get(&location.path()).cloned().unwrap_or_default()
    }

    fn remove(&mut self, location: &Location, ids: &[String]) {
        self.repositories.entry(location.path()).or_default().retain(|one| !ids.contains(&one.id));
    }

    /// `None` once it has been removed.
    pub fn write_of(&self, location: &Location, id: &str) -> Option<u64> {
        self.list(location).iter().find(|one| one.id == id).map(|_| self.contents[id].0)
    }
}

pub fn target() -> BackupTarget {
    let access = TargetAccess {
        address: "/backups".to_owned(),
        passphrase: swarm_core::Sensitive::new("p".repeat(12)),
        ..TargetAccess::default()
    };
    BackupTarget::new(TARGET, access)
}

pub fn policy(volume: &str, last: u32) -> BackupPolicy {
    let keep = Retention { last, ..Retention::NONE };
    BackupPolicy { schedule: "*/10 * * * * *".to_owned(), keep, ..BackupPolicy::new(volume, TARGET) }
}

#[derive(Default)]
pub struct Backups;

impl Executor for Backups {
    type Controller = Runner;

    fn execute(&mut self, world: &mut World, leader: Leader, request: Request) -> Progress<ResponseOf<Self>> {
        let own = world.hosts[leader.host].node;
        match request {
            Request::Run(Some(node), Operation::Save(save)) => {
                Progress::Send("a backup", node, Box::new(move |world, host| world.freeze(node, host, *save)))
            }
            Request::SaveManifest(location, draft) => send("a manifest", own, move |world, _| {
                let (id, target) = (world.number().to_string(), &mut world.check.target);
                let manifest = draft
                    .complete(&target.list(&location))
                    .filter(|_| world.settings.mutation != Some(Mutation::TakeNewestPieces));
                let snapshot = manifest.map(|it| Snapshot { id, tags: it.tags(), ..it.header });
                target.repositories.entry(location.path()).or_default().extend(snapshot);
                Ok(Saved::default())
            }),
            Request::Expire { manifests, expiry, node, forget: Operation::Forget { location, keep, .. } } => {
                let (now, target) = (world.wall(leader.host), &mut world.check.target);
                let (expired, named) = expiry.apply(&target.list(&manifests), &location.volume, now);
                target.remove(&manifests, &expired);
                send("an expiry", node.unwrap_or(own), move |world, host| {
                    world.forget(host, (&manifests, &location), &expiry.own, keep, &named);
                    Ok(Saved::default())
                })
            }
            _ => Progress::Done(Ok(Saved::default())),
        }
    }

    fn lost(error: CallError) -> ResponseOf<Self> {
        Err(error)
    }
}

/// The snapshots of one freeze. Each is uploaded with a message of its own, so that the host may fail in between.
struct Upload {
    node: NodeId,
    left: Vec<(Location, Snapshot)>,
    saved: Saved,
}

impl Upload {
    fn next(mut self) -> Progress<ResponseOf<Backups>> {
        if self.left.is_empty() {
            return Progress::Done(Ok(self.saved));
        }
        let (node, (location, snapshot)) = (self.node, self.left.remove(0));
        let upload = move |world: &mut World, _| {
            if !self.saved.snapshots.is_empty() && world.injects(INTERRUPTED_PERCENT) {
                return Progress::Done(Err(CallError {
                    node,
                    kind: CallErrorKind::Failed,
                    message: "interrupted".to_owned(),
                }));
            }
            self.saved.snapshots.push(snapshot.id.clone());
            self.saved.details.push(snapshot.clone());
            world.check.target.repositories.entry(location.path()).or_default().push(snapshot);
            self.next()
        };
        Progress::Send("an upload", node, Box::new(upload))
    }
}

#[derive(Default)]
pub struct Restores;

impl Executor for Restores {
    type Controller = Restorer;

    fn execute(&mut self, world: &mut World, leader: Leader, request: restorer::Request) -> Progress<ResponseOf<Self>> {
        let own = world.hosts[leader.host].node;
        send("a listing", own, move |world, _| match request {
            restorer::Request::List(location) => Ok(restorer::Response::Listed(world.check.target.list(&location))),
            restorer::Request::Copy(..) => unreachable!("no simulated user renames a stack"),
            restorer::Request::LoadImage(..) => Ok(restorer::Response::Loaded(own)),
        })
    }

    fn lost(error: CallError) -> ResponseOf<Self> {
        Err(error)
    }

    fn distort(&mut self, mutation: Mutation, view: View) -> View {
        match mutation {
            Mutation::InstallEarly => {
                super::rewritten(&view, |it| Some(it).filter(|it| !matches!(it, Object::Task(_))))
            }
            Mutation::KeepNewCode => super::rewritten(&view, |mut object| {
                if let Object::Cluster(cluster) = &mut object {
                    let runs = Arc::make_mut(cluster).restores.iter_mut();
                    runs.flat_map(|run| &mut Arc::make_mut(run).stacks).for_each(|stack| stack.checkpoint = None);
                }
                Some(object)
            }),
            _ => view,
        }
    }
}

impl World {
    fn freeze(&mut self, node: NodeId, host: HostId, save: Save) -> Progress<ResponseOf<Backups>> {
        let copies = self.check.disks.copies(host);
        let has =
            |(name, current): &(String, CurrentCopy)| current.check(copies.get(name).map(|copy| &copy.stamp)).is_ok();
        if self.check.disks.is_unreadable(host) || !save.volumes.iter().all(has) {
            return Progress::Done(Err(CallError {
                node,
                kind: CallErrorKind::Failed,
                message: "no such copy".to_owned(),
            }));
        }
        let (freeze, mut left) = (self.number(), Vec::new());
        for ((name, _), tags) in save.volumes.iter().zip(save.tags) {
            let time = if self.settings.mutation == Some(Mutation::TakeNewestPieces) {
                self.wall(host).0 + left.len() as i64
            } else {
                self.wall(host).0
            };
            let (id, write) = (self.number().to_string(), self.check.read_volume(name, host));
            self.check.target.contents.insert(id.clone(), (write, freeze));
            let [data, log] =
                ["db-data", "db-log"].map(|name| self.check.newest().volume_by_name(name).map(|it| it.node));
            self.check.target.apart.extend((data != log).then(|| id.clone()));
            let tags = tags
                .into_iter()
                .chain([cluster_tag(save.cluster)])
                .chain(save.is_scheduled.then(|| SCHEDULED.to_owned()));
            left.push((
                Location::of_volume(&save.access, name),
                Snapshot { id, time: WallTime(time), size_bytes: 1, tags: tags.collect() },
            ));
        }
        Upload { node, left, saved: Saved::default() }.next()
    }

    fn forget(
        &mut self,
        host: HostId,
        (manifests, location): (&Location, &Location),
        own: &Ancestry,
        keep: Retention,
        named: &[String],
    ) {
        let (now, all) = (self.wall(host), self.check.target.list(location));
        let owned: Vec<&Snapshot> = all.iter().filter(|one| own.owns(one)).collect();
        let expired = match self.settings.mutation {
            Some(Mutation::ExpirePieces) => retention::expired(owned.into_iter(), keep, now),
            _ => retention::removable(&owned, keep, named, now),
        };
        let last = Manifest::all(&self.check.target.list(manifests)).into_iter().rfind(|it| own.owns(&it.header));
        if let Some(one) =
            last.as_ref().and_then(|it| it.volumes.get(&location.volume)).filter(|it| expired.contains(&it.id))
        {
            self.check.fail(LAST_WHOLE, format!("snapshot {} of {}", one.id, location.volume));
        }
        self.check.target.remove(location, &expired);
    }

    /// A user creates or resumes the target, restores a stack or what is lost, or cancels a restore.
    pub fn word_restore(&mut self, host: HostId, view: &View) -> Option<Result<Txn, Refusal>> {
        let (now, rng) = (self.wall(host), &mut self.rng);
        match view.backup_targets().next() {
            None => return Some(control::backup::create_target(view, target(), now)),
            Some(old) if old.paused => {
                return Some(control::backup::update_target(
                    view,
                    BackupTarget { paused: false, ..(**old).clone() },
                    now,
                ));
            }
            Some(_) => {}
        }
        let order = match rng.random_range(0..6) {
            0 => return Some(advance::cancel(view, view.restores().iter().choose(rng)?.id, now)),
            1 | 2 => RestoreOrder { scope: RestoreScope::Lost, ..RestoreOrder::default() },
            _ => {
                let at = rng.random_bool(0.3).then(|| WallTime(now.0 - rng.random_range(0..30_000)));
                RestoreOrder {
                    stack: restore::members(view).into_keys().choose(rng)?.to_owned(),
                    at,
                    ..RestoreOrder::default()
                }
            }
        };
        self.start_restore(view, order, now)
    }

    /// `None` while such a restore is under way.
    pub fn start_restore(&self, view: &View, order: RestoreOrder, now: WallTime) -> Option<Result<Txn, Refusal>> {
        restore::under_way(view, &order).is_none().then(|| {
            let (mut run, mut catalog) = (restore::new_run(view, order, now)?, Catalog::default());
            if run.order.checkpoint.is_some() {
                plan::plan(view, &mut run, &catalog)?;
            } else if run.order.scope == RestoreScope::Stack {
                while let Some(location) =
                    plan::repositories(view, &run.order, &catalog).into_iter().find(|it| !catalog.has(it))
                {
                    catalog.insert(&location, Ok(self.check.target.list(&location)));
                }
                plan::plan(view, &mut run, &catalog)?;
            }
            let start = advance::begin(view, &mut run, now)?;
            Ok(restore::store(view, run, start))
        })
    }
}

impl Checks {
    /// Follows a committed entry.
    pub fn restores_changed(&mut self, before: &View, events: &[Event]) {
        let changed =
            events.iter().filter_map(|event| if let Object::Cluster(new) = event.object() { Some(new) } else { None });
        for run in changed.flat_map(|cluster| &cluster.restores) {
            let old = before.restores().iter().find(|old| old.id == run.id);
            for stack in &run.stacks {
                let was = old.and_then(|old| old.stacks.iter().find(|it| it.name == stack.name)).map(|it| it.step);
                if stack.step == RestoreStep::Installing && was != Some(stack.step) {
                    self.begins_to_install(before, run, stack);
                }
                let is_intact = |it: &&VolumeRestore| {
                    let home = before
                        .volume_by_name(&it.name)
                        .map(|record| record.node)
                        .filter(|it| !before.is_node_lost(*it));
                    home.is_some_and(|node| self.disks.has_always_had(self.hosts[&node], &it.name))
                };
                let intact = stack
                    .volumes
                    .iter()
                    .find(is_intact)
                    .filter(|_| run.order.scope.is_recovery() && was == Some(RestoreStep::Stopping));
                if let Some(volume) = intact.filter(|_| stack.step == RestoreStep::Installing) {
                    self.fail(LOST_ONLY, format!("restore {} of {}", run.id, volume.name));
                }
            }
        }
    }

    fn begins_to_install(&mut self, view: &View, run: &RestoreRun, stack: &StackRestore) {
        self.promise_undo(view, stack);
        let from_target = || stack.volumes.iter().filter(|it| !it.source.is_in_trash);
        let of_db = || from_target().filter(|it| it.name.starts_with("db-")).map(|it| &it.source.snapshot);
        let freezes: BTreeSet<u64> = of_db().map(|id| self.target.contents[id].1).collect();
        let were_apart = of_db().any(|id| self.target.apart.contains(id));
        if freezes.len() > 1
            && !self.exemptions.excuse([("two volumes of a task were apart during their backups", were_apart)])
        {
            self.fail(TOGETHER, format!("restore {} takes {:?}", run.id, stack.volumes));
        }
        let tasks = stack.held.iter().flat_map(|id| view.tasks_of_service(*id));
        let mut reachable = tasks.filter(|task| task.node.is_some_and(|node| !view.is_node_lost(node)));
        if let Some(task) = reachable.find(|task| self.runs(task.id)) {
            self.fail_for(&[task.id], STOPPED_FIRST, format!("restore {} and task {}", run.id, task.id));
        }
    }
}

/// The restores that should have ended. One that has lost a node is retried for longer than a run lasts.
pub fn unsettled(view: &View) -> impl Iterator<Item = String> {
    let stacks = view.restores().iter().flat_map(|run| &run.stacks).filter(|stack| !stack.step.has_ended());
    let stacks = stacks.filter(|stack| stack.volumes.iter().all(|it| !view.is_node_lost(it.node)));
    let unplanned = view.restores().iter().filter(|run| run.ended.is_none() && !run.is_planned);
    let unplanned = unplanned.map(|run| format!("restore {} is not planned", run.id));
    stacks.map(|stack| format!("the restore of {} is at {:?}", stack.name, stack.step)).chain(unplanned)
}
