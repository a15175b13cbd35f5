//! The desired and observed state of the cluster: tables over persistent maps.
//!
//! One `Store` per manager, fed by the committed Raft log: `apply` is the only way in and is a pure
//! function of the store, the index, the term and the transaction. Readers take a `View`. It must never
//! invent an id or a time, nor depend on anything but its arguments: every manager must come to
//! the same bytes.

mod apply;
mod contents;
mod delta;
pub mod fits;
mod hostnames;
pub mod images;
mod index;
mod pods;
pub mod quota;
mod removed;
mod renames;
mod routes;
pub mod testing;
mod txn;
mod view;
mod volumes;

pub use apply::is_on_host_network;
pub use delta::{Changed, Delta, changed_tasks};
pub use txn::{Change, Conflict, Object, ObjectRef, Precondition, Txn};
pub use view::View;

use crate::Stamp;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A restored log starts this far after the backup's index. Object versions are log indexes, so none that a client
/// or a node saw in the lost cluster is used again.
pub const INDEX_GAP: u64 = 1_000_000_000;

/// What became of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    Created(Object),
    Updated { old: Object, new: Object },
    Removed(Object),
}

impl Event {
    /// The object concerned, as it is now (or was, when removed).
    pub fn object(&self) -> &Object {
        match self {
            Event::Created(object) | Event::Removed(object) => object,
            Event::Updated { new, .. } => new,
        }
    }
}

/// The store of one manager.
#[derive(Clone, Debug, Default)]
pub struct Store {
    view: View,
}

impl Store {
    /// An empty store.
    pub fn new() -> Self {
        Self::default()
    }

    /// A store that goes on from `view`: to try transactions on before they are proposed.
    pub fn from_view(view: View) -> Self {
        Self { view }
    }

    /// The state now.
    pub fn view(&self) -> View {
        self.view.clone()
    }

    /// Applies a committed transaction of log entry (`index`, `term`): all of it or nothing.
    /// Returns what changed, in order. Asserts that `index` rises.
    pub fn apply(&mut self, index: u64, term: u64, txn: &Txn) -> Result<Vec<Event>, Conflict> {
        assert!(index > self.view.index, "log index went from {} to {index}", self.view.index);
        // The index moves even when the transaction is refused: every manager saw this entry.
        self.view.index = index;
        if let Some(decided) = txn.term.filter(|decided| *decided != term) {
            return Err(Conflict::Fenced { decided, current: term });
        }
        let mut next = self.view.clone();
        let stamp = Stamp { index, wall: txn.wall };
        for precondition in &txn.preconditions {
            apply::check(&next, *precondition)?;
        }
        let rules = txn
            .preconditions
            .iter()
            .find_map(|one| if let Precondition::Rules(rules) = one { Some(*rules) } else { None });
        let mut events = Vec::with_capacity(txn.changes.len());
        for change in &txn.changes {
            if let Some(rules) = rules {
                fits::change(&next, change, rules).map_err(Conflict::Refused)?;
            }
            apply::change(&mut next, stamp, change, &mut events)?;
        }
        apply::follow_sidecars(&mut next, stamp, &mut events);
        self.view = next;
        Ok(events)
    }

    /// The state of `backup` at [`crate::feature::LEVEL_MIN`] or above, whatever its nodes supported. Only for a state that
    /// begins a new log, since no entry records the change.
    pub fn migrate(backup: &View, wall: crate::WallTime) -> Result<View, Conflict> {
        let mut view = backup.clone();
        let stamp = Stamp { index: view.index, wall };
        apply::raise_level(&mut view, stamp, crate::feature::LEVEL_MIN, &mut Vec::new())?;
        Ok(view)
    }

    /// Moves the index over a log entry that carries no transaction (an empty or membership entry).
    pub fn skip(&mut self, index: u64) {
        assert!(index > self.view.index, "log index went from {} to {index}", self.view.index);
        self.view.index = index;
    }

