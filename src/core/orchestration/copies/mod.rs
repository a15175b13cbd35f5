//! Compares a volume's record with the copies that nodes report. The disks are the truth: the record follows them where
//! they leave no doubt, and otherwise the volume's tasks wait.
//!
//! A report may be late, so this only chooses nodes and explains waits. Safety rests on the node, which
//! [checks its copy](CurrentCopy::check) before a task starts, and on the handover that a move leaves on its source.

mod listing;
mod standing;
#[cfg(test)]
mod tests;
mod verdict;

pub use listing::listed_state;
pub use standing::{Seen, Standing, disown, give_up, seen, standings};
pub use verdict::{Doubt, Fault, Verdict, awaited, judge, was_used};

use crate::model::*;
use crate::spec::{self, LocalVolume};
use crate::store::{Change, ObjectRef, View};
use crate::{NodeId, volume};
use standing::{Located, given_up, has_recorded_disk, is_from_snapshot, report, share_address};
use std::sync::Arc;

/// Whether the copy was released, replaced by an adoption or a restore, or is a clone.
pub fn is_given_up(view: &View, name: &str, node: NodeId, copy: &HeldCopy) -> bool {
    given_up(view, name, (node, copy)).is_some()
}

/// The copies that exist and were not given up.
fn usable<'a>(view: &'a View, name: &'a str) -> impl Iterator<Item = Located<'a>> {
    view.copies(name)
        .filter(move |(node, copy)| copy.content != CopyContent::Removed && !is_given_up(view, name, *node, copy))
}

/// Those of them that somebody has put data into.
pub fn with_data<'a>(view: &'a View, name: &'a str) -> impl Iterator<Item = Located<'a>> {
    usable(view, name).filter(|(_, copy)| copy.content == CopyContent::Data && copy.stamp.origin != CopyOrigin::Image)
}

/// Whether the recorded node is up, and has reported the recorded data.
pub fn is_intact(view: &View, record: &Volume) -> bool {
    let is_reported = matches!(verdict::own(view, record), Some(Ok(_)));
    is_reported && !is_removed(view, record) && judge(view, record) == Verdict::Use
}

/// The changes that bring the record up to date with the disks.
pub fn follow(view: &View, record: &Volume) -> Vec<Change> {
    let own = report(view, record.node).and_then(|disk| disk.copies.get(&record.name));
    if record.cutover().is_some() || record.moving.is_some() && record.current.is_some() {
        // The record stays as the move found it, but must not call a copy empty that its node may lose next.
        let has_data = own.is_some_and(|copy| copy.content == CopyContent::Data);
        let written = record.current.clone().filter(|current| current.is_empty && has_data);
        let with = |current| Volume { current: Some(CurrentCopy { is_empty: false, ..current }), ..record.clone() };
        return written.map(|current| Change::Replace(with(current).into())).into_iter().collect();
    }
    let (mut new, mut changes) = (record.clone(), Vec::new());
    match (&record.current, judge(view, record)) {
        (None, _) => {
            new.current = own.map(|copy| match is_given_up(view, &record.name, record.node, copy) {
                true => CurrentCopy::adopting(&copy.stamp, copy.stamp.lineage, record.meta.version),
                false => CurrentCopy::of(&copy.stamp),
            });
        }
        (Some(current), Verdict::Follow(node, fault)) => {
            if let Seen::Present(HeldCopy { stamp, .. }) = seen(view, node, &record.name) {
                tracing::info!(volume = record.name, from = %record.node, to = %node, ?fault, "a volume's record follows its data");
                let is_adopted = stamp.lineage == current.adopted || stamp.handover.is_some();
                new.current = Some(if is_adopted { current.clone() } else { CurrentCopy::of(stamp) });
                new.node = node;
                new.stale.retain(|stale| *stale != node);
            }
        }
        (Some(current), _) => {
            if let Some(HeldCopy { stamp, .. }) = own.filter(|copy| current.check(Some(&copy.stamp)).is_ok()) {
                if stamp.lineage != current.adopted {
                    new.current = Some(CurrentCopy { cancelled: current.cancelled.clone(), ..CurrentCopy::of(stamp) });
                }
                let is_old = |copy: &HeldCopy| {
                    let is_from_move = copy.stamp.handover.is_some() || copy.stamp.origin == CopyOrigin::Move;
                    is_from_move && copy.stamp.lineage == stamp.lineage && stamp.supersedes(&copy.stamp)
                };
                let old =
                    usable(view, &record.name).filter(|(node, copy)| is_old(copy) && !record.stale.contains(node));
                new.stale.extend(old.map(|(node, _)| node).filter(|node| report(view, *node).is_some()));
                changes.extend(clones(view, record).map(|(node, copy)| disown(node, &record.name, copy)));
            }
        }
    }
    let held = report(view, new.node).and_then(|disk| disk.copies.get(&record.name));
    if let Some((current, copy)) = new.current.as_mut().zip(held)
        && current.check(Some(&copy.stamp)).is_ok()
    {
        current.is_empty = copy.content == CopyContent::Empty;
        new.disk = view.disk(new.node).and_then(|disk| disk.id);
    }
    changes.extend((new != *record).then(|| Change::Replace(new.into())));
    changes
}

