//! Walks a version of a project's files and their target together, and decides about each entry.

use super::super::shipped::Versions;
use super::changes::Changes;
use super::manifest::{Content, Entry, has_only, stat, stat_of};
use super::{Found, Source, databases};
use nix::fcntl::AtFlags;
use nix::sys::stat::{FileStat, fstatat};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown, lchown};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};
use swarm_model::model::{FILES_DEPTH_MAX, FILES_ENTRIES_MAX};

pub(super) const TEMPORARY: &str = ".swarm-new";

/// Which missing entries a container has deleted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Deleted {
    None,
    InManifest,
    /// The volume has arrived without its manifest, and had exactly the source's names.
    All,
}

/// The nanoseconds of a shipped file's modification time. Any write replaces them. Unlike the manifest, they stay with the
/// file through a backup and a restore.
fn mark(key: &str, sha256: &str) -> u32 {
    let hash = Sha256::digest(format!("{sha256}{key}"));
    u32::from_le_bytes([hash[0], hash[1], hash[2], hash[3]]) % 1_000_000_000
}

/// One pass over a source and its target.
pub(super) struct Pass<'a> {
    pub source: &'a Source,
    pub changes: Changes,
    /// Otherwise it only finds the conflicts.
    pub writes: bool,
    pub old: &'a BTreeMap<String, Entry>,
    pub new: BTreeMap<String, Entry>,
    pub conflicts: Vec<String>,
    /// Makes each change durable, so that the manifest never gets ahead of the files.
    pub is_durable: bool,
    /// Gives root's entries to the source's owner.
    pub changes_owner: bool,
    pub deleted: Deleted,
    /// The volume has had project files, and a move, a restore or a promotion has left its manifest behind. A mode or an
    /// owner that differs from the project's is then taken for a container's.
    pub has_arrived: bool,
}

impl<'a> Pass<'a> {
    /// Into a place that has nothing yet, so `old` is empty.
    pub fn of_copy(source: &'a Source, old: &'a BTreeMap<String, Entry>) -> Self {
        Self {
            source,
            changes: Changes::default(),
            writes: true,
            old,
            new: BTreeMap::new(),
            conflicts: Vec::new(),
            is_durable: false,
            changes_owner: false,
            deleted: Deleted::None,
            has_arrived: false,
        }
    }

