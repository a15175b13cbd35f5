//! Certificates of HTTP routes: the leader obtains them and sends them to every node over its dispatcher session.
//!
//! What to do and when is decided in `swarm_core::certificate`.

mod acme;
mod distribution;
mod http;
mod jobs;
mod lego;
mod received;
mod stored;

pub(crate) use distribution::{Distribution, Feed};
pub(crate) use jobs::run_job;
pub use lego::{RunTask, SystemTask, TaskFailure};
pub use received::{Received, Served};
