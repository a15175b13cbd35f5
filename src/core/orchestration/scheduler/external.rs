//! Tasks that an external scheduler places. It proposes nodes for a group, and the leader takes all or none of them.

use super::demand::Demand;
use super::filter;
use super::nodes::NodeInfo;
use super::place::{assigned, explained, why_none};
use super::table::NodeTable;
use super::tally::Tally;
use super::volumes::{Binding, NewHomes};
use crate::model::{Proposal, Task};
use crate::store::{Change, View};
use crate::{NodeId, pod, volume};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

fn waiting_for(task: &Task) -> String {
    format!("waiting for scheduler {}", task.spec.placement.scheduler)
}

/// The reason for a task without a proposal. One that tells of a refusal stays.
pub(super) fn wait(task: &Task) -> Option<Change> {
    if task.status.err.is_empty() { explained(task, waiting_for(task).into()) } else { None }
}

/// The verdict on the tasks of one group. They must be written in one transaction.
pub(super) fn judge(view: &View, nodes: &mut NodeTable, homes: &mut NewHomes, group: &[&Arc<Task>]) -> Vec<Change> {
    let mut tried = homes.clone();
    match check(view, nodes, &mut tried, group) {
        Ok(placed) => {
            *homes = tried;
            let place = |(node, task): (NodeId, Arc<Task>)| {
                nodes.add(node, &task);
                assigned(&task, node)
            };
            placed.into_iter().map(place).collect()
        }
        Err(why) => {
            let refuse = |task: &&Arc<Task>| {
                let mut reason = format!("{}; its last binding was refused: {why}", waiting_for(task));
                crate::model::TaskStatus::cut(&mut reason);
                let (message, resources) = (task.status.message.clone(), BTreeMap::new());
                Change::TaskAssigned {
                    task: task.id,
                    node: None,
                    message,
                    reason: reason.into(),
                    resources,
                    reserved: None,
                }
            };
            group.iter().map(refuse).collect()
        }
    }
}

/// Each task as it would be on its node, after the ones before it.
fn check(
    view: &View,
    nodes: &NodeTable,
    homes: &mut NewHomes,
    group: &[&Arc<Task>],
) -> Result<Vec<(NodeId, Arc<Task>)>, String> {
    let mut filled: BTreeMap<NodeId, NodeInfo> = BTreeMap::new();
    let mut placed = Vec::new();
    for task in group {
        let whole = task.proposal.filter(|proposal| proposal.group_size as usize == group.len());
        let Some(Proposal { node, .. }) = whole else { return Err("a task of the group no longer waits".to_owned()) };
        let refused = |why: String| format!("{} cannot run on {}: {why}", task.name(), view.node_name(node));
        let (members, claims) = (pod::members(view, task), volume::claims(view, task));
        match homes.pod_binding(view, task, &claims, &members) {
            Binding::Wait(reason) => return Err(refused(reason)),
            Binding::To(home, data) if home != node => {
                return Err(refused(format!("{data} is on {}", view.node_name(home))));
            }
            Binding::To(..) | Binding::Free => homes.note_pod(view, &claims, &members, node),
        }
        let mut bound = Task { node: Some(node), ..pod::as_one(task, &members) };
        let demand = Demand::of(&bound, false).map_err(refused)?;
        let info = match filled.entry(node) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                new.insert(nodes.get(node).cloned().ok_or_else(|| refused(why_none(nodes, &demand).text))?)
            }
        };
        if !filter::accepts(&demand, info) {
            return Err(refused(Tally::of([&*info].into_iter(), &demand).words(&demand).text));
        }
        bound.assigned_resources = info.units_for(bound.reservations());
        info.hold(&bound);
        placed.push((node, Arc::new(Task { spec: Arc::clone(&task.spec), ..bound })));
    }
    Ok(placed)
}
