//! What must hold of a specification by itself: names, ranges, and what goes together.
//!
//! Asked twice for every specification: by `control`, which words the refusal to the user, and by the store when the
//! transaction is applied, with what must hold against the rest of the state (`store::fits`). Every manager has to come
//! to the same answer, so a rule counts from the number in [`RULES`] on that came with it, and is kept as it is.
//! Fields are named by their path in the API, with the remedy. Knows no other object.

mod acme;
mod autoscale;
mod backup;
mod cluster;
mod compose;
mod container;
mod content;
mod dependencies;
mod endpoint;
mod host;
mod ignored;
mod image;
mod local_volumes;
mod log;
mod mode;
mod mounts;
mod network;
mod network_of;
mod node;
mod once;
mod plug;
mod policy;
mod probes;
mod references;
mod route_options;
mod routes;
mod secret_env;
mod security;
mod service;
mod stack;
mod standby;
mod storage;
mod templates;
mod userns;
mod volume;

pub use acme::dns_variables;
pub use backup::{backup_policy, backup_target, backup_terms, target_access};
pub use cluster::cluster;
pub use content::{config, secret};
pub use dependencies::cycle;
pub use host::host_access;
pub use ignored::{ignored_in_cluster, ignored_in_network, ignored_in_service};
pub use image::is_reference;
pub use local_volumes::{
    LocalVolume, belongs_to_host, host_path, host_paths, is_opted_out, is_singleton, local_volumes, most_tasks,
    placed_sources, stamped_volumes, stays_together, volume_ids, writes_host_directory, written_sources,
};
pub use log::{log_driver, log_values, unheeded_log_options};
pub use mounts::{is_tmpfs_option, mounts};
pub use network::{IPV6_MTU_MIN, PREDEFINED_NETWORKS, local_network, network, unheeded_bridge_name};
pub use node::node;
pub use once::outlasts_heartbeats;
pub use plug::is_plug_name;
pub use route_options::passwords;
pub use routes::{BadRoute, route_list};
pub use secret_env::secret_variable;
pub use security::security_profiles;
pub use service::service;
pub use stack::stack_name;
pub use standby::{standby, standby_terms};
pub use storage::{expect_one_host, is_bound, mounted, owned_sources, shared_sources, volumes_in_slot};
pub use templates::{config_of, secret_of};
pub use userns::userns_excludes;
pub use volume::{volume_name, volume_options};

use crate::model::{Labels, ServiceSpec, UpdateConfig, UpdateOrder};

/// The present rules. A transaction says by which it was checked; a manager that does not know them stops rather than
/// come to another store. To add a rule: raise this, and let the rule pass what says a lower number.
pub const RULES: u32 = 4;

/// Characters of the name of a secret, config or network (as in swarmkit's `controlapi` for secrets and configs).
const OBJECT_NAME_LEN_MAX: usize = 64;

/// Where a service says that a new task starts before the old one stops, for those that cannot have two.
pub fn start_first(spec: &ServiceSpec) -> Option<&'static str> {
    let configs = [("UpdateConfig", &spec.update), ("RollbackConfig", &spec.rollback)];
    let is_first =
        |config: &Option<UpdateConfig>| config.as_ref().is_some_and(|config| config.order == UpdateOrder::StartFirst);
    configs.into_iter().find(|(_, config)| is_first(config)).map(|(place, _)| place)
}

/// Why a wish was refused. Nothing was written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The request itself is wrong, whatever the state (HTTP 400).
    #[error("{0}")]
    Invalid(String),
    /// The state does not allow it (HTTP 400, as gRPC's FailedPrecondition in Docker).
    #[error("{0}")]
    NotNow(String),
    /// It will never be allowed (HTTP 403).
    #[error("{0}")]
    Forbidden(String),
    /// It names what is not there (HTTP 404).
    #[error("{0}")]
    NotFound(String),
    /// A name or id is taken (HTTP 409).
    #[error("{0}")]
    Exists(String),
    /// Another wrote it since the user looked (HTTP 409).
    #[error("{0}")]
    Overtaken(String),
    /// The version given is not the stored one (HTTP 500, as in Docker).
    #[error("update out of sequence")]
    OutOfSequence { given: u64, stored: u64 },
    /// Docker has no such change, and so have we not (HTTP 501).
    #[error("{0}")]
    Unsupported(&'static str),
}

pub fn invalid<T>(message: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal::Invalid(message.into()))
}

/// Whether a name is letters, digits and `extra`, with a letter or digit at both ends, and not too long.
pub fn name_pattern_holds(name: &str, extra: &[u8], len_max: usize) -> bool {
    let bytes = name.as_bytes();
    let edge = |b: Option<&u8>| b.is_some_and(u8::is_ascii_alphanumeric);
    name.len() <= len_max
        && edge(bytes.first())
        && edge(bytes.last())
        && bytes.iter().all(|b| b.is_ascii_alphanumeric() || extra.contains(b))
}

/// Names of secrets, configs and networks.
fn object_name(name: &str) -> Result<(), Refusal> {
    if name_pattern_holds(name, b"-_.", OBJECT_NAME_LEN_MAX) {
        return Ok(());
    }
    invalid(format!(
        "Name: invalid name, only {OBJECT_NAME_LEN_MAX} [a-zA-Z0-9-_.] characters allowed, and the start and end character must be [a-zA-Z0-9]"
    ))
}

/// Label keys may not be empty.
fn labels(place: &str, labels: &Labels) -> Result<(), Refusal> {
    if labels.keys().any(String::is_empty) { invalid(format!("{place}: label key cannot be empty")) } else { Ok(()) }
}
