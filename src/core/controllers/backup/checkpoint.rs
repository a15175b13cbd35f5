//! Decides when a stack gets a [`Checkpoint`] and what is in it, and keeps the stack's list of them.
//!
//! A deploy takes its checkpoint before it writes anything, and records it in its own transaction. So no migration runs
//! without one, and a deploy that is interrupted leaves only copies that expire. [`undo`](super::restore::undo) goes back.

use super::coverage;
use super::restore::{has_completed, members, no_such_stack};
use crate::control::{Deployment, Refusal, Refused, present_revision};
use crate::database::is_database;
use crate::model::*;
use crate::store::{Change, Object, ObjectRef, Precondition, Txn, View};
use crate::trash::{Captured, Entry, RETENTION_DAYS};
use crate::unit::owner_of;
use crate::{NodeId, StackId, WallTime, copies, feature, hazard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// In a stack's record.
const CHECKPOINTS_MAX: usize = 20;

/// The trash of each node that was asked, or why it is unknown.
pub type Listings = BTreeMap<NodeId, Result<Vec<Entry>, String>>;

/// What the nodes have to copy.
#[derive(Clone, Debug)]
pub struct Plan {
    pub captures: BTreeMap<NodeId, Capture>,
    /// The stack has no services, as after `compose down`. With no code to return to, the copies make no checkpoint, and are
    /// only entries of the trash.
    pub is_data_only: bool,
    /// The IDs of earlier checkpoints' copies that must not give way to these. See [`before_attempts`].
    pub spared: Vec<String>,
    stack: String,
    /// See [`Stack::deployed_version`].
    version: Option<u64>,
    index: u64,
    completed: Vec<String>,
}

/// The volumes that one node copies at one instant.
#[derive(Clone, Debug)]
pub struct Capture {
    pub volumes: Vec<(String, CurrentCopy)>,
    pub max_freeze: Duration,
}

/// Whether a checkpoint's copy of a volume can be restored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Availability {
    Present,
    Deleted,
    /// With the reason why its node has not said.
    Unknown(String),
}

/// Whether the deploy `txns` can change data for good: it runs a migration of a project, or gives its database another image.
pub fn is_called_for(view: &View, txns: &[Txn]) -> bool {
    hazard::written_services(txns).filter(|new| !new.removing && new.spec.compose.is_some()).any(|new| {
        let old = view.service(new.id);
        let container = &new.spec.task.container;
        let migrates = new.spec.runs_with_release() && old.is_none_or(|old| old.spec_version != new.spec_version);
        let converts =
            is_database(container) && old.is_some_and(|old| old.spec.task.container.image != container.image);
        migrates || converts
    })
}

/// Whether the stack has data that a deploy which [calls for](is_called_for) a checkpoint must copy. A preview's is disposable.
pub fn protects(view: &View, stack: &str, deploy: &[Txn]) -> bool {
    feature::level(view) >= 5 && !view.is_preview(stack) && !matches!(plan(view, stack, deploy), Ok(None))
}

/// `None` if the stack has no data that a checkpoint could keep. The error says why its data cannot be copied now. `deploy` has
/// the transactions that call for the checkpoint, if any.
pub fn plan(view: &View, stack: &str, deploy: &[Txn]) -> Result<Option<Plan>, String> {
    let present = members(view).remove(stack);
    let is_data_only = present.is_none();
    let services = present.unwrap_or_else(|| hazard::written_services(deploy).collect());
    let mut records = covered_volumes(view, stack, &services);
    records.retain(|record| !copies::is_removed(view, record));
    // The task that has just been bound to such a volume has not started.
    records.retain(|record| record.current.is_some() || copies::with_data(view, &record.name).next().is_some());
    // A first deploy on imported data need not copy it: it is still where it came from.
    records.retain(|record| !is_data_only || record.current.as_ref().is_some_and(|current| current.generation > 0));
    // Project files can be had again on any node, so they tie the checkpoint to no further one. Beside other data they are
    // copied, because uploads may go into their directory at any moment.
    let with_data = records.iter().filter(|record| !copies::is_unwritten(view, record));
    let nodes: BTreeSet<NodeId> = with_data.map(|record| record.node).collect();
    records.retain(|record| nodes.contains(&record.node));
    if records.is_empty() {
        return Ok(None);
    }

    let first = view.stack_by_name(stack).and_then(|record| before_attempts(record, u64::MAX, u64::MAX));
    let spared: Vec<String> = first.iter().flat_map(|first| &first.volumes).map(|volume| volume.copy.clone()).collect();
    let mut captures: BTreeMap<NodeId, Capture> = BTreeMap::new();
    for record in records {
        let current = copyable(view, record)?;
        let capture = captures
            .entry(record.node)
            .or_insert_with(|| Capture { volumes: Vec::new(), max_freeze: max_freeze(&services) });
        capture.volumes.push((record.name.clone(), current.clone()));
    }
    Ok(Some(Plan {
        captures,
        is_data_only,
        spared,
        stack: stack.to_owned(),
        version: view.stack_by_name(stack).map(|record| record.deployed_version()),
        index: view.index(),
        completed: completed(view, &services),
    }))
}

