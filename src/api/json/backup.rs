//! The state of a volume's backups, and its snapshots.

use super::{backup_mode_name, nanos, rfc3339_ms};
use serde_json::{Value, json};
use swarm_core::WallTime;
use swarm_core::backup::snapshot::Snapshot;
use swarm_core::backup::{Subject, status};
use swarm_core::model::{Duty, Repository};
use swarm_core::store::View;

/// API `Backup`: one repository and how it is doing.
pub fn write_backup(view: &View, subject: &Subject<'_>, now: WallTime) -> Value {
    let unrecorded = Repository::new(&subject.target.name, &subject.volume);
    let record = subject.record(view).unwrap_or(&unrecorded);
    let attempts = |duty: Duty| {
        let attempts = record.attempts(duty);
        json!({
            "LastSuccess": attempts.succeeded.map(rfc3339_ms),
            "LastAttempt": attempts.last.map(rfc3339_ms),
            "Next": subject.due(view, duty, now).map(rfc3339_ms),
            "Error": attempts.error,
            "Requested": attempts.requested,
            "Served": attempts.served,
        })
    };
    let failed_restore = || Some(status::failed_restore(view.volume_by_name(&subject.volume)?, now)?.message);
    json!({
        "Target": subject.target.name,
        "Volume": subject.volume,
        "Service": subject.owner.map(|(service, _)| service.spec.name.as_str()),
        "Mode": subject.owner.map(|(_, policy)| backup_mode_name(policy)),
        "Paused": subject.target.paused,
        "Snapshot": record.snapshot,
        "Frozen": nanos(record.frozen),
        "Backup": attempts(Duty::Backup),
        "Verification": subject.calendar(Duty::Verification).map(|_| attempts(Duty::Verification)),
        "Retention": attempts(Duty::Retention),
        "Check": attempts(Duty::Check),
        "Problem": subject.problem(view, now).or_else(failed_restore).unwrap_or_default(),
    })
}

pub fn write_snapshot(snapshot: &Snapshot) -> Value {
    json!({
        "ID": snapshot.id,
        "Time": rfc3339_ms(snapshot.time),
        "Size": snapshot.size_bytes,
        "Cluster": snapshot.writer().map(|writer| writer.to_string()),
        "Content": match snapshot.target() {
            Some(_) => "cluster",
            None if snapshot.is_dump() => "dump",
            None => "files",
        },
    })
}
