//! What becomes of the data of the services that a change removes.

use api_types::summary::Section;
use std::collections::BTreeSet;
use swarm_core::backup::{coverage, subjects};
use swarm_core::model::{MountSource, Service};
use swarm_core::store::{Event, Object, View};

/// `changes` are the change's own, to the state `before`.
pub fn summary(before: &View, changes: &[Event]) -> Vec<Section> {
    let removed = changes.iter().filter_map(|event| match (event, event.object()) {
        (Event::Removed(_), Object::Service(service)) => before.service(service.id),
        (_, Object::Service(service)) if service.removing => before.service(service.id),
        _ => None,
    });
    let removed: Vec<&Service> = removed.map(AsRef::as_ref).collect();
    if removed.is_empty() {
        return Vec::new();
    }
    let anonymous = removed.iter().flat_map(|service| {
        anonymous_volumes(before, service).into_iter().map(|path| format!("{path} of {}", service.spec.name))
    });
    let named = removed.iter().flat_map(|service| coverage::volumes_of(before, service).into_keys());
    let is_removed = |owner: &Service| removed.iter().any(|service| service.id == owner.id);
    let backups = subjects(before).into_values().filter(|it| it.owner.is_some_and(|(owner, _)| is_removed(owner)));
    let backups = backups.map(|it| format!("{} (its snapshots stay on {})", it.volume, it.target.name));
    let sections = [
        Section::of_loss("Anonymous volumes, deleted with their data", anonymous),
        Section::of("Volumes that stay", named.collect::<BTreeSet<_>>()),
        Section::of("Backups that end", backups),
    ];
    sections.into_iter().flatten().collect()
}

/// The paths at which the service's tasks have a volume that lasts only as long as they do.
fn anonymous_volumes(view: &View, service: &Service) -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    for task in view.tasks_of_service(service.id).filter(|task| task.is_wanted()) {
        let mounts = &task.spec.container.mounts;
        let unnamed =
            mounts.iter().filter(|it| matches!(&it.source, MountSource::Volume { name, .. } if name.is_empty()));
        paths.extend(unnamed.map(|mount| mount.target.clone()));
        let is_kept = |path: &String| mounts.iter().any(|mount| mount.is_image_volume() && mount.target == *path);
        paths.extend(task.status.image_volumes.iter().filter(|path| !is_kept(path)).cloned());
    }
    paths
}
