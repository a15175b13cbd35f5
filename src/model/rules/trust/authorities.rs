//! A change of the cluster's certificate authority, while the cluster runs.
//!
//! First all nodes learn to trust the next authority beside the present one; then the next one issues, and all nodes get
//! a certificate of it; then the one before is forgotten. Each step waits for every node, because one that was passed
//! over could not speak to the others any more. What a node is at it says itself, when it has it on disk
//! (`NodeDescription::authorities`). A node that is away holds the change up until it is back or removed.

use super::CaDigest;
use crate::model::{CaRotation, CaStep, Cluster, ClusterCa, Node};
use crate::store::{Change, Object, ObjectRef, Precondition, View};

fn digest(ca: &ClusterCa) -> [u8; 32] {
    *CaDigest::of(&ca.certificate_der).as_bytes()
}

/// Certificates (DER) of the authorities nodes are to trust, first that of the one that issues.
#[must_use]
pub fn authorities(cluster: &Cluster) -> Vec<Vec<u8>> {
    let other = cluster.ca_rotation.as_ref().map(|rotation| &rotation.other);
    [&cluster.ca].into_iter().chain(other).map(|ca| ca.certificate_der.clone()).collect()
}

/// The one that is left when no change is under way any more.
#[must_use]
pub fn lasting_authority(cluster: &Cluster) -> &ClusterCa {
    match &cluster.ca_rotation {
        Some(CaRotation { other, step: CaStep::Learn }) => other,
        Some(CaRotation { step: CaStep::Renew, .. }) | None => &cluster.ca,
    }
}

/// The cluster with the first step towards `next`.
#[must_use]
pub fn begin_ca_rotation(cluster: Cluster, next: ClusterCa) -> Cluster {
    Cluster { ca_rotation: Some(CaRotation { other: next, step: CaStep::Learn }), ..cluster }
}

/// Whether this node has done what the present step asks.
#[must_use]
pub fn follows_authorities(cluster: &Cluster, node: &Node) -> bool {
    let told = node.description.as_ref().map(|told| told.authorities.as_slice()).unwrap_or_default();
    match &cluster.ca_rotation {
        Some(CaRotation { other, step: CaStep::Learn }) => told.contains(&digest(other)),
        Some(CaRotation { step: CaStep::Renew, .. }) | None => told.first() == Some(&digest(&cluster.ca)),
    }
}

/// The next step, when all nodes are there.
#[must_use]
pub fn continue_ca_rotation(view: &View) -> Option<(Precondition, Change)> {
    let cluster = view.cluster()?;
    let rotation = cluster.ca_rotation.as_ref()?;
    if !view.nodes().all(|node| follows_authorities(cluster, node)) {
        return None;
    }
    let next = match rotation.step {
        CaStep::Learn => Cluster {
            ca: rotation.other.clone(),
            ca_rotation: Some(CaRotation { other: cluster.ca.clone(), step: CaStep::Renew }),
            ..(**cluster).clone()
        },
        CaStep::Renew => Cluster { ca_rotation: None, ..(**cluster).clone() },
    };
    let precondition = Precondition::Version(ObjectRef::Cluster, cluster.meta.version);
    Some((precondition, Change::Replace(Object::Cluster(next.into()))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{ClusterSpec, Meta, NodeDescription, NodeRole, NodeSpec, NodeStatus};
    use crate::store::{Store, Txn};
    use crate::{ClusterId, NodeId, Sensitive};

    fn ca(byte: u8) -> ClusterCa {
        ClusterCa { certificate_der: vec![byte], sealed_key: Sensitive::new(vec![byte]) }
    }

    struct World {
        store: Store,
        index: u64,
    }

    impl World {
        fn apply(&mut self, precondition: Option<Precondition>, change: Change) {
            self.index += 1;
            let txn =
                Txn { preconditions: precondition.into_iter().collect(), changes: vec![change], ..Txn::default() };
            self.store.apply(self.index, 1, &txn).unwrap();
        }

        fn cluster(&self) -> Cluster {
            (**self.store.view().cluster().unwrap()).clone()
        }

        /// A node says whom it trusts.
        fn tell(&mut self, node: u128, trusted: &[u8]) {
            let authorities = trusted.iter().map(|byte| digest(&ca(*byte))).collect();
            let description = NodeDescription { authorities, ..NodeDescription::default() };
            self.apply(None, Change::NodeDescription { node: NodeId(node), description });
        }

        fn go_on(&mut self) -> bool {
            let next = continue_ca_rotation(&self.store.view());
            next.map(|(precondition, change)| self.apply(Some(precondition), change)).is_some()
        }
    }

    #[test]
    fn each_step_waits_for_all_nodes() {
        let cluster = begin_ca_rotation(Cluster::new(ClusterId(1), ClusterSpec::default(), ca(1)), ca(2));
        let node = |id| Node {
            id: NodeId(id),
            meta: Meta::default(),
            spec: NodeSpec::default(),
            description: None,
            status: NodeStatus::default(),
            raft: None,
            certificate_role: NodeRole::Worker,
        };
        let objects = [Object::Cluster(cluster.into()), node(1).into(), node(2).into()];
        let mut world = World { store: Store::restore(1, objects), index: 1 };
        world.tell(1, &[1]);
        world.tell(2, &[1, 2]);
        assert!(!world.go_on(), "node 1 would not know the next authority");
        assert_eq!(authorities(&world.cluster()), [[1], [2]]);
        assert_eq!(lasting_authority(&world.cluster()), &ca(2));
        world.tell(1, &[1, 2]);
        assert!(world.go_on());
        assert_eq!(authorities(&world.cluster()), [[2], [1]], "the next one issues");
        assert!(!world.go_on(), "nobody has a certificate of it");
        world.tell(1, &[2, 1]);
        assert!(!world.go_on());
        world.tell(2, &[2, 1]);
        assert!(world.go_on());
        assert_eq!(authorities(&world.cluster()), [[2]]);
        assert!(!world.go_on());
    }
}
