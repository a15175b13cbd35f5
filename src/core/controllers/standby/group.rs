//! Finds the volumes that are copied and promoted as one: those that tasks or pods mount together, directly or through others.

use crate::copies::{self, Verdict};
use crate::image::copies::is_ready;
use crate::model::{Advice, GivenUpCopy, Remedy, ReplacedCopy, StandbyCopy, StandbyPolicy, Task, Volume, advise};
use crate::spec::volumes_in_slot;
use crate::store::View;
use crate::volume_move::plan::{candidates, check_target, with_companions};
use crate::{NodeId, volume};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    pub node: NodeId,
    /// Sorted, and not empty.
    pub names: Vec<String>,
    pub policy: StandbyPolicy,
}

/// The groups that are to have a standby. A volume that holds only project files needs none of its own.
pub fn groups(view: &View) -> Vec<Group> {
    let mut all: Vec<Group> = Vec::new();
    for service in view.services().filter(|it| !it.removing && it.spec.task.one_off.is_none()) {
        let Some(policy) = service.spec.task.standby else { continue };
        let main = view.main_of(service).unwrap_or(service);
        // A stopped service keeps its standby, and a mistyped count must not cost a pass for each replica.
        let slots = main.wanted_replicas().unwrap_or(1).min(view.volumes().count() as u64).max(1);
        for slot in 1..=slots {
            let mounted = view.sidecars_of(main).chain([main]).flat_map(|member| volumes_in_slot(member, slot));
            let mut by_node: BTreeMap<NodeId, Vec<String>> = BTreeMap::new();
            for record in mounted.filter_map(|(name, _)| view.volume_by_name(&name)) {
                by_node.entry(record.node).or_default().extend(with_companions(view, record));
            }
            by_node.into_iter().for_each(|(node, names)| add(&mut all, Group { node, names, policy }));
        }
    }
    for group in &mut all {
        group.names.retain(|name| view.volume_by_name(name).is_some_and(|it| !copies::is_removed(view, it)));
    }
    all.retain(|group| group.records(view).any(|record| !copies::is_unwritten(view, record)));
    all.sort_by(|one, other| one.names.cmp(&other.names));
    all
}

fn add(all: &mut Vec<Group>, mut new: Group) {
    let overlaps =
        |other: &mut Group| other.node == new.node && other.names.iter().any(|name| new.names.contains(name));
    for other in all.extract_if(.., overlaps).collect::<Vec<_>>() {
        new.names.extend(other.names);
        new.policy = new.policy.merge(other.policy);
    }
    new.names.sort();
    new.names.dedup();
    all.push(new);
}

/// The volume's group. A lost volume keeps its standby after its policy has gone, and then has the default one.
pub fn group_of(view: &View, record: &Volume) -> Group {
    let found = groups(view).into_iter().find(|group| group.names.contains(&record.name));
    found.unwrap_or_else(|| Group {
        node: record.node,
        names: with_companions(view, record),
        policy: StandbyPolicy::default(),
    })
}

/// Whether the volume is at rest on a node that responds and has its data. Otherwise its standby may be all there is.
pub(super) fn is_healthy(view: &View, record: &Volume) -> bool {
    record.moving.is_none()
        && record.current.is_some()
        && is_ready(view, record.node)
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

impl Group {
    pub fn records<'a>(&'a self, view: &'a View) -> impl Iterator<Item = &'a Volume> {
        self.names.iter().filter_map(|name| view.volume_by_name(name)).map(|record| &**record)
    }

    /// The tasks that use the volumes or wait to. One may come several times.
    pub fn tasks<'a>(&'a self, view: &'a View) -> impl Iterator<Item = &'a Arc<Task>> {
        self.names.iter().flat_map(|name| volume::users(view, name))
    }

    /// The oldest of the volumes' copies, if each has one and all are on one node.
    pub fn copy(&self, view: &View) -> Option<StandbyCopy> {
        let all: Vec<StandbyCopy> = self.records(view).map(Volume::standby_copy).collect::<Option<_>>()?;
        all.iter().copied().min_by_key(|copy| copy.time).filter(|oldest| all.iter().all(|it| it.node == oldest.node))
    }

    /// Fails if a promotion on `node` would replace a copy that another service uses.
    pub(super) fn check_forks(&self, view: &View, node: NodeId) -> Result<(), String> {
        match self.records(view).flat_map(|record| &record.forks).find(|(_, at)| **at == node) {
            Some((service, _)) => Err(format!("service {service} has a separate copy on {}", view.node_name(node))),
            None => Ok(()),
        }
    }

    /// The way on if only some of the volumes have a copy, because the others were added after the last round.
    pub(super) fn partial_remedy(&self, view: &View) -> Option<Remedy> {
        let [with, without] = [true, false].map(|has| self.records(view).find(|it| it.standby_copy().is_some() == has));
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
        check_target(view, &self.names, node).err()
    }

    /// The nodes that could keep the standby, best first.
    pub fn targets(&self, view: &View) -> Vec<NodeId> {
        let mut nodes = candidates(view, &self.names);
        nodes.retain(|node| *node != self.node && self.check_forks(view, *node).is_ok());
        nodes
    }

    pub fn is_healthy(&self, view: &View) -> bool {
        self.records(view).all(|record| is_healthy(view, record))
    }
}
