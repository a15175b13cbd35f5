//! `swarm machine add`.

use super::host::Machine;
use super::progress::Progress;
use super::release::Release;
use super::select::{self, Cluster};
use super::shell::Output;
use super::{ReleaseArgs, check_hosts, connect, each, foreign_node, prepare};
use crate::Context;
use crate::commands::cluster::{Role, single_use_token};
use crate::commands::context_fallback;
use crate::error::{CliError, EXIT_SEVERAL_ADDRESSES, Result};
use crate::json::{flag, int, text};
use crate::output::prompt::confirm;
use crate::output::table::write_out;
use clap::Args;
use futures_util::{StreamExt as _, stream};
use serde_json::Value;
use std::io::IsTerminal as _;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

/// Hosts that join at a time. Each join rewrites the cluster object, and so makes the others retry.
const PARALLEL_JOINS: usize = 3;
const ELECTION_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Args)]
pub struct AddArgs {
    /// Create a cluster even if one is selected, and save it as this context
    #[arg(long, value_name = "CONTEXT")]
    new: Option<String>,
    /// Number of managers that a new cluster elects and keeps; makes these hosts eligible
    #[arg(long, value_name = "N", value_parser = ["1", "3", "5", "7"])]
    managers: Option<String>,
    /// Role of the hosts; where managers are elected, "manager" makes them eligible [default: manager with --managers,
    /// else worker]
    #[arg(long, value_enum)]
    role: Option<Role>,
    #[command(flatten)]
    release: ReleaseArgs,
    /// Only install and start swarm on one host, and save it as the context of --new; "swarm init --restore-from" can follow
    #[arg(long, requires = "new", conflicts_with_all = ["managers", "role", "advertise_addr", "data_path_addr", "data_path_port", "default_addr_pool"])]
    install_only: bool,
    /// Let "swarm upgrade" replace the binary on these hosts
    #[arg(long)]
    allow_upgrade: bool,
    /// Interface whose address other nodes use to reach a host; with one host, also an IP address
    #[arg(long, value_name = "ADDR")]
    advertise_addr: Option<String>,
    /// Interface for overlay network traffic; with one host, also an IP address [default: the advertised address]
    #[arg(long, value_name = "ADDR")]
    data_path_addr: Option<String>,
    /// UDP port for overlay network traffic in a new cluster [default: 4789]
    #[arg(long, value_name = "PORT")]
    data_path_port: Option<u16>,
    /// Address pool for the subnets of a new cluster, in CIDR notation (repeatable)
    #[arg(long, value_name = "CIDR", value_delimiter = ',')]
    default_addr_pool: Vec<ipnet::Ipv4Net>,
    /// Do not check whether the hosts can run containers and reach the other nodes
    #[arg(long)]
    skip_checks: bool,
    /// Do not ask before adding to an existing cluster
    #[arg(short, long)]
    yes: bool,
    #[arg(required = true, value_name = "[USER@]HOST[:PORT]")]
    hosts: Vec<String>,
}

impl AddArgs {
    fn role(&self) -> Role {
        self.role.unwrap_or(if self.managers.is_some() { Role::Manager } else { Role::Worker })
    }

    fn check(&self) -> Result<()> {
        check_hosts(&self.hosts)?;
        if self.install_only && self.hosts.len() > 1 {
            return Err(CliError::flag("--install-only takes one host; add the others once it is in a cluster"));
        }
        let is_address = |text: &String| text.parse::<IpAddr>().is_ok() || text.parse::<SocketAddr>().is_ok();
        match [&self.advertise_addr, &self.data_path_addr].into_iter().flatten().find(|text| is_address(text)) {
            Some(address) if self.hosts.len() > 1 => {
                Err(CliError::flag(format!("several hosts cannot share the address {address}: name an interface")))
            }
            _ => Ok(()),
        }
    }

