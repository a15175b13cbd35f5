//! The leader's reconciliation of services into tasks, and their dispatch to nodes.

pub mod allocator;
pub mod copies;
pub mod dependency;
pub mod dispatch;
pub mod group;
pub mod leader;
pub mod plan;
pub mod pod;
pub mod schedule;
pub mod scheduler;
pub mod unit;
pub mod volume;
