//! Runs controllers over [`Ports`], which know no Raft term: writes are protected by their preconditions alone.
//!
//! That suits work done for a user's request. The daemon registers the leader's duties with its node instead; the
//! `run_*` functions are for programs that have only `Ports`.

use super::{discard_binary, images, volumes};
use crate::Ports;
use crate::backend::{Cluster, SubmitError};
use controller::Leader;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::Mono;
use swarm_core::controller::{Controller, Now, WriteOutcome};
use swarm_core::image::{repair::Repair, survey::Survey};
use swarm_core::maintenance::cleanup::UpgradeCleanup;
use swarm_core::store::{Conflict, Txn, View};
use swarm_core::volume_move::{mover::Mover, reserver::Reserver};
use tokio::time::{Instant, sleep};

/// For changes of the store and of leadership.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Moves and reserves volumes while this node is the leader. Runs until it is dropped.
pub async fn run_volume_mover(ports: Ports) {
    tokio::join!(
        while_leading(Mover::default, &ports, volumes::transfer),
        while_leading(Reserver::default, &ports, volumes::send_list),
    );
}

/// Repairs and collects images while this node is the leader. Runs until it is dropped.
pub async fn run_image_keeper(ports: Ports) {
    tokio::join!(
        while_leading(Repair::default, &ports, images::replicate),
        while_leading(Survey::default, &ports, images::survey),
        crate::release_images_after_leaving(ports.clone()),
    );
}

/// Discards the binaries of ended upgrades while this node is the leader. Runs until it is dropped.
pub async fn run_upgrade_sweeper(ports: Ports) {
    while_leading(UpgradeCleanup::default, &ports, discard_binary).await;
}

/// Runs a controller on this manager until it is finished.
pub(crate) async fn run<C, F>(controller: C, ports: &Ports, execute: fn(Ports, C::Request) -> F) -> C
where
    C: Controller<Response: Send + 'static>,
    F: Future<Output = C::Response> + Send + 'static,
{
    let manager = Unfenced { cluster: Arc::clone(&ports.cluster), began: Instant::now() };
    controller::run(controller, manager, |request| execute(ports.clone(), request)).await
}

async fn while_leading<C, F>(create: fn() -> C, ports: &Ports, execute: fn(Ports, C::Request) -> F)
where
    C: Controller<Response: Send + 'static>,
    F: Future<Output = C::Response> + Send + 'static,
{
    let leads = || {
        let status = ports.cluster.status();
        status.leader.is_some() && status.leader == status.node
    };
    loop {
        poll_until(leads).await;
        tokio::select! {
            _ = run(create(), ports, execute) => {}
            () = poll_until(|| !leads()) => {}
        }
    }
}

async fn poll_until(holds: impl Fn() -> bool) {
    while !holds() {
        sleep(POLL_INTERVAL).await;
    }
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
        poll_until(|| self.view().index() != seen).await;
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
