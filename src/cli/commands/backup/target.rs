//! `swarm backup target`, and the flags that say how to reach a target.

use super::{PassphraseArgs, check_private};
use crate::Context;
use crate::client::{Client, decode, segment};
use crate::commands::common::each;
use crate::error::{CliError, Result};
use crate::output::prompt;
use crate::output::table::{Output, Table, write_out};
use crate::secret_text::variable;
use api_types::backups::{Keep, PassphraseChange, Target, TargetSettings};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::path::PathBuf;
use swarm_model::Sensitive;
use swarm_model::model::Retention;

const TARGETS: Table = Table {
    headers: &[
        ("Name", "NAME"),
        ("Address", "ADDRESS"),
        ("Schedule", "SCHEDULE"),
        ("Keep", "KEEP"),
        ("Image", "IMAGE"),
        ("Default", "DEFAULT"),
        ("Status", "STATUS"),
    ],
    template: "{{.Name}}\t{{.Address}}\t{{.Schedule}}\t{{.Keep}}\t{{.Default}}\t{{.Status}}",
    quiet: "Name",
    ..Table::OURS
};

#[derive(Debug, Subcommand)]
pub enum TargetCommand {
    /// Add a place for scheduled backups: an S3 bucket or a directory
    ///
    /// The keys for S3 are read from AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN, or asked for on a
    /// terminal. Keep the passphrase outside the cluster: nothing can be restored without it. A cluster's first target
    /// is its default, which backs up every stack's volumes unless they have an x-backup.
    Create(CreateArgs),
    /// List backup targets
    #[command(visible_alias = "list")]
    Ls(FormatArgs),
    /// Change a backup target, or pause or resume its backups
    Update(UpdateArgs),
    /// Remove backup targets; their snapshots stay
    #[command(visible_alias = "remove")]
    Rm(RemoveArgs),
}

#[derive(Debug, Args)]
pub struct FormatArgs {
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "TEMPLATE")]
    format: Option<String>,
    /// Print only names or IDs
    #[arg(short, long)]
    quiet: bool,
}

#[derive(Debug, Args)]
pub struct AccessArgs {
    /// S3 region [default: asked of the server]
    #[arg(long, value_name = "REGION")]
    region: Option<String>,
    /// Trust the CAs in this PEM file for the S3 server
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Image that has restic 0.17 or later [default: restic/restic:0.18.1, by digest]
    #[arg(long, value_name = "IMAGE")]
    restic_image: Option<String>,
}

#[derive(Debug, Args)]
struct ScheduleArgs {
    /// When to back up the cluster's state and images, as a cron expression in UTC [default: @hourly]
    #[arg(long, value_name = "CRON")]
    schedule: Option<String>,
    /// Which of those backups to keep; "all" never deletes any [default: last=3,hourly=24,daily=14,weekly=8]
    #[arg(long, value_name = "PERIOD=COUNT,...", value_parser = parse_keep)]
    keep: Option<Keep>,
}

#[derive(Debug, Args)]
pub struct CreateArgs {
    #[command(flatten)]
    passphrase: PassphraseArgs,
    #[command(flatten)]
    access: AccessArgs,
    #[command(flatten)]
    schedule: ScheduleArgs,
    #[arg(value_name = "NAME")]
    name: String,
    /// s3:https://HOST/BUCKET[/PREFIX], or the absolute path of a directory that every node has mounted
    address: String,
}

#[derive(Debug, Args)]
pub struct UpdateArgs {
    /// Move to another address; existing snapshots are not copied
    #[arg(long)]
    address: Option<String>,
    /// Read new S3 keys from AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN
    #[arg(long)]
    new_keys: bool,
    #[command(flatten)]
    access: AccessArgs,
    #[command(flatten)]
    schedule: ScheduleArgs,
    /// Back up every stack's volumes here, unless they have an x-backup
    #[arg(long, conflicts_with = "no_default")]
    default: bool,
    /// Back up only the volumes whose x-backup names this target
    #[arg(long)]
    no_default: bool,
    /// Change the passphrase to the one in this file; keep the old one until the command has succeeded
    #[arg(long, value_name = "FILE")]
    new_passphrase_file: Option<PathBuf>,
    /// Write nothing to the target until --resume
    #[arg(long, conflicts_with = "resume")]
    pause: bool,
    /// Resume backups after --pause or a restore
    #[arg(long)]
    resume: bool,
    #[arg(value_name = "NAME")]
    name: String,
}

#[derive(Debug, Args)]
pub struct RemoveArgs {
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
}

fn parse_keep(text: &str) -> std::result::Result<Keep, String> {
    if text == "all" {
        return Ok(Retention::ALL.into());
    }
    let mut counts = [0; Retention::NAMES.len()];
    for part in text.split(',') {
        let (period, count) = part.split_once('=').unwrap_or((part, ""));
        let position = Retention::NAMES.iter().position(|name| *name == period);
        let Some((position, count)) = position.zip(count.parse().ok()) else {
            return Err(format!("use all, or PERIOD=COUNT with the periods {}", Retention::NAMES.join(", ")));
        };
        counts[position] = count;
    }
    Ok(Retention::of(counts).into())
}

