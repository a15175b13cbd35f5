//! What a stack is, by the labels of what there is, and what it was.

use super::Refusal;
use super::outcome::{self, Purpose};
use crate::control::service::{HISTORY_BYTES_MAX, spec_bytes};
use crate::health::progress::Verdict;
use crate::model::*;
use crate::store::{Change, Object, ObjectRef, Precondition, View};
use crate::{StackId, WallTime};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The services of a stack, by id, without its one-off jobs.
pub(super) fn services(view: &View, name: &str) -> Vec<Arc<Service>> {
    let own = |service: &&Arc<Service>| {
        !service.removing && service.spec.task.one_off.is_none() && stack_of(&service.spec.labels) == Some(name)
    };
    view.services().filter(own).cloned().collect()
}

/// The stack of this name. One that only docker's command line deployed is none yet.
pub fn find_stack<'a>(view: &'a View, name: &str) -> Result<&'a Arc<Stack>, Refusal> {
    view.stack_by_name(name).ok_or_else(|| {
        Refusal::NotFound(match present(view, name).is_empty() {
            true => format!("stack {name} not found"),
            false => format!("stack {name} has no history yet: it is recorded from the first \"swarm stack deploy\""),
        })
    })
}

/// All that belongs to a stack now. Its number, time and author are for whoever keeps it.
pub(super) fn present(view: &View, name: &str) -> StackRevision {
    let own = |labels: &Labels| stack_of(labels) == Some(name);
    let mut services: Vec<Arc<ServiceSpec>> =
        services(view, name).iter().map(|service| without_foreign(view, &service.spec, own)).collect();
    services.sort_by(|a, b| a.name.cmp(&b.name));
    let mut networks: BTreeMap<&str, &Arc<Network>> = BTreeMap::new();
    let used = services.iter().flat_map(|spec| &spec.task.networks).filter_map(|used| view.network(used.target));
    let owned = view.networks().filter(|network| !network.removing && own(&network.spec.labels));
    networks.extend(owned.chain(used).map(|network| (network.spec.name.as_str(), network)));
    let networks = networks.into_values().map(|network| StackNetwork {
        id: network.id,
        name: network.spec.name.clone(),
        own: own(&network.spec.labels).then(|| network.spec.clone()),
    });
    let content = |content, version, name: &String, labels: &Labels| StackContent {
        content: ContentVersion { content, version },
        name: name.clone(),
        labels: labels.clone(),
    };
    let secrets = view.secrets().filter(|secret| own(&secret.spec.labels)).map(|secret| {
        content(ContentId::Secret(secret.id), secret.content_version, &secret.spec.name, &secret.spec.labels)
    });
    let configs = view.configs().filter(|config| own(&config.spec.labels)).map(|config| {
        content(ContentId::Config(config.id), config.content_version, &config.spec.name, &config.spec.labels)
    });
    let mut contents: Vec<StackContent> = secrets.chain(configs).collect();
    contents.sort_by(|a, b| (&a.name, a.content.content).cmp(&(&b.name, b.content.content)));
    let newest = view.stack_by_name(name).and_then(|stack| stack.revisions.first());
    let mut free_replicas = newest.map(|newest| newest.free_replicas.clone()).unwrap_or_default();
    free_replicas.retain(|name| services.binary_search_by(|spec| spec.name.cmp(name)).is_ok());
    StackRevision { networks: networks.collect(), contents, services, free_replicas, ..StackRevision::default() }
}

/// The newest revision that the stack matches now.
pub(crate) fn present_revision(view: &View, name: &str) -> Option<u64> {
    let present = present(view, name);
    view.stack_by_name(name)?.revisions.iter().find(|known| known.is_like(&present)).map(|known| known.number)
}

/// Contents that are not the stack's have no version in it: going back takes the newest.
fn without_foreign(view: &View, spec: &Arc<ServiceSpec>, own: impl Fn(&Labels) -> bool) -> Arc<ServiceSpec> {
    let is_foreign = |content: ContentId| match content {
        ContentId::Secret(id) => !view.secret(id).is_some_and(|secret| own(&secret.spec.labels)),
        ContentId::Config(id) => !view.config(id).is_some_and(|config| own(&config.spec.labels)),
    };
    let mut spec = Arc::clone(spec);
    if spec.task.container.contents().any(|(content, _)| is_foreign(content)) {
        let contents = Arc::make_mut(&mut spec).task.container.contents_mut();
        contents.filter(|(content, _)| is_foreign(*content)).for_each(|(_, version)| *version = 0);
    }
    spec
}

