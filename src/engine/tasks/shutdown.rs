//! Stops every container of the host when no agent is running: at shutdown, and before the package is removed.

use super::{Notes, TASK_LABEL, container_id, hooks, stop_signal};
use crate::backend::containers::grace;
use futures_util::future::join_all;
use node::error::chain;
use runtime::Containers;
use runtime::container::{Error, Status};

/// Stops all containers at once, each with its `pre_stop` hooks, stop signal and grace period. Returns how many were
/// running. A failure to stop one does not affect the others.
pub async fn stop_all(containers: &Containers) -> Result<usize, Error> {
    // Sidecars and volume plugins serve the others until those have stopped.
    let is_plugin = |id: &String| {
        let sockets = std::path::Path::new(swarm_core::model::PLUGIN_DIRECTORY);
        containers.spec(id).is_ok_and(|spec| spec.mounts.iter().any(|mount| mount.target == sockets))
    };
    let (plugins, others): (Vec<_>, Vec<_>) = containers.list()?.into_iter().partition(is_plugin);
    let is_sidecar = |id: &String| containers.spec(id).is_ok_and(|spec| super::pod::lender_of(&spec).is_some());
    let (sidecars, others): (Vec<_>, Vec<_>) = others.into_iter().partition(is_sidecar);
    let mut results = join_all(others.iter().map(|id| stop(containers, id))).await;
    results.extend(join_all(sidecars.iter().map(|id| stop(containers, id))).await);
    results.extend(join_all(plugins.iter().map(|id| stop(containers, id))).await);
    results.into_iter().map(|stopped| stopped.map(usize::from)).sum()
}

/// Returns whether the container was running.
async fn stop(containers: &Containers, id: &str) -> Result<bool, Error> {
    match containers.status(id).await {
        Ok(Status::Exited(_)) | Err(Error::NotFound(_)) => return Ok(false),
        Ok(Status::Created { .. }) => {
            interrupt(containers, id);
            return containers.kill(id).await.map(|_| false);
        }
        Ok(Status::Running { .. } | Status::Paused { .. }) | Err(_) => interrupt(containers, id),
    }
    let grace = grace(containers.spec(id).ok().and_then(|spec| Notes::of(&spec).stop_grace_s));
    // Standalone containers have no hooks, and may have an unlimited grace period.
    let grace = hooks::pre_stop(containers, id, grace).await;
    if let Err(error) = containers.stop(id, stop_signal(containers, id), grace).await {
        tracing::warn!(container = id, error = %chain(&error), "failed to stop the container; killing it");
        containers.put_down(id).await?;
    }
    Ok(true)
}

/// A task that exits with 0 on its stop signal must not count as complete: a job would be taken for done, and a service
/// with the restart condition `on-failure` would stay down.
fn interrupt(containers: &Containers, id: &str) {
    let task = containers.spec(id).ok().and_then(|spec| spec.labels.get(TASK_LABEL)?.parse().ok());
    // A standalone container may carry the label too.
    if task.is_some_and(|task| container_id(task) == id)
        && let Err(error) = containers.mark_interrupted(id)
    {
        tracing::warn!(container = id, error = %chain(&error), "cannot record that the task was interrupted");
    }
}
