//! Finds what in a change of services endangers the data in their volumes or behind their routes.

use super::Refusal;
use crate::model::*;
use crate::store::images::Parts;
use crate::store::{Change, Object, ObjectRef, Store, Txn, View};
use crate::template::task::is_template;
use crate::{VolumeId, copies, guard, spec};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Warnings about the hazards that `txns` add to `before`, and the guards that they weaken. Each names its service.
pub fn data_warnings(before: &View, txns: &[Txn]) -> Vec<String> {
    let weakened = guard::weakened(before, txns).into_iter();
    let weakened = weakened.map(|found| format!("warning: service {}: {}", found.service, found.loss));
    new_hazards(before, txns).into_iter().chain(weakened).collect()
}

fn new_hazards(before: &View, txns: &[Txn]) -> Vec<String> {
    let written = txns.iter().flat_map(|txn| &txn.changes).filter_map(|change| {
        let (Change::Create(Object::Service(new)) | Change::Replace(Object::Service(new))) = change else {
            return None;
        };
        let is_exposed = new.spec.task.container.keep_data
            || !new.spec.task.container.mounts.is_empty()
            || !new.spec.endpoint.routes.is_empty();
        Some(new).filter(|new| !new.removing && is_exposed)
    });
    let written: Vec<_> = written.collect();
    let mut store = Store::from_view(before.clone());
    let mut apply =
        |txn: &Txn| store.apply(store.view().index() + 1, 0, &Txn { preconditions: Vec::new(), ..txn.clone() });
    if written.is_empty() || txns.iter().any(|txn| apply(txn).is_err()) {
        return Vec::new();
    }
    let (after, mut warnings) = (store.view(), Vec::new());
    for new in written {
        let old = before.service(new.id);
        let known = old.map(|old| hazards(before, &old.spec)).unwrap_or_default();
        let added = hazards(&after, &new.spec).into_iter().filter(|hazard| !known.contains(hazard));
        let replaced = old.into_iter().flat_map(|old| replaced_volumes(before, &old.spec, &new.spec));
        let hidden = old.into_iter().flat_map(|old| hidden_image_volumes(old, &new.spec));
        warnings.extend(
            added
                .chain(crate::route_auth::problem(&after, new))
                .chain(replaced)
                .chain(hidden)
                .chain(old.into_iter().flat_map(|old| abandoned_volumes(before, old, &new.spec)))
                .map(|hazard| format!("warning: service {}: {hazard}", new.spec.name)),
        );
    }
    warnings
}

/// The anonymous volumes of running tasks, if the service is to keep its data from now on. That begins with new volumes.
fn abandoned_volumes(view: &View, old: &Service, new: &ServiceSpec) -> BTreeSet<String> {
    let begins = new.task.container.keep_data && !old.spec.task.container.keep_data;
    let paths = view.tasks_of_service(old.id).filter(|task| begins && task.is_wanted()).flat_map(|task| {
        let anonymous = task
            .spec
            .container
            .mounts
            .iter()
            .filter(|mount| matches!(&mount.source, MountSource::Volume { name, .. } if name.is_empty()));
        task.status.image_volumes.iter().chain(anonymous.map(|mount| &mount.target))
    });
    paths.map(|path| format!("{path} starts empty, because its data is in an anonymous volume of the old task; copy it out with \"swarm cp\" before that task is removed")).collect()
}

/// A warning for each `VOLUME` of the task's image that no mount covers, and whether it hides part of a mount.
pub fn image_volume_warnings(task: &Task) -> impl Iterator<Item = (String, bool)> {
    task.status.image_volumes.iter().filter(|_| task.job_iteration.is_none()).filter_map(|path| {
        let is_above = |mount: &&Mount| {
            let keeps_data =
                !mount.read_only && !mount.is_image_volume() && !matches!(mount.source, MountSource::Tmpfs { .. });
            keeps_data && std::path::Path::new(path).starts_with(clean_path(&mount.target))
        };
        let above = task.spec.container.mounts.iter().find(is_above);
        if task.spec.container.mounts.iter().any(|mount| mount.is_image_volume() && mount.target == *path) {
            let warning = format!(
                "the image declares VOLUME {path}, so data there is kept in a volume of its own, and is not part of \
                 the mount at {} or its backups",
                above?.target
            );
            return Some((warning, false));
        }
        let place = above.map(|mount| format!(", not to the mount at {},", mount.target)).unwrap_or_default();
        let warning = format!(
            "the image declares VOLUME {path}, so data there goes to an anonymous volume{place} and is lost with the \
             task; mount a named volume at {path} to keep it"
        );
        Some((warning, above.is_some()))
    })
}

/// A warning if the task runs without the project's version of some files.
pub fn conflict_warning(task: &Task) -> Option<String> {
    let paths = Some(&task.status.conflicts).filter(|paths| !paths.is_empty())?;
    Some(format!(
        "{} differs between the project and the container, and the container's version was kept; copy it into the \
         project with \"swarm cp\", or, to discard it, make it an empty file in the container and run \"swarm service update --force {}\"",
        paths.join(", "),
        task.service_name
    ))
}

