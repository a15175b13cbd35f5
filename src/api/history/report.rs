//! `GET /stacks/{name}/report` and `GET /services/{id}/report`: this manager's copy of the history. They need no quorum.

use super::attribution::{Place, stack_key};
use super::{History, events};
use crate::json::parse_moment_ns;
use crate::server::error::ApiError;
use crate::server::lookup;
use crate::server::request::{Call, Outcome};
use crate::server::role::recent_view;
use ::history::{Query, Resolution, minute_of};
use api_types::report::Report;
use api_types::warnings::Warnings;
use axum::Json;
use axum::response::IntoResponse as _;
use std::ops::Range;
use std::sync::Arc;
use swarm_core::WallTime;
use swarm_core::access::visible;
use swarm_core::backup::restore;
use swarm_core::store::View;
use swarm_core::warning::WarningCode;

const KEPT_MINUTES: i64 = 30 * 24 * 60;
/// A time in the first year of Unix is a duration without its unit.
const SMALL_TIMESTAMP_MINUTES: i64 = 365 * 24 * 60;
const DEFAULT_MINUTES: i64 = 60;
const POINTS_DEFAULT: i64 = 360;
const POINTS_MAX: i64 = 3000;
/// Nodes that get a warning each.
const GAPS_MAX: usize = 5;

pub async fn of_stack(call: Call, history: &Arc<History>, name: &str) -> Outcome {
    if !call.scope.has(Some(name)) {
        return Err(call.scope.outside(&format!("stack {name}")).into());
    }
    let (view, _) = recent_view(&*call.unscoped.cluster).await?;
    let report = read(&call, history, &view, stack_key(&view, name), None).await?;
    // A stack that was removed keeps its history.
    let is_empty =
        report.routes.is_empty() && report.services.is_empty() && report.volumes.is_empty() && report.marks.is_empty();
    if is_empty && !restore::members(&view).contains_key(name) {
        return Err(restore::no_such_stack(&view, name, "see \"swarm stack ls\"").into());
    }
    Ok(Json(report).into_response())
}

pub async fn of_service(call: Call, history: &Arc<History>, name: &str) -> Outcome {
    let (view, _) = recent_view(&*call.unscoped.cluster).await?;
    let place = Place::of_service(&view, lookup::service(&visible(&view, &call.scope), name)?);
    let place = place.ok_or_else(|| ApiError::not_found("a one-off command and a trial have no history"))?;
    Ok(Json(read(&call, history, &view, place.stack, Some(place.name)).await?).into_response())
}

async fn read(
    call: &Call,
    history: &Arc<History>,
    view: &View,
    stack: String,
    service: Option<String>,
) -> Result<Report, ApiError> {
    let minutes = period(call)?;
    let resolution = resolution(call, &minutes)?;
    let recent = events::in_store(view).remove(&stack).unwrap_or_default();
    let query = Query { stack, service, minutes, resolution, recent };
    let report = history.with_files(move |files| files.archive.report(&query)).await?;
    let gaps = history.gaps.borrow().clone();
    let gaps =
        gaps.unwrap_or_else(|| vec!["this manager is still collecting the history; try again shortly".to_owned()]);
    Ok(Report { warnings: Warnings::all(WarningCode::Incomplete, gaps.into_iter().take(GAPS_MAX)), ..report })
}

/// It includes the minute in which it ends, which may have marks before it has figures.
fn period(call: &Call) -> Result<Range<i64>, ApiError> {
    let now = call.ports.cluster.now();
    let time = |name: &str| {
        let nanos = parse_moment_ns(name, call.query.text(name), now)?;
        Ok::<_, ApiError>(nanos.map(|nanos| WallTime(nanos / 1_000_000)))
    };
    let until = time("until")?.map_or(now, |until| until.min(now));
    let end = minute_of(WallTime(until.0 - 1)) + 1;
    let start = time("since")?.map_or(end - DEFAULT_MINUTES, minute_of);
    let oldest = minute_of(now) - KEPT_MINUTES;
    if end <= oldest {
        return Err(ApiError::bad("until: the history reaches back 30 days"));
    }
    if (0..SMALL_TIMESTAMP_MINUTES).contains(&start) && call.query.text("since") != "0" {
        return Err(ApiError::bad("since: a number without a unit is a Unix timestamp; write a duration such as 2h"));
    }
    if start >= end {
        return Err(ApiError::bad("since: must be in the past, and before until"));
    }
    Ok(start.max(oldest)..end)
}

fn resolution(call: &Call, minutes: &Range<i64>) -> Result<Resolution, ApiError> {
    let number = |name: &str| match call.query.text(name) {
        "" => Ok(None),
        text => text.parse::<i64>().map(Some).map_err(|_| ApiError::bad(format!("{name}: {text:?} is not a number"))),
    };
    match (number("step")?, number("points")?.unwrap_or(POINTS_DEFAULT)) {
        (Some(seconds), _) if seconds % 60 != 0 || !(1..=KEPT_MINUTES).contains(&(seconds / 60)) => {
            Err(ApiError::bad("step: must be whole minutes, from one minute to 30 days"))
        }
        (Some(seconds), _) if minutes.end - minutes.start > seconds / 60 * POINTS_MAX => Err(ApiError::bad(format!(
            "step: a report has at most {POINTS_MAX} steps; choose longer ones or a shorter period"
        ))),
        (Some(seconds), _) => Ok(Resolution::Step(seconds / 60)),
        (None, points @ 1..=POINTS_MAX) => Ok(Resolution::Points(points)),
        (None, _) => Err(ApiError::bad(format!("points: must be from 1 to {POINTS_MAX}"))),
    }
}
