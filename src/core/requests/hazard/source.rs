//! Compares what a project is deployed from with the record of its last deploy.

use super::left_behind::volumes_with_data;
use super::standing::open_networks;
use super::{Harm, Hazard, ProjectDeploy, Proposal};
use crate::model::{ProjectSource, Service, Stack};
use crate::store::Change;
use serde::{Deserialize, Serialize};

/// What only the client knows of a deploy: the field `Source` of its request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct SourceReport {
    /// Recorded for the next deploy.
    #[serde(rename = "Project")]
    pub source: ProjectSource,
    /// The variables that the files use and that are not set, not even to an empty value.
    pub unset_variables: Vec<String>,
    /// The user chose the stack's name for this deploy. Otherwise it comes from the directory or the files.
    pub is_stack_named: bool,
}

pub(super) fn hazards(proposal: &Proposal<'_>, deploy: &ProjectDeploy) -> Vec<Hazard> {
    let view = proposal.before;
    let report = &deploy.report;
    let stack = view.stack_by_name(&deploy.stack);
    let last = stack.and_then(|stack| stack.source.as_ref());
    let mut harms = Vec::new();
    if let Some(last) = last {
        if is_other_project(last, report) {
            // All else that differs follows from that.
            return vec![Hazard::of_stack(&deploy.stack, Harm::OtherProject)];
        }
        // A pipeline forgets no file. It may well lack one that an administrator adds, such as that with the backups.
        if !deploy.is_by_token {
            harms.extend(missing_files(last, &report.source));
        }
        if !is_repair(proposal) {
            harms.extend(missing_variables(proposal, last, report));
        }
    }
    if stack.is_none() && !report.is_stack_named {
        let original =
            view.stacks().find(|other| runs_project(other, report) && !volumes_with_data(view, &other.name).is_empty());
        harms.extend(original.map(|original| Harm::StackLeftBehind { stack: original.name.clone() }));
    }
    // An earlier release has deployed the stack without a record. If nothing changes, it has used the same files.
    let is_unchanged = proposal.created().next().is_none() && proposal.updates().all(|(old, new)| old.spec == new.spec);
    let is_repeated = stack.is_some() && last.is_none() && is_unchanged;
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

/// Many repositories have their compose file in a directory called `docker` or `deploy`.
fn is_other_project(last: &ProjectSource, report: &SourceReport) -> bool {
    !report.is_stack_named && is_same_project(last, report) == Some(false)
}

/// A preview is not where a project's data lives.
fn runs_project(stack: &Stack, report: &SourceReport) -> bool {
    stack.expires.is_none() && stack.source.as_ref().and_then(|source| is_same_project(source, report)) == Some(true)
}

/// A file that git has, and that was found by its name, is gone because somebody has removed it from the project.
fn missing_files(last: &ProjectSource, now: &ProjectSource) -> Vec<Harm> {
    if now.files.iter().any(|file| file.is_named) {
        return Vec::new();
    }
    let needed = last.files.iter().enumerate().filter(|(index, file)| file.is_named || file.is_local && *index > 0);
    let missing = needed.map(|(_, file)| &file.path).filter(|path| now.files.iter().all(|file| file.path != **path));
    // A pasted file has no name.
    missing.filter(|_| !now.files.is_empty()).map(|path| Harm::FileMissing { path: path.clone() }).collect()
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
    let mut changes = proposal.txns.iter().flat_map(|txn| &txn.changes);
    let changes_content = changes.any(|change| matches!(change, Change::SecretSpec { .. } | Change::ConfigSpec { .. }));
    !proposal.written.is_empty()
        && !changes_content
        && proposal.created().next().is_none()
        && proposal.updates().all(takes_back)
}

fn missing_variables(proposal: &Proposal<'_>, last: &ProjectSource, report: &SourceReport) -> Vec<Harm> {
    let unset = report.unset_variables.iter().filter(|name| last.variables.contains(name));
    let mut lists = vec![(None, unset.cloned().collect::<Vec<String>>())];
    for now in &report.source.env_files {
        let Some(then) = last.env_files.iter().find(|file| file.path == now.path) else { continue };
        // An edit of a file that git has is the same in every clone.
        if then.is_local || now.variables.is_empty() {
            let lacking =
                then.variables.iter().filter(|name| !now.variables.contains(name) && is_dropped(proposal, name));
            lists.push((Some(now.path.clone()), lacking.cloned().collect()));
        }
    }
    let lists = lists.into_iter().filter(|(_, names)| !names.is_empty());
    lists.map(|(file, names)| Harm::VariableMissing { names, file }).collect()
}

/// Whether a container would get another value, or none. A variable that has only moved to another place keeps it.
fn is_dropped(proposal: &Proposal<'_>, name: &str) -> bool {
    proposal.updates().any(|(old, new)| {
        let new = &new.spec.task.container;
        let mut entries = old.spec.task.container.env.iter();
        let entry = entries.find(|entry| entry.split('=').next() == Some(name));
        entry.is_some_and(|entry| !new.env.contains(entry) && !new.secret_env.contains_key(name))
    })
}
