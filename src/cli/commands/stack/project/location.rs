//! The flags that say which project is meant, and the project that they lead to.

use super::super::deploy::{self, DeployArgs};
use super::super::files::{FileArgs, PROFILES, Sources};
use super::super::images::ImageArgs;
use super::{discover, git};
use crate::error::{CliError, Result};
use crate::output::warnings::show;
use clap::Args;
use compose::{Dialect, Loaded, Places, Stack};
use std::path::PathBuf;
use swarm_model::warning::Warning;

#[derive(Clone, Debug, Default, Args)]
pub struct Location {
    /// Compose file; later files override earlier ones (repeatable) [default: $COMPOSE_FILE, else compose.yaml or
    /// docker-compose.yml and its override file, in this directory or above]
    #[arg(short, long = "file", value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Name of the stack [default: $COMPOSE_PROJECT_NAME, else the name in the files, else that of their directory]
    #[arg(short, long, value_name = "NAME")]
    project_name: Option<String>,
    /// File of variables to substitute in the compose files (repeatable) [default: .env next to the first one]
    #[arg(long = "env-file", value_name = "FILE")]
    env_files: Vec<PathBuf>,
    /// Enable a compose profile, or * for all (repeatable) [default: $COMPOSE_PROFILES]
    #[arg(long = "profile", value_name = "NAME")]
    profiles: Vec<String>,
    /// Let the compose files run the programs that their secrets name in x-command
    #[arg(long, global = true)]
    allow_commands: bool,
}

/// A project's files, read but not yet checked.
pub struct Files {
    pub name: String,
    /// The user chose the name, with `-p` or a variable.
    pub is_named: bool,
    /// The compose files were found by their default names.
    pub is_discovered: bool,
    pub sources: Sources,
    args: FileArgs,
}

/// A project as its files describe it.
pub struct Project {
    pub files: Files,
    pub stack: Stack,
    pub places: Places,
    /// They have been shown, except for those that need `--verbose`.
    pub warnings: Vec<Warning>,
}

impl Location {
    pub fn open(&self) -> Result<Files> {
        let Self { files: compose_files, project_name, env_files, profiles, allow_commands } = self.clone();
        let mut args = FileArgs { compose_files, env_files, profiles, allow_commands };
        let is_discovered = discover::complete(&mut args)?;
        let mut sources = args.read_as(Dialect::Compose)?;
        sources.disk.fallback = git::pushed().map(|pushed| pushed.work_tree);
        let is_set = |variable: &str| sources.env.get(variable).is_some_and(|value| !value.is_empty());
        let is_named = project_name.is_some() || is_set("COMPOSE_PROJECT_NAME");
        let name = project_name.unwrap_or_else(|| compose::project_name(&sources.files, &sources.env, &sources.disk));
        Ok(Files { name, is_named, is_discovered, sources, args })
    }

    /// `None` if the user has named the project.
    pub fn open_unless_named(&self) -> Result<Option<Files>> {
        let files = self.project_name.is_none().then(|| self.open()).transpose()?;
        Ok(files.filter(|files| !files.is_named))
    }

    /// With `-p`, this needs no files.
    pub fn name(&self) -> Result<String> {
        let name = self.project_name.clone().map_or_else(|| self.open().map(|files| files.name), Ok)?;
        let invalid = |why| CliError::hinted(format!("project {name:?}: {why}"), "choose a name with -p");
        swarm_model::spec::stack_name(&name).map_err(invalid)?;
        Ok(name)
    }
}

impl Files {
    /// Of the compose files.
    pub fn paths(&self) -> &[PathBuf] {
        &self.args.compose_files
    }

    /// The names in the cluster of the services whose profiles are not enabled.
    pub fn disabled(&self) -> Vec<String> {
        let Sources { files, env, disk, .. } = &self.sources;
        let disabled = compose::disabled_services(&self.name, files, env, disk);
        disabled.keys().map(|key| compose::compose_service_name(&self.name, key)).collect()
    }

    /// Enables the profiles of the services with these keys, as Compose does for those on its command line.
    pub fn enabling(mut self, keys: &[String]) -> Self {
        let Sources { files, env, disk, .. } = &mut self.sources;
        let disabled = compose::disabled_services(&self.name, files, env, disk);
        for profile in keys.iter().filter_map(|key| disabled.get(key)).flatten() {
            env.entry(PROFILES.to_owned()).or_default().extend([",", profile]);
        }
        self
    }

    pub fn load(self) -> Result<Project> {
        let Loaded { mut stack, places, warnings } = deploy::loaded(&self.sources, Some(&self.name))?;
        self.sources.env_references.iter().for_each(|name| stack.inputs.variable(name, &self.sources.env));
        show(&warnings);
        Ok(Project { files: self, stack, places, warnings })
    }

    /// Without secrets and configs, so that it runs no command and needs none of their files.
    pub fn outline(&self) -> Result<Stack> {
        let Sources { files, env, disk, .. } = &self.sources;
        Ok(compose::load_for_build(Some(&self.name), files, env, disk).map_err(super::super::files::failure)?.stack)
    }

    /// Those of a deploy that builds nothing and waits. `pull`: see [`ImageArgs::as_compose`].
    pub fn options(&self, pull: bool) -> DeployArgs {
        let planned =
            DeployArgs::planned(self.args.clone(), false, ImageArgs::as_compose(pull), Some(self.name.clone()));
        DeployArgs { detach: false, quiet: false, ..planned }
    }
}