    /// The settings of a new cluster may be repeated for an existing one, but do not change it.
    fn check_settings(&self, swarm: &Value) -> Result<()> {
        let managers = int(swarm, "/Spec/Swarm/Managers/Count");
        if let Some(wanted) = self.managers.as_ref().filter(|wanted| **wanted != managers.to_string()) {
            return Err(CliError::hinted(
                format!("--managers {wanted} differs from the cluster's setting, which is {managers}"),
                format!("change that first with \"swarm update --managers {wanted}\", or pass --new NAME"),
            ));
        }
        let pools: Vec<String> = self.default_addr_pool.iter().map(|pool| pool.trunc().to_string()).collect();
        if self.data_path_port.is_some_and(|port| i64::from(port) != int(swarm, "/DataPathPort"))
            || (!pools.is_empty() && pools != crate::json::texts(swarm, "/DefaultAddrPool"))
        {
            let message = "--data-path-port and --default-addr-pool cannot be changed in an existing cluster";
            return Err(CliError::hinted(message, "omit them, or pass --new NAME"));
        }
        Ok(())
    }

    /// Runs `swarm init` or `swarm join` on the host, with the flags that they share.
    async fn enter(&self, machine: &Machine, mut words: Vec<String>, input: &str) -> Result<Output> {
        words.extend(self.advertise_addr.iter().map(|address| format!("--advertise-addr={address}")));
        words.extend(self.data_path_addr.iter().map(|address| format!("--data-path-addr={address}")));
        // They have just run.
        words.push("--skip-checks".to_owned());
        let words: Vec<&str> = ["swarm"].into_iter().chain(words.iter().map(String::as_str)).collect();
        machine.shell.try_run(&words, input.as_bytes()).await
    }
}

pub async fn run(context: &Context, args: &AddArgs) -> Result<()> {
    args.check()?;
    let progress = Progress::default();
    let summary = add(context, args, &progress).await;
    let hosts = progress.finish();
    write_out(&summary?);
    hosts
}

/// Returns what to print at the end. The failures of single hosts are in `progress`.
async fn add(context: &Context, args: &AddArgs, progress: &Progress) -> Result<String> {
    let (mut cluster, saved) = match &args.new {
        Some(name) => (None, select::saved_address(name, &args.hosts)?),
        None => (select::current(context).await?, None),
    };
    let machines = connect(&args.hosts, progress).await;
    progress.pause();
    if let Some(address) = saved {
        cluster = select::resume(&address, &machines).await?;
    }
    match &cluster {
        Some(_) if args.install_only => {
            return Err(CliError::hinted("the host is in a cluster already", "a restore needs a host that is in none"));
        }
        Some(cluster) => announce(cluster, &machines, args)?,
        None if args.new.is_none() => select::check_no_member(&machines)?,
        None => {}
    }

    let release = args.release.load(context, machines.iter().filter(|machine| machine.facts.binary.is_none()))?;
    let prepared = each(&machines, progress, async |it| prepare(it, cluster.as_ref(), &release, args, progress).await);
    let (mut members, mut joining): (Vec<&Machine>, Vec<&Machine>) =
        prepared.await.into_iter().partition(|machine| matches!(machine.facts.node(), Ok(Some(_))));
    let (mut summary, mut context_name) = (String::new(), args.new.clone().unwrap_or_else(|| context.name.clone()));
    let cluster = match cluster {
        Some(cluster) => cluster,
        None if joining.is_empty() => return Ok(summary),
        None if args.install_only => return start(context, joining[0], args, progress).await,
        None => {
            let first = joining.remove(0);
            // The others are not tried: what init rejects is usually the same on each.
            let Some(saved) = progress.check(&first.name, init(context, first, args, progress).await) else {
                return Err(CliError::usage("no host was added; correct the error and repeat the command"));
            };
            (summary, context_name) = (saved, new_name(first, args));
            members.push(first);
            Cluster::read(first.shell.client().await?).await?
        }
    };
    members.extend(join_all(joining, &cluster, args, progress).await);
    if members.is_empty() {
        return Ok(summary);
    }
    let is_candidate = |machine: &&&Machine| match machine.facts.node().ok().flatten().and_then(|id| cluster.node(id)) {
        Some(node) => may_manage(node),
        None => matches!(args.role(), Role::Manager),
    };
    let managers = members.iter().filter(is_candidate).map(|machine| machine.shell.target.to_string());
    context_fallback::edit(&context_name, text(&cluster.swarm, "/ID"), |hosts| hosts.extend(managers));
    if !args.skip_checks {
        let is_peer_down = cluster.nodes.iter().any(|node| text(node, "/Status/State") != "ready");
        each(members, progress, async |machine| prepare::verify(machine, is_peer_down, progress).await).await;
    }
    let (nodes, managers) = wait_for_managers(&cluster, args, progress).await?;
    let count = |number: usize, noun: &str| format!("{number} {noun}{}", if number == 1 { "" } else { "s" });
    Ok(format!("The cluster has {}, including {}.\n{summary}", count(nodes, "node"), count(managers, "manager")))
}

