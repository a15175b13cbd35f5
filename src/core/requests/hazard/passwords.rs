//! Finds a database's password that would change in its settings but not in its data. The server's image reads the
//! password only when it creates the database, so the application would be locked out.

use super::left_behind::written_data;
use super::{Harm, Hazard, Proposal};
use crate::database;
use crate::model::{ContainerSpec, Service};
use crate::store::View;
use std::path::Path;

const SECRETS_DIRECTORY: &str = "/run/secrets";

pub(super) fn hazards(proposal: &Proposal<'_>) -> Vec<Hazard> {
    proposal.updates().flat_map(|(old, new)| of_update(proposal, old, new)).collect()
}

fn of_update(proposal: &Proposal<'_>, old: &Service, new: &Service) -> Vec<Hazard> {
    let Some(recipe) = new.spec.recipe() else { return Vec::new() };
    let before = old.task_spec().container;
    let after = new.task_spec().container;
    let has_data =
        database::directories(&after).any(|(mount, _)| written_data(proposal.before, &after, mount).is_some());
    if !has_data {
        return Vec::new();
    }
    // A password that is added or removed is none that the application has logged in with and would lose.
    let changed = |variables: &&[&'static str]| {
        let (_, old_password) = password(proposal.before, &before, variables)?;
        let (variable, new_password) = password(&proposal.after, &after, variables)?;
        (old_password != new_password).then(|| Hazard::of(&new.spec, Harm::DatabasePassword { variable }))
    };
    recipe.password_variables().iter().filter_map(changed).collect()
}

/// The first of these variables that has a value, directly or in the file that `NAME_FILE` names.
fn password(view: &View, container: &ContainerSpec, variables: &[&'static str]) -> Option<(&'static str, Vec<u8>)> {
    variables.iter().find_map(|variable| {
        let file = plain_variable(container, &format!("{variable}_FILE"));
        let secret_file = file.or_else(|| container.secret_env.get(*variable).map(String::as_str));
        let value = match secret_file {
            Some(path) => secret_at(view, container, path)?,
            None => plain_variable(container, variable)?.into(),
        };
        (!value.is_empty()).then_some((*variable, value))
    })
}

fn plain_variable<'a>(container: &'a ContainerSpec, name: &str) -> Option<&'a str> {
    container.env.iter().find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='))
}

/// Without the line ends that the image's shell drops.
fn secret_at(view: &View, container: &ContainerSpec, path: &str) -> Option<Vec<u8>> {
    let absolute = |path: &str| Path::new(SECRETS_DIRECTORY).join(path);
    let reference = container.secrets.iter().find(|secret| absolute(&secret.file.name) == absolute(path))?;
    let mut content = view.secret(reference.id)?.at(reference.version)?.spec.data.expose().clone();
    while content.pop_if(|byte| *byte == b'\n').is_some() {}
    Some(content)
}
