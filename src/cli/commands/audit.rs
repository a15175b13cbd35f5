//! `swarm audit`.

use crate::Context;
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::json::{flag, int, list, text, texts};
use crate::output::escape;
use crate::output::table::{Output, Table, write_out};
use crate::output::warnings::warn;
use crate::units::{local_rfc3339, parse_moment, parse_time};
use clap::Args;
use futures_util::StreamExt as _;
use hyper::Method;
use serde_json::{Value, json};
use swarm_model::warning::WarningCode;
use time::OffsetDateTime;

/// The API's limit for one page.
const PAGE_MAX: u64 = 10_000;

const RECORDS: Table = Table {
    headers: &[
        ("ID", "ID"),
        ("Time", "TIME"),
        ("User", "USER"),
        ("From", "FROM"),
        ("Address", "ADDRESS"),
        ("Node", "NODE"),
        ("Action", "ACTION"),
        ("Object", "OBJECT"),
        ("Stack", "STACK"),
        ("Result", "RESULT"),
        ("Count", "COUNT"),
        ("Fields", "FIELDS"),
        ("Details", "DETAILS"),
    ],
    template: "{{.Time}}\t{{.User}}\t{{.From}}\t{{.Action}}\t{{.Object}}\t{{.Result}}\t{{.Details}}",
    ..Table::OURS
};

/// The same columns when following, where later rows cannot be measured.
const COLUMNS: [(&str, usize); 7] =
    [("Time", 25), ("User", 16), ("From", 20), ("Action", 19), ("Object", 24), ("Result", 7), ("Details", 0)];

#[derive(Debug, Args)]
pub struct AuditArgs {
    /// Show records from this timestamp or relative time
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Show records up to this timestamp or relative time
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// Show only this token, certificate or Unix user, or "anonymous" (repeatable)
    #[arg(long, value_name = "NAME")]
    user: Vec<String>,
    /// Show only this action (service.update), kind (service) or verb (update) (repeatable)
    #[arg(long, value_name = "ACTION")]
    action: Vec<String>,
    /// Show only this object; a service includes its containers (repeatable)
    #[arg(long, value_name = "NAME")]
    object: Vec<String>,
    /// Show only this stack (repeatable)
    #[arg(long, value_name = "NAME")]
    stack: Vec<String>,
    /// Show only requests that this node took (repeatable)
    #[arg(long, value_name = "NAME")]
    node: Vec<String>,
    /// Show only this result (repeatable)
    #[arg(long, value_parser = ["success", "failure", "denied", "unknown"])]
    result: Vec<String>,
    /// Number of records to show from the end, or "all"
    #[arg(short = 'n', long, value_name = "COUNT", default_value = "100", value_parser = parse_tail)]
    tail: u64,
    /// Keep printing new records
    #[arg(short, long)]
    follow: bool,
    /// Output format: table, json or a Go template
    #[arg(long, value_name = "TEMPLATE")]
    format: Option<String>,
}

fn parse_tail(text: &str) -> std::result::Result<u64, String> {
    match text.parse() {
        Ok(count @ 0..=PAGE_MAX) => Ok(count),
        _ if text == "all" => Ok(u64::MAX),
        _ => Err(format!("must be a number up to {PAGE_MAX}, or \"all\"")),
    }
}

pub async fn run(context: &Context, args: AuditArgs) -> Result<()> {
    let now = OffsetDateTime::now_utc();
    let moment = |text: &Option<String>| text.as_deref().map(|text| parse_moment(text, now)).transpose();
    let (since, until, limit) = (moment(&args.since)?, moment(&args.until)?, args.tail.min(PAGE_MAX).to_string());
    let mut query = vec![("since", since.as_deref()), ("until", until.as_deref()), ("limit", Some(limit.as_str()))];
    let filters = [
        ("user", &args.user),
        ("action", &args.action),
        ("object", &args.object),
        ("stack", &args.stack),
        ("node", &args.node),
        ("result", &args.result),
    ];
    for (name, values) in filters {
        query.extend(values.iter().map(|value| (name, Some(value.as_str()))));
    }
    let format = args.format.as_deref().filter(|format| !matches!(*format, "" | "table"));
    // Rejects a wrong template before anything is requested.
    let header = render(&[], format)?;
    let (client, is_all) = (context.client().await?, args.tail == u64::MAX);
    if args.follow {
        query.extend([("follow", Some("1")), ("after", is_all.then_some("0"))]);
        return follow(&client, &query, format, &header, until.is_some()).await;
    }
    let mut records: Vec<Value> = Vec::new();
    let page = loop {
        let after = is_all.then(|| records.last().map_or(0, |last| int(last, "/ID")).to_string());
        let query = [query.as_slice(), &[("after", after.as_deref())]].concat();
        let page = client.get_with("/audit", &query).await?;
        records.extend_from_slice(list(&page, "/Records"));
        if !(is_all && flag(&page, "/More")) {
            break page;
        }
    };
    write_out(&render(&records, format)?);
    if flag(&page, "/More") {
        eprintln!("Showing the last {} records; use --tail all for the older ones.", records.len());
    }
    if flag(&page, "/Stale") {
        warn(WarningCode::Incomplete, "the cluster has no leader, so the newest records may be missing");
    }
    Ok(())
}

