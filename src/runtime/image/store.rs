//! The store: what is there, what is used, and what may go.

use super::blobs::BlobStore;
use super::catalog::{Catalog, ImageRecord};
use super::config::{CONFIG_BYTES_MAX, ConfigFile, History, ImageConfig};
use super::digest::{Digest, chain_ids};
use super::disk;
use super::error::{ImageError, Result};
use super::layer::{LayerStore, Limits, overlay};
use super::reference::Reference;
use super::registry::{Registries, RegistrySettings, RetryPolicy};
use super::snapshot::SnapshotMeta;
use super::usage::Usage;
use nix::fcntl::{Flock, FlockArg};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

/// How the store reaches registries.
#[derive(Clone, Debug, Default)]
pub struct StoreOptions {
    /// `host`, `host:port` or subnets of registries that may use unverified HTTPS or plain HTTP. Loopback always may.
    pub insecure_registries: Vec<String>,
    /// URLs, or `host[:port]` for HTTPS, asked before docker.io for its images.
    pub mirrors: Vec<String>,
    /// PEM files of certificate authorities trusted beside those of the system.
    pub ca_files: Vec<PathBuf>,
    /// Directories with a subdirectory of certificates for each registry, such as [`super::CERTS_DIRS`].
    pub certs_dirs: Vec<PathBuf>,
    pub retry: RetryPolicy,
}

/// An image of this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    /// Digest of its configuration (the API's `Id`).
    pub id: Digest,
    /// `web:2`, as people write it.
    pub repo_tags: Vec<String>,
    /// `web@sha256:...`.
    pub repo_digests: Vec<String>,
    pub config: ImageConfig,
    /// Digests of the plain layers, lowest first (the API's `RootFS.Layers`).
    pub diff_ids: Vec<Digest>,
    /// Bytes of the files of all layers, also of those shared with other images.
    pub size: u64,
    /// RFC 3339.
    pub created: Option<String>,
    pub history: Vec<History>,
}

/// What removing did, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Removed {
    /// A name is gone.
    Untagged(String),
    /// An image is gone.
    Deleted(Digest),
}

/// The images of one node; clones share it.
#[derive(Clone, Debug)]
pub struct ImageStore {
    pub(crate) inner: Arc<Inner>,
}

#[derive(Debug)]
pub(crate) struct Inner {
    pub dir: PathBuf,
    pub tmp: PathBuf,
    pub blobs: BlobStore,
    pub layers: LayerStore,
    pub registries: Registries,
    state: Mutex<State>,
    /// A container's root is no longer being made or removed.
    pub snapshot_idle: Condvar,
    /// Counts the changes of the catalog.
    pub changes: tokio::sync::watch::Sender<u64>,
    _lock: Flock<File>,
}

/// Held for lookups and for replacing the catalog, never while layers are read, written or deleted.
#[derive(Debug, Default)]
pub(crate) struct State {
    pub catalog: Catalog,
    pub(super) configs: BTreeMap<Digest, Arc<ConfigFile>>,
    pub snapshots: BTreeMap<String, SnapshotMeta>,
    /// Containers whose `snapshot.json` cannot be read, and whether their root is mounted.
    pub damaged_roots: BTreeMap<String, bool>,
    /// Containers whose root is being made or removed.
    pub busy: HashSet<String>,
    pub usage: Usage,
    pins: HashMap<Digest, usize>,
}

/// Keeps layers and blobs from being collected while an operation needs them.
#[derive(Debug)]
pub(crate) struct Pins {
    inner: Arc<Inner>,
    digests: Vec<Digest>,
}

impl Drop for Pins {
    fn drop(&mut self) {
        let mut state = self.inner.state();
        for digest in &self.digests {
            if let Some(count) = state.pins.get_mut(digest) {
                *count -= 1;
                if *count == 0 {
                    state.pins.remove(digest);
                }
            }
        }
    }
}

