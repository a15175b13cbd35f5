//! Relates a snapshot to the history of its stack, to tell which code and which migrations its data has seen.

use crate::backup::snapshot::Snapshot;
use crate::backup::writer::Whose;
use crate::model::{ContainerSpec, Service, ServiceSpec, StackRevision, TaskState};
use crate::store::View;
use crate::unit::owner_of;

/// The stack's revision when the snapshot was taken. The numbers begin again when a stack is removed, and those of
/// another cluster mean nothing here.
pub(super) fn of_snapshot(view: &View, stack: &str, whose: &Whose, snapshot: &Snapshot) -> Option<u64> {
    let created = view.stack_by_name(stack)?.meta.created.index;
    let is_comparable = matches!(whose, Whose::Own(_)) && snapshot.index() >= Some(created);
    snapshot.revision().filter(|_| is_comparable)
}

/// The earlier revision with this number, if the history has it and all that its services refer to still exists.
pub(super) fn deployable<'a>(view: &'a View, stack: &str, number: u64) -> Option<&'a StackRevision> {
    let revision = view.stack_by_name(stack)?.revisions.iter().find(|revision| revision.number == number)?;
    revision.services.iter().all(|spec| view.missing(&spec.task).is_none()).then_some(revision)
}

/// Whether the data is known to be from before the first run of the migration's present version. It then lacks that
/// version's changes, and cannot have those of a later one.
pub(super) fn precedes_first_run(view: &View, migration: &Service, whose: &Whose, snapshot: &Snapshot) -> bool {
    let stack = owner_of(migration);
    let present = work(&migration.spec);
    let has_it =
        |revision: &&StackRevision| revision.service(&migration.spec.name).is_some_and(|old| work(old) == present);
    let first = view.stack_by_name(stack).and_then(|record| record.revisions.iter().rev().find(has_it));
    let Some((first, of_data)) = first.zip(of_snapshot(view, stack, whose, snapshot)) else { return false };
    // The history may have lost the revision that a rollback brought back.
    let first = first.restores.unwrap_or(first.number);
    let mut runs = view.tasks_of_service(migration.id).filter(|task| task.spec_version == migration.spec_version);
    let ended_later = runs.any(|task| {
        task.node.is_some() && task.status.state == TaskState::Complete && Some(task.ended_index) > snapshot.index()
    });
    of_data < first || of_data == first && ended_later
}

/// What the service runs, without the parts that a rollback renews.
fn work(spec: &ServiceSpec) -> ContainerSpec {
    let mut container = ContainerSpec { pull_auth: None, ..spec.task.container.clone() };
    container.contents_mut().for_each(|(_, version)| *version = 0);
    container
}
