//! Scheduled jobs: every due time is accounted for exactly once, and the mutations that break this.

use crate::check::{Checks, RUNS_KEPT, RUNS_ONCE};
use std::collections::BTreeSet;
use swarm_core::model::Service;
use swarm_core::schedule::Calendar;
use swarm_core::store::{Change, Txn};
use swarm_core::{ServiceId, WallTime};

/// The due times at which runs have started.
pub type Started = BTreeSet<(ServiceId, WallTime)>;

/// Beyond this many due times in one step, skipped ones are not counted exactly.
const COUNTED_MAX: usize = 1000;

impl Checks {
    pub fn runs_changed(&mut self, old: &Service, new: &Service) {
        let Some(Ok(calendar)) = new.spec.schedule.as_ref().map(Calendar::of) else { return };
        let (name, before) = (&new.spec.name, old.job.unwrap_or_default().iteration);
        let started: Vec<_> =
            new.runs.active.iter().filter(|run| run.iteration > before).filter_map(|run| run.due).collect();
        for due in &started {
            if !self.started.insert((new.id, *due)) {
                self.fail(RUNS_ONCE, format!("{name} runs again for {due:?}"));
            }
        }
        if old.runs.basis != new.runs.basis {
            return;
        }
        let all = std::iter::successors(calendar.next(old.runs.cursor), |due| calendar.next(*due));
        let passed = all.take_while(|due| *due <= new.runs.cursor).take(COUNTED_MAX).count() as u64;
        let recorded = started.len() as u64 + new.runs.skipped.saturating_sub(old.runs.skipped);
        if recorded < passed {
            self.fail(RUNS_KEPT, format!("{name}: {passed} due times passed, {recorded} started or were skipped"));
        }
    }
}

/// When a run ends, the leader forgets that it was due.
pub fn forget_runs(txns: &mut [Txn]) {
    for change in txns.iter_mut().flat_map(|txn| &mut txn.changes) {
        if let Change::ServiceRuns { runs, .. } = change
            && runs.ended.pop().is_some()
        {
            runs.cursor = WallTime(runs.cursor.0 - 1000);
        }
    }
}

/// After an outage, the leader counts the earlier due times as skipped, and does not start the last.
pub fn drop_late_runs(txns: &mut [Txn]) {
    for change in txns.iter_mut().flat_map(|txn| &mut txn.changes) {
        if let Change::ServiceRuns { runs, .. } = change
            && runs.skipped > 0
        {
            runs.active.clear();
        }
    }
}
