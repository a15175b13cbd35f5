//! Pure decisions of the cluster: what is wanted, what is there, what to do next.
//!
//! Nothing here reads a clock, a file, a socket or a global random source: time, randomness and ids
//! come in as arguments, so that the same inputs give the same outputs on every manager and in the
//! simulator. The shells around it live in the crates `node`, `overlay` and `runtime`.
#![forbid(unsafe_code)]

pub mod access;
pub mod allocator;
pub mod audit;
pub mod audit_log;
pub mod autoscale;
pub mod backoff;
pub mod certificate;
pub mod consensus;
pub mod constraint;
pub mod control;
pub mod controller;
pub mod dependency;
pub mod dispatch;
pub mod distribution;
pub mod dns;
pub mod error;
pub mod fabric;
pub mod feature;
pub mod health;
pub mod ids;
pub mod image;
pub mod image_policy;
pub mod leader;
pub mod lease;
pub mod logging;
pub mod maintenance;
pub mod managers;
pub mod membership;
pub mod model;
pub mod plan;
pub mod platform;
pub mod rehearsal;
pub mod restore;
pub mod route;
pub mod schedule;
pub mod scheduler;
pub mod seccomp;
pub mod sensitive;
pub mod spec;
pub mod standalone;
pub mod store;
pub mod template;
pub mod time;
pub mod trust;
pub mod units;
pub mod volume;
pub mod volume_move;
pub mod worker;

pub use ids::{
    AccessId, CertificateId, ClusterId, ConfigId, ImageNameId, NetworkId, NodeId, SecretId, ServiceId, StackId, TaskId,
    VolumeId,
};
pub use sensitive::Sensitive;
pub use time::{Mono, Stamp, WallTime};
