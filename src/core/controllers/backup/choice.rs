//! Chooses the snapshots that a restore takes, so that they belong together.

use super::Location;
use super::manifest::Manifest;
use super::snapshot::Snapshot;
use super::writer::Whose;
use crate::WallTime;
use crate::model::TargetAccess;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// For how long the backups of a volume that was created again may be ones that nobody wants.
const NEW_COPY_TIME: Duration = Duration::from_secs(24 * 3600);
/// Smaller volumes change their size all the time.
const SHRINK_BYTES_MIN: u64 = 1 << 19;

/// The repositories that have been listed, by their target's address and their path. An error is not an empty list.
#[derive(Clone, Debug, Default)]
pub struct Catalog(BTreeMap<(String, String), Result<Vec<Snapshot>, String>>);

impl Catalog {
    pub fn insert(&mut self, location: &Location, listed: Result<Vec<Snapshot>, String>) {
        self.0.insert((location.access.address.clone(), location.path()), listed);
    }

    pub fn has(&self, location: &Location) -> bool {
        self.0.contains_key(&(location.access.address.clone(), location.path()))
    }

    pub fn get(&self, location: &Location) -> Result<&[Snapshot], String> {
        match self.0.get(&(location.access.address.clone(), location.path())) {
            Some(listed) => listed.as_deref().map_err(String::clone),
            None => Err(format!("{} has not been listed", location.path())),
        }
    }

    /// Whether a volume has a snapshot of exactly this time.
    pub fn has_backup_at(&self, time: WallTime) -> bool {
        self.0.values().flatten().flatten().any(|one| one.time == time && one.log_end().is_none())
    }

    /// The repositories of the logs that continue snapshots in these, as far as they have been listed.
    pub fn logs_of(&self, volumes: &[Location]) -> Vec<Location> {
        let has_log =
            |volume: &&Location| self.get(volume).is_ok_and(|all| all.iter().any(|one| one.log_history().is_some()));
        volumes.iter().filter(has_log).map(|volume| Location::of_log(&volume.access, &volume.volume)).collect()
    }

    /// The volumes of the manifest whose snapshots no longer exist.
    pub fn missing(&self, access: &TargetAccess, manifest: &Manifest) -> Result<Vec<String>, String> {
        let mut missing = Vec::new();
        for (name, named) in &manifest.volumes {
            let exists = self.get(&Location::of_volume(access, name))?.iter().any(|one| one.id == named.id);
            missing.extend((!exists).then(|| name.clone()));
        }
        Ok(missing)
    }
}

/// The volumes to restore from one target.
#[derive(Clone, Debug)]
pub struct Wanted<'a> {
    pub access: &'a TargetAccess,
    pub volumes: BTreeSet<String>,
    /// The sets of volumes that one freeze backs up.
    pub frozen: Vec<BTreeSet<String>>,
    pub whose: &'a Whose,
    pub at: Option<WallTime>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Choice {
    /// By volume.
    pub snapshots: BTreeMap<String, Snapshot>,
    /// Why each of the other volumes has none.
    pub missing: BTreeMap<String, String>,
    pub warnings: Vec<String>,
    /// Those of the warnings that call for a user's decision.
    pub doubts: Vec<String>,
    /// The other volumes of the backup that was chosen.
    pub others: BTreeSet<String>,
}

