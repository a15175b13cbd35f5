//! Containers that belong to no task, bound to the API's port.

use super::{BoundLocal, exec, grace, signal_number, stop_signal};
use crate::standalone::{Refused, Seen, Standalone, Until};
use crate::tasks::Notes;
use api::backend::{AttachRequest, AttachSession, ContainerEnd, ErrorCode, Failure, WaitFor};
use swarm_core::standalone::Phase;

pub fn failure(refused: Refused) -> Failure {
    match refused {
        Refused::NotFound(words) => Failure::NotFound(words),
        Refused::CannotRun { code: 127, reason } => Failure::Coded(ErrorCode::ProgramMissing, reason),
        Refused::CannotRun { code: 126, reason } => Failure::Coded(ErrorCode::ProgramNotExecutable, reason),
        // What is wrong is in the request, as Docker sees it.
        Refused::Invalid(words) | Refused::CannotRun { reason: words, .. } => Failure::Invalid(words),
        Refused::Conflict(words) => Failure::Conflict(words),
        Refused::Forbidden(words) => Failure::Forbidden(words),
        Refused::Failed(words) => Failure::Internal(words),
        Refused::NotNow(words) => Failure::Unavailable(words),
    }
}

/// A user is about to end it: no policy starts it again. Nothing to do for a task's.
pub async fn halt(local: &BoundLocal, id: &str) -> Result<(), Failure> {
    match local.standalone.get(id) {
        Some(_) => local.standalone.halt(id, false).await.map_err(failure),
        None => Ok(()),
    }
}

/// Returns when its end is known to all who ask. At once for a task's, whose end is for the agent to tell.
pub fn ended(local: &BoundLocal, id: &str) -> impl Future<Output = Result<(), Failure>> + Send + 'static {
    let waiting = local.standalone.get(id).map(|_| local.standalone.wait(id, Until::NotRunning));
    async move {
        match waiting {
            Some(waiting) => waiting.await.map(drop).map_err(failure),
            None => Ok(()),
        }
    }
}

pub fn wait(
    standalone: &Standalone,
    id: &str,
    until: WaitFor,
) -> impl Future<Output = Result<ContainerEnd, Failure>> + Send + 'static {
    let until = match until {
        WaitFor::NotRunning => Until::NotRunning,
        WaitFor::NextExit => Until::NextExit,
        WaitFor::Removed => Until::Removed,
    };
    let waiting = standalone.wait(id, until);
    async move {
        let end = waiting.await.map_err(failure)?;
        Ok(ContainerEnd { exit_code: end.code.into(), error: end.error })
    }
}

/// Its input ends with the first client's where that was asked for; a terminal has no end to give.
pub async fn attach(local: &BoundLocal, seen: &Seen, request: AttachRequest) -> Result<AttachSession, Failure> {
    let spec = &seen.record.spec;
    let options = exec::options(request, spec.container.tty || !spec.stdin_once);
    let id = &seen.record.id;
    match seen.phase {
        Phase::Running => exec::attach(&local.engine.containers, id, options).await,
        Phase::Created | Phase::Starting | Phase::Waiting(_) | Phase::Exited | Phase::Removing => {
            let attached = local.standalone.attach(id, options).await.map_err(failure)?;
            Ok(exec::attach_later(attached, request.stdin))
        }
    }
}

/// Ends it, if it runs, and returns when it runs anew.
pub async fn restart(local: &BoundLocal, id: &str, signal: &str, timeout_s: Option<i64>) -> Result<(), Failure> {
    let containers = &local.engine.containers;
    let spec = containers.spec(id).map_err(super::failure)?;
    let signal = if signal.is_empty() { stop_signal(&spec) } else { signal_number(signal)? };
    let grace = grace(timeout_s.or(Notes::of(&spec).stop_grace_s));
    // A container that could not start again is left running.
    local.engine.check_container_image(id).await.map_err(|error| Failure::Forbidden(error.0))?;
    if containers.may_run(id).await {
        let ended = local.standalone.wait(id, Until::NextExit);
        local.standalone.halt(id, true).await.map_err(failure)?;
        local.engine.tell("kill", id, &[("signal", signal.to_string())]);
        containers.stop(id, signal, grace).await.map_err(super::failure)?;
        local.engine.tell("stop", id, &[]);
        ended.await.map_err(failure)?;
    }
    local.standalone.start_one(id).await.map_err(failure)
}
