//! Compares a volume's record with the copies that nodes report. The disks are the truth: the record follows them where
//! they leave no doubt, and otherwise the volume's tasks wait.
//!
//! A report may be late, so this only chooses nodes and explains waits. Safety rests on the node, which
//! [checks its copy](CurrentCopy::check) before a task starts, and on the handover that a move leaves on its source.

use crate::location::host_of;
use crate::model::*;
use crate::spec::{self, LocalVolume};
use crate::store::{Change, ObjectRef, View};
use crate::{NodeId, feature, volume};
use std::sync::Arc;

type Located<'a> = (NodeId, &'a HeldCopy);

/// A record beside the reports on its volume.
struct Survey<'a> {
    view: &'a View,
    record: &'a Volume,
    current: &'a CurrentCopy,
    /// The verdict on the holder's copy; `None` without an up-to-date report.
    own: Option<Result<CopyStamp, CopyMismatch>>,
}

impl<'a> Survey<'a> {
    fn of(view: &'a View, record: &'a Volume) -> Option<Self> {
        let current = record.current.as_ref()?;
        let own =
            report(view, record.node).map(|disk| current.check(disk.copies.get(&record.name).map(|it| &it.stamp)));
        Some(Self { view, record, current, own })
    }

    /// Whether a move has sealed the holder's copy. Its host may report that as a new node.
    fn is_handed_over(&self) -> bool {
        let Self { view, record, current, own } = self;
        let has_rejoined_as = |node: NodeId| {
            view.is_node_lost(record.node) && !view.is_node_lost(node) && is_same_host(view, node, record.node)
        };
        let rejoined = view.copies(&record.name).filter(|(node, _)| has_rejoined_as(*node));
        let mut verdicts = rejoined.map(|(_, copy)| current.check(Some(&copy.stamp))).chain(own.clone());
        verdicts.any(|verdict| matches!(verdict, Err(CopyMismatch::HandedOver { .. })))
    }

    /// The copies on other nodes that could take the place of the holder's.
    fn rivals(&self) -> impl Iterator<Item = Located<'a>> {
        let is_handed_over = self.is_handed_over();
        usable(self.view, &self.record.name).filter(move |(node, HeldCopy { stamp, .. })| {
            // The source of a cancelled move may have been written since, and not have reported it.
            let is_cancelled = self.record.stale.contains(node)
                || stamp.generation != self.current.generation && !self.current.cancelled.is_empty();
            *node != self.record.node
                // An adopted copy keeps its handover until it is used, and its host may join again before that.
                && (stamp.handover.is_none() || is_same_host(self.view, *node, self.record.node))
                && !is_abandoned_restore(self.view, self.record, *node, stamp)
                && self.current.check(Some(stamp)).is_ok()
                && (stamp.origin != CopyOrigin::Move || is_handed_over || !is_cancelled)
        })
    }

    fn best_rival(&self) -> Option<Located<'a>> {
        self.rivals().max_by_key(|(node, HeldCopy { stamp, .. })| {
            (stamp.parent == self.current.lineage, stamp.generation, !self.view.is_node_lost(*node))
        })
    }

    /// Whether tasks have written to `copy` what the holder does not have.
    fn is_newer(&self, copy: &HeldCopy) -> bool {
        let own = self.own.clone().and_then(Result::ok).unwrap_or_else(|| CopyStamp {
            generation: self.current.generation,
            ..CopyStamp::new(self.current.lineage, CopyOrigin::Local)
        });
        copy.stamp.origin == CopyOrigin::Local && copy.stamp.supersedes(&own)
    }

    /// Whether the holder can no longer write to the data that `node` has. A holder that is merely down may be running
    /// while `node` is a clone of it, but a clone's copy is never newer.
    fn has_yielded_to(&self, (node, copy): Located<'_>) -> bool {
        let Some(holder) = self.view.node(self.record.node) else { return true };
        let has_joined_again = || {
            let mut at_its_address =
                self.view.nodes().filter(|it| it.id != holder.id && host_of(it) == host_of(holder));
            at_its_address.any(|it| {
                it.id == node || it.status.state == NodeState::Ready && it.display_name() == holder.display_name()
            })
        };
        match holder.status.state {
            NodeState::Down if holder.has_left() || self.is_newer(copy) || has_joined_again() => true,
            NodeState::Down => matches!(self.own, Some(Err(_))),
            _ => matches!(self.own, Some(Err(_))) && volume::is_idle(self.view, &self.record.name),
        }
    }

    fn successor(&self) -> Option<Located<'a>> {
        self.best_rival().filter(|rival| report(self.view, rival.0).is_some() && self.has_yielded_to(*rival))
    }
}

