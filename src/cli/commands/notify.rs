//! `swarm notify`: the channels that are told of problems and deploys.

use super::common::each;
use crate::Context;
use crate::client::{decode, segment};
use crate::error::{CliError, Result};
use crate::json::{flag, int, set_some, text, texts};
use crate::output::escape;
use crate::output::table::{Output, Table, write_out};
use crate::units::{go_duration, parse_duration_ns};
use api_types::notifications::Settings;
use clap::builder::PossibleValuesParser;
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use swarm_model::model::ChannelKind;

const SETTINGS: &str = "/notification-settings";

const CHANNELS: Table = Table {
    headers: &[
        ("Name", "NAME"),
        ("Type", "TYPE"),
        ("Sends", "SENDS"),
        ("To", "TO"),
        ("Queued", "QUEUED"),
        ("Error", "ERROR"),
    ],
    template: "{{.Name}}\t{{.Type}}\t{{.Sends}}\t{{.Queued}}\t{{.Error}}",
    quiet: "Name",
    ..Table::OURS
};

#[derive(Debug, Subcommand)]
pub enum NotifyCommand {
    /// Add a channel that is told when problems open and close
    Add(AddArgs),
    /// List channels, with the error of those that fail; addresses are never shown
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Remove channels
    #[command(visible_alias = "remove")]
    Rm(NamesArgs),
    /// Show or set the cluster's name and a link in messages, and the daily check of images
    Settings {
        /// Name of the cluster in messages; empty to use its ID
        #[arg(long, value_name = "NAME")]
        cluster_name: Option<String>,
        /// URL at the end of each message, such as the dashboard's; empty to remove it
        #[arg(long, value_name = "URL")]
        link: Option<String>,
        /// Ask registries daily whether the services' tags have moved, and send a notice for each that has
        #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        outdated_images: Option<bool>,
    },
    /// Send a test message now, and report what the receiver responds
    Test(NamesArgs),
}

#[derive(Debug, Args)]
pub struct AddArgs {
    /// Kind of receiver [default: email for smtp://, slack, discord and ntfy for their own hosts, else webhook]
    #[arg(long = "type", value_name = "TYPE", value_parser = PossibleValuesParser::new(ChannelKind::ALL.map(ChannelKind::as_str)))]
    kind: Option<String>,
    /// File with a webhook's signing key (default: a new one, printed once), or another receiver's bearer token
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// Sender of e-mail
    #[arg(long, value_name = "ADDRESS")]
    from: Option<String>,
    /// Recipient of e-mail (repeatable)
    #[arg(long, value_name = "ADDRESS")]
    to: Vec<String>,
    /// Leave out problems that are not critical
    #[arg(long)]
    critical_only: bool,
    /// Also report deploys, and updates that complete or are rolled back
    #[arg(long)]
    deploys: bool,
    /// Time between two heartbeats [default: 1m]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration_ns)]
    interval: Option<i64>,
    #[arg(value_name = "NAME")]
    name: String,
    /// URL of the receiver, or - to read it from standard input
    address: String,
}

#[derive(Debug, Args)]
pub struct LsArgs {
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "TEMPLATE")]
    format: Option<String>,
    /// Print only names
    #[arg(short, long)]
    quiet: bool,
}

#[derive(Debug, Args)]
pub struct NamesArgs {
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
}

fn path(name: &str, verb: &str) -> String {
    format!("/notifications/{}{verb}", segment(name))
}

