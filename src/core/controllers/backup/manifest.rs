//! Manifests: which snapshots of a stack's volumes belong together.
//!
//! One is written after the snapshots that it names, so a backup that was interrupted has none and is not restored. It
//! is a snapshot in the repository `stacks/NAME`. Its tags repeat its content, so that one listing reads all manifests.

use super::retention;
use super::snapshot::Snapshot;
use super::writer::Ancestry;
use crate::WallTime;
use crate::model::Retention;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The file of a manifest's snapshot.
pub const FILE: &str = "manifest.json";
/// Followed by a volume's name and snapshot as JSON in base64, because a tag cannot have a comma.
const VOLUME_TAG: &str = "volume=";

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Manifest {
    /// Its tags name the cluster, the stack and the stack's revision. Its time is that of the newest volume.
    pub header: Snapshot,
    pub volumes: BTreeMap<String, Snapshot>,
}

/// A manifest that is to be written.
#[derive(Clone, Debug)]
pub struct Draft {
    pub own: Ancestry,
    pub tags: Vec<String>,
    /// Every volume of the stack that goes to the target, with its new snapshot if it has one.
    pub volumes: BTreeMap<String, Option<Snapshot>>,
}

/// What decides which of a stack's manifests stay.
#[derive(Clone, Debug)]
pub struct Expiry {
    pub own: Ancestry,
    /// By volume. One that is no longer backed up has none, and keeps its snapshots.
    pub keep: BTreeMap<String, Retention>,
}

impl Manifest {
    /// `None` unless all of it can be read.
    pub fn of(snapshot: &Snapshot) -> Option<Self> {
        let (entries, tags): (Vec<String>, Vec<String>) =
            snapshot.tags.iter().cloned().partition(|tag| tag.starts_with(VOLUME_TAG));
        let entry = |tag: &String| serde_json::from_slice(&URL_SAFE_NO_PAD.decode(&tag[VOLUME_TAG.len()..]).ok()?).ok();
        Self::new(snapshot.id.clone(), tags, entries.iter().map(entry).collect::<Option<_>>()?)
    }

    fn new(id: String, tags: Vec<String>, volumes: BTreeMap<String, Snapshot>) -> Option<Self> {
        let time = volumes.values().max_by_key(|one| one.order())?.time;
        let size_bytes = volumes.values().map(|one| one.size_bytes).fold(0, u64::saturating_add);
        Some(Self { header: Snapshot { id, time, size_bytes, tags }, volumes })
    }

    /// Those of a repository, oldest first.
    pub fn all(listed: &[Snapshot]) -> Vec<Self> {
        let mut all: Vec<Self> = listed.iter().filter_map(Self::of).collect();
        all.sort_by_key(|one| one.header.order());
        all
    }

    /// The inverse of [`Self::of`].
    pub fn tags(&self) -> Vec<String> {
        let entries = self.volumes.iter().flat_map(|entry| serde_json::to_vec(&entry));
        let entries = entries.map(|json| format!("{VOLUME_TAG}{}", URL_SAFE_NO_PAD.encode(json)));
        self.header.tags.iter().cloned().chain(entries).collect()
    }
}

impl Draft {
    /// A volume without a new snapshot keeps the one of the last manifest in `listed`.
    ///
    /// `None` if it would follow that manifest with an older snapshot, as the draft of a deposed leader may. Retention may
    /// have removed that snapshot already.
    pub fn complete(self, listed: &[Snapshot]) -> Option<Manifest> {
        let last = Manifest::all(listed).into_iter().rfind(|one| self.own.owns(&one.header));
        let mut earlier = last.as_ref().map(|last| last.volumes.clone()).unwrap_or_default();
        let entry = |(name, new): (String, Option<Snapshot>)| new.or(earlier.remove(&name)).map(|one| (name, one));
        let new = Manifest::new(String::new(), self.tags, self.volumes.into_iter().filter_map(entry).collect())?;
        let goes_back = |last: &Manifest| {
            let is_older = |(name, one): (&String, &Snapshot)| {
                last.volumes.get(name).is_some_and(|it| one.index().is_some() && one.order() < it.order())
            };
            new.header.order() >= last.header.order() && new.volumes.iter().any(is_older)
        };
        (!last.as_ref().is_some_and(goes_back)).then_some(new)
    }
}