/// The volumes that the stack writes to. One that another stack uses is left out, or an undo would take back that stack's
/// writes too. So is one that needs no backup, unless it has a database.
fn covered_volumes<'a>(view: &'a View, stack: &str, services: &[&Service]) -> Vec<&'a Volume> {
    let mut names = BTreeSet::new();
    for service in services {
        let is_wanted = |source: &str| {
            coverage::writes(service, source)
                && (!service.spec.declines_backup(source) || is_database(&service.spec.task.container))
        };
        let mounted = coverage::volumes_of(view, service).into_iter();
        names.extend(mounted.filter(|(_, source)| is_wanted(source)).map(|(name, _)| name));
    }
    let is_shared = |record: &Volume| {
        let mut users = view.users(ObjectRef::Volume(record.id)).filter(|user| !user.removing);
        users.any(|user| owner_of(user) != stack && coverage::writes(user, &record.name))
    };
    let records = names.iter().filter_map(|name| view.volume_by_name(name)).map(AsRef::as_ref);
    records.filter(|record| !is_shared(record)).collect()
}

pub(super) fn copyable<'a>(view: &View, record: &'a Volume) -> Result<&'a CurrentCopy, String> {
    let name = &record.name;
    let node = view.node_name(record.node);
    if record.moving.is_some() {
        return Err(format!("volume {name} is being moved or restored"));
    }
    if view.is_node_lost(record.node) {
        return Err(format!("volume {name} is on {node}, which is down"));
    }
    record.current.as_ref().ok_or_else(|| format!("{node} has not reported volume {name} yet"))
}

/// The longest freeze that the stack's backups or standbys allow.
pub(super) fn max_freeze(services: &[&Service]) -> Duration {
    let of_backups = services.iter().flat_map(|service| &service.spec.backups).map(|policy| policy.max_freeze);
    let of_standbys = services.iter().filter_map(|service| service.spec.task.standby.as_ref()).map(|it| it.max_freeze);
    of_backups.chain(of_standbys).max().unwrap_or_else(|| BackupPolicy::new("", "").max_freeze)
}

/// For [`Checkpoint::completed`].
pub(super) fn completed(view: &View, services: &[&Service]) -> Vec<String> {
    services.iter().filter(|service| has_completed(view, service)).map(|service| service.spec.name.clone()).collect()
}

impl Plan {
    /// The names of its volumes, each with its node.
    pub fn volumes(&self) -> impl Iterator<Item = (&String, NodeId)> {
        self.captures.iter().flat_map(|(node, capture)| capture.volumes.iter().map(|(name, _)| (name, *node)))
    }

    pub(super) fn retain(&mut self, is_wanted: impl Fn(&str) -> bool) {
        self.captures.values_mut().for_each(|capture| capture.volumes.retain(|(name, _)| is_wanted(name)));
        self.captures.retain(|_, capture| !capture.volumes.is_empty());
    }

    /// Whether its copies still stand for the stack: nobody has deployed it, or replaced a volume, since the plan was made.
    pub fn is_current(&self, view: &View) -> bool {
        let is_same = |node: NodeId, (name, copied): &(String, CurrentCopy)| {
            let record = view.volume_by_name(name).filter(|record| record.node == node);
            record.and_then(|record| record.current.as_ref()).is_some_and(|current| current.lineage == copied.lineage)
        };
        view.stack_by_name(&self.stack).map(|record| record.deployed_version()) == self.version
            && self.captures.iter().all(|(node, capture)| capture.volumes.iter().all(|volume| is_same(*node, volume)))
    }

