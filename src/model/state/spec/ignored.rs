//! Settings that Docker accepts and that have no effect here. They are stored, so that clients read back what they
//! sent, and each yields a warning.
//!
//! The first release rejects them when it applies a transaction, so the store admits them from feature level 2 on.

use crate::model::*;
use crate::warning::{Warning, WarningCode};

const BRIDGE_NAME_OPTION: &str = "com.docker.network.bridge.name";

/// One warning for each such setting of a service. Docker Swarm ignores the same ones.
pub fn ignored_in_service(spec: &ServiceSpec) -> Vec<Warning> {
    let mut warnings = Vec::new();
    match &spec.rollback {
        Some(_) if spec.mode.is_job() => {
            warnings.push(WarningCode::SettingIgnored.with("RollbackConfig: ignored; jobs have no rolling updates"))
        }
        Some(rollback) if rollback.failure_action == FailureAction::Rollback => {
            warnings.push(
                WarningCode::SettingIgnored
                    .with("RollbackConfig.FailureAction: a rollback cannot be rolled back, so it pauses instead"),
            );
        }
        Some(_) | None => {}
    }
    let placement = &spec.task.placement;
    for spread in &placement.spread {
        let label = spread.strip_prefix("node.labels.").or_else(|| spread.strip_prefix("engine.labels."));
        // Tasks are spread over nodes in any case.
        if spread != "node.id" && label.is_none_or(str::is_empty) {
            warnings.push(WarningCode::SettingIgnored.with(format!(
                "TaskTemplate.Placement.Preferences: \"{spread}\" is ignored; tasks can be spread over \
                 node.labels.<key> or engine.labels.<key>"
            )));
        }
    }
    if spec.mode.is_global() && placement.max_replicas_per_node > 0 {
        warnings.push(
            WarningCode::NoEffect
                .with("TaskTemplate.Placement.MaxReplicas: ignored; a global service has one task per node"),
        );
    }
    warnings.extend(super::route_options::warnings(spec));
    warnings
}

/// Whether Docker's bridge driver would act on the option. It ignores all others.
pub(super) fn is_bridge_option(option: &str) -> bool {
    option.starts_with("com.docker.network.")
}

/// One warning for each driver option of a network that has no effect.
pub fn ignored_in_network(spec: &NetworkSpec) -> Vec<Warning> {
    let warning = |option: &String| match (spec.driver, option.as_str()) {
        (NetworkDriver::Overlay, "encrypted" | MTU_OPTION | crate::model::ROUTED_OPTION) => None,
        (NetworkDriver::Overlay, _) => Some(format!(
            "Options.{option}: ignored; overlay networks support {MTU_OPTION} and routed, and are otherwise always encrypted"
        )),
        (NetworkDriver::Bridge, BRIDGE_NAME_OPTION) => super::unheeded_bridge_name(spec),
        (NetworkDriver::Bridge, _) if !is_bridge_option(option) => {
            Some(format!("Options.{option}: ignored; bridge networks support {MTU_OPTION} and {HOST_BINDING_OPTION}"))
        }
        _ => None,
    };
    spec.driver_options.keys().filter_map(warning).map(|message| WarningCode::SettingIgnored.with(message)).collect()
}

/// One warning for each such setting of the cluster.
pub fn ignored_in_cluster(spec: &ClusterSpec) -> Vec<Warning> {
    let settings = [
        ("KeepOldSnapshots", spec.keep_old_snapshots, "managers keep only the newest snapshot; use \"swarm backup\""),
        ("ElectionTick", spec.election_tick, "the election timeout is fixed at 1 to 2 s"),
        ("HeartbeatTick", spec.heartbeat_tick, "the leader sends a heartbeat every 200 ms"),
    ];
    let set = settings.into_iter().filter(|(_, value, _)| value.is_some());
    set.map(|(name, _, why)| WarningCode::SettingIgnored.with(format!("Raft.{name} has no effect: {why}"))).collect()
}
