//! Restarts the tasks of autonomous services while the node has no session with the leader.
//!
//! It is the one case in which a task runs again under its ID. The leader never replaces such a task on a node that is
//! down, and ignores a status that falls. If it had recorded the task's end before the link failed, its next assignment
//! stops the task.

use super::{Command, Effects, Managed, Phase, Worker};
use crate::model::{PullPolicy, RestartCondition, Task, TaskOrigin, TaskState, TaskStatus};
use crate::{Mono, TaskId, WallTime};
use std::sync::Arc;
use std::time::Duration;

/// How long the leader is given to do it, after a session has ended or the daemon has started.
const PATIENCE: Duration = Duration::from_secs(10);
/// Keeps a task without a restart delay from taking the whole host.
const DELAY_MIN: Duration = Duration::from_secs(1);

impl Managed {
    fn wants_restart(&self) -> bool {
        let has_failed = self.status.state != TaskState::Complete;
        let is_restarted = match self.task.spec.restart.condition {
            RestartCondition::Any => true,
            RestartCondition::OnFailure => has_failed,
            RestartCondition::None => false,
        };
        is_restarted && self.phase == Phase::Ended && self.task.desired == TaskState::Running
    }

    /// The leader made it in place of one that ended, and would have let it start after the restart delay.
    fn is_held_restart(&self) -> bool {
        self.task.origin == TaskOrigin::Restart
            && self.task.desired == TaskState::Ready
            && matches!(self.phase, Phase::Prepared | Phase::Ended)
    }
}

impl Worker {
    pub(super) fn restart_alone(&mut self, now: Mono, wall: WallTime, out: &mut Effects) {
        let Some(alone_since) = self.alone_since else { return };
        let is_due = |managed: &Managed| {
            let is_kept = managed.task.spec.autonomous && !managed.dropped && !managed.task.paused;
            is_kept && (managed.wants_restart() || managed.is_held_restart() && self.is_slot_idle(&managed.task))
        };
        let ids: Vec<TaskId> = self.tasks.iter().filter(|(_, managed)| is_due(managed)).map(|(id, _)| *id).collect();
        for id in ids {
            let Some(managed) = self.tasks.get_mut(&id) else { continue };
            let delay = managed.task.spec.restart.delay.max(DELAY_MIN);
            let due = (*managed.restart_at.get_or_insert(now + delay)).max(alone_since + PATIENCE);
            if now < due {
                out.wake_at = Some(out.wake_at.map_or(due, |other| other.min(due)));
                continue;
            }
            let task = Arc::new(Task { desired: TaskState::Running, ..Task::clone(&managed.task) });
            *managed = Managed { phase: Phase::Preparing, ..Managed::new(task.clone(), TaskStatus::default()) };
            self.report(wall, id, TaskState::Preparing, "restarting without the leader", String::new(), out);
            let mut offline = Task::clone(&task);
            Arc::make_mut(&mut offline.spec).container.pull_policy = PullPolicy::Never;
            out.commands.push(Command::Prepare(Arc::new(offline)));
        }
    }

    fn is_slot_idle(&self, task: &Task) -> bool {
        let others = self.tasks.values().filter(|other| other.task.id != task.id);
        let mut of_slot = others.filter(|other| (other.task.service, other.task.slot) == (task.service, task.slot));
        of_slot.all(|other| other.phase == Phase::Ended && other.task.desired > TaskState::Running)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Input, Observation};
    use super::*;
    use crate::ServiceId;
    use crate::model::TaskSpec;

    const ID: TaskId = TaskId(1);

    fn task(autonomous: bool) -> Task {
        let spec = Arc::new(TaskSpec { autonomous, ..TaskSpec::default() });
        Task { desired: TaskState::Running, ..Task::new(ID, ServiceId(1), 1, spec) }
    }

    fn feed(worker: &mut Worker, seconds: u64, input: Input) -> Vec<Command> {
        let mut out = Effects::default();
        worker.input(Mono(0) + Duration::from_secs(seconds), WallTime(0), input, &mut out);
        out.commands
    }

    fn run(worker: &mut Worker, seconds: u64) {
        let prepared = Observation::Prepared { container_id: "c".into(), health_checked: false };
        for what in [prepared, Observation::Started { pid: 7, host_ports: Vec::new() }] {
            feed(worker, seconds, Input::Observed { task: ID, what });
        }
    }

    fn crashed(task: Task, is_connected: bool) -> Worker {
        let mut worker = Worker::new();
        feed(&mut worker, 0, Input::Assigned { complete: true, tasks: vec![Arc::new(task)], removed: Vec::new() });
        run(&mut worker, 0);
        feed(&mut worker, 0, Input::Connected(is_connected));
        let what = Observation::Exited { code: 1, oom_killed: false, error: String::new() };
        feed(&mut worker, 1, Input::Observed { task: ID, what });
        worker
    }

    #[test]
    fn only_an_autonomous_task_is_restarted_and_only_without_a_leader() {
        for (autonomous, is_connected) in [(true, false), (true, true), (false, false)] {
            let mut worker = crashed(task(autonomous), is_connected);
            assert!(feed(&mut worker, 9, Input::Tick).is_empty());
            let is_restarted = matches!(feed(&mut worker, 10, Input::Tick)[..], [Command::Prepare(_)]);
            assert_eq!(is_restarted, autonomous && !is_connected);
        }
    }

    #[test]
    fn a_restarted_task_stops_if_the_leader_had_recorded_its_end() {
        for (recorded, stops) in [(TaskState::Running, false), (TaskState::Failed, true)] {
            let mut worker = crashed(task(true), false);
            feed(&mut worker, 10, Input::Tick);
            run(&mut worker, 10);
            assert_eq!(worker.statuses()[0].1.state, TaskState::Running);
            let known = Task { status: TaskStatus { state: recorded, ..TaskStatus::default() }, ..task(true) };
            let mut commands = feed(
                &mut worker,
                20,
                Input::Assigned { complete: true, tasks: vec![Arc::new(known)], removed: Vec::new() },
            );
            commands.extend(feed(&mut worker, 100, Input::Tick));
            assert_eq!(matches!(commands[..], [Command::Stop { .. }]), stops);
        }
    }
}
