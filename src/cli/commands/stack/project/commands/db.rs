//! `swarm db`: a client, a dump or a load in the container of a project's database. The passwords stay in that container.

use super::services::{self, Services};
use super::{Location, announced};
use crate::Context;
use crate::client::{decode, segment};
use crate::commands::backup::undo;
use crate::commands::containers::exec::ExecOptions;
use crate::commands::stack::path;
use crate::error::{CliError, Result};
use crate::json::text;
use clap::{Args, Subcommand};
use serde_json::Value;
use std::io::{IsTerminal as _, Read, Seek as _, SeekFrom};
use swarm_model::database::{Action, Recipe};
use swarm_model::model::{ContainerSpec, Mount, MountSource};

/// A dump's first and last comments are within this many bytes of its ends.
const MARK_BYTES: u64 = 4096;
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

#[derive(Debug, Args)]
pub struct DbArgs {
    #[command(flatten)]
    location: Location,
    #[command(subcommand)]
    command: DbCommand,
}

#[derive(Debug, Subcommand)]
enum DbCommand {
    /// Open the database's own client
    Shell {
        #[command(flatten)]
        target: Target,
        /// Arguments for the client
        #[arg(last = true, value_name = "ARGUMENT")]
        arguments: Vec<String>,
    },
    /// Write a dump of the database to standard output
    Dump(Target),
    /// Take a checkpoint, and load a dump from standard input
    Load {
        #[command(flatten)]
        target: Target,
        /// Load the dump without a checkpoint, so that it cannot be undone
        #[arg(long)]
        no_checkpoint: bool,
    },
}

#[derive(Debug, Args)]
struct Target {
    /// Name of the database [default: the one in the service's variables]
    #[arg(short, long, value_name = "NAME")]
    database: Option<String>,
    /// Service [default: the project's only database]
    #[arg(value_name = "SERVICE")]
    service: Option<String>,
}

pub async fn run(context: &Context, DbArgs { location, command }: DbArgs) -> Result<()> {
    let project = location.name()?;
    let services = Services::fetch(&announced(context, &project).await?, &project).await?;
    let client = &services.client;
    let (DbCommand::Shell { target, .. } | DbCommand::Dump(target) | DbCommand::Load { target, .. }) = &command;
    let (key, recipe) = choose(&services, target.service.as_deref()).await?;
    let container = &services.replicas(key, None).await?[0].id;
    let database = target.database.as_deref().unwrap_or_default();
    match &command {
        DbCommand::Shell { arguments, .. } => {
            let options = ExecOptions::interactive().with_terminal_if_in_one();
            options.run(client, container, &recipe.command(Action::Shell { database, arguments })).await
        }
        DbCommand::Dump(_) => {
            ExecOptions::default().run(client, container, &recipe.command(Action::Dump { database })).await
        }
        DbCommand::Load { no_checkpoint, .. } => {
            if std::io::stdin().is_terminal() {
                return Err(CliError::hinted("no dump was given", "run \"swarm db load < FILE\""));
            }
            let (dump, size_bytes) = spool(std::io::stdin().lock(), recipe)?;
            if !no_checkpoint {
                let taken = client.post(&path(&project, "/checkpoint"), &[], None).await.map_err(|error| {
                    CliError::hinted(
                        format!("nothing was loaded: {error}"),
                        "remove that cause, or pass --no-checkpoint",
                    )
                })?;
                eprint!("{}", undo::describe(&decode(taken)?));
            }
            let command = recipe.command(Action::Load { database, size_bytes });
            let loaded = ExecOptions::reading(dump).run(client, container, &command).await;
            // PostgreSQL has rolled the load back, and an undo would only lose the writes since the checkpoint.
            if loaded.is_err() && !no_checkpoint && recipe != Recipe::PostgreSql {
                eprintln!("The dump may be loaded in part. \"swarm undo\" returns to the checkpoint.");
            }
            loaded
        }
    }
}

/// The key and the recipe of the service `wanted`, or else of the only database.
async fn choose<'a>(services: &'a Services, wanted: Option<&str>) -> Result<(&'a str, Recipe)> {
    let candidates = match wanted {
        Some(key) => vec![services.get(key)?],
        None => services.all.iter().collect(),
    };
    let mut databases = Vec::new();
    let paths = Vec::from_iter(candidates.iter().map(|service| format!("/services/{}", segment(&service.id))));
    let inspected = futures_util::future::try_join_all(paths.iter().map(|path| services.client.get(path))).await?;
    for (service, inspected) in candidates.into_iter().zip(inspected) {
        let recipe = Recipe::of(&outline(&inspected["Spec"]["TaskTemplate"]["ContainerSpec"]));
        databases.extend(recipe.map(|recipe| (services::key(service), recipe)));
    }
    match (&databases[..], wanted) {
        ([only], _) => Ok(*only),
        ([], Some(key)) => Err(CliError::hinted(
            format!("service {key} is not a PostgreSQL, MariaDB or MySQL server"),
            format!("run its client with \"swarm compose exec {key} COMMAND\""),
        )),
        ([], None) => Err(CliError::hinted(
            format!("project {} has no deployed PostgreSQL, MariaDB or MySQL service", services.project),
            "\"swarm compose ps\" lists its services",
        )),
        (several, _) => Err(CliError::hinted(
            format!("project {} has several databases", services.project),
            format!("name one of them: {}", Vec::from_iter(several.iter().map(|(key, _)| *key)).join(", ")),
        )),
    }
}