impl Expiry {
    /// The IDs of the manifests to remove, and of the snapshots of `volume` that the others name.
    ///
    /// A manifest stays while a volume's policy keeps a snapshot that it was the first to name. All its snapshots then
    /// stay, so a volume may have more of them than its own policy asks for, but never fewer.
    pub fn apply(&self, listed: &[Snapshot], volume: &str, now: WallTime) -> (Vec<String>, Vec<String>) {
        let all = Manifest::all(listed);
        let own = || all.iter().filter(|one| self.own.owns(&one.header));
        let mut first: BTreeMap<&str, BTreeMap<&str, (&Snapshot, &str)>> = BTreeMap::new();
        for manifest in own() {
            for (name, one) in &manifest.volumes {
                first.entry(name).or_default().entry(&one.id).or_insert((one, &manifest.header.id));
            }
        }
        let mut kept: BTreeSet<&str> = own().next_back().map(|last| last.header.id.as_str()).into_iter().collect();
        for (name, snapshots) in &first {
            let series: Vec<&Snapshot> = snapshots.values().map(|(one, _)| *one).collect();
            let keep = self.keep.get(*name).copied().unwrap_or(Retention::ALL);
            kept.extend(retention::kept(&series, keep, now).into_iter().map(|id| snapshots[id].1));
        }
        let (expired, left): (Vec<_>, Vec<_>) =
            all.iter().partition(|one| self.own.owns(&one.header) && !kept.contains(&*one.header.id));
        let named = left.iter().filter_map(|one| Some(one.volumes.get(volume)?.id.clone()));
        (expired.iter().map(|one| one.header.id.clone()).collect(), named.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ClusterId;
    use crate::backup::snapshot::{INCIDENTAL, SCHEDULED};

    #[test]
    fn a_late_draft_does_not_replace_a_newer_snapshot() {
        let own = Ancestry { cluster: ClusterId(1), epochs: Vec::new() };
        let draft = |index: u64, time| {
            let one =
                Snapshot { id: index.to_string(), time: WallTime(time), size_bytes: 1, tags: own.all_tags(index) };
            Draft { own: own.clone(), tags: own.all_tags(30), volumes: [("data".to_owned(), Some(one))].into() }
        };
        let listed = [Snapshot { tags: draft(20, 1).complete(&[]).unwrap().tags(), ..Snapshot::default() }];
        assert_eq!([10, 25].map(|index| draft(index, 2).complete(&listed).is_some()), [false, true]);
    }

    /// `wal` is due each hour and keeps 2. `data` is frozen with it, is due every tenth hour and keeps 3. `files` is
    /// backed up by itself at hours 0 and 5.
    #[test]
    fn whole_manifests_expire_and_each_volume_keeps_what_its_own_policy_says() {
        let own = Ancestry { cluster: ClusterId(1), epochs: Vec::new() };
        let keep = [("wal", 2), ("data", 3), ("files", 1)]
            .map(|(name, last)| (name.to_owned(), Retention { last, ..Retention::NONE }));
        let (expiry, mut listed) = (Expiry { own: own.clone(), keep: keep.into() }, Vec::new());
        for hour in 0..=35 {
            let (time, tags) = (WallTime(hour * 3_600_000), own.all_tags(hour.unsigned_abs()));
            let one = |extra: &str| {
                let tags = [&tags[..], &[SCHEDULED.to_owned(), extra.to_owned()]].concat();
                Snapshot { id: hour.to_string(), time, size_bytes: 1, tags }
            };
            let data = one(if hour % 10 == 0 { "" } else { INCIDENTAL });
            let volumes =
                [("wal", Some(one(""))), ("data", Some(data)), ("files", [0, 5].contains(&hour).then(|| one("")))];
            let volumes = volumes.map(|(name, one)| (name.to_owned(), one)).into();
            let manifest = Draft { own: own.clone(), tags: tags.clone(), volumes }.complete(&listed).unwrap();
            listed.push(Snapshot { id: hour.to_string(), time, size_bytes: 0, tags: manifest.tags() });
            let (expired, _) = expiry.apply(&listed, "", time);
            listed.retain(|one| !expired.contains(&one.id));
        }
        let named = |volume| expiry.apply(&listed, volume, WallTime(0)).1;
        assert_eq!(named("data"), ["5", "10", "20", "30", "34", "35"]);
        assert_eq!((named("wal"), named("files")), (named("data"), vec!["5".to_owned(); 6]));
    }
}
