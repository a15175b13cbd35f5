//! Runs controllers over [`Ports`], which know no Raft term: writes are protected by their preconditions alone.
//!
//! That suits work done for a user's request. The daemon registers the leader's duties with its node instead.

use crate::Ports;
use crate::backend::{Cluster, SubmitError};
use controller::Leader;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::Mono;
use swarm_core::controller::{Controller, Now, WriteOutcome};
use swarm_core::store::{Conflict, Txn, View};
use tokio::time::{Instant, sleep};

/// For changes of the store.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Runs a controller on this manager until it is finished.
pub(crate) async fn run<C, F>(controller: C, ports: &Ports, execute: fn(Ports, C::Request) -> F) -> C
where
    C: Controller<Response: Send + 'static>,
    F: Future<Output = C::Response> + Send + 'static,
{
    let manager = Unfenced { cluster: Arc::clone(&ports.cluster), began: Instant::now() };
    controller::run(controller, manager, |request| execute(ports.clone(), request)).await
}

#[derive(Clone)]
struct Unfenced {
    cluster: Arc<dyn Cluster>,
    began: Instant,
}

impl Leader for Unfenced {
    fn term(&self) -> Option<u64> {
        None
    }

    fn now(&self) -> Now {
        let host = self.cluster.now();
        Now { mono: Mono(0) + self.began.elapsed(), leader: host, host }
    }

    fn view(&self) -> View {
        self.cluster.known().unwrap_or_default()
    }

    async fn changed(&self, seen: u64) {
        while self.view().index() == seen {
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn read(&self) -> Option<View> {
        self.cluster.read().await.ok()
    }

    async fn commit(&self, txn: Txn) -> WriteOutcome {
        match self.cluster.submit(txn).await {
            Ok(()) => WriteOutcome::Applied,
            Err(SubmitError::Conflict(Conflict::OutOfSequence { .. })) => WriteOutcome::Conflict,
            Err(error) => {
                tracing::info!(%error, "failed to commit a controller's transaction");
                WriteOutcome::Failed
            }
        }
    }

    fn succeeded(&self, _: &'static str) {}
}
