//! `swarm doctor`, and the quick checks before `init` and `join`.
//!
//! The checks run in the daemon if one responds. Otherwise they run in this process, if this binary has the daemon.

pub mod report;

use crate::client::Client;
use crate::commands::cluster::{self, SwarmCommand};
use crate::error::{CliError, Result};
use crate::output::table::write_out;
use crate::{Context, platform};
use clap::{Args, ValueEnum};
use ipnet::Ipv4Net;
use report::{Check, Report, Status, Topic};

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    Text,
    Json,
}

#[derive(Debug, Args)]
pub struct DoctorArgs {
    /// Also test the control port of this node, for example a manager before joining (repeatable)
    #[arg(long = "peer", value_name = "HOST[:PORT]")]
    peers: Vec<String>,
    /// Output format; json lists every result
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// What to check.
#[derive(Clone, Debug, Default)]
pub struct Request {
    /// Only the checks of `init` and `join`.
    pub quick: bool,
    /// The address pools of a cluster that is about to be created.
    pub pools: Vec<Ipv4Net>,
    /// Further control ports to test.
    pub peers: Vec<String>,
}

pub async fn run(context: &Context, args: DoctorArgs) -> Result<()> {
    let request = Request { peers: args.peers, ..Request::default() };
    let report = match async { ask(&context.client().await?, &request).await }.await {
        Ok(report) => report,
        Err(error) => {
            let local = context.endpoint.host.socket().and(context.program.node.as_ref());
            let (node, reason) = match (&error, local) {
                (CliError::Connect { .. }, Some(node)) => (node, "no daemon is running"),
                (CliError::Denied { .. }, Some(node)) => (node, "this user may not use the daemon's socket"),
                _ => return Err(error),
            };
            let mut checks = (node.examine)(request).await?.checks;
            checks.push(Topic("ports").skipped(format!("this node's peers, because {reason}")));
            Report::new(checks)
        }
    };
    write_out(&match args.format {
        Format::Text => report.render(),
        Format::Json => format!("{}\n", serde_json::json!(report)),
    });
    if report.healthy { Ok(()) } else { Err(CliError::Exit(1)) }
}

/// Runs a cluster command. `init` and `join` run the quick checks first.
pub async fn run_checked(context: &Context, command: SwarmCommand) -> Result<()> {
    let Some(pools) = command.pools_to_check() else { return cluster::run(context, command).await };
    // The daemon rejects a pool that does not parse.
    let pools = pools.iter().filter_map(|pool| pool.parse().ok()).collect();
    let request = Request { quick: true, pools, ..Request::default() };
    let checks = quick_checks(context, request.clone()).await?;
    print_problems(&checks);
    if checks.iter().any(|check| check.status == Status::Failed) {
        let hint = "\"swarm doctor\" runs all checks; if a check is wrong, pass --skip-checks";
        return Err(CliError::hinted("containers cannot run on this host; nothing was changed", hint));
    }
    let joins = matches!(command, SwarmCommand::Join(_));
    cluster::run(context, command).await?;
    if joins {
        // Only a member knows the cluster's subnets.
        print_problems(&quick_checks(context, request).await.unwrap_or_default());
    }
    Ok(())
}

/// Empty where they cannot run. If that is for want of a daemon or of permission, the command itself says so.
async fn quick_checks(context: &Context, request: Request) -> Result<Vec<Check>> {
    let may_start_daemon = context.endpoint.host.socket().is_some() && platform::user_id() == Some(0);
    match (context.client().await, &context.program.node) {
        (Ok(client), _) => Ok(ask(&client, &request).await.map(|report| report.checks).unwrap_or_default()),
        (Err(CliError::Connect { .. }), Some(node)) if may_start_daemon => Ok((node.examine)(request).await?.checks),
        (Err(_), _) => Ok(Vec::new()),
    }
}

fn print_problems(checks: &[Check]) {
    for check in checks.iter().filter(|check| check.status >= Status::Warning) {
        let label = if check.status == Status::Failed { "Error" } else { "Warning" };
        eprintln!("{label}: {}: {}\n  Remedy: {}", check.name, check.message, check.remedy);
    }
}

async fn ask(client: &Client, request: &Request) -> Result<Report> {
    let pools: Vec<String> = request.pools.iter().map(Ipv4Net::to_string).collect();
    let mut query = vec![("quick", request.quick.then_some("1"))];
    query.extend(pools.iter().map(|pool| ("pool", Some(pool.as_str()))));
    query.extend(request.peers.iter().map(|peer| ("peer", Some(peer.as_str()))));
    let response = client.post("/swarm/doctor", &query, None).await?;
    serde_json::from_value(response)
        .map_err(|error| CliError::usage(format!("cannot read the daemon's report: {error}")))
}
