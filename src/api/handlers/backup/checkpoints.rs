//! Takes a stack's checkpoints, for a deploy or on request, and checks a return to one. [`checkpoint`] decides.

use crate::backend::Failure;
use crate::handlers::services::decide_and_submit;
use crate::handlers::volumes::trash::listings;
use crate::handlers::{gate, image_policy};
use crate::json::rfc3339_ms;
use crate::peer::fan_out;
use crate::peer::volumes::{copy_volumes, on_trash};
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, ok};
use api_types::backups::{StackSnapshot, TakenCheckpoint};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use swarm_core::backup::checkpoint::{self, Availability, Plan};
use swarm_core::backup::restore::fill::Fill;
use swarm_core::backup::restore::{members, undo};
use swarm_core::control::Refusal;
use swarm_core::hazard::{Code, Evidence, Harm, Hazard};
use swarm_core::model::{Checkpoint, CheckpointReason, RestoreRun};
use swarm_core::store::{Txn, View};
use swarm_core::trash::{Captured, Operation, Reason};
use swarm_core::warning::Warning;
use swarm_core::{NodeId, StackId, WallTime, feature};

/// Copies that the nodes have made for a checkpoint which is not recorded yet.
pub struct Taken {
    plan: Plan,
    captured: BTreeMap<NodeId, Captured>,
    checkpoint: Checkpoint,
}

impl Taken {
    /// Has the nodes copy the stack's volumes. `None` if it has none. The error says why that has failed.
    async fn new(call: &Call, view: &View, stack: &str, deploy: &[Txn]) -> Result<Option<Self>, String> {
        let Some(plan) = checkpoint::plan(view, stack, deploy)? else { return Ok(None) };
        let reason = if deploy.is_empty() { CheckpointReason::Request } else { CheckpointReason::Release };
        Self::capture(call, view, plan, reason, Reason::Checkpoint).await.map(Some)
    }

    /// Has the nodes copy the volumes that a fill takes. They are never recorded, and expire soon unless it does.
    pub async fn for_fill(call: &Call, view: &View, fill: &Fill) -> Result<Self, Failure> {
        let taken = Self::capture(call, view, fill.source.clone(), CheckpointReason::Request, Reason::Fill).await;
        taken.map_err(|why| Failure::Conflict(format!("cannot copy the data, so nothing was changed: {why}")))
    }

    /// As [`Fill::start`].
    pub fn start_fill(&self, view: &View, fill: &Fill, deploy: Txn, now: WallTime) -> Result<Txn, Refusal> {
        fill.start(view, &self.checkpoint, deploy, now)
    }

    async fn capture(
        call: &Call,
        view: &View,
        plan: Plan,
        reason: CheckpointReason,
        kind: Reason,
    ) -> Result<Self, String> {
        let captures = Vec::from_iter(plan.captures.clone());
        let spared = &plan.spared;
        let responses = fan_out::each(captures, |(node, capture)| async move {
            (node, copy_volumes(&call.unscoped, node, capture, kind, spared.clone()).await)
        });
        let mut captured = BTreeMap::new();
        let mut error = None;
        for (node, response) in responses.await {
            match response {
                Ok(copies) => drop(captured.insert(node, copies)),
                Err(failure) => error = Some(format!("{}: {failure}", view.node_name(node))),
            }
        }
        let taken = Self { checkpoint: plan.checkpoint(reason, &captured), plan, captured };
        match error {
            None => Ok(taken),
            Some(error) => {
                taken.discard(call).await;
                Err(error)
            }
        }
    }

    /// For the dry run of a deploy that calls for a checkpoint: whether the deploy would try to take one.
    pub async fn is_planned(call: &Call, stack: &str, deploy: &[Txn]) -> Result<bool, ApiError> {
        let view = call.unscoped.cluster.read().await?;
        Ok(checkpoint::protects(&view, stack, deploy) && !gate::accepts(call, Code::NoCheckpoint)?)
    }

    /// For a deploy that calls for a checkpoint. It is refused if that fails, unless the request goes without one.
    pub async fn for_deploy(call: &Call, stack: &str, deploy: &[Txn]) -> Result<Option<Self>, ApiError> {
        // A stack token's view lacks the volumes.
        let view = call.unscoped.cluster.read().await?;
        if !checkpoint::protects(&view, stack, deploy) {
            return Ok(None);
        }
        let why = match gate::accepts(call, Code::NoCheckpoint)? {
            true => "the request goes without one".to_owned(),
            false => match Self::new(call, &view, stack, deploy).await {
                Ok(taken) => return Ok(taken),
                Err(why) => why,
            },
        };
        let hazard = Hazard { stack: stack.to_owned(), service: String::new(), harm: Harm::CheckpointFailed { why } };
        gate::pass_hazards(call, vec![hazard]).map(|()| None)
    }

    /// What a deploy records. `None` if there is [no code to return to](Plan::is_data_only).
    pub fn checkpoint(&self) -> Option<Checkpoint> {
        (!self.plan.is_data_only).then(|| self.checkpoint.clone())
    }

    /// Says where each copy is, for those that make no checkpoint.
    pub fn notices(&self) -> impl Iterator<Item = Warning> {
        self.captured.values().flat_map(|copies| &copies.entries).map(swarm_core::control::trash::notice)
    }

    /// Fails if the copies no longer stand for the stack.
    pub fn check_current(&self, view: &View, stack: &str) -> Result<(), Refusal> {
        if self.plan.is_current(view) {
            return Ok(());
        }
        Err(Refusal::Overtaken(format!(
            "stack {stack} changed while its checkpoint was taken; nothing was applied, try again"
        )))
    }

