//! Compares the standbys that nodes have with the records. The disks are the truth: after a recovery, or when a host joins
//! again, the store may know of an older copy or of none.
//!
//! A standby is deleted only while its volume is healthy, by a store that was read after the listing. The request names
//! what was listed, so a late one deletes no later round.

use super::group::{is_healthy, orphaned};
use super::{Listing, Operation, Published, Reply, Request, groups, update};
use crate::controller::{CallError, Effects, Input, Now, OpId};
use crate::image::copies::is_ready;
use crate::model::{RoundCost, Standby, StandbyCopy, Volume};
use crate::store::{Txn, View};
use crate::{Mono, NodeId, VolumeId, WallTime};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// For nodes that have standbys. Others are asked once each time they connect.
const INTERVAL: Duration = Duration::from_secs(15);
const LISTINGS_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Survey {
    /// When to ask each node again.
    due: BTreeMap<NodeId, Option<Mono>>,
    pending: BTreeMap<OpId, Visit>,
}

#[derive(Debug)]
struct Visit {
    node: NodeId,
    /// From before the listing.
    before: View,
    listing: Listing,
}

enum Action {
    Record(Txn),
    Discard(Operation),
}

impl Survey {
    pub fn wake(
        &mut self,
        now: Now,
        view: &View,
        targets: impl Iterator<Item = NodeId>,
        effects: &mut Effects<Request>,
    ) {
        if view.volumes().chain(view.released_volumes()).next().is_none() {
            return;
        }
        self.due.retain(|node, _| is_ready(view, *node));
        for node in targets {
            self.due.entry(node).and_modify(|due| *due = due.or(Some(now.mono + INTERVAL)));
        }
        for node in view.nodes().map(|node| node.id).filter(|node| is_ready(view, *node)) {
            let is_due = self.due.get(&node).is_none_or(|due| due.is_some_and(|at| effects.is_due(at, now)));
            if is_due && self.pending.len() < LISTINGS_MAX && self.pending.values().all(|visit| visit.node != node) {
                self.due.insert(node, Some(now.mono + INTERVAL));
                let visit = Visit { node, before: view.clone(), listing: Listing::new() };
                self.pending.insert(effects.call(Request::Node(node, Operation::List)), visit);
            }
        }
    }

    /// `is_target`: whether the volume's rounds go to the node.
    pub fn input(
        &mut self,
        now: Now,
        view: &View,
        input: Input<Result<Reply, CallError>>,
        is_target: impl Fn(&String, NodeId) -> bool,
        effects: &mut Effects<Request>,
    ) {
        let Some(mut visit) = input.op().and_then(|op| self.pending.remove(&op)) else { return };
        match input {
            Input::Response(_, Ok(Reply::Listed(listing))) => {
                visit.listing = listing;
                if !visit.actions(view, now.leader, &is_target).is_empty() {
                    self.pending.insert(effects.read(), visit);
                } else if visit.listing.is_empty() {
                    self.due.entry(visit.node).and_modify(|due| *due = None);
                }
            }
            Input::Read(_, Some(view)) => {
                for (volume, action) in visit.actions(&view, now.leader, &is_target) {
                    let node = view.node_name(visit.node);
                    match action {
                        Action::Record(txn) => {
                            tracing::info!(volume, node, "the record of a standby follows the node's disk");
                            effects.write(txn);
                        }
                        Action::Discard(operation) => {
                            tracing::info!(volume, node, "discarding a standby that is no longer needed");
                            effects.call(Request::Node(visit.node, operation));
                        }
                    }
                }
            }
            // Nothing is known, and the node is asked again.
            _ => {}
        }
    }
}

impl Visit {
    fn actions(
        &self,
        view: &View,
        now: WallTime,
        is_target: impl Fn(&String, NodeId) -> bool,
    ) -> Vec<(String, Action)> {
        let recorded = view.volumes().filter(|it| it.standby_copy().is_some_and(|copy| copy.node == self.node));
        let names: BTreeSet<&String> = recorded.map(|record| &record.name).chain(self.listing.keys()).collect();
        let all = if names.is_empty() { Vec::new() } else { groups(view) };
        let action = |name: &String| {
            // A volume that the store does not know may be one that a recovery has forgotten.
            let record = view.volume_by_name(name).or(view.released_volume(VolumeId::of(name)))?;
            let earlier = self.before.volume_by_name(name);
            if record.moving.is_some() || earlier.and_then(|it| it.standby_copy()) != record.standby_copy() {
                return None;
            }
            let listed = self.listing.get(name).cloned().flatten();
            let group = all.iter().find(|group| group.unit.contains(name));
            let is_wanted = group.is_some();
            let has_other = record.standby_copy().is_some_and(|it| it.node != self.node && is_ready(view, it.node));
            let is_spare = !is_wanted || self.node == record.node || has_other && !is_target(name, self.node);
            if record.is_released() || is_spare && is_healthy(view, record) {
                let orphaned = orphaned(view, record).collect();
                return Some(Action::Discard(Operation::Discard { name: name.clone(), listed, orphaned }));
            }
            // A volume that was out of its group for a while has missed rounds. A promotion must not mix it with later ones.
            let others =
                group.iter().flat_map(|group| &group.unit.names).filter_map(|it| self.listing.get(it)?.as_ref());
            let last_round = others.map(|published| published.time).max();
            let listed = listed.filter(|it| record.standby_copy().is_some() || Some(it.time) >= last_round);
            let copy = self.best(view, record, listed.as_ref());
            (copy != record.standby_copy())
                .then(|| Action::Record(update([&**record], now, |_, old| Some(Standby { copy, ..old }))))
        };
        names.into_iter().filter_map(|name| Some((name.clone(), action(name)?))).collect()
    }

    /// The copy that the record should name.
    fn best(&self, view: &View, record: &Volume, listed: Option<&Published>) -> Option<StandbyCopy> {
        let is_usable = |it: &&Published| {
            self.node != record.node && record.current.as_ref().is_some_and(|current| current.lineage == it.lineage)
        };
        let found = listed.filter(is_usable).map(|it| StandbyCopy {
            node: self.node,
            lineage: it.lineage,
            time: it.time,
            cost: RoundCost::default(),
        });
        match (record.standby_copy(), found) {
            // A round may be about to record it, with its cost.
            (known, Some(found)) if is_healthy(view, record) && known.is_none_or(|it| found.time >= it.time) => known,
            (Some(known), Some(found)) if (known.node, known.time) == (found.node, found.time) => Some(known),
            (Some(known), found) if known.node == self.node => found,
            // A newer copy on a node that is only down may still come back.
            (Some(known), Some(found)) if found.time >= known.time || view.node(known.node).is_none() => Some(found),
            (known, found) => known.or(found),
        }
    }
}
