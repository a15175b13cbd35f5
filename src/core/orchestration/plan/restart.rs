//! Tasks that ended or lost their node, and what takes their place.

use super::Plan;
use super::absence::{self, Stay};
use super::availability::Allowance;
use super::backoff;
use super::job;
use super::moves;
use super::once;
use super::sidecars;
use super::slots::{Ground, Slot, SlotKey};
use super::task::{can_be_made, create, desire, end, successor};
use super::update::{Failures, is_excused, is_under_way};
use super::version::is_current;
use crate::model::*;
use crate::store::View;
use crate::unit::order::{self, Pause};
use crate::{Cause, WallTime, dependency, feature, group, volume};
use rand::Rng;
use std::sync::Arc;

/// The policy for a task: the service's, unless the task is still what an earlier spec asked for.
/// A scheduled job always has a limit, without a window, so that a failing run ends.
pub(super) fn policy(view: &View, service: &Service, task: &Task) -> RestartPolicy {
    let mut policy =
        if is_current(view, service, task) { &service.spec.task.restart } else { &task.spec.restart }.clone();
    if service.spec.schedule.is_some() {
        policy.window = std::time::Duration::ZERO;
        if policy.max_attempts == 0 {
            policy.max_attempts = crate::schedule::RETRIES_DEFAULT;
        }
    }
    policy
}

/// Whether a task that ended is to be followed by another. Attempts count up to when it ended, so the
/// answer does not change later.
pub(super) fn may_restart(policy: &RestartPolicy, task: &Task) -> bool {
    let wanted = match policy.condition {
        _ if task.cancelled.is_some() => false,
        RestartCondition::None => false,
        RestartCondition::OnFailure => task.status.state != TaskState::Complete && !task.is_failed_script(),
        RestartCondition::Any => task.job_iteration.is_none() || task.status.state != TaskState::Complete,
    };
    if !wanted || policy.max_attempts == 0 {
        return wanted;
    }
    if policy.window.is_zero() {
        return task.restarts.total < policy.max_attempts;
    }
    let ended = task.ended.unwrap_or(task.meta.updated.wall);
    let lately = task.restarts.attempts.iter().filter(|at| ended.since(**at) < policy.window).count();
    lately < attempts_kept(policy)
}

/// How many attempts have to be known to tell whether there may be another one. Without a window their number is all
/// that counts, without a limit nothing does.
fn attempts_kept(policy: &RestartPolicy) -> usize {
    match policy.window.is_zero() {
        true => 0,
        false => usize::try_from(policy.max_attempts).unwrap_or(usize::MAX).min(WINDOW_ATTEMPTS_MAX),
    }
}

/// The slot had its run: nothing is wanted any more and nothing follows. A rollback runs again what ended
/// before it, so that it always comes to what it goes back to.
pub(super) fn is_finished(view: &View, service: &Service, slot: &Slot) -> bool {
    let Some(newest) = slot.newest().filter(|_| !slot.has_wanted()) else {
        return false;
    };
    if job::is_done(slot) {
        return true;
    }
    let rollback = service.update_status.as_ref().filter(|status| status.state == UpdateState::RollbackStarted);
    let before_rollback = rollback.is_some_and(|status| ended_before(newest, status));
    !before_rollback && !may_restart(&policy(view, service, newest), newest)
}

/// By their places in the log: two leaders' clocks tell nothing of what came first.
fn ended_before(task: &Task, status: &UpdateStatus) -> bool {
    match (task.ended, task.ended_index, status.started_index) {
        (None, _, _) => true,
        // Stored before their places were kept.
        (Some(ended), 0, _) | (Some(ended), _, 0) => ended < status.started,
        (Some(_), ended, started) => ended < started,
    }
}

/// What a task stands on.
pub(super) fn ground(view: &View, service: &Service, task: &Task) -> Ground {
    let Some(id) = task.node else {
        // It was created for a pod, and its service has ceased to be a sidecar.
        let is_stray = task.network_of.is_some() && view.main_of(service).is_none();
        return if is_stray { Ground::Leaving } else { Ground::Firm };
    };
    let Some(node) = view.node(id) else { return Ground::Gone };
    match (node.status.state, must_leave(view, service, task, node)) {
        (NodeState::Down, _) => Ground::Down,
        (NodeState::Unknown | NodeState::Ready | NodeState::Disconnected, true) => Ground::Leaving,
        (NodeState::Unknown | NodeState::Ready | NodeState::Disconnected, false) => Ground::Firm,
    }
}