impl Inner {
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        // Every change is made as a whole, so a panic elsewhere leaves a sound state.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn catalog_path(&self) -> PathBuf {
        self.dir.join("images.json")
    }

    pub(crate) fn snapshots_dir(&self) -> PathBuf {
        self.dir.join("snapshots")
    }

    /// Changes the catalog: on disk first, then in memory; on an error in neither.
    pub(super) fn change<T>(&self, state: &mut State, change: impl FnOnce(&mut Catalog) -> Result<T>) -> Result<T> {
        let mut next = state.catalog.clone();
        let result = change(&mut next)?;
        next.trim_origins();
        if next != state.catalog {
            next.write(&self.catalog_path())?;
            state.catalog = next;
            self.changes.send_modify(|count| *count += 1);
        }
        Ok(result)
    }

    /// Until the result is dropped the layers and blobs stay.
    pub(crate) fn pin(self: &Arc<Self>, mut digests: Vec<Digest>) -> Pins {
        digests.sort();
        digests.dedup();
        let mut state = self.state();
        for digest in &digests {
            *state.pins.entry(digest.clone()).or_default() += 1;
        }
        drop(state);
        Pins { inner: self.clone(), digests }
    }

    /// How many operations need a layer or blob.
    pub(crate) fn pin_count(&self, digest: &Digest) -> usize {
        self.state().pins.get(digest).copied().unwrap_or(0)
    }

    /// Deletes the layers that no image, container or running operation needs.
    pub(crate) fn collect_layers(&self) -> Result<()> {
        let mut removed = Vec::new();
        {
            let state = self.state();
            if state.damaged_roots.values().any(|mounted| *mounted) {
                return Ok(()); // Any layer may be part of that root.
            }
            let mut used: HashSet<&str> = state.catalog.layers().into_iter().map(Digest::hex).collect();
            used.extend(state.snapshots.values().flat_map(|s| s.chain_ids.iter().chain(&s.attached)).map(Digest::hex));
            used.extend(state.pins.keys().map(Digest::hex));
            for hex in self.layers.list()? {
                if !used.contains(hex.as_str()) {
                    removed.push(self.layers.take_away(&hex)?);
                }
            }
        }
        removed.iter().try_for_each(|path| disk::remove_tree(path))
    }

    /// Makes an image with its names durable. Its layers are in the layer store, pinned by the caller.
    pub(crate) fn commit(self: &Arc<Self>, new: NewImage) -> Result<Image> {
        self.commit_with(new, &|_| ())
    }

    /// The same, with a further change of the catalog in the same write.
    pub(super) fn commit_with(self: &Arc<Self>, new: NewImage, also: &dyn Fn(&mut Catalog)) -> Result<Image> {
        let config = ConfigFile::parse(&new.config, new.record.id.short())?;
        // Until the catalog has the image, nothing else says that they are needed.
        let blobs = new.manifest.iter().map(|(digest, _)| digest).chain([&new.record.id]);
        let _pins = self.pin(blobs.cloned().collect());
        self.blobs.put(&new.record.id, &new.config)?;
        if let Some((digest, bytes)) = &new.manifest {
            self.blobs.put(digest, bytes)?;
        }
        disk::sync_file_system(&self.dir)?;
        let mut state = self.state();
        let id = new.record.id.clone();
        let is_new = !state.catalog.images.contains_key(&id);
        let by_digest = new.names.iter().any(|name| name.digest().is_some());
        self.change(&mut state, |catalog| {
            let mut record = new.record;
            if record.manifest.is_none() {
                record.manifest = catalog.images.get(&id).and_then(|old| old.manifest.clone());
            }
            catalog.images.insert(id.clone(), record);
            for name in new.names {
                catalog.origins.copied_tags.remove(&name);
                let names = if name.digest().is_some() { &mut catalog.digests } else { &mut catalog.tags };
                names.insert(name, id.clone());
            }
            also(catalog);
            Ok(())
        })?;
        state.configs.insert(id.clone(), Arc::new(config));
        state.usage.arrived(&id, is_new, by_digest);
        self.save_usage(&mut state);
        state.image(&id)
    }
}

