//! Keeps a pasted file with its stack, and the earlier ones with their revisions.

use super::outcome::Purpose;
use super::{Deployment, Refusal};
use crate::model::{PastedFile, Stack, StackRevision};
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
    /// The stack's file once `revisions` replace those of `old`. A revision that is no longer the newest takes its file
    /// along if the cluster `keeps_earlier` ones, and a rollback brings that back.
    pub fn after(
        &self,
        old: Option<&Stack>,
        revisions: &mut [StackRevision],
        keeps_earlier: bool,
        restores: Option<u64>,
        purpose: &Purpose,
    ) -> Option<PastedFile> {
        let (newest, earlier) = revisions.split_first_mut()?;
        let present = old.and_then(|old| old.pasted.as_ref());
        let last_number = old.and_then(|old| old.revisions.first()).map_or(0, |last| last.number);
        for closed in earlier.iter_mut().filter(|revision| keeps_earlier && revision.number >= last_number) {
            closed.pasted = present.cloned();
        }

        match self {
            Self::Yes(Some(file)) => Some(PastedFile { revision: newest.number, ..file.clone() }),
            // Whoever no longer wants the file stored may have put a password into it.
            Self::Yes(None) => {
                earlier.iter_mut().for_each(|revision| revision.pasted = None);
                None
            }
            Self::No => {
                let restored = earlier.iter().find(|revision| Some(revision.number) == restores);
                restored.and_then(|restored| brought_back(restored, newest, purpose)).or_else(|| present.cloned())
            }
        }
    }
}

/// The file of the revision `restored`. It describes `newest` only if it described that one, and all of it came back.
fn brought_back(restored: &StackRevision, newest: &StackRevision, purpose: &Purpose) -> Option<PastedFile> {
    let file = restored.pasted.clone()?;
    // The cluster's own rollback of a failed release may leave some services as they are.
    let is_whole = matches!(purpose, Purpose::Rollback) || restored.is_same_version(newest);
    let is_exact = file.revision == restored.number && is_whole;
    Some(PastedFile { revision: if is_exact { newest.number } else { file.revision }, ..file })
}

impl Deployment {
    pub fn kept_file(&self) -> Option<&PastedFile> {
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
