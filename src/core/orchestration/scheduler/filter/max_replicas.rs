//! Not more tasks of the service on one node than it allows.

use crate::scheduler::demand::Demand;
use crate::scheduler::nodes::NodeInfo;

/// 0 is none. It does not apply to a global service, whose start-first update it would block.
fn limit(demand: &Demand) -> u64 {
    if demand.task.slot == 0 { 0 } else { demand.task.spec.placement.max_replicas_per_node }
}

pub fn accepts(demand: &Demand, node: &NodeInfo) -> bool {
    limit(demand) == 0 || u64::from(node.of_service(demand.task.service)) < limit(demand)
}

pub fn words(demand: &Demand) -> String {
    format!("reached max replicas per node ({})", limit(demand))
}
