//! `swarm machine rm`. Each step looks at what is left to do, so an interrupted removal can be repeated.

use super::host::{Facts, Machine};
use super::own_binary::INSTALLER;
use super::progress::Progress;
use super::select::Cluster;
use super::{check_hosts, connect, foreign_node};
use crate::Context;
use crate::client::{Client, segment};
use crate::commands::context_fallback;
use crate::commands::volume::cluster::held_by;
use crate::commands::{drain, node};
use crate::error::{CliError, Result};
use crate::json::{flag, int, list, object, set, text, texts};
use crate::output::prompt::confirm;
use clap::Args;
use serde_json::Value;
use std::time::{Duration, Instant};

/// The only directory that `--delete-data` empties. A configured one may hold other files too.
const DATA_DIR: &str = "/var/lib/swarm";
const DEMOTION_TIMEOUT: Duration = Duration::from_secs(60);
const IMAGE_COPY_TIMEOUT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Args)]
#[command(mut_arg("move_volumes", |arg| arg.help("Move the hosts' volumes, and the tasks that use them, to other nodes")))]
#[command(mut_arg("timeout", |arg| arg.help("Fail if a drain makes no progress for this long (0 for no limit)")))]
pub struct RemoveArgs {
    #[command(flatten)]
    drain: drain::DrainArgs,
    /// Leave swarm installed and its daemon running
    #[arg(long, conflicts_with = "delete_data")]
    keep_installed: bool,
    /// Also delete /var/lib/swarm on the hosts, with all volumes and images in it
    #[arg(long)]
    delete_data: bool,
    /// Do not ask before deleting data
    #[arg(short, long)]
    yes: bool,
    #[arg(required = true, value_name = "[USER@]HOST[:PORT]")]
    hosts: Vec<String>,
}

pub async fn run(context: &Context, args: &RemoveArgs) -> Result<()> {
    check_hosts(&args.hosts)?;
    let progress = Progress::default();
    let removed = remove_all(context, args, &progress).await;
    let hosts = progress.finish();
    removed.and(hosts)
}

async fn remove_all(context: &Context, args: &RemoveArgs, progress: &Progress) -> Result<()> {
    let machines = connect(&args.hosts, progress).await;
    // Hosts that are in no cluster can be cleaned up without one.
    let cluster = match machines.iter().any(|machine| matches!(node_of(&machine.facts), Ok(Some(_)))) {
        true => Some(Cluster::read(context.client().await?).await?),
        false => None,
    };
    for machine in &machines {
        progress.check(&machine.name, check(machine, cluster.as_ref(), context, args).await);
    }
    progress.pause();
    if progress.has_failures() {
        let hint = "remove a host that is gone for good with \"swarm node demote\" and \"swarm node rm\"; the data \
                    of its volumes is then lost unless it has a backup";
        let is_unreachable = machines.len() < args.hosts.len();
        let message = "no host was changed";
        return Err(if is_unreachable { CliError::hinted(message, hint) } else { CliError::usage(message) });
    }
    let question = format!("Delete all volumes and images on {}?", args.hosts.join(", "));
    if args.delete_data && !args.yes && !confirm(&question)? {
        return Err(CliError::usage("no host was changed"));
    }
    for (at, machine) in machines.iter().enumerate() {
        let removed = async {
            if let (Some(cluster), Some(id)) = (&cluster, node_of(&machine.facts)?) {
                take_out(machine, cluster, id, args, progress).await?;
                let gone = machine.shell.target.to_string();
                context_fallback::edit(&context.name, text(&cluster.swarm, "/ID"), |hosts| {
                    hosts.retain(|host| *host != gone)
                });
            }
            let outcome = clean_up(machine, args, progress).await?;
            progress.set(&machine.name, &outcome);
            Ok(())
        };
        if progress.check(&machine.name, removed.await).is_none() {
            machines[at + 1..].iter().for_each(|rest| progress.set(&rest.name, "not changed"));
            break;
        }
    }
    Ok(())
}

/// The host's node, or the one that it was until an interrupted removal made it leave.
fn node_of(facts: &Facts) -> Result<Option<&str>> {
    Ok(facts.node()?.or(facts.leaving.as_deref()))
}

