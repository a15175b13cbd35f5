//! `/overlay`: what a manager asks of a node's network for `ping`, `trace` and `denied`. Not for clients.

use crate::json::write_network_data_path;
use crate::peer::Elsewhere;
use crate::peer::fan_out;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, Query, ok};
use serde_json::{Value, json};
use std::str::FromStr;
use std::time::Duration;
use swarm_core::store::View;
use swarm_core::{NetworkId, NodeId};

/// To reach a node, and for a probe there that gets no answer.
const ANSWER: Duration = Duration::from_secs(6);
/// Questions at the same time.
pub(super) const AT_ONCE: usize = 64;

pub async fn serve(call: Call, question: &str) -> Outcome {
    ok(answer(&call, question, &call.query).await?)
}

/// `GET /nodes/{id}/paths`, an extension.
pub async fn paths(call: Call, name: &str) -> Outcome {
    let view = call.view().await?;
    let node = crate::server::lookup::node(&view, name)?;
    let status = ask(&call, &view, node.id, "status", "").await.map_err(ApiError::unavailable)?;
    ok(json!({ "NodeID": node.id.to_string(), "Name": node.display_name(), "Peers": status["Peers"] }))
}

/// What `node`, which may be this one, answers. The error names it.
pub(super) async fn ask(call: &Call, view: &View, node: NodeId, question: &str, query: &str) -> Result<Value, String> {
    let there = Elsewhere::overlay(node, view.node_name(node));
    let path = format!("{}/{question}?{query}", there.path());
    let asked = async {
        if call.ports.cluster.status().node != Some(node) {
            return fan_out::read(call, &there, &path).await;
        }
        let uri = path.parse().map_err(|_| ApiError::bad("the query is too long"))?;
        answer(call, question, &Query::parse(&uri)?).await
    };
    let answered = tokio::time::timeout(ANSWER, asked).await;
    let answered = answered.map_err(|_| format!("node {} did not respond", there.name))?;
    answered.map_err(|error| format!("query to node {} failed: {}", there.name, error.message))
}

async fn answer(call: &Call, question: &str, query: &Query) -> Result<Value, ApiError> {
    fn given<T: FromStr>(query: &Query, name: &str) -> Result<T, ApiError> {
        query.text(name).parse().map_err(|_| ApiError::bad(format!("{name} is missing or malformed")))
    }
    let local = &call.ports.local;
    Ok(match question {
        "status" => {
            let status =
                local.data_path().await?.ok_or_else(|| ApiError::unavailable("the data path is busy; try again"))?;
            write_network_data_path(&status, NetworkId(0)).into()
        }
        "name" => json!(local.resolve(given(query, "from")?, given(query, "name")?).await?),
        "probe" => {
            match local.probe(given(query, "from").ok(), given(query, "addr")?, given(query, "port").ok()).await? {
                Ok(time) => json!({ "Milliseconds": time.as_secs_f64() * 1e3 }),
                Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => {
                    json!({ "Error": "connection refused; nothing listens there, or only on localhost" })
                }
                Err(error) => json!({ "Error": error.to_string() }),
            }
        }
        "denied" => {
            let denials = local.denials(given(query, "network")?).await?;
            let flows = denials.flows.iter().map(|flow| {
                json!({ "From": flow.from, "To": flow.to, "Port": flow.port, "Packets": flow.packets, "SecondsAgo": flow.age.as_secs() })
            });
            json!({ "Packets": denials.packets, "Flows": flows.collect::<Value>() })
        }
        _ => return Err(ApiError::page_not_found()),
    })
}
