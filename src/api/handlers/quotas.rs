//! `/quotas`, beyond the Engine API: the most that each stack may ask for.

use super::services::decide_and_submit;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, empty, ok};
use api_types::quotas::{Amounts, Quota};
use api_types::warnings::Warnings;
use axum::http::StatusCode;
use serde_json::{Value, json};
use swarm_core::control::set_quota;
use swarm_core::model::StackQuota;
use swarm_core::store::View;
use swarm_core::store::quota::Usage;
use swarm_core::warning::WarningCode;

fn quotas(view: &View) -> impl Iterator<Item = &StackQuota> {
    view.cluster().into_iter().flat_map(|cluster| &cluster.quotas)
}

pub async fn list(call: Call) -> Outcome {
    let view = call.view().await?;
    let write = |quota: &StackQuota| {
        let used = Usage::of_stack(&view, &quota.stack);
        json!(Quota {
            stack: quota.stack.clone(),
            limits: Amounts { tasks: quota.tasks, nano_cpus: quota.nano_cpus, memory_bytes: quota.memory_bytes },
            used: Amounts { tasks: used.tasks, nano_cpus: used.nano_cpus, memory_bytes: used.memory_bytes },
        })
    };
    ok(quotas(&view).filter(|quota| call.scope.has(Some(&quota.stack))).map(write).collect::<Value>())
}

/// Changes the limits that the body has. The response warns if the stack is above the result already.
pub async fn set(mut call: Call, stack: &str) -> Outcome {
    let mut body = call.object().await?;
    let [tasks, nano_cpus, memory_bytes] =
        [body.opt_u64("Tasks")?, body.opt_u64("NanoCPUs")?, body.opt_u64("MemoryBytes")?];
    body.finish()?;
    if tasks.or(nano_cpus).or(memory_bytes).is_none() {
        return Err(ApiError::bad("give at least one of Tasks, NanoCPUs and MemoryBytes"));
    }
    let merged = |view: &View| {
        let old = quotas(view).find(|quota| quota.stack == stack).cloned().unwrap_or_default();
        StackQuota {
            stack: stack.to_owned(),
            tasks: tasks.unwrap_or(old.tasks),
            nano_cpus: nano_cpus.unwrap_or(old.nano_cpus),
            memory_bytes: memory_bytes.unwrap_or(old.memory_bytes),
        }
    };
    decide_and_submit(&call, |view, now| Ok(set_quota(view, merged(view), now)?)).await?;
    let view = call.view().await?;
    let excess = Usage::of_stack(&view, stack).excess(&merged(&view), &Usage::default());
    let warning =
        excess.map(|excess| format!("stack {stack} is above this quota, with {excess}; its tasks keep running"));
    ok(Warnings::all(WarningCode::LeftUnchanged, warning).put_into(json!({})))
}

pub async fn remove(call: Call, stack: &str) -> Outcome {
    let none = StackQuota { stack: stack.to_owned(), ..StackQuota::default() };
    decide_and_submit(&call, |view, now| Ok(set_quota(view, none.clone(), now)?)).await?;
    empty(StatusCode::NO_CONTENT)
}