    /// To be called once the deploy or the checkpoint is recorded. `number` is that of the checkpoint.
    pub async fn keep(&self, call: &Call, number: u64) -> TakenCheckpoint {
        self.tell_nodes(call, |ids| Operation::Retire { ids, spared: self.plan.spared.clone() }).await;
        let frozen = self.captured.values().map(|copies| copies.frozen).max().unwrap_or_default();
        let mut volumes: Vec<String> = self.checkpoint.volumes.iter().map(|volume| volume.name.clone()).collect();
        volumes.sort();
        TakenCheckpoint { number, volumes, frozen: u64::try_from(frozen.as_nanos()).unwrap_or(u64::MAX) }
    }

    /// Only for copies that are known not to be recorded.
    async fn discard(&self, call: &Call) {
        self.tell_nodes(call, |ids| Operation::Delete { ids }).await;
    }

    /// A node that misses this keeps some copies until they expire.
    async fn tell_nodes(&self, call: &Call, operation: impl Fn(Vec<String>) -> Operation) {
        for (node, copies) in &self.captured {
            let ids = copies.entries.iter().map(|entry| entry.id.clone()).collect();
            if let Err(error) = on_trash(&call.unscoped, *node, operation(ids)).await {
                tracing::warn!(%node, %error, "failed to delete copies that no checkpoint needs");
            }
        }
    }
}

/// `POST /stacks/{name}/checkpoint`.
pub async fn take(call: Call, stack: &str) -> Outcome {
    let view = call.view().await?;
    feature::require_level(&view, 5, "a checkpoint")?;
    let has_label = |service: &&swarm_core::model::Service| swarm_core::model::stack_of(&service.spec.labels).is_some();
    if !members(&view).get(stack).is_some_and(|services| services.iter().any(has_label)) {
        return Err(ApiError::not_found(format!("no such stack: {stack}")));
    }
    let taken = Taken::new(&call, &view, stack, &[]).await;
    let taken = taken.map_err(|why| Failure::Conflict(format!("cannot take a checkpoint of {stack}: {why}")))?;
    let taken =
        taken.ok_or_else(|| Failure::Conflict(format!("stack {stack} has no volume that a checkpoint could keep")))?;

    let number = AtomicU64::new(0);
    decide_and_submit(&call, |view, now| {
        taken.check_current(view, stack)?;
        number.store(checkpoint::next_number(view, stack), Ordering::Relaxed);
        Ok(checkpoint::record(view, stack, &taken.checkpoint, now, StackId(call.ports.cluster.random()))?)
    })
    .await?;
    ok(json!(taken.keep(&call, number.into_inner()).await))
}

/// The stack's checkpoints of which a copy may be left.
pub(super) async fn list(call: &Call, view: &View, stack: &str) -> Vec<StackSnapshot> {
    let checkpoints = view.stack_by_name(stack).map_or(&[][..], |record| &record.checkpoints);
    let nodes = checkpoints.iter().flat_map(|checkpoint| &checkpoint.volumes).map(|volume| volume.node).collect();
    let listings = listings(call, view, nodes, true).await;
    let write = |checkpoint: &Checkpoint| {
        let mut written = StackSnapshot {
            id: checkpoint.number.to_string(),
            time: rfc3339_ms(checkpoint.time),
            oldest_time: rfc3339_ms(checkpoint.time),
            revision: checkpoint.revision,
            oldest_revision: checkpoint.revision,
            is_own: true,
            checkpoint: Some(checkpoint.reason),
            ..StackSnapshot::default()
        };
        for volume in &checkpoint.volumes {
            let mut entries = swarm_core::control::trash::entries(&listings);
            let measured = entries.find(|(_, entry)| entry.id == volume.copy).and_then(|(_, entry)| entry.size_bytes);
            written.size += measured.unwrap_or(volume.size_bytes);
            written.volumes.push(volume.name.clone());
            match checkpoint::availability(volume, &listings) {
                Availability::Present => {}
                Availability::Deleted => written.missing.push(volume.name.clone()),
                Availability::Unknown(_) => written.unreachable.push(volume.name.clone()),
            }
        }
        written
    };
    let now = call.ports.cluster.now();
    let unexpired = checkpoints.iter().rev().filter(|checkpoint| !checkpoint.has_expired(now));
    unexpired.map(write).filter(|written| written.missing.len() < written.volumes.len()).collect()
}

/// Refuses a planned restore of a checkpoint if a copy is gone, or if its revision would be refused as a rollback.
pub(super) async fn admit(call: &Call, view: &View, run: &RestoreRun) -> Result<(), ApiError> {
    let Some(number) = run.order.checkpoint else { return Ok(()) };
    let name = &run.order.stack;
    let checkpoint = checkpoint::find(view, name, number)?;
    let nodes = checkpoint.volumes.iter().map(|volume| volume.node).collect();
    checkpoint::check_whole(view, name, checkpoint, &listings(call, view, nodes, false).await)?;
    for stack in run.stacks.iter().filter(|stack| stack.checkpoint.is_some()) {
        let rollback = [undo::switch(view, &mut stack.clone(), call.ports.cluster.now())?];
        image_policy::admit(call, view, &rollback).await?;
        gate::pass(call, view, &rollback, Evidence { is_undo: true, ..Evidence::default() }).await?;
        gate::pass_hazards(call, undo::hazards(view, stack))?;
    }
    Ok(())
}
