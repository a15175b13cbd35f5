//! The root file systems of containers: an overlay of the image's layers with a writable one on top, in
//! `snapshots/<container>/{snapshot.json,upper,work,rootfs}`, mounted on `rootfs`.
//!
//! They outlive this process: the mounts stay, and the directory says what they are. What a container
//! writes to its root is gone with it, and is not kept over a restart of the host; volumes are for that.

mod attached;

use super::digest::Digest;
use super::disk::{self, Scratch};
use super::error::{ImageError, Result};
use super::layer::overlay::{self, Overlay};
use super::store::{Image, ImageStore, Inner, State};
use crate::userns::{self, IdMap, IdRange, Pool};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::PoisonError;

/// Characters of a container id; ids have 64.
const CONTAINER_ID_LENGTH_MAX: usize = 128;

/// A mounted root.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rootfs {
    /// Where it is mounted.
    pub path: PathBuf,
    /// What the container has written, as overlayfs keeps it.
    pub upper: PathBuf,
    pub image_id: Digest,
    /// The owners at `path` are the host's IDs; those in `upper` are the container's.
    pub ids: IdMap,
}

/// A root that was prepared and not released.
#[cfg(test)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prepared {
    pub container_id: String,
    pub image_id: Digest,
    pub path: PathBuf,
    /// False after the host restarted: what was written is gone unless it is kept, and preparing again starts anew.
    pub mounted: bool,
}

/// The directories of an overlay (kernel documentation, filesystems/overlayfs.rst).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RootParts {
    /// Of the image's layers, topmost first.
    pub lower: Vec<PathBuf>,
    /// What the container has written.
    pub upper: PathBuf,
    pub work: PathBuf,
}

/// `snapshot.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotMeta {
    pub container_id: String,
    pub image: Digest,
    pub chain_ids: Vec<Digest>,
    /// The layers of its other mounts; see [`ImageStore::attach_image`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub attached: Vec<Digest>,
    /// What the container has written outlives a reboot.
    #[serde(default)]
    pub kept: bool,
    /// The host IDs of its user namespace. They are allocated for as long as this record exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id_range: Option<IdRange>,
}

/// Loads what is on disk into `state`. A directory appears with its file in it, so one that cannot be read is damage.
pub(crate) fn read_all(dir: &Path, state: &mut State) -> Result<()> {
    for name in disk::names(dir)? {
        let (root, id) = (dir.join(&name), name.to_string_lossy().into_owned());
        let path = root.join("snapshot.json");
        let error = match fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice::<SnapshotMeta>(&bytes)?)) {
            Ok(meta) => {
                state.snapshots.insert(meta.container_id.clone(), meta);
                continue;
            }
            Err(error) => error,
        };
        let mounted = !overlay::mounts_below(&root)?.is_empty();
        if error.kind() == std::io::ErrorKind::NotFound && !mounted {
            disk::remove_tree(&root)?;
            continue;
        }
        let until = if mounted { "; until then no image layer is deleted" } else { "" };
        tracing::error!(
            path = %path.display(),
            %error,
            "damaged container: remove it with \"swarm rm -f {id}\", which deletes its files outside volumes{until}"
        );
        state.damaged_roots.insert(id, mounted);
    }
    Ok(())
}

impl ImageStore {
    /// Mounts a root file system made from `image` for a container. Blocks.
    ///
    /// Again for the same container and image it gives the mounted root as it is, or a new one if the
    /// host restarted meanwhile.
    /// Errors: [`ImageError::NotFound`] if the image was removed, [`ImageError::SnapshotExists`],
    /// [`ImageError::Damaged`], [`ImageError::DiskFull`].
    pub fn prepare(&self, container_id: &str, image: &Image) -> Result<Rootfs> {
        self.prepare_as(container_id, image, false, None)
    }

    /// The root of a container that was prepared to be kept, mounted again if the host restarted meanwhile; its image may
    /// be gone. Blocks.
    /// Errors: [`ImageError::NotFound`] when none was prepared, [`ImageError::Damaged`].
    pub fn remount(&self, container_id: &str) -> Result<Rootfs> {
        check_id(container_id)?;
        let _turn = Turn::wait(&self.inner, container_id);
        self.check_undamaged(container_id)?;
        let known = self.inner.state().snapshots.get(container_id).filter(|meta| meta.kept).cloned();
        let meta = known.ok_or_else(|| ImageError::NotFound { name: format!("of container {container_id}") })?;
        self.inner.mount_snapshot(&meta, true)
    }