/// Whatever can be known to prevent the removal before anything is changed.
async fn check(machine: &Machine, cluster: Option<&Cluster>, context: &Context, args: &RemoveArgs) -> Result<()> {
    let facts = &machine.facts;
    facts.containers()?;
    let data_dir = facts.info.as_ref().map_or(DATA_DIR, |info| text(info, "/DockerRootDir"));
    if args.delete_data && (data_dir != DATA_DIR || (facts.binary.is_some() && facts.installer.is_none())) {
        let message = format!("--delete-data needs a standard installation that keeps its data in {DATA_DIR}");
        return Err(CliError::hinted(
            message,
            format!("omit it, then stop the daemon and delete {data_dir} yourself, which deletes all its volumes"),
        ));
    }
    let (Some(cluster), Some(id)) = (cluster, facts.node()?) else { return Ok(()) };
    cluster.node(id).ok_or_else(foreign_node)?;
    let info = cluster.client.get("/info").await?;
    if text(&info, "/Swarm/NodeID") == id {
        let hint = match (int(&info, "/Swarm/Managers"), context.name.as_str()) {
            (1, _) => {
                "it is the only manager: make another node a manager first, or end the cluster with \"swarm leave \
                       --force\", which deletes its stacks and secrets, and repeat this command"
                    .to_owned()
            }
            (_, crate::client::contexts::DEFAULT) => "use another: swarm -H ssh://MANAGER machine rm".to_owned(),
            (_, name) => format!("use another: swarm context update --docker host=ssh://MANAGER {name}"),
        };
        return Err(CliError::hinted("this command reaches the cluster through that manager", hint));
    }
    if args.drain.move_volumes { Ok(()) } else { check_no_volumes(&cluster.client, id).await }
}

/// Also covers the volumes of services that have no task at the moment, which a drain does not notice.
async fn check_no_volumes(client: &Client, id: &str) -> Result<()> {
    let volumes = held_by(client, id).await?;
    if volumes.is_empty() {
        return Ok(());
    }
    let names: Vec<&str> = volumes.iter().map(|volume| volume.name.as_str()).collect();
    Err(CliError::hinted(
        format!("the data of these volumes is on the host: {}", names.join(", ")),
        "pass --move-volumes, or run \"swarm volume release NAME\" to let a volume's services start without its data",
    ))
}

