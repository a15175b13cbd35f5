//! What git makes of a checkout's paths: its ignore patterns, and the files that it tracks in spite of them.
//!
//! The user's global patterns do not count, so that everybody deploys the same.

use crate::error::{CliError, Result};
use ignore::gitignore::{Gitignore, GitignoreBuilder};
use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

pub struct Repository {
    /// The top of the work tree, or the project's directory outside a repository.
    pub top: PathBuf,
    patterns: RefCell<BTreeMap<PathBuf, Gitignore>>,
    /// With whether each is executable.
    tracked: OnceCell<Result<BTreeMap<PathBuf, bool>>>,
    has_modes: OnceCell<bool>,
}

impl Repository {
    pub fn of(project: &Path) -> Self {
        let top = project.ancestors().find(|directory| directory.join(".git").exists()).unwrap_or(project);
        Self { top: top.to_owned(), patterns: RefCell::default(), tracked: OnceCell::new(), has_modes: OnceCell::new() }
    }

    /// Whether a pattern ignores this entry itself, whatever holds for its directory.
    pub fn matches(&self, path: &Path, is_directory: bool) -> io::Result<bool> {
        let mut known = self.patterns.borrow_mut();
        for directory in path.ancestors().skip(1).take_while(|directory| directory.starts_with(&self.top)) {
            let patterns = match known.entry(directory.to_owned()) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => entry.insert(patterns_of(directory)?),
            };
            let verdict = patterns.matched(path, is_directory);
            if !verdict.is_none() {
                return Ok(verdict.is_ignore());
            }
        }
        Ok(false)
    }

    /// Whether a pattern ignores this directory or one above it.
    pub fn covers(&self, directory: &Path) -> io::Result<bool> {
        directory.ancestors().try_fold(false, |is_covered, above| Ok(is_covered || self.matches(above, true)?))
    }

    /// The tracked files at or below `path`. The caller must report [`Self::failure`].
    pub fn tracked(&self, path: &Path) -> impl Iterator<Item = &PathBuf> {
        let from_path = self.index().into_iter().flat_map(move |all| all.range(path.to_owned()..));
        from_path.map(|(file, _)| file).take_while(move |file| file.starts_with(path))
    }

    fn index(&self) -> Option<&BTreeMap<PathBuf, bool>> {
        let absolute = |(file, is_executable): (PathBuf, bool)| (self.top.join(file), is_executable);
        let list = || Ok(super::git::tracked_files(&self.top)?.into_iter().map(absolute).collect());
        self.tracked.get_or_init(list).as_ref().ok()
    }

    /// Whether git tracks the file as executable.
    pub fn is_executable(&self, file: &Path) -> bool {
        self.index().is_some_and(|all| all.get(file) == Some(&true))
    }

    pub fn has_modes(&self) -> bool {
        *self.has_modes.get_or_init(|| !cfg!(windows) && !super::git::distrusts_modes(&self.top))
    }

    /// A submodule in, at or above `path` that is not checked out, relative to the top.
    pub fn empty_submodule(&self, path: &Path) -> Result<Option<String>> {
        let file = self.top.join(".gitmodules");
        let text = match std::fs::read(&file) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => String::from_utf8_lossy(&read.map_err(|error| CliError::file("read", &file, &error))?).into_owned(),
        };
        let settings = text.lines().filter_map(|line| line.split_once('='));
        let mut names = settings.filter(|(key, _)| key.trim() == "path").map(|(_, name)| name.trim().trim_matches('"'));
        let is_empty = |name: &&str| {
            let module = self.top.join(name);
            (module.starts_with(path) || path.starts_with(&module))
                && module.read_dir().is_ok_and(|mut entries| entries.next().is_none())
        };
        Ok(names.find(is_empty).map(str::to_owned))
    }

    /// Why git could not list its files when they were needed.
    pub fn failure(&self) -> Option<&CliError> {
        self.tracked.get()?.as_ref().err()
    }
}

fn patterns_of(directory: &Path) -> io::Result<Gitignore> {
    let mut builder = GitignoreBuilder::new(directory);
    for path in [".git/info/exclude", ".gitignore"].map(|name| directory.join(name)) {
        let bytes = match std::fs::read(&path) {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => continue,
            // Without its patterns, local data and secrets would be uploaded.
            read => read.map_err(|error| io::Error::other(format!("{}: {error}", path.display())))?,
        };
        for line in swarm_model::text::decode_lossy(&bytes).lines() {
            // As git does, it skips a line that is no pattern.
            let _ = builder.add_line(None, line);
        }
    }
    builder.build().map_err(io::Error::other)
}