    /// The checkpoint that the nodes' copies make. It gets its number, its revision and its origin when it is recorded.
    pub fn checkpoint(&self, reason: CheckpointReason, captured: &BTreeMap<NodeId, Captured>) -> Checkpoint {
        let entries = || captured.iter().flat_map(|(node, copies)| copies.entries.iter().map(|entry| (*node, entry)));
        let volume = |(node, entry): (NodeId, &Entry)| CheckpointVolume {
            name: entry.volume.clone(),
            node,
            copy: entry.id.clone(),
            size_bytes: entry.size_bytes.unwrap_or(0),
        };
        Checkpoint {
            number: 0,
            reason,
            time: entries().map(|(_, entry)| entry.time).min().unwrap_or_default(),
            index: self.index,
            revision: 0,
            release: None,
            completed: self.completed.clone(),
            data_origin: None,
            volumes: entries().map(volume).collect(),
        }
    }
}

/// If releases have failed since the last good one before `revision`: the first of their checkpoints, of those before the
/// checkpoint `number`. A failed migration may have done part of its work, so only that one is known to lack all of it.
fn before_attempts(record: &Stack, number: u64, revision: u64) -> Option<&Checkpoint> {
    let outcome = |revision: &StackRevision| {
        revision.release.as_ref().filter(|release| !release.is_automatic).map(|release| release.outcome)
    };
    let earlier = record.revisions.iter().filter(|earlier| earlier.number < revision);
    let failed = earlier
        .take_while(|earlier| outcome(earlier) != Some(Outcome::Good))
        .filter(|earlier| outcome(earlier) == Some(Outcome::Failed));
    let failed: Vec<u64> = failed.map(|revision| revision.number).collect();
    let is_of_attempt = |checkpoint: &&Checkpoint| checkpoint.release.is_some_and(|release| failed.contains(&release));
    record.checkpoints.iter().filter(|checkpoint| checkpoint.number < number).take_while(is_of_attempt).last()
}

/// The checkpoint from before the failed attempts at the release that has taken `checkpoint`.
pub fn first_attempt<'a>(record: &'a Stack, checkpoint: &Checkpoint) -> Option<&'a Checkpoint> {
    before_attempts(record, checkpoint.number, checkpoint.release?).filter(|first| !first.has_expired(checkpoint.time))
}

/// The number that the stack's next checkpoint gets.
pub fn next_number(view: &View, stack: &str) -> u64 {
    view.stack_by_name(stack).and_then(|record| record.checkpoints.first()).map_or(1, |newest| newest.number + 1)
}

/// The stack's list with one more checkpoint, which gets its number here.
pub(crate) fn with_new(view: &View, stack: &str, new: Checkpoint) -> Vec<Checkpoint> {
    let now = new.time;
    let earlier = view.stack_by_name(stack).into_iter().flat_map(|record| &record.checkpoints);
    let unexpired = earlier.filter(|checkpoint| !checkpoint.has_expired(now)).cloned();
    [Checkpoint { number: next_number(view, stack), data_origin: view.data_origin(stack).cloned(), ..new }]
        .into_iter()
        .chain(unexpired)
        .take(CHECKPOINTS_MAX)
        .collect()
}

/// Records a checkpoint that belongs to no deploy. Services that were changed by hand become a revision first.
pub fn record(view: &View, stack: &str, new: &Checkpoint, now: WallTime, id: StackId) -> Result<Txn, Refused> {
    feature::require_level(view, 5, "a checkpoint")?;
    let Some((old, revision)) = view.stack_by_name(stack).zip(present_revision(view, stack)) else {
        let mut deployment = Deployment::begin(view, stack, None, now)?;
        deployment.checkpoint = Some(new.clone());
        return Ok(deployment.finish("", id)?.txns.pop().unwrap_or_default());
    };
    let checkpoints = with_new(view, stack, Checkpoint { revision, ..new.clone() });
    let written = Stack { checkpoints, outcome_only_since: Some(old.deployed_version()), ..Stack::clone(old) };
    Ok(Txn {
        wall: now,
        preconditions: vec![Precondition::Version(ObjectRef::Stack(old.id), old.meta.version)],
        changes: vec![Change::Replace(Object::Stack(Arc::new(written)))],
        ..Txn::default()
    })
}

