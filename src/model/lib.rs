//! What all crates share: the cluster's objects, their store and validation, and the messages between nodes.
//!
//! Like `swarm-core`, it has no I/O, clock or global randomness. The leader's decisions are there and not here, so that a
//! change to them does not rebuild the runtime, the overlay or the client.
#![forbid(unsafe_code)]

pub mod base;
pub mod host;
pub mod network;
pub mod protocol;
pub mod rules;
pub mod state;

// Code names a module by its short path, without the directory.
pub use base::{backoff, database_files, error, ids, platform, reason, sensitive, text, time, units, warning};
pub use host::{connections, standalone};
pub use network::{dns, fabric, location, path, readiness, route, route_auth};
pub use protocol::{
    autoscale, certificate, dispatch, distribution, hazard, image, loss, maintenance, progress, restore, runbook,
    standby, status, trash, volume_files, volume_move,
};
pub use rules::{control, image_policy, trust};
pub use state::{
    audit_log, calendar, constraint, database, feature, guard, lease, logging, model, seccomp, spec, store, template,
};

pub use ids::{
    AccessId, CertificateId, ClusterId, ConfigId, DiskId, ImageNameId, NetworkId, NodeId, RepositoryId, SecretId,
    ServiceId, StackId, TargetId, TaskId, VolumeId,
};
pub use reason::{Cause, Reason};
pub use sensitive::Sensitive;
pub use time::{Mono, Stamp, WallTime};
