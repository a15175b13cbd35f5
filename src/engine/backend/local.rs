//! This host, bound to the API's ports: what there is of it as a whole.

use super::images::failure;
use super::metrics::Sampler;
use super::volume_data::BoundVolumeData;
use super::{blocking, internal, usage};
use crate::standalone::Standalone;
use crate::tasks::LocalEngine;
use api::backend::{
    AccessLogQuery, Answer, Failure, Host, HostInfo, LayerUsage, LocalEvent, NodeCounters, NodeSample, RouteMinute,
};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use swarm_core::ServiceId;
use swarm_core::model::Channel;
use swarm_core::monitor::{CheckResult, DiskCheck, Observation, RouteCheck};
use swarm_core::notify::Message;
use tokio::sync::broadcast::error::RecvError;

/// This host.
#[derive(Clone)]
pub struct BoundLocal {
    pub(super) engine: LocalEngine,
    pub(super) standalone: Standalone,
    pub(super) volume_data: Arc<BoundVolumeData>,
    pub(super) backups: super::backups::BoundBackups,
    pub(super) catalog: Arc<super::containers::Catalog>,
    pub(super) info: Arc<HostInfo>,
    pub(super) sampler: Arc<Sampler>,
    pub(super) checks: Arc<super::checks::Checks>,
    /// Held while kept logs are deleted.
    pub(super) log_cleanup: Arc<tokio::sync::Mutex<()>>,
}

impl BoundLocal {
    /// Binds the engine of this host.
    pub fn new(engine: LocalEngine, standalone: Standalone, info: HostInfo) -> Self {
        let volume_data = Arc::new(BoundVolumeData::new(engine.clone()));
        let backups = super::backups::BoundBackups::new(engine.clone(), Arc::clone(&volume_data.transfers));
        Self {
            engine,
            standalone,
            volume_data,
            backups,
            catalog: Arc::default(),
            info: Arc::new(info),
            sampler: Arc::default(),
            checks: Arc::default(),
            log_cleanup: Arc::default(),
        }
    }
}

impl Host for BoundLocal {
    fn info(&self) -> Answer<'_, HostInfo> {
        let settings = self.engine.images.registry_settings();
        let (insecure_registries, registry_mirrors) = (settings.insecure(), settings.mirrors());
        let forwarding_is_off =
            std::fs::read("/proc/sys/net/ipv4/ip_forward").is_ok_and(|value| value.starts_with(b"0"));
        Box::pin(async move {
            let runtimes =
                self.engine.runtimes.iter().map(|(name, it)| (name.clone(), it.path.display().to_string())).collect();
            Ok(HostInfo { insecure_registries, registry_mirrors, forwarding_is_off, runtimes, ..(*self.info).clone() })
        })
    }

    fn cgroup_version(&self) -> Answer<'_, u8> {
        Box::pin(std::future::ready(Ok(self.info.cgroup_version)))
    }

    fn layer_usage(&self) -> Answer<'_, LayerUsage> {
        let images = self.engine.images.clone();
        Box::pin(blocking(move || {
            let layers_bytes = images.layer_bytes().map_err(failure)?;
            let used_layers_bytes = images.layer_bytes_of(images.image_users().keys());
            Ok(LayerUsage {
                layers_bytes: i64::try_from(layers_bytes).unwrap_or(i64::MAX),
                used_layers_bytes: i64::try_from(used_layers_bytes).unwrap_or(i64::MAX),
            })
        }))
    }

    fn volume_bytes(&self, names: BTreeSet<String>) -> Answer<'_, BTreeMap<String, i64>> {
        Box::pin(async move {
            let volumes = self.engine.volumes.list().await.map_err(|error| internal(&error))?;
            // What is mounted is elsewhere: on a server, or counted there.
            let own =
                volumes.into_iter().filter(move |volume| volume.options.is_empty() && names.contains(&volume.name));
            blocking(move || Ok(own.map(|volume| (volume.name, usage::bytes(&volume.mountpoint))).collect())).await
        })
    }

    fn sample(&self) -> Answer<'_, NodeSample> {
        Box::pin(self.sampler.sample(self, self.info.data_dir.clone().into()))
    }

    fn node_counters(&self) -> BoxFuture<'_, NodeCounters> {
        Box::pin(self.sampler.counters(self))
    }

    fn observe(&self, forget: Vec<ServiceId>) -> BoxFuture<'_, Observation> {
        Box::pin(self.observation(forget))
    }

    fn disk_checks(&self) -> Vec<DiskCheck> {
        self.checks.disks.results()
    }

    fn check_route(&self, check: RouteCheck) -> Answer<'_, CheckResult> {
        Box::pin(async {
            self.engine
                .net
                .proxy()
                .check(check)
                .await
                .map_err(|error| Failure::Unavailable(format!("the HTTP proxy does not respond: {error}")))
        })
    }

    fn serves_routes(&self) -> bool {
        self.engine.net.proxy().is_serving()
    }

    fn route_minutes(&self, since: i64) -> Answer<'_, BTreeMap<i64, Vec<RouteMinute>>> {
        Box::pin(async move {
            let minutes = self.engine.net.proxy().minutes(since).await;
            minutes.map_err(|error| Failure::Unavailable(format!("the HTTP proxy does not respond: {error}")))
        })
    }

    fn access_log(&self, query: AccessLogQuery) -> Answer<'_, Vec<serde_json::Value>> {
        let proxy = self.engine.net.proxy().clone();
        Box::pin(blocking(move || proxy.access_log(&query).map_err(|error| internal(&error))))
    }

    fn check_channel(&self, channel: &Channel) -> Result<(), Failure> {
        crate::notify::check(channel).map_err(Failure::Invalid)
    }

    fn notify(&self, message: Message) -> Answer<'_, ()> {
        Box::pin(async move { crate::notify::send(&message, &self.info.hostname).await.map_err(Failure::Internal) })
    }

    fn events(&self) -> BoxStream<'static, LocalEvent> {
        let next = |mut events: tokio::sync::broadcast::Receiver<crate::tasks::Event>| async move {
            loop {
                match events.recv().await {
                    Ok(event) => return Some((local_event(event), events)),
                    // Docker's stream, too, leaves out what a slow listener missed.
                    Err(RecvError::Lagged(missed)) => {
                        tracing::warn!(missed, "dropped local events because the consumer is too slow")
                    }
                    Err(RecvError::Closed) => return None,
                }
            }
        };
        stream::unfold(self.engine.events.listen(), next).boxed()
    }
}

fn local_event(event: crate::tasks::Event) -> LocalEvent {
    let crate::tasks::Event { kind, action, id, attributes, time_ns } = event;
    LocalEvent { kind, action, id, attributes, time_ns }
}