    /// All objects, for a snapshot; the order is fixed.
    pub fn objects(&self) -> Vec<Object> {
        let view = &self.view;
        let mut all = Vec::new();
        all.extend(view.cluster.iter().cloned().map(Object::Cluster));
        all.extend(view.nodes().cloned().map(Object::Node));
        all.extend(view.networks().cloned().map(Object::Network));
        all.extend(view.secrets().cloned().map(Object::Secret));
        all.extend(view.configs().cloned().map(Object::Config));
        all.extend(view.stacks().cloned().map(Object::Stack));
        all.extend(view.services().cloned().map(Object::Service));
        all.extend(view.tasks().cloned().map(Object::Task));
        all.extend(view.attachments().cloned().map(Object::Attachment));
        all.extend(view.images().cloned().map(Object::Image));
        all.extend(view.volumes.values().cloned().map(Object::Volume));
        all.extend(view.disks().cloned().map(Object::Disk));
        all.extend(view.backup_targets().cloned().map(Object::BackupTarget));
        all.extend(view.repositories().cloned().map(Object::Repository));
        all.extend(view.issuers.iter().cloned().map(Object::Issuers));
        all.extend(view.monitor.iter().cloned().map(Object::Monitor));
        all.extend(view.maintenance.iter().cloned().map(Object::Maintenance));
        all.extend(view.certificates().cloned().map(Object::Certificate));
        all
    }

    /// A store that holds exactly these objects, as they are, at `index`.
    pub fn restore(index: u64, objects: impl IntoIterator<Item = Object>) -> Self {
        let mut view = View { index, ..View::default() };
        let mut specs = BTreeMap::new();
        for mut object in objects {
            if let Object::Task(task) = &mut object {
                let spec = specs.entry((task.service, task.spec_version)).or_insert_with(|| Arc::clone(&task.spec));
                apply::share_spec(task, spec);
            }
            let old = index::get(&view, object.object_ref());
            index::put(&mut view, object, old.as_ref());
        }
        Self { view }
    }

    /// This store with the audit log of its snapshot.
    #[must_use]
    pub fn with_audit(mut self, log: crate::audit_log::Log) -> Self {
        self.view.audit = Arc::new(log);
        self
    }
}

impl View {
    /// This view with `service` as given, version included: a state to decide on that is never stored.
    pub fn with_service(mut self, service: Arc<crate::model::Service>) -> Self {
        let old = index::get(&self, ObjectRef::Service(service.id));
        index::put(&mut self, Object::Service(service), old.as_ref());
        self
    }
}

impl From<crate::model::Node> for Object {
    fn from(node: crate::model::Node) -> Self {
        Object::Node(Arc::new(node))
    }
}

impl From<crate::model::Volume> for Object {
    fn from(volume: crate::model::Volume) -> Self {
        Object::Volume(Arc::new(volume))
    }
}

impl From<crate::model::BackupTarget> for Object {
    fn from(target: crate::model::BackupTarget) -> Self {
        Object::BackupTarget(Arc::new(target))
    }
}

impl From<crate::model::Repository> for Object {
    fn from(repository: crate::model::Repository) -> Self {
        Object::Repository(Arc::new(repository))
    }
}

impl From<crate::model::Disk> for Object {
    fn from(disk: crate::model::Disk) -> Self {
        Object::Disk(Arc::new(disk))
    }
}

impl From<crate::model::RouteCertificate> for Object {
    fn from(certificate: crate::model::RouteCertificate) -> Self {
        Object::Certificate(Arc::new(certificate))
    }
}

impl From<crate::model::MonitorRecord> for Object {
    fn from(record: crate::model::MonitorRecord) -> Self {
        Object::Monitor(Arc::new(record))
    }
}

impl From<crate::model::Issuers> for Object {
    fn from(issuers: crate::model::Issuers) -> Self {
        Object::Issuers(Arc::new(issuers))
    }
}

#[cfg(test)]
mod tests;