/// Whether the stack's newest revision, which has failed or was superseded, is still deployed and runs after all.
pub fn has_recovered(view: &View, stack: &Stack, now: WallTime) -> bool {
    let Some(newest) = stack.revisions.first() else { return false };
    newest.release.as_ref().is_some_and(|release| outcome::verdict(view, release, now) == Verdict::Done)
        && newest.is_same_version(&present(view, &stack.name))
}

/// The stack is the one that the user saw.
pub(super) fn check_seen(view: &View, name: &str, expected: u64) -> Result<(), Refusal> {
    let stack = view.stack_by_name(name);
    if stack.map_or(0..=0, |stack| stack.deployed_version()..=stack.meta.version).contains(&expected) {
        return Ok(());
    }
    let newest = stack.and_then(|stack| stack.revisions.first());
    let by = newest.map(|newest| newest.author.as_str()).filter(|author| !author.is_empty());
    let by = by.map(|author| format!(" by {author}")).unwrap_or_default();
    let became = match newest {
        Some(newest) if newest.release.as_ref().is_some_and(|release| release.is_automatic) => {
            "a release has failed and was rolled back".to_owned()
        }
        Some(newest) => format!("revision {} was deployed{by}", newest.number),
        None => "it was removed".to_owned(),
    };
    Err(Refusal::Overtaken(format!(
        "stack {name} changed during this deploy: {became}; nothing was applied, review the stack and deploy again"
    )))
}

/// The write that keeps `after` as what the stack is, and what it was `before` where that is not kept yet. With it the
/// number of the present revision.
pub(super) fn write(
    deployment: &super::Deployment,
    after: StackRevision,
    id: StackId,
) -> (u64, Option<(Vec<Precondition>, Change)>) {
    let super::Deployment { start: view, name, expires, pasted, protection, .. } = deployment;
    let before = deployment.before.clone();
    let restores = after.restores;
    let old = view.stack_by_name(name);
    let mut revisions = old.map(|stack| stack.revisions.clone()).unwrap_or_default();
    let next = |revisions: &[StackRevision]| revisions.first().map_or(1, |newest| newest.number + 1);
    let has_outcomes = crate::feature::level(view) >= 5;
    let is_found = !matches!(deployment.purpose, Purpose::Revert(_))
        && !before.is_empty()
        && !revisions.iter().any(|known| known.is_like(&before));
    // A count that undoes a scale is a change, even if it is the recorded one.
    let is_repeated = !is_found
        && revisions
            .first()
            .is_some_and(|newest| newest.is_like(&after) && (before.is_like(&after) || !newest.is_like(&before)));
    let mut was_live = false;
    let number = next(&revisions) + u64::from(is_found);
    if let Some(newest) = revisions.first_mut().filter(|_| !is_repeated) {
        was_live = deployment.close(newest, number);
    }
    let mut unproven = revisions.first().filter(|newest| !newest.is_good()).and_then(|newest| newest.release.clone());
    if is_found {
        let release = has_outcomes.then(|| deployment.found_release(revisions.first()));
        unproven.take_if(|_| release.as_ref().is_some_and(|release| release.outcome == Outcome::Good));
        let number = next(&revisions);
        revisions.insert(0, StackRevision { number, written: after.written, found: true, release, ..before.clone() });
    }
    let earlier = if is_repeated { &revisions[1..] } else { &revisions[..] };
    let fallback = outcome::fallback(earlier, &before, was_live);
    let release = has_outcomes.then(|| deployment.open(&after, unproven.as_ref(), fallback));
    match revisions.first_mut() {
        Some(newest) if is_repeated || is_found && before.is_like(&after) => {
            newest.free_replicas = after.free_replicas;
            // Another attempt at a revision that is not good yet gets its own verdict.
            if matches!(newest.outcome(), Some(Outcome::Failed | Outcome::Superseded)) {
                let fallback = fallback.filter(|number| *number != newest.number);
                newest.release = release.map(|release| Release { fallback: release.fallback.and(fallback), ..release });
            }
        }
        newest => {
            // A revision ends with the replica counts that it was scaled to: those are what undoing this one restores.
            if let Some(newest) = newest.filter(|newest| newest.is_like(&before)) {
                newest.services = before.services;
            }
            revisions.insert(0, StackRevision { number, release, ..after });
        }
    }
    let revision = revisions.first().map_or(0, |newest| newest.number);
    let of_data = revisions.iter().find(|known| known.is_like(&deployment.before));
    let checkpoints = match deployment.checkpoint.as_ref().zip(of_data) {
        Some((new, of_data)) => {
            let release = (new.reason == CheckpointReason::Release).then_some(revision);
            crate::backup::checkpoint::with_new(
                view,
                name,
                Checkpoint { revision: of_data.number, release, ..new.clone() },
            )
        }
        None => old.map(|old| old.checkpoints.clone()).unwrap_or_default(),
    };
    let pasted = pasted.after(old.map(AsRef::as_ref), &mut revisions, has_outcomes, restores, &deployment.purpose);
    let unexpired = checkpoints.iter().filter(|checkpoint| !checkpoint.has_expired(deployment.now));
    bound(&mut revisions, view.spec_history_limit(), unexpired.map(|checkpoint| checkpoint.revision));
    let stack = Stack {
        id: old.map_or(id, |old| old.id),
        meta: old.map(|old| old.meta).unwrap_or_default(),
        name: name.clone(),
        revisions,
        expires: *expires,
        pasted,
        source: protection.source.clone().or_else(|| old?.source.clone()),
        kept_guards: protection.kept_guards.iter().filter(|_| crate::feature::level(view) >= 5).cloned().collect(),
        outcome_only_since: None,
        checkpoints,
        data_origin: deployment.data_origin.clone(),
    };
    match old {
        Some(old) if Stack { outcome_only_since: None, ..Stack::clone(old) } == stack => (revision, None),
        Some(old) => {
            let seen = Precondition::Version(ObjectRef::Stack(old.id), old.meta.version);
            (revision, Some((vec![seen], Change::Replace(Object::Stack(Arc::new(stack))))))
        }
        None => (revision, Some((Vec::new(), Change::Create(Object::Stack(Arc::new(stack)))))),
    }
}

