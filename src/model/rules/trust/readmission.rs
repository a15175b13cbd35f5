//! An administrator's permission for a node to return with an expired certificate.
//!
//! Without it, an old key that was stolen from a node would stay usable for ever.

use crate::model::Node;
use crate::store::{Change, ObjectRef, Precondition, Txn, View};
use crate::{NodeId, WallTime};

/// The node label that grants it. Its value is the end of the permission, in seconds since 1970.
pub const LABEL_READMIT: &str = "swarm.readmit-until";

pub fn is_readmitted(node: &Node, now: WallTime) -> bool {
    let until = node.spec.labels.get(LABEL_READMIT).and_then(|until| until.parse::<i64>().ok());
    until.is_some_and(|until| now.0 / 1000 <= until)
}

/// Removes the permission of a node that has a valid certificate.
pub fn end_readmission(view: &View, id: NodeId, now: WallTime) -> Option<Txn> {
    let mut node = Node::clone(view.node(id)?);
    node.spec.labels.remove(LABEL_READMIT)?;
    let preconditions = vec![Precondition::Version(ObjectRef::Node(id), node.meta.version)];
    Some(Txn { wall: now, preconditions, changes: vec![Change::Replace(node.into())], ..Txn::default() })
}
