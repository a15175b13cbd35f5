//! The lifecycles of a node's tasks and standalone containers.

pub mod standalone;
pub mod worker;
