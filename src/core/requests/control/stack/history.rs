//! What a stack is, by the labels of what there is, and what it was.

use super::Refusal;
use crate::StackId;
use crate::control::service::{HISTORY_BYTES_MAX, spec_bytes};
use crate::model::*;
use crate::store::{Change, Object, ObjectRef, Precondition, View};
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

/// The stack is the one that the user saw.
pub(super) fn check_seen(view: &View, name: &str, expected: u64) -> Result<(), Refusal> {
    let stack = view.stack_by_name(name);
    if stack.map_or(0, |stack| stack.meta.version) == expected {
        return Ok(());
    }
    let newest = stack.and_then(|stack| stack.revisions.first());
    let by = newest.map(|newest| newest.author.as_str()).filter(|author| !author.is_empty());
    let by = by.map(|author| format!(" by {author}")).unwrap_or_default();
    let became = match newest {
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
    let old = view.stack_by_name(name);
    let mut revisions = old.map(|stack| stack.revisions.clone()).unwrap_or_default();
    let next = |revisions: &[StackRevision]| revisions.first().map_or(1, |newest| newest.number + 1);
    if !before.is_empty() && !revisions.iter().any(|known| known.is_like(&before)) {
        let number = next(&revisions);
        revisions.insert(0, StackRevision { number, written: after.written, found: true, ..before.clone() });
    }
    match revisions.first_mut() {
        // A count that undoes a scale is a change, even if it is the recorded one.
        Some(newest) if newest.is_like(&after) && (before.is_like(&after) || !newest.is_like(&before)) => {
            newest.free_replicas = after.free_replicas
        }
        newest => {
            // A revision ends with the replica counts that it was scaled to: those are what undoing this one restores.
            if let Some(newest) = newest.filter(|newest| newest.is_like(&before)) {
                newest.services = before.services;
            }
            let number = next(&revisions);
            revisions.insert(0, StackRevision { number, ..after });
        }
    }
    let revision = revisions.first().map_or(0, |newest| newest.number);
    bound(&mut revisions, view.spec_history_limit());
    let pasted = pasted.after(old.and_then(|old| old.pasted.as_ref()), revision);
    let stack = Stack {
        id: old.map_or(id, |old| old.id),
        meta: old.map(|old| old.meta).unwrap_or_default(),
        name: name.clone(),
        revisions,
        expires: *expires,
        pasted,
        source: protection.source.clone().or_else(|| old?.source.clone()),
        kept_guards: protection.kept_guards.iter().filter(|_| crate::feature::level(view) >= 5).cloned().collect(),
    };
    match old {
        Some(old) if **old == stack => (revision, None),
        Some(old) => {
            let seen = Precondition::Version(ObjectRef::Stack(old.id), old.meta.version);
            (revision, Some((vec![seen], Change::Replace(Object::Stack(Arc::new(stack))))))
        }
        None => (revision, Some((Vec::new(), Change::Create(Object::Stack(Arc::new(stack)))))),
    }
}

/// Keeps the present one and so many before it, fewer when they are large: a stack is written as a whole.
fn bound(revisions: &mut Vec<StackRevision>, limit: u32) {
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
    [networks, contents].into_iter().chain(revision.services.iter().map(|spec| spec_bytes(spec)))
}
