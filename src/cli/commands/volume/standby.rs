//! `swarm volume standbys` and `swarm volume promote`.

use super::moving::{OUTAGE_TIMEOUT, POLL_INTERVAL, path};
use crate::client::{Client, decode};
use crate::error::{CliError, Result};
use crate::output::escape;
use crate::output::prompt::confirm;
use crate::output::table::{Output, Table, write_out};
use crate::output::warnings::show;
use crate::units::human_size;
use api_types::standbys::{StandbyCopy, StandbyGroup};
use api_types::volumes::ClusterVolume;
use clap::Args;
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use swarm_model::units::{format_duration, rough_duration};

const STANDBYS: Table = Table {
    headers: &[
        ("Volumes", "VOLUMES"),
        ("Node", "NODE"),
        ("Standby", "STANDBY"),
        ("Age", "AGE"),
        ("Frozen", "FROZEN"),
        ("Sent", "SENT"),
        ("Promotion", "PROMOTION"),
        ("Status", "STATUS"),
    ],
    template: "{{.Volumes}}\t{{.Node}}\t{{.Standby}}\t{{.Age}}\t{{.Frozen}}\t{{.Sent}}\t{{.Promotion}}\t{{.Status}}",
    ..Table::OURS
};

#[derive(Debug, Args)]
pub struct ListArgs {
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "TEMPLATE")]
    format: Option<String>,
}

#[derive(Debug, Args)]
pub struct PromoteArgs {
    /// Skip the confirmation prompt
    #[arg(short, long)]
    force: bool,
    /// Confirm that the volume's host is switched off, so that the promotion need not wait for its tasks' leases
    #[arg(long)]
    host_is_off: bool,
    #[arg(value_name = "VOLUME")]
    name: String,
}

fn age(copy: &StandbyCopy) -> String {
    rough_duration(Duration::from_millis(copy.age_ms))
}

pub async fn ls(client: &Client, args: ListArgs) -> Result<()> {
    let groups: Vec<StandbyGroup> = decode(client.get("/standbys").await?)?;
    STANDBYS.print(&Vec::from_iter(groups.iter().map(row)), &Output { quiet: false, format: args.format.as_deref() })
}

fn row(group: &StandbyGroup) -> Value {
    let cell = |of: fn(&StandbyCopy) -> String| group.copy.as_ref().map(of).unwrap_or_default();
    let status = match (group.problem.as_str(), group.error.as_str()) {
        _ if group.is_moving => "being moved, restored or promoted".to_owned(),
        ("", "") if group.copy.is_none() => "making the first copy".to_owned(),
        ("", "") if !group.not_in_sync.is_empty() => format!("catching up with {}", group.not_in_sync.join(", ")),
        ("", "") if !group.lossless.is_empty() => format!("ok; {} loses nothing", group.lossless.join(", ")),
        ("", "") => "ok".to_owned(),
        ("", error) => format!("retrying: {error}"),
        (problem, _) => problem.to_owned(),
    };
    json!({
        "Volumes": group.volumes.join(","),
        "Node": group.node,
        "Standby": cell(|copy| copy.node.clone()),
        "Age": cell(age),
        "Frozen": cell(|copy| format_duration(Duration::from_millis(copy.frozen_ms))),
        "Sent": cell(|copy| human_size(copy.sent_bytes.cast_signed(), 3)),
        "Promotion": if group.is_automatic { "automatic" } else { "manual" },
        "Status": status,
    })
}

pub async fn promote(client: &Client, args: PromoteArgs) -> Result<()> {
    let route = format!("{}/promote", path(&args.name));
    let host_is_off = ("hostIsOff", args.host_is_off.then_some("1"));
    let group: StandbyGroup = decode(client.post(&route, &[("check", Some("1")), host_is_off], None).await?)?;
    let copy = group.copy.as_ref().ok_or_else(|| CliError::usage(format!("volume {} has no standby", args.name)))?;
    for effect in group.promotion_effects(args.host_is_off) {
        eprintln!("{}", escape::line(&effect));
    }
    show(&group.warnings.0);
    if !args.force && !confirm("Promote the standby?")? {
        return Err(CliError::hinted(format!("volume {} was not promoted", args.name), "answer y, or pass --force"));
    }
    // Names the copy that the user agreed to, in case the cluster has promoted it meanwhile.
    client.post(&route, &[("node", Some(copy.node_id.as_str())), host_is_off], None).await?;
    let state = settled(client, &args.name).await?;
    if state.node_id != copy.node_id {
        return Err(CliError::usage(format!("volume {} was not promoted: {}", args.name, state.error)));
    }
    write_out(&format!("{}\n", group.volumes.join("\n")));
    Ok(())
}

/// The volume's state once its promotion has ended.
async fn settled(client: &Client, name: &str) -> Result<ClusterVolume> {
    let mut answered = Instant::now();
    loop {
        match super::cluster::inspect(client, name).await {
            Ok(state) if state.moving.is_none() => return Ok(state),
            Ok(_) => answered = Instant::now(),
            Err(error) if error.is_transient() && answered.elapsed() < OUTAGE_TIMEOUT => {}
            Err(error) => {
                return Err(CliError::hinted(
                    error.to_string(),
                    "the promotion continues; check it with \"swarm volume standbys\"",
                ));
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
