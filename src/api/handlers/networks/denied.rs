//! `GET /networks/{id}/denied`: what policies have refused, from all nodes that are on the network. Beyond the API.

use super::overlay::{AT_ONCE, ask};
use crate::server::lookup;
use crate::server::request::{Call, Outcome, ok};
use api_types::warnings::Warnings;
use futures_util::{StreamExt as _, stream};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use swarm_core::warning::WarningCode;

/// In one answer: the latest.
const FLOWS_MAX: usize = 4096;

/// `{"Packets", "Flows": [{"Node", "From", "FromName", "To", "ToName", "Port", "Packets", "SecondsAgo"}], "Warnings"}`.
/// A name is that of the service or container that has the address now.
pub async fn list(call: Call, name: &str) -> Outcome {
    let (call, view) = (&call, &call.view().await?);
    let id = lookup::network(view, name)?.id;
    let (mut nodes, mut names) = (BTreeSet::new(), BTreeMap::new());
    let tasks = view.tasks_on_network(id).map(|task| (task.node, &task.service_name, &task.attachments));
    for (node, name, places) in
        tasks.chain(view.attachments_to(id).map(|one| (Some(one.node), &one.name, &one.addresses)))
    {
        nodes.extend(node);
        names.extend(
            places.iter().filter(|at| at.network == id).flat_map(|at| at.addrs()).map(|at| (at.to_string(), name)),
        );
    }
    let query = &format!("network={id}");
    let asked = stream::iter(nodes).map(|node| async move { (node, ask(call, view, node, "denied", query).await) });
    let (mut answers, mut packets, mut flows, mut warnings) =
        (asked.buffer_unordered(AT_ONCE), 0u64, Vec::new(), Vec::new());
    while let Some((node, answer)) = answers.next().await {
        let answer = answer.map_err(|words| warnings.push(words)).unwrap_or_default();
        packets = packets.saturating_add(answer["Packets"].as_u64().unwrap_or(0));
        for mut flow in answer["Flows"].as_array().into_iter().flatten().filter(|flow| flow.is_object()).cloned() {
            flow["Node"] = view.node_name(node).into();
            for end in ["From", "To"] {
                flow[format!("{end}Name")] = json!(flow[end].as_str().and_then(|addr| names.get(addr)));
            }
            flows.push(flow);
        }
        flows.sort_by_key(|flow: &Value| flow["SecondsAgo"].as_u64());
        flows.truncate(FLOWS_MAX);
    }
    ok(Warnings::all(WarningCode::Incomplete, warnings).put_into(json!({ "Packets": packets, "Flows": flows })))
}
