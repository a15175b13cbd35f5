//! The names of what the files take from outside themselves: variables and env files.

use super::Stack;
use super::interpolate::Environment;
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::hazard::SourceReport;
use swarm_model::model::{EnvFile, ProjectSource};

/// Collected while the files are read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inputs {
    with_value: BTreeSet<String>,
    unset: BTreeSet<String>,
    /// The names of their variables, by absolute path.
    env_files: BTreeMap<String, BTreeSet<String>>,
    /// The host paths that `x-mounts` marks as `host`.
    pub(crate) shared_paths: BTreeSet<String>,
}

impl Inputs {
    /// A variable that is set to an empty value is in neither list: that is how a user drops it on purpose.
    pub fn variable(&mut self, name: &str, env: &Environment) {
        match env.get(name) {
            None => self.unset.insert(name.to_owned()),
            Some(value) => !value.is_empty() && self.with_value.insert(name.to_owned()),
        };
    }

    pub(crate) fn env_file<'a>(&mut self, path: String, names: impl Iterator<Item = &'a String>) {
        self.env_files.entry(path).or_default().extend(names.cloned());
    }
}

impl Stack {
    /// What the files tell of the project's source. Only a client can add the repository and the files' own names.
    pub fn source_report(&self) -> SourceReport {
        let Inputs { with_value, unset, env_files, shared_paths } = self.inputs.clone();
        let env_file =
            |(path, names)| EnvFile { path, is_local: false, variables: Vec::from_iter::<BTreeSet<_>>(names) };
        let internal_networks = self.networks.iter().filter(|network| network.internal);
        // An included file has variables of its own, so a name may be set for one file and not for another.
        let unset_variables = unset.difference(&with_value).cloned().collect();
        let source = ProjectSource {
            variables: with_value.into_iter().collect(),
            env_files: env_files.into_iter().map(env_file).collect(),
            shared_paths: shared_paths.into_iter().collect(),
            internal_networks: internal_networks.map(|network| network.name.clone()).collect(),
            ..ProjectSource::default()
        };
        SourceReport { source, unset_variables, is_stack_named: false }
    }
}
