//! What a service was before, to go back to.

use super::{Service, ServiceSpec, SpecRecord, UpdateState};
use std::sync::Arc;

const FAILED_VERSIONS_MAX: usize = 100;

impl Service {
    /// Makes `spec` the present one and remembers the one before, of which the newest `limit` are kept. Versions and
    /// status are the caller's; the version of the task that is remembered is the one before the call.
    ///
    /// No spec is there twice: what is gone back to leaves the history, and what changes nothing adds nothing.
    pub fn put_spec(&mut self, spec: Arc<ServiceSpec>, limit: u32) {
        self.scaled = self.scaled_under(&spec);
        let old = std::mem::replace(&mut self.spec, spec);
        if old == self.spec {
            return;
        }
        let record = SpecRecord {
            spec: old,
            spec_version: self.spec_version,
            written: self.spec_written,
            revision: self.revision,
        };
        self.history.retain(|known| known.spec != self.spec);
        self.history.insert(0, record);
        self.history.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
        self.revision += 1;
    }

    /// Records how `version` was doing when it was replaced.
    pub fn note_outcome(&mut self, version: u64, has_failed: bool) {
        self.failed_versions.retain(|other| *other != version);
        if has_failed {
            self.failed_versions.insert(0, version);
            self.failed_versions.truncate(FAILED_VERSIONS_MAX);
        }
    }

    /// Whether the spec that a client read at object version `read` is still the present one, except that the service
    /// has since taken newer contents of its secrets or configs. An update based on that read overwrites nobody's change.
    ///
    /// `docker stack deploy` needs this: it updates a secret, lists the services, and then updates each of them, while
    /// the leader is already rolling out the secret.
    pub fn only_took_contents_since(&self, read: u64) -> bool {
        // The autoscaler's count is shown as part of the spec, and has no history.
        if read > self.meta.version || self.scaled.is_some() {
            return false;
        }
        let mut newer = &self.spec;
        for (record, revision) in self.history.iter().zip((0..self.revision).rev()) {
            if record.revision != revision || !has_newer_contents_only(newer, &record.spec) {
                return false;
            }
            if record.written.index <= read {
                return true;
            }
            newer = &record.spec;
        }
        false
    }

    /// Whether a rollback is under way or paused.
    pub fn is_rolling_back(&self) -> bool {
        self.update_status.as_ref().is_some_and(|status| match status.state {
            UpdateState::RollbackStarted | UpdateState::RollbackPaused => true,
            UpdateState::Updating | UpdateState::Paused | UpdateState::Completed | UpdateState::RollbackCompleted => {
                false
            }
        })
    }

    /// The settings for replacing its tasks: the rollback's while it is rolling back.
    pub fn update_config(&self) -> super::UpdateConfig {
        if self.is_rolling_back() { self.spec.rollback_config() } else { self.spec.update.clone().unwrap_or_default() }
    }

    /// How many slots the update that goes on may reach before it is promoted; `None` when nothing holds it.
    pub fn canaries(&self) -> Option<u64> {
        let status = self.update_status.as_ref().filter(|status| status.spec_version == self.spec_version)?;
        let held = match status.state {
            UpdateState::Updating | UpdateState::Paused => !status.promoted,
            UpdateState::Completed
            | UpdateState::RollbackStarted
            | UpdateState::RollbackPaused
            | UpdateState::RollbackCompleted => false,
        };
        let canary = self.spec.update.as_ref().map_or(0, |update| update.canary);
        (held && canary > 0).then_some(canary)
    }

    /// The analysis of the canaries that hold the update.
    pub fn canary_analysis(&self) -> Option<&super::CanaryAnalysis> {
        self.canaries().and(self.spec.update.as_ref())?.canary_analysis.as_deref()
    }
}

fn has_newer_contents_only(newer: &ServiceSpec, older: &ServiceSpec) -> bool {
    let mut raised = older.clone();
    for ((_, version), (_, new)) in raised.task.container.contents_mut().zip(newer.task.container.contents()) {
        *version = new.max(*version);
    }
    raised == *newer
}
