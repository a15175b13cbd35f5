//! The verdicts on a volume, on its backup and on its standby.

use super::{Judge, Protection, Status, Tone};
use crate::backup::{Subject, subjects};
use crate::model::Volume;
use crate::standby::{self, Group};
use crate::store::View;
use crate::{WallTime, copies};
use std::collections::BTreeMap;

impl Judge {
    pub fn volume(&self, view: &View, volume: &Volume) -> Status {
        let own = if let Some(moving) = &volume.moving {
            let label = match (volume.promotion(), volume.restore()) {
                (Some(_), _) => "promoting",
                (None, Some(_)) => "restoring",
                (None, None) => "moving",
            };
            // Its problem is what this is the remedy for.
            let status = Tone::Info.labelled(label).because(format!("to {}", view.node_name(moving.to)));
            return self.settle(status, None);
        } else if copies::is_removed(view, volume) {
            Tone::Neutral.labelled("removed")
        } else if view.is_node_lost(volume.node) {
            Tone::Bad.labelled("unreachable")
        } else if !volume.error.is_empty() {
            Tone::Ok.labelled("current").because(format!("the last move did not finish: {}", volume.error))
        } else if copies::is_needed(view, volume) {
            Tone::Ok.labelled("current")
        } else {
            Tone::Neutral.labelled("unused")
        };
        self.settle(own, self.volumes.get(&volume.name))
    }
}

/// Of the backups of one volume, or of the cluster's state, on one target.
pub fn of_backup(view: &View, subject: &Subject<'_>, now: WallTime) -> Status {
    let attempts = subject.record(view).map(|record| &record.backup);
    if attempts.is_some_and(|attempts| attempts.requested > attempts.served) && !subject.target.paused {
        Tone::Info.labelled("backing up")
    } else if subject.target.paused {
        Tone::Warn.labelled("paused")
    } else if let Some(failed) = attempts.filter(|attempts| attempts.failures > 0) {
        Tone::Bad.labelled("failed").because(subject.problem(view, now).unwrap_or_else(|| failed.error.clone()))
    } else if let Some(problem) = subject.problem(view, now) {
        Tone::Warn.labelled("warning").because(problem)
    } else if attempts.is_some_and(|attempts| attempts.succeeded.is_some()) {
        Tone::Ok.labelled("backed up")
    } else {
        Tone::Info.labelled("none yet")
    }
}

/// The protection of each recorded volume, by its name.
pub fn protections(view: &View, now: WallTime) -> BTreeMap<&str, Protection> {
    let unprotected = Protection { backup: Tone::Warn.labelled("no backup"), ..Protection::default() };
    let mut all: BTreeMap<&str, Protection> =
        view.volumes().map(|volume| (volume.name.as_str(), unprotected.clone())).collect();
    for record in view.repositories().filter(|record| record.backup.succeeded.is_some()) {
        let Some(protection) = all.get_mut(record.volume.as_str()) else { continue };
        protection.backup = Tone::Neutral.labelled("ended").because(format!("its snapshots stay on {}", record.target));
        protection.backed_up_at = protection.backed_up_at.max(record.backup.succeeded.map(|time| time.0));
        protection.verified_at = protection.verified_at.max(record.verification.succeeded.map(|time| time.0));
    }
    for subject in subjects(view).into_values() {
        let Some(protection) = all.get_mut(subject.volume.as_str()) else { continue };
        let status = of_backup(view, &subject, now);
        if !protection.is_backed_up || status.tone < protection.backup.tone {
            protection.backup = status;
        }
        protection.is_backed_up = true;
    }
    for group in standby::groups(view) {
        for volume in group.unit.records(view) {
            let Some(protection) = all.get_mut(volume.name.as_str()) else { continue };
            protection.standby = Some(of_standby(view, &group, volume, now));
            protection.standby_at = volume.standby_copy().map(|copy| copy.time.0);
            protection.can_promote = can_promote(view, &group) && volume.promotion().is_none();
        }
    }
    all
}

fn can_promote(view: &View, group: &Group) -> bool {
    group.loss(view).is_some() && group.promotable(view).is_some_and(|copy| !view.is_node_lost(copy.node))
}

/// Of the standby that `group` asks for, as it concerns its member `volume`.
fn of_standby(view: &View, group: &Group, volume: &Volume, now: WallTime) -> Status {
    let problem = standby::status::problem(view, group, now).map(|problem| problem.message);
    let status = match group.copy(view) {
        _ if can_promote(view, group) => Tone::Warn.labelled("promotable"),
        None if problem.is_some() => Tone::Warn.labelled("missing"),
        None => Tone::Info.labelled("none yet"),
        Some(_) if problem.is_some() => Tone::Warn.labelled("warning"),
        Some(_) if standby::stream::loses_nothing(view, volume) => Tone::Ok.labelled("lossless"),
        Some(_) => Tone::Ok.labelled("ready"),
    };
    status.because(problem.unwrap_or_default())
}
