//! The data that is only on a lost host.

use super::{Effect, Kind, Outcome};
use crate::backup::coverage::writes;
use crate::model::Node;
use crate::standby::{self, Group, promotion};
use crate::store::View;
use crate::units::rough_duration;
use crate::{WallTime, copies, spec};
use std::collections::BTreeSet;

/// Of a volume, or of the cluster's state for the empty name.
pub(super) fn last_backup(view: &View, volume: &str) -> Option<WallTime> {
    view.repositories().filter(|it| it.volume == volume).filter_map(|it| it.backup.succeeded).max()
}

pub(super) fn since_backup(backup: Option<WallTime>, now: WallTime) -> String {
    match backup {
        Some(time) => format!("what was written since the backup {} ago", rough_duration(now.since(time))),
        None => "everything, because there is no backup".to_owned(),
    }
}

fn since_standby(view: &View, group: &Group, name: &str, now: WallTime) -> Option<Effect> {
    let copy = group.copy(view).filter(|copy| !view.is_node_lost(copy.node))?;
    let (node, age) = (view.node_name(copy.node), rough_duration(now.since(copy.time)));
    let remedy = match promotion::check(view, group, now + promotion::wait(view, group)) {
        Ok(_) => "shorten x-standby's every to lose less".to_owned(),
        Err(obstacle) => format!("you would have to run \"swarm volume promote {name}\", because {obstacle}"),
    };
    let message = format!("what was written since its standby on {node} was copied, {age} ago");
    Some(Kind::Volume.effect(name, Outcome::DataLost, message, remedy))
}

/// `end` is the state after the dry run.
pub(super) fn effects(view: &View, end: &View, node: &Node, now: WallTime) -> Vec<Effect> {
    let (mut effects, mut seen, groups) = (Vec::new(), BTreeSet::new(), standby::groups(view));
    for record in view.volumes().filter(|it| it.node == node.id && it.released.is_empty()) {
        let (name, backup) = (&record.name, last_backup(view, &record.name));
        seen.insert(name);
        if copies::is_unwritten(view, record) || copies::is_removed(view, record) {
            continue;
        }
        if let Some(effect) =
            groups.iter().find(|it| it.names.contains(name)).and_then(|group| since_standby(view, group, name, now))
        {
            effects.push(effect);
            continue;
        }
        let remedy = match (&record.standby, backup) {
            (Some(_), _) => "its standby is not usable; see \"swarm volume standbys\"",
            (None, Some(_)) => "add x-standby, or replicate it in the application",
            (None, None) => "add x-backup and x-standby",
        };
        effects.push(match end.volume(record.id).is_some_and(|it| it.node == node.id && it.released.is_empty()) {
            true => Kind::Volume.effect(name, Outcome::DataLost, since_backup(backup, now), remedy),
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