async fn follow(
    client: &Client,
    query: crate::client::Query<'_>,
    format: Option<&str>,
    header: &str,
    has_end: bool,
) -> Result<()> {
    let records = client.objects(Method::GET, "/audit", query, &[], None).await;
    let mut records = records?;
    write_out(&if format.is_some() { header.to_owned() } else { line(&|field| field.to_uppercase()) });
    while let Some(record) = records.next().await {
        let record = record?;
        if format.is_some() {
            let text = render(&[record], format)?;
            write_out(&text.split_inclusive('\n').skip(header.lines().count()).collect::<String>());
        } else {
            let row = row(&record);
            write_out(&line(&|field| escape::line(row[field].as_str().unwrap_or_default()).into_owned()));
        }
    }
    match has_end {
        true => Ok(()),
        false => Err(CliError::hinted(
            "the manager ended the audit stream",
            "it stopped or was demoted, or the token is no longer valid; run the command again with --since",
        )),
    }
}

fn line(cell: &dyn Fn(&str) -> String) -> String {
    let cells = COLUMNS.map(|(field, width)| format!("{:width$}", cell(field)));
    format!("{}\n", cells.join("  ").trim_end())
}

/// JSON is the API's, so that it loses nothing.
fn render(records: &[Value], format: Option<&str>) -> Result<String> {
    if format == Some("json") {
        return Ok(records.iter().map(|record| format!("{record}\n")).collect());
    }
    RECORDS.render(&records.iter().map(row).collect::<Vec<_>>(), &Output { quiet: false, format })
}

fn row(record: &Value) -> Value {
    let get = |path| text(record, path);
    let mut user = match get("/User/Name") {
        "" => get("/User/Kind").to_owned(),
        name => format!("{}:{name}", get("/User/Kind")),
    };
    if !get("/User/Login").is_empty() {
        user += &format!(" ({})", get("/User/Login"));
    }
    let mut from = if get("/Address").is_empty() { get("/Node") } else { get("/Address") }.to_owned();
    if flag(record, "/Dashboard") {
        from += " (dashboard)";
    }
    let (status, count, fields) = (int(record, "/Status"), int(record, "/Count"), texts(record, "/Fields").join(", "));
    let details = [
        if count > 1 { format!("{count} requests") } else { String::new() },
        if status > 0 { format!("HTTP {status}") } else { String::new() },
        fields.clone(),
        get("/Detail").to_owned(),
    ];
    let details: Vec<String> = details.into_iter().filter(|detail| !detail.is_empty()).collect();
    json!({
        "ID": int(record, "/ID").to_string(),
        "Time": parse_time(get("/Time")).map(|time| local_rfc3339(time.unix_timestamp())).unwrap_or_default(),
        "User": user,
        "From": from,
        "Address": get("/Address"),
        "Node": get("/Node"),
        "Action": get("/Action"),
        "Object": get("/Object"),
        "Stack": get("/Stack"),
        "Result": get("/Result"),
        "Count": count.to_string(),
        "Fields": fields,
        "Details": details.join("; "),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_says_who_from_where_and_how_often() {
        let record = json!({
            "User": {"Kind": "token", "Name": "ci", "Login": "alice"}, "Address": "", "Node": "m1", "Dashboard": true,
            "Fields": ["A", "B"], "Detail": "sh", "Status": 403, "Count": 7,
        });
        let printed = render(&[record], Some("{{.User}}|{{.From}}|{{.Details}}")).unwrap();
        assert_eq!(printed, "token:ci (alice)|m1 (dashboard)|7 requests; HTTP 403; A, B; sh\n");
    }
}
