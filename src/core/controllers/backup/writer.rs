//! Tells whose a snapshot is. Several clusters may write to one target, and none may restore or expire another's data
//! unless a user names it.
//!
//! A restored cluster keeps the ID of its original, which may still be running. So each restore begins an *epoch*, and a
//! cluster owns the snapshots of an earlier epoch only up to the start of the next.

use super::snapshot::{Snapshot, cluster_tag, latest};
use crate::model::Cluster;
use crate::{ClusterId, WallTime};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// A cluster in one of its epochs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Writer {
    pub cluster: ClusterId,
    /// 0 until the first restore.
    pub epoch: WallTime,
}

/// A cluster with all its epochs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ancestry {
    pub cluster: ClusterId,
    /// See [`Cluster::epochs`].
    pub epochs: Vec<WallTime>,
}

/// Whose snapshots a restore may take.
#[derive(Clone, Debug)]
pub enum Whose {
    Own(Ancestry),
    /// A cluster's ID or its start, for all its epochs, or `ID@EPOCH`.
    Named(String),
}

impl fmt::Display for Writer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.epoch.0 {
            0 => write!(f, "{}", self.cluster),
            epoch => write!(f, "{}@{epoch}", self.cluster),
        }
    }
}

impl Writer {
    /// The value of `--from-cluster` that means this writer and none of `others`.
    pub fn argument(self, mut others: impl Iterator<Item = Self>) -> String {
        match others.any(|other| other.cluster == self.cluster && other != self) {
            true => format!("{}@{}", self.cluster, self.epoch.0),
            false => self.cluster.to_string(),
        }
    }
}

impl Ancestry {
    pub fn of(cluster: &Cluster) -> Self {
        Self { cluster: cluster.id, epochs: cluster.epochs.clone() }
    }

    pub fn writer(&self) -> Writer {
        Writer { cluster: self.cluster, epoch: self.epochs.last().copied().unwrap_or_default() }
    }

    /// Of a snapshot that starts at the store's log index `index`, apart from [`cluster_tag`].
    pub fn tags(&self, index: u64) -> Vec<String> {
        self.epochs
            .last()
            .map(|epoch| format!("epoch={}", epoch.0))
            .into_iter()
            .chain([format!("index={index}")])
            .collect()
    }

    /// As [`Self::tags`], with the cluster's.
    pub fn all_tags(&self, index: u64) -> Vec<String> {
        [vec![cluster_tag(self.cluster)], self.tags(index)].concat()
    }

    pub fn owns(&self, snapshot: &Snapshot) -> bool {
        let Some(Writer { epoch, .. }) = snapshot.writer().filter(|it| it.cluster == self.cluster) else {
            return false;
        };
        let next = self.epochs.iter().find(|next| **next > epoch);
        (epoch.0 == 0 || self.epochs.contains(&epoch)) && next.is_none_or(|next| snapshot.time <= *next)
    }
}

impl Whose {
    /// `name` is the value of `--from-cluster`, or empty.
    pub fn of(cluster: &Cluster, name: &str) -> Self {
        if name.is_empty() { Self::Own(Ancestry::of(cluster)) } else { Self::Named(name.to_owned()) }
    }

    /// A snapshot that somebody made with restic itself is no other cluster's.
    pub fn admits(&self, snapshot: &Snapshot) -> bool {
        match (self, snapshot.writer()) {
            (Self::Own(own), writer) => writer.is_none() || own.owns(snapshot),
            (Self::Named(_), None) => false,
            (Self::Named(name), Some(Writer { cluster, epoch })) => {
                let (id, at) = name.split_once('@').map_or((&name[..], None), |(id, at)| (id, Some(at)));
                cluster.to_string().starts_with(id) && at.is_none_or(|at| at == epoch.0.to_string())
            }
        }
    }

