//! From a task and its image to the runtime's specification, with Docker's rules and defaults.

use super::{EngineError, NAME_LABEL, OwnApi, TASK_LABEL, contents, host, line};
use runtime::Containers;
use runtime::image::Image;
use runtime::spec::{ContainerSpec, Mount, MountKind, ProcessSpec, Propagation, Ulimit};
use runtime::volumes::{Volumes, with_driver};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use swarm_core::model::{
    ContainerSpec as TaskContainer, LABEL_NAMESPACE, Mount as TaskMount, MountSource, Namespace, Task, clean_path,
    stack_of,
};
use swarm_core::spec::volume_options;

/// The container's host name: as asked for, else the task's default; with the host's UTS namespace, or its
/// network and no name, the host's.
pub fn hostname(task: &Task) -> String {
    let container = &task.spec.container;
    if (container.host.uts == Namespace::Host || task.on_host_network && container.hostname.is_empty())
        && let Ok(name) = std::fs::read_to_string("/proc/sys/kernel/hostname")
    {
        return name.trim().to_owned();
    }
    match task.spec.container.hostname.as_str() {
        "" => task.default_hostname(),
        given => given.to_owned(),
    }
}

/// Everything but network, mounts and log.
pub fn container(task: &Task, image: &Image, rootfs: &Path) -> Result<ContainerSpec, EngineError> {
    let spec = &task.spec.container;
    let mut given = ContainerSpec {
        rootfs: rootfs.to_owned(),
        process: process(task, image)?,
        hostname: hostname(task),
        resources: host::limits(&task.spec.resources),
        cap_add: spec.cap_add.clone(),
        cap_drop: spec.cap_drop.clone(),
        privileged: spec.privileged,
        read_only_rootfs: spec.read_only,
        init: spec.init.unwrap_or_else(|| needs_init(task, image)),
        open_stdin: spec.open_stdin,
        sysctls: spec.sysctls.clone(),
        ulimits: spec
            .ulimits
            .iter()
            .map(|limit| Ulimit { name: limit.name.clone(), soft: limit.soft, hard: limit.hard })
            .collect(),
        oom_score_adj: spec.oom_score_adj,
        shm_size: spec.shm_size_bytes,
        labels: labels(task, image),
        ..ContainerSpec::default()
    };
    host::give(task, &mut given);
    Ok(given)
}

/// `command` replaces the image's.
pub(super) fn entrypoint<'a>(task: &'a Task, image: &'a Image) -> &'a [String] {
    match task.spec.container.command.as_slice() {
        [] => &image.config.entrypoint,
        // One empty word is Docker's way to say: none at all.
        [none] if none.is_empty() => &[],
        own => own,
    }
}

/// The task's recipe, if its image is built on an official one. Any other may run the server under a script that ignores the
/// recipe's signal, and would then take the whole of the long grace period.
fn official_recipe(task: &Task, image: &Image) -> Option<swarm_core::database::Recipe> {
    task.recipe().filter(|_| swarm_core::database::Version::of_image(&image.config.env).is_some())
}

/// As process 1, PostgreSQL takes the end of any orphan for a crash of its own, and restarts. A health check that is killed at
/// its timeout leaves such an orphan.
fn needs_init(task: &Task, image: &Image) -> bool {
    official_recipe(task, image) == Some(swarm_core::database::Recipe::PostgreSql)
        && swarm_core::model::is_built_in_runtime(&task.spec.container.runtime)
}

/// `None` if the default applies.
pub fn own_stop_grace(task: &Task, image: &Image) -> Option<std::time::Duration> {
    task.spec.container.stop_grace_period.or_else(|| official_recipe(task, image).map(|_| task.stop_grace()))
}

/// The signal that stops the program: the task's, else the image's; empty is SIGTERM.
pub fn stop_signal(task: &Task, image: &Image) -> Result<String, EngineError> {
    match task.spec.container.stop_signal.as_str() {
        "" => {
            let of_recipe = || official_recipe(task, image).map(|recipe| recipe.stop_signal().to_owned());
            Ok(image.config.stop_signal.clone().or_else(of_recipe).unwrap_or_default())
        }
        given if runtime::signals::signal_number(given).is_none() => {
            let use_one = "use a name such as SIGTERM, or a number from 1 to 64";
            Err(EngineError(format!("unknown stop signal \"{given}\": {use_one}")))
        }
        given => Ok(given.to_owned()),
    }
}

