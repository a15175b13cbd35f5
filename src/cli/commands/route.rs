//! `swarm route`.

use super::certificates;
use crate::Context;
use crate::client::{Client, filter};
use crate::commands::common::ListArgs;
use crate::commands::service::routes::name;
use crate::error::Result;
use crate::json::{flag, int, list, text};
use crate::output::escape;
use crate::output::table::Table;
use crate::output::warnings::warn;
use crate::units::{human_duration, parse_time};
use clap::Subcommand;
use serde_json::{Value, json};
use swarm_model::warning::WarningCode;
use time::OffsetDateTime;

/// Nodes that are named in one message.
const NAMED_MAX: usize = 5;
const NO_NODES: &str = "no node that is up matches --proxy-nodes";

const ROUTES: Table = Table {
    headers: &[
        ("Route", "ROUTE"),
        ("Host", "HOST"),
        ("Path", "PATH"),
        ("URL", "URL"),
        ("Service", "SERVICE"),
        ("Stack", "STACK"),
        ("Port", "PORT"),
        ("Protocol", "PROTOCOL"),
        ("Options", "OPTIONS"),
        ("Backends", "BACKENDS"),
        ("TLS", "TLS"),
        ("Issuer", "ISSUER"),
        ("Expires", "EXPIRES"),
        ("ExpiresAt", "EXPIRES AT"),
        ("Error", "ERROR"),
    ],
    template: "{{.Route}}\t{{.Service}}\t{{.Port}}\t{{.Backends}}\t{{.TLS}}\t{{.Expires}}\t{{.Error}}",
    quiet: "Route",
    ..Table::OURS
};

#[derive(Debug, Subcommand)]
pub enum RouteCommand {
    /// List HTTP routes with their backends, certificates and errors; filter by host, service, stack or tls
    #[command(visible_alias = "list")]
    Ls(ListArgs),
    /// Show the requests that all nodes have served, merged by time
    Logs(super::route_logs::LogsArgs),
    /// Print the root certificate of the CA for private host names
    Ca,
    /// Request a host name's certificate now, without waiting for the next retry
    Renew(certificates::RenewArgs),
}

pub async fn run(context: &Context, command: RouteCommand) -> Result<()> {
    match command {
        RouteCommand::Ls(args) => ls(&context.client().await?, &args).await,
        RouteCommand::Logs(args) => super::route_logs::run(&context.client().await?, &args).await,
        RouteCommand::Ca => certificates::ca(context).await,
        RouteCommand::Renew(args) => certificates::renew(context, args).await,
    }
}

async fn ls(client: &Client, args: &ListArgs) -> Result<()> {
    let filters = filter::encode(&args.filters)?;
    let response = client.get_with("/routes", &[("filters", filters.as_deref())]).await?;
    let (errors, now) = (list(&response, "/Proxies/Errors"), OffsetDateTime::now_utc());
    let rows: Vec<Value> =
        list(&response, "/Routes").iter().map(|route| row(route, &response["Proxies"], now)).collect();
    ROUTES.print(&rows, &args.output())?;
    if !rows.is_empty() {
        warn_of_proxies(errors);
    }
    Ok(())
}

/// `https://HOST`, with the port if `proxies`, as in `GET /routes`, has another than the usual one.
pub fn origin(proxies: &Value, host: &str, is_plain: bool) -> String {
    let port = proxies["Settings"][if is_plain { "HTTPPort" } else { "HTTPSPort" }].as_u64();
    api_types::summary::route_origin(host, is_plain, port)
}

