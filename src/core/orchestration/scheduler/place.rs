//! Placing waiting tasks, one after the other, in their turn.

use super::board::Board;
use super::demand::{Demand, is_replacement};
use super::groups::Groups;
use super::nodes::NodeInfo;
use super::preempt::{Eviction, Room};
use super::resume::Resume;
use super::spread::{Found, Tree};
use super::stuck::Stuck;
use super::table::NodeTable;
use super::tally::Tally;
use super::volumes::{Binding, NewHomes, is_new, with_sharers_constraints};
use super::{external, filter};
use crate::model::{Task, TaskOrigin, TaskStatus};
use crate::store::{Change, View};
use crate::{Cause, NodeId, Reason, WallTime, pod, volume};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// What the API shows of a task that got a node.
const ASSIGNED_MESSAGE: &str = "scheduler assigned task to node";

/// Amounts in the reason of a task that waits are brought up to date this often at most.
const AMOUNTS_EVERY: Duration = Duration::from_secs(30);

/// Gives waiting tasks their nodes, at most `limit` changes; what finds none gets the reason, once. `board`
/// is at `view`, and counts what was placed until it goes on. What has to stop for tasks of higher priority is
/// added to `evictions`.
pub fn place(
    view: &View,
    board: &mut Board,
    now: WallTime,
    limit: usize,
    evictions: &mut Vec<Eviction>,
) -> Vec<Change> {
    debug_assert_eq!(view.index(), board.index(), "the board is at the view");
    let Board { nodes, waiting, stopping, stuck, resume, .. } = board;
    // What an earlier call came to was not written.
    nodes.settle();
    let binpack = view.cluster().is_some_and(|cluster| cluster.spec.binpack);
    let mut room = Room::of(view, stopping, now);
    let mut changes = Vec::new();
    let all = &*waiting;
    let mut waiting = all.values().peekable();
    let mut is_whole = true;
    let (mut homes, mut groups) = (NewHomes::default(), Groups::default());
    let mut judged = BTreeSet::new();
    while is_whole && let Some(first) = waiting.next() {
        if changes.len() < limit && !first.spec.placement.scheduler.is_empty() && first.node.is_none() {
            match first.proposal.map(|proposal| proposal.group) {
                None => changes.extend(external::wait(first)),
                Some(group) if judged.insert(group) => {
                    let tasks = all.values().filter(|task| task.proposal.is_some_and(|it| it.group == group));
                    changes.extend(external::judge(view, nodes, &mut homes, &tasks.collect::<Vec<_>>()));
                }
                Some(_) => {}
            }
            continue;
        }
        let (claims, members) = (volume::claims(view, first), pod::members(view, first));
        let is_special = groups.concerns(view, first)
            || first.preferred_node.is_some()
            || first.network_of.is_some()
            || !members.is_empty();
        if changes.len() < limit && (homes.concerns(view, first, &claims) || is_special) {
            let change = match narrowed(view, nodes, &mut homes, &groups, first, (&claims, &members), now) {
                Ok((task, context)) => {
                    let run = Run::of(view, nodes, stuck, &task, binpack, now);
                    Run { context, ..run }.place(nodes, stuck, resume, &task, room.as_mut())
                }
                Err(reason) => explained(first, Cause::Volume.with(reason)),
            };
            if let Some(Change::TaskAssigned { node: Some(node), .. }) = &change {
                homes.note_pod(view, &claims, &members, *node);
                groups.note(first, *node);
            }
            changes.extend(change);
            continue;
        }
        let mut run = Run::of(view, nodes, stuck, first, binpack, now);
        let mut next = Some(first);
        while let Some(task) = next {
            if changes.len() >= limit {
                is_whole = false;
                break;
            }
            changes.extend(run.place(nodes, stuck, resume, task, room.as_mut()));
            let ranks_alike =
                |other: &Task| other.preferred_node.is_none() && is_replacement(other) == is_replacement(first);
            next = waiting.next_if(|other| ranks_alike(other) && is_alike(first, other));
        }
        run.suspend(nodes, resume, first);
    }
    if is_whole {
        stuck.tidy(nodes);
    }
    evictions.extend(room.into_iter().flat_map(|room| room.evictions));
    changes
}

