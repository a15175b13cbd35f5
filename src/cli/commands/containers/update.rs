//! `swarm container update` and `prune`.

use super::create::limits::LimitOptions;
use super::create::restart_policy;
use crate::client::filter;
use crate::client::{Client, segment};
use crate::commands::common::tell;
use crate::commands::prune;
use crate::error::{CliError, Result};
use crate::json::{set, texts};
use crate::output::prompt::confirm;
use crate::output::table::write_out;
use clap::Args;
use serde_json::json;

#[derive(Debug, Args)]
pub struct UpdateArgs {
    /// Restart policy: no, on-failure[:N], always or unless-stopped
    #[arg(long, value_name = "POLICY")]
    restart: Option<String>,
    #[command(flatten)]
    limits: LimitOptions,
    #[arg(required = true, value_name = "CONTAINER")]
    containers: Vec<String>,
}

#[derive(Debug, Args)]
pub struct PruneArgs {
    /// Remove only what matches a filter, such as until=24h or label=KEY (repeatable)
    #[arg(long = "filter", value_name = "FILTER")]
    filters: Vec<String>,
    /// Skip the confirmation prompt
    #[arg(short, long)]
    force: bool,
}

/// Changes limits and the restart policy; what is not given stays.
pub async fn update(client: &Client, args: UpdateArgs) -> Result<()> {
    let mut body = json!({});
    args.limits.apply(&mut body);
    if let Some(policy) = &args.restart {
        set(&mut body, "/RestartPolicy", restart_policy(policy)?);
    }
    if body == json!({}) {
        return Err(CliError::usage("you must provide one or more flags when using this command"));
    }
    let (mut warnings, mut failures) = (Vec::new(), Vec::new());
    for name in &args.containers {
        match client.post(&format!("/containers/{}/update", segment(name)), &[], Some(&body)).await {
            Ok(updated) => {
                write_out(&format!("{name}\n"));
                warnings.extend(texts(&updated, "/Warnings"));
            }
            Err(error @ CliError::Connect { .. }) => return Err(error),
            Err(error) => failures.push(error),
        }
    }
    warnings.iter().for_each(|warning| write_out(&format!("{warning}\n")));
    tell(failures)
}

pub async fn prune(client: &Client, args: PruneArgs) -> Result<()> {
    filter::encode(&args.filters)?;
    if args.force || confirm("This removes all stopped containers. Continue?")? {
        prune::containers(client, &args.filters).await?.tell();
    }
    Ok(())
}