/// The node is being emptied, or no longer one the task may be on. One in another's network stays where that one does.
fn must_leave(view: &View, service: &Service, task: &Task, node: &Node) -> bool {
    if task.network_of.is_some() {
        return dependency::network::has_lost_network(view, task);
    }
    let placement = match is_current(view, service, task) {
        true => &service.spec.task.placement,
        false => &task.spec.placement,
    };
    let is_unfit = !crate::constraint::fits(placement, node) || group::has_lost_manager(service, task, node);
    match node.spec.availability == Availability::Drain || is_unfit {
        // It could start nowhere else, so it runs until its volume is moved or released.
        true => !volume::is_anchored(view, task) && !serves_volumes(view, task, node),
        false => volume::is_misplaced(view, task) && volume::anchor(view, task).is_none(),
    }
}

/// A volume plugin leaves its node last, so that the other tasks can flush and unmount their volumes.
fn serves_volumes(view: &View, task: &Task, node: &Node) -> bool {
    let is_user =
        |other: &Arc<Task>| volume::is_live(other) && other.id != task.id && other.spec.container.uses_volume_plugin();
    task.slot == 0
        && task.spec.container.is_plugin()
        && volume::is_live(task)
        && view.tasks_of_node(node.id).any(is_user)
}

/// Why a task is lost to its slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loss {
    Ended,
    Node(Ground),
    /// Planned work or a promotion needs it stopped for a moment.
    Pause,
}

pub(super) fn restart<R: Rng>(view: &View, service: &Service, now: WallTime, rng: &mut R, plan: &mut Plan) {
    let (mut failures, mut allowance) = (Failures::of(service), Allowance::of(view, service));
    let pause = Pause::of(view, service);
    for (key, slot) in plan.slots(view, service).iter() {
        if plan.is_full() {
            return;
        }
        restart_slot(view, service, *key, slot, pause, now, rng, &mut failures, &mut allowance, plan);
        if let Some(rollback) = failures.take_rollback() {
            plan.add(vec![rollback]);
            return;
        }
    }
}

#[allow(clippy::too_many_arguments, reason = "one step of the loop above")]
fn restart_slot<R: Rng>(
    view: &View,
    service: &Service,
    key: SlotKey,
    slot: &Slot,
    pause: Pause,
    now: WallTime,
    rng: &mut R,
    failures: &mut Failures,
    allowance: &mut Allowance,
    plan: &mut Plan,
) {
    if job::is_done(slot) {
        plan.add(job::settle(slot));
        return;
    }
    let mut lost: Vec<(Arc<Task>, Loss)> = Vec::new();
    let mut left: Vec<Arc<Task>> = Vec::new();
    for task in slot.wanted() {
        let mut loss = loss(view, service, key, task, pause);
        // A cutover has already been allowed, and a task in another's network namespace has lost its network.
        let is_optional = || task.network_of.is_none() && volume::in_cutover(view, task).is_none();
        if loss == Some(Loss::Node(Ground::Leaving)) && is_optional() && !allowance.take([&**task]) {
            loss = None;
        }
        match (loss, loss.and_then(|loss| retry_due(view, service, task, loss, now))) {
            (Some(_), Some(due)) => {
                plan.wake(due);
                left.push(Arc::clone(task));
            }
            (Some(loss), None) => lost.push((Arc::clone(task), loss)),
            (None, _) => left.push(Arc::clone(task)),
        }
    }
    if lost.is_empty() {
        return;
    }
    let mut changes = Vec::new();
    for (task, loss) in &lost {
        if *loss == Loss::Node(Ground::Gone) && !task.status.state.is_terminal() && !once::outlives_its_node(task) {
            changes.push(end(task, TaskState::Orphaned, "orphaned", "its node was removed", now));
        }
        changes.push(match loss {
            Loss::Node(Ground::Down) => absence::supersede(slot, task),
            Loss::Ended | Loss::Node(_) | Loss::Pause => desire(task, TaskState::Shutdown),
        });
        if *loss == Loss::Ended {
            failures.note(view, service, task, now, &mut changes);
        }
    }
    // What follows a failure that rolls the service back is made from the spec it goes back to.
    if !failures.calls_for_rollback() {
        for (task, loss) in to_replace(view, service, &lost, &left) {
            changes.extend(next(view, service, key, &task, loss, now, rng).map(create));
        }
        for (mover, _) in lost.iter().filter(|(_, loss)| *loss == Loss::Ended) {
            if moves::is_to_be_retried(view, service, slot, mover) {
                let again = again(view, service, key, mover, now, rng);
                changes.push(create(Task { origin: TaskOrigin::Move, ..again }));
            }
        }
    }
    plan.add(changes);
}

