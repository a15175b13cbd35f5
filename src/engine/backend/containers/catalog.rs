//! Finds containers by name without reading them, and keeps the part of each record that follows from its specification.

use super::record::described;
use api::backend::ContainerRecord;
use runtime::container::{Containers, Error, StoredSpec};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

#[derive(Default)]
pub(in crate::backend) struct Catalog(Mutex<State>);

#[derive(Default)]
struct State {
    /// The runtime's revision at which `entries` had all containers.
    revision: Option<u64>,
    /// `None` for a container whose specification cannot be read. It may have any name.
    entries: BTreeMap<String, Option<Arc<Entry>>>,
}

pub(super) struct Entry {
    pub stored: Arc<StoredSpec>,
    pub record: ContainerRecord,
}

impl Catalog {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn entry(&self, containers: &Containers, id: &str) -> Result<Arc<Entry>, Error> {
        let stored = containers.stored_spec(id)?;
        let known = self.lock().entries.get(id).cloned().flatten().filter(|it| Arc::ptr_eq(&it.stored, &stored));
        Ok(known.unwrap_or_else(|| Arc::new(Entry { record: described(id.to_owned(), stored.spec.clone()), stored })))
    }

    /// Whether it is up to date and has such a container.
    pub(super) fn knows(&self, containers: &Containers, is_wanted: impl Fn(&ContainerRecord) -> bool) -> bool {
        let (revision, state) = (Some(containers.revision()), self.lock());
        state.revision == revision && state.entries.values().flatten().any(|entry| is_wanted(&entry.record))
    }

    /// The IDs of the containers that may be wanted. The records that `is_wanted` sees have no state.
    pub(super) fn select(
        &self,
        containers: &Containers,
        is_wanted: impl Fn(&ContainerRecord) -> bool,
    ) -> Result<Vec<String>, Error> {
        let revision = Some(containers.revision());
        if self.lock().revision < revision {
            let read = |id: String| {
                let entry = self.entry(containers, &id).ok();
                (id, entry)
            };
            let entries = containers.list()?.into_iter().map(read).collect();
            let mut state = self.lock();
            // Another request may have read a later revision meanwhile.
            if state.revision < revision {
                *state = State { revision, entries };
            }
        }
        let state = self.lock();
        let wanted = state.entries.iter().filter(|(_, entry)| entry.as_ref().is_none_or(|it| is_wanted(&it.record)));
        Ok(wanted.map(|(id, _)| id.clone()).collect())
    }
}
