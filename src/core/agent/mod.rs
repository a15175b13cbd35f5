//! The lifecycle of a node's tasks.

pub mod worker;
