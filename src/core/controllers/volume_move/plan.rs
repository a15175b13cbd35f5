//! The decisions of a move, as pure functions: what moves together, where to, when to stop the tasks, when to give up.

use super::{Arrival, Expected, Inventory, NeededImage, Pass, Seal, VolumeCopy};
use crate::backup::{Location, Stage};
use crate::control::Refusal;
use crate::distribution::Need;
use crate::model::{
    CopyOrigin, CopyStamp, Handover, MovePhase, NodeState, PullPolicy, Service, Task, Volume, VolumeMove,
};
use crate::scheduler::{self, NodeTable};
use crate::store::{Change, Object, Txn, View};
use crate::unit::{self, Unit};
use crate::{NodeId, VolumeId, WallTime, copies, spec, volume};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// A live pass of at most this [`cost`] is followed by the cutover: it takes about a second at 100 Mbit/s.
const CONVERGED_COST: u64 = 16 << 20;
/// Creating, changing or deleting an entry takes about as long as copying this many bytes.
const CHANGE_COST: u64 = 16 << 10;
const LIVE_PASSES_MAX: usize = 10;

/// How long a move keeps retrying while that keeps no task from running.
const COPY_RETRY_TIME: Duration = Duration::from_secs(600);
/// How long it keeps retrying while the tasks are stopped and could run on the source again.
const CUTOVER_RETRY_TIME: Duration = Duration::from_secs(30);
/// An attempt that ran for longer was copying for the rest of the time, not failing.
const FAILURE_DURATION_MAX: Duration = Duration::from_secs(15);

/// Volumes whose move was started together. They are cut over together, or not at all.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Move {
    pub from: NodeId,
    pub to: NodeId,
    pub started: WallTime,
    pub id: u64,
    pub names: Vec<String>,
}

/// The moves under way.
pub fn moves(view: &View) -> BTreeSet<Move> {
    let mut groups: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for volume in view.volumes() {
        if let Some(moving) = &volume.moving {
            groups.entry((volume.node, moving.to, moving.started, moving.id)).or_default().push(volume.name.clone());
        }
    }
    groups.into_iter().map(|((from, to, started, id), names)| Move { from, to, started, id, names }).collect()
}

/// The ID for a move of these volumes. A volume is in one move at a time, so no other move that starts now has it.
pub fn new_id<'a>(view: &View, names: impl IntoIterator<Item = &'a String>) -> u64 {
    let first = names.into_iter().min().filter(|_| crate::feature::level(view) >= 5);
    first.map_or(0, |name| VolumeId::of(name).0 as u64)
}

impl Move {
    /// `None` once it has been finished or cancelled.
    pub fn phase(&self, view: &View) -> Option<MovePhase> {
        let phase = |name: &String| {
            let moving = view.volume_by_name(name).filter(|volume| volume.node == self.from)?.moving.as_ref()?;
            (moving.to == self.to && moving.started == self.started).then_some(moving.phase)
        };
        self.names.iter().map(phase).collect::<Option<Vec<_>>>()?.pop()
    }

    /// See [`VolumeMove::tag`].
    pub(super) fn tag(&self) -> String {
        VolumeMove::new(self.to, self.started).tag(self.from)
    }

    /// Its volumes whose data travels in their standby's rounds.
    pub fn switched(&self, view: &View) -> Vec<String> {
        let is_switched = |name: &&String| {
            view.volume_by_name(name)
                .and_then(|record| record.moving.as_ref())
                .is_some_and(|moving| moving.is_switch_over)
        };
        self.names.iter().filter(is_switched).cloned().collect()
    }

