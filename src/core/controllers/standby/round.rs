//! One round: open it on the target, freeze the source, send each volume, publish, and record the copy.
//!
//! # Why late requests are harmless
//! The target accepts data only for the round that it opened last, and the store is read *after* the opening. If that
//! read shows the same source and lineages, then what the target has published is of no later lineage, and it was frozen
//! before this round's data. So a standby only ever gets newer, and a host that lost its volume cannot overwrite it.

use super::group::orphaned;
use super::{Group, Operation, Reply, Request, Transfer, update};
use crate::controller::{CallError, CallErrorKind, Effects, Input, Now, OpId};
use crate::model::{RoundCost, Standby, StandbyCopy, Volume};
use crate::store::{Txn, View};
use crate::units::rough_duration;
use crate::{Mono, NodeId, WallTime};
use std::collections::BTreeMap;
use std::time::Duration;

/// For each call, apart from the time for its data.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// A call that handles the volumes' data gets the time that takes at this rate, or at the policy's if that is lower.
const SLOWEST_BYTES_PER_SECOND: u64 = 5 << 20;
/// For the first capture of volumes whose size is not known yet. One that takes longer goes on, and the next round joins it.
const FIRST_CAPTURE_TIMEOUT: Duration = Duration::from_secs(3600);

/// What a round is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Standby,
    /// It belongs to a move, whose tasks still run.
    SwitchOver,
    /// It belongs to a move, whose tasks are down until it ends.
    Cutover,
    /// The tasks have stopped, and their host is waiting to be switched off.
    Shutdown,
}

#[derive(Debug)]
pub(crate) struct Round {
    pub target: NodeId,
    pub purpose: Purpose,
    /// What it waits for.
    pub op: OpId,
    call: Call,
    lineages: BTreeMap<String, u64>,
    /// Given by the target.
    id: u64,
    unsent: Vec<String>,
    bases: BTreeMap<String, Vec<u64>>,
    time: WallTime,
    cost: RoundCost,
}

/// The last call. A node whose disk hangs must not hold a round for ever.
#[derive(Clone, Copy, Debug)]
struct Call {
    node: NodeId,
    began: Mono,
    timeout: Duration,
}

pub(crate) enum End {
    Published,
    /// The volumes have changed, or the leader has.
    Overtaken,
    Failed(CallError),
}

pub(super) fn log(group: &Group, phase: &str) {
    tracing::debug!(volumes = group.list(), phase, "a standby round goes on");
}

fn lineages(view: &View, group: &Group, purpose: Purpose) -> BTreeMap<String, u64> {
    let may_copy = |record: &Volume| match purpose {
        Purpose::Standby | Purpose::Shutdown => record.allows_rounds(),
        Purpose::SwitchOver | Purpose::Cutover => record.moving.as_ref().is_some_and(|moving| moving.is_switch_over),
    };
    let here = group.unit.records(view).filter(|record| record.node == group.unit.node && may_copy(record));
    here.filter_map(|record| Some((record.name.clone(), record.current.as_ref()?.lineage))).collect()
}

fn time_for(bytes: u64, bytes_per_second: u64) -> Duration {
    CALL_TIMEOUT + Duration::from_secs(bytes / bytes_per_second.clamp(1, SLOWEST_BYTES_PER_SECOND))
}

impl Round {
    pub fn open<R: From<Request>>(
        view: &View,
        group: &Group,
        target: NodeId,
        purpose: Purpose,
        now: Now,
        effects: &mut Effects<R>,
    ) -> Self {
        log(group, "open");
        let orphaned = group.unit.records(view).flat_map(|record| orphaned(view, record)).collect();
        let open = Operation::Open { names: group.unit.names.clone(), orphaned };
        effects.wake_at(now.mono + CALL_TIMEOUT);
        Self {
            target,
            purpose,
            op: effects.call(Request::Node(target, open).into()),
            call: Call { node: target, began: now.mono, timeout: CALL_TIMEOUT },
            lineages: lineages(view, group, purpose),
            id: 0,
            unsent: group.unit.names.clone(),
            bases: BTreeMap::new(),
            time: WallTime(0),
            cost: RoundCost::default(),
        }
    }

    /// Whether the volumes are still those that it copies.
    pub fn is_current(&self, view: &View, group: &Group) -> bool {
        self.lineages.len() == group.unit.names.len() && lineages(view, group, self.purpose) == self.lineages
    }

