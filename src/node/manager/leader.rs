//! A leadership period: every task that only a leader runs, made by one constructor and ended by one drop.

use super::addresses::Addresses;
use super::autoscale;
use super::controllers::{self, Controllers};
use super::members;
use super::orchestrate;
use super::sessions::{self, SessionOffer};
use super::write::Writer;
use crate::certificates::Distribution;
use crate::clock::TermClock;
use std::sync::Arc;
use swarm_core::feature;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

/// Sessions that may wait to be taken in.
const OFFERS: usize = 1024;
/// Loads of nodes that may wait for the autoscaler; more are dropped, and told again.
const LOADS: usize = 4096;

/// What a leader works with.
#[derive(Clone)]
pub struct LeaderParts {
    pub writer: Writer,
    pub endpoint: crate::transport::Endpoint,
    pub addresses: Addresses,
    pub clock: TermClock,
    pub certificates: Distribution,
    pub controllers: Controllers,
    /// The newest report of the node that has a maintenance instruction.
    pub maintenance_report: watch::Sender<Option<swarm_core::maintenance::Report>>,
    /// The loops that have their own threads. They use the runtime's timers, so they must end before it does.
    pub threads: TaskTracker,
}

/// The tasks of one term. Dropping it stops all of them; when one ends by itself, the others are
/// stopped too and `ended` resolves. Controllers are the exception: each restarts alone.
pub struct LeaderTerm {
    sessions: mpsc::Sender<Box<SessionOffer>>,
    stop: CancellationToken,
    _stop_on_drop: DropGuard,
}

impl LeaderTerm {
    /// Begins to lead in `term`.
    pub fn begin(term: u64, parts: LeaderParts) -> Self {
        let stop = CancellationToken::new();
        let (sessions, offered) = mpsc::channel(OFFERS);
        let (loads, told) = mpsc::channel(LOADS);
        let (sampling, sampling_seen) = watch::channel(Arc::default());
        let load = sessions::LoadParts { loads, sampling: sampling_seen };
        let dispatch = unless_paused(&parts, sessions::run(term, parts.clone(), offered, load));
        let autoscale = unless_paused(&parts, autoscale::run(term, parts.clone(), told, sampling));
        let controllers = unless_paused(&parts, controllers::start_all(term, parts.clone(), stop.clone()));
        let orchestration = orchestrate::run(term, parts.clone());
        // Heartbeats must be answered even while the daemon's runtime is blocked.
        let network = parts.writer.endpoint.network().handle();
        let tasks: [(&str, tokio::task::JoinHandle<()>); 5] = [
            ("orchestration", spawn_on_thread(&parts.threads, &stop, Handle::current(), orchestration)),
            ("dispatch", spawn_on_thread(&parts.threads, &stop, network, dispatch)),
            ("autoscale", spawn(&stop, autoscale)),
            ("controllers", spawn(&stop, controllers)),
            ("members", spawn(&stop, members::run(term, parts.clone()))),
        ];
        for (name, task) in tasks {
            let (stop, supervisor) = (stop.clone(), parts.controllers.tasks.clone());
            tokio::spawn(async move {
                if let Err(error) = task.await {
                    tracing::error!(name, term, %error, "a leader loop failed; stopping the leader loops of this term");
                    supervisor.record_restart(name);
                }
                stop.cancel();
            });
        }
        Self { sessions, stop: stop.clone(), _stop_on_drop: stop.drop_guard() }
    }

    /// Hands a node's session to the dispatch task; it comes back when the term is over or overloaded.
    pub fn offer(&self, offer: Box<SessionOffer>) -> Result<(), Box<SessionOffer>> {
        self.sessions.try_send(offer).map_err(|refused| refused.into_inner())
    }

    /// Resolves when the term is over from inside.
    pub fn ended(&self) -> CancellationToken {
        self.stop.clone()
    }
}

/// Starts `work` once the cluster is not [paused](feature::is_paused). The orchestrator raises the level that ends a pause,
/// and the membership loop lets a lost manager be removed, so those two do not wait.
fn unless_paused<F: Future<Output = ()>>(parts: &LeaderParts, work: F) -> impl Future<Output = ()> + use<F> {
    let mut views = parts.writer.feed.views.clone();
    async move {
        if views.wait_for(|view| view.cluster().is_some() && !feature::is_paused(view)).await.is_ok() {
            work.await;
        }
    }
}

fn spawn(stop: &CancellationToken, work: impl Future<Output = ()> + Send + 'static) -> tokio::task::JoinHandle<()> {
    let stop = stop.clone();
    tokio::spawn(futures_util::FutureExt::boxed(async move {
        stop.run_until_cancelled(work).await;
    }))
}

/// For a loop whose steps can take a second in a large cluster. On the runtime's workers, of which there may be only one
/// or two, it would hold up the API and the connections of all nodes. `runtime` provides its timers, and runs the tasks that it spawns.
fn spawn_on_thread(
    threads: &TaskTracker,
    stop: &CancellationToken,
    runtime: Handle,
    work: impl Future<Output = ()> + Send + 'static,
) -> tokio::task::JoinHandle<()> {
    let stop = stop.clone();
    threads.spawn_blocking(move || {
        runtime.block_on(stop.run_until_cancelled(work));
    })
}
