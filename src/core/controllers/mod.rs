//! The leader's other duties, and the interface that runs them.

pub mod autoscale;
pub mod backup;
pub mod canary;
pub mod certificate;
pub mod controller;
pub mod distribution;
pub mod image;
pub mod maintenance;
pub mod managers;
pub mod monitor;
pub mod notify;
pub mod releases;
pub mod standby;
pub mod volume_move;