impl Wanted<'_> {
    /// The repositories that a restore reads. Those of the manifests and logs show once the volumes' are in `catalog`.
    pub fn repositories(&self, catalog: &Catalog) -> Vec<Location> {
        let of_volumes: Vec<Location> =
            self.volumes.iter().map(|name| Location::of_volume(self.access, name)).collect();
        let listed = of_volumes.iter().filter_map(|location| catalog.get(location).ok()).flatten();
        let stacks: BTreeSet<&str> = listed.filter(|one| self.whose.admits(one)).filter_map(Snapshot::stack).collect();
        let of_stacks: Vec<Location> =
            stacks.into_iter().map(|stack| Location::of_manifests(self.access, stack)).collect();
        let of_logs = catalog.logs_of(&of_volumes);
        [of_volumes, of_stacks, of_logs].concat()
    }

    /// Takes the newest manifest whose snapshots all exist. Fails if a repository could not be listed.
    pub fn choose(&self, catalog: &Catalog) -> Result<Choice, String> {
        let (mut listed, mut manifests) = (BTreeMap::new(), Vec::new());
        for location in self.repositories(catalog).into_iter().filter(|location| !location.is_log) {
            match location.stack.is_empty() {
                true => drop(listed.insert(location.volume.clone(), catalog.get(&location)?)),
                false => manifests.extend(Manifest::all(catalog.get(&location)?)),
            }
        }
        let is_eligible = |one: &Snapshot| self.whose.admits(one) && one.is_up_to(self.at);
        manifests.retain(|manifest| is_eligible(&manifest.header));
        manifests.sort_by_key(|manifest| manifest.header.order());
        let mut choice = Choice::default();
        for manifest in manifests.iter().rev() {
            let open = manifest.volumes.iter().filter(|(name, _)| !choice.snapshots.contains_key(*name));
            let named =
                open.filter_map(|(name, one)| Some((name, listed.get(name)?.iter().find(|it| it.id == one.id))));
            let whole: Option<Vec<_>> = named.map(|(name, found)| Some((name.clone(), found?.clone()))).collect();
            if choice.snapshots.is_empty() && whole.as_ref().is_some_and(|whole| !whole.is_empty()) {
                choice.others = manifest.volumes.keys().filter(|name| !self.volumes.contains(*name)).cloned().collect();
            }
            choice.snapshots.extend(whole.into_iter().flatten());
        }
        // Format version 3 has no manifests. The snapshots of one freeze have the same time.
        let alone = self.volumes.iter().map(|name| BTreeSet::from([name.clone()]));
        for group in self.frozen.iter().cloned().chain(alone) {
            let eligible =
                |name: &String| listed.get(name).into_iter().copied().flatten().filter(|one| is_eligible(one));
            let open: Vec<&String> = group
                .iter()
                .filter(|name| !choice.snapshots.contains_key(*name) && eligible(name).next().is_some())
                .collect();
            let at = |name: &String, time: WallTime| eligible(name).find(|one| one.time == time);
            let is_shared = |one: &&Snapshot| open.iter().all(|name| at(name, one.time).is_some());
            let shared = open.first().and_then(|first| eligible(first).filter(is_shared).max_by_key(|one| one.order()));
            let found = open.iter().filter_map(|name| Some(((*name).clone(), at(name, shared?.time)?.clone())));
            choice.snapshots.extend(found);
        }
        for group in &self.frozen {
            let times: BTreeSet<WallTime> =
                group.iter().filter_map(|name| Some(choice.snapshots.get(name)?.time)).collect();
            if times.len() > 1 {
                let names = group.iter().map(String::as_str).collect::<Vec<_>>().join(" and ");
                choice.warnings.push(format!("no backup has {names} together, so they may not fit each other"));
            }
        }
        listed.into_iter().for_each(|(name, all)| self.explain(&name, all, &mut choice));
        Ok(choice)
    }

    fn explain(&self, name: &str, all: &[Snapshot], choice: &mut Choice) {
        let (address, chosen) = (&self.access.address, choice.snapshots.get(name));
        let (own, hint) = (|| all.iter().filter(|one| self.whose.admits(one)), self.whose.hint(all, chosen));
        let Some(chosen) = chosen else {
            let detail = match own().map(|one| one.time).min() {
                Some(oldest) => format!(" up to that time; the oldest is of {}", oldest.rfc3339()),
                None => hint.map(|hint| format!(" from this cluster; {hint}")).unwrap_or_default(),
            };
            choice.missing.insert(name.to_owned(), format!("{address} has no snapshot of volume {name}{detail}"));
            return;
        };
        let newer =
            own().filter(|one| one.is_up_to(self.at) && one.order() > chosen.order()).max_by_key(|one| one.order());
        let newer = newer.map(|one| format!("its newer snapshot {:.8} is not part of a complete backup", one.id));
        let mut earlier: Vec<&Snapshot> = own().filter(|one| one.order() < chosen.order()).collect();
        earlier.sort_by_key(|one| std::cmp::Reverse(one.order()));
        let doubt = self.at.is_none().then(|| started_empty(chosen, &earlier)).flatten();
        choice.doubts.extend(doubt.iter().map(|doubt| format!("volume {name}: {doubt}")));
        let larger = earlier.first().filter(|it| it.size_bytes / 2 > chosen.size_bytes.max(SHRINK_BYTES_MIN));
        let shrink =
            larger.map(|it| format!("its backup of {} is over twice as large; --at takes that one", it.time.rfc3339()));
        let notes = newer.into_iter().chain(doubt.or(shrink)).chain(hint.filter(|_| self.at.is_none()));
        choice.warnings.extend(notes.map(|note| format!("volume {name}: {note}")));
    }
}

