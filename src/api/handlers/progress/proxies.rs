//! `/proxy-state`: how a manager asks a node whether it serves routes. Not for clients.
//!
//! The store has only the failures of proxies, and they take seconds to arrive. Without asking, the deploy of a cluster's first
//! route would always wait that long.

use crate::peer::{Elsewhere, fan_out};
use crate::server::request::{Call, Outcome, ok};
use serde::{Deserialize, Serialize};
use swarm_core::NodeId;
use swarm_core::health::progress::proxy_nodes;

/// Beyond this many, waiting costs less than asking.
const ASKED_MAX: usize = 64;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ProxyState {
    is_serving: bool,
}

pub async fn serve(call: Call) -> Outcome {
    ok(serde_json::json!(ProxyState { is_serving: call.ports.local.serves_routes() }))
}

/// False if a node does not say, as one of an earlier release.
pub(super) async fn all_serve(call: &Call) -> bool {
    let Some(view) = call.unscoped.cluster.known() else { return false };
    let nodes: Vec<NodeId> = proxy_nodes(&view).map(|node| node.id).collect();
    let serves = async |node: NodeId| {
        if call.ports.cluster.status().node == Some(node) {
            return call.ports.local.serves_routes();
        }
        let there = Elsewhere::proxy_state(node, view.node_name(node));
        let response = tokio::time::timeout(fan_out::DEADLINE, fan_out::read(call, &there, there.path())).await;
        let state = response.ok().and_then(|response| serde_json::from_value::<ProxyState>(response.ok()?).ok());
        state.is_some_and(|state| state.is_serving)
    };
    nodes.len() <= ASKED_MAX && fan_out::each(nodes, serves).await.into_iter().all(|serves| serves)
}
