//! What garbage collection needs to know of each image: where it came from, when it was last used, and whether this node
//! holds it for the cluster.
//!
//! It is kept in `usage.json`, which may be lost or fail to be written. An image without an entry counts as one that no
//! registry has and that was just used, and the leader sends the held images again.

use super::digest::Digest;
use super::disk;
use super::error::{ImageError, Result};
use super::reference::Reference;
use super::store::{Image, ImageStore, Inner, Removed, State, remove_from};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;
use swarm_model::image::{Disk, Policy, Stored};

const FILE: &str = "usage.json";
/// A hold outlasts the last list that had it by this long. A new copy is held before the store records it, and a list
/// may come from a deposed leader.
const HOLD_GRACE_MS: i64 = 10 * 60 * 1000;

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Entry {
    /// See [`Stored::fetched`].
    fetched: bool,
    /// Milliseconds since 1970.
    last_used: i64,
    /// When the hold was last renewed.
    held: Option<i64>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Usage {
    /// The cluster that the holds are for.
    cluster: String,
    images: BTreeMap<Digest, Entry>,
    #[serde(skip)]
    changed: bool,
    #[serde(skip)]
    policy: Policy,
    /// The images that were released last, and the log index of that list. An older list does not hold them again.
    #[serde(skip)]
    released: (u64, BTreeSet<String>),
}

fn now_ms() -> i64 {
    i64::try_from(time::OffsetDateTime::now_utc().unix_timestamp_nanos() / 1_000_000).unwrap_or(i64::MAX)
}

impl Usage {
    pub(super) fn read(dir: &Path) -> Self {
        std::fs::read(dir.join(FILE)).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
    }

    /// Records a use. The time always changes, which cancels a removal that was decided before.
    fn used(&mut self, id: &Digest) -> &mut Entry {
        self.changed = true;
        let entry = self.images.entry(id.clone()).or_default();
        let now = now_ms();
        entry.last_used = now + i64::from(now == entry.last_used);
        entry
    }

    pub(super) fn touch(&mut self, id: &Digest) {
        self.used(id);
    }

    /// Records that the image was stored, for the first time if it `is_new`.
    pub(super) fn arrived(&mut self, id: &Digest, is_new: bool, by_digest: bool) {
        let entry = self.used(id);
        entry.fetched = by_digest && (is_new || entry.fetched);
    }

    pub(super) fn is_held(&self, id: &Digest) -> bool {
        self.images.get(id).is_some_and(|entry| entry.held.is_some())
    }
}

impl Inner {
    pub(super) fn save_usage(&self, state: &mut State) {
        let State { usage, catalog, .. } = state;
        if !usage.changed {
            return;
        }
        usage.images.retain(|id, _| catalog.images.contains_key(id));
        let bytes = serde_json::to_vec(usage).unwrap_or_default();
        match disk::write_atomic(&self.dir.join(FILE), &bytes) {
            Ok(()) => usage.changed = false,
            Err(error) => tracing::debug!(error = %error.one_line(), "failed to save when images were used"),
        }
    }
}

impl ImageStore {
    /// When this node collects garbage.
    pub fn gc_policy(&self) -> Policy {
        self.inner.state().usage.policy
    }

    /// Replaces [`ImageStore::gc_policy`].
    pub fn set_gc_policy(&self, policy: Policy) {
        self.inner.state().usage.policy = policy;
    }

    /// Records that the image is about to be used, if it is here.
    pub fn touch(&self, name: &str) {
        let mut state = self.inner.state();
        if let Ok(id) = state.catalog.find(name).map(|record| record.id.clone()) {
            state.usage.touch(&id);
        }
    }

    /// Keeps an image for the cluster. With `only_as`, it was made for the cluster under that name and may go with it.
    pub fn hold(&self, id: &Digest, only_as: Option<&Reference>) -> Result<Image> {
        let mut state = self.inner.state();
        state.image(id)?;
        if let Some(name) = only_as {
            self.inner.change(&mut state, |catalog| Ok(catalog.digests.insert(name.pinned(id.clone()), id.clone())))?;
        }
        let entry = state.usage.used(id);
        entry.held = Some(entry.last_used);
        entry.fetched |= only_as.is_some();
        self.inner.save_usage(&mut state);
        state.image(id)
    }

    /// Takes the list of images that this node holds for `cluster`, which is empty outside of one, and returns those that
    /// it lacks. The list is that of the log `index`. The hold on `released` ends at once.
    pub fn set_held(
        &self,
        cluster: &str,
        index: u64,
        held: &BTreeSet<String>,
        released: &BTreeSet<String>,
    ) -> Vec<String> {
        let mut state = self.inner.state();
        let State { usage, catalog, .. } = &mut *state;
        let has_left = cluster.is_empty() || (!usage.cluster.is_empty() && usage.cluster != cluster);
        usage.changed |= usage.cluster != cluster;
        cluster.clone_into(&mut usage.cluster);
        if !released.is_empty() {
            usage.released = (index, released.clone());
        }
        let (now, mut missing) =
            (now_ms(), if index < usage.released.0 { held - &usage.released.1 } else { held.clone() });
        for id in catalog.images.keys() {
            let known = usage.images.get(id).copied();
            let mut entry = known.unwrap_or(Entry { last_used: now, ..Entry::default() });
            // What it held for an earlier cluster may be the last copy.
            if has_left && entry.held.take().is_some() {
                entry.fetched = false;
            }
            entry.held = match missing.remove(id.as_str()) {
                true => Some(now),
                false => entry.held.filter(|since| now - since < HOLD_GRACE_MS && !released.contains(id.as_str())),
            };
            let stored = |entry: Entry| (entry.fetched, entry.held.is_some());
            usage.changed |= known.map(stored) != Some(stored(entry));
            usage.images.insert(id.clone(), entry);
        }
        self.inner.save_usage(&mut state);
        missing.into_iter().collect()
    }

    /// All images, for garbage collection.
    pub fn gc_report(&self) -> Vec<Stored> {
        let (state, now) = (self.inner.state(), now_ms());
        let mut names: BTreeMap<&Digest, Vec<String>> = BTreeMap::new();
        let of_stacks = state.catalog.origins.stack_tags.values().flatten();
        for (name, id) in state.catalog.tags.iter().chain(of_stacks).chain(&state.catalog.digests) {
            names.entry(id).or_default().push(name.familiar());
        }
        let mounted: BTreeSet<&Digest> = state.snapshots.values().map(|root| &root.image).collect();
        let stored = state.catalog.images.iter().filter_map(|(id, record)| {
            let entry = state.usage.images.get(id)?;
            Some(Stored {
                id: id.to_string(),
                names: names.remove(id).unwrap_or_default(),
                size: record.size,
                last_used: entry.last_used,
                idle: Duration::from_millis(u64::try_from(now - entry.last_used).unwrap_or(0)),
                fetched: entry.fetched,
                held: entry.held.is_some(),
                has_containers: mounted.contains(id),
            })
        });
        stored.collect()
    }

    /// The file system that holds the images.
    pub fn disk(&self) -> Result<Disk> {
        let dir = &self.inner.dir;
        let found = nix::sys::statvfs::statvfs(dir).map_err(|e| ImageError::io("cannot measure", dir, e.into()))?;
        let used = found.blocks().saturating_sub(found.blocks_free());
        Ok(Disk { used: used * found.fragment_size(), available: found.blocks_available() * found.fragment_size() })
    }

    /// Removes an image of an earlier [`ImageStore::gc_report`], unless it has been used, named or held since.
    pub fn collect(&self, reported: &Stored) -> Result<Vec<Removed>> {
        let id = Digest::parse(&reported.id)?;
        let removed = {
            let mut state = self.inner.state();
            let is_idle = |entry: &Entry| entry.held.is_none() && entry.last_used == reported.last_used;
            let names = state.catalog.tags_of(&id).into_iter().chain(state.catalog.digests_of(&id));
            if !state.catalog.images.contains_key(&id)
                || !state.usage.images.get(&id).is_some_and(is_idle)
                || names.into_iter().any(|name| !reported.names.contains(&name.familiar()))
                || !state.containers_of(&id).is_empty()
                // The container that cannot be read may be of this image.
                || !state.damaged_roots.is_empty()
            {
                return Ok(Vec::new());
            }
            let removed = self.inner.change(&mut state, |all| remove_from(all, &id, None, &[], id.as_str(), true))?;
            state.configs.remove(&id);
            self.drop_blobs(&state)?;
            removed
        };
        self.inner.collect_layers()?;
        Ok(removed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::StoreOptions;
    use crate::image::testing::{TarBuilder, TestImage, store};

    fn load(store: &ImageStore) -> Digest {
        let image = TestImage::new(vec![TarBuilder::new().file("a", 0o644, "a").finish()], "");
        store.load(&image.docker_save(&["app:1"])[..]).expect("loads");
        image.id()
    }

    #[test]
    fn a_held_image_survives_removal_pruning_and_a_restart_until_the_node_leaves() {
        let (dir, store) = store();
        let (id, none) = (load(&store), BTreeSet::new());
        let held = BTreeSet::from([id.to_string(), "sha256:other".to_owned()]);
        assert_eq!(store.set_held("one", 1, &held, &none), ["sha256:other"]);
        let path = store.inner.dir.clone();
        drop(store);
        let store = ImageStore::open(&path, StoreOptions::default()).expect("opens");
        store.set_held("one", 1, &none, &none);
        assert_eq!(store.remove("app:1", false).expect("untags"), [Removed::Untagged("app:1".into())]);
        assert!(matches!(store.remove(id.as_str(), true), Err(ImageError::Held { .. })));
        assert_eq!(store.prune(true, |_| true).expect("prunes").removed, []);
        assert_eq!(store.collect(&store.gc_report()[0]).expect("collects"), []);
        store.set_held("one", 3, &none, &held);
        store.set_held("one", 2, &held, &none);
        assert!(!store.gc_report()[0].held, "a list from before the release is late");
        store.set_held("one", 4, &held, &none);
        store.set_held("", 0, &none, &none);
        assert_eq!(store.remove(id.as_str(), false).expect("removes"), [Removed::Deleted(id)]);
        drop(dir);
    }

    #[test]
    fn an_image_that_was_used_or_tagged_after_the_report_is_not_collected() {
        let (_dir, store) = store();
        let id = load(&store);
        let report = || store.gc_report().remove(0);
        let before = report();
        assert!(!before.fetched);
        store.touch("app:1");
        assert_eq!(store.collect(&before).expect("collects"), []);
        let before = report();
        store.tag("app:1", &Reference::parse("mine").expect("a name")).expect("tags");
        assert_eq!(store.collect(&before).expect("collects"), []);
        assert_eq!(store.collect(&report()).expect("collects").last(), Some(&Removed::Deleted(id)));
        assert_eq!(store.layer_bytes().expect("counts"), 0);
    }
}
