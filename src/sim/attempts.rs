//! The limit of restart attempts, checked by a count of the simulator's own: the tasks' restart histories are not read.

use crate::check::{ATTEMPTS, Checks};
use std::collections::BTreeMap;
use swarm_core::model::Task;
use swarm_core::store::View;
use swarm_core::{TaskId, WallTime};

/// For each task, when its slot was restarted before it within one version of the service. A restart has no time if the
/// policy had no limit within a window then. A window that is set later, as while canaries wait, does not count it.
pub type Attempts = BTreeMap<TaskId, Vec<Option<WallTime>>>;

impl Checks {
    /// The leader has decided at `now` that `new` replaces `old`, which has ended by itself or has lost its node.
    pub fn attempted(&mut self, view: &View, (old, ended): (&Task, bool), new: &Task, now: WallTime) {
        let mut attempts = self.attempts.get(&old.id).cloned().unwrap_or_default();
        let service = view.service(new.service).filter(|service| service.spec_version == new.spec_version);
        if let Some(policy) = service.map(|service| &service.spec.task.restart).filter(|_| ended) {
            let counts = |at: &Option<WallTime>, then: WallTime| {
                policy.window.is_zero() || at.is_some_and(|at| then.since(at) < policy.window)
            };
            let used = attempts.iter().filter(|at| counts(at, old.ended.unwrap_or(now))).count() as u64;
            if policy.max_attempts > 0 && used >= policy.max_attempts {
                let (name, slot, most) = (&new.service_name, new.slot, policy.max_attempts);
                self.fail(ATTEMPTS, format!("task {} {name}.{slot}: attempt {} of {most}", new.id, used + 1));
            }
            attempts.retain(|at| counts(at, now));
            let is_timed = policy.max_attempts > 0 && !policy.window.is_zero();
            attempts.push(is_timed.then_some(now));
        }
        self.attempts.insert(new.id, attempts);
    }
}
