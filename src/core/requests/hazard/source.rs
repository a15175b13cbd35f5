//! Compares what a project is deployed from with the record of its last deploy.

use super::left_behind::{services_of, volumes_with_data};
use super::standing::open_networks;
use super::{Checkout, Harm, Hazard, ProjectDeploy, Proposal, SourceReport};
use crate::model::{ContainerSpec, ProjectSource, Service, Stack};
use crate::store::{Change, View};
use std::collections::BTreeSet;

pub(super) fn hazards(proposal: &Proposal<'_>, deploy: &ProjectDeploy) -> Vec<Hazard> {
    let view = proposal.before;
    let report = &deploy.report;
    let stack = view.stack_by_name(&deploy.stack);
    let last = last_source(view, &deploy.stack);
    let mut harms = Vec::new();
    let kept =
        services_of(&proposal.after, &deploy.stack).filter(|service| !deploy.orphans.contains(&service.spec.name));
    let checkout = Checkout {
        origin: report.source.origin.clone(),
        services: kept.map(|service| service.spec.name.clone()).collect(),
    };
    if let Some(hazard) = other_project(view, &deploy.stack, &checkout).filter(|_| !report.is_stack_named) {
        // All else that differs follows from that.
        return vec![hazard];
    }
    // A removed project whose name another one takes over has nothing to say about that one.
    let last = last.filter(|last| stack.is_some() || is_same_project(last, report) != Some(false));
    // A partial deploy replaces the record too, although it shows nothing of the other services.
    let has_effect = deploy.is_partial || !changes_nothing(proposal);
    if let Some(last) = last {
        // A pipeline forgets no file. It may well lack one that an administrator adds, such as that with the backups.
        if !deploy.is_by_token {
            harms.extend(missing_files(last, &report.source));
            harms.extend(other_variable_files(last, &report.source).filter(|_| has_effect));
        }
        if has_effect && !is_repair(proposal) {
            harms.extend(missing_variables(proposal, last, deploy));
        }
    }
    let is_new = stack.is_none() && last.is_none() && volumes_with_data(view, &deploy.stack).is_empty();
    if is_new && !report.is_stack_named {
        let has_data = |other: &Stack| !volumes_with_data(view, &other.name).is_empty();
        let original = view.stacks().find(|other| runs_project(proposal, other, report) && has_data(other));
        harms.extend(original.map(|original| Harm::StackLeftBehind { stack: original.name.clone() }));
    }
    // An earlier release has deployed the stack without a record. If nothing changes, it has used the same files.
    let is_repeated = stack.is_some() && last.is_none() && changes_nothing(proposal);
    if !is_repeated {
        let empty = ProjectSource::default();
        let last = last.unwrap_or(&empty);
        let is_new = |path: &String| last.files.iter().all(|file| file.path != *path);
        let overrides =
            report.source.files.iter().skip(1).filter(|file| file.is_local && !file.is_named && is_new(&file.path));
        harms.extend(overrides.map(|file| Harm::LocalOverride { path: file.path.clone() }));
        let networks = open_networks(view, &report.source).filter(|network| !last.internal_networks.contains(network));
        harms.extend(networks.map(|network| Harm::NetworkOpen { network: network.clone() }));
    }
    harms.into_iter().map(|harm| Hazard::of_stack(&deploy.stack, harm)).collect()
}

fn is_same_project(recorded: &ProjectSource, report: &SourceReport) -> Option<bool> {
    recorded.origin.as_ref()?.is_same_project(report.source.origin.as_ref()?)
}

/// Of the stack's last deploy, even if it has been removed since.
pub(crate) fn last_source<'a>(view: &'a View, stack: &str) -> Option<&'a ProjectSource> {
    match view.stack_by_name(stack) {
        Some(record) => record.source.as_ref(),
        None => view.removed_project(stack)?.source.as_ref(),
    }
}

/// A hazard if the stack is another project's than the checkout's, whose directory merely has the same name. Many
/// repositories have their compose file in a directory called `docker` or `deploy`.
pub fn other_project(view: &View, stack: &str, checkout: &Checkout) -> Option<Hazard> {
    let recorded = last_source(view, stack)?.origin.as_ref()?;
    let running: Vec<&String> = services_of(view, stack).map(|service| &service.spec.name).collect();
    let is_other = match &checkout.origin {
        Some(origin) => recorded.is_same_project(origin) == Some(false),
        // It may be an unpacked archive of the same project.
        None => {
            !running.is_empty()
                && !checkout.services.is_empty()
                && running.iter().all(|name| !checkout.services.contains(name))
        }
    };
    let has_something = !running.is_empty() || !volumes_with_data(view, stack).is_empty();
    (is_other && has_something).then(|| Hazard::of_stack(stack, Harm::OtherProject))
}

/// Whether it is deployed from the same directory, or from one of the same repository with the same services, as after a
/// move of the compose file. A preview or a copy is not where a project's data lives.
fn runs_project(proposal: &Proposal<'_>, stack: &Stack, report: &SourceReport) -> bool {
    let recorded = stack.source.as_ref().and_then(|source| source.origin.as_ref());
    let Some((recorded, origin)) = recorded.zip(report.source.origin.as_ref()) else { return false };
    let key = |service: &Service| Some(service.spec.compose.as_ref()?.name.clone());
    let has_same_services = || {
        BTreeSet::from_iter(services_of(proposal.before, &stack.name).map(key)) == proposal.created().map(key).collect()
    };
    stack.expires.is_none()
        && stack.data_origin.is_none()
        && recorded.is_same_repository(origin) == Some(true)
        && (recorded.directory == origin.directory || has_same_services())
}

