//! Replicated services: as many slots as asked for.

use super::Plan;
use super::restart::is_finished;
use super::slots::{Slot, SlotKey};
use super::task::{added, create, desire};
use crate::model::{Service, Task, TaskState};
use crate::scheduler::{Candidate, rank_for_removal};
use crate::store::View;
use crate::{pod, volume};
use rand::Rng;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Tasks of one service that may wait for an address or a node, unless more than that have a node.
const UNPLACED_MAX: usize = 1000;

/// How many of the `missing` tasks may be created now. A replica count far beyond the cluster's capacity would otherwise
/// fill the store, and keep the leader busy with tasks that never run.
pub(super) fn creatable(view: &View, service: &Service, missing: usize) -> usize {
    if missing == 0 || view.count_tasks(service.id).saturating_add(missing) <= UNPLACED_MAX {
        return missing;
    }
    let wanted =
        || view.tasks_of_service(service.id).filter(|task| task.is_wanted() && !task.status.state.is_terminal());
    let unplaced = wanted().filter(|task| task.status.state < TaskState::Assigned).count();
    missing.min(UNPLACED_MAX.max(wanted().count() - unplaced).saturating_sub(unplaced))
}

pub(super) fn scale<R: Rng>(view: &View, service: &Service, rng: &mut R, plan: &mut Plan) {
    let Some(replicas) = service.wanted_replicas() else { return };
    let slots = plan.slots(view, service);
    let (occupied, mut dead): (BTreeMap<SlotKey, &Slot>, BTreeMap<SlotKey, &Slot>) = slots
        .iter()
        .map(|(key, slot)| (*key, slot))
        .partition(|(_, slot)| slot.has_wanted() || is_finished(view, service, slot));
    let count = occupied.len() as u64;
    // The lowest numbers first, so that a service of three has slots one to three.
    let free = (1..).map(SlotKey::Number).filter(|key| !occupied.contains_key(key));
    let missing = usize::try_from(replicas.saturating_sub(count)).unwrap_or(usize::MAX);
    for key in free.take(creatable(view, service, missing)) {
        if plan.is_full() {
            return;
        }
        dead.remove(&key);
        let preferred_node = service.scaled.as_ref().filter(|_| replicas == 1).and_then(|scaled| scaled.node);
        plan.add(vec![create(Task { preferred_node, ..added(view, service, key, rng) })]);
    }
    let excess = usize::try_from(count.saturating_sub(replicas)).unwrap_or(usize::MAX);
    let going = if excess > 0 { removal_order(view, &occupied) } else { Vec::new() };
    let going = going.into_iter().take(excess).map(SlotKey::Number);
    let going = going.filter_map(|key| occupied.get(&key)).chain(dead.values());
    for slot in going {
        if plan.is_full() {
            return;
        }
        plan.add(slot.tasks.iter().map(|task| desire(task, TaskState::Remove)).collect());
    }
}

/// Slot numbers, the first to go first.
fn removal_order(view: &View, occupied: &BTreeMap<SlotKey, &Slot>) -> Vec<u64> {
    let candidates: Vec<Candidate> = occupied.iter().filter_map(|(key, slot)| candidate(*key, slot)).collect();
    let mut order = rank_for_removal(&candidates);
    let wanted = |number: &u64| occupied.get(&SlotKey::Number(*number)).into_iter().flat_map(|slot| slot.wanted());
    let has_own = |task: &Task| volume::claims(view, task).iter().any(|claim| claim.per_slot);
    if order.iter().flat_map(wanted).any(|task| has_own(task) || pod::members(view, task).iter().any(has_own)) {
        // Slots 1 to n keep their volumes, and scaling up again finds the others.
        order.sort_by_key(|number| Reverse(*number));
    } else {
        // All slots mount the same volumes, so one task tells where they are.
        let home =
            |task: &Arc<Task>| volume::claims(view, task).iter().find_map(|claim| volume::home(view, task, claim));
        if let Some(home) = order.iter().flat_map(wanted).next().and_then(home) {
            order.sort_by_key(|number| wanted(number).any(|task| task.node == Some(home)));
        }
    }
    order
}

pub(super) fn candidate(key: SlotKey, slot: &Slot) -> Option<Candidate> {
    let SlotKey::Number(number) = key else { return None };
    // What takes no traffic is missed least.
    let up = slot.wanted().find(|task| task.is_up());
    let node = up.or_else(|| slot.wanted().next_back()).and_then(|task| task.node);
    Some(Candidate { slot: number, running: up.is_some(), node })
}