    pub fn sent_bytes(&self) -> u64 {
        self.cost.sent_bytes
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

    /// Records the published round. Without an `image_error`, the recorded one stays.
    pub fn record(&self, view: &View, group: &Group, image_error: Option<&str>, now: WallTime) -> Txn {
        log(group, "record");
        update(group.unit.records(view), now, |record, old| {
            Some(Standby {
                since: old.since,
                copy: self.copy_of(record),
                image_error: image_error.map_or(old.image_error, str::to_owned),
                switch_failed: old.switch_failed,
                stream: old.stream,
                ..Standby::default()
            })
        })
    }

    /// Takes a wakeup or the result of its operation, and starts the next operation or ends.
    pub fn input<R: From<Request>>(
        &mut self,
        now: Now,
        group: &Group,
        input: Input<Result<Reply, CallError>>,
        effects: &mut Effects<R>,
    ) -> Option<End> {
        let (request, node, timeout) = match input {
            Input::Wake => return self.check_deadline(now, effects),
            Input::Response(_, Ok(Reply::Opened { round })) => {
                self.id = round;
                self.op = effects.read();
                return None;
            }
            Input::Read(_, Some(view)) if self.is_current(&view, group) => self.capture(&view, group, now),
            Input::Response(_, Ok(Reply::Captured(captured))) => {
                // The request took some time to arrive, so the copy is never older than this says.
                self.time = (self.time + captured.waited).min(now.leader);
                self.cost = RoundCost { frozen: captured.frozen, size_bytes: captured.size_bytes, sent_bytes: 0 };
                self.bases = captured.bases;
                self.next(group)
            }
            Input::Response(_, Ok(Reply::Sent { bytes })) => {
                self.cost.sent_bytes += bytes;
                self.next(group)
            }
            Input::Response(_, Ok(Reply::Done)) => return Some(End::Published),
            Input::Response(_, Ok(Reply::Listed(_) | Reply::Staged { .. } | Reply::Unreachable)) => {
                let message = "unexpected response".to_owned();
                return Some(End::Failed(CallError { node: self.target, kind: CallErrorKind::Failed, message }));
            }
            Input::Response(_, Err(error)) => return Some(End::Failed(error)),
            Input::Read(..) | Input::Written(..) => return Some(End::Overtaken),
        };
        self.op = effects.call(request.into());
        self.call = Call { node, began: now.mono, timeout };
        self.check_deadline(now, effects)
    }

    fn check_deadline<R>(&self, now: Now, effects: &mut Effects<R>) -> Option<End> {
        let Call { node, began, timeout } = self.call;
        effects.is_due(began + timeout, now).then(|| {
            effects.cancel(self.op);
            let message = format!("no response in {}; its disk may hang", rough_duration(timeout));
            End::Failed(CallError { node, kind: CallErrorKind::Failed, message })
        })
    }

    fn capture(&mut self, view: &View, group: &Group, now: Now) -> (Request, NodeId, Duration) {
        log(group, "capture");
        self.time = now.leader;
        let records = || group.unit.records(view);
        let volumes = records().filter_map(|record| Some((record.name.clone(), record.current.clone()?))).collect();
        let capture = Operation::Capture {
            round: self.id,
            volumes,
            max_freeze: group.policy.max_freeze,
            target: Some(self.target),
        };
        let size_bytes = group.copy(view).map(|copy| copy.cost.size_bytes);
        let copy_time = size_bytes.map_or(FIRST_CAPTURE_TIMEOUT, |bytes| time_for(bytes, u64::MAX));
        (Request::Node(group.unit.node, capture), group.unit.node, copy_time + group.policy.max_freeze)
    }

    fn next(&mut self, group: &Group) -> (Request, NodeId, Duration) {
        let Some(name) = self.unsent.pop() else {
            log(group, "publish");
            let publish = Operation::Publish { round: self.id, lineages: self.lineages.clone(), time: self.time };
            return (Request::Node(self.target, publish), self.target, CALL_TIMEOUT);
        };
        log(group, "send");
        let max_rate = match self.purpose {
            Purpose::Standby | Purpose::SwitchOver => group.policy.max_rate,
            Purpose::Cutover | Purpose::Shutdown => u64::MAX,
        };
        let size_bytes = self.cost.size_bytes;
        let bases = self.bases.remove(&name).unwrap_or_default();
        let transfer = Transfer { name, round: self.id, names: group.unit.names.clone(), size_bytes, bases };
        let send = Request::Send { from: group.unit.node, to: self.target, transfer, max_rate };
        // The target may have to read its copy before the first byte is sent.
        (send, self.target, time_for(size_bytes.saturating_mul(2), max_rate))
    }
}
