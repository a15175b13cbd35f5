//! `swarm route logs`: the access logs of all nodes, merged by time.

use crate::client::Client;
use crate::error::Result;
use crate::json::{int, list, text};
use crate::output::escape;
use crate::output::table::write_out;
use crate::output::warnings::warn;
use crate::units::{parse_moment, parse_time};
use clap::{Args, ValueEnum};
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;
use swarm_model::warning::WarningCode;
use time::OffsetDateTime;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Each poll reaches this far back, for entries that arrive late and for clocks that differ.
const OVERLAP_SECONDS: i64 = 5;
/// The most that one response has.
const TAIL_MAX: u32 = 10_000;

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    Text,
    Json,
}

#[derive(Debug, Args)]
pub struct LogsArgs {
    /// Keep printing new requests
    #[arg(short, long, conflicts_with = "until")]
    follow: bool,
    /// Show only requests that got a status of 5xx or no response
    #[arg(long)]
    errors: bool,
    /// Show only requests for this host name
    #[arg(long = "for-host", value_name = "HOST")]
    for_host: Option<String>,
    /// Show only requests since this timestamp (2024-01-02T13:23:37Z) or relative time (42m)
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Show only requests before this timestamp or relative time
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// Show only the last N requests, at most 10000
    #[arg(short = 'n', long, value_name = "N", default_value_t = 100)]
    tail: u32,
    /// Output format; json has all fields
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    /// Show only requests to these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

pub async fn run(client: &Client, args: &LogsArgs) -> Result<()> {
    let now = OffsetDateTime::now_utc();
    let moment = |text: &Option<String>| text.as_deref().map(|text| parse_moment(text, now)).transpose();
    let (mut since, until, mut tail) = (moment(&args.since)?, moment(&args.until)?, args.tail);
    // The newest entry that was printed, and the entries of the last response.
    let (mut newest, mut seen, mut warned) = (None, BTreeSet::new(), BTreeSet::new());
    // What `--tail` has left out must not come with the overlap.
    let mut floor = None;
    loop {
        let count = tail.to_string();
        let mut query = vec![("since", since.as_deref()), ("until", until.as_deref()), ("tail", Some(count.as_str()))];
        query.extend([("errors", args.errors.then_some("1")), ("host", args.for_host.as_deref())]);
        query.extend(args.services.iter().map(|service| ("service", Some(service.as_str()))));
        let response = client.get_with("/routes/logs", &query).await?;
        let entries = list(&response, "/Entries");
        let time = |entry: &Value| parse_time(text(entry, "/time"));
        let new = entries.iter().filter(|entry| time(entry) > floor && !seen.contains(&entry.to_string()));
        write_out(&new.map(|entry| line(entry, args.format)).collect::<String>());
        for node in list(&response, "/Missing").iter().filter(|node| warned.insert(text(node, "/ID").to_owned())) {
            warn(
                WarningCode::Incomplete,
                format!("the requests through node {} are missing: {}", text(node, "/Name"), text(node, "/Reason")),
            );
        }
        if !args.follow {
            return Ok(());
        }
        if newest.is_none() && entries.len() == tail as usize {
            floor = entries.first().and_then(time);
        } else if entries.len() == TAIL_MAX as usize {
            warn(
                WarningCode::Incomplete,
                "requests arrive too fast to show them all; select fewer with SERVICE or --errors",
            );
        }
        newest = newest.max(entries.last().and_then(time));
        seen = entries.iter().map(Value::to_string).collect();
        since = newest.map(|newest| (newest.unix_timestamp() - OVERLAP_SECONDS).to_string()).or(since);
        tail = TAIL_MAX;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn line(entry: &Value, format: Format) -> String {
    let [time, node, client, method, host, path, service, error] =
        ["/time", "/node", "/client", "/method", "/host", "/path", "/service", "/error"]
            .map(|field| text(entry, field));
    let line = match format {
        Format::Json => entry.to_string(),
        Format::Text => {
            let (status, ms) = (int(entry, "/status"), entry["duration_ms"].as_f64().unwrap_or(0.0));
            let task =
                Some(text(entry, "/task")).filter(|task| !task.is_empty() && (status >= 499 || !error.is_empty()));
            let line = format!("{time} {node} {client} {status} {ms:.0}ms {method} {host}{path} {service} {error}");
            task.map(|task| format!("{} (task {task})", line.trim_end())).unwrap_or(line)
        }
    };
    format!("{}\n", escape::line(line.trim_end()))
}