/// Copies that equal the holder's by their stamp although the holder is up: their host was cloned from it. They fall
/// behind without a new generation, so they must never succeed it.
fn clones<'a>(view: &'a View, record: &'a Volume) -> impl Iterator<Item = Located<'a>> {
    let is_up = view.node(record.node).is_some_and(|node| node.status.state == NodeState::Ready);
    verdict::candidates(view, record).filter(move |(node, copy)| {
        let is_other_host = report(view, *node).is_some() && !share_address(view, *node, record.node);
        is_up && is_other_host && copy.stamp.origin == CopyOrigin::Local && !verdict::is_newer(view, record, copy)
    })
}

/// Why no task may start on the recorded copy, with the remedy. A node that is down or has yet to report is not named.
pub fn problem(view: &View, record: &Volume) -> Option<String> {
    explain(view, record).map(|it| it.text)
}

/// [`problem`], with the commands that it names.
pub(crate) fn explain(view: &View, record: &Volume) -> Option<Remedy> {
    let Fault { mismatch, rival } = match judge(view, record) {
        Verdict::Use | Verdict::Wait(Doubt::Unreported(_)) => return None,
        Verdict::Wait(Doubt::Unreadable(node)) => {
            let (name, node) = (&record.name, view.node_name(node));
            return Some(
                format!("volume {name} cannot be read on {node}; repair the file that its daemon's log names").into(),
            );
        }
        Verdict::Follow(_, fault) | Verdict::Wait(Doubt::Conflict(fault)) | Verdict::Lost(fault) => fault,
    };
    let (name, holder) = (&record.name, view.node_name(record.node));
    let adopt = |node: &str| Advice::volume_adopt(name, node);
    if let Some(node) = rival {
        let other = view.node_name(node);
        // A host that joined again has the name of its former node.
        let argument = if other == holder { node.to_string() } else { other.clone() };
        // The move may have been cancelled, and the holder may have gone on writing.
        let is_delivered = view.copies(name).any(|(at, copy)| at == node && copy.stamp.origin == CopyOrigin::Move);
        let fault = match mismatch {
            Some(mismatch) => format!("{mismatch}, and {other} has its data"),
            None if view.is_node_lost(record.node) && is_delivered => {
                format!("is unreachable, and {other} has a copy from a move, which lacks any later writes")
            }
            None if view.is_node_lost(record.node) => format!("is unreachable, and {other} has the same data"),
            None => format!("is older than the copy on {other}"),
        };
        return Some(advise!("volume {name} on {holder} {fault}; run {} to use that copy", adopt(&argument)));
    }
    let Some(mismatch) = mismatch else {
        return after_rejoin(view, record).or_else(|| missing_after_rejoin(view, record));
    };
    let remedy = match mismatch {
        CopyMismatch::Missing => {
            advise!(
                "bring its disk back, or {}{}",
                way_on(view, record),
                old_copy_advice(view, record).unwrap_or_default()
            )
        }
        CopyMismatch::HandedOver { to } => advise!(
            "bring {} back, which received the data, or run {} to use the old copy, without what was written since the move",
            view.node_name(to).into(),
            adopt(&holder)
        ),
        CopyMismatch::Unrelated | CopyMismatch::Older { .. } => {
            advise!("bring the recorded data back, or run {} to use this copy, without that data", adopt(&holder))
        }
    };
    Some(advise!("volume {name} on {holder} {mismatch}; {}", remedy))
}