    /// The seal for the source's `copy` of a volume. Fails if that is not the recorded copy. `None` if the record has no
    /// stamp.
    pub fn seal(&self, view: &View, name: &str, copy: &VolumeCopy) -> Result<Option<Seal>, String> {
        let current = view.volume_by_name(name).and_then(|record| record.current.clone());
        let Some(mut current) = current else { return Ok(None) };
        // An earlier attempt may have sealed it.
        current.cancelled.push(self.tag());
        let found = copy.held.as_ref().map(|held| &held.stamp);
        let stamp =
            current.check(found).map_err(|why| format!("volume {name} on {} {why}", view.node_name(self.from)))?;
        let stamp = CopyStamp { handover: Some(Handover { move_id: self.tag(), to: self.to }), ..stamp };
        Ok(found.map(|found| Seal { stamp, lineage: found.lineage }))
    }

    /// Whether its data comes from backups.
    pub fn is_restore(&self, view: &View) -> bool {
        self.names.iter().any(|name| view.volume_by_name(name).is_some_and(|record| record.restore().is_some()))
    }

    /// The pass of a restore. Fails if its backup target was removed.
    pub fn stage(&self, view: &View, name: &str) -> Result<Stage, Refusal> {
        let source = crate::control::volume::find(view, name)?.restore();
        let source = source.ok_or_else(|| Refusal::NotNow(format!("volume {name} is not being restored")))?;
        let access = crate::backup::find_target(view, &source.target)?.access.clone();
        let location = Location::of_volume(&access, &source.volume);
        let database = crate::backup::database_on(view, name);
        let replay = source.replay_until.map(|until| {
            // No service has a volume yet that is restored under another name.
            let server_on = |volume: &str| Some((crate::backup::database_on(view, volume)?.1, volume.to_owned()));
            let (server, volume) = server_on(name).or_else(|| server_on(&source.volume)).ok_or_else(|| {
                Refusal::NotNow(format!("the log of volume {name} cannot be replayed, because its service was removed"))
            })?;
            Ok(crate::backup::Replay { until, server, volume })
        });
        let (snapshot, replay) = (source.snapshot.clone(), replay.transpose()?);
        Ok(Stage { location, snapshot, name: name.to_owned(), move_id: self.tag(), database, replay })
    }

    /// The stamp of a restored copy: a new lineage that supersedes the recorded one. It is the same in every attempt.
    pub fn restored(&self, view: &View, name: &str) -> CopyStamp {
        let parent = view.volume_by_name(name).and_then(|it| it.current.as_ref()).map_or(0, |current| current.lineage);
        let lineage = VolumeId::of(&format!("{name} {}", self.tag())).0 as u64;
        CopyStamp { parent, generation: 1, is_restored: true, ..CopyStamp::new(lineage, CopyOrigin::Move) }
    }

    pub fn arrival(&self, view: &View, name: &str) -> Arrival {
        // The standby's node may still have the data that a promotion has given up, which must not block planned work.
        let is_switched = self.switched(view).iter().any(|other| other == name);
        Arrival {
            keep_as: (self.is_restore(view) || is_switched).then(|| kept_name(name, self.started)),
            move_id: self.tag(),
            stamp: None,
            replace: view.volume_by_name(name).is_some_and(|volume| volume.stale.contains(&self.to)),
        }
    }
}

/// The ID in the trash of the copy that a restore which started then replaces. A node of 0.4.0 keeps it as a volume of this name.
pub fn kept_name(name: &str, started: WallTime) -> String {
    format!("{name}-replaced-{}", started.0)
}

/// Adds the copy that the record's restore will rename to [`Volume::replaced`], and drops those that are gone.
pub(crate) fn note_replaced(view: &View, record: &mut Volume) {
    // A node may have a standby that the record no longer names.
    let may_have_standby = record.standby.is_some() || crate::feature::level(view) >= 5;
    let Some(moving) = record.moving.as_ref().filter(|_| may_have_standby) else { return };
    let found = view.copies(&record.name).find(|(node, _)| *node == moving.to);
    let has_trash = view.node(moving.to).is_some_and(|node| crate::feature::supported_by(node) >= 5);
    let new = crate::model::ReplacedCopy {
        name: kept_name(&record.name, moving.started),
        lineage: found.map_or(0, |(_, copy)| copy.stamp.lineage),
        by_promotion: record.promotion().is_some() && !has_trash,
    };
    // The store does not list the trash. A standby may still have such a lineage, as after two restores within one round.
    let is_in_trash = |old: &crate::model::ReplacedCopy| {
        !old.by_promotion
            && old.lineage != new.lineage
            && record.given_up.iter().any(|copy| copy.lineage == old.lineage)
    };
    record.replaced.retain(|old| is_in_trash(old) || copies::with_data(view, &old.name).next().is_some());
    record.replaced.push(new);
}

