//! Writes this node's requests, usage and volume sizes to its spool, once a minute.

use super::{History, until_next_minute};
use crate::Ports;
use crate::backend::Failure;
use crate::handlers::usage::Report;
use crate::peer::fan_out::within;
use ::history::{Load, NodeMinute, minute_of};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::ServiceId;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// After the end of a minute.
const WRITE_DELAY: Duration = Duration::from_secs(1);
/// How far back the proxy is asked after the daemon has started.
const CATCH_UP_MINUTES: i64 = 60;
/// A minute is written only once, so it waits this long for a proxy that does not respond.
const PROXY_WAIT_MINUTES: i64 = 5;
/// Measuring volumes walks their files. The pause is this many times as long as the walk, which bounds its cost.
const WALK_PAUSE_FACTOR: u32 = 1000;
const WALK_PAUSE_MIN: Duration = Duration::from_secs(60);
const WALK_TIMEOUT: Duration = Duration::from_secs(3600);

/// The samples of one minute.
#[derive(Default)]
struct Samples {
    count: u32,
    /// The sum of each service's cores, and the most bytes of memory that one sample had.
    services: BTreeMap<ServiceId, (f32, f32)>,
}

impl Samples {
    fn add(&mut self, containers: impl Iterator<Item = (ServiceId, f32, f32)>) {
        self.count += 1;
        let mut memory = BTreeMap::<ServiceId, f32>::new();
        for (service, cores, bytes) in containers {
            let sum = memory.entry(service).or_default();
            *sum += bytes;
            let (all_cores, peak) = self.services.entry(service).or_default();
            *all_cores += cores;
            *peak = peak.max(*sum);
        }
    }

    /// People choose memory limits by this, so a mean would mislead.
    fn loads(&self) -> BTreeMap<ServiceId, Load> {
        let load = |(cores, peak): (f32, f32)| Load {
            minutes: 1,
            cpu: (cores / self.count as f32 * 1e6) as u64,
            memory_kib: (peak / 1024.0) as u64,
        };
        self.services.iter().map(|(service, sums)| (*service, load(*sums))).collect()
    }
}

/// The service, the cores and the bytes of memory of each task's container.
fn of_tasks(report: &Report) -> impl Iterator<Item = (ServiceId, f32, f32)> {
    report.containers.iter().filter_map(|it| Some((it.service?, it.usage.cores(), it.usage.memory_bytes())))
}

pub async fn run(history: Arc<History>, ports: Ports, usage: watch::Receiver<Arc<Report>>) {
    let sizes = watch::Sender::default();
    tokio::join!(record(&history, &ports, usage, &sizes), measure_volumes(&ports, &sizes));
}

async fn record(
    history: &Arc<History>,
    ports: &Ports,
    mut usage: watch::Receiver<Arc<Report>>,
    sizes: &watch::Sender<BTreeMap<String, u64>>,
) {
    let mut samples = BTreeMap::<i64, Samples>::new();
    let mut since = minute_of(ports.cluster.now()) - CATCH_UP_MINUTES;
    loop {
        let mut due = std::pin::pin!(sleep(until_next_minute(ports.cluster.now(), WRITE_DELAY)));
        loop {
            tokio::select! {
                () = &mut due => break,
                Ok(()) = usage.changed() => samples.entry(minute_of(ports.cluster.now())).or_default().add(of_tasks(&usage.borrow())),
            }
        }
        let now = minute_of(ports.cluster.now());
        // A clock that was set back must not leave the proxy's minutes before `since`.
        let from_proxy = ports.local.route_minutes(since.min(now - 1)).await;
        let end = if from_proxy.is_ok() { now } else { now - PROXY_WAIT_MINUTES };
        since = if from_proxy.is_ok() { now } else { since };

        let mut records = BTreeMap::<i64, NodeMinute>::new();
        for (minute, routes) in from_proxy.unwrap_or_default().into_iter().filter(|(minute, _)| *minute < now) {
            records.entry(minute).or_default().routes = routes;
        }
        for (minute, samples) in samples.extract_if(.., |minute, _| *minute < end || *minute > now) {
            let record = records.entry(minute).or_default();
            record.services = samples.loads();
            record.volumes = sizes.borrow().clone();
        }
        if records.is_empty() || ports.cluster.status().node.is_none() {
            continue;
        }
        let written = history.with_files(move |files| {
            records.into_iter().try_for_each(|(minute, record)| files.spool.write(&NodeMinute { minute, ..record }))
        });
        if let Err(error) = written.await {
            tracing::warn!(%error, "failed to record a minute of the history");
        }
    }
}

/// Keeps the KiB of each local volume in `sizes`.
async fn measure_volumes(ports: &Ports, sizes: &watch::Sender<BTreeMap<String, u64>>) {
    let mut pause = WALK_PAUSE_MIN / 2;
    loop {
        sleep(pause).await;
        let began = Instant::now();
        if ports.cluster.status().node.is_some() {
            let measured = within(WALK_TIMEOUT, volume_sizes(ports)).await;
            sizes.send_replace(
                measured.inspect_err(|error| tracing::debug!(%error, "failed to measure volumes")).unwrap_or_default(),
            );
        }
        pause = (began.elapsed() * WALK_PAUSE_FACTOR).max(WALK_PAUSE_MIN);
    }
}

async fn volume_sizes(ports: &Ports) -> Result<BTreeMap<String, u64>, Failure> {
    let inventory = ports.local.volume_data()?.inventory(None, true).await?;
    let plain = inventory.copies.into_iter().filter(|(_, copy)| copy.plain);
    Ok(plain.map(|(name, copy)| (name, copy.size_bytes.div_ceil(1024))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_minute_has_the_mean_cpu_and_the_highest_memory_of_all_tasks_together() {
        let web = ServiceId(1);
        let mut samples = Samples::default();
        samples.add([(web, 0.5, 4096.0), (web, 0.5, 2048.0)].into_iter());
        samples.add([(web, 0.0, 1024.0)].into_iter());
        assert_eq!(samples.loads()[&web], Load { minutes: 1, cpu: 500_000, memory_kib: 6 });
    }
}
