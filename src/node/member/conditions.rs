//! Polls the host for node conditions and puts them into the node's description.

use crate::agent::engine::{Engine, Fabric};
use crate::agent::{Introduction, SessionControl};
use crate::clock::Clock;
use crate::transport::Endpoint;
use controller::Tasks;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use swarm_core::dispatch::conditions::{self, Capacity, Conditions, Reading};
use tokio::sync::watch;

/// A condition is reported after two polls.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// Dead ports are urgent: the network is checked this often, and a change brings the next two polls forward.
const NETWORK_POLL_INTERVAL: Duration = Duration::from_secs(1);
const PLUGIN_POLL_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(super) struct Monitor {
    /// Any directory on the data directory's file system.
    pub data_dir: PathBuf,
    pub engine: Arc<dyn Engine>,
    pub fabric: Arc<dyn Fabric>,
    pub session: SessionControl,
    pub endpoint: Endpoint,
    pub clock: Clock,
    pub tasks: Tasks,
    pub introduction: watch::Sender<Introduction>,
}

/// Runs until it is dropped.
pub(super) async fn run(monitor: Monitor) {
    tokio::join!(follow_plugins(&monitor), follow_announcements(&monitor), follow_conditions(monitor.clone()));
}

async fn follow_announcements(Monitor { engine, introduction, .. }: &Monitor) {
    let mut announcements = engine.announcements();
    loop {
        for (label, applies) in announcements.borrow_and_update().clone() {
            introduction.send_if_modified(|told| {
                let labels = &mut told.description.engine_labels;
                let old =
                    if applies { labels.insert(label.to_owned(), "true".to_owned()) } else { labels.remove(label) };
                old.is_some() != applies
            });
        }
        if announcements.changed().await.is_err() {
            return;
        }
    }
}

async fn follow_plugins(Monitor { engine, introduction, .. }: &Monitor) {
    loop {
        let drivers = engine.volume_drivers().await;
        introduction
            .send_if_modified(|told| swarm_core::model::Offer::VolumeDriver.set(&mut told.description, &drivers));
        tokio::time::sleep(PLUGIN_POLL_INTERVAL).await;
    }
}

async fn follow_conditions(
    Monitor { data_dir, engine, fabric, session, endpoint, clock, tasks, introduction }: Monitor,
) {
    let mut tracker = Conditions::default();
    let mut previous_faults = (None, None, Vec::new());
    loop {
        let path = data_dir.clone();
        let measured = tokio::task::spawn_blocking(move || capacity(&path)).await;
        let (bytes, inodes) = measured.ok().and_then(Result::ok).unwrap_or_default();
        let current_faults = faults(&*fabric, &tasks).await;
        let (network_fault, proxy_fault, failing_tasks) = current_faults.clone();
        let reading = Reading {
            bytes,
            inodes,
            clock_offset_ms: session.clock_offset_ms(),
            is_before_certificate: endpoint.identity().is_some_and(|own| clock.wall() < own.validity.not_before),
            network_fault,
            proxy_fault,
            log_fault: engine.log_fault(),
            failing_tasks,
        };
        let found = tracker.update(&reading);
        introduction.send_if_modified(|told| {
            let changed = conditions::set(&mut told.description, found);
            if changed {
                let listed: Vec<_> = found.iter().map(|(kind, message)| format!("{kind}: {message}")).collect();
                let conditions = if listed.is_empty() { "none".to_owned() } else { listed.join("; ") };
                tracing::warn!(conditions, "this node's conditions changed");
            }
            changed
        });
        let network_changed = async {
            loop {
                tokio::time::sleep(NETWORK_POLL_INTERVAL).await;
                if current_faults != previous_faults || current_faults != faults(&*fabric, &tasks).await {
                    return;
                }
            }
        };
        let _ = tokio::time::timeout(POLL_INTERVAL, network_changed).await;
        previous_faults = current_faults;
    }
}

async fn faults(fabric: &dyn Fabric, tasks: &Tasks) -> (Option<String>, Option<String>, Vec<&'static str>) {
    (fabric.fault().await, fabric.proxy_fault(), tasks.failing())
}

/// The bytes and the inodes of the file system at `path`.
pub fn capacity(path: &Path) -> nix::Result<(Capacity, Capacity)> {
    let stats = nix::sys::statvfs::statvfs(path)?;
    let bytes = |blocks: u64| blocks.saturating_mul(stats.fragment_size());
    Ok((
        Capacity { free: bytes(stats.blocks_available()), total: bytes(stats.blocks()) },
        Capacity { free: stats.files_available(), total: stats.files() },
    ))
}