/// One transaction that takes a step for each volume.
pub fn for_each(names: &[String], step: impl Fn(&str) -> Result<Txn, Refusal>) -> Result<Txn, Refusal> {
    names.iter().try_fold(Txn::default(), |mut all, name| {
        let one = step(name)?;
        all.preconditions.extend(one.preconditions);
        all.changes.extend(one.changes);
        Ok(Txn { wall: one.wall, ..all })
    })
}

/// The same transaction, but it does not list `node`'s copy as stale, which would let the next move overwrite it.
pub fn without_stale(mut txn: Txn, node: NodeId) -> Txn {
    for change in &mut txn.changes {
        if let Change::Replace(Object::Volume(volume)) = change {
            Arc::make_mut(volume).stale.retain(|stale| *stale != node);
        }
    }
    txn
}

/// The tasks that will have to run on the target.
fn followers<'a>(view: &'a View, names: &[String]) -> Vec<&'a Arc<Task>> {
    let users = names.iter().flat_map(|name| volume::users(view, name)).filter(|task| task.is_wanted());
    users.map(|task| (task.id, task)).collect::<BTreeMap<_, _>>().into_values().collect()
}

/// The images of those tasks.
pub fn images(view: &View, names: &[String]) -> Vec<NeededImage> {
    let needed = followers(view, names).into_iter().map(|task| needed_image(task));
    let distinct: BTreeMap<_, _> = needed.map(|it| ((it.name.clone(), it.stack.clone(), it.restricted), it)).collect();
    distinct.into_values().collect()
}

/// The task's image, for a node that may not have it.
pub fn needed_image(task: &Task) -> NeededImage {
    let (Need { image: name, stack, restricted }, container) = (Need::of(task), &task.spec.container);
    NeededImage {
        name,
        pull: container.pull_policy != PullPolicy::Never,
        auth: container.pull_auth.clone(),
        stack,
        restricted,
    }
}

/// The task with the placement that its replacement will have.
fn replacement(view: &View, task: &Arc<Task>) -> Arc<Task> {
    view.service(task.service).map_or_else(|| Arc::clone(task), |service| crate::plan::follower(service, task))
}

/// The nodes that could run the volumes' tasks now, those with the fewest tasks first.
pub fn candidates(view: &View, names: &[String]) -> Vec<NodeId> {
    let mut table = NodeTable::of(view);
    let tasks: Vec<Arc<Task>> = followers(view, names).into_iter().map(|task| replacement(view, task)).collect();
    let mut nodes: Vec<_> =
        table.all().filter(|node| scheduler::takes_tasks(node)).map(|n| (n.tasks(), n.id())).collect();
    nodes.sort_unstable();
    let mut takes_all = |node: &NodeId| {
        tasks.iter().all(|task| {
            let takes = table.get(*node).is_some_and(|info| scheduler::takes(info, task));
            table.add(*node, task);
            takes
        })
    };
    nodes.into_iter().map(|(_, node)| node).filter(&mut takes_all).collect()
}

/// The other nodes that could take the unit, best first: that of its standby, which has most of the data, and then those
/// with its project's other data.
pub fn destinations(view: &View, unit: &Unit) -> Vec<NodeId> {
    let standbys = unit.records(view).filter_map(Volume::standby_copy).map(|copy| copy.node);
    let preferred: Vec<NodeId> = standbys.chain(unit.project_nodes(view)).collect();
    let mut nodes = candidates(view, &unit.names);
    nodes.retain(|node| *node != unit.node && volume::obstacle(view, *node).is_none());
    nodes.sort_by_key(|node| preferred.iter().position(|other| other == node).unwrap_or(preferred.len()));
    nodes
}

