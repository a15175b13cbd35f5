//! The node has the runtime and the volume drivers that the task names.

use crate::model::Offer;
use crate::scheduler::demand::Demand;
use crate::scheduler::nodes::NodeInfo;

/// The first that the node lacks.
pub fn lacking<'a>(demand: &Demand<'a>, node: &NodeInfo) -> Option<(Offer, &'a str)> {
    demand.task.spec.container.needs().find(|(offer, name)| !offer.is_on(&node.node, name))
}