/// Whether a restore installed this copy and no task has used it. The restore may have been cancelled, so the copy must
/// not displace the data that it was to replace. A move of an unused volume gives the same stamp, but leaves its source.
fn is_unused_restore(view: &View, name: &str, stamp: &CopyStamp) -> bool {
    let is_source = |(_, copy): Located<'_>| copy.stamp.delivered() == *stamp;
    stamp.origin == CopyOrigin::Move && stamp.generation == 1 && !view.copies(name).any(is_source)
}

/// Whether `node` has an unused restored copy that the record will not follow. One that was restored in place is followed.
pub fn is_abandoned_restore(view: &View, record: &Volume, node: NodeId, stamp: &CopyStamp) -> bool {
    record.current.as_ref().is_some_and(|current| stamp.parent == current.lineage)
        && is_unused_restore(view, &record.name, stamp)
        && !is_same_host(view, node, record.node)
}

fn is_same_host(view: &View, one: NodeId, other: NodeId) -> bool {
    let address = |node: NodeId| view.node(node).and_then(|node| host_of(node));
    address(one).is_some() && address(one) == address(other)
}

/// The node's report, unless it is from before a recovery.
fn report(view: &View, node: NodeId) -> Option<&Arc<Disk>> {
    view.disk(node).filter(|disk| !disk.is_outdated)
}

/// The copies that exist and were not given up, or were adopted again.
fn usable<'a>(view: &'a View, name: &'a str) -> impl Iterator<Item = Located<'a>> {
    let host = move |node: NodeId| view.node(node).and_then(|node| host_of(node)).ok_or(node);
    let adopted =
        view.volume_by_name(name).and_then(|record| Some((host(record.node), record.current.as_ref()?.adopted)));
    let given_up =
        view.copies(name).filter(|(node, copy)| copy.disowned && adopted != Some((host(*node), copy.stamp.lineage)));
    // A host that joins again reports as a new node what was given up under its former one.
    let given_up: Vec<_> = given_up.map(|(node, copy)| (host(node), &copy.stamp)).collect();
    view.copies(name).filter(move |(node, copy)| {
        copy.content != CopyContent::Removed && !given_up.contains(&(host(*node), &copy.stamp))
    })
}

/// Those of them that somebody has put data into.
pub fn with_data<'a>(view: &'a View, name: &'a str) -> impl Iterator<Item = Located<'a>> {
    usable(view, name).filter(|(_, copy)| copy.content == CopyContent::Data && copy.stamp.origin != CopyOrigin::Image)
}