/// The task as its pod, its volumes and its preferred node restrict it, with a prefix for the reason if it finds no node.
/// Fails with the reason if it has to wait for a volume.
fn narrowed(
    view: &View,
    nodes: &NodeTable,
    homes: &mut NewHomes,
    groups: &Groups<'_>,
    task: &Arc<Task>,
    (claims, members): (&[volume::Claim], &[Task]),
    now: WallTime,
) -> Result<(Arc<Task>, String), String> {
    let bound = |task: &Task, node: NodeId| Arc::new(Task { node: Some(node), ..task.clone() });
    let binding = match homes.pod_binding(view, task, claims, members) {
        Binding::Free if claims.iter().all(|claim| is_new(view, task, claim)) => {
            groups.binding(view, task).unwrap_or(Binding::Free)
        }
        binding => binding,
    };
    let task = &match members {
        [] if task.network_of.is_some() => Arc::new(pod::prepaid(view, task)),
        [] => Arc::clone(task),
        members => Arc::new(pod::as_one(task, members)),
    };
    match binding {
        Binding::Wait(reason) => Err(reason),
        Binding::To(node, data) => Ok((bound(task, node), format!("waiting for {data} on {}: ", view.node_name(node)))),
        Binding::Free => {
            let task = with_sharers_constraints(view, task, claims);
            let is_open =
                |node: &NodeId| task.node.is_none() && nodes.get(*node).is_some_and(|info| takes(info, &task));
            let avoided = nodes.avoided(task.service, now);
            let is_recorded = |node: NodeId| volume::stays_with_data(view, &bound(&task, node)) && claims.is_empty();
            let with_data = homes.preferred(view, &task, claims);
            let with_data = with_data.filter(|node| !avoided.contains(node) || is_recorded(*node));
            let for_group = groups.preferred(view, nodes, &task).filter(|node| !avoided.contains(node));
            let preferred =
                with_data.chain(for_group).chain(task.preferred_node).find(is_open).map(|node| bound(&task, node));
            Ok((preferred.unwrap_or(task), String::new()))
        }
    }
}

/// Whether a node takes a task as things are.
pub fn takes(info: &NodeInfo, task: &Task) -> bool {
    Demand::of(task, false).is_ok_and(|demand| filter::accepts(&demand, info))
}

/// Both ask the same of any node.
pub(super) fn is_alike(one: &Task, other: &Task) -> bool {
    let same_spec = || Arc::ptr_eq(&one.spec, &other.spec) || one.spec == other.spec;
    one.service == other.service
        && one.node.is_none()
        && other.node.is_none()
        && one.host_ports == other.host_ports
        && one.reserved == other.reserved
        && same_spec()
}

/// Tasks that are alike, each placed on what the ones before it left.
struct Run<'a> {
    demand: Result<Demand<'a>, String>,
    now: WallTime,
    avoided: BTreeSet<NodeId>,
    /// Of the nodes that are looked at now: first the others, then the avoided.
    tree: Option<Tree>,
    tried_avoided: bool,
    /// Why nothing is left; stays so.
    reason: Option<Reason>,
    /// No room can be made either.
    is_hopeless: bool,
    /// Put before the reason of a task that waits.
    context: String,
}

impl<'a> Run<'a> {
    fn of(
        view: &View,
        nodes: &mut NodeTable,
        stuck: &mut Stuck,
        first: &'a Task,
        binpack: bool,
        now: WallTime,
    ) -> Self {
        // Of a task that is bound the only node there is for it is asked.
        let is_bound = first.node.is_some();
        let demand = Demand::of(first, binpack);
        let known = demand.as_ref().ok().filter(|_| !is_bound);
        let reason = known.and_then(|demand| stuck.reason(nodes, first, demand));
        let demand = demand.map(|demand| if reason.is_none() { demand.discounting_replaced(view) } else { demand });
        let avoided = match is_bound || reason.is_some() {
            true => BTreeSet::new(),
            false => nodes.avoided(first.service, now),
        };
        Self {
            demand,
            now,
            avoided,
            tree: None,
            tried_avoided: false,
            reason,
            is_hopeless: false,
            context: String::new(),
        }
    }

    /// Places one more of them; `None` when the task says already why it has to wait.
    fn place(
        &mut self,
        nodes: &mut NodeTable,
        stuck: &mut Stuck,
        resume: &mut Resume,
        task: &Arc<Task>,
        room: Option<&mut Room>,
    ) -> Option<Change> {
        match self.find(nodes, stuck, resume, task) {
            Ok(found) => {
                let task = with_units(nodes, found.node, task);
                nodes.add(found.node, &task);
                if let (Some(tree), Ok(demand)) = (&mut self.tree, &self.demand) {
                    tree.placed(nodes, demand, found);
                }
                Some(assigned(&task, found.node))
            }
            Err(reason) => {
                let preempting = room.and_then(|room| self.make_room(nodes, task, room));
                let has_amounts = preempting.is_none();
                let mut reason = preempting.map_or(reason, |text| Cause::Resources.with(text));
                if !self.context.is_empty() {
                    reason = Cause::Volume.with(format!("{}{reason}", self.context));
                }
                explained(task, reason).filter(|change| !has_amounts || !is_told_again_soon(task, change, self.now))
            }
        }
    }

    /// Leaves the tree to the next run of such tasks, unless it has run out of nodes.
    fn suspend(self, nodes: &NodeTable, resume: &mut Resume, first: &Arc<Task>) {
        if let (Some(tree), Ok(demand), None, false) = (self.tree, &self.demand, self.reason, self.tried_avoided) {
            resume.keep(nodes, first, demand, tree);
        }
    }

