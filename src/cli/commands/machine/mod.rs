//! `swarm machine`: installs swarm on hosts and adds them to a cluster, or takes them out again, over the system's `ssh`.

mod add;
mod host;
mod prepare;
mod progress;
mod release;
mod remove;
mod select;
mod shell;

use crate::Context;
use crate::error::{CliError, Result};
use clap::Subcommand;
use futures_util::StreamExt as _;
use host::{Facts, Machine};
use progress::Progress;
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
    /// Drain hosts, remove them from the cluster and uninstall swarm
    ///
    /// Hosts are removed one at a time, and the command stops at the first failure. Volumes stay on the host's disk
    /// unless --delete-data is given.
    #[command(visible_alias = "remove")]
    Rm(remove::RemoveArgs),
}

pub async fn run(context: &Context, command: MachineCommand) -> Result<()> {
    match command {
        MachineCommand::Add(args) => add::run(context, &args).await,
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

/// The error for a host whose node the selected cluster does not know.
fn foreign_node() -> CliError {
    CliError::hinted(
        "the host is in another cluster, or was removed from this one without leaving; it was not changed",
        "select its cluster with --context, or run \"swarm leave\" on the host",
    )
}
