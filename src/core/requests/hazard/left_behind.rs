//! Finds data that a change would leave behind while its service starts empty. A volume's name comes from the names of
//! its project, service or directory, so renaming any of them leads to another volume.

use super::data::may_have_data;
use super::{Data, Harm, Hazard, ProjectDeploy, Proposal};
use crate::database::{self, Engine};
use crate::model::*;
use crate::store::View;
use crate::store::images::Parts;
use crate::{copies, plan, spec};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The local volume of the mount, for the first slot. A cache that may go anywhere is none.
fn volume_of(container: &ContainerSpec, mount: &Mount) -> Option<String> {
    let name = mount.source.volume_name().filter(|name| spec::is_opted_out(container, name) == Some(false))?;
    Some(name.replace("{{.Task.Slot}}", "1"))
}

/// What the container has written, or may have, through this mount.
pub(super) fn written_data(view: &View, container: &ContainerSpec, mount: &Mount) -> Option<Data> {
    if mount.read_only {
        return None;
    }
    let Some(volume) = volume_of(container, mount) else {
        return spec::host_path(mount).filter(|path| !spec::belongs_to_host(path)).map(Data::Path);
    };
    let has_data = match container.files_at(&mount.target) {
        // Most volumes with a project's files get no writes, and the files are uploaded again.
        Some(_) => copies::with_data(view, &volume).next().is_some(),
        None => may_have_data(view, &volume),
    };
    has_data.then_some(Data::Volume(volume))
}

fn mount_at<'a>(container: &'a ContainerSpec, target: &str) -> Option<&'a Mount> {
    container.mounts.iter().find(|mount| clean_path(&mount.target) == clean_path(target))
}

fn starts_empty(view: &View, container: &ContainerSpec, mount: &Mount) -> bool {
    volume_of(container, mount).is_some_and(|volume| !may_have_data(view, &volume))
}

/// What a service would no longer see after its update to `new`. No node has anything at the `empty_paths`.
pub(crate) fn of_update(view: &View, old: &Service, new: &ServiceSpec, empty_paths: &BTreeSet<String>) -> Vec<Harm> {
    let before = old.task_spec().container;
    let mut after = new.task.container.clone();
    after.keep_image_volumes(&new.name, &old.image_volumes);
    // `stack deploy` takes a project's `./data` for a path of the node.
    let leaves_project = old.spec.compose.is_some() && new.compose.is_none();
    let is_empty = |next: &Mount| match spec::host_path(next) {
        Some(path) => leaves_project || empty_paths.contains(&path),
        None => starts_empty(view, &after, next) || matches!(next.source, MountSource::Tmpfs { .. }),
    };
    let left = |mount: &Mount| {
        let data = written_data(view, &before, mount)?;
        let is_it = |other: &&Mount| {
            volume_of(&after, other).or_else(|| spec::host_path(other)).as_deref() == Some(data.name())
        };
        if after.mounts.iter().any(|other| is_it(&other)) {
            return moved_database((&before, mount), &after, after.mounts.iter().filter(is_it), &data);
        }
        let is_lost = match mount_at(&after, &mount.target) {
            Some(next) if gets_driver_options(mount, next) => {
                return Some(Harm::VolumeRedefined { volume: data.name().to_owned() });
            }
            // Another volume or path with data is taken for the result of a migration.
            Some(next) => is_empty(next),
            // Removing a mount is a plain request, unless the file never named the volume or a database needs it.
            None => {
                let is_unnamed = kept_volume_name(&new.name, &mount.target)
                    .is_some_and(|kept| mount.source.volume_name() == Some(&kept));
                is_unnamed || database::engine_at(&before, mount).is_some()
            }
        };
        is_lost.then(|| Harm::DataLeftBehind { target: mount.target.clone(), data, from: None })
    };
    let mut harms: Vec<Harm> = before.mounts.iter().filter_map(left).collect();
    if after.keep_data && !before.keep_data {
        let tasks = view.tasks_of_service(old.id).filter(|task| task.is_wanted());
        harms.extend(of_anonymous_volumes(view, tasks, &after));
    }
    if spec::most_tasks(&old.spec) <= 1 && spec::most_tasks(new) > 1 {
        harms.extend(split_database(&new.name, &after));
    }
    harms
}

/// A server that is given its volume at another path, or another `PGDATA`, creates a new database beside its data.
fn moved_database<'a>(
    (before, mount): (&ContainerSpec, &Mount),
    after: &ContainerSpec,
    mut mounts: impl Iterator<Item = &'a Mount>,
    data: &Data,
) -> Option<Harm> {
    let engine = lasting_database(before, &mount.target).filter(|engine| engine.is_started_by(after))?;
    let directory = database::directory_within(before, mount, engine)?;
    let is_found = mounts.any(|next| database::directory_within(after, next, engine).as_ref() == Some(&directory));
    (!is_found).then(|| Harm::DatabaseMoved { engine, data: data.clone(), target: mount.target.clone() })
}

