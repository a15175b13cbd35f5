//! Deploys by `git push`: a remote helper (gitremote-helpers(7)) that unpacks the commit and runs `swarm deploy` in it.
//!
//! The cluster holds no repository. A remote's URL is `swarm::[CONTEXT|HOST][#STACK]`.

use crate::Context;
use crate::client::contexts;
use crate::commands::build::process::scratch_directory;
use crate::error::{CliError, Result};
use crate::output::table::write_out;
use crate::platform::{Signal, Signals};
use clap::Subcommand;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use swarm_model::model::GitOrigin;

/// What the helper tells the deploy that it starts.
const COMMIT: &str = "SWARM_PUSHED_COMMIT";
const WORK_TREE: &str = "SWARM_PUSHED_FROM";
/// How git passes `git push -o accept=CODE` on.
const ACCEPT_OPTION: &str = "push-option accept=";
/// Other branches are rejected, so that pushing a feature branch to every remote does not release it.
const BRANCHES: [&str; 2] = ["refs/heads/main", "refs/heads/master"];

#[derive(Debug, Subcommand)]
pub enum GitRemoteCommand {
    /// Add a remote to this repository that deploys to the current context when you push to it
    Add {
        /// Name of the stack [default: as for "swarm deploy"]
        #[arg(short, long, value_name = "NAME")]
        project_name: Option<String>,
        /// Name of the remote
        #[arg(default_value = "swarm")]
        remote: String,
    },
    /// Speak git's protocol for remote helpers
    #[command(hide = true)]
    Serve { remote: String, url: Option<String> },
}

/// The push that this process deploys.
pub struct Pushed {
    commit: String,
    /// Has what git ignores, such as secret files.
    pub work_tree: PathBuf,
}

pub fn pushed() -> Option<Pushed> {
    Some(Pushed { commit: std::env::var(COMMIT).ok()?, work_tree: std::env::var_os(WORK_TREE)?.into() })
}

/// Whether git has started this program under the helper's name.
pub fn is_helper(program: &std::ffi::OsStr) -> bool {
    Path::new(program).file_stem().is_some_and(|name| name == "git-remote-swarm") && pushed().is_none()
}

/// The commit of the checkout that has `file`, with `-dirty` if a tracked file differs from it.
pub fn commit_of(file: &Path) -> Option<String> {
    let directory = file.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let describe = || git(directory, &["describe", "--always", "--dirty", "--abbrev=40", "--exclude=*"]).ok();
    pushed().map(|pushed| pushed.commit).or_else(describe)
}

/// Where `directory` is in its repository. `None` outside one, or if git cannot tell.
pub(super) fn origin_of(directory: &Path) -> Option<GitOrigin> {
    let pushed = pushed();
    // A push deploys the top of its work tree.
    let directory = pushed.as_ref().map_or(directory, |pushed| &pushed.work_tree);
    let facts = git(directory, &["rev-parse", "--is-shallow-repository", "--show-prefix"]).ok()?;
    let (is_shallow, prefix) = facts.split_once('\n').unwrap_or((&facts, ""));
    // The oldest commit of a shallow clone is not the repository's first.
    let root_commit = match is_shallow {
        "false" => git(directory, &["rev-list", "--max-parents=0", "--first-parent", "HEAD"]).unwrap_or_default(),
        _ => String::new(),
    };
    let remote = git(directory, &["config", "remote.origin.url"]).ok().and_then(|url| host_and_path(&url));
    Some(GitOrigin {
        root_commit,
        remote: remote.unwrap_or_default(),
        directory: prefix.trim_end_matches('/').to_owned(),
    })
}

/// What the SSH and HTTPS addresses of a repository have in common. `None` for a local path, which names only a clone.
fn host_and_path(url: &str) -> Option<String> {
    let (authority, path) = match url.split_once("://") {
        Some((_, rest)) => rest.split_once('/')?,
        None => url.split_once(':').filter(|(host, _)| host.len() > 1 && !host.contains('/'))?,
    };
    // A pipeline's address has a token before the host.
    let host = authority.rsplit('@').next()?.split(':').next().filter(|host| !host.is_empty())?;
    let path = path.split('?').next()?.trim_matches('/').trim_end_matches(".git");
    Some(format!("{host}/{path}").to_lowercase())
}

