//! Further overlays of a container, beside its root. They are unmounted and deleted with the root.

use super::super::digest::chain_ids;
use super::super::disk;
use super::super::error::{ImageError, Result};
use super::super::layer::overlay::Overlay;
use super::super::store::{Image, ImageStore};
use super::{Turn, check_id};
use nix::mount::{MsFlags, mount};
use std::path::{Path, PathBuf};

impl ImageStore {
    /// Mounts the layers of another image for a container whose root is prepared, and returns where. The layers stay until the
    /// root is released, even if the image is removed. Blocks.
    pub fn attach_image(&self, container_id: &str, name: &str, image: &Image) -> Result<PathBuf> {
        check_id(container_id)?;
        let _turn = Turn::wait(&self.inner, container_id);
        let layers = chain_ids(&image.diff_ids);
        let meta = {
            let mut state = self.inner.state();
            state.image(&image.id)?;
            let missing = || ImageError::NotFound { name: format!("of container {container_id}") };
            let meta = state.snapshots.get_mut(container_id).ok_or_else(missing)?;
            meta.attached.extend(layers.iter().cloned());
            meta.clone()
        };
        let file = self.inner.snapshots_dir().join(container_id).join("snapshot.json");
        let json = serde_json::to_vec(&meta).map_err(|error| ImageError::io("cannot write", &file, error.into()))?;
        disk::write_atomic(&file, &json)?;
        let lower: Vec<PathBuf> = layers.iter().rev().map(|id| self.inner.layers.diff_dir(id)).collect();
        self.attach_overlay(container_id, name, &lower, |_| Ok(()))
    }

    /// Mounts `lower`, topmost first, for a container whose root is prepared. `edit` may change what the mount shows, after
    /// which it is read-only. Returns where it is. Blocks.
    pub fn attach_overlay(
        &self,
        container_id: &str,
        name: &str,
        lower: &[PathBuf],
        edit: impl FnOnce(&Path) -> std::io::Result<()>,
    ) -> Result<PathBuf> {
        check_id(container_id)?;
        let directory = self.inner.snapshots_dir().join(container_id).join(name);
        let [upper, work, merged] = ["upper", "work", "merged"].map(|part| directory.join(part));
        [&directory, &upper, &work, &merged].into_iter().try_for_each(|path| disk::make_dir(path))?;
        Overlay { lower, upper: &upper, work: &work, kept: false }.mount(&merged)?;
        edit(&merged).map_err(|error| ImageError::io("cannot write to", &merged, error))?;
        let flags = MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY;
        let remounted = mount(None::<&str>, &merged, None::<&str>, flags, None::<&str>);
        remounted.map_err(|error| ImageError::io("cannot make read-only", &merged, error.into()))?;
        Ok(merged)
    }

    /// The length of the tar of an image's lowest layer, which grows with both the number and the size of its files.
    pub fn base_tar_bytes(&self, image: &Image) -> Option<u64> {
        self.inner.layers.get(chain_ids(&image.diff_ids).first()?)?.tar_bytes
    }

    /// A place for directories that several containers' overlays have in common, on the file system of their roots.
    pub fn shared_directory(&self) -> PathBuf {
        self.inner.dir.join("shared")
    }
}