pub async fn run(context: &Context, command: NotifyCommand) -> Result<()> {
    let names = match &command {
        NotifyCommand::Add(args) => std::slice::from_ref(&args.name),
        NotifyCommand::Rm(args) | NotifyCommand::Test(args) => &args.names,
        NotifyCommand::Ls(_) | NotifyCommand::Settings { .. } => &[],
    };
    // Names go to the audit log, and an address is a secret.
    if names.iter().any(|name| name.contains([':', '/'])) {
        return Err(CliError::hinted("a channel's name is needed here, not its address", "see \"swarm notify ls\""));
    }
    let client = context.client().await?;
    match command {
        NotifyCommand::Add(args) => {
            if context.endpoint.tls.is_none() && context.endpoint.host.is_open() {
                let message = format!(
                    "the connection to {} is not encrypted, and the address is a secret",
                    context.endpoint.host
                );
                return Err(CliError::hinted(message, "use TLS or ssh://, or run the command on the host"));
            }
            let created = client.post(&path(&args.name, "/create"), &[], Some(&args.request()?)).await?;
            write_out(&format!("{}\n", args.name));
            if let Some(secret) = created["Secret"].as_str() {
                eprintln!("Requests are signed with this key, which is not shown again: {secret}");
            }
            Ok(())
        }
        NotifyCommand::Ls(args) => {
            let channels = client.list("/notifications", &[]).await?;
            CHANNELS.print(
                &channels.iter().map(row).collect::<Vec<_>>(),
                &Output { quiet: args.quiet, format: args.format.as_deref() },
            )
        }
        NotifyCommand::Settings { cluster_name, link, outdated_images } => {
            if cluster_name.is_some() || link.is_some() || outdated_images.is_some() {
                client.post(SETTINGS, &[], Some(&json!(Settings { cluster_name, link, outdated_images }))).await?;
            }
            let Settings { cluster_name, link, outdated_images } = decode(client.get(SETTINGS).await?)?;
            let [name, link] =
                [cluster_name, link].map(|it| it.filter(|it| !it.is_empty()).unwrap_or_else(|| "(not set)".into()));
            let images = if outdated_images == Some(true) { "checked daily" } else { "not checked" };
            write_out(&format!(
                "Cluster name: {}\nLink:         {}\nImages:       {images}\n",
                escape::line(&name),
                escape::line(&link)
            ));
            Ok(())
        }
        NotifyCommand::Rm(args) => {
            each(&args.names, async |name| client.delete(&path(&name, ""), &[]).await.map(drop)).await
        }
        NotifyCommand::Test(args) => {
            each(&args.names, async |name| client.post(&path(&name, "/test"), &[], None).await.map(drop)).await?;
            eprintln!("The test message was accepted. Check that it has arrived.");
            Ok(())
        }
    }
}

impl AddArgs {
    fn request(&self) -> Result<Value> {
        let address = if self.address == "-" {
            line_of(Path::new("standard input"), std::io::Read::bytes(std::io::stdin().lock()).collect())?
        } else {
            self.address.trim().to_owned()
        };
        let kind = self.kind.as_deref().unwrap_or(kind_of(&address).as_str());
        if self.interval.is_some() && kind != ChannelKind::Heartbeat.as_str() {
            return Err(CliError::hinted("only a heartbeat has an interval", "add --type heartbeat"));
        }
        let mut request = json!({
            "Type": kind, "Address": address, "To": self.to, "CriticalOnly": self.critical_only, "Deploys": self.deploys,
        });
        set_some(&mut request, "/From", self.from.clone());
        set_some(&mut request, "/Interval", self.interval);
        set_some(&mut request, "/Secret", self.secret_file.as_deref().map(read_line).transpose()?);
        Ok(request)
    }
}

fn read_line(path: &Path) -> Result<String> {
    line_of(path, std::fs::read(path))
}

fn line_of(path: &Path, bytes: std::io::Result<Vec<u8>>) -> Result<String> {
    let bytes = bytes.map_err(|error| CliError::file("read", path, &error))?;
    let line = Some(crate::secret_text::token(&bytes, path.display())?).filter(|line| !line.is_empty());
    line.ok_or_else(|| CliError::usage(format!("{} is empty", path.display())))
}

fn kind_of(address: &str) -> ChannelKind {
    let (scheme, rest) = address.split_once("://").unwrap_or_default();
    match rest.split('/').next().and_then(|authority| authority.rsplit('@').next()) {
        _ if scheme.starts_with("smtp") => ChannelKind::Email,
        Some("hooks.slack.com") => ChannelKind::Slack,
        Some("discord.com" | "discordapp.com") => ChannelKind::Discord,
        Some("ntfy.sh") => ChannelKind::Ntfy,
        _ => ChannelKind::Webhook,
    }
}

fn row(channel: &Value) -> Value {
    let problems = if flag(channel, "/CriticalOnly") { "critical problems" } else { "problems" };
    let sends = match int(channel, "/Interval") {
        0 if flag(channel, "/Deploys") => format!("{problems}, deploys"),
        0 => problems.to_owned(),
        interval => format!("every {}", go_duration(interval)),
    };
    json!({
        "Name": text(channel, "/Name"), "Type": text(channel, "/Type"), "Sends": sends, "To": texts(channel, "/To").join(", "),
        "Queued": int(channel, "/Queued").to_string(), "Error": text(channel, "/Error"),
    })
}
