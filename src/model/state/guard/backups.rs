//! Compares the backup policies of volumes.

use crate::model::{BackupMode, BackupPolicy, Retention, Schedule, ServiceSpec, StandbyPolicy};
use crate::state::calendar::Calendar;
use crate::{WallTime, spec};

/// Schedules are compared by this many of their due times.
const COMPARED_RUNS: usize = 100;

/// How a volume is backed up less well.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackupLoss {
    #[error("is no longer backed up; its snapshots stay")]
    Ended,
    #[error("is no longer backed up to {0}; its snapshots there stay")]
    Target(String),
    #[error("is backed up less often")]
    Schedule,
    #[error("keeps fewer snapshots; the others are deleted after its next backup")]
    Retention,
    #[error("is backed up with another mode or command; check that its next backup restores")]
    Mode,
    #[error("no longer has its backups verified")]
    Verification,
    #[error("no longer has a standby; that copy is deleted")]
    Standby,
}

/// The policy for the volume of `old` that is most like it.
pub(super) fn successor<'a>(
    old: &BackupPolicy,
    policies: impl Iterator<Item = &'a BackupPolicy>,
) -> Option<&'a BackupPolicy> {
    policies.filter(|new| new.volume == old.volume).max_by_key(|new| (new.target == old.target, *new == old))
}

pub(super) fn losses(old: &BackupPolicy, new: Option<&BackupPolicy>) -> Vec<BackupLoss> {
    let Some(new) = new else { return vec![BackupLoss::Ended] };
    let is_stricter = (old.mode, new.mode) == (BackupMode::Live, BackupMode::Freeze);
    let found = [
        (new.target != old.target, BackupLoss::Target(old.target.clone())),
        (new.schedule != old.schedule && longest_gap(&new.schedule) > longest_gap(&old.schedule), BackupLoss::Schedule),
        (most_of(old.keep, new.keep) != new.keep, BackupLoss::Retention),
        (!is_stricter && (new.mode, &new.command) != (old.mode, &old.command), BackupLoss::Mode),
        (new.verify.is_empty() && !old.verify.is_empty(), BackupLoss::Verification),
    ];
    found.into_iter().filter_map(|(is_lost, loss)| is_lost.then_some(loss)).collect()
}

/// In UTC and from a fixed time, so that all managers agree.
fn longest_gap(cron: &str) -> Option<i64> {
    let calendar = Calendar::of(&Schedule { cron: cron.to_owned(), ..Schedule::default() }).ok()?;
    let due: Vec<_> =
        std::iter::successors(calendar.next(WallTime(0)), |last| calendar.next(*last)).take(COMPARED_RUNS).collect();
    due.windows(2).map(|pair| pair[1].0 - pair[0].0).max()
}

fn most_of(a: Retention, b: Retention) -> Retention {
    if a == Retention::ALL || b == Retention::ALL {
        return Retention::ALL;
    }
    let mut counts = a.counts().zip(b.counts()).map(|((_, a), (_, b))| a.max(b));
    Retention::of(std::array::from_fn(|_| counts.next().unwrap_or_default()))
}

/// A policy for a volume that `previous` does not mount cannot be kept.
pub(super) fn keep_stronger(failed: &ServiceSpec, previous: &mut ServiceSpec) {
    // Without the lease, which would restart the previous version's tasks.
    if previous.task.standby.is_none() && !previous.mode.is_global() {
        previous.task.standby = failed.task.standby.map(StandbyPolicy::manual);
    }
    // The default target backs up whatever is not declined.
    previous.no_backup.retain(|source| failed.declines_backup(source));
    for old in &failed.backups {
        let Some(new) = previous.backups.iter_mut().find(|new| new.volume == old.volume) else {
            if spec::backup_policy(previous, old).is_ok() {
                previous.backups.push(old.clone());
            }
            continue;
        };
        for loss in losses(old, Some(new)) {
            match loss {
                BackupLoss::Schedule => (new.schedule, new.timezone) = (old.schedule.clone(), old.timezone.clone()),
                BackupLoss::Retention => new.keep = most_of(old.keep, new.keep),
                BackupLoss::Mode if new.mode == BackupMode::Live => {
                    (new.mode, new.command) = (old.mode, old.command.clone())
                }
                // A verification reads either files or a dump, so it fits only its own mode.
                BackupLoss::Verification if new.mode == old.mode => {
                    (new.verify, new.verify_schedule) = (old.verify.clone(), old.verify_schedule.clone());
                }
                BackupLoss::Target(target) => new.target = target,
                // Of two consistent modes, only the previous one is known to work with the previous image.
                BackupLoss::Mode | BackupLoss::Verification | BackupLoss::Ended | BackupLoss::Standby => {}
            }
        }
    }
}
