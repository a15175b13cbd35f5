//! Starts, follows and lists the restores that the leader carries out: `swarm stack restore` and its kin.

use super::recover::moment;
use super::scheduled::seconds;
use super::target::FormatArgs;
use super::watch::Watch;
use crate::client::{Client, decode, segment};
use crate::commands::build::process::interruptible;
use crate::commands::common::tell;
use crate::error::{CliError, Result};
use crate::output::table::{Table, write_out};
use crate::output::{escape, prompt, warnings};
use crate::units::{ago, human_size};
use api_types::backups::{Restore, RestoreRequest, RestoreState, RestoredStack, RestoredVolume, StackSnapshot};
use clap::Args;
use serde_json::json;
use std::io::IsTerminal as _;
use swarm_model::model::{CheckpointReason, RestoreScope, RestoreStep};
use time::OffsetDateTime;

const RESTORES: Table = Table {
    headers: &[("ID", "ID"), ("Subject", "OF"), ("Started", "STARTED"), ("State", "STATE"), ("Error", "ERROR")],
    template: "{{.ID}}\t{{.Subject}}\t{{.Started}}\t{{.State}}\t{{.Error}}",
    quiet: "ID",
    ..Table::OURS
};

const SNAPSHOTS: Table = Table {
    headers: &[
        ("ID", "ID"),
        ("Time", "TIME"),
        ("Oldest", "OLDEST DATA"),
        ("LogUntil", "LOG UNTIL"),
        ("Revision", "REVISION"),
        ("Size", "SIZE"),
        ("Target", "TARGET"),
        ("Cluster", "CLUSTER"),
        ("Volumes", "VOLUMES"),
    ],
    template: "{{.Time}}\t{{.Oldest}}\t{{.LogUntil}}\t{{.Revision}}\t{{.Size}}\t{{.Target}}\t{{.Cluster}}\t{{.Volumes}}",
    quiet: "Time",
    ..Table::OURS
};

#[derive(Debug, Args)]
pub struct Options {
    /// Return to this time, such as 2h or 2026-01-02T13:00:00Z: PostgreSQL by its log, other data by its last backup before it [default: the latest backup]
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    /// Restore a backup that this other cluster wrote, as "swarm stack snapshots" names it
    #[arg(long, value_name = "ID")]
    from_cluster: Option<String>,
    #[command(flatten)]
    pub(super) mode: Mode,
}

#[derive(Debug, Args)]
pub struct Mode {
    /// Show what would be restored and lost, and change nothing
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Start the restore and do not wait for it
    #[arg(short, long)]
    pub(super) detach: bool,
}

#[derive(Debug, Args)]
pub struct StackArgs {
    #[command(flatten)]
    options: Options,
    /// Return to the checkpoint with this number, and to its revision, in place of a backup
    #[arg(long, value_name = "NUMBER", conflicts_with_all = ["at", "from_cluster"])]
    checkpoint: Option<u64>,
    /// Restore into a new stack of this name, which has no routes, ports, scheduled jobs, shared data or outbound connections
    #[arg(long = "as", value_name = "NEW", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    copy: Option<String>,
    /// With --as: let the copy connect to the outside, although it has the original's secrets
    #[arg(long, requires = "copy")]
    allow_outbound: bool,
    /// Do not ask before replacing the stack's data
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    stack: crate::commands::stack::project::current::StackName,
}

impl Options {
    pub(super) fn request(&self, scope: RestoreScope) -> Result<RestoreRequest> {
        let (at, from_cluster) =
            (moment(self.at.as_deref())?.unwrap_or_default(), self.from_cluster.clone().unwrap_or_default());
        Ok(RestoreRequest { scope, at, from_cluster, ..RestoreRequest::default() })
    }
}

