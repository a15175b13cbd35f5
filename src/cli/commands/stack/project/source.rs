//! Reports what a project is deployed from. The manager compares that with the last deploy.

use super::super::path;
use super::git;
use super::ignored::Repository;
use super::location::{Location, Project};
use crate::client::Client;
use crate::error::{CliError, Result};
use std::path::Path;
use swarm_model::hazard::{Checkout, SourceReport};
use swarm_model::model::{ComposeFile, EnvFile};

pub fn report(project: &Project, repository: &Repository) -> Result<SourceReport> {
    let root = project.files.sources.disk.root();
    let absolute = |path: &Path| std::path::absolute(path).map_err(|error| CliError::file("find", path, &error));
    let files = project.files.paths().iter().map(|path| absolute(path)).collect::<Result<Vec<_>>>()?;
    let is_tracked = |path: &Path| repository.tracked(path).next().is_some();
    // Before the first commit, no file is tracked, and only the patterns tell which ones will be.
    let is_committed = files.first().is_some_and(|first| is_tracked(first));
    let is_local = |path: &Path| -> Result<bool> {
        let is_ignored = || {
            Ok(repository.matches(path, false)? || path.parent().map_or(Ok(false), |above| repository.covers(above))?)
        };
        Ok(!is_tracked(path)
            && (is_committed || is_ignored().map_err(|error: std::io::Error| CliError::file("read", path, &error))?))
    };
    let relative = |path: &Path| path.strip_prefix(root).unwrap_or(path).display().to_string().replace('\\', "/");

    let mut report = project.stack.source_report();
    report.is_stack_named = project.files.is_named;
    report.source.origin = git::origin_of(root);
    for path in &files {
        let file =
            ComposeFile { path: relative(path), is_named: !project.files.is_discovered, is_local: is_local(path)? };
        report.source.files.push(file);
    }
    for EnvFile { path, is_local: local, .. } in &mut report.source.env_files {
        *local = is_local(Path::new(path))?;
        *path = relative(Path::new(path));
    }
    for name in &project.files.sources.named_env_files {
        report.source.variable_files.push(relative(&absolute(name)?));
    }
    Ok(report)
}

/// Fails if the stack that has the name of this directory is another project's.
pub async fn check_checkout(client: &Client, location: &Location) -> Result<()> {
    client.require_progress()?;
    let Some(files) = location.open_unless_named()? else { return Ok(()) };
    // Files with an error must not keep anybody from stopping a project.
    let services = files.outline().map(|stack| stack.services).unwrap_or_default();
    let checkout = Checkout {
        origin: git::origin_of(files.sources.disk.root()),
        services: services.into_iter().map(|service| service.spec.name).collect(),
    };
    client.post(&path(&files.name, "/check-checkout"), &[], Some(&serde_json::json!(checkout))).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser as _;

    #[derive(clap::Parser)]
    struct Line {
        #[command(flatten)]
        location: Location,
    }

    #[test]
    fn files_that_other_clones_lack_are_local() {
        let checkout = tempfile::tempdir().unwrap();
        let script = "git init -q && mkdir app && cd app && echo 'services: {web: {image: x, env_file: [a.env, b.env]}}' > compose.yaml \
            && touch a.env && git add . && git -c user.name=dev -c user.email=dev@example.com commit -qm first \
            && echo B=1 > b.env && echo 'services: {}' > mine.yaml";
        assert!(
            std::process::Command::new("sh").args(["-c", script]).current_dir(&checkout).status().unwrap().success()
        );
        let directory = checkout.path().join("app");
        let [first, second] = ["compose.yaml", "mine.yaml"].map(|name| directory.join(name).display().to_string());
        let project =
            Line::parse_from(["deploy", "-f", &first, "-f", &second]).location.open().unwrap().load().unwrap();

        let SourceReport { source, is_stack_named, .. } = report(&project, &Repository::of(&directory)).unwrap();
        let files = source.files.iter().map(|file| (file.path.as_str(), file.is_local));
        let env_files = source.env_files.iter().map(|file| (file.path.as_str(), file.is_local));
        let expected = [("compose.yaml", false), ("mine.yaml", true), ("a.env", false), ("b.env", true)];
        assert_eq!(Vec::from_iter(files.chain(env_files)), expected);
        let origin = source.origin.unwrap();
        assert_eq!((origin.root_commit.len(), origin.directory.as_str(), is_stack_named), (40, "app", false));
    }
}
