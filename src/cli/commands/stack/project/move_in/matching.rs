//! Matches Docker's mounts to the volumes of the deploy, by service and target path. That also covers anonymous volumes and
//! directories of the project, whose names differ on the two sides. No I/O.

use super::docker::{Container, Mounted, Source};
use compose::{Stack, StackService, compose_service_name};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::ServiceId;
use swarm_model::model::{MountSource, Service, clean_path, is_docker_socket};
use swarm_model::spec::{host_path, volumes_in_slot};
use swarm_model::warning::{Warning, WarningCode};

/// More than this outside a container's mounts is worth a warning.
const LAYER_BYTES_MAX: i64 = 1 << 20;

#[derive(Debug, Default)]
pub struct Matched {
    /// By the volume that gets the data.
    pub copies: BTreeMap<String, Wanted>,
    /// Each `SERVICE:PATH` whose data would be left behind, with the reason.
    pub unmatched: BTreeMap<String, String>,
    /// Each `SERVICE:PATH` that gets its content from the checkout.
    pub from_checkout: BTreeSet<String>,
    pub warnings: BTreeSet<Warning>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    pub source: Source,
    /// If the source is a single file, its name in the volume.
    pub file: String,
    /// `SERVICE:PATH` of its first mount.
    pub place: String,
    /// The services, by their names in the cluster, and the slots that mount it.
    pub users: BTreeSet<(String, u64)>,
}

enum Fate {
    Copy {
        volume: String,
        file: String,
    },
    FromCheckout,
    /// Scratch space, or a part of the host such as its time zone.
    NoData,
}

pub fn service_of<'a>(stack: &'a Stack, key: &str) -> Option<&'a StackService> {
    stack.services.iter().find(|service| service.spec.name == compose_service_name(&stack.name, key))
}

/// Where a secret with this target is in a container.
pub fn secret_path(target: &str) -> String {
    clean_path(&if target.starts_with('/') { target.to_owned() } else { format!("/run/secrets/{target}") })
}

fn fate(ours: &StackService, slot: u64, theirs: &Mounted) -> Result<Fate, &'static str> {
    let mut service = Service::new(ServiceId(0), ours.spec.clone());
    service.image_volumes.extend(theirs.is_anonymous.then(|| theirs.target.clone()));
    let container = service.task_spec().container;
    let files = container.files_at(&theirs.target);
    let Some(mount) = container.mounts.iter().find(|mount| clean_path(&mount.target) == theirs.target) else {
        let mut contents = ours
            .secrets
            .iter()
            .map(|it| secret_path(&it.file.name))
            .chain(ours.configs.iter().map(|it| clean_path(&it.file.name)));
        return if !theirs.source.is_volume && (files.is_some() || contents.any(|path| path == theirs.target)) {
            Ok(Fate::FromCheckout)
        } else if theirs.is_anonymous && !container.keep_data {
            Ok(Fate::NoData)
        } else {
            Err("the compose files mount no volume there")
        };
    };
    match &mount.source {
        _ if is_docker_socket(&theirs.source.name) => Ok(Fate::NoData),
        _ if host_path(mount).is_some() => Err("it is a path of the host, which the node must have already"),
        MountSource::Bind { .. } if !theirs.source.is_volume => Ok(Fate::NoData),
        MountSource::Bind { .. } | MountSource::Tmpfs { .. } => Err("the compose files mount no volume there"),
        MountSource::Volume { name, .. } if name.is_empty() => Ok(Fate::NoData),
        MountSource::Volume { name, .. } => {
            let local = volumes_in_slot(&service, slot).into_iter().find(|(_, source)| source == name);
            let (volume, _) = local.ok_or("it is not a plain volume of one node, so the cluster mounts it as it is")?;
            let file = files.map(|files| files.file.clone()).unwrap_or_default();
            match (theirs.is_file, file.is_empty()) {
                (true, true) => Err("it is a file there, and must be one in this checkout too"),
                (false, false) => Err("it is a directory there, and a file in this checkout"),
                _ => Ok(Fate::Copy { volume, file }),
            }
        }
    }
}

/// `skipped` has the `SERVICE:PATH`s that the user does not want copied.
pub fn matched(stack: &Stack, containers: &[Container], skipped: &[String]) -> Matched {
    let mut all = Matched::default();
    for container in containers {
        let ours = service_of(stack, &container.key);
        all.warnings.extend(warnings(container, ours));
        for mount in &container.mounts {
            let place = format!("{}:{}", container.key, mount.target);
            let lenders = ours.iter().flat_map(|it| &it.spec.compose).flat_map(|it| &it.volumes_from);
            let lends =
                |other: &Container| lenders.clone().any(|it| *it == compose_service_name(&stack.name, &other.key));
            let is_borrowed =
                containers.iter().any(|other| lends(other) && other.mounts.iter().any(|it| it.source == mount.source));
            if skipped.contains(&place) || is_borrowed {
                continue;
            }
            let fate = ours
                .ok_or("its service is not in the compose files, or needs --profile")
                .and_then(|it| fate(it, container.slot, mount));
            let why = match fate {
                Ok(Fate::NoData) => continue,
                Ok(Fate::FromCheckout) => {
                    all.from_checkout.insert(place);
                    continue;
                }
                Ok(Fate::Copy { volume, file }) => {
                    let new =
                        Wanted { source: mount.source.clone(), file, place: place.clone(), users: BTreeSet::new() };
                    let wanted = all.copies.entry(volume).or_insert(new);
                    wanted.users.insert((compose_service_name(&stack.name, &container.key), container.slot));
                    if wanted.source == mount.source {
                        continue;
                    }
                    "Docker has separate copies of what the compose files make one volume"
                }
                Err(why) => why,
            };
            all.unmatched.insert(place, format!("{}: {why}", mount.source.name));
        }
    }
    all
}