/// A file that git has, and that was found by its name, is gone because somebody has removed it from the project.
fn missing_files(last: &ProjectSource, now: &ProjectSource) -> Vec<Harm> {
    // Naming the files is how one is dropped on purpose. Another one in its place is that of another environment.
    if now.files.iter().any(|file| file.is_named) && !has_new_override(last, now) {
        return Vec::new();
    }
    let needed = last.files.iter().enumerate().filter(|(index, file)| file.is_named || file.is_local && *index > 0);
    let missing = needed.map(|(_, file)| &file.path).filter(|path| now.files.iter().all(|file| file.path != **path));
    // A pasted file has no name.
    missing.filter(|_| !now.files.is_empty()).map(|path| Harm::FileMissing { path: path.clone() }).collect()
}

/// A pipeline may generate a file under a new name each time, but not in the project's directory.
fn is_of_project(path: &str) -> bool {
    !path.starts_with('/') && !path.contains(':')
}

fn has_new_override(last: &ProjectSource, now: &ProjectSource) -> bool {
    let mut overrides = now.files.iter().skip(1).filter(|file| is_of_project(&file.path));
    overrides.any(|file| last.files.iter().all(|known| known.path != file.path))
}

/// `--env-file .env.staging` without `-p` would give production the settings of staging, and so would forgetting
/// `--env-file .env.production`.
fn other_variable_files(last: &ProjectSource, now: &ProjectSource) -> Option<Harm> {
    let [last, now] = [last, now].map(|source| match &source.variable_files[..] {
        [] => vec![".env".to_owned()],
        named => named.to_vec(),
    });
    let is_known = last.iter().chain(&now).all(|path| is_of_project(path));
    (is_known && last != now).then_some(Harm::OtherVariableFiles { last, now })
}

fn changes_content(proposal: &Proposal<'_>) -> bool {
    let mut changes = proposal.txns.iter().flat_map(|txn| &txn.changes);
    changes.any(|change| matches!(change, Change::SecretSpec { .. } | Change::ConfigSpec { .. }))
}

fn changes_nothing(proposal: &Proposal<'_>) -> bool {
    proposal.created().next().is_none()
        && proposal.updates().all(|(old, new)| old.spec == new.spec)
        && !changes_content(proposal)
}

/// Whether the deploy only takes back updates that have failed, as after a mistyped `TAG=...`.
fn is_repair(proposal: &Proposal<'_>) -> bool {
    let takes_back = |(old, new): (&Service, &Service)| {
        let has_failed = old.update_status.as_ref().is_some_and(|status| status.completed.is_none());
        let mut earlier = old.previous_spec.iter().filter(|_| has_failed).map(|previous| (**previous).clone());
        earlier.any(|mut previous| {
            previous.task.force_update = new.spec.task.force_update;
            previous == *new.spec
        })
    };
    !proposal.written.is_empty()
        && !changes_content(proposal)
        && proposal.created().next().is_none()
        && proposal.updates().all(takes_back)
}

fn missing_variables(proposal: &Proposal<'_>, last: &ProjectSource, deploy: &ProjectDeploy) -> Vec<Harm> {
    let report = &deploy.report;
    let unset = report.unset_variables.iter().filter(|name| last.variables.contains(name));
    let mut lists = vec![(None, unset.cloned().collect::<Vec<String>>())];
    for now in &report.source.env_files {
        let Some(then) = last.env_files.iter().find(|file| file.path == now.path) else { continue };
        // An edit of a file that git has is the same in every clone.
        if then.is_local || now.variables.is_empty() {
            let lacking = then
                .variables
                .iter()
                .filter(|name| !now.variables.contains(name) && is_dropped(proposal, deploy, name));
            lists.push((Some(now.path.clone()), lacking.cloned().collect()));
        }
    }
    let lists = lists.into_iter().filter(|(_, names)| !names.is_empty());
    lists.map(|(file, names)| Harm::VariableMissing { names, file }).collect()
}

/// Whether a container would get another value, or none. A variable that has only moved to another place keeps it.
fn is_dropped(proposal: &Proposal<'_>, deploy: &ProjectDeploy, name: &str) -> bool {
    // After `down` there is nothing to compare with.
    if !deploy.is_partial && services_of(proposal.before, &deploy.stack).next().is_none() {
        let has_it = |container: &ContainerSpec| {
            container.secret_env.contains_key(name)
                || container.env.iter().any(|entry| entry.split('=').next() == Some(name))
        };
        return !services_of(&proposal.after, &deploy.stack).any(|service| has_it(&service.spec.task.container));
    }
    proposal.updates().any(|(old, new)| {
        let new = &new.spec.task.container;
        let mut entries = old.spec.task.container.env.iter();
        let entry = entries.find(|entry| entry.split('=').next() == Some(name));
        entry.is_some_and(|entry| !new.env.contains(entry) && !new.secret_env.contains_key(name))
    })
}
