//! `POST /networks/ping?from=&to=&port=` and `/networks/trace?service=`. Beyond the API.
//!
//! Both answer with a list of `{"Step", "Result", "Message"}`; a result is `ok`, `failed` or `note`.

use super::overlay::{AT_ONCE, ask};
use crate::server::error::ApiError;
use crate::server::lookup;
use crate::server::request::{Call, Outcome, ok};
use futures_util::{StreamExt as _, stream};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use swarm_core::NodeId;
use swarm_core::fabric::trace::{self, Check, Step};
use swarm_core::model::PortSpan;
use swarm_core::store::View;

pub async fn ping(call: Call) -> Outcome {
    let port = match call.query.text("port") {
        "" => None,
        text => {
            let one = text.parse::<PortSpan>().ok().filter(|span| span.first == span.last);
            Some(one.ok_or_else(|| {
                ApiError::bad(format!("\"{text}\" is not a valid port: use a form such as 80 or 53/udp"))
            })?)
        }
    };
    let (view, port) = (call.view().await?, port.map(|span| (span.protocol, span.first)));
    take(&call, &view, trace::ping(&view, call.query.text("from"), call.query.text("to"), port)?).await
}

pub async fn trace(call: Call) -> Outcome {
    let view = call.view().await?;
    take(&call, &view, trace::trace(&view, lookup::service(&view, call.query.text("service"))?)).await
}

async fn take(call: &Call, view: &View, steps: Vec<Step>) -> Outcome {
    let taken = stream::iter(steps).map(|Step { kind, words, check }| async move {
        let (result, found) = match find_out(call, view, &check).await {
            Ok(found) => (if check == Check::Note { "note" } else { "ok" }, found),
            Err(found) => ("failed", found),
        };
        let message = if found.is_empty() { words } else { format!("{words}: {found}") };
        json!({ "Step": kind, "Result": result, "Message": message })
    });
    ok(taken.buffered(AT_ONCE).collect::<Vec<_>>().await)
}

/// Whether it holds, with words for what was seen.
async fn find_out(call: &Call, view: &View, check: &Check) -> Result<String, String> {
    match check {
        Check::Holds | Check::Note => Ok(String::new()),
        Check::Fails => Err(String::new()),
        Check::Node { node, peers } => sessions(view, &ask(call, view, *node, "status", "").await?, peers),
        Check::Name { node, from, name, expected } => {
            let query = format!("from={from}&name={}", utf8_percent_encode(name, NON_ALPHANUMERIC));
            let answer = ask(call, view, *node, "name", &query).await?;
            match texts(&answer) {
                found if found.contains(&expected.to_string().as_str()) => Ok(found.join(", ")),
                found if found.is_empty() => Err("name not found; the node may not have received it yet".to_owned()),
                found => Err(format!(
                    "resolves to {}, not {expected}; check whether it is also an alias of another service",
                    found.join(", ")
                )),
            }
        }
        Check::Probe { node, from, addr, port } => {
            let from = from.map_or(String::new(), |from| format!("&from={from}"));
            let port = port.map_or(String::new(), |port| format!("&port={port}"));
            let answer = ask(call, view, *node, "probe", &format!("addr={addr}{from}{port}")).await?;
            let answered = answer["Milliseconds"].as_f64().map(|ms| format!("responded in {ms:.1} ms"));
            answered.ok_or_else(|| answer["Error"].as_str().unwrap_or_default().to_owned())
        }
    }
}

fn texts(list: &Value) -> Vec<&str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str).collect()
}

fn sessions(view: &View, status: &Value, wanted: &BTreeSet<NodeId>) -> Result<String, String> {
    if let Some(trouble) = texts(&status["Troubles"]).first() {
        return Err((*trouble).to_owned());
    }
    let mut reached = Vec::new();
    for id in wanted {
        let (name, id) = (view.node_name(*id), id.to_string());
        let peer = status["Peers"].as_array().into_iter().flatten().find(|peer| peer["NodeID"] == id);
        let peer = peer.ok_or_else(|| format!("{name} is not a known peer"))?;
        if peer["Session"] == "none" {
            return Err(format!(
                "no session with {name}; allow UDP traffic to {}",
                peer["Endpoint"].as_str().unwrap_or("it")
            ));
        }
        reached.push(name);
    }
    reached.sort();
    Ok(if reached.is_empty() {
        "no tunnel needed".to_owned()
    } else {
        format!("has a session with {}", reached.join(", "))
    })
}