/// What [`Inner::commit`] makes an image of.
pub(crate) struct NewImage {
    pub record: ImageRecord,
    pub config: Vec<u8>,
    pub manifest: Option<(Digest, Vec<u8>)>,
    /// With a tag or with a digest, not both.
    pub names: Vec<Reference>,
}

impl State {
    pub(crate) fn image(&self, id: &Digest) -> Result<Image> {
        let not_found = || ImageError::NotFound { name: id.to_string() };
        let record = self.catalog.images.get(id).ok_or_else(not_found)?;
        let config = self.configs.get(id).ok_or_else(not_found)?;
        Ok(Image {
            id: id.clone(),
            repo_tags: self.catalog.tags_of(id).iter().map(Reference::familiar).collect(),
            repo_digests: self.catalog.digests_of(id).iter().map(Reference::familiar).collect(),
            config: config.to_public(),
            diff_ids: record.diff_ids.clone(),
            size: record.size,
            created: record.created.clone(),
            history: config.history.clone().unwrap_or_default(),
        })
    }

    /// The image of that name, if all of it is known to be here.
    pub(crate) fn image_named(&self, reference: &Reference) -> Option<Image> {
        self.image(self.catalog.id_of(reference)?).ok()
    }

    pub(super) fn containers_of(&self, id: &Digest) -> Vec<String> {
        self.snapshots.values().filter(|s| s.image == *id).map(|s| s.container_id.clone()).collect()
    }
}

impl ImageStore {
    /// The insecure registries and the mirrors.
    pub fn registry_settings(&self) -> RegistrySettings {
        self.inner.registries.settings()
    }

    /// Replaces them for pulls and pushes that start from now on.
    pub fn set_registry_settings(&self, settings: RegistrySettings) {
        self.inner.registries.set_settings(settings);
    }

    /// Opens the store in `dir`, makes it if needed, and clears away what a killed process left.
    ///
    /// Errors: [`ImageError::Locked`] if another process has it; [`ImageError::BadStoreFile`].
    pub fn open(dir: &Path, options: StoreOptions) -> Result<Self> {
        disk::make_dir(dir)?;
        let dir = dir.canonicalize().map_err(|e| ImageError::io("cannot find", dir, e))?;
        let lock = lock(&dir)?;
        let tmp = dir.join("tmp");
        for path in overlay::mounts_below(&tmp)?.iter().rev() {
            overlay::unmount(path)?;
        }
        for sub in ["tmp", "snapshots", "empty"] {
            disk::make_dir(&dir.join(sub))?;
        }
        // Emptied, not recreated: a full disk may have no room for a new directory.
        disk::names(&tmp)?.iter().try_for_each(|name| disk::remove_tree(&tmp.join(name)))?;
        let inner = Inner {
            blobs: BlobStore::new(&dir)?,
            layers: LayerStore::new(dir.join("layers"), tmp.clone(), Limits::default())?,
            registries: Registries::new(options)?,
            state: Mutex::default(),
            snapshot_idle: Condvar::new(),
            changes: tokio::sync::watch::Sender::new(0),
            _lock: lock,
            tmp,
            dir,
        };
        inner.recover()?;
        Ok(Self { inner: Arc::new(inner) })
    }

    /// All images, by id.
    pub fn list(&self) -> Result<Vec<Image>> {
        let state = self.inner.state();
        state.catalog.images.keys().map(|id| state.image(id)).collect()
    }

    /// The number of images.
    pub fn count(&self) -> usize {
        self.inner.state().catalog.images.len()
    }

    /// Finds an image by name, id or the first digits of the id.
    pub fn inspect(&self, name: &str) -> Result<Image> {
        let state = self.inner.state();
        let id = state.catalog.find(name)?.id.clone();
        state.image(&id)
    }