/// Names the existing cluster. On a terminal it asks first, unless the user has named one of its members.
fn announce(cluster: &Cluster, machines: &[Machine], args: &AddArgs) -> Result<()> {
    args.check_settings(&cluster.swarm)?;
    eprintln!("Adding to {}", cluster.describe());
    let is_member = |it: &Machine| matches!(it.facts.node(), Ok(Some(id)) if cluster.node(id).is_some());
    let asks = !args.yes && std::io::stdin().is_terminal() && !machines.is_empty() && !machines.iter().any(is_member);
    if asks && !confirm("Continue?")? {
        return Err(CliError::hinted("no host was changed", "to create another cluster, pass --new NAME"));
    }
    Ok(())
}

async fn prepare(
    machine: &Machine,
    cluster: Option<&Cluster>,
    release: &Release,
    args: &AddArgs,
    progress: &Progress,
) -> Result<()> {
    if let Some(id) = machine.facts.node()? {
        let node = cluster.and_then(|cluster| cluster.node(id)).ok_or_else(foreign_node)?;
        let (role, state) = (text(node, "/Spec/Role"), text(node, "/Status/State"));
        progress.set(&machine.name, &format!("already a member ({role}, {state})"));
        if matches!(args.role(), Role::Manager) && !may_manage(node) {
            let remedy = "see \"swarm node update --manager-eligible\" and \"swarm node promote\"";
            progress.warn(&machine.name, format!("a member keeps its role; {remedy}"));
        }
    } else {
        let manager = cluster.map(Cluster::leader_address).transpose()?;
        prepare::install(machine, release, manager, args.skip_checks, progress).await?;
        progress.set(&machine.name, "ready to join");
    }
    if args.allow_upgrade { prepare::allow_upgrade(machine, progress).await } else { Ok(()) }
}

/// Creates the cluster and its context. Returns a line about the context.
async fn init(context: &Context, machine: &Machine, args: &AddArgs, progress: &Progress) -> Result<String> {
    let name = new_name(machine, args);
    if args.new.is_none() {
        select::saved_address(&name, std::slice::from_ref(&machine.name))?;
    }
    progress.set(&machine.name, "creating the cluster");
    let mut words = vec!["init".to_owned()];
    words.extend(args.managers.iter().map(|count| format!("--managers={count}")));
    words.extend(args.data_path_port.iter().map(|port| format!("--data-path-port={port}")));
    words.extend(args.default_addr_pool.iter().map(|pool| format!("--default-addr-pool={pool}")));
    grant_access(machine, progress).await;
    let output = args.enter(machine, words.clone(), "").await?;
    match machine.shell.address {
        // Hosts that join take the address that leads to this one.
        Some(address) if output.code == Some(EXIT_SEVERAL_ADDRESSES.into()) => {
            words.push(format!("--advertise-addr={address}"));
            args.enter(machine, words, "").await?.success()?;
            let choice = format!(
                "it has several addresses, and the cluster uses {address}, which SSH reached; --advertise-addr chooses another"
            );
            progress.warn(&machine.name, choice);
        }
        _ => drop(output.success()?),
    }
    progress.set(&machine.name, "created the cluster");
    save_context(context, &name, machine).await
}