/// Of what was lost, what needs a successor. While an update starts first a slot has a task that is
/// outdated and one that is not: each is kept up for itself, until the new one is up.
fn to_replace(
    view: &View,
    service: &Service,
    lost: &[(Arc<Task>, Loss)],
    left: &[Arc<Task>],
) -> Vec<(Arc<Task>, Loss)> {
    let current = |task: &Arc<Task>| is_current(view, service, task);
    let newest_lost = |wanted: bool| lost.iter().rev().find(|(task, _)| current(task) == wanted).cloned();
    let lost_current = newest_lost(true).filter(|_| !left.iter().any(current));
    let kept = |task: &Arc<Task>| !current(task) || task.is_up();
    let lost_outdated = newest_lost(false).filter(|_| !left.iter().any(kept));
    // What can not be made again would become a second one that is not outdated.
    let has_current = lost_current.is_some() || left.iter().any(current);
    let lost_outdated = lost_outdated.filter(|(task, _)| !has_current || can_be_made(view, &task.spec));
    lost_current.into_iter().chain(lost_outdated).collect()
}

fn loss(view: &View, service: &Service, key: SlotKey, task: &Task, pause: Pause) -> Option<Loss> {
    if task.status.state.is_terminal() {
        return Some(if was_cut_off(view, task) { Loss::Node(Ground::Leaving) } else { Loss::Ended });
    }
    let is_at_volume = || volume::anchor(view, task).is_some() && order::has_paused_volume(view, task);
    if volume::is_live(task) && (pause.is_entry && task.desired == TaskState::Running || is_at_volume()) {
        return (!pause.is_needed).then_some(Loss::Pause);
    }
    if let Some(moved) = volume::in_cutover(view, task) {
        let is_promoted = moved.promotion().is_some() && feature::level(view) >= 5;
        if volume::is_live(task) && Some(moved.node) == task.node {
            return Some(if is_promoted { Loss::Pause } else { Loss::Node(Ground::Leaving) });
        }
        // Its predecessor has crashed on a failed disk. On the standby it resumes, so that its dependents wait for it.
        if is_promoted && !volume::is_live(task) && task.origin == TaskOrigin::Restart {
            return Some(Loss::Pause);
        }
    }
    if crate::maintenance::stops(view, task) {
        return Some(Loss::Node(Ground::Leaving));
    }
    if matches!(key, SlotKey::Pod(..)) {
        return sidecars::has_ended(view, key).then_some(Loss::Node(Ground::Leaving));
    }
    let stays = || matches!(absence::stay(view, service, task), Some(Stay::Volume(_) | Stay::Never));
    match (ground(view, service, task), key) {
        (Ground::Firm, _) => None,
        (Ground::Down, SlotKey::Number(_)) if stays() => None,
        (Ground::Leaving, SlotKey::Number(_)) if moves::stays_until_moved(view, service, task) => None,
        (Ground::Leaving, _) if crate::maintenance::keeps_serving(view, task) => None,
        // The task of a global service belongs to its node: it goes on there when the node comes back.
        (Ground::Down, SlotKey::Node(id)) => {
            let node = view.node(id).filter(|node| must_leave(view, service, task, node));
            node.map(|_| Loss::Node(Ground::Leaving))
        }
        (ground @ (Ground::Down | Ground::Leaving | Ground::Gone), _) => Some(Loss::Node(ground)),
    }
}

/// It failed when it had lost the network it was in: no fault of its own.
fn was_cut_off(view: &View, task: &Task) -> bool {
    task.status.state != TaskState::Complete && dependency::network::has_lost_network(view, task)
}

/// A task that could not even be prepared while it waited for its restart delay is retried only when
/// that delay is over: not in a tight loop. One on a node that is down waits for its `ReplaceAfter`.
fn retry_due(view: &View, service: &Service, task: &Task, loss: Loss, now: WallTime) -> Option<WallTime> {
    if let (Loss::Node(Ground::Down), Some(Stay::Until(due))) = (loss, absence::stay(view, service, task)) {
        return (due > now).then_some(due);
    }
    let waits = loss == Loss::Ended && task.desired == TaskState::Ready;
    let longest = backoff::longest(&policy(view, service, task));
    // A delay longer than the policy's comes from a clock that was set back.
    task.start_after.filter(|due| waits && *due > now && due.since(now) <= longest)
}