impl Mode {
    /// `is_shown`: the user has seen the plan.
    pub(super) async fn run(&self, client: &Client, request: &RestoreRequest, is_shown: bool) -> Result<()> {
        if self.dry_run {
            let plan = post(client, "/restores/plan", request).await?;
            show(&plan);
            return tell(plan.errors.iter().map(CliError::usage).collect());
        }
        let restore = post(client, "/restores", request).await?;
        if self.detach {
            if !is_shown {
                show(&restore);
            }
            write_out(&format!("Restore {} has started; \"swarm backup restores\" shows how it ends.\n", restore.id));
            return Ok(());
        }
        let mut has_ended = false;
        let result = interruptible(async {
            let result = follow(client, restore.id, is_shown).await;
            has_ended = true;
            result
        })
        .await;
        if !has_ended {
            eprintln!(
                "\nStopped waiting. Restore {} goes on; \"swarm backup restores\" shows how it ends.",
                restore.id
            );
        }
        result
    }
}

/// Repeats the request during an election, which is harmless.
pub(super) async fn post(client: &Client, path: &str, request: &RestoreRequest) -> Result<Restore> {
    let (mut watch, body) = (Watch::new("swarm backup restores"), json!(request));
    loop {
        if let Some(response) = watch.poll(client.post(path, &[], Some(&body))).await? {
            return decode(response);
        }
    }
}

pub async fn stack(client: &Client, args: StackArgs) -> Result<()> {
    let (stack, copy) = (args.stack.get()?, args.copy.unwrap_or_default());
    let mut request = RestoreRequest {
        stack,
        copy,
        allow_outbound: args.allow_outbound,
        checkpoint: args.checkpoint,
        ..args.options.request(RestoreScope::Stack)?
    };
    let asks = !args.yes && !args.options.mode.dry_run && request.copy.is_empty() && std::io::stdin().is_terminal();
    if asks {
        let plan = post(client, "/restores/plan", &request).await?;
        show(&plan);
        if !prompt::confirm(&format!("Replace the data of {}?", escape::line(&request.stack)))? {
            return Err(CliError::usage("nothing was restored"));
        }
        // A backup that is made while the user thinks has the very data that is to be replaced.
        let volumes = || plan.stacks.iter().flat_map(|stack| &stack.volumes);
        let newest = volumes().map(|volume| &volume.time).max().filter(|_| request.checkpoint.is_none());
        let is_replayed = volumes().any(|volume| volume.is_replayed) && !plan.request.at.is_empty();
        request.at = if is_replayed { plan.request.at.clone() } else { newest.cloned().unwrap_or_default() };
    }
    args.options.mode.run(client, &request, asks).await
}

fn size(bytes: u64) -> String {
    human_size(i64::try_from(bytes).unwrap_or(i64::MAX), 3)
}

/// Prints what a planned restore does, and what it does not bring back.
pub(super) fn show(restore: &Restore) {
    let mut lines = Vec::new();
    for stack in &restore.stacks {
        if let Some((number, revision)) = restore.request.checkpoint.zip(stack.revision) {
            lines.push(format!("{} returns to checkpoint {number}, with the code of revision {revision}", stack.name));
        }
        for volume in &stack.volumes {
            let (time, age) = (seconds(&volume.time), ago(&volume.time, OffsetDateTime::now_utc()));
            let since = match (restore.request.scope.is_recovery(), restore.request.copy.is_empty()) {
                (true, _) => "; what was written since is lost",
                (false, true) => "; what was written since is set aside",
                (false, false) => "",
            };
            lines.push(match volume.is_from_trash {
                true => format!("{} gets its data of {time} ({age}){since}", volume.name),
                false if volume.is_replayed => {
                    format!("{} gets its data of {time} ({age}) from a backup and its log{since}", volume.name)
                }
                false => format!("{} gets the backup of {time} ({age}, {}){since}", volume.name, size(volume.size)),
            });
        }
        lines.extend(stack.kept_as.map(|number| format!("The present data is kept as checkpoint {number}")));
        let lists = [
            ("Stopped and started again", &stack.restarts),
            ("Run again on the older data", &stack.reruns),
            ("Stay stopped", &stack.stopped),
        ];
        let lists = lists.into_iter().filter(|(_, names)| !names.is_empty() && restore.request.copy.is_empty());
        lines.extend(lists.map(|(label, names)| format!("{label}: {}", names.join(", "))));
    }
    if restore.request.scope.is_recovery() {
        let volumes = restore.stacks.iter().map(|stack| stack.volumes.len()).sum::<usize>();
        lines.push(format!("cluster images to restore: {}; volumes to restore: {volumes}", restore.images.len()));
    }
    lines.iter().for_each(|line| write_out(&format!("{}\n", escape::line(line))));
    warnings::show(&restore.warnings.0);
}

