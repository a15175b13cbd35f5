//! Lists standby volumes, promotes them, and checks the space for new ones.

use super::cluster::{CANDIDATES_MAX, inventory};
use crate::backend::Failure;
use crate::handlers::services::decide_and_submit;
use crate::peer::client::to_json;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, ok};
use api_types::standbys::{StandbyCopy, StandbyGroup};
use api_types::warnings::Warnings;
use axum::http::StatusCode;
use futures_util::future::{join_all, try_join_all};
use swarm_core::WallTime;
use swarm_core::control::volume::find;
use swarm_core::standby::{Group, group_of, groups, promotion, space, status, stream};
use swarm_core::store::{Txn, View};
use swarm_core::warning::{Warning, WarningCode};

pub async fn list(call: Call) -> Outcome {
    let (view, now) = (call.view().await?, call.ports.cluster.now());
    let mut all = groups(&view);
    // A lost volume keeps its standby after its services are removed.
    for record in view.volumes().filter(|record| record.standby_copy().is_some()) {
        if all.iter().all(|group| !group.unit.contains(&record.name)) {
            all.push(group_of(&view, record));
        }
    }
    ok(to_json(&all.iter().map(|group| describe(&view, group, now)).collect::<Vec<_>>())?)
}

/// Starts the promotion. With `check=1` it changes nothing, and with `node=ID` the standby must still be on that node.
/// With `hostIsOff=1` it waits for no lease.
pub async fn promote(call: Call, name: &str) -> Outcome {
    let decide = |view: &View, now| {
        let group = group_of(view, find(view, name)?);
        let conflict = |message: String| ApiError::new(StatusCode::CONFLICT, message);
        let start = if call.query.flag("hostIsOff") { promotion::with_host_off } else { promotion::manual };
        let txn = start(view, &group, now).map_err(|refusal| conflict(refusal.to_string()))?;
        let warnings = Warnings::all(WarningCode::NotRunAgain, promotion::warnings(view, &group, now));
        let described = describe(view, &group, now);
        let effects = described.promotion_effects(call.query.flag("hostIsOff"));
        let shown = StandbyGroup { effects, warnings, ..described };
        let expected = call.query.text("node");
        match shown.copy.as_ref().filter(|copy| !expected.is_empty() && copy.node_id != expected) {
            Some(copy) => Err(conflict(format!("volume {name} was not promoted: its standby is now on {}", copy.node))),
            None => Ok((txn, shown)),
        }
    };
    let (_, shown) = decide(&call.view().await?, call.ports.cluster.now())?;
    if !call.query.flag("check") {
        decide_and_submit(&call, |view, now| Ok(decide(view, now)?.0)).await?;
        let age_ms = shown.copy.as_ref().map(|copy| copy.age_ms);
        tracing::warn!(
            volumes = shown.volumes.join(", "),
            age_ms,
            "a user promotes a standby; later writes are given up"
        );
    }
    ok(to_json(&shown)?)
}

/// Warnings about the standbys that `txns` add and that would not fit.
pub async fn space_warnings(call: &Call, view: &View, txns: &[Txn]) -> Vec<Warning> {
    let warning = |group: Group| async move {
        let unknown = |why| Some(format!("cannot tell whether its standby fits: {why}; see \"swarm volume standbys\""));
        let why = shortage(call, view, &group).await.unwrap_or_else(unknown)?;
        Some(WarningCode::Unprotected.with(format!("volume {}: {why}", group.unit.names.join(", "))))
    };
    join_all(space::added(view, txns).into_iter().map(warning)).await.into_iter().flatten().collect()
}

async fn shortage(call: &Call, view: &View, group: &Group) -> Result<Option<String>, Failure> {
    let (mut size_bytes, mut source_free) = (0, 0);
    for name in &group.unit.names {
        let found = inventory(call, group.unit.node, Some(name), true).await?;
        size_bytes += found.copies.get(name).map_or(0, |copy| copy.size_bytes);
        source_free = found.free_bytes;
    }
    let (targets, name) =
        (group.targets(view).into_iter().take(CANDIDATES_MAX), group.unit.names.first().map(String::as_str));
    let found = try_join_all(targets.map(|node| inventory(call, node, name, false))).await?;
    Ok(space::shortage(size_bytes, source_free, found.iter().map(|it| it.free_bytes).max()))
}

fn describe(view: &View, group: &Group, now: WallTime) -> StandbyGroup {
    let copy = if group.loss(view).is_some() { group.promotable(view) } else { group.copy(view) };
    let copy = copy.map(|copy| StandbyCopy {
        node_id: copy.node.to_string(),
        node: view.node_name(copy.node),
        time: copy.time.0,
        age_ms: now.since(copy.time).as_millis() as u64,
        frozen_ms: copy.cost.frozen.as_millis() as u64,
        sent_bytes: copy.cost.sent_bytes,
        size_bytes: copy.cost.size_bytes,
    });
    let failed = group.unit.records(view).filter_map(|record| record.standby.as_ref()).find(|it| it.failures > 0);
    let streamed = group.unit.records(view).filter(|record| record.stream().is_some());
    let (lossless, not_in_sync): (Vec<_>, Vec<_>) = streamed.partition(|record| stream::loses_nothing(view, record));
    StandbyGroup {
        lossless: lossless.iter().map(|record| record.name.clone()).collect(),
        not_in_sync: not_in_sync.iter().map(|record| record.name.clone()).collect(),
        volumes: group.unit.names.clone(),
        node: view.node_name(group.unit.node),
        copy,
        is_automatic: group.policy.is_automatic(),
        is_moving: group.is_switching(view),
        may_have_writers: group
            .unit
            .names
            .iter()
            .any(|name| swarm_core::volume::live_writers(view, name).next().is_some()),
        lease_wait_ms: promotion::lease_wait(view, group).map_or(0, |wait| wait.as_millis() as u64),
        misfit: group.misfit(view).unwrap_or_default(),
        error: failed.map(|standby| standby.error.clone()).unwrap_or_default(),
        problem: status::problem(view, group, now).map(|problem| problem.message).unwrap_or_default(),
        effects: Vec::new(),
        warnings: Warnings::default(),
    }
}
