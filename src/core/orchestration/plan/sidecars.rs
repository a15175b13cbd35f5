//! Plans the sidecars of pods (see [`View::main_of`]).
//!
//! A sidecar has a slot for each main task, as a global service has one for each node. Restarts, failure counts and
//! rollbacks are the usual ones. Its update replaces whole pods if the main service starts first, and otherwise one
//! sidecar at a time, while that pod gets no traffic.

use super::availability::Allowance;
use super::preflight::{self, Pull};
use super::restart::{is_finished, may_restart, policy};
use super::slots::{Slot, SlotKey, slots};
use super::task::{added, create, desire, fresh, successor};
use super::update::{is_open, is_under_way, pause_reason};
use super::version::is_current;
use super::{Plan, moves};
use crate::dependency::network::is_there;
use crate::model::{Mount, Service, Task, TaskOrigin, TaskState};
use crate::store::{Change, View};
use crate::{TaskId, database, volume};
use rand::Rng;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// A sidecar may exit once or twice because its main process does not listen yet.
const RESTARTS_TOLERATED: u64 = 2;

fn main_task(view: &View, key: SlotKey) -> Option<&Arc<Task>> {
    if let SlotKey::Pod(_, main) = key { view.task(main) } else { None }
}

/// Whether the slot is that of a pod whose main task has ended or is about to.
pub(super) fn has_ended(view: &View, key: SlotKey) -> bool {
    matches!(key, SlotKey::Pod(..)) && !main_task(view, key).is_some_and(|main| is_there(main))
}

/// The main task of the slot's pod, if that pod is up.
pub(super) fn serving_main(view: &View, key: SlotKey) -> Option<&Arc<Task>> {
    main_task(view, key).filter(|main| main.is_up())
}

/// Gives each main task its sidecar. The history of a pod goes with that of its main task.
pub(super) fn scale<R: Rng>(view: &View, service: &Service, rng: &mut R, plan: &mut Plan) {
    let Some(main) = view.main_of(service) else { return };
    let slots = plan.slots(view, service);
    // One that was only stopped, as when its node seemed lost, runs again whatever its restart policy.
    // A pause holds back the rollback that reopens a slot, so the successor would be of the version that has failed.
    let is_over = |slot: &Slot| {
        slot.newest().is_some_and(|task| has_exited(task))
            && (service.paused.is_some() || is_finished(view, service, slot))
    };
    let mut served: BTreeSet<TaskId> = BTreeSet::new();
    for (key, slot) in slots.iter() {
        match main_task(view, *key).filter(|task| task.service == main.id && task.desired < TaskState::Remove) {
            Some(task) if slot.has_wanted() || is_over(slot) => {
                served.insert(task.id);
            }
            None if !plan.is_full() => {
                plan.add(slot.tasks.iter().map(|task| desire(task, TaskState::Remove)).collect())
            }
            Some(_) | None => {}
        }
    }
    // Two pods of a slot may overlap already when a sidecar with its own data is added. Only the later one gets that.
    let has_own_data = !view.can_overlap(main);
    let is_superseded = |task: &Task| {
        let is_later =
            |other: &Arc<Task>| other.replica() == task.replica() && other.meta.created.index > task.meta.created.index;
        let mut pods = view.tasks_of_service(main.id).filter(|other| is_there(other));
        has_own_data && task.job_iteration.is_none() && pods.any(is_later)
    };
    let lacks_sidecar = |task: &&Arc<Task>| is_there(task) && !served.contains(&task.id) && !is_superseded(task);
    for task in view.tasks_of_service(main.id).filter(lacks_sidecar) {
        if plan.is_full() {
            return;
        }
        plan.add(vec![create(Task { desired: TaskState::Ready, ..beside(view, service, task, rng) })]);
    }
}

fn has_exited(task: &Task) -> bool {
    matches!(task.status.state, TaskState::Complete | TaskState::Failed | TaskState::Rejected)
}

