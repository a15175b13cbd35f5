//! Finds secrets that a rollback or an old checkout would return to an earlier value. A secret is often replaced
//! because it has leaked.

use super::{Harm, Hazard, Proposal};
use crate::SecretId;
use crate::model::{ContentId, ContentVersion, Outcome, Service, stack_of};
use crate::store::{Change, ObjectRef, View};
use std::collections::BTreeMap;

pub(super) fn reverted(proposal: &Proposal<'_>) -> Vec<Hazard> {
    let view = proposal.before;
    let mut found = BTreeMap::new();
    for (old, new) in proposal.updates() {
        for wanted in &new.spec.task.container.secrets {
            let mut running = old.spec.task.container.secrets.iter();
            if running.any(|running| running.id == wanted.id && running.version > wanted.version) {
                found.insert(wanted.id, Hazard::of(&new.spec, Harm::SecretReverted { secret: wanted.name.clone() }));
            }
        }
    }
    for change in proposal.txns.iter().flat_map(|txn| &txn.changes) {
        let Change::SecretSpec { secret: id, spec: wanted } = change else { continue };
        let Some(secret) = view.secret(*id).filter(|secret| secret.spec.data != wanted.data) else { continue };
        let stack = stack_of(&wanted.labels).unwrap_or_default();
        let was_given_up =
            |version| !was_rolled_back(view, stack, ContentVersion { content: ContentId::Secret(*id), version });
        if secret.older.iter().any(|older| older.data == wanted.data && was_given_up(older.version)) {
            found.insert(*id, Hazard::of_stack(stack, Harm::SecretReverted { secret: wanted.name.clone() }));
        }
    }
    found.into_iter().filter(|(id, _)| is_adopted(view, *id)).map(|(_, hazard)| hazard).collect()
}

/// Whether only releases that have failed had this content. Nobody has replaced it then, and their fix brings it again.
fn was_rolled_back(view: &View, stack: &str, content: ContentVersion) -> bool {
    let revisions = view.stack_by_name(stack).into_iter().flat_map(|stack| &stack.revisions);
    let mut having = revisions.filter(|revision| revision.contents.iter().any(|it| it.content == content)).peekable();
    having.peek().is_some() && having.all(|revision| revision.outcome() == Some(Outcome::Failed))
}

/// Whether the services run with the newest value. Going back from one that does not work is a repair.
fn is_adopted(view: &View, secret: SecretId) -> bool {
    let has_trouble = |service: &Service| {
        let is_unfinished = service.update_status.as_ref().is_some_and(|status| status.completed.is_none());
        is_unfinished || service.held.iter().any(|held| held.content == ContentId::Secret(secret))
    };
    !view.users(ObjectRef::Secret(secret)).any(|service| has_trouble(service))
}
