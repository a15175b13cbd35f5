//! What the managers exchange with nodes and clients. Each module is named after the part of `swarm-core` that uses it.

pub mod autoscale;
pub mod certificate;
pub mod dispatch;
pub mod distribution;
pub mod hazard;
pub mod image;
pub mod loss;
pub mod maintenance;
pub mod progress;
pub mod restore;
pub mod runbook;
pub mod standby;
pub mod status;
pub mod trash;
pub mod volume_files;
pub mod volume_move;
