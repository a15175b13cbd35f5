//! Gives a task its project files, and the volumes that are kept for its image.

use super::{EngineError, LocalEngine, Notes, blocking, container_id, contents, line, spec};
use runtime::container::Status;
use runtime::image::{Image, Rootfs};
use runtime::spec::{Mount, MountKind, Propagation};
use runtime::volumes::files::{self, Occasion, Reader, Share, Source};
use serde::{Deserialize, Serialize};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use swarm_core::model::{
    ContainerSpec, FILES_DIRECTORY, FilesMount, LABEL_FILES_IMAGE, LABEL_PROJECT_PATH, MountChoice, MountSource,
    ProjectMount, Task, clean_path,
};
use swarm_core::store::images::Parts;

/// How long a container may be frozen while the files of its volume are replaced.
const FREEZE_MAX: std::time::Duration = std::time::Duration::from_secs(2);
/// Tasks share a copy of a directory whose tar is this long: about 100 small files. A shorter one is copied faster than mounted.
const SHARED_BYTES_MIN: u64 = 100 << 10;

/// A volume of a container, and the container's version of the files in it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SyncedVolume {
    name: String,
    source: Source,
}

/// What a task's project files come to.
#[derive(Default)]
pub(super) struct Provided {
    /// Of the read-only copies.
    pub mounts: Vec<Mount>,
    pub synced: Vec<SyncedVolume>,
    /// See [`swarm_core::model::TaskStatus::conflicts`].
    pub conflicts: Vec<String>,
}

/// The task with kept volumes at exactly the `VOLUME` paths of this image that it does not mount, and those paths.
pub(super) fn with_image_volumes(task: &Task, image: &Image) -> (Task, Vec<String>) {
    let mut task = task.clone();
    let container = &mut Arc::make_mut(&mut task.spec).container;
    let mut own = container.clone();
    own.mounts.retain(|mount| !mount.is_image_volume());
    let paths: Vec<String> = spec::image_volumes(&own, &image.config.volumes).into_iter().collect();
    container.mounts.retain(|mount| !mount.is_image_volume() || paths.contains(&mount.target));
    container.keep_image_volumes(&task.service_name, &paths);
    (task, paths)
}

impl LocalEngine {
    /// Called when the task's volumes exist.
    pub(super) async fn provide_files(
        &self,
        task: &Task,
        image: &Image,
        rootfs: &Rootfs,
    ) -> Result<Provided, EngineError> {
        let (container, mut provided) = (&task.spec.container, Provided::default());
        let stands_for_a_path = |source: &MountSource| match source {
            MountSource::Volume { name, labels, .. } => labels.contains_key(LABEL_PROJECT_PATH).then(|| name.clone()),
            MountSource::Bind { .. } | MountSource::Tmpfs { .. } => None,
        };
        let writable = container.mounts.iter().filter(|mount| !mount.read_only);
        let directories: Vec<_> =
            writable.filter_map(|mount| Some((stands_for_a_path(&mount.source)?, &mount.target))).collect();
        let record = |target: &str| task.compose.as_ref()?.mounts.iter().find(|it| it.target == target);
        if container.files.is_empty() && directories.is_empty() {
            return Ok(provided);
        }
        let user = if container.user.is_empty() { &image.config.user } else { &container.user };
        let owner = files::owner(&rootfs.path, user);
        for (index, mount) in container.files.iter().enumerate() {
            let (target, in_place) = (clean_path(&mount.target), !mount.file.is_empty());
            let unprivileged_owner = record(&mount.target).map_or((0, 0), |it| (it.uid, it.gid));
            let files = self.files_of(task, mount, index).await?;
            let source =
                Source { directory: files.directory, layers: files.layers, owner, unprivileged_owner, in_place };
            let volume = container.mounts.iter().find(|other| clean_path(&other.target) == target);
            if let Some(MountSource::Volume { name, .. }) = volume.map(|volume| &volume.source) {
                let found = self.volumes.sync_files(name, source.clone(), "", Occasion::Prepare).await;
                let inside = |path: String| if in_place { target.clone() } else { format!("{target}{path}") };
                provided.conflicts.extend(found.map_err(|error| line(&error))?.into_iter().map(inside));
                provided.synced.push(SyncedVolume { name: name.clone(), source });
                continue;
            }
            // Beside the container's root, with which it is removed.
            let place = rootfs.path.with_file_name(format!("files-{index}"));
            let points = mount_points(container, image, &target);
            // An overlay cannot be ID-mapped.
            let shared_as =
                (files.is_large && !in_place && rootfs.ids.0.is_none()).then(|| Parts::of(&mount.image).name());
            let (engine, id) = (self.clone(), container_id(task.id));
            let copy = move || engine.read_only_copy(&id, &source, &place, shared_as.as_deref(), &points);
            let copied = blocking(move || Ok(copy())).await?;
            let directory = copied.map_err(|error| EngineError(format!("cannot copy {}: {error}", mount.source)))?;
            let kind = match in_place {
                true => MountKind::Within { directory, path: PathBuf::from(&mount.file) },
                false => MountKind::Bind { source: directory, propagation: Propagation::Rprivate },
            };
            provided.mounts.push(Mount { target: target.into(), kind, read_only: true });
        }
        for (name, target) in directories {
            let data = self.volumes.inspect(&name).await.map_err(|error| line(&error))?.mountpoint;
            let record = record(target).filter(|it| it.choice == MountChoice::Volume);
            set_owner(&data, owner, record)
                .map_err(|error| EngineError(format!("cannot set the owner of volume {name}: {error}")))?;
        }
        Ok(provided)
    }