/// Options apply only when a volume is created, and a volume that has some does not bind its task to its data.
fn gets_driver_options(mount: &Mount, next: &Mount) -> bool {
    let is_same = mount.source.volume_name().is_some_and(|name| next.source.volume_name() == Some(name));
    is_same && next.source.has_driver_options() && !mount.source.has_driver_options()
}

/// Each replica gets a volume of its own where the file names none.
fn split_database(service: &str, container: &ContainerSpec) -> Option<Harm> {
    container.mounts.iter().find_map(|mount| {
        let engine = lasting_database(container, &mount.target)?;
        let is_kept = kept_volume_name(service, &mount.target)? == mount.source.volume_name()?;
        is_kept.then_some(Harm::DatabaseSplit { engine })
    })
}

/// What is deleted with these tasks, unless the container that follows them has been given a copy.
fn of_anonymous_volumes<'a>(
    view: &View,
    tasks: impl Iterator<Item = &'a Arc<Task>>,
    after: &ContainerSpec,
) -> Vec<Harm> {
    let found: BTreeMap<_, _> = tasks.flat_map(|task| anonymous_volumes(task)).collect();
    let is_filled = |target: &str| {
        let is_lasting = |mount: &&Mount| !is_anonymous(mount) && !matches!(mount.source, MountSource::Tmpfs { .. });
        mount_at(after, target).filter(is_lasting).is_some_and(|mount| !starts_empty(view, after, mount))
    };
    let lost = found.into_iter().filter(|(target, _)| !is_filled(target));
    lost.map(|(target, engine)| Harm::AnonymousDataLeftBehind { target: target.clone(), engine }).collect()
}

fn is_anonymous(mount: &Mount) -> bool {
    matches!(&mount.source, MountSource::Volume { name, .. } if name.is_empty())
}

/// Where the task has anonymous volumes, each with the database that keeps its data there.
pub fn anonymous_volumes(task: &Task) -> impl Iterator<Item = (&String, Option<Engine>)> {
    let container = &task.spec.container;
    let mounted = container.mounts.iter().filter(|mount| is_anonymous(mount)).map(|mount| &mount.target);
    let of_image = task.status.image_volumes.iter().filter(|path| mount_at(container, path).is_none());
    mounted.chain(of_image).map(|target| (target, lasting_database(container, target)))
}

/// The engine of the server that keeps its data at `target`, unless that may be a cache.
fn lasting_database(container: &ContainerSpec, target: &str) -> Option<Engine> {
    database::engine_in(container, target).filter(|engine| !engine.may_be_cache() && engine.is_started_by(container))
}

/// `stack deploy` and Docker's clients start empty as Docker does, with a warning, unless that loses a database.
fn of_databases(proposal: &Proposal<'_>, old: &Service, new: &Service) -> Vec<Harm> {
    let view = proposal.before;
    let is_replaced = |task: &&Arc<Task>| {
        task.is_wanted()
            && task.job_iteration.is_none()
            && task.up_since.is_some()
            && plan::is_current(view, old, task)
            && !plan::is_current(&proposal.after, new, task)
    };
    let replaced = view.tasks_of_service(old.id).filter(is_replaced);
    let mut harms = of_update(view, old, &new.spec, &BTreeSet::new());
    harms.extend(of_anonymous_volumes(view, replaced, &new.spec.task.container));
    harms.retain(|harm| match harm {
        Harm::DataLeftBehind { target, .. } => lasting_database(&old.spec.task.container, target).is_some(),
        Harm::AnonymousDataLeftBehind { engine, .. } => engine.is_some(),
        Harm::DatabaseMoved { .. } => true,
        _other => false,
    });
    harms.dedup();
    harms
}

pub(super) fn hazards(
    proposal: &Proposal<'_>,
    deploy: Option<&ProjectDeploy>,
    empty_paths: &BTreeSet<String>,
) -> Vec<Hazard> {
    let mut found = of_former_names(proposal);
    for (old, new) in proposal.updates() {
        let harms = match old.spec.compose.is_some() || new.spec.compose.is_some() {
            true => of_update(proposal.before, old, &new.spec, empty_paths),
            false => of_databases(proposal, old, new),
        };
        found.extend(harms.into_iter().map(|harm| Hazard::of(&new.spec, harm)));
    }
    for new in proposal.created() {
        let harms =
            predecessor(proposal.before, new).map(|old| of_update(proposal.before, &old, &new.spec, empty_paths));
        found.extend(harms.into_iter().flatten().map(|harm| Hazard::of(&new.spec, harm)));
    }
    if let Some(deploy) = deploy {
        found.extend(of_renamed_services(proposal, deploy));
        if found.is_empty() {
            found.extend(of_removed_stack(proposal, deploy));
        }
    }
    found
}

