//! `/schedulers`: what an external scheduler sees, and its bindings.

use super::services::decide_and_submit;
use crate::json::Fields;
use crate::server::error::ApiError;
use crate::server::lookup;
use crate::server::request::{Call, Outcome, empty, ok};
use axum::http::StatusCode;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use swarm_core::model::{Resources, Task};
use swarm_core::scheduler::{NodeInfo, NodeTable, takes_tasks};
use swarm_core::store::View;
use swarm_core::{TaskId, control, pod};

/// For the leader's verdict. It covers an election.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(30);
const VERDICT_POLL: Duration = Duration::from_millis(25);

pub async fn inspect(call: Call, name: &str) -> Outcome {
    let view = call.view().await?;
    let mut waiting: Vec<_> = view.tasks().filter(|task| control::awaits_binding(task, name)).collect();
    waiting.sort_by_key(|task| (task.meta.created.index, task.service, task.slot));
    let tasks: Vec<Value> = waiting.into_iter().map(|task| write_waiting(&view, task)).collect();
    let table = NodeTable::of(&view);
    let nodes = view.nodes().filter_map(|node| table.get(node.id)).filter(|info| takes_tasks(info));
    ok(Fields::new().set("Tasks", tasks).set("Nodes", nodes.map(write_node).collect::<Vec<_>>()))
}

fn write_resources(resources: &Resources) -> Value {
    json!({ "NanoCPUs": resources.nano_cpus, "MemoryBytes": resources.memory_bytes, "Generic": resources.generic })
}

/// Without the container's settings, which may hold credentials.
fn write_waiting(view: &View, task: &Task) -> Value {
    json!({
        "ID": task.id.to_string(),
        "Service": task.service_name,
        "Slot": task.slot,
        "Labels": task.service_labels,
        "Constraints": task.spec.placement.constraints,
        "Reservations": write_resources(pod::as_one(task, &pod::members(view, task)).reservations()),
        "Reason": task.status.err,
    })
}

fn write_node(info: &NodeInfo) -> Value {
    let all = info.node.description.iter().map(|description| &description.resources);
    let kinds = all.flat_map(|all| all.generic.keys().chain(all.named.keys()));
    let free = Resources {
        nano_cpus: info.free_nano_cpus(),
        memory_bytes: info.free_memory_bytes(),
        generic: kinds.map(|kind| (kind.clone(), info.free_generic(kind))).collect(),
        ..Resources::default()
    };
    json!({
        "ID": info.id().to_string(),
        "Hostname": info.node.display_name(),
        "Labels": info.node.spec.labels,
        "Tasks": info.tasks(),
        "Free": write_resources(&free),
    })
}

pub async fn bind(mut call: Call, name: &str) -> Outcome {
    let (mut object, view) = (call.object().await?, call.view().await?);
    let mut bindings = BTreeMap::new();
    for mut binding in object.objects("Bindings")? {
        let text = binding.string("Task")?;
        let task: TaskId =
            text.parse().map_err(|_| ApiError::bad(format!("Task: {text:?} is not a task's full ID")))?;
        if bindings.insert(task, lookup::node(&view, &binding.string("Node")?)?.id).is_some() {
            return Err(ApiError::bad(format!("Bindings: task {task} is given twice")));
        }
        binding.finish()?;
    }
    object.finish()?;
    let group = (call.ports.cluster.random() >> 64) as u64;
    decide_and_submit(&call, |view, now| Ok(control::propose_bindings(view, name, &bindings, group, now)?)).await?;
    let verdict = async {
        loop {
            let view = call.view().await.ok();
            match view.and_then(|view| control::binding_verdict(&view, &bindings, group)) {
                Some(verdict) => return verdict,
                None => tokio::time::sleep(VERDICT_POLL).await,
            }
        }
    };
    match tokio::time::timeout(VERDICT_TIMEOUT, verdict).await {
        Ok(Ok(())) => empty(StatusCode::OK),
        Ok(Err(why)) => Err(ApiError::new(StatusCode::CONFLICT, format!("no task was bound: {why}"))),
        Err(_) => {
            Err(ApiError::unavailable("the binding is stored, but no leader has judged it yet: list the tasks again"))
        }
    }
}