    /// The files of the task's mount with this index. Those of two layers are mounted until the task is removed.
    async fn files_of(&self, task: &Task, mount: &FilesMount, index: usize) -> Result<Files, EngineError> {
        let failed = |why: &str| EngineError(format!("cannot mount {}: {why}", mount.source));
        let id = mount.image.split_once('@').map_or("", |(_, id)| id);
        let image = self.images.inspect(id).map_err(|error| failed(&error.one_line()))?;
        let layers = Vec::from_iter(self.images.layer_directories(&image).iter().map(|it| it.join(FILES_DIRECTORY)));
        let is_large = self.images.base_tar_bytes(&image) >= Some(SHARED_BYTES_MIN);
        let is_files = image.config.labels.contains_key(LABEL_FILES_IMAGE);
        let directory = match layers.as_slice() {
            [only] if is_files => only.clone(),
            [_, _] if is_files => {
                let (images, container) = (self.images.clone(), container_id(task.id));
                let attach = move || Ok(images.attach_image(&container, &format!("source-{index}"), &image));
                blocking(attach).await?.map_err(|error| failed(&error.one_line()))?.join(FILES_DIRECTORY)
            }
            _ => return Err(failed("its image does not hold project files")),
        };
        // A layer from somebody else may have a link in its place.
        if layers.iter().any(|layer| layer.is_symlink()) {
            return Err(failed("its image does not hold project files"));
        }
        Ok(Files { directory, layers, is_large })
    }

    /// Gives a container the source's files with these mount points in them, at or below `place`, and returns where. With
    /// `shared_as`, the name of their image, they are an overlay on a copy that other tasks have too. Blocks.
    fn read_only_copy(
        &self,
        container: &str,
        source: &Source,
        place: &Path,
        shared_as: Option<&str>,
        points: &[(PathBuf, bool)],
    ) -> std::io::Result<PathBuf> {
        let add_points =
            |to: &Path| points.iter().try_for_each(|(path, is_file)| files::mount_point(to, path, *is_file));
        let Some(image_name) = shared_as else {
            files::copy(source, place)?;
            return add_points(place).map(|()| place.to_owned());
        };
        let share = self.shared_files.take(image_name, source, &place.with_extension("users"))?;
        let edit = |overlay: &Path| share.apply(source, overlay).and_then(|()| add_points(&Share::files_in(overlay)));
        let name = place.file_name().unwrap_or_default().to_string_lossy();
        let overlay = self.images.attach_overlay(container, &name, std::slice::from_ref(&share.lower), edit);
        Ok(Share::files_in(&overlay.map_err(|error| std::io::Error::other(error.one_line()))?))
    }

    /// Brings the container's volumes to its version of the files.
    pub(super) async fn sync_files_for_start(&self, id: &str, notes: &Notes) -> Result<(), EngineError> {
        for SyncedVolume { name, source } in &notes.synced {
            let running = self.running_readers(name).await;
            // So that they never read the new files before their own are pinned. One that is frozen already refuses.
            let mut frozen = Vec::new();
            for other in running.iter().filter(|other| other.needs_pins(source)) {
                frozen.extend(self.containers.freeze_for(&other.id, FREEZE_MAX).await);
            }
            self.volumes.sync_files(name, source.clone(), id, Occasion::Start).await.map_err(|error| line(&error))?;
            self.pin_other_versions(name, source, running).await;
        }
        Ok(())
    }

