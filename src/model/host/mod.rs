//! Decisions that a host makes alone.

pub mod connections;
pub mod standalone;
