//! `swarm machine upgrade`. Every host first gets the package and tests it. Then each installs it while it holds the
//! maintenance lock, so the leader decides when a node may restart and whether it has recovered.

use super::host::{Facts, Machine};
use super::progress::Progress;
use super::release::{Package, Release};
use super::select::Cluster;
use super::{ReleaseArgs, check_hosts, connect, each, foreign_node};
use crate::Context;
use crate::client::Client;
use crate::commands::maintenance::lock;
use crate::error::{CliError, Result};
use crate::json::{flag, int, text};
use crate::output::escape;
use crate::output::table::write_out;
use api_types::records::SelfCheck;
use clap::Args;
use futures_util::{StreamExt as _, stream};
use serde_json::Value;
use std::collections::BTreeSet;
use swarm_model::feature;

#[derive(Debug, Args)]
pub struct UpgradeArgs {
    #[command(flatten)]
    release: ReleaseArgs,
    #[arg(required = true, value_name = "[USER@]HOST[:PORT]")]
    hosts: Vec<String>,
}

/// A host that has the package, and has found that its binary works there.
struct Staged<'a> {
    machine: &'a Machine,
    node: &'a Value,
    package: &'a Package,
    version: String,
    /// The daemon runs that binary already.
    is_current: bool,
}

pub async fn run(context: &Context, args: &UpgradeArgs) -> Result<()> {
    check_hosts(&args.hosts)?;
    let cluster = Cluster::read(context.client().await?).await?;
    let progress = Progress::default();
    let machines = connect(&args.hosts, &progress).await;
    let summary = upgrade_all(context, &cluster, &machines, args, &progress).await;
    let hosts = progress.finish();
    write_out(&summary?);
    hosts
}

/// Returns what to print at the end. The failures of single hosts are in `progress`.
async fn upgrade_all(
    context: &Context,
    cluster: &Cluster,
    machines: &[Machine],
    args: &UpgradeArgs,
    progress: &Progress,
) -> Result<String> {
    let check = |machine: &Machine| {
        let node = node_of(&machine.facts, cluster)?;
        if args.release.from.is_empty() {
            check_not_newer(version_of(node), crate::VERSION)?;
        }
        Ok(node)
    };
    let nodes: Vec<&Value> =
        machines.iter().filter_map(|machine| progress.check(&machine.name, check(machine))).collect();
    if progress.has_failures() {
        return Err(CliError::usage("no host was changed"));
    }
    let release = args.release.load(context, machines)?;
    let level = cluster_level(&cluster.client).await?;
    let stage = async |(machine, node)| {
        let staged = stage(machine, node, &release, level, progress).await;
        progress.check(&machine.name, staged)
    };
    let staged = stream::iter(machines.iter().zip(nodes)).map(stage).buffered(super::PARALLEL);
    let staged: Vec<Staged<'_>> = staged.collect::<Vec<_>>().await.into_iter().flatten().collect();
    let summary = match progress.has_failures() {
        true => Err(CliError::usage("no host was changed")),
        false => install_all(cluster, staged, progress).await,
    };
    each(machines, progress, async |machine| machine.shell.run(&["discard"], b"").await.map(drop)).await;
    summary
}

/// The host's node, if this command can upgrade it.
fn node_of<'a>(facts: &Facts, cluster: &'a Cluster) -> Result<&'a Value> {
    let outside = || CliError::hinted("the host is in no cluster", "add it with \"swarm machine add\"");
    let node = cluster.node(facts.node()?.ok_or_else(outside)?).ok_or_else(foreign_node)?;
    if !facts.is_restartable {
        return Err(CliError::hinted(
            "the daemon is not run by a swarm.service that can restart it without stopping its containers",
            "use \"swarm upgrade FILE\" for this host, which works under any init system",
        ));
    }
    let level: Option<u32> =
        node["Description"]["Engine"]["Labels"][feature::LABEL].as_str().and_then(|it| it.parse().ok());
    if level.is_none_or(|level| level < feature::LEVEL_MIN) {
        return Err(CliError::hinted(
            format!("the host runs a version before {}, which cannot be upgraded while it runs", feature::RELEASE_MIN),
            format!("install {} on every host first", feature::RELEASE_MIN),
        ));
    }
    Ok(node)
}

fn version_of(node: &Value) -> &str {
    text(node, "/Description/Engine/EngineVersion")
}

/// A teammate's outdated client must not take a host back by accident.
fn check_not_newer(host_version: &str, client_version: &str) -> Result<()> {
    let numbers = |version: &str| version.split('.').map_while(|part| part.parse().ok()).collect::<Vec<u64>>();
    if numbers(host_version) <= numbers(client_version) {
        return Ok(());
    }
    Err(CliError::hinted(
        format!("the host runs {}, which is newer than this client's {client_version}", escape::line(host_version)),
        "upgrade the client; or, to go back, name the earlier release with --from",
    ))
}

