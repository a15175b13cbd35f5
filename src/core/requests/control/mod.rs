//! From a user's wish to a write: checks it against a snapshot and words the transaction.
//!
//! Called by the API on the manager that was asked. Pure: ids, secrets and the time come in. Every
//! transaction carries the preconditions under which its checks hold, so that two managers deciding
//! at once can't both be obeyed. Messages are worded as Docker's where clients match on them.

mod access;
pub mod alerting;
pub mod backup;
mod binding;
mod cluster;
mod conflicts;
mod content;
mod credentials;
mod data_warnings;
mod image_policy;
pub mod maintenance;
mod names;
mod network;
mod node;
mod one_off;
mod pause;
mod quota;
mod reach;
mod references;
mod rollback;
mod run;
mod service;
mod stack;
mod stop;
pub mod volume;

pub use access::{create_access_token, remove_access_token};
pub use binding::{awaits_binding, binding_verdict, propose_bindings};
pub use cluster::{KeyRotation, rotate_join_secrets, update_cluster};
pub use content::{
    ContentWish, create_config, create_secret, remove_config, remove_secret, update_config, update_secret,
};
pub use data_warnings::{conflict_warning, data_warnings, image_volume_warnings};
pub use image_policy::change_image_policy;
pub use names::fresh_service_name;
pub use network::{
    attach_container, create_network, keep_containers, predefined_networks, remove_network, set_network_policy,
    without_containers,
};
pub use node::{check_demotion, only_manager, remove_node, update_node};
pub use one_off::{OneOffRequest, as_if_deployed, create_one_off, one_off_spec};
pub use pause::pause_service;
pub use quota::set_quota;
pub use rollback::{RollbackGuards, promote_service, rollback_service, rollback_service_to};
pub use run::{cancel_run, run_job};
pub use service::{create_service, remove_service, update_service};
pub use stack::{
    Deed, Deployed, Deployment, Done, PathContent, PathContents, Refused, StackPart, copied_name, find_stack,
    forget_stack, next_to_remove, remove_stack_parts, stack_parts,
};
pub use stop::stop_service;

pub use crate::spec::Refusal;

use crate::WallTime;
use crate::spec::{RULES, invalid};
use crate::store::{Change, Precondition, Txn, fits};

/// Specifications it writes are checked again when it is applied, on the state there is then.
fn txn(now: WallTime, mut preconditions: Vec<Precondition>, changes: Vec<Change>) -> Txn {
    if changes.iter().any(fits::writes_spec) {
        preconditions.push(Precondition::Rules(RULES));
    }
    Txn { term: None, wall: now, preconditions, changes }
}

fn check_version(given: u64, stored: u64) -> Result<(), Refusal> {
    if given == stored { Ok(()) } else { Err(Refusal::OutOfSequence { given, stored }) }
}

#[cfg(test)]
mod again_tests;
#[cfg(test)]
mod attachment_tests;
#[cfg(test)]
mod network_tests;
#[cfg(test)]
mod template_tests;
#[cfg(test)]
pub(crate) mod tests;
