//! Compose files to stacks: text in, specifications out.
//!
//! Owns what the files mean; called by the command line (`swarm stack deploy`, `swarm stack config`). It opens no
//! file and reads no environment: both are handed in. A key that is not honoured is an error or a named warning,
//! never silence.
//!
//! The way of a file, in `read`: `parse` (YAML with places) -> `marks` (what later files take away) -> `interpolate`
//! (variables) -> `normal` (checked, long form) -> `resolve` (environment files, paths) -> `merge` (with the other files).
//! `extends` and `include` bring in more files, `profiles` leaves services out. Then `emit` (canonical text) or `stack`
//! (specifications) and `dry_run` (would an empty cluster take them).
//!
//! Both [`Dialect`]s take these steps. `compose_rules` rewrites what only Compose has, and `differences` compares the two.
#![forbid(unsafe_code)]

mod accessors;
mod backup;
mod budget;
mod builds;
mod compose_rules;
mod container;
mod context;
pub mod defaults;
mod depends;
mod differences;
mod dotenv;
mod dry_run;
mod emit;
mod extends;
mod fields;
mod forms;
mod gpus;
mod host;
mod include;
mod indent;
mod inputs;
mod interpolate;
mod literal;
mod local_mounts;
mod lookahead;
mod marks;
mod merge;
mod near_miss;
mod networks;
mod normal;
mod origin;
mod parse;
mod paths;
mod policy;
mod profiles;
mod project;
mod read;
mod report;
mod resolve;
mod routes;
mod schedule;
mod schema;
mod secrets;
mod service;
mod shapes;
mod shorthand;
mod stack;
mod standby;
mod stateful;
#[cfg(test)]
mod tests;
mod text;
mod units;
mod unsupported;
mod unused;
mod value;
mod words;

pub use backup::{ProjectBackup, VolumeBackup};
pub use builds::{Build, BuildSecret, Dockerfile, SecretSource, ServiceBuild, is_remote_context};
pub use container::image as image_name;
pub use context::compose_service_name;
pub use dotenv::{Variables, variables, variables_in};
pub use fields::Places;
pub use inputs::Inputs;
pub use local_mounts::LocalMount;
pub use project::project_name;
pub use report::{ComposeError, Note, Warning};
pub use stack::{Attachment, FileUse, Lookup, Stack, StackService, UnknownName};
pub use standby::Standbys;
pub use text::{decode, lookalike};
pub use words::split_like_compose;

use differences::Cached;
use include::Trail;
use interpolate::Environment;
use origin::Origins;
use read::Reader;
use report::Report;
use std::collections::BTreeMap;
use swarm_model::warning::WarningCode;
use value::{Node, Pos};

/// Most files of one stack.
const FILES_MAX: usize = 100;

/// The version docker prints when a file has none.
const VERSION_DEFAULT: &str = "3.13";

/// One compose file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceFile {
    /// As the user gave it; only for messages.
    pub name: String,
    /// The YAML.
    pub text: String,
}

/// Whose reading of a file applies where Docker's two differ.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    /// `docker stack`, for `swarm stack deploy`. Warns where Compose would read the file differently.
    #[default]
    Stack,
    /// `docker compose`, for `swarm deploy`.
    Compose,
}

/// The files a compose file refers to, read by whoever may.
pub trait Files {
    /// Absolute directory that the paths of the given files start from: that of the first. Those of files that are
    /// extended or included start from their own. Empty for text that comes from no directory: paths stay as written.
    fn directory(&self) -> &str;
    /// Content of the file at the absolute `path`; the error in words ("No such file or directory").
    fn read(&self, path: &str) -> Result<Vec<u8>, String>;
    /// Whether a variable is in the caller's own environment, and not only in a file such as `.env`.
    fn is_exported(&self, _name: &str) -> bool {
        true
    }
    fn dialect(&self) -> Dialect {
        Dialect::Stack
    }
    /// The standard output of a secret's command, run in `directory`. By default it fails, because a compose file may
    /// be untrusted.
    fn run(&self, _command: &[String], _directory: &str) -> Result<Vec<u8>, String> {
        Err("only the command line can run commands; use \"swarm deploy --allow-commands\"".to_owned())
    }
}

