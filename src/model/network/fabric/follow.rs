//! Follows the network state of a single node. The leader, which follows all nodes, uses `fanout.rs`.

use super::{FabricDelta, FabricState, derive, diff};
use crate::NodeId;
use crate::store::{Delta, View};

/// Brings the state of node `me` on to `view`, at the cost of [`derive()`]. Returns what the node is to be told; `None`
/// when that is nothing, and then the index of the state stays.
pub fn follow(state: &mut FabricState, _: &Delta, view: &View, me: NodeId) -> Option<FabricDelta> {
    let new = derive(view, me);
    let told = diff(state, &new)?;
    *state = new;
    Some(told)
}
