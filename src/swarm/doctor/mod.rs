//! `swarm doctor`, and the quick checks before `init` and `join`.
//!
//! The checks run in the daemon if one responds (`POST /swarm/doctor`), since it has root, its own data directory and
//! the cluster's keys. Otherwise they run in this process. [`facts`] gathers and [`judge`] decides.

mod facts;
mod judge;
mod peers;
mod report;
#[cfg(test)]
mod tests;
mod userns;

use api::backend::{DoctorRequest, Failure};
use clap::{Args, ValueEnum};
use cli::Context;
use cli::client::Client;
use cli::commands::cluster::{self, SwarmCommand};
use cli::error::{CliError, Result};
use cli::output::table::write_out;
use engine::shipping::JournalLimit;
use ipnet::Ipv4Net;
use judge::Ranges;
use node::node::MemberStatus;
use overlay::preflight::{self, HostRoute};
use report::{Check, Report, Status, Topic};
use std::path::{Path, PathBuf};
use swarm_core::fabric::FabricState;
use swarm_core::model::ClusterSpec;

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

/// What the daemon knows, where the checks run in one.
#[derive(Default)]
pub struct Subject {
    pub data_dir: PathBuf,
    pub in_daemon: bool,
    pub member: Option<MemberStatus>,
    pub fabric: Option<FabricState>,
    /// Why the rules that the daemon has applied do not work.
    pub fault: Option<String>,
    /// Why the daemon does not serve the HTTP routes.
    pub proxy_fault: Option<String>,
}

