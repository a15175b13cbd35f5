//! Certificates of HTTP routes: what to request, when to renew, and how long to back off.
//!
//! The leader calls [`plan()`] for the jobs that are due, runs them, and commits what [`record()`] makes of each outcome
//! before it plans that host again. Every job starts from the store alone, so a new leader continues where the old
//! one stopped. In particular an order and its key are committed before the CA is asked to validate or issue, and the
//! order is given up only when the CA has ended it. That is why a change of leader cannot cause a second certificate.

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

use crate::Sensitive;
use crate::model::{Challenge, RouteCertificate};

/// What nodes get for one host name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostTls {
    pub host: String,
    /// PEM, like the key. Both are empty until there is a certificate.
    pub chain: String,
    pub key: Sensitive<String>,
    pub challenge: Option<Challenge>,
}

impl HostTls {
    /// `None` if there is nothing to serve. The key of an open order stays with the managers.
    pub fn of(certificate: &RouteCertificate) -> Option<Self> {
        let certified = certificate.issued.as_ref().map(|issued| &issued.certified);
        let challenge = certificate.order.as_ref().and_then(|order| order.challenge.clone());
        if certificate.unused_since.is_some() || (certified.is_none() && challenge.is_none()) {
            return None;
        }
        let (chain, key) = certified.map(|one| (one.chain.clone(), one.key.clone())).unwrap_or_default();
        Some(Self { host: certificate.host.clone(), chain, key, challenge })
    }
}

#[cfg(test)]
mod tests;