    /// Gives the image `source` the name `target`, taking it from any other image.
    pub fn tag(&self, source: &str, target: &Reference) -> Result<()> {
        let name = match (target.digest(), target.tagged()) {
            (None, Some(name)) => name,
            (Some(_), _) | (None, None) => {
                let reason = "a tag cannot contain a digest";
                return Err(ImageError::BadReference { text: target.familiar(), reason });
            }
        };
        let mut state = self.inner.state();
        let id = state.catalog.find(source)?.id.clone();
        self.inner.change(&mut state, |catalog| {
            catalog.origins.copied_tags.remove(&name);
            catalog.tags.insert(name, id);
            Ok(())
        })
    }

    /// Removes a name, and the image with its layers when it was the last (Docker API `DELETE /images/{name}`).
    /// By id it removes the image; with several tags only when `force`. An image that is the root of a
    /// container stays in any case: `force` then only takes its name.
    pub fn remove(&self, name: &str, force: bool) -> Result<Vec<Removed>> {
        let removed = {
            let mut state = self.inner.state();
            let id = state.catalog.find(name)?.id.clone();
            let named = Reference::parse(name).ok().filter(|r| state.catalog.id_of(r) == Some(&id));
            let mut containers = state.containers_of(&id);
            let mut force = force;
            if state.usage.is_held(&id) {
                if named.as_ref().is_none_or(|name| name.digest().is_some()) {
                    return Err(ImageError::Held { name: name.to_owned() });
                }
                // As with an image in use, only the tag goes.
                force |= containers.is_empty();
                containers.extend(force.then(String::new));
            }
            let removed = self
                .inner
                .change(&mut state, |catalog| remove_from(catalog, &id, named.as_ref(), &containers, name, force))?;
            if removed.contains(&Removed::Deleted(id.clone())) {
                state.configs.remove(&id);
                self.drop_blobs(&state)?;
            }
            removed
        };
        self.inner.collect_layers()?;
        Ok(removed)
    }

    /// Bytes of the files of all layers on disk, each counted once (the API's `LayersSize`).
    pub fn layer_bytes(&self) -> Result<u64> {
        let ids = self.inner.layers.list()?;
        let digests = ids.iter().filter_map(|hex| Digest::parse(&format!("sha256:{hex}")).ok());
        Ok(digests.filter_map(|id| self.inner.layers.get(&id)).map(|meta| meta.size).sum())
    }

    /// Bytes of the files of each layer of an image, lowest first.
    pub fn layer_sizes(&self, image: &Image) -> Vec<u64> {
        let size = |id| self.inner.layers.get(id).map_or(0, |meta| meta.size);
        chain_ids(&image.diff_ids).iter().map(size).collect()
    }

    /// The directories of an image's layers, lowest first. They last as long as the image.
    pub fn layer_directories(&self, image: &Image) -> Vec<std::path::PathBuf> {
        chain_ids(&image.diff_ids).iter().map(|id| self.inner.layers.diff_dir(id)).collect()
    }

    /// Deletes manifests and configurations of images that are gone. What has no digest for a name is being written; what
    /// a killed process left of that goes when the store opens.
    pub(super) fn drop_blobs(&self, state: &State) -> Result<()> {
        let kept = needed_blobs(&self.inner.blobs, &state.catalog);
        for digest in self.inner.blobs.list()? {
            if !kept.contains(&self.inner.blobs.path(&digest)) && !state.pins.contains_key(&digest) {
                self.inner.blobs.remove(&digest)?;
            }
        }
        Ok(())
    }
}