/// `command` replaces the image's entrypoint and drops its command; `args` replace the command alone.
fn process(task: &Task, image: &Image) -> Result<ProcessSpec, EngineError> {
    let spec = &task.spec.container;
    let own_command = !spec.command.is_empty() || !spec.args.is_empty();
    let command = if own_command { &spec.args } else { &image.config.cmd };
    let args: Vec<String> = entrypoint(task, image).iter().chain(command).cloned().collect();
    if args.is_empty() {
        return Err(EngineError(format!("image {} has no command, and none was given", spec.image)));
    }
    let or = |own: &String, image: &String| if own.is_empty() { image.clone() } else { own.clone() };
    Ok(ProcessSpec {
        args,
        env: environment(&image.config.env, &[spec.env.clone(), resources(task)].concat(), &hostname(task)),
        cwd: or(&spec.dir, &image.config.working_dir),
        user: or(&spec.user, &image.config.user),
        additional_groups: spec.groups.clone(),
        tty: spec.tty,
        ..ProcessSpec::default()
    })
}

/// What tells the program which generic resources it was given, in Docker's form: `DOCKER_RESOURCE_GPU=GPU-1,GPU-2` or
/// the amount.
fn resources(task: &Task) -> Vec<String> {
    let reserved = task.spec.resources.reservations.generic.iter();
    let line = |(kind, amount): (&String, &i64)| {
        let given = task.assigned_resources.get(kind);
        let value = given.map_or_else(|| amount.to_string(), |units| units.names.join(","));
        format!("DOCKER_RESOURCE_{}={value}", kind.to_uppercase())
    };
    reserved.map(line).collect()
}

/// The image's variables with the task's over them; a name without `=` removes it.
pub(crate) fn environment(image: &[String], own: &[String], hostname: &str) -> Vec<String> {
    let name = |entry: &str| entry.split('=').next().unwrap_or_default().to_owned();
    let mut all: Vec<String> = image.to_vec();
    for entry in own {
        all.retain(|known| name(known) != name(entry));
        if entry.contains('=') {
            all.push(entry.clone());
        }
    }
    if !all.iter().any(|entry| name(entry) == "HOSTNAME") {
        all.push(format!("HOSTNAME={hostname}"));
    }
    all
}

fn labels(task: &Task, image: &Image) -> BTreeMap<String, String> {
    let mut labels = image.config.labels.clone();
    // Events and logs go to a stack by this label, so an image does not decide it, nor a container of a stack's service.
    labels.remove(LABEL_NAMESPACE);
    labels.extend(task.compose_labels());
    labels.extend(task.spec.container.labels.clone());
    labels.extend(stack_of(&task.service_labels).map(|stack| (LABEL_NAMESPACE.to_owned(), stack.to_owned())));
    let node = task.node.map(|node| node.to_string()).unwrap_or_default();
    labels.extend([
        (TASK_LABEL.to_owned(), task.id.to_string()),
        ("com.docker.swarm.task".to_owned(), String::new()),
        (NAME_LABEL.to_owned(), task.name()),
        ("com.docker.swarm.service.id".to_owned(), task.service.to_string()),
        ("com.docker.swarm.service.name".to_owned(), task.service_name.clone()),
        ("com.docker.swarm.node.id".to_owned(), node),
    ]);
    labels
}

/// What mounts are made for and with.
pub struct Place<'a> {
    pub task: &'a Task,
    pub volumes: &'a Volumes,
    pub containers: &'a Containers,
    pub own_api: &'a OwnApi,
    /// The container's root directory.
    pub rootfs: &'a Path,
    /// What `rootfs` is mounted with.
    pub ids: runtime::userns::IdMap,
    /// Who holds the volumes until it lets go of them.
    pub holder: &'a str,
    /// `task` only describes a standalone container.
    pub is_standalone: bool,
}

/// The task's mounts, and a fresh volume for each path the image declares one for.
pub async fn mounts(place: &Place<'_>, image: &Image) -> Result<Vec<Mount>, EngineError> {
    let task = place.task;
    let mut mounts = Vec::new();
    for mount in &task.spec.container.mounts {
        mounts.push(one(place, mount).await?);
    }
    for path in image_volumes(&task.spec.container, &image.config.volumes) {
        let volume = Volume { name: "", copy: true, ..Volume::default() };
        mounts.push(volume.mount(place, &path).await?);
    }
    Ok(mounts)
}

/// Places of the volumes that an image declares, but for those where the task has something of its own.
pub(crate) fn image_volumes(container: &TaskContainer, declared: &[String]) -> BTreeSet<String> {
    let mut places: BTreeSet<String> = declared.iter().map(|path| clean_path(path)).collect();
    let own = container.mounts.iter().map(|mount| clean_path(&mount.target));
    let own = own.chain(container.files.iter().map(|files| clean_path(&files.target)));
    let files = ["/etc/hosts", "/etc/resolv.conf", "/etc/hostname"].map(str::to_owned);
    for taken in own.chain(contents::places(container)).chain(files) {
        places.remove(&taken);
    }
    places
}