/// Rejects a service that takes over the volume of one that has left the stack's files and still runs. `left` are the
/// stack's services that the deploy does not name.
pub(super) fn check_rename(new: &ServiceSpec, left: &[Arc<Service>]) -> Result<(), Refusal> {
    let image = |spec: &ServiceSpec| Parts::of(&spec.task.container.image).repository.to_owned();
    for old in left.iter().map(|old| &*old.spec).filter(|old| is_server(old) && image(old) == image(new)) {
        if let Some(data) = stores(new).find(|data| is_server(new) && stores(old).any(|other| other == *data)) {
            return Err(Refusal::NotNow(format!(
                "service {} is no longer in the stack's files but still writes to {data}, and two writers can corrupt \
                 its data; if the service was renamed, deploy with --prune",
                old.name
            )));
        }
    }
    Ok(())
}

/// Rejects a plugin's volume that a service has with another driver or other options. A node could only refuse it, after
/// the old task has stopped.
pub(super) fn check_plugin_volumes(view: &View, new: &ServiceSpec) -> Result<(), Refusal> {
    for mount in new.task.container.mounts.iter().filter(|mount| mount.plugin().is_some()) {
        let MountSource::Volume { name, driver_options: options, .. } = &mount.source else { continue };
        let differs = |other: &Mount| {
            matches!(&other.source, MountSource::Volume { name: same, driver_options, .. } if same == name
                && (other.plugin() != mount.plugin() || !options.is_empty() && !driver_options.is_empty() && options != driver_options))
        };
        let mut services = view.services().filter(|service| !service.removing);
        if let Some(user) = services.find(|service| service.spec.task.container.mounts.iter().any(differs)) {
            return Err(Refusal::NotNow(format!(
                "service {} has volume {name} with another driver or other options, which cannot be changed; give the new \
                 volume another name",
                user.spec.name
            )));
        }
    }
    Ok(())
}

/// The named volumes and host directories that the service writes to, and that another service could name as well.
fn stores(spec: &ServiceSpec) -> impl Iterator<Item = String> {
    let is_private = |name: &str| [".Service.", ".Task.ID", ".Task.Name"].iter().any(|field| name.contains(field));
    spec.task.container.mounts.iter().filter(|mount| !mount.read_only).filter_map(move |mount| match &mount.source {
        MountSource::Volume { name, .. } => (!name.is_empty() && !is_private(name)).then(|| format!("volume {name}")),
        MountSource::Bind { path, .. } => (!is_docker_socket(path) && !is_node_socket(path)).then(|| path.clone()),
        MountSource::Tmpfs { .. } => None,
    })
}

/// Whether the service has tasks that keep running.
fn is_server(spec: &ServiceSpec) -> bool {
    !spec.mode.is_job() && tasks_at_once(spec) > 0
}

fn tasks_at_once(spec: &ServiceSpec) -> u64 {
    match spec.mode {
        ServiceMode::Replicated { replicas } => spec.autoscale.as_ref().map_or(replicas, |scale| scale.max),
        ServiceMode::ReplicatedJob { total_completions, .. } => total_completions,
        ServiceMode::Global | ServiceMode::GlobalJob => u64::MAX,
    }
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

fn hazards(view: &View, spec: &ServiceSpec) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for mount in &spec.task.container.mounts {
        match (&mount.source, shared_name(spec, mount)) {
            (_, Some(name)) if spec.task.container.has_files_in(name) => {
                found.extend((!mount.read_only && tasks_at_once(spec) > 1).then(|| {
                    format!(
                        "tasks on different nodes do not see what the others write to {}; if they only read it, mount \
                         it with :ro",
                        mount.target
                    )
                }));
            }
            (_, Some(name)) => {
                found.extend(replicas_hazard(view, spec, name, mount.read_only));
                found.extend(second_writer(view, spec, name).filter(|_| !mount.read_only));
            }
            (MountSource::Volume { name, driver_options, labels, .. }, None)
                if name.is_empty()
                    && driver_options.is_empty()
                    && !labels.contains_key(crate::model::LABEL_SCRATCH) =>
            {
                found.insert(format!(
                    "{} is an anonymous volume, so its data is lost whenever a task is replaced; name the volume to keep it",
                    mount.target
                ));
            }
            (MountSource::Volume { .. } | MountSource::Bind { .. } | MountSource::Tmpfs { .. }, None) => {}
        }
    }
    found
}