    /// As [`Self::prepare`]. What a `kept` root has written stays across reboots until it is released; see
    /// [`Self::remount`]. With a pool the root is ID-mapped to a free range of it, which stays
    /// allocated until the root is released.
    pub fn prepare_as(&self, container_id: &str, image: &Image, kept: bool, pool: Option<Pool>) -> Result<Rootfs> {
        check_id(container_id)?;
        let _turn = Turn::wait(&self.inner, container_id);
        self.check_undamaged(container_id)?;
        let (meta, existed) = self.reserve(container_id, &image.id, kept, pool)?;
        let result = self.inner.mount_snapshot(&meta, existed);
        if result.is_err() && !existed {
            self.inner.state().snapshots.remove(container_id);
            self.inner.discard(&self.inner.snapshots_dir().join(container_id))?;
        }
        result
    }

    /// Unmounts and deletes the root of a container. None there is fine. Blocks.
    pub fn release(&self, container_id: &str) -> Result<()> {
        check_id(container_id)?;
        let _turn = Turn::wait(&self.inner, container_id);
        let dir = self.inner.snapshots_dir().join(container_id);
        // The mount table has a line for each container, and a release precedes every task's start.
        if !matches!(dir.try_exists(), Ok(false)) {
            for path in overlay::mounts_below(&dir)?.iter().rev() {
                overlay::unmount(path)?;
            }
        }
        let gone = self.inner.take_away(&dir)?;
        let forgotten = {
            let mut state = self.inner.state();
            let meta = state.snapshots.remove(container_id);
            meta.iter().for_each(|meta| state.usage.touch(&meta.image));
            let damaged = state.damaged_roots.remove(container_id).is_some();
            let is_unnamed = |layer: &Digest| !state.catalog.layers().into_iter().any(|named| named == layer);
            damaged
                || meta
                    .is_some_and(|m| !state.catalog.images.contains_key(&m.image) || m.attached.iter().any(is_unnamed))
        };
        disk::remove_tree(&gone)?;
        if forgotten { self.inner.collect_layers() } else { Ok(()) }
    }

    /// How many containers have a root of each image that is in use.
    pub fn image_users(&self) -> BTreeMap<Digest, usize> {
        let mut users = BTreeMap::new();
        for root in self.inner.state().snapshots.values() {
            *users.entry(root.image.clone()).or_default() += 1;
        }
        users
    }

    /// All roots that were prepared and not released, also by an earlier process.
    #[cfg(test)]
    pub fn list_prepared(&self) -> Result<Vec<Prepared>> {
        let metas: Vec<SnapshotMeta> = self.inner.state().snapshots.values().cloned().collect();
        let mounts = overlay::mounts_below(&self.inner.snapshots_dir())?;
        let prepared = |meta: SnapshotMeta| {
            let path = self.inner.snapshots_dir().join(&meta.container_id).join("rootfs");
            Prepared { mounted: mounts.contains(&path), path, container_id: meta.container_id, image_id: meta.image }
        };
        Ok(metas.into_iter().map(prepared).collect())
    }

    /// What the root of a container is made of; `None` when none was prepared.
    pub fn parts(&self, container_id: &str) -> Option<RootParts> {
        let meta = self.inner.state().snapshots.get(container_id).cloned()?;
        Some(RootParts {
            lower: meta.chain_ids.iter().rev().map(|id| self.inner.layers.diff_dir(id)).collect(),
            upper: self.inner.snapshots_dir().join(container_id).join("upper"),
            work: self.inner.snapshots_dir().join(container_id).join("work"),
        })
    }

    fn check_undamaged(&self, container_id: &str) -> Result<()> {
        if !self.inner.state().damaged_roots.contains_key(container_id) {
            return Ok(());
        }
        let path = self.inner.snapshots_dir().join(container_id).join("snapshot.json");
        Err(ImageError::BadStoreFile {
            path,
            reason: "remove the container and create it again, which deletes its files outside volumes".to_owned(),
        })
    }

    /// From here on the layers stay.
    fn reserve(
        &self,
        container_id: &str,
        image: &Digest,
        kept: bool,
        pool: Option<Pool>,
    ) -> Result<(SnapshotMeta, bool)> {
        let mut taken = if pool.is_some() { userns::reserved_on_host()? } else { Vec::new() };
        let mut state = self.inner.state();
        if let Some(there) = state.snapshots.get(container_id) {
            if there.image != *image || there.id_range.is_some() != pool.is_some() {
                let image = there.image.to_string();
                return Err(ImageError::SnapshotExists { id: container_id.to_owned(), image });
            }
            return Ok((there.clone(), true));
        }
        let record = state.catalog.images.get(image).ok_or_else(|| ImageError::NotFound { name: image.to_string() })?;
        taken.extend(state.snapshots.values().filter_map(|meta| meta.id_range).map(IdRange::ids));
        let meta = SnapshotMeta {
            container_id: container_id.to_owned(),
            image: image.clone(),
            chain_ids: record.chain_ids.clone(),
            attached: Vec::new(),
            kept,
            id_range: pool.map(|pool| pool.choose(container_id, &taken)).transpose()?,
        };
        state.snapshots.insert(container_id.to_owned(), meta.clone());
        Ok((meta, false))
    }
}

