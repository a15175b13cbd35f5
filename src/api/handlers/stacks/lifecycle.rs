//! `POST /stacks/{name}/stop` and `/start`: stops or starts all services of a stack.

use super::removal::{ORDER_TIMEOUT, wait_while};
use crate::handlers::dry_run;
use crate::handlers::services::{decide_and_submit, submit_or_dry_run};
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, empty};
use axum::http::StatusCode;
use swarm_core::WallTime;
use swarm_core::control::{self, StackPart};
use swarm_core::health::progress::{self, Verdict};
use swarm_core::store::{Txn, View};
use tokio::time::Instant;

/// A service stops before those that it depends on, so that an application can still reach its database.
pub async fn stop(call: Call, name: &str) -> Outcome {
    let view = call.view().await?;
    let mut left = services(&view, name)?;
    // A refusal must not leave the stack half stopped.
    let all = set_stopped(&view, &left, true, call.ports.cluster.now())?;
    if dry_run::is_wanted(&call) {
        return dry_run::answer(&call, &view, &all).await;
    }
    let deadline = Instant::now() + ORDER_TIMEOUT;
    while !left.is_empty() {
        let next = control::next_to_remove(&view, &mut left);
        decide_and_submit(&call, |view, now| set_stopped(view, &next, true, now)).await?;
        if !left.is_empty() {
            wait_while(&call, deadline, |view| is_running(view, &next)).await?;
        }
    }
    empty(StatusCode::NO_CONTENT)
}

/// The orchestrator starts the services in the order of their dependencies.
pub async fn start(call: Call, name: &str) -> Outcome {
    submit_or_dry_run(&call, StatusCode::NO_CONTENT, |view, now| set_stopped(view, &services(view, name)?, false, now))
        .await
}

/// Without its one-off commands.
fn services(view: &View, stack: &str) -> Result<Vec<StackPart>, ApiError> {
    let [mut services, _] = control::stack_parts(view, stack);
    services.retain(|part| view.service_by_name(&part.name).is_some_and(|it| it.spec.task.one_off.is_none()));
    if services.is_empty() {
        return Err(ApiError::not_found(format!("stack {stack} has no services")));
    }
    Ok(services)
}

fn set_stopped(view: &View, services: &[StackPart], is_stopped: bool, now: WallTime) -> Result<Txn, ApiError> {
    let mut all = Txn { wall: now, ..Txn::default() };
    for service in services.iter().filter_map(|part| view.service_by_name(&part.name)) {
        all.append(control::stop_service(view, service, is_stopped, now)?);
    }
    Ok(all)
}

fn is_running(view: &View, services: &[StackPart]) -> bool {
    let services = services.iter().filter_map(|part| view.service_by_name(&part.name));
    let tasks = services.flat_map(|service| view.tasks_of_service(service.id));
    progress::ended(view, tasks).progress.verdict == Verdict::Pending
}