    /// How to get at the newest snapshot that is not admitted, if that is newer than `chosen`.
    pub fn hint(&self, snapshots: &[Snapshot], chosen: Option<&Snapshot>) -> Option<String> {
        let others = snapshots.iter().filter(|one| !self.admits(one) && chosen.is_none_or(|it| one.time > it.time));
        let other = others.max_by_key(|one| one.time)?.writer()?;
        let own = if let Self::Own(own) = self { Some(own.writer()) } else { None };
        let name = other.argument(snapshots.iter().filter_map(Snapshot::writer).chain(own));
        let newer = if chosen.is_some() { " newer" } else { "" };
        Some(format!("another cluster has written a{newer} snapshot there, which --from-cluster {name} takes"))
    }
}

/// The target has the states of these clusters, each with the time of its last backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ambiguous(pub Vec<(String, WallTime)>);

/// The state to restore on a host that is in no cluster, up to `at`. `name` is the value of `--from-cluster`, or empty.
pub fn state(snapshots: &[Snapshot], name: &str, at: Option<WallTime>) -> Result<Option<Snapshot>, Ambiguous> {
    let named = Whose::Named(name.to_owned());
    let states: Vec<Snapshot> = snapshots.iter().filter(|one| named.admits(one)).cloned().collect();
    let mut last: BTreeMap<Writer, WallTime> = BTreeMap::new();
    for (writer, time) in states.iter().filter_map(|one| Some((one.writer()?, one.time))) {
        last.entry(writer).and_modify(|last| *last = time.max(*last)).or_insert(time);
    }
    // An epoch that went on after the next began is a cluster of its own.
    let is_succeeded = |writer: &Writer, time: WallTime| {
        last.keys().any(|next| next.cluster == writer.cluster && next.epoch > writer.epoch && time <= next.epoch)
    };
    let heads = last.iter().filter(|(writer, time)| !is_succeeded(writer, **time));
    let heads: Vec<_> = heads.map(|(writer, time)| (writer.argument(last.keys().copied()), *time)).collect();
    if heads.len() > 1 { Err(Ambiguous(heads)) } else { Ok(latest(&states, at).cloned()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ancestry(cluster: u128, epochs: &[i64]) -> Ancestry {
        Ancestry { cluster: ClusterId(cluster), epochs: epochs.iter().copied().map(WallTime).collect() }
    }

    fn by(writer: &Ancestry, time: i64, index: u64) -> Snapshot {
        Snapshot { id: index.to_string(), time: WallTime(time), size_bytes: 0, tags: writer.all_tags(index) }
    }

    #[test]
    fn a_restored_cluster_and_its_original_share_only_their_past() {
        let (original, copy, other) = (ancestry(1, &[]), ancestry(1, &[5000]), ancestry(2, &[]));
        let all = [by(&original, 4000, 1), by(&original, 6000, 2), by(&copy, 7000, 3), by(&other, 8000, 4)];
        let admitted = |whose: Whose| all.iter().map(|one| whose.admits(one)).collect::<Vec<_>>();
        assert_eq!(admitted(Whose::Own(original)), [true, true, false, false]);
        assert_eq!(admitted(Whose::Own(copy)), [true, false, true, false]);
        assert_eq!(admitted(Whose::Named(format!("{}@0", ClusterId(1)))), [true, true, false, false]);
        assert_eq!(admitted(Whose::Named(ClusterId(2).to_string())), [false, false, false, true]);
    }

    #[test]
    fn a_state_is_chosen_only_if_one_cluster_has_written_last_and_not_by_its_clock() {
        let (original, copy) = (ancestry(1, &[]), ancestry(1, &[5000]));
        let chosen =
            |all: &[Snapshot], name: &str| state(all, name, None).map(|it| it.unwrap().id).map_err(|it| it.0.len());
        assert_eq!(chosen(&[by(&original, 4000, 1), by(&copy, 7000, 2)], ""), Ok("2".into()));
        assert_eq!(chosen(&[by(&original, 9_999_000, 1), by(&original, 4000, 2)], ""), Ok("2".into()));
        assert_eq!(chosen(&[by(&original, 6000, 1), by(&copy, 7000, 2)], ""), Err(2));
        let two = [by(&original, 4000, 1), by(&ancestry(2, &[]), 7000, 2)];
        assert_eq!((chosen(&two, ""), chosen(&two, &ClusterId(1).to_string())), (Err(2), Ok("1".into())));
    }
}
