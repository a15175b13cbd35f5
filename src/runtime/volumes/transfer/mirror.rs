//! Keeps a local copy of a directory up to date, at the cost of what has changed. Shadow copies and checkpoints use it.
//!
//! An update visits the entries that the [`Watcher`] names and the files that are open for writing. Without a watcher, it
//! visits all. Of those it copies the files whose [stamp](super::send) has changed. Nothing is synced, and the state is in
//! memory, so after a restart or an error every file is copied again.

use super::content::{self, BLOCK_BYTES, Content, FileCopy, SpaceCheck, compare_clone};
use super::error::{Result, at};
use super::inode::{Attributes, Inode, Special};
use super::journal::Journal;
use super::send::{SETTLE, has_settled, stamp, stamps_mapped_writes, track_mapped_writes};
use super::walk::{Selected, Selection, Step, join, split, walk_selected};
use super::watcher::{STEPS_PER_DRAIN, Watcher, is_open_for_writing};
use crate::image::layer::in_root::{create_file, hard_link};
use crate::image::tree::{self, children, os};
use nix::sys::stat::{Mode, SFlag, mkdirat};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

/// Every file is read this often, and the next round compares the whole standby. That repairs what nothing has announced.
const VERIFY_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// A busy file of which more than this has lately changed is copied before the freeze too, which then has less to write.
const CHURN_BYTES_MAX: u64 = 32 << 20;
/// A smaller clone is sent whole, which is cheaper than keeping its extent map.
const MAPPED_BYTES_MIN: u64 = 2 * BLOCK_BYTES as u64;
/// Clones whose comparison waits for the end of a freeze. Each holds a descriptor.
const DEFERRED_MAX: usize = 256;

/// What an update is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// It copies all that has changed while the containers run, to keep a freeze short.
    Live,
    /// As `Live`, for a freeze that comes often. A busy file with few changes is left to the freeze, which must read it anyway.
    Brief,
    /// Nothing writes to the source, so the copy becomes exact.
    Frozen,
}

#[derive(Default)]
pub(super) struct Mirror {
    /// The copy's regular files by path.
    files: BTreeMap<Vec<u8>, FileState>,
    /// Those whose source was open for writing at its last visit.
    open: BTreeSet<Vec<u8>>,
    watcher: Option<Watcher>,
    pub journal: Journal,
    deferred: Vec<(Vec<u8>, File)>,
    verified: Option<Instant>,
}

struct FileState {
    /// That of the source, if any later write changes it or raises an event.
    stamp: Option<u128>,
    /// `None` for a further name of another file.
    content: Option<Content>,
    disk_bytes: u64,
    /// How much of it the last updates have written, each counting half as much as the next.
    churn_bytes: u64,
}

/// Makes the directory `root` equal to `source`, once.
pub(super) fn copy_tree(source: &OwnedFd, root: &OwnedFd, check_space: SpaceCheck<'_>) -> Result<()> {
    Mirror::default().visit(source, root, &Selection::All, Stage::Frozen, check_space).map(drop)
}

impl Mirror {
    /// Makes the directory `root` equal to `source`. After an error the mirror must be dropped.
    pub fn update(
        &mut self,
        source: &OwnedFd,
        root: &OwnedFd,
        stage: Stage,
        check_space: SpaceCheck<'_>,
    ) -> Result<()> {
        self.compare_clones();
        let selection = self.select(source, stage)?;
        let visited = self.visit(source, root, &selection, stage, check_space)?;
        let has_missed = self.watcher.as_mut().is_some_and(|watcher| watcher.has_missed_files(source));
        // While containers run, such a file has probably just been renamed, and the next events will name it.
        if visited == Visited::FoundHardLink || has_missed && stage == Stage::Frozen {
            self.visit(source, root, &Selection::All, stage, check_space)?;
            self.watcher.iter_mut().for_each(Watcher::forget_missed_files);
        }
        self.watcher.iter_mut().for_each(Watcher::drain);
        Ok(())
    }

    /// What the source's files take on the disk.
    pub fn disk_bytes(&self) -> u64 {
        self.files.values().map(|file| file.disk_bytes).sum()
    }

    /// Completes the journal after a freeze.
    pub fn compare_clones(&mut self) {
        for (path, clone) in std::mem::take(&mut self.deferred) {
            if let Some(Content::Cloned(map)) = self.files.get_mut(&path).and_then(|file| file.content.as_mut()) {
                self.journal.patch(&path, &compare_clone(&clone, map));
            }
        }
    }

