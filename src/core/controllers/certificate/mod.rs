//! Certificates of HTTP routes: what to request, when to renew, and how long to back off.
//!
//! The leader calls [`plan()`] for the jobs that are due, runs them, and commits what [`record()`] makes of each outcome
//! before it plans that host again. Every job starts from the store alone, so a new leader continues where the old
//! one stopped. In particular an order and its key are committed before the CA is asked to validate or issue, and the
//! order is given up only when the CA has ended it. That is why a change of leader cannot cause a second certificate.
//!
//! Wildcards are the exception: lego does their whole order in one job, which a new leader starts again.

pub mod issuer;
mod plan;
mod record;
mod source;
mod status;

pub use plan::{Job, Plan, Work, plan};
pub use record::{Fault, FaultKind, Outcome, record, renew};
pub use source::Source;
pub(crate) use status::expires_in;
pub use status::{State, Status, problems, status};
pub use swarm_model::certificate::*;

#[cfg(test)]
mod tests;
