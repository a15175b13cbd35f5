//! A directory with one file for each hour, and its limits.

use crate::figures::{Events, Figures};
use crate::hour::{Extent, Hour};
use crate::{codec, split_minute};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

/// Hours are counted and not dated, so that a clock that jumps ahead deletes nothing.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub hours: usize,
    /// The newest hours, which keep their minutes.
    pub fine_hours: usize,
    /// Above this, the oldest hours lose their minutes, and then the oldest hours go.
    pub bytes: u64,
}

impl Default for Limits {
    /// 30 days and two days, each with the hour that has begun.
    fn default() -> Self {
        Self { hours: 30 * 24 + 1, fine_hours: 2 * 24 + 1, bytes: 200_000_000 }
    }
}

/// The hours that keep their minutes although the archive is full, because nodes are still sending those.
const OPEN_HOURS: usize = 2;

/// One minute of one node, by stack. The steps of the figures are the minutes of the hour.
#[derive(Clone, Debug)]
pub struct Contribution {
    pub node: u128,
    pub minute: i64,
    pub stacks: BTreeMap<String, Figures>,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    extent: Extent,
    is_coarse: bool,
    bytes: u64,
}

#[derive(Debug)]
pub struct Archive {
    dir: PathBuf,
    limits: Limits,
    entries: BTreeMap<i64, Entry>,
    /// The newest hour that has been dropped. Other copies must not bring it back.
    dropped: Option<i64>,
}

impl Archive {
    /// A damaged file is deleted, so that another node's copy takes its place.
    pub fn open(dir: &Path, limits: Limits) -> io::Result<Self> {
        let mut archive = Self { dir: dir.to_owned(), limits, entries: BTreeMap::new(), dropped: None };
        for number in codec::list(dir)? {
            let file = std::fs::read(archive.path(number))?;
            match Hour::decode(&file) {
                Ok(hour) => archive.note(number, &hour, file.len()),
                Err(error) => archive.discard(number, &error)?,
            }
        }
        archive.trim()?;
        Ok(archive)
    }

    pub fn extents(&self) -> BTreeMap<i64, Extent> {
        self.entries.iter().map(|(number, entry)| (*number, entry.extent)).collect()
    }

    pub fn bytes(&self) -> u64 {
        self.entries.values().map(|entry| entry.bytes).sum()
    }

    /// Whether another node's copy of the hour, of this extent, would add to the archive.
    pub fn wants(&self, number: i64, extent: Extent) -> bool {
        match self.entries.get(&number) {
            Some(own) => extent.exceeds(own.extent),
            None => self.has_room_for(number),
        }
    }

    fn has_room_for(&self, number: i64) -> bool {
        let is_full = self.entries.len() >= self.limits.hours;
        let oldest = self.entries.keys().next().filter(|_| is_full).copied();
        Some(number) > self.dropped && Some(number) >= oldest
    }

    /// Whether any of these hours has lost its minutes.
    pub(crate) fn has_coarse(&self, hours: std::ops::Range<i64>) -> bool {
        self.entries.range(hours).any(|(_, entry)| entry.is_coarse)
    }

    /// The file of an hour, for another node. A damaged one is deleted, or that node would ask for it again and again.
    pub fn file(&mut self, number: i64) -> io::Result<Option<Vec<u8>>> {
        self.read(number, |_| true, |hour| hour.verify().and_then(|()| hour.encode()))
    }