    /// The manifest's entry for a file in `directory` that needs no work, found without opening it or the project's.
    fn untouched(&self, directory: &Found, name: &OsStr, key: &str) -> Option<&'a Entry> {
        let old = self.old.get(key).filter(|old| old.is_of_base && old.content != Content::Directory)?;
        if self.changes_owner || self.changes.covers(key) {
            return None;
        }
        let is_as_written =
            |found: FileStat| found.st_mode & libc::S_IFMT == libc::S_IFREG && stat_of(&found) == old.stat;
        // What the project has not changed is no conflict, whatever a container did with it.
        (!self.writes || fstatat(&directory.handle, name, AtFlags::AT_SYMLINK_NOFOLLOW).is_ok_and(is_as_written))
            .then_some(old)
    }

    /// See [`Entry::is_of_base`]. A file with an owner of its own is left out, since each pass looks at that owner.
    fn is_of_base(&self, shipped: &Found, key: &str) -> bool {
        shipped.meta.is_file() && (shipped.meta.uid(), shipped.meta.gid()) == (0, 0) && !self.changes.covers(key)
    }

    /// The owner that the entry at `from` is to have.
    pub fn owner(&self, from: &Metadata) -> (u32, u32) {
        // Some programs insist that root owns their configuration, so a read-only copy stays root's if all can read it.
        let needs_owner = self.is_durable || from.mode() & 0o004 == 0;
        let default =
            if self.source.owner.0 == 0 && needs_owner { self.source.unprivileged_owner } else { self.source.owner };
        let or = |own: u32, default: u32| if own == 0 { default } else { own };
        (or(from.uid(), default.0), or(from.gid(), default.1))
    }

    pub fn run(&mut self, target: &Path) -> io::Result<()> {
        let source = &self.source.directory;
        if !fs::symlink_metadata(source)?.is_dir() {
            return Err(io::ErrorKind::NotADirectory.into());
        }
        self.entry(Some(source), target, "", 0, &Versions::default())
    }

    /// Brings the entry at `to` to the state of `from`, which is `None` if the project no longer has it. `versions`
    /// are those of its directory.
    pub fn entry(
        &mut self,
        from: Option<&Path>,
        to: &Path,
        key: &str,
        depth: usize,
        versions: &Versions,
    ) -> io::Result<()> {
        if depth > FILES_DEPTH_MAX || self.new.len() > FILES_ENTRIES_MAX {
            return Err(io::Error::other("there are too many files, or they are nested too deep"));
        }
        let shipped = from.map(Found::at).transpose()?.flatten();
        let is_of_base = shipped.as_ref().is_some_and(|shipped| self.is_of_base(shipped, key));
        let wanted = shipped.as_ref().zip(from).map(|(it, from)| it.content(from)).transpose()?;
        let wanted = wanted.filter(|content| *content != Content::Other);
        let mode = shipped.as_ref().map_or(0, |it| it.meta.mode() & 0o777);
        let (old, found) = (self.old.get(key), Found::at(to)?);
        let is_same = old.is_some_and(|old| Some(&old.content) == wanted.as_ref() && old.mode == mode);
        let was_there = self.deleted == Deleted::All || self.deleted == Deleted::InManifest && old.is_some();
        if let Some(from) = from.filter(|_| found.is_none() && wanted.is_some() && was_there) {
            tracing::debug!(path = key, "leaving out a project file that a container has deleted");
            return self.keep_deleted(from, key, depth);
        }
        let mut is_present = false;
        if let Some(found) = &found {
            // An owner that a container has chosen stays.
            let is_default = [0, self.source.owner.0, self.source.unprivileged_owner.0].contains(&found.meta.uid());
            let applies = |it: &&Found| self.changes_owner || self.writes && (it.meta.uid(), it.meta.gid()) != (0, 0);
            if let Some(shipped) = shipped.as_ref().filter(applies)
                && old.is_some()
                && is_default
                && !found.meta.is_symlink()
            {
                let (uid, gid) = self.owner(&shipped.meta);
                std::os::unix::fs::chown(found.path(), Some(uid), Some(gid))?;
            }
            if found.meta.is_dir() {
                if wanted == Some(Content::Directory) {
                    return self.directory(from, found, (key, depth), mode, !is_same && !self.has_arrived);
                }
                self.children(None, found, key, depth)?;
                // What is left in it was written by a container.
                let stays = match self.writes {
                    true => fs::remove_dir(to).is_err(),
                    false => wanted.is_some() && !has_only(&found.path(), key, self.old, depth).unwrap_or(false),
                };
                if stays {
                    self.conflicts.extend(wanted.map(|_| key.to_owned()));
                    return Ok(());
                }
            } else if let Some(old) = old.filter(|old| is_same && old.stat == stat(&found.meta)) {
                self.new.insert(key.to_owned(), Entry { is_of_base, ..old.clone() });
                return Ok(());
            } else {
                let present = found.content(to)?;
                is_present = Some(&present) == wanted.as_ref();
                let is_shipped =
                    matches!(&present, Content::File(it) if found.meta.mtime_nsec() == i64::from(mark(key, it)));
                let is_edited = !is_shipped && old.is_none_or(|old| old.content != present);
                let has_log = !is_present && databases::may_have_logged_writes(to, self.source.in_place)?;
                // The manifest has stayed behind in a move or a restore, and the project still has the same version.
                let is_recorded =
                    |content: &Content| content.version().is_some_and(|version| versions.has(key, version));
                let recorded = wanted.clone().filter(is_recorded).map(|content| Entry::unwritten(content, mode));
                let old = old.or(recorded.as_ref());
                let is_changed = wanted.as_ref().is_some_and(|it| old.is_none_or(|old| old.content != *it));
                // Emptying a file settles a conflict. Without one it is a write like any other, as to a queue.
                let is_given_up = found.is_empty_file() && (is_changed || wanted.is_none());
                if !is_present && is_edited && !is_given_up || has_log {
                    let is_data = has_log || databases::is_database(to)?;
                    self.conflicts.extend((is_changed && !is_data).then(|| key.to_owned()));
                    // If it was a directory, the entries below it are no longer recorded.
                    let kept = |old: &Entry| Entry {
                        is_of_base: old.is_of_base && old.content != Content::Directory,
                        ..old.clone()
                    };
                    self.new.extend(old.filter(|_| wanted.is_some()).map(|old| (key.to_owned(), kept(old))));
                    return Ok(());
                }
            }
        }
        if !self.writes {
            return Ok(());
        }
        let found = found.filter(|found| !found.meta.is_dir());
        let (Some(content), Some(shipped)) = (wanted, shipped) else {
            return found.map_or(Ok(()), |_| fs::remove_file(to));
        };
        let meta = match (&content, found) {
            (Content::Directory, found) => {
                found.map_or(Ok(()), |_| fs::remove_file(to))?;
                fs::create_dir(to)?;
                let created = Found::at(to)?.filter(|it| it.meta.is_dir()).ok_or(io::ErrorKind::NotADirectory)?;
                return self.directory(from, &created, (key, depth), mode, true);
            }
            (Content::File(_), Some(found)) if is_present => {
                // A snapshot may be from before the project made a script executable.
                let keeps_mode = is_same || self.has_arrived && (mode & 0o111 == 0 || found.meta.mode() & 0o111 != 0);
                (!keeps_mode).then(|| fs::set_permissions(found.path(), Permissions::from_mode(mode))).transpose()?;
                found.meta
            }
            (_, found) => self.put(&shipped, &content, (to, key), found, mode)?,
        };
        self.new.insert(key.to_owned(), Entry { content, mode, stat: stat(&meta), is_of_base });
        Ok(())
    }

    /// Records an entry and all below it without writing them. What the project has changed since is a conflict.
    fn keep_deleted(&mut self, from: &Path, key: &str, depth: usize) -> io::Result<()> {
        let shipped = Found::at(from)?.filter(|_| depth <= FILES_DEPTH_MAX).ok_or(io::ErrorKind::InvalidData)?;
        let entry = Entry::unwritten(shipped.content(from)?, shipped.meta.mode() & 0o777);
        let known = if self.deleted == Deleted::All { Some(&entry) } else { self.old.get(key) };
        self.conflicts.extend(known.is_none_or(|known| known.content != entry.content).then(|| key.to_owned()));
        self.new.extend(known.map(|known| (key.to_owned(), known.clone())));
        for child in shipped.meta.is_dir().then(|| fs::read_dir(from)).transpose()?.into_iter().flatten() {
            let child = child?;
            self.keep_deleted(&child.path(), &format!("{key}/{}", child.file_name().to_string_lossy()), depth + 1)?;
        }
        Ok(())
    }

    /// `mode` is the project's. Unless that `is_new`, a container's own stays.
    fn directory(
        &mut self,
        from: Option<&Path>,
        to: &Found,
        (key, depth): (&str, usize),
        mode: u32,
        is_new: bool,
    ) -> io::Result<()> {
        if is_new && self.writes {
            fs::set_permissions(to.path(), Permissions::from_mode(mode))?;
        }
        let is_unknown = self.old.get(key).is_none_or(|old| old.content != Content::Directory);
        if let Some(from) =
            from.filter(|_| self.writes && is_unknown && (is_new || self.changes_owner) && to.meta.uid() == 0)
        {
            let (uid, gid) = self.owner(&fs::symlink_metadata(from)?);
            std::os::unix::fs::chown(to.path(), Some(uid), Some(gid))?;
        }
        self.new.insert(key.to_owned(), Entry::unwritten(Content::Directory, mode));
        self.children(from, to, key, depth)
    }

    /// The names that the project has or has had in the directory `from`.
    fn names(&self, from: Option<&Path>, key: &str) -> io::Result<BTreeSet<OsString>> {
        let prefix = format!("{key}/");
        let earlier = self.old.range(prefix.clone()..).map_while(|(key, _)| key.strip_prefix(&prefix));
        let mut names = Vec::from_iter(earlier.filter(|name| !name.contains('/')).map(OsString::from));
        let has_base_names = self.old.get(key).is_some_and(|old| old.is_of_base && old.content == Content::Directory);
        match (from, self.changes.names_in(key).filter(|_| has_base_names)) {
            (None, _) => {}
            (Some(_), Some(changed)) => names.extend(changed.into_iter().cloned()),
            (Some(from), None) => {
                for entry in fs::read_dir(from)? {
                    names.push(entry?.file_name());
                }
            }
        }
        Ok(BTreeSet::from_iter(names))
    }

    /// Sets [`Entry::is_of_base`] of a directory, given its names except those of untouched files.
    fn note_base_names(&mut self, key: &str, names: Vec<&OsString>) {
        // Of the names that a change has removed, none is recorded. One that is not UTF-8 has no exact key.
        let is_recorded =
            |name: &OsString| name.to_str().is_some_and(|name| self.new.contains_key(&format!("{key}/{name}")));
        let has_all =
            self.changes.names_in(key).is_some_and(|changed| changed.into_iter().chain(names).all(is_recorded));
        self.new.entry(key.to_owned()).and_modify(|entry| entry.is_of_base = has_all);
    }

    fn children(&mut self, from: Option<&Path>, to: &Found, key: &str, depth: usize) -> io::Result<()> {
        let names = self.names(from, key)?;
        let prefix = format!("{key}/");
        if databases::is_written_directory(&names, &to.path(), key, self.old)? {
            let below = self.old.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(&prefix));
            self.new.extend(below.map(|(key, entry)| (key.clone(), entry.clone())));
            return Ok(());
        }
        let journals = databases::journals(&names, from, &to.path())?;
        let versions = if self.is_durable { Versions::read(&to.path())? } else { Versions::default() };
        let keys: Vec<String> = names.iter().map(|name| format!("{prefix}{}", name.to_string_lossy())).collect();
        let mut visited = Vec::new();
        for (name, key) in names.iter().zip(&keys) {
            if journals.contains(name) {
                visited.push(name);
                self.new.extend(self.old.get(key).map(|entry| (key.clone(), entry.clone())));
                continue;
            }
            if let Some(old) = from.and_then(|_| self.untouched(to, name, key)) {
                self.new.extend(self.writes.then(|| (key.clone(), old.clone())));
                continue;
            }
            visited.push(name);
            let from = from.map(|from| from.join(name));
            self.entry(from.as_deref(), &to.path().join(name), key, depth + 1, &versions)?;
        }
        if !self.writes || !self.is_durable {
            return Ok(());
        }
        if from.is_some() {
            self.note_base_names(key, visited);
        }
        // A tree may have thousands of directories, and other containers are frozen while each fsync waits for the disk.
        let is_as_before = |key: &str| self.new.get(key) == self.old.get(key);
        let continues_manifest = self.deleted == Deleted::InManifest && !self.changes_owner;
        if continues_manifest
            && !self.changes.covers(key)
            && is_as_before(key)
            && keys.iter().all(|key| is_as_before(key))
        {
            return Ok(());
        }
        let version = |key: &String| self.new.get(key).and_then(|entry| entry.content.version());
        versions.update(&to.path(), keys.iter().map(|key| (key.as_str(), version(key))));
        File::open(to.path())?.sync_all()
    }

    /// Writes a file or a link. It keeps the owner of what it replaces, which an entrypoint may have set.
    fn put(
        &self,
        shipped: &Found,
        content: &Content,
        (to, key): (&Path, &str),
        found: Option<Found>,
        mode: u32,
    ) -> io::Result<Metadata> {
        let (uid, gid) = match &found {
            // This pass may have changed it since it was found.
            Some(found) => found.handle.metadata().map(|meta| (meta.uid(), meta.gid()))?,
            None => self.owner(&shipped.meta),
        };
        let temporary = to.with_file_name(TEMPORARY);
        let _ = fs::remove_file(&temporary);
        if let Content::Link(target) = content {
            std::os::unix::fs::symlink(target, &temporary)?;
            lchown(&temporary, Some(uid), Some(gid))?;
            let meta = fs::symlink_metadata(&temporary)?;
            return fs::rename(temporary, to).map(|()| meta);
        }
        let kept = found.filter(|found| self.source.in_place && found.meta.is_file());
        let mut file = match &kept {
            Some(found) => File::options().write(true).truncate(true).open(found.path())?,
            None => File::options().write(true).create_new(true).mode(0o600).open(&temporary)?,
        };
        io::copy(&mut File::open(shipped.path())?, &mut file)?;
        fchown(&file, Some(uid), Some(gid))?;
        file.set_permissions(Permissions::from_mode(mode))?;
        if let Content::File(sha256) = content {
            let seconds = file.metadata()?.mtime().unsigned_abs();
            file.set_modified(UNIX_EPOCH + Duration::new(seconds, mark(key, sha256)))?;
        }
        if self.is_durable {
            file.sync_all()?;
        }
        if kept.is_none() {
            fs::rename(temporary, to)?;
        }
        file.metadata()
    }
}
