//! The state of a volume's backups, and its snapshots.

use super::{backup_mode_name, nanos, rfc3339_ms};
use api_types::backups::{self, Attempts, Backup};
use swarm_core::WallTime;
use swarm_core::backup::snapshot::Snapshot;
use swarm_core::backup::{Subject, status};
use swarm_core::model::{Duty, Repository};
use swarm_core::store::View;

/// API `Backup`: one repository and how it is doing.
pub fn write_backup(view: &View, subject: &Subject<'_>, now: WallTime) -> Backup {
    let unrecorded = Repository::new(&subject.target.name, &subject.volume);
    let record = subject.record(view).unwrap_or(&unrecorded);
    let attempts = |duty: Duty| {
        let attempts = record.attempts(duty);
        Attempts {
            last_success: attempts.succeeded.map(rfc3339_ms),
            last_attempt: attempts.last.map(rfc3339_ms),
            next: subject.due(view, duty, now).map(rfc3339_ms),
            error: attempts.error.clone(),
            requested: attempts.requested,
            served: attempts.served,
        }
    };
    let failed_restore = || Some(status::failed_restore(view.volume_by_name(&subject.volume)?, now)?.message);
    Backup {
        target: subject.target.name.clone(),
        volume: subject.volume.clone(),
        service: subject.owner.map(|(service, _)| service.spec.name.clone()),
        mode: subject.owner.map(|(_, policy)| backup_mode_name(policy).to_owned()),
        paused: subject.target.paused,
        snapshot: record.snapshot.clone(),
        frozen: nanos(record.frozen),
        backup: attempts(Duty::Backup),
        verification: subject.calendar(Duty::Verification).map(|_| attempts(Duty::Verification)),
        retention: attempts(Duty::Retention),
        check: attempts(Duty::Check),
        log_until: subject.log(view).and_then(|log| log.until).map(rfc3339_ms),
        log_obstacle: subject.why_no_log(view),
        problem: subject.problem(view, now).or_else(failed_restore).unwrap_or_default(),
        status: swarm_core::health::status::of_backup(view, subject, now),
        progress: None,
    }
}

pub fn write_snapshot(snapshot: &Snapshot) -> backups::Snapshot {
    backups::Snapshot {
        id: snapshot.id.clone(),
        time: rfc3339_ms(snapshot.time),
        size: snapshot.size_bytes,
        cluster: snapshot.writer().map(|writer| writer.to_string()),
        content: match snapshot.target() {
            Some(_) => "cluster",
            None if snapshot.is_dump() => "dump",
            None => "files",
        }
        .to_owned(),
    }
}