impl Inner {
    /// Brings memory in line with the disk after a start.
    fn recover(&self) -> Result<()> {
        let mut state = self.state();
        state.catalog = Catalog::read(&self.catalog_path())?;
        let mut configs = BTreeMap::new();
        for id in state.catalog.images.keys() {
            match self.blobs.read(id, CONFIG_BYTES_MAX).and_then(|bytes| ConfigFile::parse(&bytes, id.short())) {
                Ok(config) => drop(configs.insert(id.clone(), Arc::new(config))),
                Err(e) => {
                    tracing::warn!(image = %id, error = %e.one_line(), "dropping a damaged image; pull or load it again")
                }
            }
        }
        let damaged: Vec<Digest> =
            state.catalog.images.keys().filter(|id| !configs.contains_key(*id)).cloned().collect();
        damaged.iter().for_each(|id| state.catalog.forget(id));
        // Written even if unchanged, which repairs the file and its copy.
        if let Err(error) = state.catalog.write(&self.catalog_path()) {
            tracing::warn!(error = %error.one_line(), "cannot rewrite the image catalog");
        }
        state.configs = configs;
        state.usage = Usage::read(&self.dir);
        super::snapshot::read_all(&self.snapshots_dir(), &mut state)?;
        let needed = needed_blobs(&self.blobs, &state.catalog);
        drop(state);
        self.blobs.recover(&needed)?;
        self.collect_layers()
    }
}

fn lock(dir: &Path) -> Result<Flock<File>> {
    let path = dir.join("lock");
    let file = std::fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .open(&path)
        .map_err(|e| ImageError::io("cannot open", &path, e))?;
    Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|(_, e)| match e {
        nix::errno::Errno::EWOULDBLOCK => ImageError::Locked { path: dir.to_path_buf() },
        other => ImageError::io("cannot lock", &path, other.into()),
    })
}

fn needed_blobs(blobs: &BlobStore, catalog: &Catalog) -> HashSet<PathBuf> {
    let records = catalog.images.values();
    let documents = catalog.origins.images.values().flat_map(|origin| &origin.documents);
    records.flat_map(|r| [Some(&r.id), r.manifest.as_ref()]).flatten().chain(documents).map(|d| blobs.path(d)).collect()
}

/// The rules of [`ImageStore::remove`]; `named` is set when the user gave a name, not an id.
pub(super) fn remove_from(
    catalog: &mut Catalog,
    id: &Digest,
    named: Option<&Reference>,
    containers: &[String],
    name: &str,
    force: bool,
) -> Result<Vec<Removed>> {
    let in_use = || ImageError::InUse { name: name.to_owned(), containers: containers.to_vec() };
    let mut removed = Vec::new();
    let tags = catalog.tags_of(id);
    if let Some(reference) = named {
        let keep_image = match reference.digest() {
            Some(_) => !tags.is_empty() || catalog.digests_of(id).len() > 1,
            None => tags.len() > 1,
        };
        if !keep_image && !containers.is_empty() && !force {
            return Err(in_use());
        }
        let key = reference.digest().map_or_else(|| reference.clone(), |d| reference.pinned(d.clone()));
        catalog.tags.remove(&key);
        catalog.digests.remove(&key);
        removed.push(Removed::Untagged(key.familiar()));
        // The last tag of a repository takes the digests there with it.
        let of_same = |other: &Reference| other.name() == key.name();
        if key.digest().is_none() && !catalog.tags_of(id).iter().any(of_same) {
            for pinned in catalog.digests_of(id).into_iter().filter(of_same) {
                catalog.digests.remove(&pinned);
                removed.push(Removed::Untagged(pinned.familiar()));
            }
        }
        if keep_image || !containers.is_empty() {
            return Ok(removed);
        }
    } else {
        if !containers.is_empty() {
            return Err(in_use());
        }
        if tags.len() > 1 && !force {
            let references = tags.iter().map(Reference::familiar).collect();
            return Err(ImageError::SeveralNames { name: name.to_owned(), references });
        }
    }
    let rest = catalog.tags_of(id).into_iter().chain(catalog.digests_of(id));
    removed.extend(rest.map(|r| Removed::Untagged(r.familiar())));
    catalog.forget(id);
    removed.push(Removed::Deleted(id.clone()));
    Ok(removed)
}

#[cfg(test)]
#[path = "store_tests.rs"]
mod tests;