/// Keeps the present one and so many before it, fewer when they are large: a stack is written as a whole. The revision
/// that the present one falls back to stays beyond that, and so do those of the checkpoints, while they fit.
fn bound(revisions: &mut Vec<StackRevision>, limit: u32, of_checkpoints: impl Iterator<Item = u64>) {
    let fallback = revisions.first().and_then(|newest| newest.release.as_ref()?.fallback);
    let find = |number: u64| revisions.iter().find(|revision| revision.number == number).cloned();
    let needed: Vec<StackRevision> = fallback.into_iter().chain(of_checkpoints).filter_map(find).collect();
    truncate(revisions, limit);

    let mut bytes = 0;
    for revision in needed {
        if revisions.iter().any(|kept| kept.number == revision.number) {
            continue;
        }
        bytes += part_bytes(&revision).sum::<usize>();
        if bytes + part_bytes(&revisions[0]).sum::<usize>() <= 2 * HISTORY_BYTES_MAX {
            revisions.push(revision);
        }
    }
    revisions.sort_by_key(|revision| std::cmp::Reverse(revision.number));
}

fn truncate(revisions: &mut Vec<StackRevision>, limit: u32) {
    revisions.truncate(usize::try_from(limit).unwrap_or(usize::MAX).saturating_add(1));
    if revisions.len() <= 1 {
        return;
    }
    let mut bytes = 0usize;
    let mut fits = |part: usize| {
        bytes += part;
        bytes <= HISTORY_BYTES_MAX
    };
    let fitting = revisions.iter().take_while(|revision| part_bytes(revision).all(&mut fits)).count();
    revisions.truncate(fitting.max(1));
}

/// The estimated sizes of a revision's parts. Lazy, because each costs a serialization.
pub(super) fn part_bytes(revision: &StackRevision) -> impl Iterator<Item = usize> {
    let networks = serde_json::to_vec(&revision.networks).map_or(HISTORY_BYTES_MAX, |json| json.len());
    let contents = serde_json::to_vec(&revision.contents).map_or(HISTORY_BYTES_MAX, |json| json.len());
    let file = revision.pasted.as_ref().map_or(0, PastedFile::bytes);
    [networks, contents, file].into_iter().chain(revision.services.iter().map(|spec| spec_bytes(spec)))
}