/// The changes that bring the record up to date with the disks.
pub fn follow(view: &View, record: &Volume) -> Vec<Change> {
    if record.cutover().is_some() || record.moving.is_some() && record.current.is_some() {
        return Vec::new();
    }
    let own = report(view, record.node).and_then(|disk| disk.copies.get(&record.name));
    let (mut new, mut changes) = (record.clone(), Vec::new());
    match Survey::of(view, record) {
        None => {
            new.current = own.map(|copy| match copy.disowned {
                true => CurrentCopy::adopting(&copy.stamp, copy.stamp.lineage, record.meta.version),
                false => CurrentCopy::of(&copy.stamp),
            });
        }
        Some(survey) => {
            if let Some((node, copy)) = survey.successor() {
                let is_adopted = copy.stamp.lineage == survey.current.adopted || copy.stamp.handover.is_some();
                new.current = Some(if is_adopted { survey.current.clone() } else { CurrentCopy::of(&copy.stamp) });
                new.node = node;
                new.stale.retain(|stale| *stale != node);
            } else if let Some((HeldCopy { stamp, .. }, Ok(_))) = own.zip(survey.own.as_ref()) {
                if stamp.lineage != survey.current.adopted {
                    let cancelled = survey.current.cancelled.clone();
                    new.current = Some(CurrentCopy { cancelled, ..CurrentCopy::of(stamp) });
                }
                let is_old = |copy: &HeldCopy| {
                    let is_from_move = copy.stamp.handover.is_some() || copy.stamp.origin == CopyOrigin::Move;
                    is_from_move && copy.stamp.lineage == stamp.lineage && stamp.supersedes(&copy.stamp)
                };
                let old =
                    usable(view, &record.name).filter(|(node, copy)| is_old(copy) && !record.stale.contains(node));
                new.stale.extend(old.map(|(node, _)| node).filter(|node| report(view, *node).is_some()));
                changes.extend(clones(&survey).map(|(node, copy)| disown(node, &record.name, copy)));
            }
        }
    }
    let held = report(view, new.node).and_then(|disk| disk.copies.get(&record.name));
    if let Some((current, copy)) = new.current.as_mut().zip(held)
        && current.check(Some(&copy.stamp)).is_ok()
    {
        current.is_empty = copy.content == CopyContent::Empty && feature::level(view) >= 4;
    }
    changes.extend((new != *record).then(|| Change::Replace(new.into())));
    changes
}

/// Copies that equal the holder's by their stamp although the holder is up: their host was cloned from it. They fall
/// behind without a new generation, so they must never succeed it.
fn clones<'a>(survey: &Survey<'a>) -> impl Iterator<Item = Located<'a>> {
    let holder = survey.view.node(survey.record.node).filter(|node| node.status.state == NodeState::Ready);
    survey.rivals().filter(move |(node, copy)| {
        let other = report(survey.view, *node).and(survey.view.node(*node));
        let is_other_host = holder.zip(other).is_some_and(|(holder, other)| host_of(holder) != host_of(other));
        is_other_host && copy.stamp.origin == CopyOrigin::Local && !survey.is_newer(copy)
    })
}

/// The change that sets [`HeldCopy::disowned`].
pub fn disown(node: NodeId, name: &str, copy: &HeldCopy) -> Change {
    Change::CopyDisowned { node, name: name.to_owned(), lineage: copy.stamp.lineage }
}

/// Why no task may start on the recorded copy, with the remedy.
pub fn problem(view: &View, record: &Volume) -> Option<String> {
    let (name, holder) = (&record.name, view.node_name(record.node));
    let survey = Survey::of(view, record);
    let is_lost = view.is_node_lost(record.node);
    let mismatch = match &survey {
        Some(survey) => survey.own.clone().and_then(Result::err),
        None => {
            let has_written = |task: &Arc<Task>| {
                task.node == Some(record.node) && task.status.container.is_some() && volume::has_started(task)
            };
            let is_absent = report(view, record.node).is_some_and(|disk| !disk.copies.contains_key(name));
            (is_absent && view.tasks_of_volume(record.id).any(has_written)).then_some(CopyMismatch::Missing)
        }
    };
    let rival = survey.as_ref().and_then(|survey| {
        survey.best_rival().filter(|(_, copy)| is_lost || mismatch.is_some() || survey.is_newer(copy))
    });
    let adopt = |node: &str| format!("\"swarm volume adopt {name} {node}\"");
    if let Some((node, _)) = rival {
        let other = view.node_name(node);
        // A host that joined again has the name of its former node.
        let argument = if other == holder { node.to_string() } else { other.clone() };
        let fault = match mismatch {
            Some(mismatch) => format!("{mismatch}, and {other} has its data"),
            None if is_lost => format!("is unreachable, and {other} has the same data"),
            None => format!("is older than the copy on {other}"),
        };
        return Some(format!("volume {name} on {holder} {fault}; run {} to use that copy", adopt(&argument)));
    }
    let remedy = match mismatch? {
        CopyMismatch::Missing => {
            format!("bring its disk back, or {}", loss_remedy(name))
        }
        CopyMismatch::HandedOver { to } => format!(
            "bring {} back, which received the data, or run {} to use the old copy, without what was written since the move",
            view.node_name(to),
            adopt(&holder)
        ),
        CopyMismatch::Unrelated | CopyMismatch::Older { .. } => {
            format!("bring the recorded data back, or run {} to use this copy, without that data", adopt(&holder))
        }
    };
    Some(format!("volume {name} on {holder} {}; {remedy}", mismatch?))
}

