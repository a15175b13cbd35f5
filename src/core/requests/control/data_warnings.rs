//! Warnings about a change of services that has Docker's meaning or was asked for, and is therefore no
//! [hazard](crate::hazard).

use super::conflicts::is_server;
use crate::model::*;
use crate::store::images::Parts;
use crate::store::{ObjectRef, Txn, View};
use crate::template::task::is_template;
use crate::warning::{Warning, WarningCode};
use crate::{VolumeId, copies, database, guard, hazard, spec};
use std::collections::BTreeSet;

/// Warnings about the risks that `txns` add to `before`, and the guards that they weaken. Each names its service.
pub fn data_warnings(before: &View, txns: &[Txn]) -> Vec<Warning> {
    let weakened = guard::weakened(before, txns).into_iter();
    let weakened =
        weakened.map(|found| WarningCode::GuardWeakened.with(format!("service {}: {}", found.service, found.loss)));
    new_risks(before, txns).into_iter().chain(weakened).collect()
}

fn new_risks(before: &View, txns: &[Txn]) -> Vec<Warning> {
    let is_exposed = |new: &Service| {
        let container = &new.spec.task.container;
        container.keep_data || !container.mounts.is_empty() || !new.spec.endpoint.routes.is_empty()
    };
    let written: Vec<_> = hazard::written_services(txns).filter(|new| !new.removing && is_exposed(new)).collect();
    if written.is_empty() {
        return Vec::new();
    }
    let Some(after) = hazard::outcome(before, txns) else { return Vec::new() };
    let mut warnings = Vec::new();
    for new in written {
        let old = before.service(new.id);
        let known = old.map(|old| risks(before, &old.spec)).unwrap_or_default();
        let added = risks(&after, &new.spec).into_iter().filter(|risk| !known.contains(risk));
        // For a project's service it is a hazard.
        let left_behind = old
            .filter(|_| new.spec.compose.is_none())
            .into_iter()
            .flat_map(|old| hazard::left_behind(before, old, &new.spec, &BTreeSet::new()));
        warnings.extend(
            added
                .chain(crate::route_auth::problem(&after, new).map(|problem| WarningCode::RouteDown.with(problem)))
                .chain(left_behind.map(|harm| WarningCode::DataNotKept.with(harm.to_string())))
                .map(|risk| risk.about(format_args!("service {}", new.spec.name))),
        );
    }
    warnings
}

/// A warning for each `VOLUME` of the task's image that no mount covers, and whether it hides part of a mount.
pub fn image_volume_warnings(task: &Task) -> impl Iterator<Item = (Warning, bool)> {
    task.status.image_volumes.iter().filter(|_| task.job_iteration.is_none()).filter_map(|path| {
        let is_above = |mount: &&Mount| {
            let keeps_data =
                !mount.read_only && !mount.is_image_volume() && !matches!(mount.source, MountSource::Tmpfs { .. });
            keeps_data && std::path::Path::new(path).starts_with(clean_path(&mount.target))
        };
        let above = task.spec.container.mounts.iter().find(is_above);
        if task.spec.container.mounts.iter().any(|mount| mount.is_image_volume() && mount.target == *path) {
            let warning = WarningCode::DataApart.with(format!(
                "the image declares VOLUME {path}, so data there is kept in a volume of its own, and is not part of \
                 the mount at {} or its backups",
                above?.target
            ));
            return Some((warning, false));
        }
        let place = above.map(|mount| format!(", not to the mount at {},", mount.target)).unwrap_or_default();
        let warning = WarningCode::DataNotKept.with(format!(
            "the image declares VOLUME {path}, so data there goes to an anonymous volume{place} and is lost with the \
             task; mount a named volume at {path} to keep it"
        ));
        Some((warning, above.is_some()))
    })
}

/// A warning if the task runs without the project's version of some files.
pub fn conflict_warning(task: &Task) -> Option<Warning> {
    let paths = Some(&task.status.conflicts).filter(|paths| !paths.is_empty())?;
    Some(WarningCode::FileKept.with(format!(
        "{} differs between the project and the container, and the container's version was kept; copy it into the \
         project with \"swarm cp\", delete it there if the container has deleted it, or, if it holds no data that you need, make it an empty file in the container and run \"swarm service update --force {}\"",
        paths.join(", "),
        task.service_name
    )))
}

/// The mount's volume, if it is a local one with a fixed name that takes part in placement.
fn shared_name<'a>(spec: &ServiceSpec, mount: &'a Mount) -> Option<&'a str> {
    let MountSource::Volume { name, .. } = &mount.source else { return None };
    let is_placed = spec::is_opted_out(&spec.task.container, name) == Some(false);
    (is_placed && !is_template(name)).then_some(name)
}