/// Offers the newest old copy. It may be all there is, and after a recovery it may even be the newest data.
fn old_copy_advice(view: &View, record: &Volume) -> Option<Remedy> {
    let old = standings(view, record).filter(|(node, _, it)| *it == Standing::Old && !view.is_node_lost(*node));
    let (node, ..) = old.max_by_key(|(_, copy, _)| copy.stamp.generation)?;
    let adopt = Advice::volume_adopt(&record.name, &view.node_name(node));
    Some(advise!("; {} uses a copy from a move, without the data that was written since", adopt))
}

/// The recorded node is lost, and its host is up as another node without the volume, while a third has an old copy.
fn missing_after_rejoin(view: &View, record: &Volume) -> Option<Remedy> {
    let name = &record.name;
    let is_at_home = |node: &NodeId| !view.is_node_lost(*node) && has_recorded_disk(view, record, *node);
    let mut at_home = view.nodes().map(|node| node.id).filter(|node| *node != record.node).filter(is_at_home);
    let host = view.node_name(at_home.find(|node| seen(view, *node, name) == Seen::Absent)?);
    let old = old_copy_advice(view, record)?;
    Some(advise!("volume {name} is missing on {host}, which has joined again; {}{}", way_on(view, record), old))
}

/// The recorded node is lost, but its host is up as another node, with a copy that the record does not follow. Waiting for
/// that host would never end.
fn after_rejoin(view: &View, record: &Volume) -> Option<Remedy> {
    let (name, current) = (&record.name, record.current.as_ref()?);
    let mut at_home =
        with_data(view, name).filter(|(node, _)| !view.is_node_lost(*node) && has_recorded_disk(view, record, *node));
    let (node, fault) = at_home.find_map(|(node, copy)| match current.check(Some(&copy.stamp)) {
        Err(mismatch) => Some((node, mismatch.to_string())),
        Ok(_) if standing::standing(view, record, (node, copy)) == Standing::Old => {
            Some((node, "is a copy from a move, which may lack later writes".to_owned()))
        }
        Ok(_) => None,
    })?;
    let host = view.node_name(node);
    Some(advise!(
        "volume {name} on {host}, which has joined again, {fault}; run {} to use this copy, without the recorded data, or {}",
        Advice::volume_adopt(name, &node.to_string()),
        way_on(view, record)
    ))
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
    let is_backed_up = |service: &Arc<Service>| {
        service.spec.backups.iter().any(|policy| policy.volume == *name)
            || crate::backup::coverage::is_covered_by_default(view, service, name)
    };
    let awaits_restore = report(view, record.node).is_none() && services().any(is_backed_up);
    is_for_files && is_empty && !awaits_restore && record.moving.is_none() && record.forks.is_empty()
}

/// The ways to continue without a volume's copy, the one that keeps its data first.
pub fn loss_remedy(name: &str) -> String {
    loss_advice(name).text
}

/// Whether the volume's standby is on a node that is up, and a promotion would lose fewer writes than a restore.
pub fn has_newer_standby(view: &View, record: &Volume) -> bool {
    let backups = || view.repositories().filter(|it| it.volume == record.name).filter_map(|it| it.backup.succeeded);
    let is_newer = |copied| record.synchronous_stream().is_some() || backups().all(|time| time <= copied);
    record.standby_copy().is_some_and(|copy| !view.is_node_lost(copy.node) && is_newer(copy.time))
}

/// [`loss_advice`], unless a promotion is better.
pub(crate) fn way_on(view: &View, record: &Volume) -> Remedy {
    match has_newer_standby(view, record) {
        true => advise!(
            "run {} to use its standby, without the data that was written since",
            Advice::volume_promote(&record.name)
        ),
        false => loss_advice(&record.name),
    }
}

pub(crate) fn loss_advice(name: &str) -> Remedy {
    advise!(
        "run {} if it has a backup, or {} to start without its data",
        Advice::backup_restore(),
        Advice::volume_release(name)
    )
}

