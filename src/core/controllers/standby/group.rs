//! Finds the volumes that have one standby node and one promotion: those of a [`Unit`] that ask for a standby.

use crate::backup::recovery::is_lost;
use crate::copies::{self, Verdict};
use crate::image::copies::is_ready;
use crate::model::{Advice, GivenUpCopy, Remedy, ReplacedCopy, StandbyCopy, StandbyPolicy, Volume, advise};
use crate::store::View;
use crate::unit::{self, Unit};
use crate::volume_move::plan::{candidates, check_target};
use crate::{NodeId, volume};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// It is not empty.
    pub unit: Unit,
    pub policy: StandbyPolicy,
}

/// How a group's volumes are out of reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// Their node is down or removed.
    Node,
    /// Their node is up, and its disk hangs or takes no writes.
    Disk,
    /// Their node is up, and no longer has one of them.
    Data,
}

/// The groups that are to have a standby. A volume that holds only project files needs none of its own.
pub fn groups(view: &View) -> Vec<Group> {
    let mut all = Vec::new();
    let mut by_project: BTreeMap<_, Vec<Group>> = BTreeMap::new();
    for tied in tied_groups(view) {
        // Volumes for which a user has chosen different rules of promotion keep them.
        let rules = (tied.policy.failover_after.is_some(), tied.policy.auto_promote_within);
        match tied.unit.project(view) {
            Some(project) => by_project.entry((tied.unit.node, project, rules)).or_default().push(tied),
            None => all.push(tied),
        }
    }
    for parts in by_project.into_values() {
        let Some(whole) = parts.iter().cloned().reduce(Group::merge) else { continue };
        let is_divided = match whole.loss(view) {
            None => false,
            // The others would give up writes for nothing.
            Some(Loss::Data) => true,
            // A part has missed the last round. It must not cost the others their standby, or pass for as new as they are.
            Some(Loss::Node | Loss::Disk) => whole.promotable(view).is_none_or(|oldest| {
                parts.iter().any(|part| part.promotable(view).is_some_and(|own| own.time != oldest.time))
            }),
        };
        all.extend(if is_divided { parts } else { vec![whole] });
    }
    all.sort_by(|one, other| one.unit.names.cmp(&other.unit.names));
    all
}

/// A task needs all its volumes to start, so a policy covers those that are tied to its own.
fn tied_groups(view: &View) -> Vec<Group> {
    let mut all: Vec<Group> = Vec::new();
    let mut places: BTreeMap<String, usize> = BTreeMap::new();
    for service in view.services().filter(|service| !service.removing && service.spec.task.one_off.is_none()) {
        let Some(policy) = service.spec.task.standby else { continue };
        for record in unit::pods(view, service).flatten().filter_map(|id| view.volume(id)) {
            if let Some(known) = places.get(&record.name).and_then(|place| all.get_mut(*place)) {
                known.policy = known.policy.merge(policy);
            } else {
                let unit = Unit::tied_to(view, record);
                places.extend(unit.names.iter().map(|name| (name.clone(), all.len())));
                all.push(Group { unit, policy });
            }
        }
    }
    for group in &mut all {
        group
            .unit
            .names
            .retain(|name| view.volume_by_name(name).is_some_and(|record| !copies::is_removed(view, record)));
    }
    all.retain(|group| group.unit.records(view).any(|record| !copies::is_unwritten(view, record)));
    all
}

/// The volume's group. A lost volume keeps its standby after its policy has gone, and then has the default one.
pub fn group_of(view: &View, record: &Volume) -> Group {
    let found = groups(view).into_iter().find(|group| group.unit.contains(&record.name));
    found.unwrap_or_else(|| Group { unit: Unit::tied_to(view, record), policy: StandbyPolicy::default() })
}

/// Whether the volume is at rest on a node that responds and has its data. Otherwise its standby may be all there is.
pub(super) fn is_healthy(view: &View, record: &Volume) -> bool {
    record.moving.is_none() && is_readable(view, record)
}

fn is_readable(view: &View, record: &Volume) -> bool {
    record.current.is_some()
        && is_ready(view, record.node)
        && !volume::has_failed_disk(view, record.node)
        && copies::judge(view, record) == Verdict::Use
}