    /// The entries that may differ.
    fn select(&mut self, source: &OwnedFd, stage: Stage) -> Result<Selection> {
        let root = Inode::open(source, b".").map_err(at(b""))?;
        let verified = *self.verified.get_or_insert_with(Instant::now);
        let is_due = stage != Stage::Frozen && verified.elapsed() >= VERIFY_INTERVAL;
        let trusts_stamps = stamps_mapped_writes(source);
        if let Some(mut events) = self.watcher.as_mut().filter(|_| !is_due).and_then(|watcher| watcher.take(&root)) {
            for path in events.written.iter().filter(|_| !trusts_stamps) {
                self.files.entry(path.clone()).and_modify(|file| file.stamp = None);
            }
            self.open.iter().for_each(|path| events.touched.add(path, &Selection::default()));
            return Ok(events.touched);
        }
        if is_due {
            self.verified = Some(Instant::now());
            self.journal.forget();
        }
        if is_due || !trusts_stamps {
            self.files.values_mut().for_each(|file| file.stamp = None);
        }
        self.watcher = None;
        self.watcher = Watcher::new().inspect_err(|error| tracing::debug!(%error, "cannot watch a volume")).ok();
        Ok(Selection::All)
    }

    fn visit(
        &mut self,
        source: &OwnedFd,
        root: &OwnedFd,
        selection: &Selection,
        stage: Stage,
        check_space: SpaceCheck<'_>,
    ) -> Result<Visited> {
        let mut update = Update {
            mirror: self,
            root,
            stage,
            check_space,
            is_whole: *selection == Selection::All,
            trusts_stamps: stamps_mapped_writes(source),
            directories: Vec::new(),
            steps: 0,
            visited: Visited::Completely,
        };
        walk_selected(source, selection, |path, selected| update.step(path, selected))?;
        Ok(update.visited)
    }

    /// Removes the entry at `path`, whose name in `parent` is its last component.
    fn remove(&mut self, parent: &OwnedFd, path: &[u8]) -> io::Result<()> {
        self.journal.replace(path);
        // A slash is followed by `0` in the order of bytes.
        let below = [path, b"/"].concat()..[path, b"0"].concat();
        self.files.extract_if(below.clone(), |_, _| true).for_each(drop);
        self.open.extract_if(below, |_| true).for_each(drop);
        self.files.remove(path);
        self.open.remove(path);
        tree::remove(parent, split(path).1)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Visited {
    Completely,
    /// A file with several names has changed. Only a walk of the whole tree finds its other names.
    FoundHardLink,
}

struct Update<'a> {
    mirror: &'a mut Mirror,
    root: &'a OwnedFd,
    stage: Stage,
    check_space: SpaceCheck<'a>,
    /// The walk is of the whole tree.
    is_whole: bool,
    trusts_stamps: bool,
    /// From the root down to the walk's position.
    directories: Vec<Directory>,
    steps: u32,
    visited: Visited,
}

struct Directory {
    inode: Inode,
    attributes: Attributes,
    /// Entries that the walk has not come to. Those that are left at the end are deleted.
    unvisited: BTreeSet<Vec<u8>>,
}

impl Update<'_> {
    fn step(&mut self, path: &[u8], selected: Selected<'_>) -> Result<()> {
        self.steps = self.steps.wrapping_add(1);
        if self.steps.is_multiple_of(STEPS_PER_DRAIN) {
            self.mirror.watcher.iter_mut().for_each(Watcher::drain);
        }
        if matches!(selected, Selected::Whole(Step::Leave)) {
            return self.leave(path).map_err(at(path));
        }
        let name = if path.is_empty() { b"." } else { split(path).1 };
        // It is put back below, so that the steps can borrow the rest of `self`.
        let mut above = self.directories.pop();
        let parent = above.as_mut().map_or(self.root, |directory| {
            directory.unvisited.remove(name);
            &directory.inode.fd
        });
        let entry = Place { parent, name, path, found: Inode::find(parent, name).map_err(at(path))? };
        let mut entered = None;
        match selected {
            Selected::Whole(Step::Leave) => {}
            Selected::Missing if entry.found.is_none() => {}
            Selected::Missing => self.mirror.remove(parent, path).map_err(at(path))?,
            Selected::Directory(source) => entered = Some(self.enter(&entry, source, false).map_err(at(path))?),
            Selected::Whole(Step::Enter(source)) => entered = Some(self.enter(&entry, source, true).map_err(at(path))?),
            Selected::Whole(Step::HardLink(source, first)) if self.is_whole => {
                self.link(&entry, source, first).map_err(at(path))?
            }
            Selected::Whole(Step::HardLink(..)) => self.visited = Visited::FoundHardLink,
            Selected::File(source) | Selected::Whole(Step::File(source)) => self.file(&entry, source)?,
            Selected::Whole(Step::Special(source, special)) => {
                self.special(&entry, source, &special).map_err(at(path))?
            }
        }
        self.directories.extend(above.into_iter().chain(entered));
        Ok(())
    }

