//! Samples running containers. A shim is asked, and a specification parsed, only once for each run of a container.

use crate::backend::containers::stats::stats;
use crate::backend::{blocking, internal};
use crate::tasks::{Notes, name_of, task_of};
use api::backend::{CONTAINER_LABELS, ContainerSample, Failure};
use futures_util::{StreamExt as _, stream};
use runtime::Containers;
use runtime::container::{Error, Status};
use runtime::spec::Network;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// For all shims together. A container whose shim takes longer is left out of this sample.
const SHIMS_TIMEOUT: Duration = Duration::from_secs(2);
const SHIMS_AT_ONCE: usize = 32;
/// Reading cgroup files is most of the time of a scrape, so several threads share it.
const READERS_MAX: usize = 4;
const RUNS_PER_READER_MIN: usize = 16;

/// What stays the same while a container runs.
pub struct Run {
    /// See [`Containers::runs`].
    key: String,
    pub pid: i32,
    network: Network,
    /// The sources of its writable mounts.
    pub written: Vec<PathBuf>,
    /// Without usage.
    pub identity: ContainerSample,
}

/// The runs of the last sample, by container ID.
#[derive(Default)]
pub struct Runs(Mutex<BTreeMap<String, Arc<Run>>>);

impl Runs {
    pub fn last(&self) -> Vec<Arc<Run>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).values().cloned().collect()
    }

    /// The current runs, and whether every shim has responded.
    pub async fn refresh(&self, containers: &Containers) -> Result<(Vec<Arc<Run>>, bool), Failure> {
        let runtime = containers.clone();
        let mut keys = blocking(move || runtime.runs().map_err(|error| internal(&error))).await?;
        let mut runs = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        runs.retain(|id, run| keys.get(id) == Some(&run.key));
        keys.retain(|id, _| !runs.contains_key(id));
        let mut unknown = keys.len();
        let asked = stream::iter(keys).map(|(id, key)| describe(containers.clone(), id, key));
        let asked = asked.buffer_unordered(SHIMS_AT_ONCE).take_until(tokio::time::sleep(SHIMS_TIMEOUT));
        for run in asked.collect::<Vec<_>>().await.into_iter().flatten() {
            unknown -= 1;
            runs.extend(run.map(|run| (run.identity.id.clone(), Arc::new(run))));
        }
        let current = runs.values().cloned().collect();
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = runs;
        Ok((current, unknown == 0))
    }
}

/// `None` if the container does not run.
async fn describe(containers: Containers, id: String, key: String) -> Result<Option<Run>, Failure> {
    let (pid, started_ms) = match containers.status(&id).await {
        Ok(Status::Running { pid, started_at_ms } | Status::Paused { pid, started_at_ms }) => (pid, started_at_ms),
        Ok(Status::Created { .. } | Status::Exited(_)) | Err(Error::NotFound(_)) => return Ok(None),
        Err(error) => return Err(internal(&error)),
    };
    blocking(move || {
        let spec = containers.spec(&id).map_err(|error| internal(&error))?;
        let task = task_of(&id, &spec);
        let labels = CONTAINER_LABELS.iter().filter_map(|(key, _)| spec.labels.get_key_value(*key));
        let identity = ContainerSample {
            name: name_of(&spec),
            image: Notes::of(&spec).image,
            service: task.and_then(|_| spec.labels.get("com.docker.swarm.service.id")?.parse().ok()),
            labels: Arc::new(labels.map(|(key, value)| (key.clone(), value.clone())).collect()),
            id,
            task,
            started_ms,
            ..ContainerSample::default()
        };
        let written =
            spec.mounts.iter().filter(|mount| !mount.read_only).filter_map(|mount| mount.kind.source()).collect();
        Ok(Some(Run { key, pid, written, network: spec.network, identity }))
    })
    .await
}

/// Containers that have exited meanwhile are left out.
pub async fn read(
    containers: &Containers,
    mut runs: Vec<Arc<Run>>,
    time_ns: i64,
) -> Result<Vec<ContainerSample>, Failure> {
    runs.sort_by_key(|run| run.identity.started_ms);
    let mut namespaces = BTreeSet::new();
    let runs = runs.iter().map(|run| {
        let with_network = match &run.network {
            Network::New => true,
            Network::Host => false,
            Network::Path(path) => namespaces.insert(path),
        };
        (run.clone(), with_network)
    });
    let runs: Vec<_> = runs.collect();
    let mut shares = Vec::new();
    for share in runs.chunks(runs.len().div_ceil(READERS_MAX).max(RUNS_PER_READER_MIN)) {
        let (containers, share) = (containers.clone(), share.to_vec());
        shares.push(tokio::task::spawn_blocking(move || {
            let samples =
                share.iter().filter_map(|(run, with_network)| sample(&containers, run, *with_network, time_ns));
            samples.collect::<Vec<_>>()
        }));
    }
    let mut samples = Vec::with_capacity(runs.len());
    for share in shares {
        samples.extend(share.await.map_err(|error| internal(&error))?);
    }
    Ok(samples)
}

/// Blocks.
fn sample(containers: &Containers, run: &Run, with_network: bool, time_ns: i64) -> Option<ContainerSample> {
    let sample = containers.sample(&run.identity.id, run.pid, with_network)?;
    Some(ContainerSample {
        cgroup: sample.cgroup,
        cpu_limit: sample.cpu_limit,
        oom_kills: sample.figures.container.oom_kills,
        pressure: super::pressure(sample.pressure),
        stats: stats(sample.figures, time_ns),
        ..run.identity.clone()
    })
}
