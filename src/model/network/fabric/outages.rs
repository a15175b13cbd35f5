//! Tasks that are down while the managers' state still sends to them, as it does for as long as they have no quorum.
//!
//! The node of such a task says so by gossip, again and again; the others believe it for a while, so that a lost word of
//! recovery does no lasting harm. Whatever the state itself says is not repeated: with working managers gossip is silent.

use super::FabricState;
use crate::{Mono, NodeId, TaskId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// What the managers are given to say it themselves: several times what that takes.
const PATIENCE: Duration = Duration::from_millis(500);
/// Between two hints of one task, for nodes that have missed the last or have been restarted.
const REPEAT: Duration = Duration::from_secs(5);
/// How long a hint is believed: five in a row may be lost.
const BELIEVED: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
struct Own {
    due: Mono,
    is_told: bool,
}

/// Of one node. It never holds more tasks than its state has endpoints.
#[derive(Debug, Default)]
pub struct Outages {
    own: BTreeMap<TaskId, Own>,
    /// Of other nodes, and until when.
    heard: BTreeMap<TaskId, Mono>,
}

impl Outages {
    /// `origin` says whether `task` is `reachable`, which counts only for a task of its own.
    pub fn hear(&mut self, now: Mono, state: &FabricState, (origin, task): (NodeId, TaskId), reachable: bool) {
        if state.endpoints.get(&task).is_some_and(|endpoint| endpoint.node == origin && endpoint.receives) {
            match reachable {
                true => self.heard.remove(&task),
                false => self.heard.insert(task, now + BELIEVED),
            };
        }
    }

    /// Takes the tasks of this node that are `down`. Returns the hints to give: of which task, and whether it is reachable.
    /// To be called after any change, and at [`Self::wake_at`].
    pub fn step(&mut self, now: Mono, state: &FabricState, down: &BTreeSet<TaskId>) -> Vec<(TaskId, bool)> {
        let receives = |task: &TaskId| state.endpoints.get(task).is_some_and(|endpoint| endpoint.receives);
        self.heard.retain(|task, until| now < *until && receives(task));
        self.own.retain(|task, _| receives(task));
        let recovered = self.own.extract_if(.., |task, _| !down.contains(task));
        let mut hints: Vec<_> = recovered.filter(|(_, own)| own.is_told).map(|(task, _)| (task, true)).collect();
        for task in down.iter().copied().filter(receives) {
            let own = self.own.entry(task).or_insert(Own { due: now + PATIENCE, is_told: false });
            if own.due <= now {
                *own = Own { due: now + REPEAT, is_told: true };
                hints.push((task, false));
            }
        }
        hints
    }

    /// When `step` has something to do without a change.
    pub fn wake_at(&self) -> Option<Mono> {
        self.own.values().map(|own| own.due).chain(self.heard.values().copied()).min()
    }

    /// All that gossip says to be down, here and elsewhere.
    pub fn tasks(&self) -> BTreeSet<TaskId> {
        let told = self.own.iter().filter(|(_, own)| own.is_told).map(|(task, _)| task);
        told.chain(self.heard.keys()).copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ServiceId;
    use crate::fabric::FabricEndpoint;

    const TASK: TaskId = TaskId(7);
    const HOST: NodeId = NodeId(1);
    const BEGIN: Mono = Mono(1000);

    fn state(receives: bool) -> FabricState {
        let (name, attachments, host_ports, hostname, stopping, spec_version) = Default::default();
        let (service, node) = (ServiceId(1), HOST);
        let endpoint = FabricEndpoint {
            service,
            node,
            name,
            attachments,
            receives,
            host_ports,
            hostname,
            stopping,
            spec_version,
            passes: Vec::new(),
            is_awaited: false,
            fails_over: false,
        };
        FabricState { endpoints: [(TASK, endpoint)].into_iter().collect(), ..FabricState::default() }
    }

    #[test]
    fn a_task_of_this_node_is_avoided_and_told_of_until_it_is_back() {
        let (mut outages, state, down) = (Outages::default(), state(true), BTreeSet::from([TASK]));
        assert_eq!((outages.step(BEGIN, &state, &down), outages.tasks()), (vec![], BTreeSet::new()));
        for due in [BEGIN + PATIENCE, BEGIN + PATIENCE + REPEAT] {
            assert_eq!(outages.wake_at(), Some(due));
            assert_eq!((outages.step(due, &state, &down), outages.tasks()), (vec![(TASK, false)], down.clone()));
        }
        assert_eq!(outages.step(BEGIN + BELIEVED, &state, &BTreeSet::new()), [(TASK, true)]);
        assert_eq!((outages.tasks(), outages.wake_at()), (BTreeSet::new(), None));
    }

    #[test]
    fn nothing_is_told_of_what_the_managers_say_in_time_or_what_is_over_by_then() {
        for (receives, down) in [(false, BTreeSet::from([TASK])), (true, BTreeSet::new())] {
            let mut outages = Outages::default();
            outages.step(BEGIN, &state(true), &[TASK].into());
            assert_eq!((outages.step(BEGIN + PATIENCE, &state(receives), &down), outages.wake_at()), (vec![], None));
        }
    }

    #[test]
    fn a_hint_holds_until_it_is_taken_back_or_old_or_the_managers_know() {
        let ends: [fn(&mut Outages); 3] = [
            |outages| outages.hear(BEGIN, &state(true), (HOST, TASK), true),
            |outages| drop(outages.step(BEGIN + BELIEVED, &state(true), &BTreeSet::new())),
            |outages| drop(outages.step(BEGIN, &state(false), &BTreeSet::new())),
        ];
        for end in ends {
            let mut outages = Outages::default();
            outages.hear(BEGIN, &state(true), (HOST, TASK), false);
            assert_eq!(outages.step(BEGIN + REPEAT, &state(true), &BTreeSet::new()), []);
            assert_eq!((outages.tasks(), outages.wake_at()), ([TASK].into(), Some(BEGIN + BELIEVED)));
            end(&mut outages);
            assert!(outages.tasks().is_empty());
        }
    }

    #[test]
    fn nobody_is_believed_about_the_task_of_another() {
        let mut outages = Outages::default();
        outages.hear(BEGIN, &state(true), (NodeId(2), TASK), false);
        outages.hear(BEGIN, &state(true), (HOST, TaskId(8)), false);
        assert!(outages.tasks().is_empty());
    }
}
