//! `GET /services/{id}/progress` and `GET /stacks/{id}/progress`: the verdict of [`swarm_core::health::progress`], as a
//! long poll.

pub mod proxies;

use crate::server::error::ApiError;
use crate::server::lookup;
use crate::server::request::{Call, Outcome, ok};
use api_types::progress::{Goal, ProgressQuery, ProgressResponse};
use api_types::warnings::Warnings;
use futures_util::{FutureExt as _, StreamExt as _};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;
use swarm_core::WallTime;
use swarm_core::health::progress::{self, Change, Judged, Verdict};
use swarm_core::model::{self, Service, stack_of};
use swarm_core::store::View;
use tokio::time::{Instant, sleep, timeout};

/// A request is answered after this long even if nothing has changed, before a proxy on its way would give up.
const HOLD_MAX: Duration = Duration::from_secs(20);
/// The answer also changes with time alone, as when a watch ends.
const TICK: Duration = Duration::from_millis(200);
/// A request pauses this many times as long as its last answer took, which bounds its share of a core.
const PAUSE_FACTOR: u32 = 4;
const PAUSE_MAX: Duration = Duration::from_secs(1);

pub async fn of_service(call: Call, name: &str) -> Outcome {
    let query = ProgressQuery::read(|name| call.query.text(name))?;
    hold(&call, &query, |view, now, are_proxies_confirmed| {
        let service = lookup::service(view, name)?;
        Ok(match query.goal {
            Goal::Running => {
                let change = Change { since: query.since, are_proxies_confirmed, ..Change::default() };
                progress::running(view, &[service], change, now)
            }
            Goal::Ended => progress::ended(view, view.tasks_of_service(service.id)),
            Goal::Paused => progress::paused(view, service, true),
            Goal::Unpaused => progress::paused(view, service, false),
            Goal::Run(iteration) => progress::of_run(view, service, iteration, now),
        })
    })
    .await
}

pub async fn of_stack(call: Call, name: &str) -> Outcome {
    if !call.scope.has(Some(name)) {
        return Err(call.scope.outside(&format!("stack {name}")).into());
    }
    let query = ProgressQuery::read(|name| call.query.text(name))?;
    let is_chosen = |service: &String| query.services.is_empty() || query.services.contains(service);
    hold(&call, &query, |view, now, are_proxies_confirmed| match query.goal {
        Goal::Running => {
            let change = Change {
                since: query.since,
                is_deploy: query.revision.is_some(),
                keeps_conflicts: query.keeps_conflicts,
                are_proxies_confirmed,
            };
            let services = services(view, name, &query)?;
            Ok(match view.stack_by_name(name).zip(query.revision) {
                Some((stack, revision)) => progress::of_release(view, stack, revision, &services, change, now),
                None => progress::running(view, &services, change, now),
            })
        }
        Goal::Ended => {
            let tasks = view.tasks().filter(|task| stack_of(&task.service_labels) == Some(name));
            Ok(progress::ended(view, tasks.filter(|task| is_chosen(&task.service_name))))
        }
        Goal::Paused | Goal::Unpaused | Goal::Run(_) => Err(ApiError::bad("goal: a stack can be running or ended")),
    })
    .await
}

/// The services of the stack that the query is about, by name.
fn services<'a>(view: &'a View, stack: &str, query: &ProgressQuery) -> Result<Vec<&'a Service>, ApiError> {
    let is_own = |service: &&Service| {
        !service.removing && service.spec.task.one_off.is_none() && stack_of(&service.spec.labels) == Some(stack)
    };
    if query.services.is_empty() {
        let mut all: Vec<&Service> = view.services().map(AsRef::as_ref).filter(is_own).collect();
        all.sort_by_key(|service| &service.spec.name);
        if all.is_empty() && view.stack_by_name(stack).is_none() {
            return Err(ApiError::not_found(format!("stack {stack} not found")));
        }
        return Ok(all);
    }
    let find = |name: &String| {
        let service = view.service_by_name(name).map(AsRef::as_ref).filter(is_own);
        service.ok_or_else(|| ApiError::not_found(format!("service {name} not found in stack {stack}")))
    };
    // A rollback removes the services that its release had added.
    let stack = view.stack_by_name(stack).zip(query.revision);
    let has_failed =
        stack.and_then(|(stack, number)| stack.revision(number)?.outcome()) == Some(model::Outcome::Failed);
    query.services.iter().map(find).filter(|found| found.is_ok() || !has_failed).collect()
}

/// Responds once the answer differs from the one that the client has seen. Each answer comes from a linearizable read, so
/// a manager that is cut off never reports a success. The last argument of `judge` is [`Change::are_proxies_confirmed`].
async fn hold(
    call: &Call,
    query: &ProgressQuery,
    judge: impl Fn(&View, WallTime, bool) -> Result<Judged, ApiError>,
) -> Outcome {
    let mut commits = call.ports.cluster.watch();
    let deadline = Instant::now() + query.wait.map_or(HOLD_MAX, Duration::from_secs).min(HOLD_MAX);
    loop {
        let view = call.view().await?;
        let began = Instant::now();
        let now = call.ports.cluster.now();
        let mut judged = judge(&view, now, false)?;
        // Also before a response, or a client of a large service would ask again without a break.
        let pause = (began.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX);
        if judged.progress.verdict == Verdict::Pending && progress::are_proxies_starting(&view, now) {
            let confirmed = judge(&view, now, true)?;
            if confirmed.progress.verdict != Verdict::Pending && proxies::all_serve(call).await {
                judged = confirmed;
            }
        }
        let Judged { progress, warnings } = judged;
        let mut hasher = DefaultHasher::new();
        progress.hash(&mut hasher);
        let tag = format!("{:x}", hasher.finish());
        if !query.seen.is_empty() && progress.verdict == Verdict::Pending && pause >= Duration::from_millis(1) {
            sleep(pause).await;
        }
        if tag != query.seen || Instant::now() >= deadline {
            let warnings = Warnings(warnings.into_iter().collect());
            return ok(serde_json::json!(ProgressResponse { progress, warnings, tag }));
        }
        if let Ok(None) = timeout(TICK, commits.next()).await {
            sleep(TICK).await;
        }
        while let Some(Some(_)) = commits.next().now_or_never() {}
    }
}