/// Waits until the restore has ended, and fails unless the services run. `is_shown`: the user has seen its plan.
pub(super) async fn follow(client: &Client, id: u64, mut is_shown: bool) -> Result<()> {
    let (path, check) = (format!("/restores/{id}"), "swarm backup restores");
    let (mut watch, mut warned) = (Watch::new(check), None);
    let restore = loop {
        let Some(restore) = watch.poll(client.get(&path)).await?.map(decode::<Restore>).transpose()? else { continue };
        if restore.state == RestoreState::Planning {
            watch.progress("restore", "looking for lost nodes and volumes, and reading the backups");
            continue;
        }
        if !std::mem::replace(&mut is_shown, true) {
            watch = Watch::new(check);
            show(&restore);
        }
        warned.get_or_insert(restore.warnings.0.len());
        if restore.state != RestoreState::Running {
            break restore;
        }
        restore.stacks.iter().for_each(|stack| watch.progress(&label(&restore, stack), &describe(&restore, stack)));
        if !restore.images.is_empty() {
            let ended = restore.images.iter().filter(|image| image.has_ended).count();
            watch.progress("cluster images", &format!("{ended} of {} fetched", restore.images.len()));
        }
    };
    for stack in &restore.stacks {
        stack
            .volumes
            .iter()
            .filter(|it| it.is_installed && !restore.request.rename)
            .for_each(|it| watch.end(&it.name, Some(&restored(it))));
        let result = match stack.stopped.is_empty() {
            true => "its services run".to_owned(),
            false => format!("restored; these services stay stopped: {}", stack.stopped.join(", ")),
        };
        watch.end(&label(&restore, stack), (stack.step == RestoreStep::Done).then_some(&result));
    }
    drop(watch);
    warnings::show(restore.warnings.0.iter().skip(warned.unwrap_or(0)));
    let stopped = restore.stacks.iter().filter(|stack| stack.is_left_stopped).map(|stack| {
        let hint =
            format!("restore it again or remove it; \"swarm backup cancel {id}\" starts it on the data that it has");
        CliError::hinted(format!("stack {} stays stopped, because its data is incomplete", stack.name), hint)
    });
    let unrenamed = restore.stacks.iter().filter(|stack| restore.request.rename && stack.name != restore.request.copy);
    let unrenamed =
        unrenamed.map(|stack| CliError::usage(format!("{} keeps its name, and starts again on its data", stack.name)));
    tell(restore.errors.iter().map(CliError::usage).chain(stopped).chain(unrenamed).collect())
}

/// A stack's line of progress stays the same one when the stack gets its new name.
fn label(restore: &Restore, stack: &RestoredStack) -> String {
    if restore.request.rename { restore.request.copy.clone() } else { stack.name.clone() }
}

fn describe(restore: &Restore, stack: &RestoredStack) -> String {
    if let Some(step) = super::rename::describe(stack).filter(|_| restore.request.rename) {
        return step.to_owned();
    }
    let sum = |bytes: fn(&RestoredVolume) -> u64| size(stack.volumes.iter().map(bytes).fold(0, u64::saturating_add));
    match stack.step {
        RestoreStep::Queued => "waiting for its turn".to_owned(),
        RestoreStep::Downloading if stack.volumes.iter().any(|it| it.is_from_trash) => "copying its volumes".to_owned(),
        RestoreStep::Downloading => format!("downloading: {} of {}", sum(|it| it.downloaded), sum(|it| it.size)),
        RestoreStep::Stopping => "stopping its services".to_owned(),
        RestoreStep::Installing => "putting its volumes in place".to_owned(),
        RestoreStep::Starting => format!("starting {}", stack.waiting.first().map_or("its services", String::as_str)),
        RestoreStep::Done => "done".to_owned(),
        RestoreStep::Failed => "failed".to_owned(),
    }
}

