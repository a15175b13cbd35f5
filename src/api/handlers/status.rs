//! `/swarm/status`, beyond the Engine API: the health of the cluster. It also answers without a quorum.

use crate::server::request::{Call, Outcome, ok};
use crate::server::role::require_manager;
use serde_json::{Value, json};
use swarm_core::health::{Problem, assess};

pub async fn show(call: Call) -> Outcome {
    let cluster = &call.ports.cluster;
    require_manager(&cluster.status())?;
    let (view, confirmed) = match cluster.read().await {
        Ok(view) => (view, true),
        Err(error) => (cluster.known().ok_or(error)?, false),
    };
    let measured = cluster.measure().await?;
    let health = assess(&view, confirmed, &measured, cluster.now());
    let leader = cluster.status().leader.filter(|_| confirmed).map(|node| view.node_name(node));
    let problem = |one: &Problem| json!({ "Kind": one.kind.as_str(), "Name": one.name, "Message": one.message });
    let backups = super::backup::targets::sorted(&view);
    let mut status = json!({
        "Healthy": health.problems.is_empty(),
        "Managers": {
            "Quorum": confirmed,
            "Leader": leader.unwrap_or_default(),
            "Total": health.quorum.voters,
            "Wanted": swarm_core::managers::policy(&view).count,
            "Reachable": health.quorum.reachable,
            "Needed": health.quorum.needed,
            "MayFail": health.quorum.may_fail,
        },
        "Nodes": { "Total": health.nodes, "Ready": health.nodes_ready },
        "Services": { "Total": health.services, "Complete": health.services_complete },
        "Store": { "Bytes": measured.store_bytes, "QuotaBytes": measured.quota_bytes },
        "Backups": backups.iter().map(|it| crate::json::write_backup(&view, it, cluster.now())).collect::<Vec<Value>>(),
        "Problems": health.problems.iter().map(problem).collect::<Vec<Value>>(),
    });
    if let Some(run) = swarm_core::maintenance::active(&view) {
        status["Maintenance"] = crate::json::write_maintenance(run, &view);
    }
    ok(status)
}
