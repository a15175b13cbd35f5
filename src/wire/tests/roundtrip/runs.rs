//! The records of maintenance runs and restores, with every field set.

use super::*;

pub fn maintenance_run(action: MaintenanceAction, text: &str) -> MaintenanceRun {
    let result = StepResult::new(StepOutcome::RolledBack, text);
    let step = MaintenanceStep {
        id: u64::MAX,
        node: NodeId(1),
        phase: StepPhase::Stopping,
        since: Some(WallTime(4)),
        waiting: text.into(),
        restore: Some(Availability::Pause),
        services: vec![ServiceBaseline { service: ServiceId(2), elsewhere: 1, total: 2 }],
        result: Some(result.clone()),
    };
    MaintenanceRun {
        id: 9,
        spec: MaintenanceSpec { action, drain: true, force: true, timeout: Duration::from_secs(5) },
        state: MaintenanceState::Paused,
        reason: text.into(),
        cancelling: true,
        started: WallTime(1),
        ended: Some(WallTime(2)),
        announced: vec![ServiceId(2)],
        pending: vec![NodeId(2)],
        step: Some(step),
        finished: vec![FinishedNode { node: NodeId(3), result }],
        attempts: 3,
    }
}

pub fn restore_run(text: &str, number: u64) -> RestoreRun {
    let (word, words) = (|| text.to_owned(), || vec![text.to_owned()]);
    let source = RestoreSource {
        target: word(),
        volume: word(),
        snapshot: word(),
        standby: None,
        is_in_trash: true,
        is_upgrade: true,
        replay_until: Some(WallTime(7)),
    };
    let (node, time, kept_on) = (NodeId(1), WallTime(2), Some(NodeId(3)));
    let volume = VolumeRestore {
        name: word(),
        node,
        source,
        time,
        size_bytes: number,
        lineage: 4,
        kept_as: word(),
        kept_on,
        is_downloaded: true,
    };
    let (step, held) = (RestoreStep::Installing, vec![ServiceId(3)]);
    let stack = StackRestore {
        upgrade: Some(DataUpgrade { service: word(), revision: 3 }),
        name: word(),
        step,
        volumes: vec![volume],
        images: words(),
        held,
        reruns: words(),
        is_holding: true,
        is_incomplete: true,
        checkpoint: Some(checkpoint(text, CheckpointReason::Release)),
        kept: Some(checkpoint(text, CheckpointReason::Restore)),
        caller: word(),
        errors: words(),
    };
    let order = RestoreOrder {
        is_upgrade: true,
        scope: RestoreScope::Lost,
        stack: word(),
        copy: word(),
        target: word(),
        at: Some(time),
        from: word(),
        checkpoint: Some(number),
        is_fill: true,
        is_rename: true,
    };
    let images = vec![ImageRestore { name: word(), id: word(), target: word(), snapshot: word(), has_ended: true }];
    RestoreRun {
        id: number,
        order,
        started: time,
        ended: Some(time),
        is_planned: true,
        images,
        stacks: vec![stack],
        warnings: words(),
        errors: words(),
    }
}
