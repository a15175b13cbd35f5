//! Finds a migration that an undo has taken back, and that a checkout or a pipeline would run again unchanged.

use super::{Harm, Hazard, Proposal};
use crate::model::{Service, ServiceSpec};
use std::sync::Arc;

pub(super) fn undone(proposal: &Proposal<'_>, stack: &str) -> Vec<Hazard> {
    let Some(history) = proposal.before.stack_by_name(stack) else { return Vec::new() };
    let is_new_migration = |new: &&Arc<Service>| {
        let old = proposal.before.service(new.id);
        new.spec.runs_with_release() && old.is_none_or(|old| !old.spec.is_same_version(&new.spec))
    };
    let hazard = |new: &Arc<Service>| {
        let has_it = |spec: &Arc<ServiceSpec>| new.spec.is_same_version(spec);
        let last = history.revisions.iter().find(|revision| revision.service(&new.spec.name).is_some_and(has_it))?;
        history.was_undone(last.number).then(|| Hazard::of(&new.spec, Harm::MigrationUndone { revision: last.number }))
    };
    proposal.written.iter().filter(is_new_migration).filter_map(hazard).collect()
}
