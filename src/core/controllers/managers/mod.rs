//! Elected managers: the leader keeps [`ManagerPolicy::count`] voters by changing the roles of eligible nodes.
//!
//! `decide` picks the next change of role, [`Tracker`] measures for it how long nodes have been lost or stable, and
//! [`crate::leader::Membership`] carries roles out in the Raft group, as it does for an operator. No progress is
//! stored: roles and the Raft group say how far a replacement is, and a new leader starts the timers again.
//!
//! A manager holds the CA and all secrets. So the only permission to become one is [`NodeSpec::manager_eligible`], which
//! no request of a node can set; what a node reports about itself can only make it less likely to be chosen.

mod decide;
mod report;
mod tracker;

pub use decide::{Reason, RoleChange};
pub use report::problem;
pub use tracker::{Outcome, Tracker};

use crate::model::{Cluster, ManagerPolicy, Node, NodeRole, NodeSpec};
use crate::spec::Refusal;
use crate::store::{Change, ObjectRef, Precondition, View};

pub use crate::location::ZONE_LABEL;

/// The cluster's policy; off while the store is empty.
pub fn policy(view: &View) -> ManagerPolicy {
    view.cluster().map(|cluster| cluster.spec.managers).unwrap_or_default()
}

/// The role and the eligibility of a node that joins with a token of role `token`.
pub fn on_join(cluster: &Cluster, token: NodeRole) -> (NodeRole, bool) {
    match cluster.spec.managers.is_on() {
        true => (NodeRole::Worker, token == NodeRole::Manager),
        false => (token, false),
    }
}

/// What an operator's update of `old` to `spec` stores. The leader would undo a promotion, so that is rejected. It
/// would also undo a demotion, so that ends the node's eligibility.
pub(crate) fn on_update(view: &View, old: &Node, spec: NodeSpec) -> Result<NodeSpec, Refusal> {
    match (old.spec.role, spec.role) {
        (NodeRole::Worker, NodeRole::Manager) if policy(view).is_on() => Err(Refusal::Invalid(format!(
            "cannot promote node {name}: this cluster elects its managers. Let it be chosen with \"swarm node update \
             --manager-eligible {name}\", or choose by hand after \"swarm update --managers 0\"",
            name = old.display_name()
        ))),
        (NodeRole::Manager, NodeRole::Worker) => Ok(NodeSpec { manager_eligible: false, ..spec }),
        (NodeRole::Worker | NodeRole::Manager, _) => Ok(spec),
    }
}

/// The writes that go with a change of policy to `new`: turning election on makes the present managers eligible.
pub(crate) fn on_policy(view: &View, new: &ManagerPolicy) -> Vec<(Precondition, Change)> {
    let turns_on = new.is_on() && !policy(view).is_on();
    let managers = view.nodes().filter(|node| turns_on && node.spec.role == NodeRole::Manager);
    let mark = |node: &Node| with_spec(node, NodeSpec { manager_eligible: true, ..node.spec.clone() });
    managers.map(|node| (unchanged(node), mark(node))).collect()
}

fn unchanged(node: &Node) -> Precondition {
    Precondition::Version(ObjectRef::Node(node.id), node.meta.version)
}

fn with_spec(node: &Node, spec: NodeSpec) -> Change {
    Change::Replace(Node { spec, ..node.clone() }.into())
}
