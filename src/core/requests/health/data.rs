//! Finds data at risk: volumes that no task may start on, data in anonymous volumes, and images without a copy.

use super::{Kind, Problem, problem_of};
use crate::control::image_volume_warnings;
use crate::model::{Advice, Remedy, TaskState, Volume, advise};
use crate::store::View;
use crate::{WallTime, backup, copies, image};

/// After a deploy, for the first copy of a private image.
const FETCH_TIME: std::time::Duration = std::time::Duration::from_secs(600);

pub(super) fn problems(view: &View, now: WallTime) -> Vec<Problem> {
    let new = |kind, name: &str, code, message, list: Remedy| {
        Problem::advised(kind, name, code, now, message, advise!("see {}", list))
    };
    let volumes = view.volumes().filter(|volume| volume.moving.is_none() && copies::is_needed(view, volume));
    let volumes = volumes.filter(|volume| !copies::is_unwritten(view, volume)).filter_map(|volume| {
        let Remedy { text, commands } = of_volume(view, volume)?;
        let mut problem = new(Kind::Volume, &volume.name, "copy", text, Advice::volume_ls());
        problem.commands.splice(..0, commands);
        Some(problem.critical_if(true))
    });
    let hidden =
        view.services().filter(|service| !service.spec.task.container.mounts.is_empty()).filter_map(|service| {
            let running = view.tasks_of_service(service.id).filter(|task| task.status.state == TaskState::Running);
            let (warning, _) = running.flat_map(|task| image_volume_warnings(task)).find(|(_, hides)| *hides)?;
            let remedy = "copy the data out before the task is replaced, and mount a named volume at that path";
            Some(
                problem_of(view, service, "hidden-data", now, warning.to_string(), remedy.to_owned()).critical_if(true),
            )
        });
    let images = image::copies::problems(view)
        .map(|(name, message)| new(Kind::Image, &name, "copies", message, Advice::image_ls()));
    let mut unkept = image::kept::missing(view, now);
    unkept.dedup_by_key(|missing| missing.service);
    let unkept = unkept.into_iter().filter_map(|missing| {
        let service = view.service(missing.service).filter(|it| now.since(it.spec_written.wall) > FETCH_TIME)?;
        let message = format!(
            "the cluster has no copy of its private image for {}, so it needs the registry and a valid login to start \
             elsewhere",
            missing.architecture
        );
        let remedy = "log in to the registry, and deploy again with --with-registry-auth";
        Some(problem_of(view, service, "private-image", now, message, remedy.to_owned()))
    });
    let backups = backup::status::failures(view, now);
    volumes
        .chain(view.volumes().filter_map(|volume| separate_copy(view, volume, now)))
        .chain(view.volumes().flat_map(|volume| replaced_copies(view, volume, now)))
        .chain(images)
        .chain(unkept)
        .chain(hidden)
        .chain(backups)
        .chain(backup::coverage::problems(view, now))
        .chain(backup::passphrase::problems(view, now))
        .chain(crate::standby::status::problems(view, now))
        .chain(backup::status::alarms(view, now))
        .collect()
}

fn of_volume(view: &View, volume: &Volume) -> Option<Remedy> {
    let removed = || advise!("its node was removed; join that host again, or {}", copies::way_on(view, volume));
    copies::explain(view, volume).or_else(|| view.node(volume.node).is_none().then(removed))
}

/// Such as the files of a replica that was scaled away, or what a host wrote before its volume was restored elsewhere.
fn separate_copy(view: &View, volume: &Volume, now: WallTime) -> Option<Problem> {
    let node = view.node_name(copies::stranded(view, volume).next().filter(|_| volume.moving.is_none())?);

    let (name, holder) = (&volume.name, view.node_name(volume.node));
    // Replicas that each have their own copy are reported with their service.
    let is_bound =
        |task: &crate::model::Task| crate::volume::claims(view, task).iter().any(|claim| claim.id == volume.id);
    let task = view.tasks_of_volume(volume.id).find(|task| task.is_wanted() && task.node == Some(volume.node));
    // A job has no task between its runs, and nobody chose to give up what a promotion has left behind.
    task.map_or(volume.promoted.is_some(), |task| is_bound(task)).then_some(())?;
    let message = format!("{node} has a separate copy with data that its tasks on {holder} do not see");
    Some(separate(&node, name, message, now))
}

/// The separate copies that were in a promotion's way.
fn replaced_copies(view: &View, volume: &Volume, now: WallTime) -> impl Iterator<Item = Problem> {
    // A user may have given it to a service.
    let all = volume.replaced.iter().filter(|it| it.by_promotion && view.volume_by_name(&it.name).is_none());
    all.filter_map(move |copy| {
        let (node, _) = copies::with_data(view, &copy.name).find(|(node, _)| !view.is_node_lost(*node))?;
        let node = view.node_name(node);
        let message = format!("it is a separate copy of volume {}, which {node} had before a promotion", volume.name);
        Some(separate(&node, &copy.name, message, now))
    })
}

fn separate(node: &str, name: &str, message: String, now: WallTime) -> Problem {
    let remedy = advise!(
        "save it with {} if you need it; {} then deletes its data",
        Advice::volume_export(node, &format!("{name}.tar"), name),
        Advice::volume_rm(node, name)
    );
    Problem::advised(Kind::Volume, name, "separate", now, message, remedy)
}
