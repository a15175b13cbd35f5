//! Finds data at risk: volumes that no task may start on, data in anonymous volumes, and images without a copy.

use super::Kind;
use crate::control::image_volume_warnings;
use crate::model::{TaskState, Volume};
use crate::store::View;
use crate::{copies, image};

/// Each with its kind and the name of its object.
pub(super) fn problems(view: &View) -> Vec<(Kind, String, String)> {
    let volumes = view.volumes().filter(|volume| volume.moving.is_none() && copies::is_needed(view, volume));
    let volumes = volumes.filter_map(|volume| Some((Kind::Volume, volume.name.clone(), of_volume(view, volume)?)));
    let hidden =
        view.services().filter(|service| !service.spec.task.container.mounts.is_empty()).filter_map(|service| {
            let running = view.tasks_of_service(service.id).filter(|task| task.status.state == TaskState::Running);
            let (message, _) = running.flat_map(|task| image_volume_warnings(task)).find(|(_, hides)| *hides)?;
            Some((Kind::Service, service.spec.name.clone(), message))
        });
    let images = image::copies::problems(view).map(|(name, message)| (Kind::Image, name, message));
    volumes.chain(images).chain(hidden).collect()
}

fn of_volume(view: &View, volume: &Volume) -> Option<String> {
    let name = &volume.name;
    let removed = || {
        format!(
            "its node was removed; join that host again, or run \"swarm volume release {name}\" to start without it"
        )
    };
    copies::problem(view, volume).or_else(|| view.node(volume.node).is_none().then(removed))
}
