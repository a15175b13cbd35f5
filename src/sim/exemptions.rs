//! The cases in which an invariant is not demanded. Each has a name, and a [ceiling](crate::ceilings) on its use.

use crate::check::Checks;
use crate::controllers::rewritten;
use std::cell::RefCell;
use std::collections::BTreeSet;
use swarm_core::TaskId;
use swarm_core::audit::Violation;
use swarm_core::store::{Object, View};

#[derive(Debug, Default)]
pub struct Exemptions {
    used: RefCell<BTreeSet<&'static str>>,
    /// The tasks that a recovery has taken back to an earlier state, or has dropped. Their nodes know better.
    rewound: BTreeSet<TaskId>,
}

impl Exemptions {
    /// Whether one of the cases applies. Call it only where the invariant would otherwise be violated.
    pub fn excuse<const N: usize>(&self, cases: [(&'static str, bool); N]) -> bool {
        let first = cases.into_iter().find(|(_, applies)| *applies);
        assert!(first.is_none_or(|(name, _)| crate::ceilings::is_known(name)), "no ceiling for {first:?}");
        self.used.borrow_mut().extend(first.map(|(name, _)| name));
        first.is_some()
    }

    pub fn used(&self) -> BTreeSet<&'static str> {
        self.used.borrow().clone()
    }

    /// Forgets the exemptions since `used`, as those of a state that has not converged anyway.
    pub fn reset(&self, used: BTreeSet<&'static str>) {
        self.used.replace(used);
    }

    /// A recovery has replaced `lost` with `view`. `seen` are all tasks that nodes have ever had.
    pub fn rewind(&mut self, lost: &View, view: &View, seen: impl Iterator<Item = TaskId>) {
        let state = |view: &View, id| view.task(id).map(|task| (task.node, task.desired, task.status.state));
        let all = lost.tasks().chain(view.tasks()).map(|task| task.id).chain(seen);
        self.rewound.extend(all.filter(|id| state(view, *id).is_none() || state(lost, *id) != state(view, *id)));
    }

    /// As [`Self::excuse`], if a recovery has touched one of the tasks.
    pub fn is_rewound(&self, tasks: &[TaskId]) -> bool {
        self.excuse([("a recovery has rewound the task", tasks.iter().any(|task| self.rewound.contains(task)))])
    }
}

impl Checks {
    /// Reports what `audit` finds in `view`, unless that takes a task which a recovery has touched.
    pub fn audited(&mut self, view: &View, audit: fn(&View) -> Vec<Violation>) {
        for Violation { invariant, detail } in audit(view) {
            let is_rewound =
                |object: &Object| matches!(object, Object::Task(task) if self.exemptions.rewound.contains(&task.id));
            let others = audit(&rewritten(view, |object| Some(object).filter(|object| !is_rewound(object))));
            let is_theirs = others.iter().all(|other| other.invariant != invariant);
            if !self.exemptions.excuse([("the store has tasks from before and after a recovery", is_theirs)]) {
                self.fail(invariant, detail);
            }
        }
    }

    /// Reports a violation by these tasks, unless a recovery has touched one of them.
    pub fn fail_for(&mut self, tasks: &[TaskId], invariant: &'static str, detail: String) {
        if !self.exemptions.is_rewound(tasks) {
            self.fail(invariant, detail);
        }
    }
}