/// What takes the place of `old`, if anything does.
fn next<R: Rng>(
    view: &View,
    service: &Service,
    key: SlotKey,
    old: &Task,
    loss: Loss,
    now: WallTime,
    rng: &mut R,
) -> Option<Task> {
    let policy = &policy(view, service, old);
    match loss {
        _ if sidecars::has_ended(view, key) => None,
        Loss::Ended => {
            let belongs = !matches!(key, SlotKey::Node(_)) || ground(view, service, old) == Ground::Firm;
            if !belongs || !may_restart(policy, old) {
                return None;
            }
            let mut new = again(view, service, key, old, now, rng);
            // A task that an earlier update has brought in is no step of this one, even if it is still up to date.
            let is_own_step = old.origin == TaskOrigin::Update && old.spec_version == service.spec_version;
            let is_updating = is_own_step && is_under_way(service) && is_current(view, service, old);
            if is_updating && is_excused(view, service, old) {
                new.origin = TaskOrigin::Update;
            } else if old.status.cause == Cause::LeaseExpired || old.compose.is_some() && old.was_lost_with_host() {
                new.origin = resuming(view);
            }
            Some(new)
        }
        Loss::Node(_) | Loss::Pause => {
            // Global services have no other node for it; what must not run twice does not.
            let started = old.status.state >= TaskState::Starting;
            if matches!(key, SlotKey::Node(_)) || policy.condition == RestartCondition::None && started {
                return None;
            }
            let mut new = successor(view, service, key, old, rng);
            new.restarts = old.restarts.clone();
            new.start_after = old.start_after.filter(|_| old.desired == TaskState::Ready);
            // What an update was bringing in is still being brought in, by that update and no later one.
            if old.up_since.is_none() && old.spec_version == new.spec_version {
                new.origin = old.origin;
            }
            if loss == Loss::Pause && new.origin != TaskOrigin::Update {
                new.origin = resuming(view);
            }
            if !matches!(loss, Loss::Node(Ground::Leaving) | Loss::Pause) && new.start_after.is_none() {
                new.desired = TaskState::Running;
            }
            Some(new)
        }
    }
}

fn resuming(view: &View) -> TaskOrigin {
    if feature::level(view) >= 5 { TaskOrigin::Resume } else { TaskOrigin::Restart }
}

/// What follows a task that ended, after its delay.
fn again<R: Rng>(view: &View, service: &Service, key: SlotKey, old: &Task, now: WallTime, rng: &mut R) -> Task {
    let policy = &policy(view, service, old);
    let mut new = successor(view, service, key, old, rng);
    new.restarts = history(policy, old, new.spec_version, now);
    if old.was_lost_with_host() {
        new.restarts.in_a_row = 0;
    } else {
        new.start_after = Some(now + backoff::delay(policy, new.restarts.in_a_row));
    }
    new
}

/// The history a successor carries; a new version starts from nothing.
fn history(policy: &RestartPolicy, old: &Task, version: u64, now: WallTime) -> RestartHistory {
    let mut history = if old.spec_version == version { old.restarts.clone() } else { RestartHistory::default() };
    history.total += 1;
    history.in_a_row = match backoff::is_over(policy, old) {
        true => 1,
        false => history.in_a_row + 1,
    };
    history.attempts.push(now);
    history.attempts.retain(|at| now.since(*at) < policy.window);
    let excess = history.attempts.len().saturating_sub(attempts_kept(policy));
    history.attempts.drain(..excess);
    history
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ServiceId, TaskId};
    use std::time::Duration;

    /// A slot whose task failed so many times, one second apart.
    fn crash_loop(policy: &RestartPolicy, times: i64) -> Task {
        let mut task = Task::new(TaskId(1), ServiceId(1), 1, Arc::default());
        for second in 1..=times {
            task.ended = Some(WallTime(second * 1000));
            task.status.state = TaskState::Failed;
            task.restarts = history(policy, &task, task.spec_version, WallTime(second * 1000));
        }
        task
    }

    fn policy(max_attempts: u64, window_s: u64) -> RestartPolicy {
        RestartPolicy { max_attempts, window: Duration::from_secs(window_s), ..RestartPolicy::default() }
    }

    #[test]
    fn a_crash_loop_carries_the_times_of_its_restarts_only_where_a_window_and_a_limit_ask_for_them() {
        for (policy, carried) in [
            (policy(u64::MAX, 0), 0),
            (policy(5000, 0), 0),
            (policy(0, 100_000), 0),
            (policy(7, 100_000), 7),
            (policy(100, 10), 10),
            (policy(u64::MAX, 100_000), WINDOW_ATTEMPTS_MAX),
        ] {
            let task = crash_loop(&policy, 3000);
            assert_eq!(task.restarts.total, 3000);
            assert_eq!(task.restarts.attempts.len(), carried, "{policy:?}");
        }
    }

    #[test]
    fn a_limit_above_what_is_counted_within_a_window_is_kept_to_as_far_as_it_is_counted() {
        let policy = policy(u64::MAX, 100_000);
        assert!(may_restart(&policy, &crash_loop(&policy, 999)));
        assert!(!may_restart(&policy, &crash_loop(&policy, 1000)));
    }
}