async fn one(place: &Place<'_>, mount: &TaskMount) -> Result<Mount, EngineError> {
    let path = clean_path(&mount.target);
    let target = PathBuf::from(&path);
    match &mount.source {
        MountSource::Bind { path: source, propagation, create } => {
            let kind = super::bind::mount(place, Path::new(source), propagation, *create).await?;
            Ok(Mount { target, kind, read_only: mount.read_only })
        }
        MountSource::Tmpfs { size_bytes, mode, options } => {
            let size = (*size_bytes > 0).then_some(*size_bytes);
            let mode = (*mode > 0).then_some(*mode);
            Ok(Mount {
                target,
                kind: MountKind::Tmpfs { size, mode, options: options.clone() },
                read_only: mount.read_only,
            })
        }
        MountSource::Volume { name, driver, driver_options, labels, no_copy, subpath } => {
            volume_options(driver, driver_options).map_err(|why| EngineError(format!("volume {name}: {why}")))?;
            let (labels, options, copy) = (labels.clone(), with_driver(driver, driver_options.clone()), !*no_copy);
            let volume = Volume { name, labels, options, subpath, copy, read_only: mount.read_only };
            volume.mount(place, &path).await
        }
    }
}

/// The name as given; a volume without one is of this task alone and goes with it.
pub(super) fn volume_name(task: &Task, name: &str, path: &str) -> String {
    if !name.is_empty() {
        return name.to_owned();
    }
    let (owner, key) = match task.spec.container.mounts.iter().find(|mount| clean_path(&mount.target) == path) {
        Some(TaskMount { source: MountSource::Volume { labels, .. }, .. }) => owner_of_unnamed(task, labels, path),
        _ => owner_of_unnamed(task, &BTreeMap::new(), path),
    };
    runtime::volumes::owned_name(&owner, &key)
}

/// The owner of a volume without a name, and what tells it from the owner's others. A scratch volume is the pod's.
fn owner_of_unnamed(task: &Task, labels: &BTreeMap<String, String>, path: &str) -> (String, String) {
    match labels.get(swarm_core::model::LABEL_SCRATCH) {
        Some(name) => (task.network_of.unwrap_or(task.id).to_string(), format!("scratch {name}")),
        None => (task.id.to_string(), path.to_owned()),
    }
}

/// A volume to mount; made when it is missing.
#[derive(Default)]
struct Volume<'a> {
    /// Empty: the task's own.
    name: &'a str,
    labels: BTreeMap<String, String>,
    options: BTreeMap<String, String>,
    subpath: &'a str,
    /// An empty one gets what the image has there.
    copy: bool,
    read_only: bool,
}

impl Volume<'_> {
    async fn mount(self, place: &Place<'_>, target: &str) -> Result<Mount, EngineError> {
        let volumes = place.volumes;
        let (owner, key) = owner_of_unnamed(place.task, &self.labels, target);
        let made = match self.name {
            "" => volumes.create_owned(&owner, &key, self.labels, self.options).await,
            name if place.is_standalone => volumes.create(name, self.labels, self.options).await,
            name => volumes.create_for_task(name, self.labels, self.options, place.task.volumes.get(name)).await,
        };
        let made = made.map_err(|error| line(&error))?;
        volumes.hold(&made.name, place.holder).await.map_err(|error| line(&error))?;
        if self.copy {
            let containers = place.containers.clone();
            // A record that cannot be read holds nothing up: the copy takes the directory from nobody.
            let in_use = move |data: &Path| containers.binding(data).is_ok_and(|users| !users.is_empty());
            let filled = volumes.populate(&made.name, place.rootfs, Path::new(target), place.ids, in_use).await;
            filled.map_err(|error| line(&error))?;
        }
        let directory = made.mountpoint;
        let kind = match self.subpath {
            "" => MountKind::Bind { source: directory, propagation: Propagation::Rprivate },
            below => MountKind::Within { directory, path: below.into() },
        };
        Ok(Mount { target: PathBuf::from(target), kind, read_only: self.read_only })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_core::ConfigId;
    use swarm_core::model::{ConfigReference, FileTarget};

    #[test]
    fn an_image_s_volume_never_displaces_what_the_task_has_there() {
        let source = MountSource::Tmpfs { size_bytes: 0, mode: 0, options: Vec::new() };
        let file = FileTarget { name: "app/config".into(), uid: String::new(), gid: String::new(), mode: 0o444 };
        let container = TaskContainer {
            mounts: vec![TaskMount { target: "/data".into(), source, read_only: false }],
            configs: vec![ConfigReference { id: ConfigId(1), name: "config".into(), file, version: 0 }],
            ..TaskContainer::default()
        };
        let declared = ["/data/", "/x/../data", "/app/config", "/cache/", "/cache", "/etc/hosts"].map(str::to_owned);
        assert_eq!(image_volumes(&container, &declared), ["/cache".to_owned()].into());
    }
}