/// A stack, and what was said about its files.
#[derive(Clone, Debug)]
pub struct Loaded {
    pub stack: Stack,
    pub places: Places,
    pub warnings: Vec<Warning>,
}

/// The canonical text of a stack, and what was said about its files.
#[derive(Clone, Debug)]
pub struct Canonical {
    /// YAML, ends in a newline.
    pub yaml: String,
    pub warnings: Vec<Warning>,
}

/// Reads the files of a stack; later files override earlier ones. `name` is the stack's name; without it
/// `COMPOSE_PROJECT_NAME` is, or the files must have one. `env` is the caller's environment, see [`variables`]; its
/// `COMPOSE_PROFILES` says which profiles are on (names with commas between them, `*` is all). All errors of all files are
/// returned together.
pub fn load(
    name: Option<&str>,
    files: &[SourceFile],
    env: &BTreeMap<String, String>,
    reader: &dyn Files,
) -> Result<Loaded, Vec<ComposeError>> {
    read_stack(name, files, env, reader, true)
}

/// As [`load`], but the stack's secrets and configs are left out: a machine that only builds need not have them.
pub fn load_for_build(
    name: Option<&str>,
    files: &[SourceFile],
    env: &BTreeMap<String, String>,
    reader: &dyn Files,
) -> Result<Loaded, Vec<ComposeError>> {
    read_stack(name, files, env, reader, false)
}

/// The keys of the services that [`load`] leaves out, each with its profiles. Errors in the files are left to that.
pub fn disabled_services(
    name: &str,
    files: &[SourceFile],
    env: &BTreeMap<String, String>,
    reader: &dyn Files,
) -> BTreeMap<String, Vec<String>> {
    let Some(first) = files.first().filter(|_| files.len() <= FILES_MAX) else { return BTreeMap::new() };
    let (env, mut report) = (project::with_name(Some(name), files, env, reader), Report::new(reader.dialect()));
    let mut reader = Reader::new(first, &env, reader, true, &mut report);
    let around = reader.origins.first.clone();
    reader.set(files, &around, &Trail::default());
    reader.profiles.off
}

fn read_stack(
    name: Option<&str>,
    files: &[SourceFile],
    env: &BTreeMap<String, String>,
    reader: &dyn Files,
    with_contents: bool,
) -> Result<Loaded, Vec<ComposeError>> {
    let ((stack, files), root, warnings) = read(name, files, env, reader, true, |root, origins, reader, report| {
        if report.is_compose() {
            compose_rules::add_implied_dependencies(root);
        }
        let name = name.or_else(|| project::name(&origins.first.env));
        let stack = stack::build(root, name, origins, with_contents.then_some(reader), report)?;
        Some((stack, report.files.clone()))
    })?;
    Ok(Loaded { places: Places { stack: stack.name.clone(), root, files }, stack, warnings })
}

