//! The controller of image garbage collection. In each round it sends the nodes what they hold, corrects the store by
//! their reports, and has those with a full disk remove images.
//!
//! Nodes remove nothing by themselves, so nothing is removed without a leader. Late requests are harmless: the rules of
//! [`Collector`] hold for any number of collections at once, and a node keeps an image that was used since its report.

use super::collect::Collector;
use super::protocol::{Garbage, Holdings, ImageReport};
use super::{Stored, copies};
use crate::controller::{CallError, Controller, Effects, Input, Now, OpId};
use crate::store::{Txn, View};
use crate::{Mono, NodeId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// Between two rounds: at least this, and [`TIME_PER_NODE`] for each node.
const ROUND_INTERVAL: Duration = Duration::from_secs(10);
const TIME_PER_NODE: Duration = Duration::from_millis(60);

#[derive(Debug)]
pub enum Request {
    /// Its response has the node's report.
    Sync(NodeId, Holdings),
    Collect(NodeId, Garbage),
}

#[derive(Debug, Default)]
pub struct Survey {
    state: State,
    calls: BTreeMap<OpId, NodeId>,
    reports: BTreeMap<NodeId, ImageReport>,
    /// A disk was full in the last reports, so the next ones list all images.
    any_full: bool,
}

/// The stages of a round, in order.
#[derive(Debug, Default)]
enum State {
    #[default]
    New,
    Sleeping(Mono),
    Reading,
    Syncing(View),
    Writing(VecDeque<Txn>),
    /// [`Collector`] needs a view that is newer than the reports.
    Rereading,
    Collecting,
}

impl Controller for Survey {
    const NAME: &'static str = "image-collection";
    const INTERVAL: Duration = Duration::MAX;
    type Request = Request;
    type Response = Result<Option<ImageReport>, CallError>;

    fn input(&mut self, now: Now, replica: &View, input: Input<Self::Response>, effects: &mut Effects<Request>) {
        let next = match (std::mem::take(&mut self.state), input) {
            (State::New, _) | (_, Input::Read(_, None)) => None,
            (State::Sleeping(until), _) if effects.is_due(until, now) => {
                effects.read();
                Some(State::Reading)
            }
            (State::Reading, Input::Read(_, Some(view))) => self.sync(view, effects),
            (State::Syncing(view), Input::Response(op, response)) => {
                let report =
                    response.inspect_err(|error| tracing::debug!(node = %error.node, %error, "no image report"));
                self.reports.extend(self.calls.remove(&op).zip(report.ok().flatten()));
                if self.calls.is_empty() { self.synced(now, view, effects) } else { Some(State::Syncing(view)) }
            }
            (State::Writing(txns), Input::Written(..)) => self.write(txns, effects),
            (State::Rereading, Input::Read(_, Some(view))) => self.collect(&view, effects),
            (State::Collecting, Input::Response(op, response)) => {
                self.calls.remove(&op);
                if let Err(error) = response {
                    tracing::warn!(node = replica.node_name(error.node), %error, "image garbage collection failed");
                }
                self.await_calls(State::Collecting)
            }
            (state, _) => Some(state),
        };
        self.state = next.unwrap_or_else(|| {
            self.reports.clear();
            let nodes = u32::try_from(replica.nodes().count()).unwrap_or(u32::MAX);
            let until = now.mono + ROUND_INTERVAL.max(TIME_PER_NODE * nodes);
            effects.wake_at(until);
            State::Sleeping(until)
        });
    }
}

/// Each method returns the next stage, or `None` at the end of the round.
impl Survey {
    fn sync(&mut self, view: View, effects: &mut Effects<Request>) -> Option<State> {
        self.reports.clear();
        for (node, holdings) in holdings(&view, &BTreeSet::new(), self.any_full) {
            self.calls.insert(effects.call(Request::Sync(node, holdings)), node);
        }
        self.await_calls(State::Syncing(view))
    }

    fn synced(&mut self, now: Now, view: View, effects: &mut Effects<Request>) -> Option<State> {
        let has_inventories = std::mem::replace(&mut self.any_full, self.reports.values().any(is_full));
        if self.any_full && !has_inventories {
            return self.sync(view, effects);
        }
        if !self.reports.is_empty() {
            effects.succeeded();
        }
        self.write(corrections(&view, &self.reports, now).into(), effects)
    }

    fn write(&self, mut txns: VecDeque<Txn>, effects: &mut Effects<Request>) -> Option<State> {
        if let Some(txn) = txns.pop_front() {
            effects.write(txn);
            return Some(State::Writing(txns));
        }
        self.any_full.then(|| {
            effects.read();
            State::Rereading
        })
    }

    fn collect(&mut self, view: &View, effects: &mut Effects<Request>) -> Option<State> {
        let inventories = inventories(&mut self.reports);
        let collector = Collector::new(view, &inventories);
        for (node, report) in self.reports.iter().filter(|(_, report)| is_full(report)) {
            let images: Vec<Stored> = collector.removable(*node, report.policy.min_age).into_iter().cloned().collect();
            if !images.is_empty() {
                self.calls.insert(effects.call(Request::Collect(*node, Garbage { images, for_space: true })), *node);
            }
        }
        self.await_calls(State::Collecting)
    }

    fn await_calls(&self, state: State) -> Option<State> {
        (!self.calls.is_empty()).then_some(state)
    }
}

fn is_full(report: &ImageReport) -> bool {
    report.policy.starts(report.disk)
}

/// What each ready node is to hold. `released` are image IDs that `view` no longer has.
pub fn holdings(view: &View, released: &BTreeSet<String>, inventory: bool) -> Vec<(NodeId, Holdings)> {
    let Some(cluster) = view.cluster() else { return Vec::new() };
    // A restored store lacks the newest uploads. To the nodes it is another cluster, so they keep those as last copies.
    let cluster = format!("{}/{}", cluster.id, view.index() / crate::store::INDEX_GAP);
    let common =
        Holdings { cluster, index: view.index(), held: BTreeSet::new(), released: released.clone(), inventory };
    let mut held = copies::held(view);
    let ready = view.nodes().map(|node| node.id).filter(|node| copies::is_ready(view, *node));
    ready.map(|node| (node, Holdings { held: held.remove(&node).unwrap_or_default(), ..common.clone() })).collect()
}

/// Takes the images out of the reports.
pub fn inventories(reports: &mut BTreeMap<NodeId, ImageReport>) -> BTreeMap<NodeId, Vec<Stored>> {
    reports.iter_mut().map(|(node, report)| (*node, std::mem::take(&mut report.images))).collect()
}

/// Drops the holders that have lost their copy or are not needed, and the versions that have expired. `reports` are for
/// `view`, so a write conflicts if its record has changed since, and is left to the next round.
fn corrections(view: &View, reports: &BTreeMap<NodeId, ImageReport>, now: Now) -> Vec<Txn> {
    let mut txns = super::drop_unused(view, false, now.host);
    for record in view.images() {
        txns.extend(record.contents().find_map(|image| {
            let has_it = |node: NodeId| reports.get(&node).map(|report| !report.missing.contains(&image.id));
            let mut dropped = copies::surplus(view, image, &|node| has_it(node) == Some(true));
            dropped.extend(image.holders.iter().filter(|node| has_it(**node) == Some(false)));
            let change = |holders: &mut Vec<NodeId>| holders.retain(|node| !dropped.contains(node));
            (!dropped.is_empty()).then(|| super::set_holders(view, &record.name, &image.id, &change, now.leader))
        }));
    }
    txns
}
