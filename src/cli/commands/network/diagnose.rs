//! `swarm network ping`, `trace` and `denied`.

use crate::client::{Client, Query, segment};
use crate::error::{CliError, Result};
use crate::json::{int, list, text};
use crate::output::table::{align, write_out};
use crate::output::warnings::relay;
use crate::units::human_duration;
use clap::Args;

#[derive(Debug, Args)]
pub struct PingArgs {
    /// Source service, task or container
    #[arg(value_name = "FROM")]
    from: String,
    /// Destination service, task or container; with a port, such as db:5432, test that port instead of sending a ping
    #[arg(value_name = "TO[:PORT]")]
    to: String,
}

#[derive(Debug, Args)]
pub struct TraceArgs {
    #[arg(value_name = "SERVICE")]
    service: String,
}

#[derive(Debug, Args)]
pub struct DeniedArgs {
    #[arg(value_name = "NETWORK")]
    network: String,
}

pub async fn ping(client: &Client, args: PingArgs) -> Result<()> {
    let (to, port) = args.to.split_once(':').map_or((args.to.as_str(), None), |(to, port)| (to, Some(port)));
    steps(client, "/networks/ping", &[("from", Some(&args.from)), ("to", Some(to)), ("port", port)]).await
}

pub async fn trace(client: &Client, args: TraceArgs) -> Result<()> {
    steps(client, "/networks/trace", &[("service", Some(&args.service))]).await
}

/// Ends with 1 when one has failed.
async fn steps(client: &Client, path: &str, query: Query<'_>) -> Result<()> {
    let answer = client.post(path, query, None).await?;
    let steps = list(&answer, "");
    let mut lines = vec!["STEP\tRESULT\tDETAIL".to_owned()];
    lines.extend(steps.iter().map(|step| ["/Step", "/Result", "/Message"].map(|field| text(step, field)).join("\t")));
    write_out(&align(&lines));
    if steps.iter().any(|step| text(step, "/Result") == "failed") { Err(CliError::exit(1)) } else { Ok(()) }
}

pub async fn denied(client: &Client, args: DeniedArgs) -> Result<()> {
    let answer = client.get(&format!("/networks/{}/denied", segment(&args.network))).await?;
    let mut lines = vec!["FROM\tTO\tPORT\tPACKETS\tLAST\tNODE".to_owned()];
    for flow in list(&answer, "/Flows") {
        let [from, to] = ["/From", "/To"].map(|end| match text(flow, &format!("{end}Name")) {
            "" => text(flow, end).to_owned(),
            name => format!("{name} ({})", text(flow, end)),
        });
        let (port, packets, last) =
            (text(flow, "/Port"), int(flow, "/Packets"), human_duration(int(flow, "/SecondsAgo")));
        lines.push(format!("{from}\t{to}\t{port}\t{packets}\t{last} ago\t{}", text(flow, "/Node")));
    }
    write_out(&align(&lines));
    let unlisted =
        int(&answer, "/Packets") - list(&answer, "/Flows").iter().map(|flow| int(flow, "/Packets")).sum::<i64>();
    if unlisted > 0 {
        eprintln!("{unlisted} more packets were denied, over an hour ago or in too many flows to list");
    }
    relay(&answer);
    Ok(())
}
