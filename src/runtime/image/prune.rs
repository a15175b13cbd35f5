//! Removing what nobody uses.

use super::digest::Digest;
use super::error::Result;
use super::store::{Image, ImageStore, Removed, remove_from};

/// What pruning did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pruned {
    pub removed: Vec<Removed>,
    /// Bytes of files deleted.
    pub reclaimed: u64,
}

impl ImageStore {
    /// Removes images that no container uses, and that are `wanted` gone: those without a tag, or with `all` every one.
    pub fn prune(&self, all: bool, wanted: impl Fn(&Image) -> bool) -> Result<Pruned> {
        let mut pruned = Pruned::default();
        let before = self.layer_bytes()?;
        {
            let mut state = self.inner.state();
            let mut unused: Vec<Digest> = Vec::new();
            for id in state.catalog.images.keys() {
                let named = !state.catalog.tags_of(id).is_empty();
                let is_used = state.usage.is_held(id) || !state.containers_of(id).is_empty();
                if (all || !named) && !is_used && wanted(&state.image(id)?) {
                    unused.push(id.clone());
                }
            }
            pruned.removed = self.inner.change(&mut state, |catalog| {
                let mut removed = Vec::new();
                for id in &unused {
                    removed.extend(remove_from(catalog, id, None, &[], id.as_str(), true)?);
                }
                Ok(removed)
            })?;
            state.configs.retain(|id, _| !unused.contains(id));
            self.drop_blobs(&state)?;
        }
        self.inner.collect_layers()?;
        pruned.reclaimed = before.saturating_sub(self.layer_bytes()?);
        Ok(pruned)
    }
}
