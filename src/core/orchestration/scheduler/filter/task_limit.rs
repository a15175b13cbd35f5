//! The node has room under its task limit, the last part of which is kept for services with few tasks there.

use crate::scheduler::demand::Demand;
use crate::scheduler::nodes::NodeInfo;

pub const WORDS: &str = "reached their task limit (the daemon's max-tasks)";

/// A service has at most this many tasks on a node for each task that the node could still take. One service thus stops
/// at about 90% of the limit, and cannot take the place that another service's update has just freed.
const TASKS_PER_FREE_PLACE: u64 = 10;

pub fn accepts(demand: &Demand, node: &NodeInfo) -> bool {
    let Some(limit) = node.node.task_limit() else { return true };
    let free = limit.saturating_sub(node.tasks());
    u64::from(node.of_service(demand.task.service)) < u64::from(free) * TASKS_PER_FREE_PLACE
}