    /// Calls `read` with the hour, which has only the stacks that are wanted. A damaged hour is deleted, and is then absent.
    pub fn read<T>(
        &mut self,
        number: i64,
        is_wanted: impl Fn(&str) -> bool,
        read: impl FnOnce(Hour) -> io::Result<T>,
    ) -> io::Result<Option<T>> {
        let Some(file) = self.stored(number)? else {
            self.entries.remove(&number);
            return Ok(None);
        };
        match Hour::decode_only(&file, is_wanted).and_then(read) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => self.discard(number, &error).map(|()| None),
            result => result.map(Some),
        }
    }

    /// The file of an hour, unchecked.
    pub(crate) fn stored(&self, number: i64) -> io::Result<Option<Vec<u8>>> {
        if !self.entries.contains_key(&number) {
            return Ok(None);
        }
        fsutil::if_present(std::fs::read(self.path(number)))
    }

    /// Counts those of the nodes' minutes that are not counted yet.
    pub fn add(&mut self, contributions: Vec<Contribution>) -> io::Result<()> {
        let mut by_hour = BTreeMap::<i64, Vec<Contribution>>::new();
        for contribution in contributions {
            by_hour.entry(split_minute(contribution.minute).0).or_default().push(contribution);
        }
        for (number, contributions) in by_hour {
            self.update(number, |mut hour| {
                let mut sums = BTreeMap::<String, Figures>::new();
                for Contribution { node, minute, stacks } in contributions.iter().cloned() {
                    if hour.admit(node, split_minute(minute).1) {
                        stacks
                            .into_iter()
                            .for_each(|(stack, figures)| sums.entry(stack).or_default().add_beside(figures));
                    }
                }
                sums.into_iter().try_for_each(|(stack, figures)| hour.add_figures(&stack, figures))?;
                Ok(hour)
            })?;
        }
        Ok(())
    }

    pub fn add_events(&mut self, by_stack: BTreeMap<String, Events>) -> io::Result<()> {
        let mut by_hour = BTreeMap::<i64, Vec<(String, Events)>>::new();
        for (stack, events) in by_stack {
            for (number, events) in events.by_hour() {
                by_hour.entry(number).or_default().push((stack.clone(), events));
            }
        }
        for (number, stacks) in by_hour {
            self.update(number, |mut hour| {
                stacks.iter().try_for_each(|(stack, events)| hour.add_events(stack, events.clone()))?;
                Ok(hour)
            })?;
        }
        Ok(())
    }

    /// Takes in another node's file of an hour. A damaged one is an error, and changes nothing.
    pub fn merge(&mut self, number: i64, file: &[u8]) -> io::Result<()> {
        let other = Hour::decode(file)?;
        other.verify()?;
        self.update(number, |own| own.merge(other.clone()))
    }

    fn update(&mut self, number: i64, change: impl Fn(Hour) -> io::Result<Hour>) -> io::Result<()> {
        let changed = self.read(number, |_| true, |old| Ok(Some(change(old.clone())?).filter(|new| *new != old)))?;
        let new = match changed {
            Some(changed) => changed,
            None if self.has_room_for(number) => Some(change(Hour::default())?),
            None => None,
        };
        let Some(new) = new else { return Ok(()) };
        self.write(number, &new)?;
        self.trim()
    }

    fn write(&mut self, number: i64, hour: &Hour) -> io::Result<()> {
        let file = hour.encode()?;
        codec::write(&self.dir, number, &file)?;
        self.note(number, hour, file.len());
        Ok(())
    }

    fn note(&mut self, number: i64, hour: &Hour, bytes: usize) {
        self.entries.insert(number, Entry { extent: hour.extent(), is_coarse: hour.is_coarse(), bytes: bytes as u64 });
    }

    fn trim(&mut self) -> io::Result<()> {
        loop {
            let is_too_large = self.bytes() > self.limits.bytes;
            let fine_hours = if is_too_large { OPEN_HOURS } else { self.limits.fine_hours };
            let older = self.entries.iter().rev().skip(fine_hours);
            if let Some(number) = older.filter(|(_, entry)| !entry.is_coarse).map(|(number, _)| *number).min() {
                if let Some(mut hour) = self.read(number, |_| true, Ok)? {
                    hour.coarsen();
                    self.write(number, &hour)?;
                }
            } else if let Some(&oldest) = self.entries.keys().next()
                && (is_too_large || self.entries.len() > self.limits.hours)
            {
                self.remove(oldest)?;
                self.dropped = Some(oldest);
            } else {
                return Ok(());
            }
        }
    }

    pub(crate) fn discard(&mut self, number: i64, error: &io::Error) -> io::Result<()> {
        tracing::warn!(%error, path = %self.path(number).display(), "deleting a damaged hour of the history");
        self.remove(number)
    }

    fn remove(&mut self, number: i64) -> io::Result<()> {
        fsutil::if_present(std::fs::remove_file(self.path(number)))?;
        self.entries.remove(&number);
        Ok(())
    }

    fn path(&self, number: i64) -> PathBuf {
        self.dir.join(number.to_string())
    }
}
