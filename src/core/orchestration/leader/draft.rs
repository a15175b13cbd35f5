//! The transactions of one step so far, and the view they lead to.

use super::STEP_CHANGES_MAX;
use super::oversize::Oversize;
use crate::model::{ResourceNames, Task, TaskAttachment, TaskOrigin, TaskState, TaskStatus};
use crate::store::{Change, Object, ObjectRef, Precondition, Store, Txn, View};
use crate::{WallTime, volume};
use std::sync::Arc;

/// Estimated bytes of one transaction at most, unless a single group of changes is larger: a third of
/// what fits into a log entry, so that the estimate may be wrong.
const TXN_BYTES_MAX: usize = 1 << 20;
/// Bytes of a change without its specs and texts: ids, addresses and numbers.
const CHANGE_BYTES: usize = 300;
/// Bytes of a port, an address or an entry of a list beyond its text.
const ENTRY_BYTES: usize = 40;

pub(super) struct Draft {
    store: Store,
    pub view: View,
    now: WallTime,
    pub txns: Vec<Txn>,
    pub changes: usize,
    /// The most changes of this step.
    pub limit: usize,
    /// Estimated bytes of the last transaction.
    bytes: usize,
    oversize: Oversize,
    /// Groups are added to one transaction until it has this many changes.
    batch_changes: usize,
    /// Log index of the view the step began with. Versions above it exist in this draft only.
    committed: u64,
    /// The view that the last transaction applies to.
    before_last: View,
}

/// Objects that must be unchanged when `change` is applied: it does harm if one of them was written meanwhile.
fn decided_on(view: &View, change: &Change) -> Vec<ObjectRef> {
    match change {
        Change::Create(Object::Task(task)) if task.origin == TaskOrigin::Update => {
            vec![ObjectRef::Service(task.service)]
        }
        // A user may have started a run or changed the schedule.
        Change::ServiceRuns { service, .. } => vec![ObjectRef::Service(*service)],
        // If it has completed meanwhile, its replacement would run the job again.
        Change::TaskDesired { task, desired: TaskState::Shutdown } => {
            let may_complete = |task: &&Arc<Task>| task.job_iteration.is_some() && volume::is_live(task);
            view.task(*task).filter(may_complete).map(|task| ObjectRef::Task(task.id)).into_iter().collect()
        }
        // A group is placed whole, and a proposal is never dropped by an older decision.
        Change::TaskAssigned { task: id, node, .. }
            if view.task(*id).is_some_and(|task| !task.spec.placement.scheduler.is_empty()) =>
        {
            let claims = view.task(*id).map(|task| volume::claims(view, task)).unwrap_or_default();
            let volumes = claims.iter().map(|claim| ObjectRef::Volume(claim.id));
            volumes.chain([ObjectRef::Task(*id)]).chain(node.map(ObjectRef::Node)).collect()
        }
        // It must not start on the source of a move whose last pass has begun.
        Change::TaskAssigned { task, node: Some(_), .. } => {
            let claims = view.task(*task).map(|task| volume::claims(view, task)).unwrap_or_default();
            claims.iter().map(|claim| ObjectRef::Volume(claim.id)).collect()
        }
        // A node that is back keeps its volume.
        Change::Replace(Object::Volume(volume)) if volume.is_released() => {
            vec![ObjectRef::Volume(volume.id), ObjectRef::Node(volume.node)]
        }
        Change::Create(Object::Volume(volume)) | Change::Replace(Object::Volume(volume)) => {
            vec![ObjectRef::Volume(volume.id)]
        }
        Change::Delete(record @ ObjectRef::Volume(_)) => vec![*record],
        _others => Vec::new(),
    }
}

/// What of a change may be of any length is counted: specs, labels, names and sentences.
pub(super) fn bytes(change: &Change) -> usize {
    let more = match change {
        Change::Create(Object::Task(task)) => task_bytes(task),
        Change::Create(Object::Volume(volume)) | Change::Replace(Object::Volume(volume)) => {
            serde_json::to_vec(volume).map_or(TXN_BYTES_MAX, |record| record.len())
        }
        Change::CopyDisowned { name, .. } => name.len(),
        Change::NodeVolumes { .. } | Change::NodeDisk { .. } => TXN_BYTES_MAX,
        Change::Audit(records) => records.iter().map(crate::audit_log::Record::bytes).sum(),
        Change::TaskCancelled { reason, .. } => reason.len(),
        Change::TaskPull { pull, .. } => pull.image.len() + pull.auth.as_ref().map_or(0, |auth| auth.expose().len()),
        // The leader makes and replaces nothing else.
        Change::Create(_) | Change::Replace(_) | Change::SecretSpec { .. } | Change::ConfigSpec { .. } => TXN_BYTES_MAX,
        Change::TaskStatus { status, .. } => status_bytes(status),
        Change::TaskAssigned { message, reason, resources, .. } => {
            message.len()
                + reason.text.len()
                + resources.iter().map(|(kind, names)| unit_bytes(kind, names)).sum::<usize>()
        }
        Change::TaskAllocated { attachments, reason, .. }
        | Change::AttachmentAllocated { addresses: attachments, reason, .. } => {
            reason.len() + attachments.iter().flatten().map(attachment_bytes).sum::<usize>()
        }
        Change::ServiceEndpoint { endpoint, .. } => {
            let entries = endpoint.spec.ports.len() + endpoint.ports.len() + endpoint.all_vips().count();
            let policy = serde_json::to_vec(&endpoint.spec.policy).map_or(TXN_BYTES_MAX, |policy| policy.len());
            endpoint.pending_reason.len() + policy + entries * ENTRY_BYTES
        }
        Change::ServiceUpdateStatus { status, .. } => status.message.len(),
        Change::ServiceRuns { runs, .. } => serde_json::to_vec(runs).map_or(TXN_BYTES_MAX, |runs| runs.len()),
        Change::ServiceRollback { reason, .. } => reason.text.len(),
        Change::NetworkAllocated { allocation, reason, .. } => {
            reason.len() + allocation.as_ref().map_or(0, |given| given.further.len() * 2 * ENTRY_BYTES)
        }
        Change::Delete(_)
        | Change::TaskDesired { .. }
        | Change::FeatureLevel { .. }
        | Change::TaskSuperseded { .. }
        | Change::TaskRevived { .. }
        | Change::ServicePaused { .. }
        | Change::HostDirectoryReleased { .. }
        | Change::NodeStatus { .. }
        | Change::NodeDescription { .. }
        | Change::NodeRaft { .. }
        | Change::NodeCertificate { .. }
        | Change::ServiceScaled { .. }
        | Change::ServiceContents { .. }
        | Change::ContentDropped { .. }
        | Change::StackDropped { .. } => 0,
    };
    CHANGE_BYTES + more
}