pub async fn run(context: &Context, args: DoctorArgs) -> Result<()> {
    let request = DoctorRequest { peers: args.peers, ..DoctorRequest::default() };
    let report = match async { ask(&context.client().await?, &request).await }.await {
        Ok(report) => report,
        Err(error) => {
            let reason = match (&error, context.endpoint.host.socket()) {
                (CliError::Connect { .. }, Some(_)) => "no daemon is running",
                (CliError::Denied { .. }, Some(_)) => "this user may not use the daemon's socket",
                (_, Some(_)) if error.is_not_found() => "the daemon runs an older version",
                _ if error.is_not_found() => {
                    let hint = "upgrade it, or run \"swarm doctor\" on its host";
                    return Err(CliError::hinted("this daemon does not support the command", hint));
                }
                _ => return Err(error),
            };
            let mut checks = examine_here(request).await?.checks;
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
    let request = DoctorRequest { quick: true, pools, ..DoctorRequest::default() };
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
async fn quick_checks(context: &Context, request: DoctorRequest) -> Result<Vec<Check>> {
    let may_start_daemon = context.endpoint.host.socket().is_some() && nix::unistd::geteuid().is_root();
    match context.client().await {
        Ok(client) => Ok(ask(&client, &request).await.map(|report| report.checks).unwrap_or_default()),
        Err(CliError::Connect { .. }) if may_start_daemon => Ok(examine_here(request).await?.checks),
        Err(_) => Ok(Vec::new()),
    }
}

fn print_problems(checks: &[Check]) {
    for check in checks.iter().filter(|check| check.status >= Status::Warning) {
        let label = if check.status == Status::Failed { "Error" } else { "Warning" };
        eprintln!("{label}: {}: {}\n  Remedy: {}", check.name, check.message, check.remedy);
    }
}

async fn ask(client: &Client, request: &DoctorRequest) -> Result<Report> {
    let pools: Vec<String> = request.pools.iter().map(Ipv4Net::to_string).collect();
    let mut query = vec![("quick", request.quick.then_some("1"))];
    query.extend(pools.iter().map(|pool| ("pool", Some(pool.as_str()))));
    query.extend(request.peers.iter().map(|peer| ("peer", Some(peer.as_str()))));
    let response = client.post("/swarm/doctor", &query, None).await?;
    serde_json::from_value(response)
        .map_err(|error| CliError::usage(format!("cannot read the daemon's report: {error}")))
}

async fn examine_here(request: DoctorRequest) -> Result<Report> {
    let data_dir = crate::daemon::configured_data_dir().map_err(CliError::usage)?;
    let report = examine(Subject { data_dir, ..Subject::default() }, request).await;
    report.map_err(|failure| CliError::usage(failure.to_string()))
}

/// Runs the checks in this process.
pub async fn examine(subject: Subject, request: DoctorRequest) -> std::result::Result<Report, Failure> {
    let mut ports = Vec::new();
    if let Some(member) = subject.member.as_ref().filter(|_| !request.quick) {
        ports = peers::check_all(member, subject.fabric.as_ref()).await;
    }
    let ports_tested = !ports.is_empty();
    let named = peers::check_named(request.peers.clone()).await;
    let host = engine::backend::blocking(move || Ok(host_checks(&subject, &request, ports_tested))).await?;
    Ok(Report::new([host, named, ports].concat()))
}

fn host_checks(subject: &Subject, request: &DoctorRequest, ports_tested: bool) -> Vec<Check> {
    let routes = preflight::routes().map_err(|error| overlay::chain(&error));
    let subnets = judge::subnets(&ranges(subject, request, routes.as_deref().unwrap_or_default()), &routes);
    if request.quick && subject.member.is_some() {
        return subnets;
    }
    let data_dir: &Path = &subject.data_dir;
    let mut checks = vec![judge::kernel(&facts::kernel()), judge::namespaces(&facts::namespaces())];
    checks.extend(judge::cgroups(facts::cgroups().as_ref()));
    checks.extend([judge::nft(&facts::nft()), judge::storage(data_dir, &facts::storage(data_dir))]);
    let firewalls = facts::firewalls();
    checks.extend(judge::firewalls(&firewalls, ports_tested));
    checks.extend(subject.fault.as_deref().map(judge::fault));
    if subject.fabric.iter().flat_map(|state| state.services.values()).any(|it| !it.routing.is_empty()) {
        checks.push(judge::routes(subject.proxy_fault.as_deref(), firewalls.as_deref().unwrap_or_default()));
    }
    checks.extend(subnets);
    if !request.quick {
        checks.extend([
            judge::disk(data_dir, &facts::disk(data_dir)),
            judge::conntrack(facts::conntrack()),
            judge::security(&facts::security()),
            userns::judge(&userns::trial(data_dir)),
            judge::boot(&facts::boot(subject.in_daemon)),
            judge::clock(facts::clock_is_synchronised()),
        ]);
        checks
            .extend(JournalLimit::detected().map(|limit| Topic("journald").warning(limit.to_string(), limit.remedy())));
    }
    checks
}

fn ranges(subject: &Subject, request: &DoctorRequest, routes: &[HostRoute]) -> Ranges {
    let defaults = ClusterSpec::default();
    let routes: Vec<Ipv4Net> = routes.iter().map(|route| route.subnet).collect();
    let pools = match &subject.member {
        // A worker does not know them.
        Some(member) => {
            let pools = |view: swarm_core::store::View| Some(view.cluster()?.spec.address_pools.clone());
            member.feed().and_then(|feed| pools(feed.view())).unwrap_or_default()
        }
        // `init` chooses a pool that avoids the routes, if there is one.
        None if request.pools.is_empty() => match swarm_core::allocator::default_pool(&routes, defaults.subnet_size) {
            Some(pool) => vec![pool],
            None => defaults.address_pools,
        },
        None => request.pools.clone(),
    };
    // A macvlan network shares the subnet of its parent interface on purpose.
    let overlays = subject.fabric.iter().flat_map(|state| state.networks.values()).filter(|it| it.parent.is_none());
    let overlays = overlays.flat_map(|network| network.subnets().map(|subnet| (network.name.clone(), subnet.net)));
    Ranges {
        pools: pools.into_iter().map(Into::into).collect(),
        networks: overlays.chain(request.bridges.clone()).collect(),
    }
}
