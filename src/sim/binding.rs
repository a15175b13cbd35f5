//! An external scheduler that proposes nodes at random, and the rule that its groups are placed whole or not at all.

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use std::collections::BTreeMap;
use swarm_core::WallTime;
use swarm_core::control::{self, Refusal};
use swarm_core::model::ServiceSpec;
use swarm_core::store::{Event, Object, Txn, View};

pub const SCHEDULER: &str = "outside";
pub const BOUND_WHOLE: &str = "an external scheduler's tasks get the nodes that it proposed, all of a group or none";

/// Leaves some new services to the external scheduler.
pub fn hand_over(rng: &mut StdRng, spec: &mut ServiceSpec) {
    if rng.random_bool(0.3) && !spec.mode.is_global() && spec.task.network_of.is_empty() {
        SCHEDULER.clone_into(&mut spec.task.placement.scheduler);
    }
}

pub fn propose(rng: &mut StdRng, view: &View, now: WallTime) -> Option<Result<Txn, Refusal>> {
    let size = rng.random_range(1..=4);
    let tasks = view.tasks().filter(|task| control::awaits_binding(task, SCHEDULER)).sample(rng, size);
    let bindings: BTreeMap<_, _> =
        tasks.into_iter().filter_map(|task| Some((task.id, view.nodes().choose(rng)?.id))).collect();
    (!bindings.is_empty()).then(|| control::propose_bindings(view, SCHEDULER, &bindings, rng.random(), now))
}

/// What one log entry has done against [`BOUND_WHOLE`].
pub fn violations(events: &[Event]) -> Vec<String> {
    let (mut found, mut groups) = (Vec::new(), BTreeMap::<_, u32>::new());
    for event in events {
        let Event::Updated { old: Object::Task(old), new: Object::Task(new) } = event else { continue };
        if old.spec.placement.scheduler.is_empty() || old.node.is_some() || new.node.is_none() {
            continue;
        }
        match old.proposal.filter(|proposal| Some(proposal.node) == new.node) {
            Some(proposal) => *groups.entry((proposal.group, proposal.group_size)).or_default() += 1,
            None => found.push(format!("task {} got a node that nobody proposed", new.id)),
        }
    }
    let partial = groups.into_iter().filter(|((_, size), placed)| size != placed);
    found.extend(partial.map(|((_, size), placed)| format!("{placed} of {size} tasks were placed")));
    found
}
