//! Stops and starts a service. Unlike scaling to 0, that works in every mode and is no new version.

use super::{Refusal, pause_service, txn};
use crate::WallTime;
use crate::dependency::release;
use crate::model::Service;
use crate::store::{Change, Object, ObjectRef, Precondition, Txn, View};

/// The transaction is empty if there is nothing to do. A stop ends a pause, as in Docker: otherwise the next start would do
/// nothing.
pub fn stop_service(view: &View, service: &Service, stopped: bool, now: WallTime) -> Result<Txn, Refusal> {
    let mut txn = set_stopped(view, service, stopped, now)?;
    if stopped && !service.removing {
        txn.append(pause_service(view, service.id, false, now)?);
    }
    Ok(txn)
}

fn set_stopped(view: &View, service: &Service, stopped: bool, now: WallTime) -> Result<Txn, Refusal> {
    // A migration's completed task is the record that keeps a start or a rollback from running it again.
    let has_completed = || {
        service.spec.schedule.is_none() && release::has_completed(view, service) && service.wanted_replicas() != Some(0)
    };
    if service.stopped.is_some() == stopped || service.removing || stopped && has_completed() {
        return Ok(txn(now, Vec::new(), Vec::new()));
    }
    if stopped && service.canaries().is_some() {
        let name = &service.spec.name;
        return Err(Refusal::NotNow(format!(
            "service {name} has canaries, and would start again with only their version; first run \"swarm service \
             promote {name}\" or \"swarm service rollback {name}\""
        )));
    }
    let tasks = view.tasks_of_service(service.id).filter(|task| stopped && task.is_wanted() && task.up_since.is_some());
    let mut anonymous = tasks.flat_map(|task| crate::hazard::anonymous_volumes(task));
    if let Some((target, _)) = anonymous.find(|(_, engine)| engine.is_some()) {
        return Err(Refusal::NotNow(format!(
            "service {} has its database in an anonymous volume, which a stop would delete; dump the database, and load the \
             dump once a named volume is mounted at {target}",
            service.spec.name
        )));
    }
    let unchanged = Precondition::Version(ObjectRef::Service(service.id), service.meta.version);
    let new = Service { stopped: stopped.then_some(now), ..service.clone() };
    Ok(txn(now, vec![unchanged], vec![Change::Replace(Object::Service(new.into()))]))
}