fn row(route: &Value, proxies: &Value, now: OffsetDateTime) -> Value {
    let proxy_errors = list(proxies, "/Errors");
    let certificate = |field: &str| text(route, &format!("/Certificate/{field}"));
    let from_now = |field| parse_time(certificate(field)).map(|at| (at - now).whole_seconds());
    let expires = match from_now("ExpiresAt") {
        Some(left @ 1..) => format!("in {}", human_duration(left).to_lowercase()),
        Some(_) => "expired".to_owned(),
        None => certificate("State").to_owned(),
    };
    let mut errors = Vec::from_iter((proxies["Nodes"] == 0).then(|| NO_NODES.to_owned()));
    if !proxy_errors.is_empty() {
        let nodes: Vec<&str> = proxy_errors.iter().take(NAMED_MAX).map(|error| text(error, "/Node")).collect();
        errors.push(format!(
            "not served on {}{}",
            nodes.join(", "),
            if nodes.len() < proxy_errors.len() { ", ..." } else { "" }
        ));
    }
    if !certificate("Error").is_empty() {
        let retry = from_now("NextAttemptAt").filter(|wait| *wait > 0);
        let retry = retry.map(|wait| format!(" (retry in {})", human_duration(wait).to_lowercase()));
        errors.push(format!("{}{}", certificate("Error"), retry.unwrap_or_default()));
    }
    let (backends, is_plain) = (list(route, "/Backends").len(), text(route, "/TLS") == "off");
    json!({
        "Route": name(route),
        "Host": text(route, "/Host"),
        "Path": text(route, "/Path"),
        "URL": origin(proxies, text(route, "/Host"), is_plain) + text(route, "/Path").trim_end_matches('/'),
        "Service": text(route, "/Service"),
        "Stack": text(route, "/Stack"),
        "Port": int(route, "/Port").to_string(),
        "Protocol": text(route, "/Protocol"),
        "Options": crate::commands::service::route_options::fields(route).join(","),
        "Backends": if backends == 0 && flag(route, "/ScalesToZero") { "0 (idle)".to_owned() } else { backends.to_string() },
        "TLS": if is_plain { "off" } else { certificate("Source") },
        "Issuer": certificate("Issuer"),
        "Expires": expires,
        "ExpiresAt": certificate("ExpiresAt"),
        "Error": errors.join("; "),
    })
}

fn proxy_error(error: &Value) -> String {
    escape::line(&format!("node {}: {}", text(error, "/Node"), text(error, "/Message"))).into_owned()
}

fn warn_of_proxies(proxy_errors: &[Value]) {
    proxy_errors.iter().take(NAMED_MAX).for_each(|error| warn(WarningCode::RouteDown, proxy_error(error)));
    if proxy_errors.len() > NAMED_MAX {
        warn(
            WarningCode::RouteDown,
            format!("{} more nodes do not serve routes; see \"swarm status\"", proxy_errors.len() - NAMED_MAX),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_has_the_expiry_and_all_errors() {
        let now = parse_time("2030-01-01T00:00:00Z").unwrap();
        let cells = |route: Value, errors: &[Value]| {
            let row = row(&route, &json!({"Errors": errors}), now);
            ["URL", "Backends", "TLS", "Expires", "Error"].map(|field| text(&row, &format!("/{field}"))).join("|")
        };
        let with = |certificate: Value| json!({"Host": "a.example", "Path": "/x", "TLS": "acme", "Backends": [{}], "Certificate": certificate});
        let renewing = json!({"Source": "acme", "State": "valid", "ExpiresAt": "2030-01-06T00:00:00Z", "Error": "CA is down",
            "NextAttemptAt": "2030-01-01T00:05:00Z"});
        assert_eq!(
            cells(with(renewing), &[json!({"Node": "host2"})]),
            "https://a.example/x|1|acme|in 5 days|not served on host2; CA is down (retry in 5 minutes)"
        );
        assert_eq!(
            cells(with(json!({"Source": "internal", "State": "pending"})), &[]),
            "https://a.example/x|1|internal|pending|"
        );
        let idle = json!({"Host": "a.example", "Path": "/", "TLS": "off", "ScalesToZero": true});
        assert_eq!(cells(idle, &[]), "http://a.example|0 (idle)|off||");
    }
}
