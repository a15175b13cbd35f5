//! What became of a container, told only when it is certain: who hears that a task has ended may start another over
//! the same volumes.

use super::{LocalEngine, Notes, container_id, exited};
use node::agent::engine::{Engine as _, Found};
use node::agent::probing;
use node::error::chain;
use runtime::Containers;
use runtime::container::{Error, Status};
use runtime::shim::Exit;
use std::time::Duration;
use swarm_core::TaskId;
use swarm_core::backoff::Backoff;
use swarm_core::model::Task;
use swarm_core::worker::has_run;
use tokio::time::sleep;

/// Between two tries of what must succeed: at first, and at most.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));
/// Looks at a container whose shim gives no answer, before it is taken for running.
const LOOKS_MAX: u32 = 3;
/// The stop grace period of a task that has lost a volume.
const DISCONNECTED_GRACE: Duration = Duration::from_secs(10);

/// Lets the program run. On an error it does not.
pub(super) async fn start(containers: &Containers, id: &str) -> Result<(), Error> {
    let result = containers.start(id).await;
    // It may have been started all the same, such as by a shim that answered too late.
    if let Err(error) = &result
        && !matches!(error, Error::Start { .. })
    {
        put_down(containers, id).await;
    }
    result
}

/// Waits for the end. A container whose shim is gone is killed first; any other failure says nothing of it.
pub(super) async fn end_of(containers: &Containers, id: &str) -> Exit {
    let mut backoff = BACKOFF;
    loop {
        let error = match containers.wait(id).await {
            Ok(exit) => return exit,
            Err(error) => error,
        };
        // Asked twice: a shim that lives may have closed one connection.
        if matches!(error, Error::NotFound(_))
            && let Err(Error::NotFound(_)) = containers.status(id).await
        {
            tracing::error!(container = id, "the container's shim is gone; killing its remaining processes");
            return put_down(containers, id).await;
        }
        tracing::warn!(container = id, error = %chain(&error), "failed to wait for the container; retrying");
        sleep(backoff.next_delay()).await;
    }
}

/// As [`end_of`], but a task whose volume plugin has restarted is stopped first, since only a new one gets a new mount.
pub(super) async fn end_of_task(engine: &LocalEngine, task: TaskId) -> Exit {
    let (containers, id, holder) = (&engine.containers, container_id(task), task.to_string());
    let lost = tokio::select! {
        exit = end_of(containers, &id) => return exit,
        lost = engine.volumes.disconnected(&holder) => lost,
    };
    match lost {
        Ok(volume) => {
            tracing::warn!(%task, volume, "stopping a task whose volume plugin has ended");
            engine.stop(task, DISCONNECTED_GRACE).await;
            let error = Some(format!("volume {volume} was disconnected, because its plugin ended"));
            Exit { error, ..end_of(containers, &id).await }
        }
        Err(error) => {
            tracing::warn!(%task, error = %chain(&error), "cannot watch the task's plugin volumes");
            end_of(containers, &id).await
        }
    }
}

/// Kills what cannot be followed. Returns when nothing of it runs.
pub(super) async fn put_down(containers: &Containers, id: &str) -> Exit {
    let mut backoff = BACKOFF;
    loop {
        match containers.put_down(id).await {
            Ok(exit) => return exit,
            Err(error) => {
                tracing::error!(container = id, error = %chain(&error), "failed to kill the container; retrying");
            }
        }
        sleep(backoff.next_delay()).await;
    }
}

/// What there is of a task that an earlier daemon had.
pub(super) async fn find(containers: &Containers, task: &Task) -> Found {
    let id = container_id(task.id);
    let mut backoff = BACKOFF;
    // Only a task that would be killed for its shim's silence is worth holding up the node for.
    let was_running = task.status.state == swarm_core::model::TaskState::Running && task.status.container.is_some();
    for _ in 0..LOOKS_MAX {
        let status = if was_running { containers.status_at_startup(&id).await } else { containers.status(&id).await };
        match status {
            Err(Error::Timeout(_)) if was_running => break,
            Ok(Status::Running { pid, .. } | Status::Paused { pid, .. }) => {
                return running(containers, task, id, u32::try_from(pid).unwrap_or(0));
            }
            Ok(Status::Exited(exit)) => return Found::Exited(exited(exit)),
            // Not started: it is made anew.
            Ok(Status::Created { .. }) => return Found::Nothing,
            Err(Error::NotFound(_)) => {
                put_down(containers, &id).await;
                return Found::Nothing;
            }
            Err(error) => {
                tracing::warn!(container = %id, error = %chain(&error), "failed to get the container's status");
                sleep(backoff.next_delay()).await;
            }
        }
    }
    match &task.status.container {
        // Its end will be told when it is known.
        Some(recorded) if has_run(&task.status) => running(containers, task, id, recorded.pid),
        Some(_) | None => {
            put_down(containers, &id).await;
            Found::Nothing
        }
    }
}

fn running(containers: &Containers, task: &Task, container_id: String, pid: u32) -> Found {
    let spec = containers.spec(&container_id).ok();
    let image = spec.and_then(|spec| Notes::of(&spec).health);
    let health = probing::merge(task.spec.container.health_check.as_ref(), image);
    Found::Running { container_id, pid, health }
}

#[cfg(test)]
#[path = "exit_tests.rs"]
mod tests;
