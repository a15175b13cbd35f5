//! One round: open it on the target, freeze the source, send each volume, publish, and record the copy.
//!
//! # Why late requests are harmless
//! The target accepts data only for the round that it opened last, and the store is read *after* the opening. If that
//! read shows the same source and lineages, then what the target has published is of no later lineage, and it was frozen
//! before this round's data. So a standby only ever gets newer, and a host that lost its volume cannot overwrite it.

use super::group::orphaned;
use super::{Group, Operation, Reply, Request, Transfer};
use crate::controller::{CallError, CallErrorKind, Effects, Input, Now, OpId};
use crate::model::{RoundCost, StandbyCopy, Volume};
use crate::store::View;
use crate::{NodeId, WallTime};
use std::collections::BTreeMap;

#[derive(Debug)]
pub(super) struct Round {
    pub target: NodeId,
    /// What it waits for.
    pub op: OpId,
    lineages: BTreeMap<String, u64>,
    /// Given by the target.
    id: u64,
    unsent: Vec<String>,
    time: WallTime,
    cost: RoundCost,
}

pub(super) enum End {
    Published,
    /// The volumes have changed, or the leader has.
    Overtaken,
    Failed(CallError),
}

fn lineage(record: &Volume) -> Option<u64> {
    record.current.as_ref().map(|current| current.lineage)
}

fn lineages(view: &View, group: &Group) -> BTreeMap<String, u64> {
    let here = group.records(view).filter(|record| record.node == group.node && record.moving.is_none());
    here.filter_map(|record| Some((record.name.clone(), lineage(record)?))).collect()
}

pub(super) fn log(group: &Group, phase: &str) {
    tracing::debug!(volumes = group.names.join(", "), phase, "a standby round goes on");
}

impl Round {
    pub fn open(view: &View, group: &Group, target: NodeId, effects: &mut Effects<Request>) -> Self {
        log(group, "open");
        let orphaned = group.records(view).flat_map(|record| orphaned(view, record)).collect();
        let op = effects.call(Request::Node(target, Operation::Open { names: group.names.clone(), orphaned }));
        let (lineages, unsent) = (lineages(view, group), group.names.clone());
        Self { target, op, lineages, id: 0, unsent, time: WallTime(0), cost: RoundCost::default() }
    }

    /// Whether the volumes are still those that it copies.
    pub fn is_current(&self, view: &View, group: &Group) -> bool {
        lineages(view, group) == self.lineages
    }

    /// What the published round gives the volume.
    pub fn copy_of(&self, record: &Volume) -> Option<StandbyCopy> {
        Some(StandbyCopy {
            node: self.target,
            lineage: *self.lineages.get(&record.name)?,
            time: self.time,
            cost: self.cost,
        })
    }

    /// Takes the result of its operation, and starts the next one or ends.
    pub fn input(
        &mut self,
        now: Now,
        group: &Group,
        input: Input<Result<Reply, CallError>>,
        effects: &mut Effects<Request>,
    ) -> Option<End> {
        self.op = match input {
            Input::Response(_, Ok(Reply::Opened { round })) => {
                self.id = round;
                effects.read()
            }
            Input::Read(_, Some(view)) if self.is_current(&view, group) => {
                log(group, "capture");
                self.time = now.leader;
                let volumes =
                    group.records(&view).filter_map(|it| Some((it.name.clone(), it.current.clone()?))).collect();
                let capture = Operation::Capture { round: self.id, volumes, max_freeze: group.policy.max_freeze };
                effects.call(Request::Node(group.node, capture))
            }
            Input::Response(_, Ok(Reply::Captured(captured))) => {
                // The request took some time to arrive, so the copy is never older than this says.
                self.time = (self.time + captured.waited).min(now.leader);
                self.cost = RoundCost { frozen: captured.frozen, size_bytes: captured.size_bytes, sent_bytes: 0 };
                effects.call(self.next(group))
            }
            Input::Response(_, Ok(Reply::Sent { bytes })) => {
                self.cost.sent_bytes += bytes;
                effects.call(self.next(group))
            }
            Input::Response(_, Ok(Reply::Done)) => return Some(End::Published),
            Input::Response(_, Ok(Reply::Listed(_) | Reply::Staged { .. })) => {
                let message = "unexpected response".to_owned();
                return Some(End::Failed(CallError { node: self.target, kind: CallErrorKind::Failed, message }));
            }
            Input::Response(_, Err(error)) => return Some(End::Failed(error)),
            Input::Read(..) | Input::Written(..) | Input::Wake => return Some(End::Overtaken),
        };
        None
    }

    fn next(&mut self, group: &Group) -> Request {
        let Some(name) = self.unsent.pop() else {
            log(group, "publish");
            let publish = Operation::Publish { round: self.id, lineages: self.lineages.clone(), time: self.time };
            return Request::Node(self.target, publish);
        };
        log(group, "send");
        let transfer = Transfer { name, round: self.id, names: group.names.clone(), size_bytes: self.cost.size_bytes };
        Request::Send { from: group.node, to: self.target, transfer, max_rate: group.policy.max_rate }
    }
}
