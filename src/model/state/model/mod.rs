//! The objects of the cluster: what users ask for (`XSpec`), and what the store holds (`X`).
//!
//! Field names, defaults and limits follow the Docker Engine API's definitions of the same names
//! unless a comment says otherwise. Durations are `std::time::Duration`, sizes are bytes.

pub mod access;
pub mod alerting;
pub mod attachment;
pub mod backup;
pub mod certificate;
mod checkpoint;
pub mod cluster;
mod compose;
pub mod config;
pub mod container;
pub mod contents;
pub mod copy_state;
pub mod disk;
pub mod endpoint;
pub mod generic;
mod history;
pub mod host;
pub mod image;
pub mod image_policy;
pub mod interface;
pub mod log;
pub mod maintenance;
pub mod managers;
pub mod monitor;
pub mod network;
pub mod node;
mod plug;
mod pod;
pub mod policy;
pub mod probe;
mod project;
pub mod quota;
mod release;
mod remedy;
mod rename;
pub mod restore;
pub mod route;
pub mod route_options;
pub mod schedule;
pub mod secret;
pub mod service;
mod source;
pub mod stack;
pub mod standalone;
pub mod standby;
pub mod subnet;
pub mod task;
pub mod volume;

pub use access::*;
pub use alerting::*;
pub use attachment::*;
pub use backup::*;
pub use certificate::*;
pub use checkpoint::*;
pub use cluster::*;
pub use compose::*;
pub use config::*;
pub use container::*;
pub use contents::*;
pub use copy_state::CopyState;
pub use disk::*;
pub use endpoint::*;
pub use generic::BadResource;
pub use host::*;
pub use image::*;
pub use image_policy::*;
pub use interface::*;
pub use log::*;
pub use maintenance::*;
pub use managers::*;
pub use monitor::*;
pub use network::*;
pub use node::*;
pub use plug::*;
pub use pod::*;
pub use policy::*;
pub use probe::*;
pub use project::*;
pub use quota::*;
pub use release::*;
pub use remedy::*;
pub use rename::*;
pub use restore::*;
pub use route::*;
pub use route_options::*;
pub use schedule::*;
pub use secret::*;
pub use service::*;
pub use source::*;
pub use stack::*;
pub use standalone::*;
pub use standby::*;
pub use subnet::*;
pub use task::*;
pub use volume::*;

use crate::time::Stamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Labels of an object: key to value, sorted by key.
pub type Labels = BTreeMap<String, String>;

/// What every stored object has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Meta {
    /// Log index of the last write: the API's `Version.Index`. Set by the store.
    pub version: u64,
    /// First write. Set by the store.
    pub created: Stamp,
    /// Last write. Set by the store.
    pub updated: Stamp,
}
