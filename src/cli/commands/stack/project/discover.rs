//! Finds a project's compose files as Docker Compose does.

use super::super::files::{FileArgs, environment};
use crate::error::{CliError, Result};
use crate::output::warnings::warn;
use compose::Dialect;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use swarm_model::warning::WarningCode;

/// In the order of preference.
const NAMES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
const OVERRIDES: [&str; 4] =
    ["compose.override.yml", "compose.override.yaml", "docker-compose.override.yml", "docker-compose.override.yaml"];

/// Adds the compose files to `args`, if the command line names none. Returns whether they were found by their default
/// names.
pub fn complete(args: &mut FileArgs) -> Result<bool> {
    let current = std::env::current_dir().map_err(|error| CliError::file("read", Path::new("."), &error))?;
    complete_in(args, &current, &environment())
}

fn complete_in(args: &mut FileArgs, current: &Path, shell: &BTreeMap<String, String>) -> Result<bool> {
    if !args.compose_files.is_empty() {
        return Ok(false);
    }
    let env = args.variables(shell, current, Dialect::Compose)?.environment;
    if let Some(listed) = env.get("COMPOSE_FILE").filter(|listed| !listed.is_empty()) {
        let default = if cfg!(windows) { ";" } else { ":" };
        let separator = env.get("COMPOSE_PATH_SEPARATOR").filter(|it| !it.is_empty()).map_or(default, String::as_str);
        args.compose_files = listed.split(separator).map(PathBuf::from).collect();
        // The file that names them applies too, over the one in their directory.
        let own = args.compose_files[0].with_file_name(".env");
        if args.env_files.is_empty() && !shell.contains_key("COMPOSE_FILE") && !shell.contains_key("COMPOSE_ENV_FILES")
        {
            args.env_files = [current.join(own), current.join(".env")].into_iter().filter(|it| it.is_file()).collect();
            args.env_files.dedup();
        }
        return Ok(false);
    }
    // A pushed commit is unpacked into a temporary directory, whose parents are not the user's.
    let depth = if super::git::pushed().is_some() { 1 } else { usize::MAX };
    for directory in current.ancestors().take(depth) {
        let shown = |name: &str| if directory == current { PathBuf::from(name) } else { directory.join(name) };
        let first = |names: [&str; 4]| {
            let found: Vec<&str> = names.into_iter().filter(|name| directory.join(name).is_file()).collect();
            if let [used, ignored @ ..] = found.as_slice()
                && !ignored.is_empty()
            {
                warn(WarningCode::LikelyMistake, format!("using {used}, and not {}", ignored.join(" or ")));
            }
            found.first().map(|name| shown(name))
        };
        if let Some(file) = first(NAMES) {
            args.compose_files = [file].into_iter().chain(first(OVERRIDES)).collect();
            return Ok(true);
        }
    }
    Err(CliError::hinted(
        format!("no compose.yaml or docker-compose.yml in {} or above it", current.display()),
        "run this in your project's directory, or name the file with -f",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The files that are found from `below` in a directory with these files, relative to it.
    fn found(files: &[(&str, &str)], below: &str) -> Vec<String> {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(root.path().join(below)).unwrap();
        files.iter().for_each(|(name, text)| std::fs::write(root.path().join(name), text).unwrap());
        let mut args = FileArgs::of(&[]);
        complete_in(&mut args, &root.path().join(below), &BTreeMap::new()).unwrap();
        let relative = |path: &PathBuf| path.strip_prefix(root.path()).unwrap_or(path).display().to_string();
        args.compose_files.iter().map(relative).collect()
    }

    #[test]
    fn the_preferred_file_is_found_here_or_above_with_its_override() {
        let files = [("docker-compose.yml", ""), ("compose.yaml", ""), ("docker-compose.override.yml", "")];
        for below in ["", "src/app"] {
            assert_eq!(found(&files, below), ["compose.yaml", "docker-compose.override.yml"]);
        }
    }

    #[test]
    fn the_env_file_can_name_the_files() {
        let env = "COMPOSE_FILE=a.yml,b.yml\r\nCOMPOSE_PATH_SEPARATOR=,\r\n";
        assert_eq!(found(&[("compose.yaml", ""), (".env", env)], ""), ["a.yml", "b.yml"]);
    }
}