fn warnings(container: &Container, ours: Option<&StackService>) -> Vec<Warning> {
    let key = &container.key;
    let Some(ours) = ours else {
        return Vec::from_iter(container.is_running.then(|| {
            WarningCode::Interruption
                .with(format!("{key} is stopped and not deployed: it is not in the compose files, or needs --profile"))
        }));
    };
    let differing = ours
        .spec
        .task
        .container
        .env
        .iter()
        .filter(|entry| container.env.as_ref().is_some_and(|env| !env.contains(entry)) && !entry.contains("{{"));
    let names = Vec::from_iter(differing.filter_map(|entry| Some(entry.split_once('=')?.0))).join(", ");
    let size = crate::units::human_size(container.layer_bytes, 3);
    let has_anonymous = container.mounts.iter().any(|mount| mount.is_anonymous);
    [
        (!names.is_empty()).then(|| {
            WarningCode::LikelyMistake
                .with(format!("{key} gets other values than it has under Docker for {names}; check your .env"))
        }),
        (container.layer_bytes > LAYER_BYTES_MAX).then(|| {
            WarningCode::DataNotKept.with(format!("{key} has written {size} outside its mounts, which is not copied"))
        }),
        (has_anonymous && container.has_never_run).then(|| {
            let search = "docker volume ls -f dangling=true";
            WarningCode::DataNotKept.with(format!(
                "{key} has never run, so its anonymous volume may be new; look for its earlier data with {search:?}"
            ))
        }),
        (has_anonymous && container.is_task).then(|| {
            WarningCode::DataNotKept.with(format!(
                "{key} has an anonymous volume; after --undo, Docker Swarm would start it with an empty one"
            ))
        }),
    ]
    .into_iter()
    .flatten()
    .collect()
}

#[cfg(test)]
mod tests {
    use super::super::super::{checkout::Checkout, deployed::Deployed, mounts};
    use super::*;
    use crate::commands::stack::{deploy::loaded, files::FileArgs};

    /// What becomes of a container's mount at `/data`, if the files have `volumes`.
    fn outcome(volumes: &str, source: &str, is_file: bool) -> String {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("compose.yaml");
        std::fs::create_dir(directory.path().join("live")).unwrap();
        std::fs::write(directory.path().join("live/app.db-wal"), "stale").unwrap();
        let top = "volumes: {db: {}, nfs: {driver_opts: {type: nfs, device: ':/a', o: addr=192.0.2.1}}}";
        std::fs::write(&file, format!("services: {{web: {{image: a, volumes: [{volumes}]}}}}\n{top}")).unwrap();
        let mut stack =
            loaded(&FileArgs::of(&[file]).read_as(compose::Dialect::Compose).unwrap(), Some("shop")).unwrap().stack;
        let checkout = Checkout { is_moving_in: true, ..Checkout::new(directory.path()) };
        mounts::plan(&mut stack, &checkout, &Deployed::default()).unwrap();
        compose::defaults::apply(&mut stack);
        let source = Source { host: 0, name: source.into(), is_volume: !source.starts_with('/') };
        let mounts =
            vec![Mounted { target: "/data".into(), is_anonymous: source.name == "anonymous", source, is_file }];
        let containers = [Container { key: "web".into(), slot: 2, mounts, ..Container::default() }];
        let skipping = matched(&stack, &containers, &["web:/data".into()]);
        assert!(skipping.copies.is_empty() && skipping.unmatched.is_empty());
        let found = matched(&stack, &containers, &[]);
        let others = found.from_checkout.iter().map(|_| "checkout").chain(found.unmatched.keys().map(|_| "unmatched"));
        found.copies.keys().map(String::as_str).chain(others).collect()
    }

    #[test]
    fn every_mount_with_data_is_copied_or_stops_the_move() {
        for (volumes, source, is_file, expected) in [
            ("db:/data/", "old_name", false, "shop_db"),
            ("/data", "anonymous", false, "shop_web.2-data"),
            ("", "anonymous", false, "shop_web.2-data"),
            ("./absent:/data", "/srv/absent", false, "shop_dir-absent"),
            ("./live:/data", "/srv/live", false, "shop_dir-live"),
            ("./live:/data:ro", "/srv/live", false, "checkout"),
            ("./compose.yaml:/data", "/srv/compose.yaml", true, "shop_files-compose.yaml"),
            ("/run/swarm/swarm.sock:/data", "/var/run/docker.sock", true, ""),
            ("/etc/localtime:/data", "/etc/localtime", true, ""),
            ("./absent:/data", "/srv/absent", true, "unmatched"),
            ("./live:/data:ro", "shop_db", false, "unmatched"),
            ("/srv/media:/data", "/srv/media", false, "unmatched"),
            ("nfs:/data", "shop_nfs", false, "unmatched"),
            ("", "shop_db", false, "unmatched"),
        ] {
            assert_eq!(outcome(volumes, source, is_file), expected, "{volumes} for {source}");
        }
    }
}
