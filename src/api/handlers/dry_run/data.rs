//! What becomes of the data of the services that a change removes, and of the tasks that it ends.

use api_types::summary::Section;
use std::collections::BTreeSet;
use swarm_core::backup::{coverage, subjects};
use swarm_core::hazard::anonymous_volumes;
use swarm_core::model::Service;
use swarm_core::rehearsal::{Action, Deed, Rehearsed};
use swarm_core::store::{Event, Object, View};

/// `before` is the state that the change was played on.
pub fn summary(before: &View, played: &Rehearsed) -> Vec<Section> {
    let removed = played.objects.iter().filter_map(|event| match (event, event.object()) {
        (Event::Removed(_), Object::Service(service)) => before.service(service.id),
        (_, Object::Service(service)) if service.removing => before.service(service.id),
        _ => None,
    });
    let removed: Vec<&Service> = removed.map(AsRef::as_ref).collect();
    let is_removed = |owner: &Service| removed.iter().any(|service| service.id == owner.id);

    let ends_task =
        |action: &&Action| matches!(action.deed, Deed::Stop { .. } | Deed::Replace { .. } | Deed::Move { .. });
    let interrupted = played.actions.iter().filter(ends_task).map(|action| action.service);
    let losers: BTreeSet<_> = interrupted.chain(removed.iter().map(|service| service.id)).collect();
    let tasks = losers.into_iter().flat_map(|service| before.tasks_of_service(service)).filter(|task| task.is_wanted());
    let anonymous =
        tasks.flat_map(|task| anonymous_volumes(task).map(|(path, _)| format!("{path} of {}", task.service_name)));

    let named = removed.iter().flat_map(|service| coverage::volumes_of(before, service).into_keys());
    let backups = subjects(before).into_values().filter(|it| it.owner.is_some_and(|(owner, _)| is_removed(owner)));
    let backups = backups.map(|it| format!("{} (its snapshots stay on {})", it.volume, it.target.name));
    let sections = [
        Section::of_loss("Anonymous volumes, deleted with their data", anonymous.collect::<BTreeSet<_>>()),
        Section::of("Volumes that stay", named.collect::<BTreeSet<_>>()),
        Section::of("Backups that end", backups),
    ];
    sections.into_iter().flatten().collect()
}
