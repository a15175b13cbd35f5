//! Refuses a change of services that adds a [hazard](swarm_core::hazard) which the request does not accept.
//!
//! Every route that writes a service's spec passes here, before its dry run too, so all clients get the same answer.

use super::volumes::cluster::inventory;
use crate::peer::fan_out;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, no_content};
use api_types::hazards::{ACCEPT, RefusedHazard};
use std::collections::BTreeSet;
use swarm_core::control::RollbackGuards;
use swarm_core::hazard::{self, Checkout, Code, Evidence, Hazard};
use swarm_core::store::{Txn, View};

/// `view` is the state on which `txns` were decided.
pub async fn pass(call: &Call, view: &View, txns: &[Txn], mut evidence: Evidence) -> Result<(), ApiError> {
    let accepted = accepted(call)?;
    // A stack token's view lacks the other stacks, whose data may be at stake.
    let whole = match call.scope.stacks() {
        Some(_) => Some(call.unscoped.cluster.read().await?),
        None => None,
    };
    let view = whole.as_ref().unwrap_or(view);
    swarm_core::backup::restore::undo::check_untouched(view, txns)?;
    evidence.absent_volumes = absent_volumes(call, view, hazard::unknown_volumes(view, txns)).await;
    // An undo brings back the data that fits its images.
    if !evidence.is_undo {
        evidence.versions = super::databases::versions(call, view, txns).await;
    }
    let hazards = hazard::added(view, txns, &evidence);
    if whole.is_some() && !hazards.is_empty() {
        // A hazard of a change that the token may not make could name what the token may not see.
        let changes = txns.iter().flat_map(|txn| txn.changes.clone()).collect();
        swarm_core::access::check(view, &call.scope, &Txn { changes, ..Txn::default() })?;
    }
    refuse_unless_accepted(call, &accepted, hazards)
}

/// `POST /stacks/{name}/check-checkout`: refuses if the stack is another project's. A client asks before it stops or
/// removes a stack whose name it has taken from a directory.
pub async fn check_checkout(mut call: Call, stack: &str) -> Outcome {
    let checkout: Checkout =
        serde_json::from_value(call.value().await?).map_err(|error| ApiError::bad(error.to_string()))?;
    if !call.scope.has(Some(stack)) {
        return Err(call.scope.outside(&format!("stack {stack}")).into());
    }
    let view = call.unscoped.cluster.read().await?;
    refuse_unless_accepted(&call, &accepted(&call)?, Vec::from_iter(hazard::other_project(&view, stack, &checkout)))?;
    no_content([])
}

/// For hazards that no transaction shows.
pub fn pass_hazards(call: &Call, hazards: Vec<Hazard>) -> Result<(), ApiError> {
    refuse_unless_accepted(call, &accepted(call)?, hazards)
}

pub fn accepts(call: &Call, code: Code) -> Result<bool, ApiError> {
    Ok(accepted(call)?.contains(&code))
}

fn refuse_unless_accepted(call: &Call, accepted: &BTreeSet<Code>, hazards: Vec<Hazard>) -> Result<(), ApiError> {
    let refused = hazards.iter().filter(|hazard| !accepted.contains(&hazard.code()));
    let refused: Vec<_> = refused.map(|hazard| refusal_of(hazard, may_accept(call, hazard.code()))).collect();
    if !refused.is_empty() {
        return Err(ApiError::hazards(refused));
    }
    call.audit.accepted(hazards);
    Ok(())
}

/// A rollback keeps the present guards, unless the request accepts their removal.
pub fn rollback_guards(call: &Call) -> Result<RollbackGuards, ApiError> {
    Ok(if accepted(call)?.contains(&Code::GuardRemoved) { RollbackGuards::Revert } else { RollbackGuards::Keep })
}

fn may_accept(call: &Call, code: Code) -> bool {
    call.scope.stacks().is_none() || !code.needs_administrator()
}

fn accepted(call: &Call) -> Result<BTreeSet<Code>, ApiError> {
    let mut codes = BTreeSet::new();
    for name in call.query.all(ACCEPT) {
        let code = Code::named(&name)
            .ok_or_else(|| ApiError::bad(format!("{ACCEPT}: {name:?} is not the code of a hazard")))?;
        codes.extend(may_accept(call, code).then_some(code));
    }
    Ok(codes)
}

/// Those of `names` that no node confirms.
async fn absent_volumes(call: &Call, view: &View, mut names: BTreeSet<String>) -> BTreeSet<String> {
    if names.is_empty() {
        return names;
    }
    let nodes = view.nodes().filter(|node| fan_out::absence(node.status.state).is_none()).map(|node| node.id);
    let inventories = fan_out::each(nodes.collect(), |node| inventory(call, node, None, false)).await;
    for inventory in inventories.into_iter().flatten() {
        names.retain(|name| !inventory.copies.contains_key(name));
    }
    names
}

fn refusal_of(hazard: &Hazard, can_accept: bool) -> RefusedHazard {
    RefusedHazard {
        code: hazard.code().name().to_owned(),
        object: hazard.object().to_owned(),
        message: hazard.to_string(),
        remedy: hazard.harm.remedy(),
        can_accept,
    }
}