pub(super) fn restored(volume: &RestoredVolume) -> String {
    let kept =
        [(&volume.kept_as, "the replaced copy is in the trash as"), (&volume.kept_on, "the previous copy stays on")];
    let kept: String =
        kept.iter().filter(|(it, _)| !it.is_empty()).map(|(it, label)| format!("; {label} {it}")).collect();
    let source = if volume.is_from_trash { "its copy".to_owned() } else { format!("snapshot {:.8}", volume.snapshot) };
    let link = if volume.is_replayed { "and its log up to" } else { "of" };
    format!("restored on {} from {source} {link} {}{kept}", volume.node, seconds(&volume.time))
}

pub async fn ls(client: &Client, args: &FormatArgs) -> Result<()> {
    let row = |restore: &Restore| {
        let subject = match (restore.request.scope, &restore.request.stack, restore.request.copy.as_str()) {
            (RestoreScope::Stack, stack, "") => format!("stack {stack}"),
            (RestoreScope::Stack, stack, copy) if restore.request.rename => format!("rename of {stack} to {copy}"),
            (RestoreScope::Stack, stack, copy) => format!("stack {stack} as {copy}"),
            (RestoreScope::Lost, ..) => "lost data".to_owned(),
            (RestoreScope::Cluster, ..) => "the cluster".to_owned(),
            (RestoreScope::Volumes, ..) => "volumes".to_owned(),
        };
        let busy = restore.stacks.iter().find(|stack| !stack.step.has_ended());
        let state =
            busy.map_or(json!(restore.state), |stack| json!(format!("{}: {}", stack.name, describe(restore, stack))));
        let (started, error) = (ago(&restore.started, OffsetDateTime::now_utc()), restore.errors.join("; "));
        json!({ "ID": restore.id.to_string(), "Subject": subject, "Started": started, "State": state, "Error": error })
    };
    let all: Vec<Restore> = decode(client.get("/restores").await?)?;
    RESTORES.print(&all.iter().map(row).collect::<Vec<_>>(), &args.output())
}

pub async fn snapshots(client: &Client, stack: &str, args: &FormatArgs) -> Result<()> {
    let row = |one: &StackSnapshot| {
        let volume = |name: &String| match (one.missing.contains(name), one.unreachable.contains(name)) {
            (true, _) => format!("{name} (deleted)"),
            (false, true) => format!("{name} (unreachable)"),
            (false, false) => name.clone(),
        };
        let target = match one.checkpoint {
            None => one.target.clone(),
            Some(CheckpointReason::Release) => format!("checkpoint {}, before a release", one.id),
            Some(CheckpointReason::Restore) => format!("checkpoint {}, before a restore", one.id),
            Some(CheckpointReason::Request) => format!("checkpoint {}", one.id),
        };
        let revision = match (1..one.revision).contains(&one.oldest_revision) {
            true => format!("{} to {}", one.oldest_revision, one.revision),
            false => one.revision.to_string(),
        };
        json!({
            "ID": format!("{:.8}", one.id),
            "Time": seconds(&one.time),
            "Oldest": seconds(&one.oldest_time),
            "LogUntil": one.log_until.as_deref().map(seconds).unwrap_or_default(),
            "Revision": revision,
            "Size": size(one.size),
            "Target": target,
            "Cluster": if one.is_own { "this one" } else { &one.cluster },
            "Volumes": one.volumes.iter().map(volume).collect::<Vec<_>>().join(", "),
        })
    };
    // Scripts pass the times that --quiet prints to --at, which means a backup.
    let query = [("checkpoints", (!args.output().quiet).then_some("1"))];
    let all: Vec<StackSnapshot> =
        decode(client.get_with(&format!("/stacks/{}/snapshots", segment(stack)), &query).await?)?;
    if all.is_empty() {
        eprintln!("There is no complete backup. \"swarm volume snapshots\" also lists those of earlier releases.");
    }
    SNAPSHOTS.print(&all.iter().map(row).collect::<Vec<_>>(), &args.output())
}
