//! The names that stacks have had. Feature level 5.

use crate::WallTime;
use serde::{Deserialize, Serialize};

/// One rename of a stack. The cluster keeps it for good, because backups and hostnames outlive the stack's own record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackRename {
    pub from: String,
    pub to: String,
    /// With `index`, it tells the backups from before the rename from those after it. 0 until the cluster is first restored.
    pub epoch: WallTime,
    /// The store's log index.
    pub index: u64,
    /// The former names of the volumes that were renamed with it.
    pub volumes: Vec<String>,
}

impl StackRename {
    /// The new name of one of the stack's parts. One that does not begin with the stack's name stays as it is.
    pub fn new_name(&self, old: &str) -> String {
        with_prefix(old, &self.from, &self.to)
    }

    /// The inverse of [`Self::new_name`].
    pub fn old_name(&self, new: &str) -> String {
        with_prefix(new, &self.to, &self.from)
    }
}

fn with_prefix(name: &str, old: &str, new: &str) -> String {
    let key = name.strip_prefix(old).and_then(|rest| rest.strip_prefix('_'));
    key.map_or_else(|| name.to_owned(), |key| format!("{new}_{key}"))
}