/// Whether the volume has nothing but project files, which any node can get again.
pub fn is_unwritten(view: &View, record: &Volume) -> bool {
    let (name, services) = (&record.name, || view.users(ObjectRef::Volume(record.id)));
    let tasks = view.tasks_of_volume(record.id).filter(|task| task.is_wanted()).map(|task| &*task.spec);
    let mut users = services().map(|service| &service.spec.task).chain(tasks).peekable();
    let is_for_files = users.peek().is_some() && users.all(|spec| spec.container.has_files_in(name));
    let was_empty = record.current.as_ref().is_some_and(|current| current.is_empty);
    let is_empty = view.disk(record.node).and_then(|disk| disk.copies.get(name)).map_or(was_empty, |copy| {
        // An empty directory in the copy's place, as on a disk that is not mounted, says nothing about the copy.
        let is_recorded = record.current.as_ref().is_none_or(|current| current.check(Some(&copy.stamp)).is_ok());
        copy.content == CopyContent::Empty && (is_recorded || was_empty)
    });
    // After a recovery, the volume's last snapshot may be newer than what the store knows.
    let awaits_restore = report(view, record.node).is_none()
        && services().flat_map(|service| &service.spec.backups).any(|policy| policy.volume == *name);
    is_for_files && is_empty && !awaits_restore && record.moving.is_none() && record.forks.is_empty()
}

/// The ways to continue without a volume's copy, the one that keeps its data first.
pub fn loss_remedy(name: &str) -> String {
    format!(
        "run \"swarm backup restore TARGET\" if it has a backup, or \"swarm volume release {name}\" to start without its data"
    )
}

/// A node that may still be up and has not reported since a recovery. It could have the newest copy of any volume.
pub fn awaited(view: &View) -> Option<NodeId> {
    let can_report = |node: &&Arc<Node>| node.status.state != NodeState::Down && feature::supported_by(node) >= 3;
    view.disks().filter(|disk| disk.is_outdated).find_map(|disk| Some(view.node(disk.node).filter(can_report)?.id))
}

/// The nodes whose copy of the volume may be the newest one that is left, apart from the recorded node.
pub fn worth_keeping(view: &View, record: &Volume) -> Vec<NodeId> {
    // The holder may be a host that has joined again, and reports the same copy as another node.
    let has_twin = |(node, _): Located<'_>| node != record.node && is_same_host(view, node, record.node);
    let is_in_doubt = view.is_node_lost(record.node)
        || view.disk(record.node).is_some_and(|disk| disk.is_outdated)
        || view.copies(&record.name).any(has_twin);
    if is_in_doubt || record.moving.is_none() && problem(view, record).is_some() {
        return view.copies(&record.name).map(|(node, _)| node).collect();
    }
    // What an adoption or a restore has replaced may have rows that no other copy has.
    let in_use: Vec<NodeId> = usable(view, &record.name).map(|(node, _)| node).collect();
    let is_replaced = |(node, copy): &Located<'_>| {
        !in_use.contains(node) && copy.content == CopyContent::Data && copy.stamp.handover.is_none()
    };
    let replaced = view.copies(&record.name).filter(is_replaced);
    Survey::of(view, record).iter().flat_map(Survey::rivals).chain(replaced).map(|(node, _)| node).collect()
}

/// What the disks say about a volume that has no record and that no task has used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Discovery {
    /// Its data is on this node.
    On(NodeId),
    /// Several nodes have unrelated data under its name. With the remedy.
    Ambiguous(String),
}

