//! Limits what one access token holds open on this manager, so that it cannot take what others need.

use crate::server::error::ApiError;
use axum::http::StatusCode;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use swarm_core::AccessId;

/// What a connection is used for. Each has its own limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Use {
    /// A quarter of the manager's streams of `/watch`.
    Watch,
    /// Prometheus keeps a connection for each node.
    Scrape,
    /// A quarter of the streams that a node serves.
    Other,
}

impl Use {
    fn limit(self) -> usize {
        match self {
            Self::Watch => 32,
            Self::Scrape => 2048,
            Self::Other => 256,
        }
    }
}

/// Counts as one connection until its last clone is dropped.
#[derive(Clone, Debug, Default)]
pub struct Held(#[expect(dead_code, reason = "the references are what is counted")] Vec<Arc<()>>);

/// Clones share their counts.
#[derive(Clone, Default)]
pub struct Limits(Arc<Mutex<Counts>>);

/// Each value has one reference for each connection, and one here.
type Counts = BTreeMap<(AccessId, Use), Arc<()>>;

impl Limits {
    pub fn hold(&self, tokens: impl Iterator<Item = AccessId>, used: Use) -> Result<Arc<Held>, ApiError> {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        counts.retain(|_, count| Arc::strong_count(count) > 1);
        let held: Vec<Arc<()>> = tokens.map(|token| Arc::clone(counts.entry((token, used)).or_default())).collect();
        if held.iter().any(|count| Arc::strong_count(count) > used.limit() + 1) {
            let limit = used.limit();
            let message =
                format!("this token has reached its limit of {limit} such connections to this manager: close some");
            return Err(ApiError::new(StatusCode::TOO_MANY_REQUESTS, message));
        }
        Ok(Arc::new(Held(held)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_at_its_limit_leaves_other_tokens_and_uses_alone() {
        let limits = Limits::default();
        let hold = |token, used| limits.hold([AccessId(token)].into_iter(), used);
        let mut held: Vec<_> = std::iter::from_fn(|| hold(1, Use::Watch).ok()).take(100).collect();
        assert_eq!(held.len(), Use::Watch.limit());
        assert!(hold(2, Use::Watch).is_ok() && hold(1, Use::Other).is_ok());
        held.pop();
        assert!(hold(1, Use::Watch).is_ok());
    }
}
