//! A small cluster for tests, also those of `swarm-core`.

use super::{Object, Store};
use crate::model::{Cluster, ClusterCa, ClusterSpec, Meta, Node, NodeRole, NodeSpec, NodeState, NodeStatus};
use crate::{ClusterId, NodeId, feature};
use std::sync::Arc;

/// A cluster of the ready nodes 1 to 3, with these objects.
pub fn cluster(objects: impl IntoIterator<Item = Object>) -> Store {
    let cluster = Cluster::new(ClusterId(1), ClusterSpec::default(), ClusterCa::default());
    let cluster = Object::Cluster(Arc::new(Cluster { feature_level: feature::LEVEL, ..cluster }));
    let nodes = (1..=3).map(|id| Node {
        id: NodeId(id),
        meta: Meta::default(),
        spec: NodeSpec::default(),
        description: Some(Default::default()),
        status: NodeStatus { state: NodeState::Ready, ..NodeStatus::default() },
        raft: None,
        certificate_role: NodeRole::Worker,
    });
    Store::restore(1, nodes.map(Object::from).chain([cluster]).chain(objects))
}