    fn enter(&mut self, entry: &Place<'_>, source: &Inode, is_listed: bool) -> io::Result<Directory> {
        if let Some(watcher) = self.mirror.watcher.as_mut().filter(|_| is_listed) {
            watcher.mark(entry.path, source);
        }
        if !entry.is(SFlag::S_IFDIR) {
            self.mirror.remove(entry.parent, entry.path)?;
            mkdirat(entry.parent, os(entry.name), Mode::S_IRWXU)?;
        }
        let inode = Inode::open(entry.parent, entry.name)?;
        let unvisited = if is_listed { children(&inode.fd)?.into_iter().collect() } else { BTreeSet::new() };
        Ok(Directory { inode, attributes: source.attributes()?, unvisited })
    }

    fn leave(&mut self, path: &[u8]) -> io::Result<()> {
        let Some(Directory { inode, attributes, unvisited }) = self.directories.pop() else { return Ok(()) };
        unvisited.iter().try_for_each(|name| self.mirror.remove(&inode.fd, &join(path, name)))?;
        if Inode::open(&inode.fd, b".")?.set_attributes(&attributes)? {
            self.mirror.journal.patch(path, &[]);
        }
        Ok(())
    }

    /// Whether a change of this entry has to wait for a walk of the whole tree. A journal cannot describe it either.
    fn involves_hard_link(&mut self, entry: &Place<'_>, source: &Inode) -> bool {
        let is_linked = |inode: &Inode| inode.kind() != SFlag::S_IFDIR && inode.stat.st_nlink > 1;
        if !is_linked(source) && !entry.found.as_ref().is_some_and(is_linked) {
            return false;
        }
        self.mirror.journal.forget();
        if !self.is_whole {
            self.visited = Visited::FoundHardLink;
        }
        !self.is_whole
    }

    fn special(&mut self, entry: &Place<'_>, source: &Inode, special: &Special) -> io::Result<()> {
        self.mirror.watcher.iter_mut().for_each(|watcher| watcher.found(source));
        if self.involves_hard_link(entry, source) {
            return Ok(());
        }
        let is_same =
            |found: &Inode| found.stat.st_nlink == 1 && found.special().is_ok_and(|own| own.as_ref() == Some(special));
        if !entry.found.as_ref().is_some_and(is_same) {
            self.mirror.remove(entry.parent, entry.path)?;
            special.create(entry.parent, entry.name)?;
        }
        if Inode::open(entry.parent, entry.name)?.set_attributes(&source.attributes()?)? {
            self.mirror.journal.replace(entry.path);
        }
        Ok(())
    }

    fn link(&mut self, entry: &Place<'_>, source: &Inode, first: &[u8]) -> io::Result<()> {
        let (directory, first_name) = split(first);
        let mut components = directory.split(|byte| *byte == b'/').filter(|name| !name.is_empty());
        let directory = components.try_fold(self.root.try_clone()?, |at, name| tree::open_child_dir(&at, name))?;
        if entry.found.as_ref().map(Inode::identity) != Some(Inode::open(&directory, first_name)?.identity()) {
            self.mirror.journal.forget();
            self.mirror.remove(entry.parent, entry.path)?;
            hard_link(&directory, first_name, entry.parent, entry.name)?;
        }
        if source.kind() == SFlag::S_IFREG {
            let stamp = self.mirror.files.get(first).and_then(|first| first.stamp);
            self.mirror
                .files
                .insert(entry.path.to_vec(), FileState { stamp, content: None, disk_bytes: 0, churn_bytes: 0 });
        }
        Ok(())
    }