/// Starts the daemon outside any cluster, and saves its context. Returns a line about the context.
async fn start(context: &Context, machine: &Machine, args: &AddArgs, progress: &Progress) -> Result<String> {
    if machine.facts.info.is_none() {
        machine.shell.run(&["start"], b"").await?;
    }
    grant_access(machine, progress).await;
    progress.set(&machine.name, "installed, and in no cluster");
    save_context(context, &new_name(machine, args), machine).await
}

async fn save_context(context: &Context, name: &str, machine: &Machine) -> Result<String> {
    let is_current = select::is_unselected(context) && matches!(select::current(context).await, Ok(None));
    select::save_context(name, machine, is_current)?;
    Ok(match is_current || context.name == name {
        true => format!("Saved as context \"{name}\", which is now the current one.\n"),
        false => format!("Saved as context \"{name}\". Switch to it with: swarm context use {name}\n"),
    })
}

fn new_name(first: &Machine, args: &AddArgs) -> String {
    args.new.clone().unwrap_or_else(|| format!("{}-cluster", first.facts.hostname))
}

/// Lets a sudo user reach the daemon without sudo, as a context does.
async fn grant_access(machine: &Machine, progress: &Progress) {
    if machine.shell.uses_sudo
        && let Err(error) = machine.shell.run(&["grant"], b"").await
    {
        progress.warn(&machine.name, format!("cannot add the user to the group swarm, which contexts need: {error}"));
    }
}

/// Joins the hosts, each with a token of its own that is created when its turn comes. Returns those that joined.
async fn join_all<'a>(
    hosts: Vec<&'a Machine>,
    cluster: &Cluster,
    args: &AddArgs,
    progress: &Progress,
) -> Vec<&'a Machine> {
    let role = args.role();
    let with_token = async |machine| (machine, single_use_token(&cluster.client, role, None).await);
    let join = async |(machine, token): (&'a Machine, Result<String>)| {
        let joined = async {
            progress.set(&machine.name, "joining");
            let words = ["join", "--token-stdin", cluster.leader_address()?].map(str::to_owned);
            args.enter(machine, words.to_vec(), &token?).await?.success()?;
            if matches!(role, Role::Manager) {
                grant_access(machine, progress).await;
            }
            progress.set(&machine.name, "joined");
            Ok(machine)
        };
        progress.check(&machine.name, joined.await)
    };
    let joins = stream::iter(hosts).then(with_token).map(join).buffer_unordered(PARALLEL_JOINS);
    joins.collect::<Vec<_>>().await.into_iter().flatten().collect()
}

fn may_manage(node: &Value) -> bool {
    text(node, "/Spec/Role") == "manager" || flag(node, "/Spec/Swarm/ManagerEligible")
}

/// With `--managers`, waits until as many as possible are elected. Returns the numbers of nodes and of managers.
async fn wait_for_managers(cluster: &Cluster, args: &AddArgs, progress: &Progress) -> Result<(usize, usize)> {
    let wanted: usize = args.managers.as_ref().and_then(|count| count.parse().ok()).unwrap_or(0);
    let began = Instant::now();
    loop {
        let nodes = cluster.client.list("/nodes", &[]).await?;
        let voters = usize::try_from(int(&cluster.client.get("/swarm/status").await?, "/Managers/Total")).unwrap_or(0);
        let eligible = nodes.iter().filter(|node| may_manage(node) && text(node, "/Status/State") != "down").count();
        // The cluster grows from one odd number to the next.
        let possible = wanted.min(eligible.saturating_sub(1) | 1);
        if voters >= possible {
            if voters < wanted {
                let message = format!("{voters} of {wanted} are elected; add more hosts with --role manager");
                progress.warn("managers", message);
            }
            return Ok((nodes.len(), voters));
        }
        if began.elapsed() > ELECTION_TIMEOUT {
            let message = format!("the hosts have joined, but only {voters} of {wanted} managers are elected so far");
            return Err(CliError::hinted(message, "\"swarm status\" shows why"));
        }
        progress.set("managers", &format!("waiting until {possible} are elected"));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
