//! What a container with `userns_mode: auto` gets from the engine. Its range of IDs is allocated with its root file
//! system, and freed with it.

use super::{EngineError, LocalEngine, Notes, blocking, line};
use overlay::EmptyNetns;
use runtime::spec::UserNamespace;
use runtime::userns::{IdMap, Pool};
use std::sync::Arc;
use swarm_core::model::Task;

impl LocalEngine {
    /// The pool to allocate from, if the task asks for a user namespace.
    pub(crate) fn pool_for(&self, task: &Task) -> Option<Pool> {
        (!task.spec.container.host.userns.is_host()).then_some(self.userns_pool)
    }
}

/// The container's user namespace. Volumes are ID-mapped; bind mounts are not, because that would make the container's
/// root the host's root on the host's own files.
pub(crate) fn of(ids: IdMap, notes: &Notes) -> Option<UserNamespace> {
    ids.0.map(|range| UserNamespace { range, volumes: notes.volumes.keys().cloned().collect() })
}

/// A network namespace that the container's root may configure. `None`: the overlay creates it.
pub(crate) async fn network(ids: IdMap) -> Result<Option<EmptyNetns>, EngineError> {
    let Some(range) = ids.0 else { return Ok(None) };
    let created = blocking(move || runtime::userns::network_namespace(range).map_err(|error| line(&error))).await?;
    Ok(Some(EmptyNetns(Arc::new(created))))
}
