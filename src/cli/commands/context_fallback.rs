//! `swarm context fallback`, and the same list as `swarm machine` keeps it.

use crate::client::contexts::{self, Store};
use crate::client::endpoint::EndpointArgs;
use crate::client::fallback::{Fallback, cluster_of};
use crate::error::{CliError, Result};
use crate::output::table::write_out;
use crate::output::warnings::warn;
use clap::Args;
use swarm_model::warning::WarningCode;

/// A lost quorum makes a command try them all.
const HOSTS_MAX: usize = 16;

#[derive(Debug, Args)]
pub struct FallbackArgs {
    /// Remove all fallback managers
    #[arg(long, conflicts_with = "hosts")]
    clear: bool,
    #[arg(value_name = "CONTEXT")]
    name: String,
    /// Addresses such as ssh://USER@HOST, in the order in which to try them; without any, print them
    #[arg(value_name = "ADDRESS", num_args = 1..=HOSTS_MAX)]
    hosts: Vec<String>,
}

pub async fn run(FallbackArgs { clear, name, hosts }: FallbackArgs) -> Result<()> {
    let store = Store::open()?;
    let mut context = store.get(&name)?;
    if hosts.is_empty() && !clear {
        context.fallback.hosts.iter().for_each(|host| write_out(&format!("{host}\n")));
        return Ok(());
    }
    let first = EndpointArgs::default().endpoint(&name)?;
    hosts.iter().try_for_each(|host| Fallback::endpoint(&first, host).map(drop))?;
    context.fallback.hosts = hosts;
    // A pipeline sets its context up on each run, also while a manager is down. Its token proves the cluster.
    if !clear && first.token.is_none() && context.fallback.cluster.is_empty() {
        let unknown = |error| {
            CliError::hinted(
                format!("cannot ask {} for its cluster: {error}", first.host),
                "point the context at a manager that responds with \"swarm context update\"",
            )
        };
        context.fallback.cluster = cluster_of(&first).await.map_err(unknown)?.unwrap_or_default();
    }
    store.put(&context)
}

/// Edits the hosts of an SSH context of this cluster. The command that calls it has done its work, so it only warns.
pub(super) fn edit(name: &str, cluster: &str, change: impl FnOnce(&mut Vec<String>)) {
    let save = || {
        let store = Store::open()?;
        let mut context = store.get(name)?;
        if !context.host.starts_with("ssh://") {
            return Ok(());
        }
        let (Fallback { hosts, .. }, mut seen) =
            (&mut context.fallback, std::collections::BTreeSet::from([context.host.clone()]));
        change(hosts);
        hosts.retain(|host| seen.insert(host.clone()));
        hosts.truncate(HOSTS_MAX);
        cluster.clone_into(&mut context.fallback.cluster);
        store.put(&context)
    };
    if name != contexts::DEFAULT
        && let Err(error) = save()
    {
        warn(WarningCode::Incomplete, format!("cannot update the fallback managers of context {name}: {error}"));
    }
}