/// As much of an API `ContainerSpec` as it takes to recognise a database.
fn outline(container: &Value) -> ContainerSpec {
    let list = |key: &str| container[key].as_array().into_iter().flatten();
    let words = |key: &str| list(key).filter_map(Value::as_str).map(str::to_owned).collect();
    let mount = |mount: &Value| Mount {
        target: text(mount, "/Target").to_owned(),
        source: MountSource::volume(text(mount, "/Source")),
        read_only: mount["ReadOnly"] == true,
    };
    ContainerSpec {
        image: text(container, "/Image").to_owned(),
        command: words("Command"),
        args: words("Args"),
        mounts: list("Mounts").map(mount).collect(),
        ..ContainerSpec::default()
    }
}

/// Saves the whole input and checks it, before anything changes. Returns the file, at the start of the dump, and the dump's size.
fn spool(mut input: impl Read, recipe: Recipe) -> Result<(std::fs::File, u64)> {
    let mut save = || -> std::io::Result<_> {
        let mut file = tempfile::tempfile()?;
        let size_bytes = std::io::copy(&mut input, &mut file)?;
        let mut read_at = |offset: u64| {
            let mut bytes = Vec::new();
            file.seek(SeekFrom::Start(offset))?;
            (&mut file).take(MARK_BYTES).read_to_end(&mut bytes).map(|_| bytes)
        };
        let (head, tail) = (read_at(0)?, read_at(size_bytes.saturating_sub(MARK_BYTES))?);
        let skipped = if head.starts_with(BYTE_ORDER_MARK) { BYTE_ORDER_MARK.len() as u64 } else { 0 };
        file.seek(SeekFrom::Start(skipped))?;
        Ok((file, size_bytes - skipped, head, tail))
    };
    let (file, size_bytes, head, tail) =
        save().map_err(|error| CliError::usage(format!("cannot save the dump in a temporary file: {error}")))?;
    let marks = recipe.dump_marks();
    let has = |bytes: &[u8], mark: &str| String::from_utf8_lossy(bytes).contains(mark);
    let (fault, hint) = match head[..] {
        _ if size_bytes == 0 => ("is empty", "check the command that has made it"),
        [0x1f, 0x8b, ..] => ("is compressed", "run \"gunzip < FILE | swarm db load\""),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => ("is compressed", "run \"unzstd < FILE | swarm db load\""),
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => ("is in UTF-16", "save it as UTF-8"),
        _ if marks.starts.iter().any(|start| has(&head, start)) && !has(&tail, marks.end) => {
            ("is cut off, because it lacks its last comment", "copy it again, or make a new one")
        }
        _ => return Ok((file, size_bytes)),
    };
    Err(CliError::hinted(format!("nothing was loaded: the dump {fault}"), hint))
}

#[cfg(test)]
mod tests {
    use super::*;

    const WHOLE: &str = "--\n-- PostgreSQL database dump\n--\nSELECT 1;\n-- PostgreSQL database dump complete\n--\n";

    #[test]
    fn a_whole_dump_is_passed_on_without_its_byte_order_mark() {
        for dump in [WHOLE, &WHOLE.replace('\n', "\r\n"), "SELECT 1;"] {
            for mark in ["", "\u{feff}"] {
                let (file, size_bytes) = spool(format!("{mark}{dump}").as_bytes(), Recipe::PostgreSql).unwrap();
                assert_eq!((std::io::read_to_string(file).unwrap(), size_bytes), (dump.to_owned(), dump.len() as u64));
            }
        }
    }

    #[test]
    fn a_dump_that_would_load_in_part_or_not_at_all_is_refused() {
        for (dump, recipe, fault) in [
            (&WHOLE.as_bytes()[..45], Recipe::PostgreSql, "is cut off"),
            (b"/*M!999999 */\n-- MariaDB dump 10.19\nDROP TABLE t;", Recipe::MySql, "is cut off"),
            (b"", Recipe::MySql, "is empty"),
            (b"\x1f\x8b\x08", Recipe::MySql, "is compressed"),
            (b"\xff\xfe-\0-\0", Recipe::PostgreSql, "is in UTF-16"),
        ] {
            let error = spool(dump, recipe).unwrap_err().to_string();
            assert!(error.contains(fault), "{error}");
        }
    }
}
