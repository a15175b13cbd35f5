//! Pure decisions of the cluster: what is wanted, what is there, what to do next.
//!
//! Nothing here reads a clock, a file, a socket or a global random source: time, randomness and ids
//! come in as arguments, so that the same inputs give the same outputs on every manager and in the
//! simulator. The shells around it live in the crates `node`, `overlay` and `runtime`.
#![forbid(unsafe_code)]

pub mod agent;
pub mod base;
pub mod cluster;
pub mod controllers;
pub mod invariants;
pub mod network;
pub mod orchestration;
pub mod requests;
pub mod state;

// Code names a module by its short path, without the directory.
pub use agent::{standalone, worker};
pub use base::{backoff, database_files, error, ids, platform, sensitive, text, time, units, warning};
pub use cluster::{consensus, membership, trust};
pub use controllers::{
    autoscale, backup, canary, certificate, controller, distribution, image, maintenance, managers, monitor, notify,
    standby, volume_move,
};
pub use invariants::audit;
pub use network::{dns, fabric, location, path, readiness, route, route_auth};
pub use orchestration::{
    allocator, copies, dependency, dispatch, group, leader, plan, pod, schedule, scheduler, volume,
};
pub use requests::{access, control, hazard, health, image_policy, rehearsal, restore};
pub use state::{
    audit_log, constraint, database, feature, guard, lease, logging, model, seccomp, spec, store, template,
};

pub use ids::{
    AccessId, CertificateId, ClusterId, ConfigId, DiskId, ImageNameId, NetworkId, NodeId, RepositoryId, SecretId,
    ServiceId, StackId, TargetId, TaskId, VolumeId,
};
pub use sensitive::Sensitive;
pub use time::{Mono, Stamp, WallTime};
