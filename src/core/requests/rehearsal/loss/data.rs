//! The data that is only on a lost host.

use super::{Effect, Kind, Outcome};
use crate::backup::coverage::writes;
use crate::backup::{Subject, subjects};
use crate::model::Node;
use crate::standby::{self, Group, promotion};
use crate::store::View;
use crate::units::rough_duration;
use crate::{RepositoryId, WallTime, copies, spec};
use std::collections::{BTreeMap, BTreeSet};

/// What the cluster knows about the backups of a volume or of its own state.
pub(super) enum Backups {
    Absent,
    /// They go to this target, but none has succeeded yet. The cluster forgets a volume's backups when they end, as with
    /// `stack rm`, so the target may still have earlier snapshots.
    Pending(String),
    Latest(WallTime),
}

impl Backups {
    /// The empty name stands for the cluster's state.
    pub fn of(view: &View, subjects: &BTreeMap<RepositoryId, Subject<'_>>, volume: &str) -> Self {
        let latest = view.repositories().filter(|it| it.volume == volume).filter_map(|it| it.backup.succeeded).max();
        let logs = subjects.values().filter(|it| it.volume == volume).filter_map(|it| it.log(view));
        let latest = latest.max(logs.filter(|log| log.has_base).filter_map(|log| log.until).max());
        let target = || subjects.values().find(|it| it.volume == volume).map(|it| it.target.name.clone());
        latest.map(Self::Latest).or_else(|| target().map(Self::Pending)).unwrap_or(Self::Absent)
    }

    pub fn loss(&self, now: WallTime) -> String {
        match self {
            Self::Absent => "everything, because it is not backed up".to_owned(),
            Self::Pending(target) => {
                format!("everything that is not in an earlier snapshot; its next backup to {target} is still due")
            }
            Self::Latest(time) => format!("what was written since the backup {} ago", rough_duration(now.since(*time))),
        }
    }
}

fn since_standby(view: &View, group: &Group, name: &str, now: WallTime) -> Option<Effect> {
    let copy = group.copy(view).filter(|copy| !view.is_node_lost(copy.node))?;
    let (node, age) = (view.node_name(copy.node), rough_duration(now.since(copy.time)));
    let is_lossless = view.volume_by_name(name).is_some_and(|record| standby::stream::loses_nothing(view, record));
    let remedy = match promotion::forecast(view, group, now) {
        Ok(_) if is_lossless => String::new(),
        Ok(_) => "shorten x-standby's every to lose less".to_owned(),
        Err(obstacle) => format!("you would have to run \"swarm volume promote {name}\", because {obstacle}"),
    };
    if is_lossless {
        let message = format!("it loses nothing, because its standby on {node} has every commit");
        return Some(Kind::Volume.effect(name, Outcome::Survives, message, remedy));
    }
    let message = format!("what was written since its standby on {node} was copied, {age} ago");
    Some(Kind::Volume.effect(name, Outcome::DataLost, message, remedy))
}

/// `end` is the state after the dry run.
pub(super) fn effects(view: &View, end: &View, node: &Node, now: WallTime) -> Vec<Effect> {
    let (mut effects, mut seen, groups) = (Vec::new(), BTreeSet::new(), standby::groups(view));
    let subjects = subjects(view);
    for record in view.volumes().filter(|it| it.node == node.id && it.released.is_empty()) {
        let (name, backups) = (&record.name, Backups::of(view, &subjects, &record.name));
        seen.insert(name);
        if copies::is_unwritten(view, record) || copies::is_removed(view, record) {
            continue;
        }
        if let Some(effect) =
            groups.iter().find(|it| it.unit.contains(name)).and_then(|group| since_standby(view, group, name, now))
        {
            effects.push(effect);
            continue;
        }
        let remedy = match (&record.standby, &backups) {
            (Some(_), _) => "its standby is not usable; see \"swarm volume standbys\"".to_owned(),
            (None, Backups::Latest(_)) => "add x-standby, or replicate it in the application".to_owned(),
            (None, Backups::Pending(target)) => format!("run \"swarm backup run {target}\""),
            (None, Backups::Absent) => "add x-backup and x-standby".to_owned(),
        };
        effects.push(match end.volume(record.id).is_some_and(|it| it.node == node.id && it.released.is_empty()) {
            true => Kind::Volume.effect(name, Outcome::DataLost, backups.loss(now), remedy),
            false => Kind::Volume.effect(
                name,
                Outcome::Restarts,
                "it starts empty elsewhere, and the other replicas fill it",
                "",
            ),
        });
    }
    // The data of these follows no record, and so has no backup. That of a global service is about its own host.
    for task in view.tasks_of_node(node.id).filter(|task| task.is_wanted()) {
        let Some(service) = view.service(task.service).filter(|it| !it.spec.mode.is_global()) else { continue };
        let container = &task.spec.container;
        let own = spec::local_volumes(task)
            .into_iter()
            .filter(|it| !seen.contains(&it.name) && !container.has_files_in(&it.name));
        effects.extend(own.filter(|it| writes(service, it.source)).map(|it| {
            Kind::Volume.effect(
                &it.name,
                Outcome::DataLost,
                "this host's separate copy",
                "unless it is a cache, give each replica a volume with x-backup",
            )
        }));
        effects.extend(spec::host_paths(container).filter(|(mount, _)| !mount.read_only).map(|(_, path)| {
            Kind::Directory.effect(
                &path,
                Outcome::DataLost,
                "everything, unless it is shared storage or you back it up",
                "move it into a volume with x-backup",
            )
        }));
    }
    effects
}
