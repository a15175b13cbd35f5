//! `swarm node maintain`: starts and steers a run, which the leader carries out with or without this client.

mod follow;
pub mod lock;

pub use follow::follow;

use crate::client::Client;
use crate::commands::common::own_node;
use crate::error::{CliError, Result};
use crate::json::{flag, list, text};
use crate::output::table::{Output, Table, write_out};
use crate::output::warnings::{relay, show};
use crate::output::{escape, prompt};
use crate::units::parse_duration_ns;
use api_types::warnings::Warnings;
use clap::{ArgGroup, Args};
use serde_json::{Value, json};
use std::io::IsTerminal as _;

const NODES: Table = Table {
    headers: &[("Name", "NODE"), ("State", "STATE"), ("Message", "MESSAGE")],
    template: "{{.Name}}\t{{.State}}\t{{.Message}}",
    quiet: "Name",
    ..Table::OURS
};
const STEERING: [&str; 5] = ["status", "follow", "resume", "skip", "cancel"];

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("action").required(true).args(["all", "nodes"]).args(STEERING)))]
pub struct MaintainArgs {
    /// Maintain every node: workers first, the leader last
    #[arg(long)]
    all: bool,
    /// Show the current or last run
    #[arg(long)]
    status: bool,
    /// Follow the current run until it ends or pauses
    #[arg(long)]
    follow: bool,
    /// Continue a paused run; a command that failed is run again
    #[arg(long)]
    resume: bool,
    /// Put the current node back in service and continue with the next
    #[arg(long)]
    skip: bool,
    /// End the run; a node whose command is running is finished first
    #[arg(long)]
    cancel: bool,
    /// Drain even without spare capacity; with --skip or --cancel, do not wait for a running command
    #[arg(long, conflicts_with_all = ["status", "follow"])]
    force: bool,
    /// Pause the run if a node takes longer to drain, to run its command and return, or to recover [default: 30m]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration_ns, conflicts_with_all = STEERING)]
    timeout: Option<i64>,
    /// Show which services would be interrupted, and change nothing
    #[arg(long, conflicts_with_all = STEERING)]
    dry_run: bool,
    /// Do not ask before interrupting services (only a terminal is asked)
    #[arg(short, long)]
    yes: bool,
    /// Do not follow the run
    #[arg(short, long, conflicts_with_all = ["status", "follow"])]
    detach: bool,
    /// With --status: output format
    #[arg(long, value_parser = ["text", "json"], conflicts_with_all = ["all", "nodes", "follow", "resume", "skip", "cancel"])]
    format: Option<String>,
    #[arg(value_name = "NODE")]
    nodes: Vec<String>,
}

pub async fn run(client: &Client, args: MaintainArgs) -> Result<()> {
    if args.status {
        return status(client, args.format.as_deref() == Some("json")).await;
    }
    let steering = [(args.resume, "resume"), (args.skip, "skip"), (args.cancel, "cancel")];
    let run = match steering.into_iter().find(|(is_chosen, _)| *is_chosen) {
        Some((_, verb)) => {
            let force = [("force", args.force.then_some("1"))];
            let run = client.post(&format!("/maintenance/{verb}"), &force, None).await?;
            relay(&run);
            run
        }
        None if args.follow => client.get("/maintenance").await?,
        None => match start(client, &args).await? {
            Some(run) => run,
            None => return Ok(()),
        },
    };
    let id = text(&run, "/ID");
    if args.detach {
        write_out(&format!("{id}\n"));
        return Ok(());
    }
    let run = match args.cancel {
        true => follow::until(client, id, write_out, follow::is_cancelled).await?,
        false => follow(client, id).await?,
    };
    write_out(&format!("{}\n", summary(&run)));
    Ok(())
}

/// `None` after a dry run.
async fn start(client: &Client, args: &MaintainArgs) -> Result<Option<Value>> {
    let mut nodes = args.nodes.clone();
    for node in nodes.iter_mut().filter(|node| *node == "self") {
        *node = own_node(client).await?;
    }
    let request =
        json!({ "ID": new_id(), "All": args.all, "Nodes": nodes, "Force": args.force, "Timeout": args.timeout });
    let Warnings(planned) = Warnings::of(&client.post("/maintenance/plan", &[], Some(&request)).await?);
    show(&planned);
    if args.dry_run {
        write_out("Dry run: the run can start. Nothing was changed.\n");
        return Ok(None);
    }
    if !planned.is_empty() && !args.yes && std::io::stdin().is_terminal() && !prompt::confirm("Continue?")? {
        return Err(CliError::usage("maintenance was not started"));
    }
    let run = follow::retried(async || client.post("/maintenance/start", &[], Some(&request)).await).await?;
    show(Warnings::of(&run).0.iter().filter(|warning| !planned.contains(warning)));
    Ok(Some(run))
}

fn new_id() -> String {
    format!("{:016x}", rand::random::<u64>())
}

async fn status(client: &Client, as_json: bool) -> Result<()> {
    let run = match client.get("/maintenance").await {
        Err(CliError::Daemon { status: 404, code: None, .. }) => {
            write_out(if as_json { "null\n" } else { "No maintenance has been run.\n" });
            return Ok(());
        }
        run => run?,
    };
    write_out(&match as_json {
        true => format!("{run}\n"),
        false => {
            let nodes = NODES.render(list(&run, "/Nodes"), &Output { quiet: false, format: None })?;
            format!("{}\n\n{nodes}", summary(&run))
        }
    });
    Ok(())
}

/// One line, such as `maintenance running, 2 of 5 nodes done`.
pub(crate) fn summary(run: &Value) -> String {
    let (nodes, state) =
        (list(run, "/Nodes"), if flag(run, "/Cancelling") { "cancelling" } else { text(run, "/State") });
    let count = |state: &str| nodes.iter().filter(|node| text(node, "/State") == state).count();
    let mut line = match (text(run, "/Kind"), state) {
        ("lock", "running" | "paused" | "cancelling") => {
            format!("lock held by {} for {}", text(run, "/Holder"), text(run, "/Nodes/0/Name"))
        }
        ("lock", _) => "lock released".to_owned(),
        (kind, _) => format!("{kind} {state}, {} of {} nodes done", count("succeeded"), nodes.len()),
    };
    for state in ["declined", "skipped"].into_iter().filter(|state| count(state) > 0 && text(run, "/Kind") != "lock") {
        line += &format!(", {} {state}", count(state));
    }
    if !text(run, "/Reason").is_empty() {
        line += &format!(": {}", text(run, "/Reason"));
    }
    escape::line(&line).into_owned()
}