/// Finds the data for a task's first placement. `None` if there is none that binds the task.
pub fn discover(view: &View, task: &Task, mounted: &LocalVolume<'_>) -> Option<Discovery> {
    let name = &mounted.name;
    let is_placed = task.slot != 0 && spec::is_opted_out(&task.spec.container, mounted.source) == Some(false);
    if !is_placed || view.volume(mounted.id).is_some() || with_data(view, name).next().is_none() {
        return None;
    }
    let released = view.released_volume(mounted.id).map_or(&[][..], |volume| &volume.released);
    let has_used =
        |task: &Arc<Task>| !released.contains(&task.id) && (volume::is_live(task) || volume::has_started(task));
    if !volume::claims(view, task).iter().any(|claim| claim.id == mounted.id) {
        // Replicas share data that a user has provided. What replicas have written stays a copy of each node.
        let mut copies = with_data(view, name);
        let (node, _) = copies.next().filter(|(_, copy)| copy.stamp.generation == 0 && copies.next().is_none())?;
        return (!view.tasks_of_volume(mounted.id).any(has_used)).then_some(Discovery::On(node));
    }
    if volume::writers(view, mounted.id).next().is_some() {
        return None;
    }
    let is_newest = |(_, copy): &Located<'_>| {
        let mut stamps = usable(view, name).map(|(_, other)| &other.stamp);
        !stamps.any(|other| other.supersedes(&copy.stamp) && !is_unused_restore(view, name, other))
    };
    let newest: Vec<NodeId> = with_data(view, name).filter(is_newest).map(|(node, _)| node).collect();
    let fits = |id: &NodeId| view.node(*id).is_some_and(|node| volume::meets_constraints(task, node));
    let allowed: Vec<NodeId> = newest.iter().copied().filter(fits).collect();
    match (&newest[..], &allowed[..]) {
        ([], _) => None,
        ([only], _) | (_, [only]) => Some(Discovery::On(*only)),
        (several, _) => {
            let mut nodes: Vec<String> = several.iter().map(|node| view.node_name(*node)).collect();
            nodes.sort();
            let nodes = nodes.join(", ");
            Some(Discovery::Ambiguous(format!(
                "volume {name} has different data on several nodes; its tasks get none of the others' data once you \
                 choose one with \"swarm volume adopt {name} NODE\": {nodes}"
            )))
        }
    }
}

/// Whether a user has removed or pruned the volume's current copy.
pub fn is_removed(view: &View, record: &Volume) -> bool {
    let copy = view.disk(record.node).and_then(|disk| disk.copies.get(&record.name));
    copy.is_some_and(|copy| copy.content == CopyContent::Removed)
}

/// Whether a service may still need the volume.
pub fn is_needed(view: &View, record: &Volume) -> bool {
    record.moving.is_some()
        // The spec may name it by a template, for a slot that has been scaled away.
        || view.service_by_name(&record.owner).is_some()
        || view.tasks_of_volume(record.id).next().is_some()
        || view.users(ObjectRef::Volume(record.id)).next().is_some()
}

/// The record without what may have changed in the writes that a recovery loses. A move under way may have been
/// completed, so it is dropped and its handover stays valid.
pub fn after_recovery(view: &View, record: &Volume, cause: &str) -> Volume {
    let to = record.moving.as_ref().map(|moving| view.node_name(moving.to));
    let error = to.map(|to| format!("the move to {to} was cancelled by {cause}")).unwrap_or_default();
    Volume { moving: None, stale: Vec::new(), error, ..record.clone() }
}

/// The changes that make a recovered store wait for a new report from every node.
pub fn outdate_reports(view: &View) -> impl Iterator<Item = Change> {
    view.nodes().filter(|_| feature::level(view) >= 3).map(|node| match view.disk(node.id) {
        Some(disk) => Change::Replace(Disk { is_outdated: true, ..(**disk).clone() }.into()),
        None => Change::Create(Disk { is_outdated: true, ..Disk::new(node.id) }.into()),
    })
}
