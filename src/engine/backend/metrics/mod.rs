//! Reads this host for `/metrics` and the usage history. Files are read on the blocking pool.

mod containers;
mod host;
mod overlay;

use super::{BoundLocal, blocking};
use api::backend::{Failure, LogCounters, NodeCounters, NodeSample, Pressure};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use swarm_core::TaskId;

/// A proxy that hangs must not cost the rest of a sample.
const PROXY_TIMEOUT: Duration = Duration::from_millis(500);

/// What is kept from one reading to the next.
#[derive(Default)]
pub(super) struct Sampler {
    runs: containers::Runs,
    cpus: host::CpuTimes,
    overlay: overlay::Totals,
    /// Of the latest sample.
    oom_kills: Mutex<BTreeMap<TaskId, u64>>,
}

impl Sampler {
    pub async fn sample(&self, local: &BoundLocal, data_dir: PathBuf) -> Result<NodeSample, Failure> {
        let (runs, is_complete) = self.runs.refresh(&local.engine.containers).await?;
        let time_ns = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as i64;
        let host = blocking(move || Ok(host::read(&data_dir)));
        let routes = tokio::time::timeout(PROXY_TIMEOUT, local.engine.net.proxy().traffic());
        let (host, containers, routes) =
            tokio::join!(host, containers::read(&local.engine.containers, runs, time_ns), routes);
        let (mut host, mut containers, standalone) = (host?, containers?, local.standalone.all());
        self.cpus.keep_from_falling(&mut host.cpus);
        for container in &mut containers {
            // It may have been renamed.
            standalone.get(&container.id).into_iter().for_each(|own| container.name.clone_from(&own.record.name));
        }
        let killed = containers.iter().filter(|it| it.oom_kills > 0).filter_map(|it| Some((it.task?, it.oom_kills)));
        *self.oom_kills.lock().unwrap_or_else(PoisonError::into_inner) = killed.collect();
        Ok(NodeSample { time_ns, host, containers, is_complete, routes: routes.ok().flatten() })
    }

    /// The host paths that the containers of the latest sample can write to.
    pub fn written_paths(&self) -> BTreeSet<PathBuf> {
        self.runs.last().iter().flat_map(|run| run.written.clone()).collect()
    }

    /// The first process of each task in the latest sample.
    pub fn task_pids(&self) -> Vec<(TaskId, i32)> {
        self.runs.last().iter().filter_map(|run| Some((run.identity.task?, run.pid))).collect()
    }

    pub fn oom_kills(&self) -> BTreeMap<TaskId, u64> {
        self.oom_kills.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub async fn counters(&self, local: &BoundLocal) -> NodeCounters {
        let net = &local.engine.net;
        let (overlay, routes) = tokio::join!(self.overlay.read(net), net.proxy().traffic());
        let logs = local.engine.shipping.counts().into_iter().map(|counts| LogCounters {
            driver: counts.driver,
            shipped: counts.shipped,
            lost: vec![
                ("rotated", counts.lost_rotated),
                ("rejected", counts.lost_rejected),
                ("expired", counts.lost_expired),
            ],
            errors: counts.errors,
            failing: counts.failing,
        });
        NodeCounters { overlay, routes, logs: logs.collect() }
    }
}

fn pressure(read: Vec<runtime::cgroup::Pressure>) -> Vec<Pressure> {
    read.into_iter().map(|it| Pressure { resource: it.resource, some_us: it.some_us, full_us: it.full_us }).collect()
}
