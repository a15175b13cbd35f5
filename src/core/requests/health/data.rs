//! Finds data at risk: volumes that no task may start on, data in anonymous volumes, and images without a copy.

use super::{Kind, Problem, problem_of};
use crate::control::image_volume_warnings;
use crate::model::{TaskState, Volume};
use crate::store::View;
use crate::{WallTime, backup, copies, image};

pub(super) fn problems(view: &View, now: WallTime) -> Vec<Problem> {
    let new =
        |kind, name: &str, code, message, remedy: &str| Problem::new(kind, name, code, now, message, remedy.to_owned());
    let volumes = view.volumes().filter(|volume| volume.moving.is_none() && copies::is_needed(view, volume));
    let volumes = volumes.filter(|volume| !copies::is_unwritten(view, volume)).filter_map(|volume| {
        let problem =
            new(Kind::Volume, &volume.name, "copy", of_volume(view, volume)?, "see \"swarm volume ls --cluster\"");
        Some(problem.critical_if(true))
    });
    let hidden =
        view.services().filter(|service| !service.spec.task.container.mounts.is_empty()).filter_map(|service| {
            let running = view.tasks_of_service(service.id).filter(|task| task.status.state == TaskState::Running);
            let (message, _) = running.flat_map(|task| image_volume_warnings(task)).find(|(_, hides)| *hides)?;
            let remedy = "copy the data out before the task is replaced, and mount a named volume at that path";
            Some(problem_of(view, service, "hidden-data", now, message, remedy.to_owned()))
        });
    let images = image::copies::problems(view)
        .map(|(name, message)| new(Kind::Image, &name, "copies", message, "see \"swarm image ls --cluster\""));
    let backups = backup::status::problems(view, now).into_iter();
    let backups = backups.map(|(name, message)| new(Kind::Backup, &name, "backup", message, "see \"swarm backup ls\""));
    volumes
        .chain(view.volumes().filter_map(|volume| separate_copy(view, volume, now)))
        .chain(images)
        .chain(hidden)
        .chain(backups)
        .chain(backup::status::alarms(view, now))
        .collect()
}

fn of_volume(view: &View, volume: &Volume) -> Option<String> {
    let removed = || format!("its node was removed; join that host again, or {}", copies::loss_remedy(&volume.name));
    copies::problem(view, volume).or_else(|| view.node(volume.node).is_none().then(removed))
}

/// Such as the files of a replica that was scaled away, or what a host wrote before its volume was restored elsewhere.
fn separate_copy(view: &View, volume: &Volume, now: WallTime) -> Option<Problem> {
    let node = view.node_name(copies::stranded(view, volume).next().filter(|_| volume.moving.is_none())?);
    let task = view.tasks_of_volume(volume.id).find(|task| task.is_wanted() && task.node == Some(volume.node))?;
    let (name, holder) = (&volume.name, view.node_name(volume.node));
    // Replicas that each have their own copy are reported with their service.
    crate::volume::claims(view, task).iter().find(|claim| claim.id == volume.id)?;
    let message = format!("{node} has a separate copy with data that its tasks on {holder} do not see");
    let remedy = format!(
        "save it with \"swarm volume export --node {node} -o FILE {name}\" if you need it; \"swarm volume rm --node \
         {node} {name}\" then deletes its data"
    );
    Some(Problem::new(Kind::Volume, name, "separate", now, message, remedy))
}