/// What a drain moves together with the volume. The unit is split only if no node can run all of its tasks.
pub fn for_drain(view: &View, record: &Volume) -> Unit {
    let mut unit = Unit::of(view, record);
    let is_staying = |other: &Arc<Volume>| other.moving.is_none() && !copies::is_gone(view, other);
    unit.names.retain(|name| *name == record.name || view.volume_by_name(name).is_some_and(is_staying));
    if destinations(view, &unit).is_empty() { Unit::tied_to(view, record) } else { unit }
}

/// The volumes of the stack's services, by node. Those of replicas that each have their own stay where they are, because
/// they are meant to be apart.
pub fn of_stack(view: &View, stack: &str) -> Vec<Unit> {
    let is_moved = |record: &Volume| {
        let users = unit::services(view, record);
        let is_replica = |user: &&Service| {
            !spec::is_singleton(&user.spec) && spec::volume_ids(&user.task_spec().container).all(|id| id != record.id)
        };
        users.iter().any(|user| unit::owner_of(user) == stack) && !users.iter().any(is_replica)
    };
    let mut by_node: BTreeMap<NodeId, Unit> = BTreeMap::new();
    for record in view.volumes().filter(|record| !copies::is_gone(view, record) && is_moved(record)) {
        let tied = Unit::tied_to(view, record);
        by_node.entry(record.node).or_insert_with(|| tied.clone()).add(tied);
    }
    by_node.into_values().collect()
}

/// Fails if the volumes' tasks could not start on `to`.
pub fn check_target(view: &View, names: &[String], to: NodeId) -> Result<(), String> {
    let node = view.node_name(to);
    match volume::obstacle(view, to) {
        Some(obstacle) => Err(format!("{node} {obstacle}")),
        None if candidates(view, names).contains(&to) => Ok(()),
        None => Err(format!(
            "{node} cannot run its tasks: check their constraints, reservations, host ports and replicas per node"
        )),
    }
}

/// The source's copy of the volume, unless something there rules the move out.
pub fn check_source<'a>(name: &str, node: &str, inventory: &'a Inventory) -> Result<&'a VolumeCopy, String> {
    let Some(copy) = inventory.copies.get(name) else {
        return Err(format!(
            "volume {name} does not exist on {node}; bring its disk back, or {}",
            crate::copies::loss_remedy(name)
        ));
    };
    match copy.standalone_users.first() {
        _ if !copy.plain => Err(format!("volume {name} on {node} is a mounted file system, not a local directory")),
        Some(user) => Err(format!("container {user} on {node} uses volume {name} and is not a task; stop it first")),
        None => Ok(copy),
    }
}

/// What the store expects of each node that has, or had, a recorded volume.
pub fn expected(view: &View) -> BTreeMap<NodeId, Expected> {
    let mut nodes: BTreeMap<NodeId, Expected> = BTreeMap::new();
    for volume in view.volumes() {
        let target = volume.moving.as_ref().map(|moving| moving.to);
        let holders = volume.forks.values().copied().chain([volume.node]).chain(target);
        let is_needed = copies::is_needed(view, volume);
        for node in holders.chain(copies::worth_keeping(view, volume)).filter(|_| is_needed) {
            nodes.entry(node).or_default().reserved.insert(volume.name.clone());
        }
        for name in volume.replaced.iter().filter(|it| it.by_promotion && is_needed).map(|it| &it.name) {
            for node in view.copies(name).map(|(node, _)| node).chain(target).chain([volume.node]) {
                nodes.entry(node).or_default().reserved.insert(name.clone());
            }
        }
        if let Some(target) = target {
            nodes.entry(target).or_default().incoming.insert(volume.name.clone());
        }
        for node in &volume.stale {
            nodes.entry(*node).or_default();
        }
    }
    for subject in crate::backup::subjects(view).values() {
        let is_frozen = subject.owner.is_some_and(|(_, policy)| policy.mode == crate::model::BackupMode::Freeze);
        if let Some(record) = view.volume_by_name(&subject.volume).filter(|_| is_frozen) {
            nodes.entry(record.node).or_default().shadows.insert(record.name.clone());
        }
    }
    for group in crate::standby::groups(view) {
        nodes.entry(group.unit.node).or_default().shadows.extend(group.unit.names);
    }
    for (name, retention) in super::project_data::retentions(view) {
        let recorded = view.volume_by_name(&name).map(|record| record.node);
        for node in view.copies(&name).map(|(node, _)| node).chain(recorded) {
            nodes.entry(node).or_default().project_data.insert(name.clone(), retention);
        }
    }
    // Data that a service will be bound to when its next task starts, or that one of its replicas has written.
    let named = view.services().flat_map(|service| spec::placed_sources(&service.spec.task.container));
    for name in named.filter(|name| view.volume_by_name(name).is_none()) {
        let written = view.copies(name).filter(|(_, copy)| copies::is_written(copy));
        for node in
            written.chain(copies::with_data(view, name)).map(|(node, _)| node).chain(copies::unreadable_on(view, name))
        {
            nodes.entry(node).or_default().reserved.insert(name.to_owned());
        }
    }
    nodes
}

