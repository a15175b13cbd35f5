//! What verdicts on a running container do to its task: healthy lets it be running, ready lets it have traffic, and
//! what is unhealthy or not alive is stopped, for managers to replace.

use super::{Effects, Managed, Phase, Worker};
use crate::model::{Health, RestartCondition, TaskState, TaskStatus};
use crate::{Mono, TaskId, WallTime};

/// What is said of a task whose first readiness probe has not ended.
const NOT_PROBED: &str = "not ready: waiting for the first readiness probe";

/// The verdict that an earlier daemon had acted on.
pub(super) fn condemned_before(status: &TaskStatus) -> Option<String> {
    let unhealthy = status.container.as_ref().is_some_and(|container| container.health == Health::Unhealthy);
    (unhealthy && !status.state.is_terminal()).then(|| status.err.clone())
}

/// Why it takes no traffic though it runs; empty when it does, or when nothing says.
fn not_ready(managed: &Managed) -> String {
    let status = &managed.status;
    if status.container.as_ref().and_then(|container| container.ready) != Some(false) {
        return String::new();
    }
    // What an earlier daemon had found stands in the status.
    let recorded = Some(&status.err).filter(|err| status.state == TaskState::Running && !err.is_empty());
    managed.unready.as_ref().or(recorded).cloned().unwrap_or_else(|| NOT_PROBED.to_owned())
}

impl Worker {
    /// Its first process runs, or was found running.
    pub(super) fn started(&mut self, now: Mono, wall: WallTime, id: TaskId, pid: u32, out: &mut Effects) {
        let Some(managed) = self.tasks.get_mut(&id) else { return };
        managed.phase = Phase::Running;
        let container = managed.status.container.get_or_insert_default();
        container.pid = pid;
        if let Some(reason) = managed.condemned.take() {
            self.condemn(now, wall, id, reason, out);
        } else if managed.hooked {
            self.up(wall, id, out);
        } else {
            self.report(wall, id, TaskState::Starting, "running its post_start commands", String::new(), out);
        }
        self.advance(now, wall, id, out);
    }

    /// Its `post_start` commands are over: nothing but its health is between it and running.
    pub(super) fn hooked(&mut self, now: Mono, wall: WallTime, id: TaskId, failed: Option<String>, out: &mut Effects) {
        let Some(managed) = self.tasks.get_mut(&id).filter(|managed| managed.phase == Phase::Running) else { return };
        match failed {
            Some(reason) => self.condemn(now, wall, id, reason, out),
            None => {
                managed.hooked = true;
                self.up(wall, id, out);
            }
        }
    }

    fn up(&mut self, wall: WallTime, id: TaskId, out: &mut Effects) {
        let Some(managed) = self.tasks.get_mut(&id) else { return };
        let container = managed.status.container.get_or_insert_default();
        if managed.task.is_one_shot() {
            // A migration often has the application's image, and so its health check.
            container.health = Health::None;
            self.running(wall, id, out);
        } else if managed.health_checked && container.health != Health::Healthy {
            container.health = Health::Starting;
            self.report(wall, id, TaskState::Starting, "waiting for the health check to pass", String::new(), out);
        } else {
            self.running(wall, id, out);
        }
    }

    /// It runs, and takes traffic unless its readiness probe says otherwise.
    fn running(&mut self, wall: WallTime, id: TaskId, out: &mut Effects) {
        let Some(managed) = self.tasks.get(&id) else { return };
        let err = if managed.status.is_overdue() { managed.status.err.clone() } else { not_ready(managed) };
        self.report(wall, id, TaskState::Running, "started", err, out);
    }

    pub(super) fn health(
        &mut self,
        now: Mono,
        wall: WallTime,
        id: TaskId,
        health: Health,
        words: &str,
        out: &mut Effects,
    ) {
        let Some(managed) = self.tasks.get_mut(&id).filter(|managed| managed.phase == Phase::Running) else { return };
        let has_never_passed = managed.status.container.as_ref().is_some_and(|it| it.health == Health::Starting);
        match health {
            Health::Unhealthy if managed.task.is_one_shot() => {}
            // It may be halfway through a first migration, which a replacement would only begin again.
            Health::Unhealthy if has_never_passed && managed.task.compose.is_some() => {
                let reason = format!("it runs, but has never passed its health check: {words}");
                self.report(wall, id, TaskState::Running, "started", reason, out);
            }
            // Nothing would take its place. It counts as not yet healthy until the check passes again.
            Health::Unhealthy
                if managed.task.compose.is_some() && managed.task.spec.restart.condition == RestartCondition::None =>
            {
                managed.status.container.get_or_insert_default().health = Health::Starting;
                let reason = format!("it fails its health check, and runs on because it is never restarted: {words}");
                self.report(wall, id, TaskState::Running, "started", reason, out);
            }
            Health::Healthy => {
                managed.status.container.get_or_insert_default().health = health;
                self.running(wall, id, out);
            }
            Health::Unhealthy => {
                let reason = match words {
                    "" => "unhealthy container".to_owned(),
                    words => format!("unhealthy container: {words}"),
                };
                self.condemn(now, wall, id, reason, out);
            }
            Health::None | Health::Starting => {}
        }
    }

    /// Nothing but traffic depends on it: the task runs on.
    pub(super) fn readiness(&mut self, wall: WallTime, id: TaskId, ready: bool, words: &str, out: &mut Effects) {
        let Some(managed) = self.tasks.get_mut(&id).filter(|managed| managed.phase == Phase::Running) else { return };
        managed.status.container.get_or_insert_default().ready = Some(ready);
        managed.unready = (!ready).then(|| format!("not ready: {words}"));
        // One that waits to be healthy says that first.
        if managed.status.state == TaskState::Running {
            self.running(wall, id, out);
        } else if managed.task.compose.is_some() && managed.hooked {
            // It may get traffic before it is healthy.
            self.up(wall, id, out);
        }
    }

    pub(super) fn endpoint(&mut self, wall: WallTime, id: TaskId, name: String, passes: bool, out: &mut Effects) {
        let Some(managed) = self.tasks.get_mut(&id).filter(|managed| managed.phase == Phase::Running) else { return };
        let passed = &mut managed.status.container.get_or_insert_default().endpoints;
        match (passed.binary_search(&name), passes) {
            (Err(at), true) => passed.insert(at, name),
            (Ok(at), false) => drop(passed.remove(at)),
            (Ok(_), true) | (Err(_), false) => return,
        }
        if managed.status.state == TaskState::Running {
            self.running(wall, id, out);
        }
    }

    /// Stops what is not fit to run: first its traffic, then its container. The exit that follows is a failure for
    /// this reason.
    pub(super) fn condemn(&mut self, now: Mono, wall: WallTime, id: TaskId, reason: String, out: &mut Effects) {
        let Some(managed) = self.tasks.get_mut(&id).filter(|managed| managed.phase == Phase::Running) else { return };
        managed.status.container.get_or_insert_default().health = Health::Unhealthy;
        managed.condemned = Some(reason.clone());
        let (state, words) = (managed.status.state, managed.status.message.clone());
        managed.begin_drain(now);
        self.report(wall, id, state, &words, reason, out);
    }
}
