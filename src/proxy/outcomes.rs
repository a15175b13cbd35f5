//! Counts how the requests of one route end, from which the leader judges its health.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use hyper::{Method, StatusCode, Uri};

use crate::minutes::OpenMinute;
use crate::protocol::RouteOutcomes;

const TARGETS: usize = 32;
/// Prompt responses after which a target that was slow counts as prompt again. It is also a mask.
const SLOW_MEMORY: u64 = 15;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Served,
    /// The client's fault, which proves nothing about the service.
    Rejected,
    Failed,
    /// The client gave up on a response that should have come at once.
    Unanswered,
}

impl Outcome {
    pub fn of(status: StatusCode) -> Self {
        match status {
            // A scanner's odd method or version gets these from a healthy server.
            StatusCode::NOT_IMPLEMENTED | StatusCode::HTTP_VERSION_NOT_SUPPORTED => Self::Rejected,
            _ if status.as_u16() >= 500 => Self::Failed,
            _ if status.is_client_error() => Self::Rejected,
            _ => Self::Served,
        }
    }

    pub fn is_failure(self) -> bool {
        matches!(self, Self::Failed | Self::Unanswered)
    }
}

/// Outlives each table.
#[derive(Default)]
pub(crate) struct Tally {
    counts: [AtomicU64; 4],
    /// A direct-mapped cache of recent [`Target`]s. The low bits of each count down from its last slow response.
    targets: [AtomicU64; TARGETS],
    has_responded: AtomicBool,
    pub minute: OpenMinute,
}

/// The hash of a kind of request.
#[derive(Clone, Copy)]
pub(crate) struct Target(u64);

impl Target {
    pub fn of(method: &Method, uri: &Uri) -> Self {
        let mut hasher = DefaultHasher::new();
        // Socket.IO's long polls differ from its handshakes only by one more parameter.
        (method, uri.path(), uri.query().map(|query| query.split('&').count())).hash(&mut hasher);
        Self(hasher.finish() & !SLOW_MEMORY)
    }
}

impl Tally {
    pub fn count(&self, outcome: Outcome) {
        self.counts[outcome as usize].fetch_add(1, Relaxed);
    }

    pub fn counts(&self) -> RouteOutcomes {
        let [served, rejected, failed, unanswered] = self.counts.each_ref().map(|count| count.load(Relaxed));
        RouteOutcomes { served, rejected, failed, unanswered }
    }

    fn slot(&self, target: Target) -> &AtomicU64 {
        &self.targets[(target.0 >> 32) as usize % TARGETS]
    }

    /// Notes how soon a task has served a request.
    pub fn served(&self, target: Target, is_slow: bool) {
        let old = self.slot(target).load(Relaxed);
        let memory = if old & !SLOW_MEMORY == target.0 { (old & SLOW_MEMORY).saturating_sub(1) } else { 0 };
        let new = target.0 | if is_slow { SLOW_MEMORY } else { memory };
        // Most requests change nothing, and so leave the cache line shared.
        if new != old {
            self.slot(target).store(new, Relaxed);
            self.has_responded.store(true, Relaxed);
        }
    }

    /// Whether a client that gives up shows a fault. A long poll looks like a hang, except that it is always slow.
    pub fn expects_prompt_response(&self, target: Target) -> bool {
        self.slot(target).load(Relaxed) == target.0 || !self.has_responded.load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_is_expected_at_once_and_a_long_poll_is_not() {
        let [page, poll] = ["/io?t=1", "/io?t=1&sid=2"].map(|uri| Target::of(&Method::GET, &Uri::from_static(uri)));
        let tally = Tally::default();
        let expected = || [page, poll].map(|target| tally.expects_prompt_response(target));
        assert_eq!(expected(), [true, true], "a service that has never responded");
        tally.served(page, false);
        assert_eq!(expected(), [true, false]);
        [true, false, false].into_iter().for_each(|is_slow| tally.served(poll, is_slow));
        assert!(!expected()[1]);
        (0..SLOW_MEMORY).for_each(|_| tally.served(poll, false));
        assert!(expected()[1]);
    }
}
