//! Checks a request's access tokens again when it commits.
//!
//! Tokens are stored in the cluster object, so a precondition on that object's version makes the check atomic with the
//! write. Only the first commit is checked: a request that needs several transactions is not left half applied.

use super::admit;
use crate::backend::{Cluster, SubmitError};
use crate::server::request::Call;
use std::sync::atomic::Ordering;
use swarm_core::control::Refusal;
use swarm_core::store::{Conflict, ObjectRef, Precondition, Txn};

/// Attempts while other writers keep changing the cluster object.
const ATTEMPTS_MAX: usize = 16;

/// Fails unless the request's tokens are valid now. None of them has been removed while the precondition holds.
pub async fn verify(call: &Call) -> Result<Precondition, SubmitError> {
    let cluster = &call.unscoped.cluster;
    let view = cluster.read().await.map_err(SubmitError::Unavailable)?;
    admit(&view, &call.identity.credentials, cluster.now())
        .map_err(|error| Conflict::Refused(Refusal::Forbidden(error.message)))?;
    Ok(Precondition::Version(ObjectRef::Cluster, view.cluster().map_or(0, |cluster| cluster.meta.version)))
}

/// `cluster` is one of the call's two.
pub async fn submit(call: &Call, cluster: &dyn Cluster, txn: Txn) -> Result<(), SubmitError> {
    if call.identity.credentials.is_empty() || txn.changes.is_empty() || call.has_committed.load(Ordering::Relaxed) {
        return call.audit.submit(cluster, txn).await;
    }
    // If the handler's own decision depends on the cluster object, a conflict is for the handler to resolve.
    let is_dependent = txn.preconditions.iter().any(|one| matches!(one, Precondition::Version(ObjectRef::Cluster, _)));
    let mut retries = if is_dependent { 0 } else { ATTEMPTS_MAX - 1 };
    loop {
        let mut guarded = txn.clone();
        guarded.preconditions.push(verify(call).await?);
        match call.audit.submit(cluster, guarded).await {
            Err(SubmitError::Conflict(Conflict::OutOfSequence { object: ObjectRef::Cluster, .. })) if retries > 0 => {
                retries -= 1;
            }
            result => return result.inspect(|()| call.has_committed.store(true, Ordering::Relaxed)),
        }
    }
}
