//! What is done to a container as a whole, and its log.

use super::{find, is_active};
use crate::backend::{ContainerState, Failure};
use crate::server::error::ApiError;
use crate::server::logs;
use crate::server::request::{Call, Outcome, empty};
use axum::http::StatusCode;

pub async fn container_logs(call: Call, id: &str) -> Outcome {
    let options = logs::options(&call.query)?;
    let container = find(&call, id).await?;
    if container.host.log_off {
        return Err(logs::not_kept());
    }
    let records = call.ports.local.container_logs(&container.id, options).await?;
    Ok(logs::respond(&call, records, container.tty))
}

pub async fn kill(call: Call, id: &str) -> Outcome {
    let container = find(&call, id).await?;
    if !is_active(&container) {
        let message = format!("cannot kill container: {id}: container {} is not running", container.id);
        return Err(ApiError::new(StatusCode::CONFLICT, message));
    }
    call.ports.local.kill(&container.id, call.query.text("signal")).await?;
    empty(StatusCode::NO_CONTENT)
}

/// Seconds to wait before it is killed; `None` is the container's own time.
fn timeout_s(call: &Call) -> Result<Option<i64>, ApiError> {
    match call.query.text("t") {
        "" => Ok(None),
        text => text.parse().map(Some).map_err(|_| ApiError::bad(format!("t: \"{text}\" is not a number of seconds"))),
    }
}

/// Does it though the client goes away, as one that has no patience.
async fn to_its_end(work: impl Future<Output = Result<(), Failure>> + Send + 'static) -> Result<(), ApiError> {
    let done = tokio::spawn(work).await;
    Ok(done.unwrap_or_else(|error| Err(Failure::Internal(error.to_string())))?)
}

pub async fn stop(call: Call, id: &str) -> Outcome {
    let (container, timeout_s) = (find(&call, id).await?, timeout_s(&call)?);
    // One that is to be started again in a moment has something to stop, too.
    if !is_active(&container) && container.state != ContainerState::Restarting {
        return empty(StatusCode::NOT_MODIFIED);
    }
    let (local, signal) = (call.ports.local.clone(), call.query.text("signal").to_owned());
    let stopped = async move {
        local.stop(&container.id, &signal, timeout_s).await?;
        local.tell(&container.id, "stop", &[]);
        Ok(())
    };
    to_its_end(stopped).await?;
    empty(StatusCode::NO_CONTENT)
}

/// A task runs once. Docker starts its container again, and its swarm, which took the end for the task's, replaces it
/// all the same; so here it is stopped, and the service makes another as its restart policy says.
pub async fn restart(call: Call, id: &str) -> Outcome {
    let (container, timeout_s) = (find(&call, id).await?, timeout_s(&call)?);
    let (local, signal) = (call.ports.local.clone(), call.query.text("signal").to_owned());
    if container.own.is_some() {
        let restarted = async move {
            local.restart(&container.id, &signal, timeout_s).await?;
            local.tell(&container.id, "restart", &[]);
            Ok(())
        };
        to_its_end(restarted).await?;
        return empty(StatusCode::NO_CONTENT);
    }
    if !is_active(&container) {
        let message = format!(
            "cannot restart container {}: its task is not running, and tasks run only once; use \"swarm service \
             update --force\" on its service",
            container.id
        );
        return Err(ApiError::new(StatusCode::CONFLICT, message));
    }
    local.expect_restart(&container.id)?;
    let stopped = async move {
        local.stop(&container.id, &signal, timeout_s).await?;
        ["stop", "restart"].into_iter().for_each(|action| local.tell(&container.id, action, &[]));
        Ok(())
    };
    to_its_end(stopped).await?;
    empty(StatusCode::NO_CONTENT)
}

pub async fn pause(call: Call, id: &str) -> Outcome {
    let container = find(&call, id).await?;
    let refused = match container.state {
        ContainerState::Running => None,
        ContainerState::Paused => Some("is already paused"),
        ContainerState::Restarting => Some("is restarting, wait until the container is running"),
        ContainerState::Created | ContainerState::Exited => Some("is not running"),
    };
    if let Some(why) = refused {
        return Err(ApiError::new(StatusCode::CONFLICT, format!("container {} {why}", container.id)));
    }
    call.ports.local.pause(&container.id).await?;
    call.ports.local.tell(&container.id, "pause", &[]);
    empty(StatusCode::NO_CONTENT)
}

pub async fn unpause(call: Call, id: &str) -> Outcome {
    let container = find(&call, id).await?;
    if container.state != ContainerState::Paused {
        return Err(ApiError::new(StatusCode::CONFLICT, format!("container {} is not paused", container.id)));
    }
    call.ports.local.unpause(&container.id).await?;
    call.ports.local.tell(&container.id, "unpause", &[]);
    empty(StatusCode::NO_CONTENT)
}

/// `v` changes nothing for a task's: its volumes without a name go with its container, as nobody could find them again.
pub async fn remove(call: Call, id: &str) -> Outcome {
    if call.query.flag("link") {
        return Err(ApiError::bad("link: links between containers are not supported"));
    }
    let container = find(&call, id).await?;
    let refused = match container.state {
        _ if call.query.flag("force") => None,
        ContainerState::Running => Some("container is running: stop the container before removing or force remove"),
        ContainerState::Paused => Some("container is paused and must be unpaused first"),
        ContainerState::Restarting => {
            Some("container is restarting: stop the container before removing or force remove")
        }
        ContainerState::Created | ContainerState::Exited => None,
    };
    if let Some(why) = refused {
        let message = format!("cannot remove container \"/{}\": {why}", container.name);
        return Err(ApiError::new(StatusCode::CONFLICT, message));
    }
    call.ports.local.remove(&container.id, call.query.flag("v")).await?;
    empty(StatusCode::NO_CONTENT)
}
