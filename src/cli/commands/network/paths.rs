//! `swarm network paths`.

use crate::client::{Client, segment};
use crate::error::{CliError, Result};
use crate::json::{flag, list, text};
use crate::output::escape;
use crate::output::table::{Output, Table};
use clap::Args;
use futures_util::{StreamExt as _, stream};
use serde_json::{Value, json};

/// Without a name, a larger cluster would print over a thousand rows.
const NODES_MAX: usize = 32;
const CONCURRENCY: usize = 8;

const PATHS: Table = Table {
    headers: &[("From", "FROM"), ("To", "TO"), ("Path", "PATH"), ("Via", "VIA"), ("RTT", "RTT"), ("MTU", "MTU")],
    template: "{{.From}}\t{{.To}}\t{{.Path}}\t{{.Via}}\t{{.RTT}}\t{{.MTU}}",
    quiet: "To",
    ..Table::OURS
};

#[derive(Debug, Args)]
pub struct PathsArgs {
    /// Format the output: "table", "json" or a Go template
    #[arg(long)]
    format: Option<String>,
    /// Show only the paths from these nodes [default: all that are up, in a cluster of up to 32]
    #[arg(value_name = "NODE")]
    nodes: Vec<String>,
}

pub async fn run(client: &Client, args: PathsArgs) -> Result<()> {
    let mut nodes = args.nodes;
    if nodes.is_empty() {
        let all = client.list("/nodes", &[]).await?;
        nodes = all
            .iter()
            .filter(|node| text(node, "/Status/State") != "down")
            .map(|it| text(it, "/ID").to_owned())
            .collect();
        if nodes.len() > NODES_MAX {
            return Err(CliError::usage(format!("the cluster has more than {NODES_MAX} nodes: name those to show")));
        }
    }
    let asked = stream::iter(nodes).map(async |node| client.get(&format!("/nodes/{}/paths", segment(&node))).await);
    let (mut rows, mut failure) = (Vec::new(), Ok(()));
    for answer in asked.buffered(CONCURRENCY).collect::<Vec<_>>().await {
        match answer {
            Ok(answer) => rows.extend(list(&answer, "/Peers").iter().map(|peer| row(&answer, peer))),
            Err(error) => {
                if let Err(earlier) = std::mem::replace(&mut failure, Err(error)) {
                    eprintln!("{}", escape::line(&earlier.to_string()));
                }
            }
        }
    }
    rows.sort_by(|a, b| (text(a, "/From"), text(a, "/To")).cmp(&(text(b, "/From"), text(b, "/To"))));
    PATHS.print(&rows, &Output { format: args.format.as_deref(), quiet: false })?;
    failure
}

fn row(answer: &Value, peer: &Value) -> Value {
    let relay = list(answer, "/Peers").iter().find(|other| other["NodeID"] == peer["Relay"]);
    let (path, via) = match relay {
        _ if flag(peer, "/Silent") => ("down", ""),
        Some(relay) => ("relayed", text(relay, "/Name")),
        None if flag(peer, "/Routed") => ("routed", text(peer, "/Endpoint")),
        None => ("direct", text(peer, "/Endpoint")),
    };
    let round_trip = peer["RoundTrip"].as_u64().map(|nanos| match nanos / 1_000_000 {
        0 => "<1ms".to_owned(),
        ms => format!("{ms}ms"),
    });
    json!({
        "From": text(answer, "/Name"),
        "To": text(peer, "/Name"),
        "Path": path,
        "Via": via,
        "RTT": round_trip.unwrap_or_default(),
        "MTU": peer["PathMTU"].as_u64().map(|mtu| mtu.to_string()).unwrap_or_default(),
    })
}