/// The sidecar for a new pod. A pod that replaces a crashed one keeps the version that it had, as any restart does.
fn beside<R: Rng>(view: &View, service: &Service, main: &Task, rng: &mut R) -> Task {
    let key = SlotKey::Pod(main.replica(), main.id);
    let likeness = |old: &&Arc<Task>| {
        let its_main = old.network_of.and_then(|id| view.task(id));
        (its_main.map(|it| (it.spec_version == main.spec_version, it.up_since.is_some())), old.meta.created.index)
    };
    // A service that is started after a stop begins anew, even if its removed tasks have not ended yet.
    let earlier = view
        .tasks_of_service(service.id)
        .filter(|old| old.desired < TaskState::Remove)
        .filter(|old| old.replica() == main.replica() && old.spec.network_of == service.spec.task.network_of);
    // A sidecar whose failure has rolled its update back must not run again.
    let has_failed = view.tasks_beside(main, service.id).any(|task| has_exited(task));
    // Pods that return with their node wait for their turn, or a broken version would take them all down at once.
    let is_new_pod = !main.origin.is_restart() && main.up_since.is_none();
    let is_planned = (is_new_pod || has_failed) && is_open(view, service);
    match earlier.max_by_key(likeness) {
        None => Some(added(view, service, key, rng))
            .filter(|new| new.spec.network_of == service.spec.task.network_of)
            .unwrap_or_else(|| fresh(service, key, TaskOrigin::Scale, TaskState::Ready, rng)),
        Some(old) if is_planned && !is_current(view, service, old) => {
            fresh(service, key, TaskOrigin::Update, TaskState::Ready, rng)
        }
        Some(old) => successor(view, service, key, old, rng),
    }
}

/// The wanted tasks in the pod of `main`, each with its service.
fn members<'a>(view: &'a View, main: &'a Task) -> impl Iterator<Item = (&'a Arc<Service>, &'a Arc<Task>)> {
    let sidecars = view.service(main.service).into_iter().flat_map(|service| view.sidecars_of(service));
    sidecars.flat_map(|it| view.tasks_beside(main, it.id).filter(|task| task.is_wanted()).map(move |task| (it, task)))
}

/// Whether the update of one of its sidecars is to replace this main task.
pub(super) fn is_outdated(view: &View, service: &Service, main: &Task) -> bool {
    view.moves_start_first(service)
        && members(view, main).any(|(sidecar, task)| is_under_way(sidecar) && !is_current(view, sidecar, task))
}

/// Whether another sidecar of its pod is being updated. Going on to the next pod would then take two out at once.
pub(super) fn awaits_sibling(view: &View, task: &Task) -> bool {
    let main = task.network_of.and_then(|id| view.task(id)).filter(|main| !main.sidecars.is_up());
    let mut siblings = main.into_iter().flat_map(|main| members(view, main));
    siblings.any(|(_, other)| other.origin == TaskOrigin::Update && other.up_since.is_none())
}

/// Why its pod keeps an update from replacing `old`, which is a main task or a sidecar.
pub(super) fn blocker(view: &View, service: &Service, old: &Task) -> Option<String> {
    let Some(main_service) = view.main_of(service) else { return missing_image(view, service, old) };
    let main = view.task(old.network_of?).filter(|main| main.is_up())?;
    let is_updating = is_under_way(main_service) && main_service.canaries().is_none();
    if (is_updating || pause_reason(main_service).is_some()) && !is_current(view, main_service, main) {
        return Some(format!("waiting for the update of {}", main_service.spec.name));
    }
    let is_rival = |other: &&Arc<Task>| other.id != main.id && other.is_wanted() && other.replica() == main.replica();
    if let Some(next) = view.tasks_of_service(main.service).find(is_rival).filter(|_| main.job_iteration.is_none()) {
        return Some(format!("waiting for {} to take over", next.name()));
    }
    let node = main.node.filter(|_| !starts_first(view, main_service, main))?;
    Some(format!("waiting for node {}, which {}", view.node_name(node), volume::obstacle(view, node)?))
}

/// The next pod would need the new image of a sidecar, which the node of `main` does not have.
fn missing_image(view: &View, service: &Service, main: &Task) -> Option<String> {
    members(view, main).filter(|(sidecar, task)| !is_current(view, sidecar, task)).find_map(|(sidecar, task)| {
        // A later change of the main service alone goes on with the old sidecar.
        let is_needed = is_open(view, sidecar) || sidecar.spec_written.index >= service.spec_written.index;
        // The sidecar's own update asks for the pull.
        match preflight::pull(view, sidecar, task, &mut Plan::default()) {
            Pull::Failed(error) => is_needed.then_some(error.text),
            Pull::Pending if is_open(view, sidecar) => Some(format!("pulling the image of {}", sidecar.spec.name)),
            Pull::Pending | Pull::Done | Pull::NotNeeded => None,
        }
    })
}

fn starts_first(view: &View, service: &Service, main: &Task) -> bool {
    moves::stays_until_moved(view, service, main) && !main.spec.container.mounts.iter().any(Mount::is_image_volume)
}

/// The limits of the main service, for one pass of a sidecar's update.
pub(super) struct Pods<'a> {
    view: &'a View,
    main: &'a Service,
    sidecar: &'a Service,
    moves: u64,
    allowance: Allowance,
}