    fn file(&mut self, entry: &Place<'_>, source: &Inode) -> Result<()> {
        self.mirror.watcher.iter_mut().for_each(|watcher| watcher.found(source));
        let path = entry.path;
        let known = self.mirror.files.get(path).filter(|_| entry.is(SFlag::S_IFREG));
        // A walk of the whole tree may find the file's names in another order than the last one did.
        let has_same_stamp = known
            .is_some_and(|known| known.stamp == Some(stamp(source)) && (known.content.is_some() || !self.is_whole));
        if has_same_stamp && self.mirror.watcher.is_none() {
            return Ok(());
        }
        let from = source.reader().map_err(at(path))?;
        let is_open = self.mirror.watcher.is_none() || is_open_for_writing(&from);
        if is_open && self.mirror.watcher.is_some() {
            self.mirror.open.insert(path.to_vec());
        } else {
            self.mirror.open.remove(path);
        }
        if has_same_stamp && (self.trusts_stamps || !is_open) || self.involves_hard_link(entry, source) {
            return Ok(());
        }
        let is_busy = is_open && !has_settled(source, SETTLE);
        if let Some(known) = self.mirror.files.get_mut(path).filter(|_| self.stage == Stage::Brief && is_busy)
            && let Some(Content::Blocks(blocks)) =
                known.content.as_ref().filter(|_| known.churn_bytes <= CHURN_BYTES_MAX)
        {
            content::prefetch(&from, blocks);
            known.stamp = None;
            return Ok(());
        }
        self.copy(entry, source, &from, is_open)
    }

    fn copy(&mut self, entry: &Place<'_>, source: &Inode, from: &File, is_open: bool) -> Result<()> {
        let path = entry.path;
        (self.check_space)().map_err(at(path))?;
        // Elsewhere only events reveal a write through a mapping, and those name one of a file's several names.
        let is_trusted =
            || if self.trusts_stamps { track_mapped_writes(from) } else { !is_open && source.stat.st_nlink == 1 };
        let stamp = (has_settled(source, SETTLE) && is_trusted()).then(|| stamp(source));
        // Any other entry may be a hard link to a file that has another content.
        let old = self.mirror.files.remove(path).filter(|old| old.content.is_some() && entry.is(SFlag::S_IFREG));
        if old.is_none() {
            let was_open = self.mirror.open.contains(path);
            self.mirror
                .remove(entry.parent, path)
                .and_then(|()| create_file(entry.parent, entry.name))
                .map_err(at(path))?;
            self.mirror.open.extend(was_open.then(|| path.to_vec()));
        }
        let copy = Inode::open(entry.parent, entry.name).map_err(at(path))?;
        let to = copy.writer().map_err(at(path))?;
        let is_new = old.is_none();
        // Before any write, which may give the copy the same coarse time as the source.
        let old_attributes = copy.attributes().map_err(at(path))?;
        let churn_bytes = old.as_ref().map_or(0, |old| old.churn_bytes / 2);
        let update =
            FileCopy { path, from, size: source.size(), to: &to, old_size: copy.size(), check_space: self.check_space };
        let (mut content, mut changed) = update.update(old.and_then(|old| old.content))?;
        if let Content::Cloned(map) = &mut content {
            if source.size() < MAPPED_BYTES_MIN {
                *map = None;
                changed.push(content::EVERYTHING);
            } else if self.stage == Stage::Frozen && self.mirror.deferred.len() < DEFERRED_MAX {
                self.mirror.deferred.push((path.to_vec(), to));
            } else {
                changed.extend(compare_clone(&to, map));
            }
        }
        let attributes = source.attributes().map_err(at(path))?;
        copy.set_attributes(&attributes).map_err(at(path))?;
        let has_new_attributes = Attributes { atime: attributes.atime, ..old_attributes } != attributes;
        if !is_new && (has_new_attributes || !changed.is_empty() || copy.size() != source.size()) {
            self.mirror.journal.patch(path, &changed);
        }
        let written =
            changed.iter().filter(|_| !is_new).map(|range| range.end.min(source.size()).saturating_sub(range.start));
        let disk_bytes = source.stat.st_blocks.cast_unsigned() * 512;
        let state =
            FileState { stamp, content: Some(content), disk_bytes, churn_bytes: churn_bytes + written.sum::<u64>() };
        self.mirror.files.insert(path.to_vec(), state);
        Ok(())
    }
}

/// An entry of the copy.
struct Place<'a> {
    parent: &'a OwnedFd,
    name: &'a [u8],
    path: &'a [u8],
    /// What is there now.
    found: Option<Inode>,
}

impl Place<'_> {
    fn is(&self, kind: SFlag) -> bool {
        self.found.as_ref().is_some_and(|found| found.kind() == kind)
    }
}
