//! The node's binary is new enough to isolate the task as it asks.

use crate::scheduler::demand::Demand;
use crate::scheduler::nodes::NodeInfo;

pub const WORDS: &str = "run a version of swarm without userns_mode auto or x-env";

pub fn accepts(demand: &Demand, node: &NodeInfo) -> bool {
    !crate::feature::would_ignore_isolation(&node.node, demand.task)
}
