//! Pauses and unpauses a service.

use super::{Refusal, txn};
use crate::store::{Change, ObjectRef, Precondition, Txn, View};
use crate::{ServiceId, WallTime};

/// Has all tasks of a service frozen or thawed. The transaction is empty if that has been asked for already.
pub fn pause_service(view: &View, id: ServiceId, paused: bool, now: WallTime) -> Result<Txn, Refusal> {
    let service = view.service(id).filter(|service| !service.removing);
    let service = service.ok_or_else(|| Refusal::NotFound(format!("service {id} not found")))?;
    if service.paused.is_some() == paused {
        return Ok(txn(now, Vec::new(), Vec::new()));
    }
    let exists = Precondition::Present(ObjectRef::Service(id));
    Ok(txn(now, vec![exists], vec![Change::ServicePaused { service: id, paused }]))
}
