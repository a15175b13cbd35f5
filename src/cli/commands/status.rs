//! `swarm status`: the health of the cluster on one screen, and in the exit code.

use crate::Context;
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::json::{flag, int, list, text};
use crate::output::escape;
use crate::output::table::{Output, Table, write_out};
use crate::units::{binary_size, parse_time};
use api_types::stacks::StackStatus;
use clap::{Args, Subcommand, ValueEnum};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use swarm_model::model::{RemedyCommand, caution};
use swarm_model::units::rough_duration;
use time::OffsetDateTime;

/// The cluster answered, and something needs attention. 1 means that it could not be asked.
const EXIT_ATTENTION: u8 = 2;
/// Problems of one kind that are printed; the rest are counted.
const SHOWN_MAX: usize = 10;
const STACKS_SHOWN_MAX: usize = 5;

const PROBLEMS: Table = Table {
    headers: &[("Severity", "SEVERITY"), ("Kind", "KIND"), ("Name", "NAME"), ("For", "FOR"), ("Message", "PROBLEM")],
    template: "{{.Severity}}\t{{.Kind}}\t{{.Name}}\t{{.For}}\t{{.Message}}",
    quiet: "Name",
    ..Table::OURS
};

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    Text,
    Json,
}

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct StatusArgs {
    #[command(subcommand)]
    command: Option<StatusCommand>,
    /// Output format; json lists every problem
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

#[derive(Debug, Subcommand)]
enum StatusCommand {
    /// Print what a problem means and how to solve it
    Explain {
        /// A section of the runbook, such as node/disk, or a problem's ID
        problem: String,
    },
    #[command(flatten)]
    Muting(MuteCommand),
}

#[derive(Debug, Subcommand)]
enum MuteCommand {
    /// Silence problems for a time: they are not notified, and do not count for the exit code
    Mute {
        /// How long to mute, at most 90d
        #[arg(long = "for", value_name = "DURATION", default_value = "1h", value_parser = super::token::lifetime)]
        time: i64,
        /// An object's name, KIND/NAME, or one problem's ID from "swarm status --format json"
        target: String,
    },
    /// End a mute early
    Unmute {
        /// As it was given to mute
        target: String,
    },
}

async fn mute(client: &Client, command: MuteCommand) -> Result<()> {
    let (path, target, request) = match command {
        MuteCommand::Mute { time, target } => ("mute", target.clone(), json!({ "Target": target, "Duration": time })),
        MuteCommand::Unmute { target } => ("unmute", target.clone(), json!({ "Target": target })),
    };
    let response = client.post(&format!("/swarm/status/{path}"), &[], Some(&request)).await?;
    if response["Problems"].as_array().is_some_and(Vec::is_empty) {
        eprintln!("{target} has no problem now; the mute applies to those that arise");
    }
    write_out(&format!("{}\n", escape::line(&target)));
    Ok(())
}

pub async fn run(context: &Context, args: StatusArgs) -> Result<()> {
    if let Some(StatusCommand::Explain { problem }) = &args.command {
        return super::runbook::section(problem).map(|text| write_out(&text));
    }
    let client = context.client().await?;
    if let Some(StatusCommand::Muting(command)) = args.command {
        return mute(&client, command).await;
    }
    let status = client.get("/swarm/status").await?;
    write_out(&match args.format {
        Format::Text => render(&status)?,
        Format::Json => format!("{status}\n"),
    });
    if flag(&status, "/Healthy") { Ok(()) } else { Err(CliError::Exit(EXIT_ATTENTION)) }
}

/// The stacks that need attention come first. Empty without stacks.
fn stack_line(mut stacks: Vec<StackStatus>) -> String {
    if stacks.is_empty() {
        return String::new();
    }
    stacks.sort_by_key(|stack| stack.status.tone);
    let describe = |stack: &StackStatus| format!("{} {}", stack.name, stack.status.label);
    let mut shown: Vec<String> = stacks.iter().take(STACKS_SHOWN_MAX).map(describe).collect();
    if let more @ 1.. = stacks.len() - shown.len() {
        shown.push(format!("and {more} more"));
    }
    format!("Stacks:    {}\n", escape::line(&shown.join(", ")))
}

fn render(status: &Value) -> Result<String> {
    let number = |path| int(status, path);
    let quorum = match flag(status, "/Managers/Quorum") {
        true => format!(
            "leader {}, {} more may fail",
            escape::line(text(status, "/Managers/Leader")),
            number("/Managers/MayFail")
        ),
        false => format!("NO QUORUM ({} needed)", number("/Managers/Needed")),
    };
    let elected = match number("/Managers/Wanted") {
        0 => String::new(),
        wanted => format!(" (elected, {wanted} wanted)"),
    };
    let stale = if flag(status, "/Managers/Quorum") { "" } else { "unknown; last known: " };
    let stacks = stack_line(crate::client::decode(list(status, "/Stacks").into())?);
    let mut out = format!(
        "Managers:  {} of {} reachable{elected}, {quorum}\nNodes:     {stale}{} of {} ready\nServices:  {stale}{} of {} at \
         their replica count\n{stacks}Store:     {} of {}\n{}\n",
        number("/Managers/Reachable"),
        number("/Managers/Total"),
        number("/Nodes/Ready"),
        number("/Nodes/Total"),
        number("/Services/Complete"),
        number("/Services/Total"),
        binary_size(number("/Store/Bytes")),
        binary_size(number("/Store/QuotaBytes")),
        super::backup::scheduled::summary(
            &crate::client::decode::<Vec<_>>(status["Backups"].clone()).unwrap_or_default()
        ),
    );
    if status["Maintenance"].is_object() {
        out += &format!("In progress: {}\n\n", super::maintenance::summary(&status["Maintenance"]));
    }
    let mut notes: Vec<String> = list(status, "/InProgress")
        .iter()
        .take(SHOWN_MAX)
        .map(|one| format!("In progress: {}: {}", object(one), text(one, "/Message")))
        .collect();
    for mute in list(status, "/Mutes") {
        notes.push(format!("Muted until {}: {}", text(mute, "/Until"), text(mute, "/Target")));
    }
    notes.extend(
        list(status, "/Muted")
            .iter()
            .take(SHOWN_MAX)
            .map(|one| format!("Muted: {}: {}", object(one), text(one, "/Message"))),
    );
    notes.extend((!notes.is_empty()).then(String::new));
    out.extend(notes.iter().map(|note| format!("{}\n", escape::line(note))));
    let problems = list(status, "/Problems");
    if problems.is_empty() {
        return Ok(out + "Nothing needs attention.\n");
    }
    let kinds = problems.chunk_by(|one, next| one["Kind"] == next["Kind"]);
    let shown: Vec<Value> = kinds.flat_map(|kind| kind.iter().take(SHOWN_MAX)).map(row).collect();
    out += &PROBLEMS.render(&shown, &Output { quiet: false, format: None })?;
    if shown.len() < problems.len() {
        out += &format!("and {} more; --format json lists all\n", problems.len() - shown.len());
    }
    let open = shown.iter().filter(|one| !flag(one, "/Recovering") && !text(one, "/Remedy").is_empty());
    let mut remedies: Vec<String> = open.clone().map(remedy).collect();
    remedies.dedup();
    if !remedies.is_empty() {
        out += "\nWhat to do:\n";
        out.extend(remedies.iter().map(|remedy| format!("  {}\n", escape::line(remedy))));
    }
    let sections: BTreeSet<&str> = open.filter_map(|one| one["Runbook"].as_str()).collect();
    out.extend((!sections.is_empty()).then_some("\nRunbook:\n"));
    out.extend(sections.iter().map(|section| format!("  swarm status explain {}\n", escape::line(section))));
    Ok(out)
}

fn remedy(problem: &Value) -> String {
    let commands: Vec<RemedyCommand> = serde_json::from_value(problem["Commands"].clone()).unwrap_or_default();
    let caution = caution(&commands).map(|caution| format!(" ({caution})")).unwrap_or_default();
    format!("{}: {}{caution}", object(problem), text(problem, "/Remedy"))
}

fn object(problem: &Value) -> String {
    format!("{} {}", text(problem, "/Kind"), text(problem, "/Name"))
}

fn row(problem: &Value) -> Value {
    let mut row = problem.clone();
    let lasted = parse_time(text(problem, "/Since")).map(|since| (OffsetDateTime::now_utc() - since).try_into());
    row["For"] = lasted.map(|lasted| rough_duration(lasted.unwrap_or_default())).unwrap_or_default().into();
    if flag(problem, "/Recovering") {
        row["Message"] = format!("recovering; was: {}", text(problem, "/Message")).into();
    }
    row
}
