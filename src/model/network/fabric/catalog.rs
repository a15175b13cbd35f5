//! A node's state by service, so that a change costs the service it is of and no other.
//!
//! Here gossip comes in: new connections avoid hosts that are not heard and tasks that are down, also while there is no
//! manager to say so. It only subtracts; addresses and open connections stay until the managers decide.

use super::delta::changes;
use super::{FabricDelta, FabricEndpoint, FabricState};
use crate::model::Balance;
use crate::{NodeId, ServiceId, TaskId};
use std::collections::{BTreeMap, BTreeSet};

/// What gossip has against a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Doubt {
    /// It has missed a probe.
    Suspected,
    /// And has not spoken up since.
    Lost,
}

/// All that gossip has against what a state says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Doubts {
    pub nodes: BTreeMap<NodeId, Doubt>,
    /// Down by the word of their own nodes, and so as good as lost.
    pub tasks: BTreeSet<TaskId>,
}

/// An endpoint among those of its service.
#[derive(Clone, Copy, Debug)]
pub struct Member<'a> {
    pub task: TaskId,
    pub endpoint: &'a FabricEndpoint,
    /// Why others stand in for it.
    pub avoided: Option<Doubt>,
    /// For [`Balance::Nearest`]: 0 on this node, 1 in its zone, 2 elsewhere. Otherwise 0.
    pub distance: u8,
}

impl Member<'_> {
    /// New connections go to it.
    pub fn receives(&self) -> bool {
        self.endpoint.receives && self.avoided.is_none()
    }
}

/// A state and its indexes. Containers without a service are under `ServiceId(0)`.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    state: FabricState,
    by_service: BTreeSet<(ServiceId, TaskId)>,
    by_node: BTreeSet<(NodeId, TaskId)>,
    doubts: Doubts,
    /// The node whose state it is, once [`Catalog::locate`] has said.
    node: Option<NodeId>,
}

impl Catalog {
    pub fn of(state: &FabricState) -> Self {
        let mut catalog = Self::default();
        catalog.advance(state, &mut BTreeSet::new());
        catalog
    }

    /// Names the node that [`Member::distance`] is measured from.
    pub fn locate(&mut self, node: NodeId) {
        self.node = Some(node);
    }

    fn distance(&self, service: ServiceId, node: NodeId) -> u8 {
        let is_nearest = self.state.services.get(&service).is_some_and(|it| it.balance == Balance::Nearest);
        let Some(own) = self.node.filter(|own| is_nearest && *own != node) else { return 0 };
        let zone = |node| Some(&self.state.peers.get(&node)?.location.as_ref()?.zone).filter(|zone| !zone.is_empty());
        if zone(own).is_some() && zone(own) == zone(node) { 1 } else { 2 }
    }

    pub fn state(&self) -> &FabricState {
        &self.state
    }

    /// Goes on to `state`. Returns the difference, and adds to `touched` the services that have changed or whose
    /// endpoints have.
    pub fn advance(&mut self, state: &FabricState, touched: &mut BTreeSet<ServiceId>) -> FabricDelta {
        let delta = changes(&self.state, state);
        touched.extend(delta.services.keys().chain(&delta.removed_services));
        if !delta.peers.is_empty() {
            touched.extend(state.services.iter().filter(|(_, it)| it.balance == Balance::Nearest).map(|(id, _)| *id));
        }
        for id in delta.endpoints.keys().chain(&delta.removed_endpoints) {
            if let Some(old) = self.state.endpoints.get(id) {
                self.by_service.remove(&(old.service, *id));
                self.by_node.remove(&(old.node, *id));
                touched.insert(old.service);
            }
        }
        for (id, new) in &delta.endpoints {
            self.by_service.insert((new.service, *id));
            self.by_node.insert((new.node, *id));
            touched.insert(new.service);
        }
        self.state = state.clone();
        delta
    }

    /// Takes what gossip says now, and adds to `touched` the services that it may concern.
    pub fn doubt(&mut self, doubts: Doubts, touched: &mut BTreeSet<ServiceId>) {
        let (old, new) = (&self.doubts.nodes, &doubts.nodes);
        let nodes = old.keys().chain(new.keys()).filter(|node| old.get(node) != new.get(node));
        let tasks = self.doubts.tasks.symmetric_difference(&doubts.tasks).filter_map(|id| self.state.endpoints.get(id));
        touched.extend(nodes.flat_map(|node| self.on_node(*node)).chain(tasks).map(|endpoint| endpoint.service));
        self.doubts = doubts;
    }