/// The feature level that a binary needs. The last release does not report it, and runs no cluster above its own.
async fn cluster_level(client: &Client) -> Result<u32> {
    let reported = int(&client.get("/swarm/status").await?, "/FeatureLevel");
    Ok(u32::try_from(reported).unwrap_or(u32::MAX).max(feature::LEVEL_MIN))
}

async fn stage<'a>(
    machine: &'a Machine,
    node: &'a Value,
    release: &'a Release,
    cluster_level: u32,
    progress: &Progress,
) -> Result<Staged<'a>> {
    let Machine { name, shell, facts } = machine;
    let package = release.package(&facts.wanted())?;
    progress.set(name, "copying and testing the new version");
    let report = shell.run(&["stage", package.format.name(), &package.sha256], &package.content).await?;
    let binary: SelfCheck = serde_json::from_str(&report)
        .map_err(|error| CliError::usage(format!("cannot read the new binary's self-check: {error}")))?;
    let version = escape::line(&binary.version).into_owned();
    if binary.feature_level < cluster_level {
        return Err(CliError::hinted(
            format!("version {version} cannot read this cluster's state, which has feature level {cluster_level}"),
            format!("to go back to {version}, restore a backup from before the upgrade onto hosts with that version"),
        ));
    }
    let is_current = shell.try_run(&["runs-staged"], b"").await?.code == Some(0);
    progress.set(name, &if is_current { format!("runs {version} already") } else { "waiting for its turn".to_owned() });
    Ok(Staged { machine, node, package, version, is_current })
}

/// Workers go first and the leader last, so that a bad version shows on the node that matters least.
async fn install_all(cluster: &Cluster, mut hosts: Vec<Staged<'_>>, progress: &Progress) -> Result<String> {
    hosts.sort_by_key(|host| (flag(host.node, "/ManagerStatus/Leader"), text(host.node, "/Spec/Role") == "manager"));
    let mut outdated = hosts.iter().filter(|host| !host.is_current);
    while let Some(host) = outdated.next() {
        if progress.check(&host.machine.name, install(&cluster.client, host, progress).await).is_none() {
            outdated.for_each(|rest| progress.set(&rest.machine.name, "not changed"));
            return Ok(String::new());
        }
    }
    Ok(summarize(cluster, &hosts))
}

async fn install(client: &Client, host: &Staged<'_>, progress: &Progress) -> Result<()> {
    let Staged { machine: Machine { name, shell, .. }, node, package, version, .. } = host;
    progress.set(name, &format!("installing {version}"));
    // The lock prints what it waits for.
    progress.pause();
    let restart = async {
        let unlock_key = unlock_key(client, node).await?;
        let installed = shell.run(&["upgrade", package.format.name(), &package.sha256], b"").await;
        // Also after a failure, which may have restarted the old binary.
        let unlocked = unlock(host.machine, &unlock_key).await;
        installed.and(unlocked)
    };
    lock::holding(client, text(node, "/ID"), restart).await?;
    progress.set(name, &format!("runs {version}"));
    Ok(())
}

/// Empty unless the node is a manager with autolock. It is read first, because the only manager cannot be asked later.
async fn unlock_key(client: &Client, node: &Value) -> Result<String> {
    if text(node, "/Spec/Role") != "manager" {
        return Ok(String::new());
    }
    Ok(text(&client.get("/swarm/unlockkey").await?, "/UnlockKey").to_owned())
}

async fn unlock(machine: &Machine, key: &str) -> Result<()> {
    if key.is_empty() {
        return Ok(());
    }
    let info = Facts::read(&machine.shell).await?.info.unwrap_or_default();
    if text(&info, "/Swarm/LocalNodeState") != "locked" {
        return Ok(());
    }
    machine.shell.run(&["swarm", "unlock"], key.as_bytes()).await.map(drop)
}

/// Names the nodes that the user may have forgotten.
fn summarize(cluster: &Cluster, hosts: &[Staged<'_>]) -> String {
    let Some(Staged { version, .. }) = hosts.first() else { return String::new() };
    let named: BTreeSet<&str> = hosts.iter().map(|host| text(host.node, "/ID")).collect();
    let has_other_version = |node: &&Value| !named.contains(text(node, "/ID")) && version_of(node) != version;
    let others: Vec<&str> =
        cluster.nodes.iter().filter(has_other_version).map(|node| text(node, "/Description/Hostname")).collect();
    match others.is_empty() {
        true => format!("All nodes run {version}.\n"),
        false => format!("These nodes do not run {version} yet: {}\n", escape::line(&others.join(", "))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_does_not_install_its_version_over_a_newer_one() {
        for (host, is_allowed) in
            [("0.4.0", true), ("0.9.1", true), ("0.9.2", false), ("0.10.0", false), ("1.0.0", false)]
        {
            assert_eq!(check_not_newer(host, "0.9.1").is_ok(), is_allowed, "{host}");
        }
    }
}