    /// Keeps the room on a node that is made for a task, and says where.
    fn make_room(&mut self, nodes: &mut NodeTable, task: &Arc<Task>, room: &mut Room) -> Option<String> {
        // One that only evens nodes out has a place to stay; nobody else gives theirs for it.
        let stays = task.node.is_some() && task.origin == TaskOrigin::Move;
        let is_hopeless = stays || self.is_hopeless && task.node.is_none();
        let demand = self.demand.as_ref().ok().filter(|_| !is_hopeless)?;
        let Some(node) = room.make(nodes, demand, task) else {
            self.is_hopeless = true;
            return None;
        };
        let name = nodes.get(node).map(|info| info.node.display_name()).unwrap_or_default();
        nodes.add(node, task);
        Some(format!("waiting for preempted tasks to stop on {name}"))
    }

    fn find(
        &mut self,
        nodes: &mut NodeTable,
        stuck: &mut Stuck,
        resume: &mut Resume,
        task: &Arc<Task>,
    ) -> Result<Found, Reason> {
        let demand = self.demand.as_ref().map_err(|text| Cause::Constraints.with(text))?;
        if let Some(id) = demand.task.node {
            let fits = nodes.get(id).is_some_and(|info| filter::accepts(demand, info));
            return if fits { Ok(Found::bound(id)) } else { Err(why_none(nodes, demand)) };
        }
        if let Some(reason) = &self.reason {
            return Err(reason.clone());
        }
        loop {
            let tree = self.tree.get_or_insert_with(|| resume.tree(nodes, demand, &self.avoided));
            if let Some(found) = tree.best() {
                return Ok(found);
            }
            if self.tried_avoided || self.avoided.is_empty() {
                let reason = stuck.remember(nodes, task, demand);
                self.reason = Some(reason.clone());
                return Err(reason);
            }
            self.tried_avoided = true;
            *tree = Tree::of_avoided(nodes, demand, &self.avoided);
        }
    }
}

/// Gives the task the node, with the units and reservations that it has here.
pub(super) fn assigned(task: &Task, node: NodeId) -> Change {
    Change::TaskAssigned {
        task: task.id,
        node: Some(node),
        message: ASSIGNED_MESSAGE.to_owned(),
        reason: Reason::default(),
        resources: task.assigned_resources.clone(),
        reserved: task.reserved.clone(),
    }
}

/// The task with the units of named resources it gets on the node.
pub(super) fn with_units(nodes: &NodeTable, node: NodeId, task: &Arc<Task>) -> Arc<Task> {
    let wants = &task.spec.resources.reservations;
    let units = nodes.get(node).map(|info| info.units_for(wants)).unwrap_or_default();
    if units.is_empty() {
        return Arc::clone(task);
    }
    Arc::new(Task { assigned_resources: units, ..(**task).clone() })
}

/// The change that tells why a task waits; `None` when it says so already.
pub(super) fn explained(task: &Task, mut reason: Reason) -> Option<Change> {
    if !task.preempted_by.is_empty() {
        reason.text = format!("preempted by {}; {reason}", task.preempted_by);
    }
    // It names what the user wrote, which may be of any length.
    TaskStatus::cut(&mut reason.text);
    (reason.text != task.status.err).then(|| Change::TaskAssigned {
        task: task.id,
        node: None,
        message: task.status.message.clone(),
        reason,
        resources: BTreeMap::new(),
        reserved: None,
    })
}

/// The task says the same but for amounts, and does so since lately. Each task that ends changes what is free: it would
/// be a write for every task that waits.
fn is_told_again_soon(task: &Task, change: &Change, now: WallTime) -> bool {
    let Change::TaskAssigned { reason, .. } = change else { return false };
    let written = task.meta.updated.wall;
    let lately = now.since(written) < AMOUNTS_EVERY && written.since(now) <= AMOUNTS_EVERY;
    let words =
        |text: &str| -> String { text.replace(" and less", "").chars().filter(|c| c.is_alphabetic()).collect() };
    lately && words(&reason.text) == words(&task.status.err)
}

/// Why no node takes a task, in words: what each filter left out, each node counted under the first.
pub(super) fn why_none(nodes: &NodeTable, demand: &Demand) -> Reason {
    let words = match demand.task.node {
        Some(bound) => Tally::of(nodes.get(bound).into_iter(), demand).words(demand),
        None => Tally::of(nodes.all(), demand).words(demand),
    };
    words.reworded(|words| match demand.task.network_of {
        Some(_) => {
            format!(
                "{words}; it must run on the node of {}, whose network namespace it shares",
                demand.task.spec.network_of
            )
        }
        None if demand.task.reserved.is_some() => format!("{words}; the amounts include its sidecars"),
        None => words,
    })
}