impl Inner {
    fn mount_snapshot(&self, meta: &SnapshotMeta, existed: bool) -> Result<Rootfs> {
        let dir = self.snapshots_dir().join(&meta.container_id);
        let (upper, work, path) = (dir.join("upper"), dir.join("work"), dir.join("rootfs"));
        let ids = IdMap(meta.id_range);
        let rootfs = Rootfs { path: path.clone(), upper: upper.clone(), image_id: meta.image.clone(), ids };
        if existed {
            if overlay::mounts_below(&path)?.contains(&path) {
                return Ok(rootfs);
            }
            if !meta.kept {
                self.discard(&dir)?;
            }
        }
        if let Some(missing) = meta.chain_ids.iter().find(|id| self.layers.get(id).is_none()) {
            return Err(ImageError::Damaged { name: meta.image.to_string(), layer: missing.short().to_owned() });
        }
        let mut lower: Vec<PathBuf> = meta.chain_ids.iter().rev().map(|id| self.layers.diff_dir(id)).collect();
        if lower.is_empty() {
            lower.push(self.dir.join("empty"));
        }
        // They appear together, so a kept one has all of them or was never made.
        let is_new = !(existed && meta.kept && dir.is_dir());
        if is_new {
            self.make_directories(meta, &dir)?;
        }
        let overlay = Overlay { lower: &lower, upper: &upper, work: &work, kept: meta.kept };
        match meta.id_range {
            Some(range) => userns::kernel::mapped_overlay(&overlay, &self.dir, &path, range)?.attach(&path)?,
            None => overlay.mount(&path)?,
        }
        if is_new && let Err(error) = ids.as_root(|| crate::rootfs::initialize(&path)) {
            overlay::unmount(&path)?;
            return Err(ImageError::io("cannot create the standard files in", &path, error));
        }
        Ok(rootfs)
    }

    /// Renames a directory to where it is deleted in peace; a process killed meanwhile leaves it for the next start.
    fn take_away(&self, dir: &Path) -> Result<PathBuf> {
        let gone = disk::fresh_path(&self.tmp, "snapshot");
        match fs::rename(dir, &gone) {
            Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(ImageError::io("cannot remove", dir, e)),
            Ok(()) | Err(_) => Ok(gone),
        }
    }

    fn discard(&self, dir: &Path) -> Result<()> {
        disk::remove_tree(&self.take_away(dir)?)
    }

    /// All at once, by a rename.
    fn make_directories(&self, meta: &SnapshotMeta, dir: &Path) -> Result<()> {
        let scratch = Scratch::directory(&self.tmp, "snapshot")?;
        for sub in ["upper", "work", "rootfs"] {
            disk::make_dir(&scratch.path().join(sub))?;
        }
        let upper = scratch.path().join("upper");
        // The overlay shows the upper directory's mode. As in Docker, a layer's entry for its root does not count.
        fs::set_permissions(&upper, std::os::unix::fs::PermissionsExt::from_mode(0o755))
            .map_err(|e| ImageError::io("cannot set the mode of", &upper, e))?;
        let file = scratch.path().join("snapshot.json");
        let json = serde_json::to_vec(meta).map_err(|e| ImageError::io("cannot write", &file, e.into()))?;
        disk::write_atomic(&file, &json)?;
        fs::rename(scratch.path(), dir).map_err(|e| ImageError::io("cannot create", dir, e))?;
        scratch.keep();
        disk::sync_dir(&self.snapshots_dir())
    }
}

/// It becomes the name of a directory.
fn check_id(id: &str) -> Result<()> {
    let ok = !id.is_empty()
        && id.len() <= CONTAINER_ID_LENGTH_MAX
        && id.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-' | b'.'))
        && !id.starts_with('.');
    if ok { Ok(()) } else { Err(ImageError::BadContainerId { id: id.chars().take(CONTAINER_ID_LENGTH_MAX).collect() }) }
}

/// One operation on a container's root at a time.
struct Turn<'a> {
    inner: &'a Inner,
    id: String,
}

impl<'a> Turn<'a> {
    fn wait(inner: &'a Inner, id: &str) -> Self {
        let mut state = inner.state();
        while state.busy.contains(id) {
            state = inner.snapshot_idle.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        state.busy.insert(id.to_owned());
        Self { inner, id: id.to_owned() }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.inner.state().busy.remove(&self.id);
        self.inner.snapshot_idle.notify_all();
    }
}