/// The files that git tracks in the checkout at `top`, relative to it, and whether each is executable. There are none
/// outside a repository.
pub(super) fn tracked_files(top: &Path) -> Result<Vec<(PathBuf, bool)>> {
    let listed = match pushed() {
        Some(Pushed { commit, work_tree }) => git(&work_tree, &["ls-tree", "-rz", &commit])?,
        None if top.join(".git").exists() => git(top, &["ls-files", "-z", "--stage", "--recurse-submodules"])?,
        None => String::new(),
    };
    let entries = listed.split_terminator('\0').filter_map(|line| line.split_once('\t'));
    Ok(entries.map(|(facts, name)| (PathBuf::from(name), facts.starts_with("100755"))).collect())
}

/// Whether git has found that the file system does not keep modes, as a Windows drive under WSL does not.
pub(super) fn distrusts_modes(top: &Path) -> bool {
    top.join(".git").exists() && git(top, &["config", "--bool", "core.fileMode"]).is_ok_and(|value| value == "false")
}

fn git(directory: &Path, args: &[&str]) -> Result<String> {
    let output = Command::new("git").current_dir(directory).args(args).stdin(Stdio::null()).output();
    let output = output.map_err(|error| CliError::usage(format!("cannot run git: {error}")))?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).trim_end().to_owned()),
        false => Err(CliError::usage(format!("git {}: {}", args[0], String::from_utf8_lossy(&output.stderr).trim()))),
    }
}

fn own_program() -> Result<PathBuf> {
    std::env::current_exe().map_err(|error| CliError::usage(format!("cannot find this program's file: {error}")))
}

pub fn run(context: &Context, command: GitRemoteCommand) -> Result<()> {
    match command {
        GitRemoteCommand::Serve { url, .. } => serve(url.as_deref().unwrap_or_default()),
        GitRemoteCommand::Add { project_name, remote } => {
            let is_named = context.name != contexts::DEFAULT;
            let cluster = if is_named { context.name.clone() } else { context.endpoint.host.to_string() };
            let url = format!("swarm::{cluster}{}", project_name.map(|name| format!("#{name}")).unwrap_or_default());
            git(Path::new("."), &["remote", "add", "--", &remote, &url])?;
            // git finds a helper on the PATH, or else as an alias. The alias needs nothing installed.
            let program = own_program()?.display().to_string().replace('\'', r"'\''");
            git(Path::new("."), &["config", "alias.remote-swarm", &format!("!'{program}' git-remote serve")])?;
            // It has nothing to fetch.
            git(Path::new("."), &["config", &format!("remote.{remote}.skipFetchAll"), "true"])?;
            write_out(&format!("Added {url}; deploy with \"git push {remote} main\"\n"));
            Ok(())
        }
    }
}

fn serve(url: &str) -> Result<()> {
    let (mut pushes, mut is_dry_run) = (Vec::new(), false);
    let mut accepted = Vec::new();
    for line in std::io::stdin().lines().map_while(std::io::Result::ok) {
        match line.split_once(' ').unwrap_or((&line, "")) {
            ("capabilities", _) => write_out("push\noption\n\n"),
            ("option", "dry-run true") => {
                is_dry_run = true;
                write_out("ok\n");
            }
            ("option", option) if option.starts_with(ACCEPT_OPTION) => {
                accepted.push(option[ACCEPT_OPTION.len()..].to_owned());
                write_out("ok\n");
            }
            ("option", _) => write_out("unsupported\n"),
            // No branch is listed, so every push deploys, also that of an older commit.
            ("list", _) => write_out("\n"),
            ("push", refspec) => {
                pushes.extend(refspec.split_once(':').map(|(from, to)| (from.to_owned(), to.to_owned())))
            }
            ("", _) if pushes.is_empty() => break,
            ("", _) => {
                for (from, to) in &pushes {
                    let result = match BRANCHES.contains(&to.as_str()) && !from.is_empty() && pushes.len() == 1 {
                        true => deploy(url, from.trim_start_matches('+'), is_dry_run, &accepted),
                        false => Err(CliError::usage("push one commit to main, as in \"git push swarm HEAD:main\"")),
                    };
                    write_out(&match result {
                        Ok(()) => format!("ok {to}\n"),
                        Err(error) => format!("error {to} {}\n", error.to_string().replace('\n', " ")),
                    });
                }
                pushes.clear();
                write_out("\n");
            }
            (command, _) => return Err(CliError::usage(format!("a swarm remote only takes pushes, not {command}"))),
        }
    }
    Ok(())
}