/// The lineages that were given up and whose data is out of reach. A standby may be the last copy of one.
pub(super) fn orphaned<'a>(view: &'a View, record: &'a Volume) -> impl Iterator<Item = u64> {
    // A copy that a user has removed is still reported, and needs no substitute.
    let reported = move |name: &'a str| view.copies(name).filter(|(node, _)| !view.is_node_lost(*node));
    let is_present = move |given_up: &GivenUpCopy| {
        let is_on_its_disk = |node| view.disk(node).is_some_and(|disk| disk.id == Some(given_up.disk));
        let is_kept = |replaced: &'a ReplacedCopy| match replaced.by_promotion {
            true => reported(&replaced.name).next().is_some(),
            // It is in the trash of that disk.
            false => view.disks().any(|disk| is_on_its_disk(disk.node) && !view.is_node_lost(disk.node)),
        };
        reported(&record.name).any(|(node, copy)| copy.stamp.lineage == given_up.lineage && is_on_its_disk(node))
            || record.replaced.iter().any(|it| it.lineage == given_up.lineage && is_kept(it))
    };
    let is_promoted = |lineage| record.promoted.as_ref().is_some_and(|it| it.lineage == lineage);
    let is_current = |lineage| record.current.as_ref().is_some_and(|it| it.lineage == lineage);
    let away = record.given_up.iter().filter(move |it| !is_present(it)).map(|it| it.lineage);
    away.filter(move |lineage| !is_promoted(*lineage) && !is_current(*lineage))
}

fn oldest(copies: impl Iterator<Item = Option<StandbyCopy>>) -> Option<StandbyCopy> {
    let all: Vec<StandbyCopy> = copies.collect::<Option<_>>()?;
    let oldest = all.iter().copied().min_by_key(|copy| copy.time)?;
    all.iter().all(|copy| copy.node == oldest.node).then_some(oldest)
}

impl Group {
    fn merge(mut self, other: Self) -> Self {
        self.unit.add(other.unit);
        Self { policy: self.policy.merge(other.policy), ..self }
    }

    /// The volumes' names, for a message.
    pub fn list(&self) -> String {
        self.unit.names.join(", ")
    }

    pub fn loss(&self, view: &View) -> Option<Loss> {
        if view.is_node_lost(self.unit.node) {
            Some(Loss::Node)
        } else if volume::has_failed_disk(view, self.unit.node) {
            Some(Loss::Disk)
        } else {
            self.unit.records(view).any(|record| is_lost(view, record)).then_some(Loss::Data)
        }
    }

    /// The oldest of the volumes' copies, if each has one and all are on one node.
    pub fn copy(&self, view: &View) -> Option<StandbyCopy> {
        oldest(self.unit.records(view).map(Volume::standby_copy))
    }

    /// As [`Self::copy`], but a copy from before a restore counts too.
    pub fn promotable(&self, view: &View) -> Option<StandbyCopy> {
        oldest(self.unit.records(view).map(|record| self.promotable_of(view, record)))
    }

    pub(super) fn promotable_of(&self, view: &View, record: &Volume) -> Option<StandbyCopy> {
        record.standby_copy().or_else(|| {
            let copy = record.standby.as_ref().filter(|standby| standby.predates_restore)?.copy?;
            let is_parent = record.current.as_ref()?.parent == copy.lineage && copy.node != record.node;
            (is_parent && crate::backup::restore::take_back::is_possible(view, record, &self.unit.names))
                .then_some(copy)
        })
    }

    /// Fails if a promotion on `node` would replace a copy that another service uses.
    pub(super) fn check_forks(&self, view: &View, node: NodeId) -> Result<(), String> {
        match self.unit.records(view).flat_map(|record| &record.forks).find(|(_, at)| **at == node) {
            Some((service, _)) => Err(format!("service {service} has a separate copy on {}", view.node_name(node))),
            None => Ok(()),
        }
    }

    /// The way on if only some of the volumes have a copy, because the others were added after the last round.
    pub(super) fn partial_remedy(&self, view: &View) -> Option<Remedy> {
        let [with, without] =
            [true, false].map(|has| self.unit.records(view).find(|it| it.standby_copy().is_some() == has));
        let (with, without) = (&with?.name, &without?.name);
        Some(advise!(
            "run {} to go on without the data of that volume, which has no standby, and then {}",
            Advice::volume_release(without),
            Advice::volume_promote(with)
        ))
    }

    /// Why the tasks would not start on the standby's node, although that is available.
    pub fn misfit(&self, view: &View) -> Option<String> {
        let node = self.copy(view).map(|copy| copy.node).filter(|node| volume::obstacle(view, *node).is_none())?;
        check_target(view, &self.unit.names, node).err()
    }

    /// The nodes that could keep the standby, best first.
    pub fn targets(&self, view: &View) -> Vec<NodeId> {
        let mut nodes = candidates(view, &self.unit.names);
        nodes.retain(|node| {
            *node != self.unit.node && volume::obstacle(view, *node).is_none() && self.check_forks(view, *node).is_ok()
        });
        nodes
    }

    pub fn is_healthy(&self, view: &View) -> bool {
        self.unit.records(view).all(|record| is_healthy(view, record))
    }

    /// Whether a switch-over, a promotion or a cutover keeps its own rounds from running.
    pub fn is_switching(&self, view: &View) -> bool {
        self.unit.records(view).any(|record| !record.allows_rounds())
    }

    /// Whether a round can run. One also runs while a move or a restore copies, which may take hours.
    pub(super) fn can_be_copied(&self, view: &View) -> bool {
        self.unit.records(view).all(|record| record.allows_rounds() && is_readable(view, record))
    }
}
