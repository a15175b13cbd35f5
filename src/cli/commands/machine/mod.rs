//! `swarm machine`: adds hosts to a cluster, upgrades them and takes them out again, over the system's `ssh`.

mod add;
mod host;
mod own_binary;
mod prepare;
mod progress;
mod release;
mod remove;
mod select;
mod shell;
mod upgrade;

use crate::Context;
use crate::error::{CliError, Result};
use clap::{Args, Subcommand};
use futures_util::StreamExt as _;
use host::{Facts, Machine};
use progress::Progress;
use release::Release;
use shell::Shell;
use std::io::IsTerminal as _;

/// Hosts in one command. Each holds an ssh process and four file descriptors.
const HOSTS_MAX: usize = 128;
/// Hosts that are worked on at a time. By default, sshd on a jump host starts to drop logins above ten.
const PARALLEL: usize = 8;

#[derive(Debug, Subcommand)]
pub enum MachineCommand {
    /// Install swarm on hosts over SSH and add them to the cluster, or create one
    ///
    /// The hosts join the cluster of the current context. If there is none, the first host creates a cluster, which
    /// is saved as a context. Log in as root, or as a user who may run sudo without a password. The command is safe
    /// to repeat, and never replaces an installed swarm.
    Add(add::AddArgs),
    /// Install this version of swarm on hosts over SSH, one at a time
    ///
    /// Each host keeps the way in which it was installed, and its containers keep running. All hosts are checked before
    /// the first is changed. The command stops at the first failure, and is safe to repeat.
    Upgrade(upgrade::UpgradeArgs),
    /// Drain hosts, remove them from the cluster and uninstall swarm
    ///
    /// Hosts are removed one at a time, and the command stops at the first failure. Volumes stay on the host's disk
    /// unless --delete-data is given.
    #[command(visible_alias = "remove")]
    Rm(remove::RemoveArgs),
}

#[derive(Debug, Args)]
struct ReleaseArgs {
    /// Install from this directory or URL of a release, or one package or tarball in it; the SHA256SUMS there verifies it
    /// (repeatable) [default: this client's published release, else this binary]
    #[arg(long, value_name = "RELEASE")]
    from: Vec<String>,
}

impl ReleaseArgs {
    fn load<'a>(&self, context: &Context, machines: impl IntoIterator<Item = &'a Machine>) -> Result<Release> {
        let wanted: Vec<_> = machines.into_iter().map(|machine| machine.facts.wanted()).collect();
        Release::load(&self.from, context.program.node.is_some(), &wanted)
    }
}

pub async fn run(context: &Context, command: MachineCommand) -> Result<()> {
    match command {
        MachineCommand::Add(args) => add::run(context, &args).await,
        MachineCommand::Upgrade(args) => upgrade::run(context, &args).await,
        MachineCommand::Rm(args) => remove::run(context, &args).await,
    }
}

/// Rejects the command before it connects anywhere if a host's name is invalid.
fn check_hosts(names: &[String]) -> Result<()> {
    if names.len() > HOSTS_MAX {
        return Err(CliError::flag(format!("one command takes at most {HOSTS_MAX} hosts")));
    }
    names.iter().try_for_each(|name| host::parse_target(name).map(drop))
}

/// Logs in to the hosts and examines them. Returns those that can be used, in order and each once.
async fn connect(names: &[String], progress: &Progress) -> Vec<Machine> {
    let open = async |name: &str, may_prompt| Shell::open(&host::parse_target(name)?, may_prompt).await;
    let attempts = futures_util::stream::iter(names).map(|name| open(name, false)).buffered(PARALLEL);
    let mut shells: Vec<(&String, Result<Shell>)> = names.iter().zip(attempts.collect::<Vec<_>>().await).collect();
    // Prompts share the terminal, so they come one at a time, and before any progress is drawn.
    for (name, shell) in shells.iter_mut().filter(|_| std::io::stdin().is_terminal()) {
        let needs_answer = |error: &CliError| {
            ["Host key verification failed", "Permission denied"].iter().any(|text| error.to_string().contains(text))
        };
        if shell.as_ref().is_err_and(needs_answer) {
            *shell = open(name, true).await;
        }
    }
    let examine = async |(name, shell): (&String, Result<Shell>)| {
        let examined = async {
            let shell = shell?;
            Ok(Machine { name: name.clone(), facts: Facts::read(&shell).await?, shell })
        };
        progress.check(name, examined.await)
    };
    let examined: Vec<_> = futures_util::stream::iter(shells).map(examine).buffered(PARALLEL).collect().await;
    let mut machines: Vec<Machine> = Vec::new();
    for machine in examined.into_iter().flatten() {
        let identity = |it: &Machine| (it.facts.boot_id.clone(), it.facts.hostname.clone());
        match machines.iter().find(|earlier| identity(earlier) == identity(&machine)) {
            Some(earlier) => progress.warn(&machine.name, format!("skipped: it is the same host as {}", earlier.name)),
            None => machines.push(machine),
        }
    }
    machines
}

/// Runs a step on several hosts at once, and returns those where it succeeded, in order.
async fn each<'a>(
    machines: impl IntoIterator<Item = &'a Machine>,
    progress: &Progress,
    step: impl AsyncFn(&Machine) -> Result<()>,
) -> Vec<&'a Machine> {
    let run = async |machine: &'a Machine| progress.check(&machine.name, step(machine).await).map(|()| machine);
    let results: Vec<_> = futures_util::stream::iter(machines).map(run).buffered(PARALLEL).collect().await;
    results.into_iter().flatten().collect()
}

/// The error for a host whose node the selected cluster does not know.
fn foreign_node() -> CliError {
    CliError::hinted(
        "the host is in another cluster, or was removed from this one without leaving; it was not changed",
        "select its cluster with --context, or run \"swarm leave\" on the host",
    )
}