/// Reads the files into a tree, and converts that. In [`Dialect::Stack`], also reports how Compose would differ.
fn read<T>(
    name: Option<&str>,
    files: &[SourceFile],
    env: &Environment,
    reader: &dyn Files,
    expand: bool,
    convert: impl Fn(&mut Node, &Origins, &dyn Files, &mut Report) -> Option<T>,
) -> Result<(T, Node, Vec<Warning>), Vec<ComposeError>> {
    let reader = Cached::new(reader);
    let run = |converts: bool| {
        let mut report = Report::new(reader.dialect());
        let env = project::with_name(name, files, env, &reader);
        let result = document(files, &env, &reader, expand, &mut report).map(|(mut root, origins)| {
            (converts.then(|| convert(&mut root, &origins, &reader, &mut report)).flatten(), root)
        });
        (result, report)
    };
    let (result, mut report) = run(true);
    let mut is_valid_for_compose = false;
    if !report.is_compose() && expand && !report.budget.is_exceeded() {
        reader.dialect.set(Dialect::Compose);
        let (other, other_report) = run(report.failed());
        is_valid_for_compose = other.is_some() && other_report.finish().is_ok();
        if let Some(((_, ours), (_, theirs))) = result.as_ref().zip(other).filter(|_| !report.failed()) {
            differences::warn(ours, theirs, &mut report);
        }
    }
    match (report.finish(), result) {
        (Ok(warnings), Some((Some(converted), root))) => Ok((converted, root, warnings)),
        // A failure without an error is a bug in this crate.
        (Ok(_), _) => Err(vec![incomplete(files)]),
        (Err(mut errors), _) => {
            if is_valid_for_compose {
                differences::suggest_deploy(&mut errors);
            }
            Err(errors)
        }
    }
}

/// The canonical form of the merged files, as `docker stack config` prints it; ports keep their `host_ip`.
pub fn config(
    files: &[SourceFile],
    env: &BTreeMap<String, String>,
    reader: &dyn Files,
) -> Result<Canonical, Vec<ComposeError>> {
    canonical(files, env, reader, true)
}

/// As [`config`], with variables left as they are written. Where one stands for a number or a port, the file is refused;
/// in what names other files or profiles they are put in.
pub fn config_uninterpolated(
    files: &[SourceFile],
    env: &BTreeMap<String, String>,
    reader: &dyn Files,
) -> Result<Canonical, Vec<ComposeError>> {
    canonical(files, env, reader, false)
}

fn canonical(
    files: &[SourceFile],
    env: &BTreeMap<String, String>,
    reader: &dyn Files,
    expand: bool,
) -> Result<Canonical, Vec<ComposeError>> {
    let ((), root, warnings) = read(None, files, env, reader, expand, |root, _, _, report| {
        depends::break_cycles(root, report);
        for found in unsupported::find(root) {
            let message = format!("not supported, so the stack cannot be deployed: {}", found.instead);
            report.warn(WarningCode::SettingIgnored, found.pos, &found.path, message);
        }
        Some(())
    })?;
    Ok(Canonical { yaml: emit::yaml(&emit::prune(schema::TOP, root)), warnings })
}

fn incomplete(files: &[SourceFile]) -> ComposeError {
    let file = files.first().map(|file| file.name.clone()).unwrap_or_default();
    let message = "cannot read the file: unknown error".to_owned();
    ComposeError(Note { file, line: 0, column: 0, path: String::new(), message })
}

/// The tree of all files in canonical form, and what is around each of them. `None`, or anything at all in the errors
/// of `report`: do not use it.
fn document(
    files: &[SourceFile],
    env: &Environment,
    reader: &dyn Files,
    expand: bool,
    report: &mut Report,
) -> Option<(Node, Origins)> {
    let count = files.len();
    let Some(first) = files.first().filter(|_| count <= FILES_MAX) else {
        report.error(Pos::default(), "", format!("a stack needs 1 to {FILES_MAX} files, got {count}"));
        return None;
    };
    let mut reader = Reader::new(first, env, reader, expand, report);
    let around = reader.origins.first.clone();
    let name = first.name.rsplit(around.separators()).next().unwrap_or_default();
    let trail = Trail::default().with(vec![around.path(name)]);
    let mut root = reader.set(files, &around, &trail)?;
    reader.resolver().devices(&mut root);
    let Reader { report, origins, profiles, .. } = reader;
    if report.failed() {
        return None;
    }
    if report.is_compose() {
        compose_rules::apply(&mut root, report);
    }
    shorthand::expand(&mut root, report);
    builds::settle(&mut root, &origins);
    profiles.check(&root, report);
    (!report.failed()).then_some((root, origins))
}
