//! The events of stacks that the store shows at this moment. It keeps only the latest of each kind, and the history all.

use super::attribution::Place;
use ::history::Events;
use api_types::report::MarkKind;
use std::collections::BTreeMap;
use swarm_core::WallTime;
use swarm_core::health::status::Subjects;
use swarm_core::model::{Outcome, StackRevision, Task, TaskOrigin};
use swarm_core::store::View;

/// Of a mark's text.
const TEXT_BYTES_MAX: usize = 200;

/// By the key of their stack.
pub fn in_store(view: &View) -> BTreeMap<String, Events> {
    let mut all = BTreeMap::<String, Events>::new();
    let mut mark = |place: Option<Place>, time: WallTime, kind: MarkKind, describe: &dyn Fn(&str) -> String| {
        let Some(Place { stack, name }) = place else { return };
        let mut text = describe(&name);
        if text.len() > TEXT_BYTES_MAX {
            text.replace_range(text.floor_char_boundary(TEXT_BYTES_MAX).., "...");
        }
        all.entry(stack).or_default().marks.insert((time.0, kind, name), text);
    };
    for stack in view.stacks() {
        for revision in stack.revisions.iter().filter(|revision| !revision.found) {
            let place = Place::in_stack(view, &stack.name, &revision.number.to_string());
            mark(place, revision.written, MarkKind::Release, &|_| describe_release(revision));
        }
    }
    for record in view.repositories() {
        let Some(time) = record.backup.succeeded else { continue };
        mark(Place::of_volume(view, &record.volume), time, MarkKind::Backup, &|name| format!("backup of {name}"));
    }
    for run in view.restores().iter().filter(|run| !run.order.is_rename) {
        for stack in &run.stacks {
            let place = Place::in_stack(view, &stack.name, &run.id.to_string());
            mark(place, run.started, MarkKind::Restore, &|id| format!("restore {id}"));
        }
    }
    for volume in view.volumes() {
        let Some(promotion) = &volume.promoted else { continue };
        let describe = |name: &str| format!("failover of {name} from {}", promotion.from);
        mark(Place::of_volume(view, &volume.name), promotion.started, MarkKind::Failover, &describe);
    }
    for problem in view.monitor().into_iter().flat_map(|record| record.incidents.iter().flat_map(|it| &it.problems)) {
        for stack in Subjects::of(view, problem).stacks {
            let describe =
                |_: &str| format!("problem of {} {}: {}", problem.kind.as_str(), problem.name, problem.message);
            mark(Place::in_stack(view, &stack, &problem.id()), problem.since, MarkKind::Problem, &describe);
        }
    }

    for task in view.tasks().filter(|task| follows_an_exit(view, task)) {
        let Some(place) = view.service(task.service).and_then(|service| Place::of_service(view, service)) else {
            continue;
        };
        all.entry(place.stack).or_default().restarts.insert((task.meta.created.wall.0, place.name, task.id.0 as u16));
    }
    all
}

/// A task that replaces one on a drained or lost node only carries on the count of the task before it.
fn follows_an_exit(view: &View, task: &Task) -> bool {
    let has_same_count = |other: &Task| {
        (other.slot, other.spec_version, other.restarts.total) == (task.slot, task.spec_version, task.restarts.total)
            && other.meta.created.index < task.meta.created.index
    };
    // The tasks of a global service have no slot, and never change nodes.
    let is_carried = || task.slot > 0 && view.tasks_of_service(task.service).any(|other| has_same_count(other));
    task.origin == TaskOrigin::Restart && task.restarts.total > 0 && !is_carried()
}

fn describe_release(revision: &StackRevision) -> String {
    let is_automatic = revision.release.as_ref().is_some_and(|release| release.is_automatic);
    let deed = match revision.restores {
        Some(restored) if is_automatic => format!("automatic rollback to revision {restored}"),
        Some(restored) => format!("rollback to revision {restored}"),
        None => format!("release of revision {}", revision.number),
    };
    if revision.outcome() == Some(Outcome::Failed) { format!("{deed} (failed)") } else { deed }
}
