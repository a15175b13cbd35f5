//! `/maintenance`, an extension: runs over one node at a time, and their lock.

use crate::ApiError;
use crate::handlers::services::decide_and_submit;
use crate::json::{Object, write_maintenance};
use crate::server::lookup;
use crate::server::request::{Call, Outcome, ok};
use api_types::warnings::Warnings;
use serde_json::json;
use std::sync::{Mutex, PoisonError};
use swarm_core::control::Refusal;
use swarm_core::control::maintenance as control;
use swarm_core::maintenance::{TIMEOUT_DEFAULT, active};
use swarm_core::model::{LockHolder, MaintenanceAction, MaintenanceSpec};
use swarm_core::store::{Txn, View};
use swarm_core::warning::Warning;
use swarm_core::{NodeId, WallTime};

/// The latest run, or with `id` one of the latest two.
pub async fn inspect(call: Call) -> Outcome {
    let (id, view) = (parse_id(call.query.text("id"))?, call.view().await?);
    let mut runs = view.maintenance().into_iter().flat_map(|stored| [&stored.run].into_iter().chain(&stored.previous));
    let missing = || match id {
        Some(id) => Refusal::NotFound(format!("maintenance run {id:016x} not found")),
        None => Refusal::NotFound("no maintenance has been run in this cluster".to_owned()),
    };
    ok(write_maintenance(runs.find(|run| id.is_none_or(|id| run.id == id)).ok_or_else(missing)?, &view))
}

/// What `start` would warn of or reject.
pub async fn plan(mut call: Call) -> Outcome {
    let (request, view) = (Start::read(call.object().await?)?, call.view().await?);
    let (_, warnings) =
        control::start(&view, 0, request.spec.clone(), &request.nodes(&view)?, call.ports.cluster.now())?;
    ok(Warnings(warnings).put_into(json!({})))
}

pub async fn start(mut call: Call) -> Outcome {
    let request = Start::read(call.object().await?)?;
    begin(&call, request).await
}

pub async fn lock(mut call: Call) -> Outcome {
    let mut body = call.object().await?;
    let holder = LockHolder { name: body.string("Holder")?, ends_with_reboot: body.bool("ReleaseOnReboot")? };
    let (id, names, drain) = (parse_id(&body.string("ID")?)?, vec![body.string("Node")?], body.bool("Drain")?);
    let spec = read_spec(body, MaintenanceAction::Lock(holder), drain)?;
    begin(&call, Start { id, names: Some(names), spec }).await
}

pub async fn resume(call: Call) -> Outcome {
    let force = call.query.strict_flag("force")?;
    submit(&call, None, |view, now| Ok(control::resume(view, force, now)?)).await
}

pub async fn skip(call: Call) -> Outcome {
    let force = call.query.strict_flag("force")?;
    submit(&call, None, |view, now| Ok((control::skip(view, force, now)?, Vec::new()))).await
}

pub async fn cancel(call: Call) -> Outcome {
    let force = call.query.strict_flag("force")?;
    submit(&call, None, |view, now| Ok((control::cancel(view, force, now)?, Vec::new()))).await
}

pub async fn release(call: Call) -> Outcome {
    let id = parse_id(call.query.text("id"))?;
    submit(&call, None, |view, now| Ok((control::release(view, id, now)?, Vec::new()))).await
}

struct Start {
    /// A client that chooses the ID can repeat a request whose response it missed.
    id: Option<u64>,
    /// `None`: all nodes.
    names: Option<Vec<String>>,
    spec: MaintenanceSpec,
}

impl Start {
    fn read(mut body: Object) -> Result<Self, ApiError> {
        let (id, all, names) = (parse_id(&body.string("ID")?)?, body.bool("All")?, body.strings("Nodes")?);
        if all != names.is_empty() {
            return Err(Refusal::Invalid("set either All or Nodes".to_owned()).into());
        }
        Ok(Self { id, names: (!all).then_some(names), spec: read_spec(body, MaintenanceAction::Command, true)? })
    }

    fn nodes(&self, view: &View) -> Result<Vec<NodeId>, ApiError> {
        match &self.names {
            Some(names) => names.iter().map(|name| Ok(lookup::node(view, name)?.id)).collect(),
            None => Ok(view.nodes().map(|node| node.id).collect()),
        }
    }
}

fn read_spec(mut body: Object, action: MaintenanceAction, drain: bool) -> Result<MaintenanceSpec, ApiError> {
    let (force, timeout) = (body.bool("Force")?, body.duration("Timeout")?.unwrap_or(TIMEOUT_DEFAULT));
    body.finish()?;
    Ok(MaintenanceSpec { action, drain, force, timeout })
}

fn parse_id(text: &str) -> Result<Option<u64>, Refusal> {
    let invalid = |_| Refusal::Invalid("the ID of a maintenance run is 16 hexadecimal digits".to_owned());
    (!text.is_empty()).then(|| u64::from_str_radix(text, 16).map_err(invalid)).transpose()
}

async fn begin(call: &Call, request: Start) -> Outcome {
    let id = request.id.unwrap_or_else(|| (call.ports.cluster.random() & u128::from(u64::MAX)) as u64);
    submit(call, Some(id), |view, now| match view.maintenance() {
        Some(stored) if stored.previous.iter().chain([&stored.run]).any(|run| run.id == id) => {
            Ok((Txn::default(), Vec::new()))
        }
        Some(_) | None => Ok(control::start(view, id, request.spec.clone(), &request.nodes(view)?, now)?),
    })
    .await
}

/// Responds with the warnings and the run's ID: `new`, or else that of the active run.
async fn submit(
    call: &Call,
    new: Option<u64>,
    decide: impl Fn(&View, WallTime) -> Result<(Txn, Vec<Warning>), ApiError>,
) -> Outcome {
    let response = Mutex::new(json!({}));
    decide_and_submit(call, |view, now| {
        let (txn, warnings) = decide(view, now)?;
        let id = new.or(active(view).map(|run| run.id)).unwrap_or_default();
        *response.lock().unwrap_or_else(PoisonError::into_inner) =
            Warnings(warnings).put_into(json!({ "ID": format!("{id:016x}") }));
        Ok(txn)
    })
    .await?;
    ok(response.into_inner().unwrap_or_else(PoisonError::into_inner))
}