pub fn find<'a>(view: &'a View, stack: &str, number: u64) -> Result<&'a Checkpoint, Refusal> {
    let mut all = view.stack_by_name(stack).into_iter().flat_map(|record| &record.checkpoints);
    all.find(|checkpoint| checkpoint.number == number).ok_or_else(|| {
        Refusal::NotFound(format!(
            "stack {stack} has no checkpoint {number}; \"swarm stack snapshots {stack}\" lists them"
        ))
    })
}

/// The checkpoints that have this volume and have not expired, each with its copy.
pub fn of_volume<'a>(
    view: &'a View,
    volume: &str,
    now: WallTime,
) -> impl Iterator<Item = (&'a Checkpoint, &'a CheckpointVolume)> {
    let unexpired = view.stacks().flat_map(|stack| &stack.checkpoints).filter(move |it| !it.has_expired(now));
    unexpired.filter_map(move |checkpoint| Some((checkpoint, checkpoint.volume(volume)?)))
}

/// The checkpoint that `swarm undo` returns to: that of an undo which is under way or has left the stack incomplete, or else
/// the newest. It never passes over one whose copies are gone, because the user would lose more than the last step.
pub fn last(view: &View, stack: &str) -> Result<u64, Refusal> {
    if !members(view).contains_key(stack) {
        return Err(no_such_stack(view, stack, "\"swarm stack ls\" lists the stacks"));
    }
    let restores = view.restores().iter().flat_map(|run| &run.stacks);
    let mut unfinished = restores.filter(|it| it.name == stack && (it.is_holding || !it.step.has_ended()));
    let resumed = unfinished.find_map(|restore| restore.checkpoint.as_ref());
    let record = view.stack_by_name(stack);
    let newest = record.and_then(|record| record.checkpoints.first());
    if let Some((record, newest)) = record.zip(newest).filter(|_| resumed.is_none())
        && let Some(first) = first_attempt(record, newest)
    {
        return Err(Refusal::NotNow(format!(
            "the last release of {stack} followed one that failed. Checkpoint {} of {} is from before both, and checkpoint {} of {} \
             has whatever the failed one did to the data; choose one with \"swarm stack restore --checkpoint NUMBER {stack}\"",
            first.number,
            first.time.rfc3339(),
            newest.number,
            newest.time.rfc3339()
        )));
    }
    resumed.or(newest).map(|checkpoint| checkpoint.number).ok_or_else(|| {
        Refusal::NotFound(format!(
            "stack {stack} has no checkpoint; \"swarm stack rollback {stack}\" takes back a release and keeps the data, and \
             \"swarm stack restore {stack}\" restores a backup"
        ))
    })
}

pub fn availability(volume: &CheckpointVolume, listings: &Listings) -> Availability {
    match listings.get(&volume.node) {
        Some(Ok(entries)) if entries.iter().any(|entry| entry.id == volume.copy) => Availability::Present,
        Some(Ok(_)) => Availability::Deleted,
        Some(Err(why)) => Availability::Unknown(why.clone()),
        None => Availability::Unknown("it was not asked".to_owned()),
    }
}

/// Fails unless all of the checkpoint's copies are there.
pub fn check_whole(view: &View, stack: &str, checkpoint: &Checkpoint, listings: &Listings) -> Result<(), Refusal> {
    for volume in &checkpoint.volumes {
        let node = view.node_name(volume.node);
        let why = match availability(volume, listings) {
            Availability::Present => continue,
            Availability::Deleted => format!(
                "{node} no longer has its copy of {}: a copy stays for {RETENTION_DAYS} days at most, and gives way to newer \
                 checkpoints and to a full disk",
                volume.name
            ),
            Availability::Unknown(why) => {
                format!("its copy of {} is on {node}, which does not respond: {why}", volume.name)
            }
        };
        return Err(Refusal::NotNow(format!(
            "checkpoint {} cannot be restored, because {why}; \"swarm stack snapshots {stack}\" lists the others",
            checkpoint.number
        )));
    }
    Ok(())
}
