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
mod credentials;
mod data_warnings;
mod image_policy;
pub mod maintenance;
mod names;
mod node;
mod one_off;
mod pause;
mod quota;
mod rollback;
mod run;
mod service;
mod stack;
mod stop;
pub mod trash;
pub mod volume;

pub use access::{create_access_token, remove_access_token};
pub use binding::{awaits_binding, binding_verdict, propose_bindings};
pub use cluster::{KeyRotation, rotate_join_secrets, update_cluster};
pub use data_warnings::{conflict_warning, data_warnings, image_volume_warnings};
pub use image_policy::change_image_policy;
pub use names::fresh_service_name;
pub use node::{check_demotion, only_manager, remove_node, update_node};
pub use one_off::{OneOffRequest, as_if_deployed, create_one_off, one_off_spec};
pub use pause::pause_service;
pub use quota::set_quota;
pub use rollback::{RollbackGuards, promote_service, rollback_service, rollback_service_to, rollback_service_to_good};
pub use run::{cancel_run, run_job};
pub use service::{create_service, remove_service, update_service};
pub(crate) use stack::present_revision;
pub use stack::{
    Deed, Deployed, Deployment, Done, PathContent, PathContents, STACK_LABELS, StackPart, copied_name, data_origin,
    find_stack, forget_stack, has_recovered, next_to_remove, remove_stack_parts, stack_parts,
};
pub use stop::stop_service;

pub use swarm_model::control::*;

use crate::spec::invalid;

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