/// Says so if `chosen` is of a copy that has lately begun without the data of the `earlier` snapshots, newest first. A
/// stack that is deployed again is backed up before anybody has had the time to restore it.
fn started_empty(chosen: &Snapshot, earlier: &[&Snapshot]) -> Option<String> {
    let own = earlier.iter().take_while(|one| one.lineage() == chosen.lineage()).count();
    let began = earlier[..own].last().map_or(chosen.time, |first| first.time);
    let before = earlier[own..].iter().find(|one| !one.is_empty()).filter(|one| one.lineage().is_some())?;
    (chosen.is_of_new_copy() && chosen.time.since(began) < NEW_COPY_TIME).then(|| {
        format!(
            "it was created again before its latest backup; --at {} takes its earlier data, and --at {} the latest",
            before.time.rfc3339(),
            chosen.time.rfc3339()
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ClusterId;
    use crate::backup::snapshot::{cluster_tag, stack_tags};
    use crate::backup::writer::Ancestry;

    fn ancestry(cluster: u128) -> Ancestry {
        Ancestry { cluster: ClusterId(cluster), epochs: Vec::new() }
    }

    /// Of backup `number`, in format version 4 or 3.
    fn snapshot(cluster: u128, number: u64, is_new: bool) -> Snapshot {
        let tags = match is_new {
            true => [ancestry(cluster).all_tags(number), stack_tags("shop", 1).into()].concat(),
            false => vec![cluster_tag(ClusterId(cluster))],
        };
        Snapshot { id: number.to_string(), time: WallTime(number.cast_signed() * 1000), size_bytes: 0, tags }
    }

    fn choose(data: &[Snapshot], wal: &[Snapshot], manifests: &[Snapshot], at: Option<i64>) -> (Vec<String>, String) {
        let (access, mut catalog) = (TargetAccess::default(), Catalog::default());
        let volumes: BTreeSet<String> = ["data".to_owned(), "wal".to_owned()].into();
        let manifest = |one: &Snapshot| {
            let volumes = volumes.iter().map(|name| (name.clone(), one.clone())).collect();
            Snapshot { tags: Manifest { header: one.clone(), volumes }.tags(), ..one.clone() }
        };
        catalog.insert(&Location::of_volume(&access, "data"), Ok(data.to_vec()));
        catalog.insert(&Location::of_volume(&access, "wal"), Ok(wal.to_vec()));
        catalog.insert(&Location::of_manifests(&access, "shop"), Ok(manifests.iter().map(manifest).collect()));
        let (whose, frozen) = (&Whose::Own(ancestry(1)), vec![volumes.clone()]);
        let choice = Wanted { access: &access, volumes, frozen, whose, at: at.map(WallTime) }.choose(&catalog).unwrap();
        let notes = choice.warnings.into_iter().chain(choice.missing.into_values()).collect();
        (choice.snapshots.into_values().map(|one| one.id).collect(), notes)
    }

    #[test]
    fn a_backup_that_was_interrupted_or_has_lost_a_snapshot_is_passed_over() {
        let all = [1, 2, 3].map(|number| snapshot(1, number, true));
        assert_eq!(choose(&all, &all, &all, None), (vec!["3".to_owned(); 2], String::new()));
        assert_eq!(choose(&all, &all, &all, Some(1999)).0, ["1", "1"]);
        for (wal, manifests) in [(&all[..2], &all[..2]), (&all[..], &all[..2]), (&all[..2], &all[..])] {
            let (chosen, notes) = choose(&all, wal, manifests, None);
            assert_eq!(chosen, ["2", "2"]);
            assert!(notes.contains("volume data: its newer snapshot 3 is not part of a complete backup"), "{notes}");
        }
    }

    #[test]
    fn snapshots_without_a_manifest_are_matched_by_their_time() {
        for is_new in [false, true] {
            let all = [1, 2, 3].map(|number| snapshot(1, number, is_new));
            assert_eq!(choose(&all, &all[..2], &[], None).0, ["2", "2"]);
            let (chosen, notes) = choose(&all[2..], &all[..2], &[], None);
            assert!(chosen == ["3", "2"] && notes.contains("no backup has data and wal together"), "{notes}");
        }
    }

    #[test]
    fn another_clusters_backup_is_named_and_never_taken() {
        let all = [snapshot(1, 1, true), snapshot(2, 2, true)];
        let hint = format!("--from-cluster {}", ClusterId(2));
        for (listed, expected) in [(&all[..], &["1", "1"][..]), (&all[1..], &[])] {
            let (chosen, notes) = choose(listed, listed, listed, None);
            assert!(chosen == expected && notes.contains(&hint), "{chosen:?} {notes}");
        }
    }

    #[test]
    fn the_first_backups_of_a_volume_that_was_created_again_are_doubtful() {
        let of = |number: u64, tags: &str| {
            let plain = snapshot(1, number, true);
            Snapshot { tags: plain.tags.iter().cloned().chain(tags.split(' ').map(str::to_owned)).collect(), ..plain }
        };
        let (old, new) = (of(1, "lineage=1 origin=new"), of(2, "lineage=2 origin=new"));
        let is_doubtful =
            |all: &[Snapshot], at| choose(all, all, all, at).1.contains("--at 1970-01-01T00:00:01Z takes");
        assert!(is_doubtful(&[old.clone(), new.clone(), of(3, "lineage=2 origin=new")], None));
        assert!(!is_doubtful(&[old.clone(), new.clone()], Some(2000)));
        assert!(!is_doubtful(&[old.clone(), new.clone(), of(90_000, "lineage=2 origin=new")], None));
        assert!(!is_doubtful(&[old, of(2, "lineage=2")], None), "a restored copy has a parent");
        assert!(!is_doubtful(&[of(1, "lineage=1 content=empty"), new], None));
    }

    #[test]
    fn a_repository_that_cannot_be_listed_is_not_empty() {
        let (access, mut catalog, whose) = (TargetAccess::default(), Catalog::default(), Whose::Own(ancestry(1)));
        catalog.insert(&Location::of_volume(&access, "data"), Ok(vec![snapshot(1, 1, true)]));
        catalog.insert(&Location::of_manifests(&access, "shop"), Err("timeout".into()));
        let wanted =
            Wanted { access: &access, volumes: ["data".into()].into(), frozen: Vec::new(), whose: &whose, at: None };
        assert_eq!(wanted.choose(&catalog), Err("timeout".into()));
    }
}
