//! What a node makes of gossip by itself: new connections avoid hosts that nobody hears, also while there is no manager
//! to say so. Gossip only subtracts; addresses and open connections stay until the managers decide.

use super::{FabricEndpoint, FabricState};
use crate::NodeId;
use std::collections::BTreeSet;
use std::sync::Arc;

/// `state`, in which tasks on `unheard` nodes receive nothing new. A service that would be left without any keeps them:
/// it has nothing to lose, and it may be gossip alone that does not get through.
pub fn avoiding(mut state: Arc<FabricState>, unheard: &BTreeSet<NodeId>) -> Arc<FabricState> {
    let is_unheard = |endpoint: &FabricEndpoint| unheard.contains(&endpoint.node);
    if state.endpoints.values().any(is_unheard) {
        let heard = state.endpoints.values().filter(|endpoint| endpoint.receives && !is_unheard(endpoint));
        let served: BTreeSet<_> = heard.map(|endpoint| endpoint.service).collect();
        for endpoint in Arc::make_mut(&mut state).endpoints.values_mut() {
            endpoint.receives &= !(is_unheard(endpoint) && served.contains(&endpoint.service));
        }
    }
    state
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ServiceId, TaskId};

    #[test]
    fn tasks_of_an_unheard_node_are_avoided_where_others_receive() {
        let endpoint = |(service, node, receives)| FabricEndpoint {
            service: ServiceId(service),
            node: NodeId(node),
            name: String::new(),
            attachments: Vec::new(),
            receives,
            host_ports: Vec::new(),
        };
        let endpoints = [(1, 1, true), (1, 2, true), (2, 1, false), (2, 2, true)].map(endpoint);
        let state = FabricState { endpoints: (0..).map(TaskId).zip(endpoints).collect(), ..FabricState::default() };
        let state = avoiding(Arc::new(state), &[NodeId(2)].into());
        let receives: Vec<_> = state.endpoints.values().map(|endpoint| endpoint.receives).collect();
        assert_eq!(receives, [true, false, false, true]);
    }
}