/// A new task carries its whole spec, and what else of its service it needs.
fn task_bytes(task: &Task) -> usize {
    let spec = serde_json::to_vec(&(&task.spec, &task.compose)).map_or(TXN_BYTES_MAX, |spec| spec.len());
    let labels = task.service_labels.iter().map(|(key, value)| key.len() + value.len() + ENTRY_BYTES).sum::<usize>();
    let entries = task.host_ports.len() + task.restarts.attempts.len();
    let attachments = task.attachments.iter().map(attachment_bytes).sum::<usize>();
    let names = task.service_name.len() + task.preempted_by.len();
    spec + labels + entries * ENTRY_BYTES + attachments + names + status_bytes(&task.status)
}

fn status_bytes(status: &TaskStatus) -> usize {
    status.message.len() + status.err.len() + status.host_ports.len() * ENTRY_BYTES
}

fn attachment_bytes(attachment: &TaskAttachment) -> usize {
    ENTRY_BYTES + attachment.aliases.iter().map(|alias| alias.len() + ENTRY_BYTES).sum::<usize>()
}

fn unit_bytes(kind: &str, units: &ResourceNames) -> usize {
    kind.len() + ENTRY_BYTES + units.names.iter().map(|name| name.len() + ENTRY_BYTES).sum::<usize>()
}

impl Draft {
    pub fn new(view: &View, now: WallTime, oversize: Oversize, batch_changes: usize) -> Self {
        let (store, view) = (Store::from_view(view.clone()), view.clone());
        let (committed, before_last) = (view.index(), view.clone());
        Self {
            store,
            view,
            now,
            txns: Vec::new(),
            changes: 0,
            limit: STEP_CHANGES_MAX,
            bytes: 0,
            oversize,
            batch_changes,
            committed,
            before_last,
        }
    }

    /// Changes that may be added.
    pub fn room(&self) -> usize {
        self.limit.saturating_sub(self.changes)
    }

    /// Whether a further service may be looked at. Half of a step is kept for addresses and nodes, so that what is
    /// created is placed however much there is to create.
    pub fn may_reconcile(&self) -> bool {
        self.changes < self.limit / 2
    }

    /// Adds the groups that apply. One that does not would refuse the transaction it came into.
    pub fn take(&mut self, groups: Vec<Vec<Change>>) {
        if groups.is_empty() {
            return;
        }
        for changes in groups {
            let instead = self.oversize.instead(&self.store.view(), &changes, self.now);
            let changes = instead.unwrap_or(changes);
            self.add(changes);
        }
        self.view = self.store.view();
    }

    fn add(&mut self, changes: Vec<Change>) {
        let before = self.store.view();
        let bytes: usize = changes.iter().map(bytes).sum();
        let joins_last = self.txns.last().is_some_and(|last| {
            last.changes.len() + changes.len() <= self.batch_changes && self.bytes + bytes <= TXN_BYTES_MAX
        });
        let base = if joins_last { &self.before_last } else { &before };
        let Some(preconditions) = self.preconditions(base, &changes) else { return };
        let trial = Txn { wall: self.now, changes, ..Txn::default() };
        match self.store.apply(before.index() + 1, 0, &trial) {
            // What changes nothing is not worth a log entry.
            Ok(events) if events.is_empty() => return,
            Ok(_) => {}
            Err(conflict) => return tracing::debug!(%conflict, "failed to apply a leader decision"),
        }
        self.changes += trial.changes.len();
        match self.txns.last_mut().filter(|_| joins_last) {
            Some(last) => {
                let new: Vec<_> = preconditions.into_iter().filter(|one| !last.preconditions.contains(one)).collect();
                last.preconditions.extend(new);
                last.changes.extend(trial.changes);
                self.bytes += bytes;
            }
            None => {
                self.txns.push(Txn { preconditions, ..trial });
                (self.bytes, self.before_last) = (bytes, before);
            }
        }
    }

    /// What a transaction that applies to `base` must require for these changes. `None` if an earlier transaction of
    /// this step writes one of the objects: its version is not known yet, so the changes are left to the next step.
    fn preconditions(&self, base: &View, changes: &[Change]) -> Option<Vec<Precondition>> {
        let unchanged = |object: ObjectRef| match base.meta(object) {
            Some(meta) => (meta.version <= self.committed).then_some(Precondition::Version(object, meta.version)),
            None => Some(Precondition::Absent(object)),
        };
        let view = self.store.view();
        changes.iter().flat_map(|change| decided_on(&view, change)).map(unchanged).collect()
    }
}
