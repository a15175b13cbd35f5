//! `POST /stacks/{name}/remove`: removes a stack's services, secrets, configs and networks in a few transactions.
//!
//! It is not atomic: what cannot be removed stays, and the rest goes. The leader drops the history once nothing is left.

use crate::backend::SubmitError;
use crate::handlers::dry_run;
use crate::handlers::services::WRITE_TRIES;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, empty};
use api_types::summary::Section;
use axum::http::StatusCode;
use futures_util::{FutureExt as _, StreamExt as _};
use std::time::Duration;
use swarm_core::audit_log::BATCH_MAX;
use swarm_core::control::{self, StackPart};
use swarm_core::store::{Conflict, ObjectRef, View};
use swarm_core::warning::WarningCode;
use tokio::time::{Instant, timeout_at};

/// The most objects that the error message names.
const NAMED_MAX: usize = 10;
/// After this, the services that are left stop together.
pub(super) const ORDER_TIMEOUT: Duration = Duration::from_secs(25);

/// Returns with the commit that ends the condition, or at the deadline.
pub(super) async fn wait_while(
    call: &Call,
    deadline: Instant,
    condition: impl Fn(&View) -> bool,
) -> Result<(), ApiError> {
    let mut commits = call.ports.cluster.watch();
    while condition(&call.view().await?) && matches!(timeout_at(deadline, commits.next()).await, Ok(Some(_))) {
        while let Some(Some(_)) = commits.next().now_or_never() {}
    }
    Ok(())
}

pub async fn remove(call: Call, name: &str) -> Outcome {
    let view = call.view().await?;
    let groups = control::stack_parts(&view, name);
    if groups.iter().all(Vec::is_empty) {
        return Err(ApiError::not_found(format!("nothing found in stack {name}")));
    }
    // Checked before anything goes, since the stack would otherwise be left with only the services that have backups.
    for parts in groups.iter().filter(|_| call.scope.stacks().is_some()) {
        let (txn, _) = control::remove_stack_parts(&view, parts, call.ports.cluster.now());
        // Not 403: clients take that for a manager without this route, and remove the parts one by one.
        swarm_core::access::check_backups_go_on(&view, &call.scope, &txn).map_err(|denied| ApiError::bad(denied.0))?;
    }
    if dry_run::is_wanted(&call) {
        return plan(&call, &view, name, &groups).await;
    }
    let mut failures = Vec::new();
    let ([mut services, rest], deadline) = (groups, Instant::now() + ORDER_TIMEOUT);
    while !services.is_empty() {
        let next = control::next_to_remove(&view, &mut services);
        failures.extend(remove_group(&call, &next).await?);
        if !services.is_empty() {
            wait_while(&call, deadline, |view| is_stopping(view, &next)).await?;
        }
    }
    failures.extend(remove_group(&call, &rest).await?);
    if failures.is_empty() {
        return empty(StatusCode::NO_CONTENT);
    }
    let omitted = failures.len().saturating_sub(NAMED_MAX);
    failures.truncate(NAMED_MAX);
    failures.extend((omitted > 0).then(|| format!("and {omitted} more")));
    Err(ApiError::new(
        StatusCode::CONFLICT,
        format!("stack {name} was not removed completely: {}", failures.join("; ")),
    ))
}

/// The dry run of the services' removal. What they use is listed, because it can only go after them.
async fn plan(call: &Call, view: &View, name: &str, [services, rest]: &[Vec<StackPart>; 2]) -> Outcome {
    let (txn, refused) = control::remove_stack_parts(view, services, call.ports.cluster.now());
    let mut report = dry_run::report(call, view, &[txn]).await?;
    let mut deleted: Vec<String> = rest.iter().map(|part| format!("{} {}", part.object.words().0, part.name)).collect();
    if let Some(stack) = view.stack_by_name(name) {
        deleted.push("its revisions".to_owned());
        deleted.extend((!stack.checkpoints.is_empty()).then(|| "its checkpoints".to_owned()));
        deleted.extend(stack.pasted.as_ref().map(|_| "its stored compose file".to_owned()));
    }
    report.summary.splice(..0, Section::of_loss("Also deleted", deleted));
    let stays =
        |(part, refusal): (&StackPart, _)| WarningCode::LeftUnchanged.with(format!("{} stays: {refusal}", part.name));
    dry_run::with_warnings(report, refused.into_iter().map(stays).collect())
}

fn is_stopping(view: &View, services: &[StackPart]) -> bool {
    services
        .iter()
        .any(|part| matches!(part.object, ObjectRef::Service(id) if view.service(id).is_some_and(|it| it.removing)))
}

/// Returns a message for each part that stays. A transaction has at most as many objects as it can carry audit records.
///
/// A rejected transaction is halved until the cause is isolated: it may be too large, one of its objects may have been
/// written meanwhile, or may be used by a service that the caller's token cannot see.
async fn remove_group(call: &Call, mut left: &[StackPart]) -> Result<Vec<String>, ApiError> {
    let failure =
        |part: &StackPart, why: String| format!("failed to remove {} {}: {why}", part.object.words().0, part.name);
    let (mut failures, mut size, mut tries) = (Vec::new(), BATCH_MAX, 1);
    while !left.is_empty() {
        let (batch, rest) = left.split_at(size.min(left.len()));
        let (txn, refused) = control::remove_stack_parts(&call.view().await?, batch, call.ports.cluster.now());
        let result = if txn.changes.is_empty() { Ok(()) } else { call.try_submit(txn).await };
        match result {
            Ok(()) => {
                failures.extend(refused.into_iter().map(|(part, refusal)| failure(part, refusal.to_string())));
                (left, size, tries) = (rest, BATCH_MAX.min(size * 2), 1);
            }
            Err(SubmitError::Conflict(_)) if batch.len() > 1 => size = batch.len() / 2,
            Err(SubmitError::Conflict(Conflict::OutOfSequence { .. } | Conflict::NotFound { .. }))
                if tries < WRITE_TRIES =>
            {
                tries += 1;
            }
            Err(SubmitError::Conflict(conflict)) => {
                failures.push(failure(&batch[0], conflict.to_string()));
                (left, tries) = (rest, 1);
            }
            Err(error @ SubmitError::Unavailable(_)) => return Err(error.into()),
        }
    }
    Ok(failures)
}
