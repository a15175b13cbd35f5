//! `/swarm/status`, beyond the Engine API: the health of the cluster. It also answers without a quorum.

use super::services::decide_and_submit;
use crate::json::rfc3339_ms;
use crate::peer::client::{from_json, to_json};
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, empty, ok};
use crate::server::role::require_manager;
use api_types::stacks::StackStatus;
use axum::http::StatusCode;
use serde_json::{Value, json};
use std::time::Duration;
use swarm_core::control::alerting;
use swarm_core::health::status::Judge;
use swarm_core::health::{Problem, assess};
use swarm_core::model::Mute;
use swarm_core::notify::format::problem;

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
    let muted = |(one, until): &(Problem, swarm_core::WallTime)| {
        let mut written = problem(one);
        written["MutedUntil"] = rfc3339_ms(*until).into();
        written
    };
    let mutes = view.cluster().into_iter().flat_map(|it| &it.alerting.mutes).filter(|mute| mute.until > cluster.now());
    let mute = |mute: &Mute| json!({ "Target": mute.target, "Until": rfc3339_ms(mute.until) });
    let backups = super::backup::targets::sorted(&view);
    let stacks = Judge::new(&view, &health, confirmed).stacks(&view, cluster.now());
    let stacks = stacks.into_iter().map(|(name, status)| StackStatus { name: name.to_owned(), status });
    let mut status = json!({
        "ClusterID": view.cluster().map(|it| it.id.to_string()).unwrap_or_default(),
        "FeatureLevel": swarm_core::feature::level(&view),
        "Healthy": confirmed && health.problems.is_empty(),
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
        "Stacks": stacks.collect::<Vec<_>>(),
        "Store": { "Bytes": measured.store_bytes, "QuotaBytes": measured.quota_bytes },
        "Backups": backups.iter().map(|it| crate::json::write_backup(&view, it, cluster.now())).collect::<Vec<_>>(),
        "Problems": health.problems.iter().map(problem).collect::<Vec<Value>>(),
        "Muted": health.muted.iter().map(muted).collect::<Value>(),
        "Mutes": mutes.map(mute).collect::<Value>(),
        "InProgress": health.progress.iter().map(problem).collect::<Value>(),
    });
    if let Some(run) = swarm_core::maintenance::active(&view) {
        status["Maintenance"] = crate::json::write_maintenance(run, &view);
    }
    ok(status)
}

/// The target need not have a problem yet, so that planned work can be muted ahead. The response says whether it has.
pub async fn mute(mut call: Call) -> Outcome {
    let mut body = call.object().await?;
    let (target, time) = (body.string("Target")?, Duration::from_nanos(body.opt_u64("Duration")?.unwrap_or(0)));
    body.finish()?;
    let view = call.view().await?;
    let health = assess(&view, true, &call.ports.cluster.measure().await?, call.ports.cluster.now());
    let all = health.problems.iter().chain(health.muted.iter().map(|(problem, _)| problem));
    let matched: Vec<String> = all.filter(|problem| problem.matches(&target)).map(Problem::id).collect();
    let name = target.split('/').nth(1).unwrap_or(&target);
    let is_known = view.service_by_name(name).is_some()
        || view.volume_by_name(name).is_some()
        || view.nodes().any(|node| node.display_name() == name)
        || name == "cluster";
    if matched.is_empty() && !is_known {
        return Err(ApiError::not_found(format!(
            "no problem, service, node or volume is named {target}; see \"swarm status\""
        )));
    }
    decide_and_submit(&call, |view, now| Ok(alerting::mute(view, &target, time, now)?)).await?;
    ok(json!({ "Problems": matched }))
}

pub async fn unmute(mut call: Call) -> Outcome {
    let mut body = call.object().await?;
    let target = body.string("Target")?;
    body.finish()?;
    decide_and_submit(&call, |view, now| Ok(alerting::unmute(view, &target, now)?)).await?;
    empty(StatusCode::NO_CONTENT)
}

/// `POST /observation`, for the leader. The body lists the services whose kept logs are to be deleted.
pub async fn observation(mut call: Call) -> Outcome {
    let forget = from_json(call.value().await?)?;
    ok(to_json(&crate::executors::monitor::observe(&call.ports, forget).await)?)
}

/// `POST /observation/route-check`, for the leader.
pub async fn check_route(mut call: Call) -> Outcome {
    let check = from_json(call.value().await?)?;
    ok(to_json(&call.ports.local.check_route(check).await?)?)
}
