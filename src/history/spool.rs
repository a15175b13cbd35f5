//! The minutes that a node has recorded, kept on its disk until every manager has had time to collect them.

use crate::codec::{self, MAGIC};
use crate::figures::{Load, SlowRequests, Traffic};
use crate::split_minute;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use swarm_model::ServiceId;

/// How far back a spool reaches.
pub const SPOOL_MINUTES: i64 = 6 * 60;
const BYTES_MAX: u64 = 20_000_000;
/// In one response to a manager.
const MINUTES_PER_READ: usize = 20;

/// The requests to one route that a node's proxy has finished in one minute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteMinute {
    pub service: ServiceId,
    pub route: String,
    pub traffic: Traffic,
    /// By path, without the host.
    pub slow: BTreeMap<String, SlowRequests>,
}

/// One minute of one node. The order of the fields is part of the stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeMinute {
    pub minute: i64,
    pub routes: Vec<RouteMinute>,
    pub services: BTreeMap<ServiceId, Load>,
    /// In KiB.
    pub volumes: BTreeMap<String, u64>,
}

/// The minutes that a manager asks a node for.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Wanted {
    pub minutes: Range<i64>,
    /// By hour: a bit for each minute that the manager has already.
    pub known: BTreeMap<i64, u64>,
}

impl Wanted {
    pub fn contains(&self, minute: i64) -> bool {
        let (hour, bit) = split_minute(minute);
        self.minutes.contains(&minute) && self.known.get(&hour).is_none_or(|bits| bits & (1 << bit) == 0)
    }
}

#[derive(Debug)]
pub struct Spool {
    dir: PathBuf,
    /// The size of each minute's file.
    sizes: BTreeMap<i64, u64>,
}

impl Spool {
    pub fn open(dir: &Path) -> io::Result<Self> {
        let size = |minute: i64| Ok((minute, std::fs::metadata(dir.join(minute.to_string()))?.len()));
        let sizes = codec::list(dir)?.into_iter().map(size).collect::<io::Result<_>>()?;
        Ok(Self { dir: dir.to_owned(), sizes })
    }

    pub fn has(&self, minute: i64) -> bool {
        self.sizes.contains_key(&minute)
    }

    /// A minute is written once, because a manager may have counted it. Older ones go to make room.
    pub fn write(&mut self, record: &NodeMinute) -> io::Result<()> {
        if self.has(record.minute) {
            return Ok(());
        }
        let file = [MAGIC, &codec::encode(record)?].concat();
        codec::write(&self.dir, record.minute, &file)?;
        self.sizes.insert(record.minute, file.len() as u64);

        // Those of the future were written with a wrong clock.
        let outdated = self.sizes.keys().filter(|minute| minute.abs_diff(record.minute) >= SPOOL_MINUTES as u64);
        outdated.copied().collect::<Vec<_>>().into_iter().try_for_each(|minute| self.remove(minute))?;
        while self.sizes.values().sum::<u64>() > BYTES_MAX
            && let Some(&oldest) = self.sizes.keys().next()
        {
            self.remove(oldest)?;
        }
        Ok(())
    }

    /// The oldest of the wanted minutes, and whether there are more. A damaged one is deleted.
    pub fn read(&mut self, wanted: &Wanted) -> io::Result<(Vec<NodeMinute>, bool)> {
        let minutes: Vec<i64> = self.sizes.keys().copied().filter(|minute| wanted.contains(*minute)).collect();
        let mut records = Vec::new();
        for &minute in minutes.iter().take(MINUTES_PER_READ) {
            let file = fsutil::if_present(std::fs::read(self.dir.join(minute.to_string())))?.unwrap_or_default();
            match codec::content(&file).and_then(codec::decode) {
                Ok((record, _)) => records.push(record),
                Err(error) => {
                    tracing::warn!(%error, minute, "deleting a damaged minute of the history");
                    self.remove(minute)?;
                }
            }
        }
        Ok((records, minutes.len() > MINUTES_PER_READ))
    }

    fn remove(&mut self, minute: i64) -> io::Result<()> {
        fsutil::if_present(std::fs::remove_file(self.dir.join(minute.to_string())))?;
        self.sizes.remove(&minute);
        Ok(())
    }
}