/// The work of a pass, in bytes.
pub fn cost(pass: &Pass) -> u64 {
    pass.data_bytes.saturating_add(pass.changes.saturating_mul(CHANGE_COST))
}

/// Whether to cut over after live passes of these costs: the last was small, or they have stopped shrinking.
pub fn has_converged(costs: &[u64]) -> bool {
    match *costs {
        [] => false,
        [only] => only <= CONVERGED_COST,
        [.., before, last] => last <= CONVERGED_COST || last >= before - before / 10 || costs.len() >= LIVE_PASSES_MAX,
    }
}

/// The time that a move has lost to failed attempts.
#[derive(Debug, Default)]
pub struct RetryBudget {
    harmless: Duration,
    downtime: Duration,
}

impl RetryBudget {
    /// Counts an attempt that failed after `took`, and says whether to give the move up.
    pub fn is_exhausted(&mut self, view: &View, plan: &Move, took: Duration) -> bool {
        // While the source is down, cancelling would not let the tasks run either.
        let source_is_up = view.node(plan.from).is_some_and(|node| node.status.state == NodeState::Ready);
        // A restored copy may be in place already, and a cancellation would not take it back.
        if plan.from == plan.to && plan.phase(view) == Some(MovePhase::Cutover) {
            return false;
        }
        self.count(source_is_up && plan.phase(view) == Some(MovePhase::Cutover), took)
    }

    fn count(&mut self, is_downtime: bool, took: Duration) -> bool {
        *(if is_downtime { &mut self.downtime } else { &mut self.harmless }) += took.min(FAILURE_DURATION_MAX);
        self.downtime >= CUTOVER_RETRY_TIME || self.harmless >= COPY_RETRY_TIME
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn live_passes_end_when_they_are_small_or_stop_shrinking() {
        let converged = |mebibytes: &[u64]| has_converged(&mebibytes.iter().map(|n| n << 20).collect::<Vec<_>>());
        assert!(!converged(&[]) && !converged(&[1000]) && !converged(&[1000, 300, 100]));
        assert!(converged(&[5]) && converged(&[1000, 10]) && converged(&[1000, 300, 290]));
        assert!(converged(&[1000, 800, 640, 510, 400, 320, 250, 200, 160, 120]));
    }

    #[test]
    fn a_move_gives_up_soon_only_while_it_keeps_tasks_from_running() {
        let attempts = |is_downtime, seconds| {
            let mut budget = RetryBudget::default();
            (1..).find(|_| budget.count(is_downtime, Duration::from_secs(seconds)))
        };
        assert_eq!((attempts(true, 1), attempts(false, 1)), (Some(30), Some(600)));
        assert_eq!(attempts(false, 7200), Some(40), "hours of copying are not hours of failing");
    }
}