/// The drain makes the leader copy the node's cluster images to other nodes.
async fn wait_for_images(machine: &Machine, client: &Client, id: &str, progress: &Progress) -> Result<()> {
    let began = Instant::now();
    loop {
        let node = client.get(&format!("/nodes/{}", segment(id))).await?;
        let name =
            [text(&node, "/Spec/Name"), text(&node, "/Description/Hostname")].into_iter().find(|it| !it.is_empty());
        let is_last = |image: &Value| texts(image, "/Nodes") == Vec::from_iter(name);
        let is_at_risk = |version: &&Value| {
            (flag(version, "/InUse") || flag(version, "/Current")) && list(version, "/Images").iter().any(is_last)
        };
        let versions = client.list("/cluster-images", &[]).await?;
        let Some(image) = versions.iter().find(is_at_risk).map(|version| text(version, "/Name")) else { return Ok(()) };
        if began.elapsed() > IMAGE_COPY_TIMEOUT {
            let message = format!("the host still has the only copy of image {image}");
            return Err(CliError::hinted(message, "see \"swarm image ls --cluster\", and repeat this command"));
        }
        progress.set(&machine.name, &format!("copying image {image} to another node"));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn take_out(
    machine: &Machine,
    cluster: &Cluster,
    id: &str,
    args: &RemoveArgs,
    progress: &Progress,
) -> Result<()> {
    let (Machine { name, shell, facts }, client) = (machine, &cluster.client);
    let path = format!("/nodes/{}", segment(id));
    if facts.node()?.is_some() {
        progress.set(name, "draining");
        progress.pause();
        change(client, id, "/Spec/Availability", "drain").await?;
        let ready = async {
            drain::run(client, id, &facts.hostname, &args.drain, false).await?;
            check_no_volumes(client, id).await?;
            wait_for_images(machine, client, id, progress).await?;
            demote(machine, client, id, progress).await
        };
        ready.await.inspect_err(|_| {
            progress
                .warn(name, format!("it stays drained; to undo that: swarm node update --availability active {id}"));
        })?;
        if text(&client.get(&path).await?, "/Spec/Availability") != "drain" {
            return Err(CliError::usage("the node was made available again meanwhile, so it stays in the cluster"));
        }
        if cluster.node(id).is_some_and(|node| object(node, "/ManagerStatus").is_some())
            && int(&client.get("/swarm/status").await?, "/Managers/Total") < 3
        {
            progress
                .warn(name, "fewer than three managers remain, so the cluster tolerates the loss of none".to_owned());
        }
        progress.set(name, "leaving the cluster");
        shell.run(&["leave", id], b"").await?;
    }
    // It has left, but may not count as down yet.
    match client.delete(&path, &[("force", Some("1"))]).await {
        Err(error) if !error.is_not_found() => Err(error),
        _ => shell.run(&["left"], b"").await.map(drop),
    }
}

/// Sets one field of the node's spec. Returns whether it was different.
async fn change(client: &Client, id: &str, field: &str, value: &str) -> Result<bool> {
    node::modify(client, id, |node| {
        let differs = text(node, field) != value;
        set(node, field, value);
        Ok(differs)
    })
    .await
}

/// Makes the node a worker that cannot be elected. The daemon rejects a demotion that would lose the quorum.
async fn demote(machine: &Machine, client: &Client, id: &str, progress: &Progress) -> Result<()> {
    node::modify(client, id, |node| {
        let is_eligible = flag(node, "/Spec/Swarm/ManagerEligible");
        let is_manager = text(node, "/Spec/Role") == "manager";
        if is_eligible {
            set(node, "/Spec/Swarm/ManagerEligible", false);
        }
        set(node, "/Spec/Role", "worker");
        Ok(is_eligible || is_manager)
    })
    .await?;
    let began = Instant::now();
    loop {
        let node = client.get(&format!("/nodes/{}", segment(id))).await?;
        let info = Facts::read(&machine.shell).await?.info.unwrap_or_default();
        if object(&node, "/ManagerStatus").is_none() && !flag(&info, "/Swarm/ControlAvailable") {
            return Ok(());
        }
        if began.elapsed() > DEMOTION_TIMEOUT {
            return Err(CliError::hinted(
                "the demotion has not finished",
                "see \"swarm status\", and repeat this command",
            ));
        }
        progress.set(&machine.name, "handing over its role as a manager");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Uninstalls swarm from a host that is in no cluster. Returns the host's last line of progress.
async fn clean_up(machine: &Machine, args: &RemoveArgs, progress: &Progress) -> Result<String> {
    let Machine { name, shell, .. } = machine;
    if args.keep_installed {
        return Ok("removed; swarm stays installed".to_owned());
    }
    let facts = Facts::read(shell).await?;
    if facts.node()?.is_some() {
        return Err(CliError::usage("the host has joined a cluster meanwhile, so swarm stays installed"));
    }
    let containers = facts.containers()?;
    if containers > 0 {
        return Err(CliError::hinted(
            format!(
                "the host is in no cluster now, but swarm stays installed for its running containers ({containers})"
            ),
            "stop them and repeat this command, or pass --keep-installed",
        ));
    }
    match (facts.installer.as_deref(), &facts.binary) {
        (Some(installer), _) if facts.has_systemd => {
            progress.set(name, "uninstalling");
            shell.run(&["uninstall", installer], INSTALLER.as_bytes()).await?;
        }
        (_, Some(binary)) if args.delete_data => {
            return Err(CliError::usage(format!("cannot stop {binary}, so its data was not deleted")));
        }
        (_, Some(binary)) => return Ok(format!("removed; stop and uninstall {binary} the way it was set up")),
        (_, None) => {}
    }
    if args.delete_data {
        shell.run(&["delete-data"], b"").await?;
    }
    Ok(format!("removed; {DATA_DIR} was {}", if args.delete_data { "deleted" } else { "kept" }))
}