/// What several tasks of one service do with a volume. It follows [`crate::volume::claims`].
fn replicas_hazard(view: &View, spec: &ServiceSpec, name: &str, read_only: bool) -> Option<String> {
    if tasks_at_once(spec) < 2 {
        return None;
    }
    let id = VolumeId::of(name);
    let record = view.volume(id);
    let is_provided =
        || matches!(copies::with_data(view, name).collect::<Vec<_>>()[..], [(_, one)] if one.stamp.generation == 0);
    let is_bound = record.map_or_else(is_provided, |record| record.owner != spec.name)
        || view.users(ObjectRef::Volume(id)).any(|user| spec::is_singleton(&user.spec));
    let per_slot = format!("to give each replica a volume of its own, name it {name}-{{{{.Task.Slot}}}}");
    match (record, is_bound && !spec.mode.is_global()) {
        (_, true) => (!read_only && !spec.mode.is_job()).then(|| {
            format!(
                "all replicas will write to the one directory of volume {name}, which corrupts a database; {per_slot}"
            )
        }),
        (_, false) if spec.compose.is_some() && !spec.mode.is_global() && !read_only => {
            let mut constraints = spec.task.placement.constraints.iter();
            (!constraints.any(|it| it.replace(' ', "").starts_with("node.hostname=="))).then(|| {
                format!(
                    "replicas share volume {name} only on one node, and start with an empty one on another; to keep \
                     them with that data, add the constraint node.hostname=={}",
                    record.map_or("NAME".to_owned(), |record| view.node_name(record.node))
                )
            })
        }
        (Some(record), false) => Some(format!(
            "the data of volume {name} is on {}; tasks on other nodes get separate, empty volumes, and tasks on one node \
             share a directory",
            view.node_name(record.node)
        )),
        (None, false) => (!read_only && !spec.mode.is_global()).then(|| {
            format!(
                "volume {name} is not shared between nodes: tasks on different nodes get separate data, and tasks on \
                 one node share a directory; {per_slot}"
            )
        }),
    }
}

/// Whether both run the same program, or have the volume where a database keeps its data.
fn is_same_server(one: &ServiceSpec, other: &ServiceSpec, volume: &str) -> bool {
    const DATABASES: [&str; 3] = ["/var/lib/postgresql", "/var/lib/mysql", "/data/db"];
    let is_database = |spec: &ServiceSpec| {
        let mut mounts = spec.task.container.mounts.iter().filter(|mount| shared_name(spec, mount) == Some(volume));
        mounts.any(|mount| DATABASES.iter().any(|path| mount.target.starts_with(path)))
    };
    let (a, b) = (&one.task.container, &other.task.container);
    is_database(one) && is_database(other)
        || Parts::of(&a.image).repository == Parts::of(&b.image).repository
            && (&a.command, &a.args) == (&b.command, &b.args)
}

fn second_writer(view: &View, spec: &ServiceSpec, name: &str) -> Option<String> {
    let is_server = |spec: &ServiceSpec| is_server(spec) && spec.task.restart.condition != RestartCondition::None;
    let writes = |other: &ServiceSpec| is_server(other) && written(other).any(|volume| volume == name);
    let mut users = view.users(ObjectRef::Volume(VolumeId::of(name)));
    // A project's services share uploads and static files on purpose. Of two that are deployed together, one is named.
    let is_harmless = |other: &Service| {
        let is_named = other.spec.name > spec.name && other.meta.created.index == view.index();
        spec.compose.is_some()
            && stack_of(&other.spec.labels) == stack_of(&spec.labels)
            && (is_named || !is_same_server(spec, &other.spec, name))
    };
    let other = users
        .find(|user| is_server(spec) && user.spec.name != spec.name && writes(&user.spec) && !is_harmless(user))?;
    Some(format!(
        "service {} also writes to volume {name}, which corrupts a database; mount it read-only in one of them",
        other.spec.name
    ))
}

/// Mount targets whose volume has data and is replaced by one that has none.
fn replaced_volumes(view: &View, old: &ServiceSpec, new: &ServiceSpec) -> Vec<String> {
    let has_data = |name: &str| view.volume_by_name(name).is_some() || copies::with_data(view, name).next().is_some();
    let replaced = |was: &Mount| {
        let name = shared_name(old, was).filter(|name| has_data(name))?;
        let is = new.task.container.mounts.iter().find(|mount| clean_path(&mount.target) == clean_path(&was.target))?;
        let MountSource::Volume { name: next, .. } = &is.source else { return None };
        (next != name && !next.is_empty() && !has_data(next))
            .then(|| format!("{} starts empty in volume {next}; its data stays in volume {name}", is.target))
    };
    old.task.container.mounts.iter().filter_map(replaced).collect()
}

/// The volumes that were kept for the image of `old`, and that a task of `new` no longer mounts.
fn hidden_image_volumes(old: &Service, new: &ServiceSpec) -> Vec<String> {
    let mut next = new.task.container.clone();
    next.keep_image_volumes(&new.name, &old.image_volumes);
    let name_of = |mount: &Mount| match &mount.source {
        MountSource::Volume { name, .. } => Some(name.clone()),
        MountSource::Bind { .. } | MountSource::Tmpfs { .. } => None,
    };
    let hidden = |was: &Mount| {
        let name = name_of(was).filter(|name| Some(name) == kept_volume_name(&new.name, &was.target).as_ref())?;
        let is_kept = next.mounts.iter().any(|is| name_of(is).as_ref() == Some(&name));
        let name = name.replace("{{.Task.Slot}}", "SLOT");
        (!is_kept).then(|| format!("{} no longer has its data, which stays in volume {name}", was.target))
    };
    old.task_spec().container.mounts.iter().filter_map(hidden).collect()
}
