//! The names of cluster images, and what a node reports for garbage collection.

use crate::spec::{Refusal, is_reference};
use crate::store::images::{Parts, id_prefix};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The name of a cluster image as it is stored.
pub fn parse_name(text: &str) -> Result<String, Refusal> {
    let parts = Parts::of(text);
    let is_id = id_prefix(text).is_some_and(|digits| digits.len() == 64);
    if is_id || parts.digest.is_some() || !is_reference(text) {
        let shown: String = text.chars().take(300).collect();
        return Err(Refusal::Invalid(format!("invalid image name {shown:?}: use REPOSITORY[:TAG], in lower case")));
    }
    Ok(parts.name())
}

/// When a node collects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// Percentage of the disk in use at which collection starts; 100 turns it off.
    pub high: u8,
    /// Percentage at which it stops.
    pub low: u8,
    /// An image that was used more recently stays.
    pub min_age: Duration,
}

impl Default for Policy {
    fn default() -> Self {
        Self { high: 85, low: 75, min_age: Duration::from_secs(3600) }
    }
}

impl Policy {
    /// Whether a collection is due.
    pub fn starts(&self, disk: Disk) -> bool {
        self.high < 100 && disk.percent() >= self.high
    }

    /// Whether a collection has freed enough.
    pub fn stops(&self, disk: Disk) -> bool {
        disk.percent() <= self.low
    }
}

/// The file system of a node's images, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    pub used: u64,
    pub available: u64,
}

impl Disk {
    /// As `df` shows it: rounded up, and without the blocks reserved for root.
    pub fn percent(self) -> u8 {
        let (used, total) = (u128::from(self.used), u128::from(self.used) + u128::from(self.available));
        u8::try_from((used * 100).div_ceil(total.max(1))).unwrap_or(100)
    }
}

/// An image on a node, as the node reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stored {
    pub id: String,
    /// Tags and digest references.
    pub names: Vec<String>,
    pub size: u64,
    /// When it was last used, in milliseconds on the node's clock.
    pub last_used: i64,
    /// Time since then.
    pub idle: Duration,
    /// It has only ever arrived by digest, from a registry or as a cluster image.
    pub fetched: bool,
    /// The node keeps it for the cluster.
    pub held: bool,
    pub has_containers: bool,
}

impl Stored {
    pub fn tags(&self) -> impl Iterator<Item = &String> {
        self.names.iter().filter(|name| !name.contains('@'))
    }

    /// Whether it can be fetched again under all its names. A tag given on the node exists nowhere else.
    pub fn is_replaceable(&self) -> bool {
        let pulled = || self.names.iter().map(|name| Parts::of(name)).filter(|parts| parts.digest.is_some());
        self.fetched && self.tags().all(|tag| pulled().any(|parts| parts.repository == Parts::of(tag).repository))
    }
}
