//! What the API's server and its clients share: JSON forms, errors, detach keys and the rules for browsers. No I/O.
#![forbid(unsafe_code)]

pub mod backups;
pub mod browser;
pub mod detach;
pub mod encoding;
mod error;
pub mod hazards;
pub mod images;
pub mod json;
pub mod lookup;
pub mod notifications;
pub mod records;
pub mod standbys;
pub mod warnings;

pub use error::ApiError;

/// Carries one percent-encoded warning in a response that has no body, such as that of `DELETE /services/{id}`.
pub const WARNING_HEADER: &str = "swarm-warning";
