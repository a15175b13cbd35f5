//! What the API's server and its clients share: JSON forms, errors, detach keys and the rules for browsers. No I/O.
#![forbid(unsafe_code)]

pub mod audit;
pub mod backups;
pub mod browser;
pub mod detach;
pub mod dry_run;
pub mod encoding;
mod error;
pub mod hazards;
pub mod images;
pub mod json;
pub mod lookup;
pub mod notifications;
pub mod progress;
pub mod quotas;
pub mod records;
pub mod report;
pub mod services;
pub mod session;
pub mod stack_file;
pub mod stacks;
pub mod standbys;
pub mod summary;
#[cfg(test)]
mod typescript;
pub mod usage;
pub mod volumes;
pub mod warnings;
pub mod watch;

pub use error::{ApiError, ErrorCode};

/// Carries one percent-encoded warning in a response that has no body, such as that of `DELETE /services/{id}`.
pub const WARNING_HEADER: &str = "swarm-warning";

/// In every response: the highest feature level that the daemon supports. Daemons of 0.4.0 do not send it.
pub const FEATURE_LEVEL_HEADER: &str = "swarm-feature-level";

/// As the `to` of a service's rollback: the last good version. Without `to`, it is the previous spec, as in Docker.
pub const LAST_GOOD: &str = "good";
