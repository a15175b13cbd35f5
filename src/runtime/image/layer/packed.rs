//! In which compressed forms registries have a layer: then it need neither be packed nor sent again. Written only of what
//! was unpacked from, or packed from, the layer itself.

use super::LayerStore;
use crate::image::digest::Digest;
use crate::image::disk;
use crate::image::error::{ImageError, Result};
use serde::{Deserialize, Serialize};

/// Forms of a layer and repositories of a form that are remembered, the newest.
const FORMS_MAX: usize = 8;
const REPOSITORIES_MAX: usize = 16;

/// The file beside `layer.json`.
const FILE: &str = "packed.json";

/// A compressed form of a layer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Packed {
    pub digest: Digest,
    /// Bytes.
    pub size: u64,
    pub media_type: String,
    /// Where it is: `host:5000/team/web`.
    pub repositories: Vec<String>,
}

impl LayerStore {
    /// The forms that are known, newest first; none when they can't be read, as everything works without.
    pub(crate) fn packed(&self, chain_id: &Digest) -> Vec<Packed> {
        let bytes = std::fs::read(self.layer_dir(chain_id).join(FILE)).ok();
        bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
    }

    /// Remembers that a repository has the layer in this form.
    pub(crate) fn remember_packed(&self, chain_id: &Digest, mut form: Packed) -> Result<()> {
        let mut forms = self.packed(chain_id);
        if let Some(at) = forms.iter().position(|known| known.digest == form.digest) {
            let before = forms.remove(at).repositories.into_iter();
            let before: Vec<String> = before.filter(|known| !form.repositories.contains(known)).collect();
            form.repositories.extend(before);
        }
        form.repositories.truncate(REPOSITORIES_MAX);
        forms.insert(0, form);
        forms.truncate(FORMS_MAX);
        let path = self.layer_dir(chain_id).join(FILE);
        let new = disk::fresh_path(&self.layer_dir(chain_id), FILE);
        // Not synced: what is lost with the power is found out again.
        let write =
            || fsutil::replace(&path, &new, &serde_json::to_vec(&forms)?, fsutil::DEFAULT_MODE, fsutil::Fsync::Never);
        write().map_err(|e| ImageError::io("cannot write", &path, e))
    }
}