/// A checkout or a pipeline may still have the name that a stack has given up.
fn of_former_names(proposal: &Proposal<'_>) -> Vec<Hazard> {
    let view = proposal.before;
    let exists = |stack: &str| services_of(view, stack).next().is_some() || !volumes_with_data(view, stack).is_empty();
    let stacks: BTreeSet<&str> = proposal.created().filter_map(|service| stack_of(&service.spec.labels)).collect();
    let of_stack = |stack: &str| {
        let to = view.renamed_to(stack).filter(|to| exists(to) && !exists(stack))?;
        Some(Hazard::of_stack(stack, Harm::StackRenamed { to: to.to_owned() }))
    };
    stacks.into_iter().filter_map(of_stack).collect()
}

/// The service as it was before `down`, as far as that is remembered.
fn predecessor(view: &View, new: &Service) -> Option<Service> {
    let project = view.removed_project(stack_of(&new.spec.labels)?).filter(|_| new.spec.compose.is_some())?;
    let removed = project.services.iter().find(|removed| removed.name == new.spec.name)?;
    let mut spec = (*new.spec).clone();
    spec.task.container.clone_from(&removed.container);
    let of_image = removed.container.mounts.iter().filter(|mount| mount.is_image_volume());
    Some(Service { image_volumes: of_image.map(|mount| mount.target.clone()).collect(), ..Service::new(new.id, spec) })
}

pub(super) fn services_of<'a>(view: &'a View, stack: &'a str) -> impl Iterator<Item = &'a Service> {
    let services = view.services().map(|service| &**service);
    services.filter(move |service| {
        !service.removing && service.spec.task.one_off.is_none() && stack_of(&service.spec.labels) == Some(stack)
    })
}

/// Whether a service of the files has this volume, or will have it for a `VOLUME` of its image.
fn is_mounted(proposal: &Proposal<'_>, deploy: &ProjectDeploy, volume: &str) -> bool {
    let mut services =
        services_of(&proposal.after, &deploy.stack).filter(|service| !deploy.orphans.contains(&service.spec.name));
    services.any(|service| {
        let is_it = |name: &str| match name.split_once("{{") {
            Some((start, _)) => volume.starts_with(start),
            None => name == volume,
        };
        let mut names = service.spec.task.container.mounts.iter().filter_map(|mount| mount.source.volume_name());
        names.any(is_it) || kept_volume_path(&service.spec.name, volume).is_some()
    })
}

/// A new service is taken for a renamed one if it starts empty where a service that has left the files has data.
fn of_renamed_services(proposal: &Proposal<'_>, deploy: &ProjectDeploy) -> Vec<Hazard> {
    let view = proposal.before;
    let has_left = |old: &&Service| {
        deploy.orphans.contains(&old.spec.name) || proposal.after.service(old.id).is_none_or(|new| new.removing)
    };
    let mut found = Vec::new();
    for old in services_of(view, &deploy.stack).filter(has_left) {
        let before = old.task_spec().container;
        for mount in &before.mounts {
            let Some(data @ Data::Volume(_)) = written_data(view, &before, mount) else { continue };
            let is_successor = |new: &&Service| {
                let after = &new.spec.task.container;
                match mount_at(after, &mount.target) {
                    Some(next) => starts_empty(view, after, next),
                    // The volumes that an image declares are not known before its first task.
                    None => {
                        mount.is_image_volume()
                            && Parts::of(&after.image).repository == Parts::of(&before.image).repository
                    }
                }
            };
            let successor =
                proposal.created().find(is_successor).filter(|_| !is_mounted(proposal, deploy, data.name()));
            if let Some(new) = successor {
                let harm =
                    Harm::DataLeftBehind { target: mount.target.clone(), data, from: Some(old.spec.name.clone()) };
                found.push(Hazard::of(&new.spec, harm));
            }
        }
    }
    found
}

/// For a volume that no [`predecessor`] accounts for, as when its service is renamed too.
fn of_removed_stack(proposal: &Proposal<'_>, deploy: &ProjectDeploy) -> Vec<Hazard> {
    let view = proposal.before;
    let has_new_volume = |service: &Service| {
        let container = &service.spec.task.container;
        let is_new = |volume: String| view.copies(&volume).next().is_none();
        let mut mounts = container.mounts.iter().filter(|mount| container.files_at(&mount.target).is_none());
        mounts.any(|mount| volume_of(container, mount).is_some_and(is_new))
    };
    if deploy.is_partial || services_of(view, &deploy.stack).next().is_some() || !proposal.created().any(has_new_volume)
    {
        return Vec::new();
    }
    let left =
        volumes_with_data(view, &deploy.stack).into_iter().filter(|volume| !is_mounted(proposal, deploy, volume));
    left.map(|volume| Hazard::of_stack(&deploy.stack, Harm::VolumeLeftBehind { volume: volume.clone() })).collect()
}

pub(crate) fn volumes_with_data<'a>(view: &'a View, stack: &str) -> BTreeSet<&'a String> {
    // A copy that a restore has set aside has no record.
    let recorded = view.volumes().map(|record| &record.name);
    recorded.filter(|name| view.volume_owner(name) == Some(stack) && may_have_data(view, name)).collect()
}
