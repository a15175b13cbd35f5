//! A maintenance run as JSON.

use super::rfc3339_ms;
use serde_json::{Value, json};
use swarm_core::NodeId;
use swarm_core::maintenance::kind;
use swarm_core::model::*;
use swarm_core::store::View;

/// `Nodes` lists those that are done, in order, then the current one, then the rest.
pub fn write_maintenance(run: &MaintenanceRun, view: &View) -> Value {
    let node = |id: NodeId, state: &str, message: &str| json!({ "ID": id.to_string(), "Name": view.node_name(id), "State": state, "Message": message });
    let ended = |id, result: &StepResult| node(id, outcome_name(result.outcome), &result.message);
    let finished = run.finished.iter().map(|done| ended(done.node, &done.result));
    let current = run.step.iter().map(|step| match &step.result {
        Some(result) if result.outcome == StepOutcome::Failed => ended(step.node, result),
        Some(_) | None => node(step.node, phase_name(step.phase), &step.waiting),
    });
    let pending = run.pending.iter().map(|id| node(*id, "pending", ""));
    let mut json = json!({
        "ID": format!("{:016x}", run.id),
        "Kind": kind(run),
        "State": maintenance_state_name(run.state),
        "Reason": run.reason,
        "Cancelling": run.cancelling && run.is_active(),
        "Drain": run.spec.drain,
        "Force": run.spec.force,
        "Timeout": u64::try_from(run.spec.timeout.as_nanos()).unwrap_or(u64::MAX),
        "StartedAt": rfc3339_ms(run.started),
        "Nodes": finished.chain(current).chain(pending).collect::<Vec<_>>(),
    });
    if let Some(ended) = run.ended {
        json["EndedAt"] = rfc3339_ms(ended).into();
    }
    match &run.spec.action {
        MaintenanceAction::Command => {}
        MaintenanceAction::Upgrade(to) => json["Upgrade"] = json!({ "SHA256": to.sha256, "Version": to.version }),
        MaintenanceAction::Lock(holder) => json["Holder"] = holder.name.clone().into(),
    }
    json
}

pub fn maintenance_state_name(state: MaintenanceState) -> &'static str {
    match state {
        MaintenanceState::Running => "running",
        MaintenanceState::Paused => "paused",
        MaintenanceState::Completed => "completed",
        MaintenanceState::Failed => "failed",
        MaintenanceState::Cancelled => "cancelled",
    }
}

fn phase_name(phase: StepPhase) -> &'static str {
    match phase {
        StepPhase::Checking => "checking",
        StepPhase::Draining => "draining",
        StepPhase::Stopping => "stopping",
        StepPhase::Running => "running",
        StepPhase::Verifying => "verifying",
    }
}

fn outcome_name(outcome: StepOutcome) -> &'static str {
    match outcome {
        StepOutcome::Succeeded => "succeeded",
        StepOutcome::Failed => "failed",
        StepOutcome::RolledBack => "rolled-back",
        StepOutcome::Declined => "declined",
        StepOutcome::Skipped => "skipped",
    }
}