fn deploy(url: &str, revision: &str, is_dry_run: bool, accepted: &[String]) -> Result<()> {
    let here = Path::new(".");
    let commit = git(here, &["rev-parse", "--verify", "--end-of-options", &format!("{revision}^{{commit}}")])?;
    let work_tree = PathBuf::from(git(here, &["rev-parse", "--show-toplevel"])?);
    // Ctrl-C ends the deploy. This process stays to remove the checkout.
    let _interrupts = Signals::listen(&[Signal::Int])?;
    let scratch = scratch_directory()?;
    // The project's default name is that of its directory.
    let checkout = scratch.path().join("checkout").join(work_tree.file_name().unwrap_or_default());
    unpack(&commit, &work_tree, &checkout, &scratch.path().join("index"))?;

    let address = url.strip_prefix("swarm://").unwrap_or(url);
    let (cluster, stack) = address.split_once('#').unwrap_or((address, ""));
    let mut command = Command::new(own_program()?);
    if !cluster.is_empty() {
        command.args([if cluster.contains("://") { "--host" } else { "--context" }, cluster]);
    }
    command.arg("deploy").args(is_dry_run.then_some("--dry-run"));
    command.args(accepted.iter().map(|code| format!("--accept={code}")));
    command.args((!stack.is_empty()).then(|| format!("--project-name={stack}")));
    command.current_dir(&checkout).env("PWD", &checkout).env(COMMIT, commit).env(WORK_TREE, &work_tree);
    // Standard input and output belong to git's protocol.
    let status = command.env_remove("GIT_DIR").stdin(Stdio::null()).stdout(std::io::stderr()).status();
    match status.map_err(|error| CliError::usage(format!("cannot run swarm deploy: {error}")))?.success() {
        true => Ok(()),
        false => Err(CliError::usage("the deploy failed")),
    }
}

/// Checks the commit out through an index of its own, and adds the work tree's ignored files, such as `.env`.
fn unpack(commit: &str, work_tree: &Path, checkout: &Path, index: &Path) -> Result<()> {
    if git(work_tree, &["cat-file", "-e", &format!("{commit}:.gitmodules")]).is_ok() {
        return Err(CliError::usage("the commit has submodules: check it out and run \"swarm deploy\""));
    }
    std::fs::create_dir_all(checkout).map_err(|error| CliError::file("create", checkout, &error))?;
    let mut read_tree = Command::new("git");
    read_tree.args(["-c", "core.sparseCheckout=false", "--work-tree"]).arg(checkout);
    read_tree.args(["read-tree", "--reset", "-u", commit]).env("GIT_INDEX_FILE", index);
    if !read_tree.stdin(Stdio::null()).stdout(std::io::stderr()).status().is_ok_and(|status| status.success()) {
        return Err(CliError::usage(format!("cannot check out {commit}")));
    }
    let ignored = git(work_tree, &["ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory"])?;
    for name in ignored.split('\0').filter(|name| !name.is_empty() && !name.ends_with('/')) {
        let (from, to) = (work_tree.join(name), checkout.join(name));
        if from.is_file() && to.symlink_metadata().is_err() && to.parent().is_some_and(Path::is_dir) {
            std::fs::copy(&from, &to).map_err(|error| CliError::file("copy", &from, &error))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_addresses_of_a_repository_are_alike_and_have_no_credentials() {
        for url in [
            "git@git.example:team/Shop.git",
            "ssh://git@git.example:2222/team/shop",
            "https://ci:s3cret@git.example/team/shop.git/",
        ] {
            assert_eq!(host_and_path(url).as_deref(), Some("git.example/team/shop"), "{url}");
        }
        for path in ["/srv/git/shop", "../shop", "file:///srv/git/shop", r"C:\git\shop"] {
            assert_eq!(host_and_path(path), None, "{path}");
        }
    }
}
