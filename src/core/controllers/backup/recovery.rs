//! Chooses what to restore after hosts were lost, and where to.

use super::restore::plan::Chosen;
use super::{Subject, subjects};
use crate::copies::Verdict;
use crate::image::copies::is_ready;
use crate::model::{Advice, PlatformImage, StandbyCopy, Volume};
use crate::spec::Refusal;
use crate::store::View;
use crate::unit::Unit;
use crate::volume_move::plan::candidates;
use crate::{NodeId, RepositoryId, TargetId, copies};
use std::collections::BTreeSet;

/// Whether the volume's data is out of reach: its node is lost or does not have it, and no other node does.
pub fn is_lost(view: &View, record: &Volume) -> bool {
    record.moving.is_none() && matches!(copies::judge(view, record), Verdict::Lost(_))
}

/// Refuses the latest backup of a lost volume whose standby has newer data. If the user `has_chosen` an earlier time or a
/// snapshot, the newer data is not wanted, and the result only names those standbys.
pub fn check_standbys(view: &View, chosen: &Chosen, has_chosen: bool) -> Result<Vec<String>, Refusal> {
    let mut notes = Vec::new();
    for (name, (_, snapshot)) in chosen {
        let standby =
            view.volume_by_name(name).filter(|record| is_lost(view, record)).and_then(|record| record.standby_copy());
        let has_all = view.volume_by_name(name).is_some_and(|record| record.synchronous_stream().is_some());
        let is_newer = |copy: &StandbyCopy| has_all || copy.time > snapshot.time;
        let Some(standby) = standby.filter(|copy| is_newer(copy) && !view.is_node_lost(copy.node)) else {
            continue;
        };
        let backup_time = snapshot.time.rfc3339();
        let found = format!(
            "volume {name} has a standby on {} from {}, which is newer than its backup of {backup_time}; {} uses the standby",
            view.node_name(standby.node),
            standby.time.rfc3339(),
            Advice::volume_promote(name).text
        );
        if !has_chosen {
            let latest = chosen.values().map(|(_, snapshot)| snapshot.time).max().unwrap_or(snapshot.time).rfc3339();
            return Err(Refusal::NotNow(format!("{found}, and --at {latest} restores the backup")));
        }
        notes.push(found);
    }
    Ok(notes)
}

/// The lost volumes that are backed up to `target`, grouped by those that must be on one node.
pub fn lost_volumes(view: &View, target: TargetId) -> BTreeSet<Vec<String>> {
    let all = subjects(view).into_values().filter(|subject| subject.target.id == target);
    let records = all.filter_map(|subject| view.volume_by_name(&subject.volume)).filter(|it| is_lost(view, it));
    let records: Vec<_> = records.collect();
    let is_listed = |name: &String| records.iter().any(|record| record.name == *name);
    records.iter().map(|record| Unit::tied_to(view, record).names.into_iter().filter(is_listed).collect()).collect()
}

/// The sets of volumes that one freeze backs up to `target`.
pub fn frozen_together(view: &View, target: TargetId) -> Vec<BTreeSet<String>> {
    let all = subjects(view);
    let set = |subject: &Subject<'_>| {
        let companions = subject.companions(view);
        let others = companions.iter().filter_map(|name| all.get(&RepositoryId::of(&subject.target.name, name)));
        others.filter(|other| other.is_among(target, &companions)).map(|other| other.volume.clone()).collect()
    };
    let sets: BTreeSet<BTreeSet<String>> = all.values().filter(|it| it.target.id == target).map(set).collect();
    sets.into_iter().filter(|set| set.len() > 1).collect()
}

/// The needed cluster images that no ready node holds.
pub fn lost_images(view: &View) -> Vec<(String, PlatformImage)> {
    let mut images = super::plan::needed_images(view);
    images.retain(|(_, image)| !image.holders.iter().any(|node| is_ready(view, *node)));
    images
}

/// Where volumes are restored by default: on their node if it is there, else on one that can run their tasks.
pub fn destination(view: &View, names: &[String]) -> Option<NodeId> {
    let homes = names.iter().filter_map(|name| view.volume_by_name(name)).map(|record| record.node);
    homes.filter(|node| !view.is_node_lost(*node)).chain(candidates(view, names)).next()
}