/// The nodes whose copy of the volume may have data that the recorded one lacks.
pub fn worth_keeping(view: &View, record: &Volume) -> Vec<NodeId> {
    // The holder may be a host that has joined again, and reports the same copy as another node.
    let has_twin = |(node, _): Located<'_>| node != record.node && has_recorded_disk(view, record, node);
    if judge(view, record) != Verdict::Use || view.copies(&record.name).any(has_twin) {
        // That host may also be without its disk for now, and a prune may come before its report of the copy.
        let nodes = view.nodes().map(|node| node.id);
        let rejoined = nodes.filter(|node| *node != record.node && share_address(view, *node, record.node));
        let reported = view.copies(&record.name).map(|(node, _)| node);
        return reported.chain(unreadable_on(view, &record.name)).chain(rejoined).collect();
    }
    let is_kept = |(_, copy, standing): &(NodeId, &HeldCopy, Standing)| match standing {
        Standing::Candidate | Standing::Incoming => true,
        Standing::GivenUp(_) | Standing::Separate => is_written(copy),
        Standing::Current | Standing::Old | Standing::Restored => false,
    };
    standings(view, record).filter(is_kept).map(|(node, ..)| node).chain(unreadable_on(view, &record.name)).collect()
}

/// The nodes that have a copy which they cannot read. It may be the only one, and readable again at the next prune.
pub fn unreadable_on<'a>(view: &'a View, name: &'a str) -> impl Iterator<Item = NodeId> {
    view.disks().filter(move |disk| disk.unreadable.iter().any(|it| it == name)).map(|disk| disk.node)
}

/// Whether the copy has data that did not come from an image, and that no move has taken elsewhere.
pub fn is_written(copy: &HeldCopy) -> bool {
    copy.content == CopyContent::Data && copy.stamp.origin != CopyOrigin::Image && copy.stamp.handover.is_none()
}

/// The nodes that are up and have data under the volume's name that no task sees, and that no user has given up.
pub fn stranded<'a>(view: &'a View, record: &'a Volume) -> impl Iterator<Item = NodeId> {
    let is_used = move |node: NodeId| {
        record.forks.values().any(|fork| *fork == node)
            || view.tasks_of_volume(record.id).any(|task| task.node == Some(node) && task.is_wanted())
    };
    let is_stranded = move |(node, copy, standing): &(NodeId, &HeldCopy, Standing)| {
        matches!(
            standing,
            Standing::Separate | Standing::GivenUp(Some(GiveUpReason::Unwritten | GiveUpReason::Restore))
        ) && is_written(copy)
            && !view.is_node_lost(*node)
            && !is_used(*node)
            && record.current.is_some()
            && judge(view, record) == Verdict::Use
    };
    standings(view, record).filter(is_stranded).map(|(node, ..)| node)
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
        !stamps.any(|other| other.supersedes(&copy.stamp) && !is_from_snapshot(view, name, other))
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

/// Whether a user has removed the volume, and no node has another copy. Its record only keeps a new volume of that name on
/// the node whose trash has the old one.
pub fn is_gone(view: &View, record: &Volume) -> bool {
    is_removed(view, record)
        && record.moving.is_none()
        && record.forks.is_empty()
        && view.copies(&record.name).all(|(_, copy)| copy.content == CopyContent::Removed)
}

/// Whether lists of volumes show the record.
pub fn is_listed(view: &View, record: &Volume) -> bool {
    !is_gone(view, record) || is_needed(view, record)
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
    // The stream may have been detached.
    let standby = record.standby.clone().map(|old| crate::model::Standby { stream: None, ..old });
    Volume { moving: None, stale: Vec::new(), standby, error, ..record.clone() }
}

/// The changes that make a recovered store wait for a new report from every node.
pub fn outdate_reports(view: &View) -> impl Iterator<Item = Change> {
    view.nodes().map(|node| match view.disk(node.id) {
        Some(disk) => Change::Replace(Disk { is_outdated: true, ..(**disk).clone() }.into()),
        None => Change::Create(Disk { is_outdated: true, ..Disk::new(node.id) }.into()),
    })
}