    /// All services that are there or have endpoints.
    pub fn services(&self) -> BTreeSet<ServiceId> {
        self.state.services.keys().chain(self.by_service.iter().map(|(service, _)| service)).copied().collect()
    }

    pub fn on_node(&self, node: NodeId) -> impl Iterator<Item = &FabricEndpoint> {
        self.under(&self.by_node, node).map(|(_, endpoint)| endpoint)
    }

    /// The endpoints of a service. One is avoided only where another is less in doubt: else there is nothing to lose,
    /// and it may be gossip alone that does not get through.
    pub fn members(&self, service: ServiceId) -> Vec<Member<'_>> {
        let doubt = |(task, endpoint): (&TaskId, &FabricEndpoint)| {
            self.doubts.tasks.contains(task).then_some(Doubt::Lost).or(self.doubts.nodes.get(&endpoint.node).copied())
        };
        let all = || self.under(&self.by_service, service);
        // Containers without a service do not stand in for each other.
        let least = all().filter(|(_, endpoint)| endpoint.receives && service != ServiceId(0)).map(doubt).min();
        let avoided = |one| doubt(one).filter(|own| least.is_some_and(|least| least < Some(*own)));
        let distance = |endpoint: &FabricEndpoint| self.distance(service, endpoint.node);
        all()
            .map(|one| Member { task: *one.0, endpoint: one.1, avoided: avoided(one), distance: distance(one.1) })
            .collect()
    }

    fn under<'a, K: Ord + Copy>(
        &'a self,
        index: &'a BTreeSet<(K, TaskId)>,
        key: K,
    ) -> impl Iterator<Item = (&'a TaskId, &'a FabricEndpoint)> {
        index
            .range((key, TaskId(0))..=(key, TaskId(u128::MAX)))
            .filter_map(|(_, id)| self.state.endpoints.get_key_value(id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(endpoints: &[(u128, u128, bool)]) -> FabricState {
        let endpoint = |(service, node, receives): &(u128, u128, bool)| FabricEndpoint {
            service: ServiceId(*service),
            node: NodeId(*node),
            name: String::new(),
            attachments: Vec::new(),
            receives: *receives,
            host_ports: Vec::new(),
            hostname: String::new(),
            stopping: false,
            spec_version: 0,
            passes: Vec::new(),
            is_awaited: false,
            fails_over: false,
        };
        FabricState {
            endpoints: (0..).map(TaskId).zip(endpoints.iter().map(endpoint)).collect(),
            ..FabricState::default()
        }
    }

    #[test]
    fn a_task_is_avoided_where_one_that_is_less_in_doubt_stands_in() {
        let receive = |service, other: (u128, bool)| {
            let mut catalog = Catalog::of(&state(&[(service, 2, true), (service, other.0, other.1)]));
            let nodes = [(NodeId(2), Doubt::Suspected), (NodeId(3), Doubt::Lost)].into();
            catalog.doubt(Doubts { nodes, ..Doubts::default() }, &mut BTreeSet::new());
            catalog.members(ServiceId(service)).iter().map(Member::receives).collect::<Vec<_>>()
        };
        assert_eq!(receive(1, (1, true)), [false, true]);
        assert_eq!(receive(1, (1, false)), [true, false]);
        assert_eq!(receive(1, (3, true)), [true, false]);
        assert_eq!(receive(0, (1, true)), [true, true], "they have no service");
    }

    #[test]
    fn a_task_that_is_down_is_avoided_and_its_neighbour_on_the_node_is_not() {
        let (mut catalog, mut touched) =
            (Catalog::of(&state(&[(1, 1, true), (1, 1, true), (2, 1, true)])), BTreeSet::new());
        catalog.doubt(Doubts { tasks: [TaskId(0)].into(), ..Doubts::default() }, &mut touched);
        assert_eq!(catalog.members(ServiceId(1)).iter().map(Member::receives).collect::<Vec<_>>(), [false, true]);
        assert_eq!(touched, [ServiceId(1)].into());
    }

    #[test]
    fn a_change_touches_its_own_service_alone() {
        let mut state = state(&[(1, 1, true), (2, 2, true), (3, 3, true)]);
        let (mut catalog, mut touched) = (Catalog::of(&state), BTreeSet::new());
        state.endpoints.remove(&TaskId(0));
        catalog.advance(&state, &mut touched);
        catalog.doubt(Doubts { nodes: [(NodeId(3), Doubt::Lost)].into(), ..Doubts::default() }, &mut touched);
        assert_eq!(touched, [ServiceId(1), ServiceId(3)].into());
        assert_eq!(catalog.services(), [ServiceId(2), ServiceId(3)].into());
    }
}
