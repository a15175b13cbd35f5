//! Counts the queries that the host's name servers fail, and tells a dead server from a broken domain by test queries.

use super::forward::Upstreams;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use swarm_model::fabric::NameServers;

/// Failed queries in a row after which the servers are tested, if they have worked and if they never have.
const FAILURES: u32 = 3;
const FIRST_FAILURES: u32 = 20;

/// Shared by all resolvers of a data path.
#[derive(Default)]
pub(super) struct Health(Mutex<State>);

#[derive(Default)]
struct State {
    verdict: NameServers,
    failures: u32,
    /// The last query that was answered.
    answered: Option<Vec<u8>>,
    /// Of the last query that failed.
    upstreams: Option<Arc<Upstreams>>,
    is_testing: bool,
}

impl Health {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn count(&self, upstreams: &Arc<Upstreams>, query: &[u8], is_answered: bool) {
        let mut state = self.state();
        if is_answered {
            (state.verdict, state.failures, state.answered) = (NameServers::Working, 0, Some(query.to_vec()));
        } else {
            (state.failures, state.upstreams) = (state.failures.saturating_add(1), Some(Arc::clone(upstreams)));
        }
    }

    /// The last verdict. While queries fail, each call starts a test, so the verdict changes without a container's help.
    pub fn poll(self: &Arc<Self>, runtime: &tokio::runtime::Handle) -> NameServers {
        let mut state = self.state();
        let is_due =
            !state.is_testing && state.failures >= if state.answered.is_some() { FAILURES } else { FIRST_FAILURES };
        if let Some(upstreams) = state.upstreams.clone().filter(|_| is_due) {
            state.is_testing = true;
            runtime.spawn(Arc::clone(self).test(upstreams, state.answered.clone()));
        }
        state.verdict
    }

    /// Either query alone could mislead: the domain of the earlier one may have broken, and a server for internal
    /// names may refuse the other.
    async fn test(self: Arc<Self>, upstreams: Arc<Upstreams>, earlier: Option<Vec<u8>>) {
        let queries = earlier.into_iter().chain([uncached_query()]).collect::<Vec<_>>();
        let answers = futures_util::future::join_all(queries.iter().map(|query| upstreams.ask_udp(query))).await;
        let mut state = self.state();
        state.is_testing = false;
        if answers.iter().any(Option::is_some) {
            (state.verdict, state.failures) = (NameServers::Working, 0);
        } else if state.failures >= FAILURES {
            state.verdict = if state.answered.is_some() { NameServers::Failing } else { NameServers::NeverWorked };
        }
    }
}

/// A recursive query for the address of a random name below example.com (RFC 1035, section 4.1). "No such name" will do.
fn uncached_query() -> Vec<u8> {
    let (id, label) = (rand::random::<[u8; 2]>(), format!("{:08x}", rand::random::<u32>()));
    [&id[..], b"\x01\0\0\x01\0\0\0\0\0\0\x08", label.as_bytes(), b"\x07example\x03com\0\0\x01\0\x01"].concat()
}