impl<'a> Pods<'a> {
    pub fn of(view: &'a View, sidecar: &'a Service) -> Option<Self> {
        let main = view.main_of(sidecar)?;
        let moves = moves::budget(view, main, slots(view, main).values());
        Some(Self { view, main, sidecar, moves, allowance: Allowance::of(view, main) })
    }

    /// The changes that update the slot by a new pod, or none if it has to wait. `None` if the sidecar may be replaced
    /// where it is.
    pub fn replace<R: Rng>(&mut self, key: SlotKey, rng: &mut R) -> Option<Vec<Change>> {
        let old = serving_main(self.view, key)?;
        let is_running = self.view.tasks_beside(old, self.sidecar.id).any(|task| task.is_wanted());
        if !is_running || !starts_first(self.view, self.main, old) {
            return (!self.allowance.take([&**old])).then(Vec::new);
        }
        if self.moves == 0 {
            return Some(Vec::new());
        }
        self.moves -= 1;
        let main = moves::mover(self.view, self.main, SlotKey::Number(old.slot), old, rng);
        let key = SlotKey::Pod(main.replica(), main.id);
        let sidecar = fresh(self.sidecar, key, TaskOrigin::Update, TaskState::Ready, rng);
        Some(vec![create(Task { preferred_node: old.node, ..main }), create(sidecar)])
    }
}

/// How much longer a task of the service may take to stop, because the containers of a pod stop one after the other.
pub(super) fn stop_time(view: &View, service: &Service) -> Duration {
    let others = view.sidecars_of(service).chain(view.main_of(service));
    let patience = |other: &Arc<Service>| {
        let of_database = other.spec.compose.as_ref().is_some_and(|compose| compose.follows_recipe);
        other.spec.task.container.stop_patience() + if of_database { database::STOP_GRACE } else { Duration::ZERO }
    };
    others.map(patience).max().unwrap_or_default()
}

/// Whether the exit of a sidecar in a new pod counts against its update. It does not while the main process may not
/// listen yet. `None` for other tasks.
pub(super) fn is_update_failure(view: &View, service: &Service, task: &Task) -> Option<bool> {
    view.main_of(service)?;
    let main = view.task(task.network_of?).filter(|main| main.up_since.is_none() && !main.sidecars.is_up())?;
    Some(main.is_container_up() || has_no_prospect(view, service, task))
}

fn has_no_prospect(view: &View, sidecar: &Service, ended: &Task) -> bool {
    ended.restarts.in_a_row >= RESTARTS_TOLERATED || !may_restart(&policy(view, sidecar, ended), ended)
}

/// The sidecars that keep the pod of `main` from being up.
fn missing<'a>(view: &'a View, main: &'a Task) -> impl Iterator<Item = &'a Arc<Service>> {
    let service = view.service(main.service).filter(|_| !main.sidecars.is_up());
    service.into_iter().flat_map(|it| view.sidecars_of(it)).filter(|it| !view.sidecar_state(main, it).is_up())
}

/// Why a running main task is not up, if a sidecar is the reason.
pub(super) fn awaited(view: &View, main: &Task) -> Option<String> {
    failed_beside(view, main)
        .or_else(|| Some(format!("waiting for its sidecar {}", missing(view, main).next()?.spec.name)))
}

/// The failure of a sidecar that is unlikely to come up in the pod of `main`.
pub(super) fn failed_beside(view: &View, main: &Task) -> Option<String> {
    missing(view, main).find_map(|sidecar| {
        let has_failed = |task: &&Arc<Task>| match task.status.state {
            TaskState::Failed | TaskState::Rejected => has_no_prospect(view, sidecar, task),
            _ => task.is_wanted() && task.status.is_overdue(),
        };
        let task =
            view.tasks_beside(main, sidecar.id).filter(|task| is_current(view, sidecar, task)).find(has_failed)?;
        Some(format!("its sidecar {} fails: {}", sidecar.spec.name, task.status.err))
    })
}

/// Why another service of its pod keeps the present version of `service` from running, until somebody steps in.
pub fn failure(view: &View, service: &Service) -> Option<String> {
    let wanted = || view.tasks_of_service(service.id).filter(|task| task.is_wanted());
    let others = || view.sidecars_of(service).chain(view.main_of(service));
    others().next()?;
    let is_held = || wanted().any(|task| !is_current(view, service, task) && blocker(view, service, task).is_some());
    let paused = others().find_map(|other| Some(format!("{}: {}", other.spec.name, pause_reason(other)?)));
    let new = || wanted().filter(|task| task.up_since.is_none() && is_current(view, service, task));
    paused.filter(|_| is_held()).or_else(|| new().find_map(|task| failed_beside(view, task)))
}
