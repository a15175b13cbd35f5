//! The paths in which a version of a project's files may differ from its base layer.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::{fs, io};
use swarm_model::model::FILES_DEPTH_MAX;

/// Marks a directory of a layer that hides the one below.
const OPAQUE: &str = "trusted.overlay.opaque";

/// A directory's tree of changes.
#[derive(Clone, Debug, Default)]
pub(super) struct Changes {
    /// Nothing at or below this path is known to be as in the base.
    pub is_replaced: bool,
    pub below: BTreeMap<OsString, Changes>,
}

impl Changes {
    /// Adds what the directory of an upper layer has: new and changed entries, and the whiteouts of removed ones.
    pub fn add(&mut self, path: &Path, depth: usize) -> io::Result<()> {
        let Some(meta) = fsutil::if_present(fs::symlink_metadata(path))? else { return Ok(()) };
        self.is_replaced |= !meta.is_dir() || depth > FILES_DEPTH_MAX || xattr::get(path, OPAQUE)?.is_some();
        if self.is_replaced {
            self.below.clear();
            return Ok(());
        }
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            self.below.entry(entry.file_name()).or_default().add(&entry.path(), depth + 1)?;
        }
        Ok(())
    }

    /// The names that may differ in the directory with this key of the manifest. `None` if any may.
    pub fn names_in(&self, key: &str) -> Option<Vec<&OsString>> {
        let mut node = self;
        for name in key.split('/').skip(1) {
            match node.below.get(OsStr::new(name)) {
                Some(below) => node = below,
                None => return (!self.covers(key)).then(Vec::new),
            }
        }
        (!node.is_replaced).then(|| node.below.keys().collect())
    }

    /// Whether the entry with this key of the manifest may differ.
    pub fn covers(&self, key: &str) -> bool {
        let mut node = self;
        for name in key.split('/').skip(1) {
            match node.below.get(OsStr::new(name)) {
                Some(below) => node = below,
                // A name that is not UTF-8 has no exact key.
                None => return node.is_replaced || name.contains(char::REPLACEMENT_CHARACTER),
            }
        }
        true
    }
}