impl FormatArgs {
    pub(super) fn is_default(&self) -> bool {
        self.format.is_none() && !self.quiet
    }

    pub fn output(&self) -> Output<'_> {
        Output { quiet: self.quiet, format: self.format.as_deref() }
    }
}

impl AccessArgs {
    pub fn is_given(&self) -> bool {
        self.region.is_some() || self.ca_file.is_some() || self.restic_image.is_some()
    }

    /// The API's fields for the flags that were given.
    fn request(&self) -> Result<TargetSettings> {
        let read = |path: &PathBuf| std::fs::read_to_string(path).map_err(|error| CliError::file("read", path, &error));
        Ok(TargetSettings {
            region: self.region.clone(),
            ca: self.ca_file.as_ref().map(read).transpose()?,
            image: self.restic_image.clone(),
            ..TargetSettings::default()
        })
    }

    /// All that the daemon needs to reach the target.
    pub fn complete(&self, address: &str, passphrase: &Sensitive<Vec<u8>>) -> Result<TargetSettings> {
        let passphrase = Some(as_text(passphrase)?.to_owned());
        let mut request = TargetSettings { passphrase, address: Some(address.to_owned()), ..self.request()? };
        if !address.starts_with('/') {
            add_keys(&mut request)?;
        }
        Ok(request)
    }
}

fn as_text(passphrase: &Sensitive<Vec<u8>>) -> Result<&str> {
    std::str::from_utf8(passphrase.expose())
        .map_err(|_| CliError::usage("the passphrase of a backup target must be UTF-8 text"))
}

/// Asks a terminal for the keys that are not in the environment, which keeps them out of the shell's history. Without a
/// terminal, the daemon says that one is missing.
fn add_keys(request: &mut TargetSettings) -> Result<()> {
    let key = |name: &str, question: &str, ask: fn(&str) -> Result<String>| match variable(name)? {
        None if prompt::is_possible() => Ok(ask(question)?.trim().to_owned()),
        value => Ok::<_, CliError>(value.unwrap_or_default()),
    };
    request.access_key = Some(key("AWS_ACCESS_KEY_ID", "S3 access key ID: ", prompt::line)?);
    request.secret_key = Some(key("AWS_SECRET_ACCESS_KEY", "S3 secret key: ", prompt::secret)?);
    request.session_token = variable("AWS_SESSION_TOKEN")?.filter(|token| !token.is_empty());
    Ok(())
}

impl ScheduleArgs {
    fn apply(self, request: &mut TargetSettings) {
        request.schedule = self.schedule;
        request.keep = self.keep;
    }
}

pub(super) fn path(name: &str) -> String {
    format!("/backup-targets/{}", segment(name))
}

pub async fn run(context: &Context, command: TargetCommand) -> Result<()> {
    let client = context.client().await?;
    let (name, verb, request) = match command {
        TargetCommand::Ls(args) => {
            let targets: Vec<Target> = decode(client.get("/backup-targets").await?)?;
            return TARGETS.print(&targets.into_iter().map(row).collect::<Vec<_>>(), &args.output());
        }
        TargetCommand::Rm(args) => {
            return each(&args.names, async |name| client.delete(&path(&name), &[]).await.map(drop)).await;
        }
        TargetCommand::Create(args) => {
            check_private(context)?;
            let mut request = args.access.complete(&args.address, &args.passphrase.chosen()?)?;
            args.schedule.apply(&mut request);
            (args.name, "create", json!(request))
        }
        TargetCommand::Update(args) => {
            let mut request = args.access.request()?;
            args.schedule.apply(&mut request);
            request.address = args.address;
            request.paused = (args.pause || args.resume).then_some(args.pause);
            if args.new_keys {
                check_private(context)?;
                add_keys(&mut request)?;
            }
            request.default = (args.default || args.no_default).then_some(args.default);
            let request = json!(request);
            let Some(file) = args.new_passphrase_file else {
                return submit(&client, &args.name, "update", &request).await;
            };
            check_private(context)?;
            let passphrase = as_text(&PassphraseArgs { passphrase_file: Some(file) }.chosen()?)?.to_owned();
            // First, because the target may accept only the new S3 keys.
            client.post(&format!("{}/update", path(&args.name)), &[], Some(&request)).await?;
            (args.name, "passphrase", json!(PassphraseChange { passphrase }))
        }
    };
    submit(&client, &name, verb, &request).await
}

async fn submit(client: &Client, name: &str, verb: &str, request: &Value) -> Result<()> {
    client.post(&format!("{}/{verb}", path(name)), &[], Some(request)).await?;
    write_out(&format!("{name}\n"));
    Ok(())
}

fn row(target: Target) -> Value {
    let kept = Retention::from(target.keep).counts().filter(|(_, count)| *count > 0);
    let keep = kept.map(|(period, count)| match count == Retention::ALL.last {
        true => "all".to_owned(),
        false => format!("{period}={count}"),
    });
    json!({
        "Name": target.name,
        "Address": target.address,
        "Schedule": target.schedule,
        "Keep": keep.collect::<Vec<_>>().join(","),
        "Image": target.image,
        "Default": if target.default { "yes" } else { "no" },
        "Status": if target.paused { "paused" } else { "active" },
    })
}