    /// After a container has ended, brings its volumes back to the version of the newest one that still runs there. So a
    /// failed migration or update does not leave its files to the tasks that go on serving.
    pub(super) async fn sync_files_after_exit(&self, id: &str) {
        let Ok(ended) = self.containers.spec(id) else { return };
        for SyncedVolume { name, .. } in Notes::of(&ended).synced {
            let running = self.running_readers(&name).await;
            let Some(newest) = running.iter().max_by_key(|one| one.started_at_ms) else { continue };
            let source = newest.reader.source.clone();
            match self.volumes.sync_files(&name, source.clone(), &newest.id, Occasion::After(id.to_owned())).await {
                Ok(_) => self.pin_other_versions(&name, &source, running).await,
                Err(error) => {
                    tracing::warn!(volume = name, error = %line(&error), "failed to restore the running version of its files")
                }
            }
        }
    }

    /// The containers that run with project files in this volume.
    async fn running_readers(&self, name: &str) -> Vec<Running> {
        let Ok(volume) = self.volumes.inspect(name).await else { return Vec::new() };
        let is_volume =
            |mount: &&Mount| matches!(&mount.kind, MountKind::Bind { source, .. } if *source == volume.mountpoint);
        let mut running = Vec::new();
        for id in self.containers.binding(&volume.mountpoint).unwrap_or_default() {
            if let Ok(Status::Running { pid, started_at_ms } | Status::Paused { pid, started_at_ms }) =
                self.containers.status(&id).await
                && let Ok(spec) = self.containers.spec(&id)
                && let Some(SyncedVolume { source, .. }) =
                    Notes::of(&spec).synced.into_iter().find(|synced| synced.name == name)
            {
                let target = spec.mounts.iter().find(is_volume).map(|mount| mount.target.display().to_string());
                let copies = spec.rootfs.with_file_name("pinned").join(name);
                running.push(Running {
                    id,
                    started_at_ms,
                    reader: Reader { pid, target: target.unwrap_or_default(), source, copies },
                });
            }
        }
        running
    }

    /// The volume has just got the version `present`, and containers of another one go on seeing their own.
    async fn pin_other_versions(&self, name: &str, present: &Source, running: Vec<Running>) {
        for Running { id, reader, .. } in running.into_iter().filter(|one| one.needs_pins(present)) {
            // It may have ended meanwhile, and that must not keep the other container from starting.
            if let Err(error) = self.volumes.pin_files(name, reader).await {
                tracing::warn!(container = id, error = %line(&error), "failed to keep its version of the project's files");
            }
        }
    }
}

/// Where a node has one version of a project's files.
struct Files {
    directory: PathBuf,
    /// See [`Source::layers`].
    layers: Vec<PathBuf>,
    is_large: bool,
}

struct Running {
    id: String,
    started_at_ms: u64,
    reader: Reader,
}

impl Running {
    /// A file that is mounted by itself is rewritten in place, so nothing would ever uncover it again.
    fn needs_pins(&self, present: &Source) -> bool {
        self.reader.source.version() != present.version() && !self.reader.source.in_place
    }
}

/// Makes a volume as usable as the directory in the checkout: an empty one gets that directory's owner and mode, and a
/// `user` other than root can write to it.
fn set_owner(data: &Path, user: (u32, u32), record: Option<&ProjectMount>) -> std::io::Result<()> {
    let (present, is_empty) = (data.metadata()?.uid(), data.read_dir()?.next().is_none());
    let record = record.filter(|it| is_empty && [0, it.uid].contains(&present));
    if let Some(record) = record.filter(|it| present == 0 && it.mode != 0) {
        std::fs::set_permissions(data, std::fs::Permissions::from_mode(record.mode))?;
    }
    let (uid, gid) = match record {
        _ if user.0 != 0 && (present == 0 || record.is_some()) => user,
        Some(record) if present == 0 && (record.uid, record.gid) != (0, 0) => (record.uid, record.gid),
        Some(_) | None => return Ok(()),
    };
    std::os::unix::fs::chown(data, Some(uid), Some(gid))
}

/// The container's other mounts below `target`, relative to it, and whether each is a file. The runtime cannot create
/// them in a read-only mount.
fn mount_points(container: &ContainerSpec, image: &Image, target: &str) -> Vec<(PathBuf, bool)> {
    let is_file = |source: &MountSource| matches!(source, MountSource::Bind { path, .. } if Path::new(path).is_file());
    let files = container.files.iter().map(|files| (files.target.clone(), !files.file.is_empty()));
    let all = files
        .chain(container.mounts.iter().map(|mount| (mount.target.clone(), is_file(&mount.source))))
        .chain(contents::places(container).map(|place| (place, true)))
        .chain(image.config.volumes.iter().map(|path| (path.clone(), false)));
    let below = |(path, is_file): (String, bool)| {
        let relative = clean_path(&path).strip_prefix(target)?.strip_prefix('/').map(PathBuf::from)?;
        Some((relative, is_file))
    };
    all.filter_map(below).collect()
}
