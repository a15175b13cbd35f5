//! Keeps a pasted file with its stack.

use super::{Deployment, Refusal};
use crate::model::PastedFile;
use crate::spec;

/// It is part of each write of the stack.
const BYTES_MAX: usize = 256 << 10;

/// Whether a deployment comes from a pasted file.
#[derive(Debug)]
pub(super) enum Pasted {
    /// The stack keeps the file that it has, which may be the only copy.
    No,
    /// With the file, if it is to be kept.
    Yes(Option<PastedFile>),
}

impl Pasted {
    pub fn after(&self, old: Option<&PastedFile>, revision: u64) -> Option<PastedFile> {
        match self {
            Self::No => old.cloned(),
            Self::Yes(file) => file.clone().map(|file| PastedFile { revision, ..file }),
        }
    }
}

impl Deployment {
    fn kept_file(&self) -> Option<&PastedFile> {
        self.start.stack_by_name(&self.name)?.pasted.as_ref()
    }

    /// Whether nothing has changed the stack since its kept file was deployed.
    pub fn is_as_pasted(&self) -> bool {
        let revisions = self.start.stack_by_name(&self.name).into_iter().flat_map(|stack| &stack.revisions);
        let mut pasted = revisions.filter(|it| self.kept_file().is_some_and(|file| file.revision == it.number));
        pasted.any(|revision| revision.is_like(&self.before))
    }

    /// Replaces the kept file with `file`, or deletes it if this one `is_kept` no more.
    pub fn paste(&mut self, file: &PastedFile, is_kept: bool) -> Result<(), Refusal> {
        // The file opens without its variables. Left unset, a password would become empty, or a tag its default.
        let words = || file.text.expose().split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let used: std::collections::BTreeSet<&str> = words().chain(["COMPOSE_PROFILES"]).collect();
        let earlier = self.kept_file().into_iter().flat_map(|old| &old.variables);
        let missing =
            earlier.filter(|name| used.contains(name.as_str()) && file.variables.binary_search(name).is_err());
        let missing: Vec<&str> = missing.map(String::as_str).collect();
        if !missing.is_empty() {
            return spec::invalid(format!(
                "these variables were set for the last deploy, and their values are not stored: {}; set them again, or \
                 write NAME= for an empty value",
                missing.join(", ")
            ));
        }
        if is_kept && file.bytes() > BYTES_MAX {
            return spec::invalid(format!(
                "a file of more than {} KiB cannot be kept; deploy it without keeping it",
                BYTES_MAX >> 10
            ));
        }
        self.pasted = Pasted::Yes(is_kept.then(|| file.clone()));
        Ok(())
    }
}
