//! Loki's JSON push API.

use super::resolve::Resolver;
use super::sink::Rejected;
use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, Proxy, StatusCode};
use runtime::container::{LogEntry, Output};
use serde_json::json;
use std::io;
use swarm_core::logging::Loki;
use swarm_core::model::Labels;

/// Characters of Loki's explanation that are logged.
const REASON_CHARS_MAX: usize = 200;

/// The URL may contain a password or a token.
fn failed(error: reqwest::Error) -> io::Error {
    io::Error::other(error.without_url())
}

pub(super) fn client(options: &Loki, tls: rustls::ClientConfig) -> io::Result<Client> {
    let builder = Client::builder().tls_backend_preconfigured(tls).redirect(reqwest::redirect::Policy::none());
    let builder = match &options.proxy {
        Some(url) => builder.proxy(Proxy::all(url.expose()).map_err(failed)?),
        None => builder.no_proxy(),
    };
    builder.dns_resolver(Resolver).timeout(options.timeout).build().map_err(failed)
}

pub(super) async fn push(
    client: &Client,
    options: &Loki,
    labels: &Labels,
    entries: &[LogEntry],
) -> io::Result<Rejected> {
    let (mut batches, mut rejected) = (vec![entries], Rejected::default());
    while let Some(batch) = batches.pop() {
        let Some(body) = body(labels, batch) else { continue };
        // reqwest turns the URL's user and password into a header.
        let mut request = client.post(options.url.expose()).header(CONTENT_TYPE, "application/json").body(body);
        if let Some(tenant) = &options.tenant {
            request = request.header("X-Scope-OrgID", tenant.as_bytes());
        }
        let mut response = request.send().await.map_err(failed)?;
        match response.status() {
            status if status.is_success() => {}
            // The backlog of an outage can exceed a reverse proxy's limit, which is 1 MiB in nginx.
            StatusCode::PAYLOAD_TOO_LARGE if batch.len() > 1 => {
                let (older, newer) = batch.split_at(batch.len() / 2);
                batches.extend([newer, older]);
            }
            // These are about the lines, so a retry would hold up all later ones for ever.
            status @ (StatusCode::BAD_REQUEST | StatusCode::PAYLOAD_TOO_LARGE | StatusCode::UNPROCESSABLE_ENTITY) => {
                let text = response.chunk().await.ok().flatten().unwrap_or_default();
                let text: String = String::from_utf8_lossy(&text).trim().chars().take(REASON_CHARS_MAX).collect();
                rejected.count += batch.len() as u64;
                rejected.reason = format!("HTTP {status}: {text}");
            }
            status => return Err(io::Error::other(format!("HTTP {status}"))),
        }
    }
    Ok(rejected)
}

/// One stream for each output. Blank lines are left out, as by Grafana's plugin.
fn body(labels: &Labels, entries: &[LogEntry]) -> Option<String> {
    let stream = |(output, source): (Output, &str)| {
        let lines = entries.iter().filter(|entry| entry.stream == output && !entry.text.trim().is_empty());
        let values: Vec<_> = lines.map(|entry| json!([entry.position.time_ns.to_string(), entry.text])).collect();
        let mut labels = labels.clone();
        labels.insert("source".to_owned(), source.to_owned());
        (!values.is_empty()).then(|| json!({ "stream": labels, "values": values }))
    };
    let streams: Vec<_> =
        [(Output::Stdout, "stdout"), (Output::Stderr, "stderr")].into_iter().filter_map(stream).collect();
    (!streams.is_empty()).then(|| json!({ "streams": streams }).to_string())
}
