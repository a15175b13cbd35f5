//! What is said about a compose file: errors and warnings, each with the place they are about.
//!
//! Owned by `compose`. Collected in one [`Report`] while a file is read, so that one run names all of them.

use super::Dialect;
use super::budget::{Budget, EXPANDED_BYTES_MAX};
use super::local_mounts::Base;
use super::value::Pos;
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::warning::WarningCode;
pub use swarm_model::warning::{Note, Warning};

/// Most errors, and most warnings, kept of one run; a person reads no more, and a hostile file must not grow them without end.
pub(crate) const NOTES_MAX: usize = 1000;
/// Longer paths and messages are cut off.
const NOTE_BYTES_MAX: usize = 4096;

/// Why a file cannot be used. Nothing was made or changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ComposeError(pub Note);

/// A character of a file that looks like another.
#[derive(Debug)]
pub(crate) struct Lookalike {
    pub message: String,
    /// In quotes or a block of text, where it may be meant.
    pub is_quoted: bool,
    /// Where the line's structure is decided, so that the file cannot mean what it seems to.
    pub is_syntax: bool,
}

/// Collects notes.
#[derive(Debug, Default)]
pub(crate) struct Report {
    pub dialect: Dialect,
    pub files: Vec<String>,
    /// Sources of bind mounts that were written as relative paths. The tree has them in absolute form.
    pub relative_sources: BTreeMap<Pos, Base>,
    /// Values that have an anchor: their `x-` key only holds them for aliases.
    pub anchored: BTreeSet<Pos>,
    /// Look-alike characters, reported at the end: as the likely cause if there are errors, else as warnings.
    pub lookalikes: BTreeMap<Pos, Lookalike>,
    /// Variables that were used and have no value.
    pub unset: BTreeSet<String>,
    pub inputs: super::Inputs,
    errors: Vec<(Pos, Note)>,
    warnings: Vec<(Pos, Warning)>,
    seen: BTreeSet<(Pos, String)>,
    pub budget: Budget,
}

impl Report {
    pub fn new(dialect: Dialect) -> Self {
        Self { dialect, ..Self::default() }
    }

    pub fn is_compose(&self) -> bool {
        self.dialect == Dialect::Compose
    }

    /// Charges an expansion to the budget. `None`: stop; the error was reported where the budget ran out.
    #[must_use]
    pub fn spend(&mut self, bytes: usize, pos: Pos, path: &str) -> Option<()> {
        if self.budget.is_exceeded() {
            return None;
        }
        self.budget.spend(bytes);
        if self.budget.is_exceeded() {
            let message = format!(
                "the stack expands to more than {EXPANDED_BYTES_MAX} bytes through aliases, extends, include, variables, references and ranges; split it, or move large values into configs"
            );
            self.error(pos, path, message);
            return None;
        }
        Some(())
    }

    /// One more file, under the name that messages use; its number is that of [`Pos::file`].
    pub fn file(&mut self, name: String) -> usize {
        self.files.push(name);
        self.files.len() - 1
    }

    /// A place in words, `stack.yml:12:7`, for a message about another place.
    pub fn place(&self, pos: Pos) -> String {
        let file = self.files.get(pos.file).map_or("", String::as_str);
        if pos.line == 0 { file.to_owned() } else { format!("{file}:{}:{}", pos.line, pos.column) }
    }

    /// How many errors there are so far.
    pub fn errors(&self) -> usize {
        self.errors.len()
    }

    /// `kept`: how many there are already.
    fn note(&mut self, kept: usize, pos: Pos, path: &str, message: String) -> Option<Note> {
        // Many notes may quote the same long value.
        let [path, message] = [path, &message].map(|text| text[..text.floor_char_boundary(NOTE_BYTES_MAX)].to_owned());
        // An aliased node is walked once for each use: say it once.
        if kept >= NOTES_MAX || !self.seen.insert((pos, message.clone())) {
            return None;
        }
        let file = self.files.get(pos.file).cloned().unwrap_or_default();
        Some(Note { file, line: pos.line, column: pos.column, path, message })
    }

    pub fn error(&mut self, pos: Pos, path: &str, message: impl Into<String>) {
        let note = self.note(self.errors.len(), pos, path, message.into());
        self.errors.extend(note.map(|note| (pos, note)));
    }

    pub fn warn(&mut self, code: WarningCode, pos: Pos, path: &str, message: impl Into<String>) {
        let note = self.note(self.warnings.len(), pos, path, message.into());
        self.warnings.extend(note.map(|note| (pos, code.at(note))));
    }

    /// In a project, only the first place gets this warning.
    pub fn warn_once(&mut self, code: WarningCode, pos: Pos, path: &str, message: &str) {
        if !self.is_compose() || self.warnings.iter().all(|(_, warning)| warning.note.message != message) {
            self.warn(code, pos, path, message);
        }
    }

    /// Whether a warning at `pos` contains `text`.
    pub fn has_warning(&self, pos: Pos, text: &str) -> bool {
        self.warnings.iter().any(|(at, warning)| *at == pos && warning.note.message.contains(text))
    }

    pub fn failed(&self) -> bool {
        !self.errors.is_empty()
    }

    /// The errors if there are any, else the warnings; each in the order of the files.
    pub fn finish(mut self) -> Result<Vec<Warning>, Vec<ComposeError>> {
        let failed = self.failed();
        for (pos, found) in std::mem::take(&mut self.lookalikes) {
            let has_error = self.errors.iter().any(|(at, _)| (at.file, at.line) == (pos.file, pos.line));
            if has_error || (!found.is_quoted && (failed || found.is_syntax)) {
                self.error(pos, "", found.message);
            } else if !found.is_quoted {
                self.warn(WarningCode::LikelyMistake, pos, "", found.message);
            }
        }
        if self.failed() {
            self.errors.sort_by_key(|(pos, _)| *pos);
            return Err(self.errors.into_iter().map(|(_, note)| ComposeError(note)).collect());
        }
        self.warnings.sort_by_key(|(pos, _)| *pos);
        Ok(self.warnings.into_iter().map(|(_, warning)| warning).collect())
    }
}

/// The candidate closest to `word`, when it is close enough to be a slip of the keyboard.
pub(crate) fn closest<'a>(word: &str, candidates: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    /// Longer words are no slips; the bound keeps the work small.
    const WORD_CHARS_MAX: usize = 64;
    let chars = word.chars().count();
    if chars > WORD_CHARS_MAX {
        return None;
    }
    let allowed = (chars / 3).clamp(1, 3);
    let scored = candidates.map(|candidate| (strsim::osa_distance(word, candidate), candidate));
    scored.filter(|(score, _)| *score <= allowed).min_by_key(|(score, _)| *score).map(|(_, candidate)| candidate)
}
