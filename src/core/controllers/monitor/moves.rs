//! Finds volume moves and restores that stand still, by the bytes that their targets have received.

use super::Observation;
use crate::health::{Kind, Problem};
use crate::model::{Advice, MovePhase, advise};
use crate::store::View;
use crate::volume_move::plan::{self, Move};
use crate::{NodeId, WallTime, backup, volume};
use std::collections::BTreeMap;
use std::time::Duration;

pub(super) const CODE: &str = "move";
/// While the tasks run. The target may be pulling their images.
const STALL_TIME: Duration = Duration::from_secs(600);
/// While they are stopped.
const OUTAGE_TIME: Duration = Duration::from_secs(30);
/// A later pass reads the whole volume and may send nothing, so it gets the time that takes at this rate.
const READ_BYTES_PER_SECOND: u64 = 20 << 20;

#[derive(Debug, Default)]
pub(super) struct Moves(BTreeMap<Move, Watch>);

#[derive(Clone, Copy, Debug)]
struct Watch {
    position: Position,
    since: WallTime,
    /// While this leader was watching.
    has_advanced: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Position {
    bytes: u64,
    are_tasks_stopped: bool,
}

impl Moves {
    pub fn add_round(&mut self, view: &View, nodes: &BTreeMap<NodeId, Observation>, now: WallTime) {
        let watch = |plan: Move| {
            let old = self.0.get(&plan).copied();
            let watch = match (old, nodes.get(&plan.to).map(|seen| position(view, &plan, seen))) {
                (_, Some(position)) if old.is_none_or(|old| old.position != position) => {
                    Watch { position, since: now, has_advanced: old.is_some() }
                }
                _ => old?,
            };
            Some((plan, watch))
        };
        self.0 = expected_to_advance(view).filter_map(watch).collect();
    }

    pub fn has_ended(&self, view: &View, problem: &Problem) -> bool {
        let plan = expected_to_advance(view).find(|plan| plan.names.contains(&problem.name));
        plan.is_none_or(|plan| self.0.get(&plan).is_some_and(|watch| watch.has_advanced))
    }

    pub fn problems(&self, view: &View, now: WallTime) -> impl Iterator<Item = Problem> {
        self.0.iter().filter_map(move |(plan, Watch { position, since, .. })| {
            let allowed = if position.are_tasks_stopped { OUTAGE_TIME } else { STALL_TIME };
            let allowed = allowed + Duration::from_secs(position.bytes / READ_BYTES_PER_SECOND);
            let name = plan.names.first().filter(|_| now.since(*since) >= allowed)?;
            let (work, source) =
                if plan.is_restore(view) { ("restore on", "backup target") } else { ("move to", "source") };
            let stopped = if position.are_tasks_stopped { ", and its tasks are stopped" } else { "" };
            let message = format!("its {work} {} makes no progress{stopped}", view.node_name(plan.to));
            let remedy =
                advise!("check that node and the {source}; {} ends the attempt", Advice::volume_move_cancel(name));
            Some(
                Problem::advised(Kind::Volume, name, CODE, *since, message, remedy)
                    .critical_if(position.are_tasks_stopped),
            )
        })
    }
}

/// A downloaded volume waits for the others of its stack.
fn expected_to_advance(view: &View) -> impl Iterator<Item = Move> {
    let waits = |name: &String| {
        let stacks = backup::restore::gate(view, name).into_iter().flat_map(|run| &run.stacks);
        stacks.flat_map(|stack| &stack.volumes).any(|it| it.name == *name && it.is_downloaded)
    };
    plan::moves(view).into_iter().filter(move |plan| !plan.names.iter().any(waits))
}

fn position(view: &View, plan: &Move, target: &Observation) -> Position {
    let received = plan.names.iter().filter_map(|name| target.received_bytes.get(name).copied());
    let are_tasks_stopped = plan.phase(view) == Some(MovePhase::Cutover)
        && plan.names.iter().all(|name| volume::is_ready_for_cutover(view, name));
    Position { bytes: received.fold(0, u64::saturating_add), are_tasks_stopped }
}
