//! `POST /stacks/{name}/trial` and `/trials/{name}`: the migrations of a deploy, on a copy of the data. [`trial`] decides.

use super::fill::{Planned, apply_scope};
use super::{STACK_BODY_BYTES_MAX, Wish, decide_and_admit};
use crate::backend::SubmitError;
use crate::handlers::backup::checkpoints::Taken;
use crate::handlers::services::{WRITE_TRIES, decide_and_submit};
use crate::handlers::{dry_run, stack_logs};
use crate::json::Object;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, no_content, ok};
use api_types::stacks::{StartedTrial, Trial, TriedMigration};
use api_types::warnings::Warnings;
use serde_json::json;
use std::time::Duration;
use swarm_core::access::Scope;
use swarm_core::backup::restore::trial;
use swarm_core::control::Deployment;
use swarm_core::model::Service;
use swarm_core::store::Conflict;

/// The body is that of a deploy, which is checked as if it were made.
pub async fn start(mut call: Call, stack: &str) -> Outcome {
    let wish = Wish::read(Object::root(call.value_within(STACK_BODY_BYTES_MAX).await?)?)?;
    if wish.data_from.is_some() || wish.upgrade_data.is_some() || dry_run::is_wanted(&call) {
        return Err(ApiError::bad("DataFrom, UpgradeData and dryRun: are not for a trial"));
    }
    let (call, cluster) = (&call, &call.unscoped.cluster);
    let name = trial::name(cluster.random());
    let mut copies: Option<Taken> = None;
    for _ in 0..WRITE_TRIES {
        let visible = call.view().await?;
        let begin = || Deployment::begin(&visible, stack, wish.expected, cluster.now());
        let (mut deployed, ..) = decide_and_admit(call, &visible, begin, &wish.terms(stack), &|begun, pins, id| {
            wish.decide(begun, pins, id)
        })
        .await?;
        let view = cluster.read().await?;
        apply_scope(call, &view, &mut deployed.txns)?;
        let planned = trial::plan(&view, (stack, &name), &deployed.txns, cluster.now(), &mut || cluster.random())?;
        let Some(trial::Trial { mut txns, fill }) = planned else { return ok(json!(StartedTrial::default())) };
        let Some(copies) = &copies else {
            copies = Some(Taken::for_fill(call, &view, &fill).await?);
            continue;
        };
        let started =
            StartedTrial { name: Some(name.clone()), since: view.index(), warnings: Warnings(fill.warnings.clone()) };
        Planned { view, fill }.start(call, copies, &mut txns)?;
        let written = async {
            for txn in txns {
                call.try_submit_unscoped(txn).await?;
            }
            Ok(())
        };
        match written.await {
            Ok(()) => return ok(json!(started)),
            Err(SubmitError::Conflict(Conflict::OutOfSequence { .. })) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(ApiError::unavailable("the cluster keeps changing; try again"))
}

/// The call without its scope, if the stack `name` is a trial of a stack in that scope.
async fn of_trial(call: Call, name: &str) -> Result<Call, ApiError> {
    let view = call.unscoped.cluster.read().await?;
    match view.data_origin(name).filter(|origin| origin.is_trial && call.scope.has(Some(&origin.stack))) {
        Some(_) => Ok(Call { ports: call.unscoped.clone(), scope: Scope::default(), ..call }),
        None => Err(ApiError::not_found(format!("no such trial: {name}; it ends a minute after its last renewal"))),
    }
}

pub async fn progress(call: Call, name: &str) -> Outcome {
    crate::handlers::progress::of_stack(of_trial(call, name).await?, name).await
}

pub async fn logs(call: Call, name: &str) -> Outcome {
    stack_logs::logs(of_trial(call, name).await?, name).await
}

/// Keeps the trial for another [lease](trial::LEASE), and says how far its migrations are.
pub async fn renew(call: Call, name: &str) -> Outcome {
    let call = of_trial(call, name).await?;
    decide_and_submit(&call, |view, now| Ok(trial::end_at(view, name, now + trial::LEASE, now)?)).await?;
    let write = |(service, took): (&Service, Option<Duration>)| TriedMigration {
        service: service.spec.name.clone(),
        key: service.spec.compose.as_ref().map_or(&service.spec.name, |compose| &compose.name).clone(),
        took: took.map(|took| u64::try_from(took.as_nanos()).unwrap_or(u64::MAX)),
    };
    ok(json!(Trial { migrations: trial::migrations(&call.view().await?, name).into_iter().map(write).collect() }))
}

pub async fn end(call: Call, name: &str) -> Outcome {
    let call = of_trial(call, name).await?;
    decide_and_submit(&call, |view, now| Ok(trial::end_at(view, name, now, now)?)).await?;
    no_content([])
}