fn written(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    spec.task.container.mounts.iter().filter(|mount| !mount.read_only).filter_map(|mount| shared_name(spec, mount))
}

fn risks(view: &View, spec: &ServiceSpec) -> BTreeSet<Warning> {
    let mut found = BTreeSet::new();
    for mount in &spec.task.container.mounts {
        match (&mount.source, shared_name(spec, mount)) {
            (_, Some(name)) if spec.task.container.has_files_in(name) => {
                let is_spread = spec::most_tasks(spec) > 1 && !spec::stays_together(spec);
                found.extend((!mount.read_only && is_spread).then(|| {
                    WarningCode::DataApart.with(format!(
                        "tasks on different nodes do not see what the others write to {}; if they only read it, mount \
                         it with :ro",
                        mount.target
                    ))
                }));
            }
            // A second server there is a hazard.
            (_, Some(_)) if spec.compose.is_some() && database::engine_at(&spec.task.container, mount).is_some() => {}
            (_, Some(name)) => {
                found.extend(replicas_risk(view, spec, name, mount.read_only));
                found.extend(second_writer(view, spec, name).filter(|_| !mount.read_only));
            }
            (MountSource::Volume { name, driver_options, labels, .. }, None)
                if name.is_empty()
                    && driver_options.is_empty()
                    && !labels.contains_key(crate::model::LABEL_SCRATCH) =>
            {
                found.insert(WarningCode::DataNotKept.with(format!(
                    "{} is an anonymous volume, so its data is lost whenever a task is replaced; name the volume to keep it",
                    mount.target
                )));
            }
            (MountSource::Volume { .. } | MountSource::Bind { .. } | MountSource::Tmpfs { .. }, None) => {}
        }
    }
    found
}

/// Replicas that do not all see the same data. A project's replicas stay with their volume. It follows
/// [`crate::volume::claims`].
fn replicas_risk(view: &View, spec: &ServiceSpec, name: &str, read_only: bool) -> Option<Warning> {
    if spec::most_tasks(spec) < 2 || spec.compose.is_some() && !spec.mode.is_global() {
        return None;
    }
    let id = VolumeId::of(name);
    let record = view.volume(id);
    let is_provided =
        || matches!(copies::with_data(view, name).collect::<Vec<_>>()[..], [(_, one)] if one.stamp.generation == 0);
    let is_bound = record.map_or_else(is_provided, |record| record.owner != spec.name)
        || view.users(ObjectRef::Volume(id)).any(|user| spec::is_singleton(&user.spec));
    match (record, is_bound && !spec.mode.is_global()) {
        (_, true) => (!read_only && !spec.mode.is_job())
            .then(|| WarningCode::SharedDirectory.with(format!("all replicas will write to the one directory of volume {name}"))),
        (Some(record), false) => Some(WarningCode::DataApart.with(format!(
            "the data of volume {name} is on {}; tasks on other nodes get separate, empty volumes, and tasks on one node \
             share a directory",
            view.node_name(record.node)
        ))),
        (None, false) => (!read_only && !spec.mode.is_global()).then(|| {
            WarningCode::DataApart.with(format!(
                "volume {name} is not shared between nodes: tasks on different nodes get separate data, and tasks on \
                 one node share a directory"
            ))
        }),
    }
}

/// Whether both run the same program.
fn is_same_server(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    let (a, b) = (&one.task.container, &other.task.container);
    Parts::of(&a.image).repository == Parts::of(&b.image).repository && (&a.command, &a.args) == (&b.command, &b.args)
}

fn second_writer(view: &View, spec: &ServiceSpec, name: &str) -> Option<Warning> {
    let is_server = |spec: &ServiceSpec| is_server(spec) && spec.task.restart.condition != RestartCondition::None;
    let writes = |other: &ServiceSpec| is_server(other) && written(other).any(|volume| volume == name);
    let mut users = view.users(ObjectRef::Volume(VolumeId::of(name)));
    // A project's services share uploads and static files on purpose. Of two that are deployed together, one is named.
    let is_harmless = |other: &Service| {
        let is_named = other.spec.name > spec.name && other.meta.created.index == view.index();
        spec.compose.is_some()
            && stack_of(&other.spec.labels) == stack_of(&spec.labels)
            && (is_named || !is_same_server(spec, &other.spec))
    };
    let other = users
        .find(|user| is_server(spec) && user.spec.name != spec.name && writes(&user.spec) && !is_harmless(user))?;
    Some(WarningCode::SharedDirectory.with(format!(
        "service {} also writes to volume {name}, which corrupts a database; mount it read-only in one of them",
        other.spec.name
    )))
}
