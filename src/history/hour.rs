//! One hour of all stacks, and its file.
//!
//! The file has a header, and then two frames for each stack: its summary, and its minutes until those are dropped. A report
//! decodes only the frames of its stack.

use crate::codec::{self, MAGIC};
use crate::figures::{Events, Figures, Tally};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;

/// How much a copy of an hour contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extent {
    /// Of all nodes together.
    pub minutes: u64,
    pub events: Tally,
}

impl Extent {
    /// Whether a copy of the extent `other` would gain from a merge with this one.
    pub fn exceeds(self, other: Self) -> bool {
        let has_other_events = self.events.count >= other.events.count && self.events != other.events;
        self.minutes > other.minutes || has_other_events
    }
}

#[derive(Serialize, Deserialize)]
struct Header {
    is_coarse: bool,
    sources: BTreeMap<u128, u64>,
    /// Each stack with the tally of its events, and the lengths of its two frames.
    stacks: Vec<(String, Tally, usize, usize)>,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub events: Events,
    /// The whole hour as step 0.
    pub totals: Figures,
}

/// The encoded frames of one stack. An empty one stands for the default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Frames {
    events: Tally,
    summary: Vec<u8>,
    minutes: Vec<u8>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hour {
    /// It has only summaries.
    is_coarse: bool,
    /// By node ID: a bit for each minute of that node that is counted.
    sources: BTreeMap<u128, u64>,
    stacks: BTreeMap<String, Frames>,
}

impl Hour {
    pub fn decode(file: &[u8]) -> io::Result<Self> {
        Self::decode_only(file, |_| true)
    }

    /// Leaves out the stacks that are not wanted, so the result must not be stored.
    pub(crate) fn decode_only(file: &[u8], is_wanted: impl Fn(&str) -> bool) -> io::Result<Self> {
        let (header, mut rest): (Header, _) = codec::decode(codec::content(file)?)?;
        let mut take = |length: usize| rest.split_off(..length).ok_or_else(|| codec::damaged("it is cut short"));
        let mut stacks = BTreeMap::new();
        for (name, events, summary_length, minutes_length) in header.stacks {
            let summary = take(summary_length)?;
            let minutes = take(minutes_length)?;
            if is_wanted(&name) {
                stacks.insert(name, Frames { events, summary: summary.to_vec(), minutes: minutes.to_vec() });
            }
        }
        Ok(Self { is_coarse: header.is_coarse, sources: header.sources, stacks })
    }

    pub fn encode(&self) -> io::Result<Vec<u8>> {
        let entry = |(name, frames): (&String, &Frames)| {
            (name.clone(), frames.events, frames.summary.len(), frames.minutes.len())
        };
        let stacks = self.stacks.iter().map(entry).collect();
        let header = Header { is_coarse: self.is_coarse, sources: self.sources.clone(), stacks };
        let mut file = [MAGIC, &codec::encode(&header)?].concat();
        for frames in self.stacks.values() {
            file.extend_from_slice(&frames.summary);
            file.extend_from_slice(&frames.minutes);
        }
        Ok(file)
    }

    /// Checks the checksums of all frames.
    pub(crate) fn verify(&self) -> io::Result<()> {
        self.stacks.keys().try_for_each(|stack| self.summary(stack).and_then(|_| self.minutes(stack)).map(drop))
    }

    pub fn extent(&self) -> Extent {
        Extent {
            minutes: self.sources.values().map(|bits| u64::from(bits.count_ones())).sum(),
            events: self.stacks.values().fold(Tally::default(), |sum, frames| sum.plus(frames.events)),
        }
    }

    pub(crate) fn is_coarse(&self) -> bool {
        self.is_coarse
    }

    /// A bit for each minute of the node that is counted, or that comes too late.
    pub fn settled_minutes(&self, node: u128) -> u64 {
        if self.is_coarse { u64::MAX } else { self.sources.get(&node).copied().unwrap_or(0) }
    }

    /// A bit for each minute that any node has reported.
    pub(crate) fn reported_minutes(&self) -> u64 {
        self.sources.values().fold(0, |all, bits| all | bits)
    }

    pub(crate) fn summary(&self, stack: &str) -> io::Result<Summary> {
        read(self.stacks.get(stack).map(|frames| &frames.summary[..]))
    }

    /// Its steps are the minutes of the hour.
    pub(crate) fn minutes(&self, stack: &str) -> io::Result<Figures> {
        read(self.stacks.get(stack).map(|frames| &frames.minutes[..]))
    }

    /// Notes that a node's minute is counted. False if it is already, or if the hour takes no more minutes.
    pub(crate) fn admit(&mut self, node: u128, minute: u8) -> bool {
        let is_new = self.settled_minutes(node) & (1 << minute) == 0;
        if is_new {
            *self.sources.entry(node).or_default() |= 1 << minute;
        }
        is_new
    }

    /// Adds the figures of minutes that were [admitted](Self::admit).
    pub(crate) fn add_figures(&mut self, stack: &str, figures: Figures) -> io::Result<()> {
        let mut minutes = self.minutes(stack)?;
        minutes.add_beside(figures);
        minutes.trim_paths();
        let encoded = codec::encode(&minutes)?;

        let mut summary = Summary { totals: Figures::default(), ..self.summary(stack)? };
        summary.totals.add_after(minutes, |_| Some(0));
        summary.totals.trim_paths();
        self.put_summary(stack, &summary)?.minutes = encoded;
        Ok(())
    }

    pub(crate) fn add_events(&mut self, stack: &str, events: Events) -> io::Result<()> {
        let mut summary = self.summary(stack)?;
        summary.events.add(events);
        summary.events.trim();
        self.put_summary(stack, &summary).map(drop)
    }

    fn put_summary(&mut self, stack: &str, summary: &Summary) -> io::Result<&mut Frames> {
        let frames = self.stacks.entry(stack.to_owned()).or_default();
        frames.summary = codec::encode(summary)?;
        frames.events = summary.events.tally();
        Ok(frames)
    }

    /// The figures of the copy that has more minutes, with the events of both. Sums cannot be taken apart, so the minutes
    /// that only the other copy had are collected again, if their nodes still have them.
    pub(crate) fn merge(self, other: Self) -> io::Result<Self> {
        let (mut fuller, lesser) =
            if other.extent().minutes > self.extent().minutes { (other, self) } else { (self, other) };
        for stack in lesser.stacks.keys() {
            let mut events = lesser.summary(stack)?.events;
            events.add(fuller.summary(stack)?.events);
            if !events.is_empty() {
                fuller.add_events(stack, events)?;
            }
        }
        Ok(fuller)
    }

    /// Drops the minutes.
    pub(crate) fn coarsen(&mut self) {
        self.is_coarse = true;
        self.stacks.values_mut().for_each(|frames| frames.minutes.clear());
    }
}

fn read<T: Default + serde::de::DeserializeOwned>(frame: Option<&[u8]>) -> io::Result<T> {
    match frame {
        None | Some([]) => Ok(T::default()),
        Some(frame) => codec::decode(frame).map(|(value, _)| value),
    }
}
