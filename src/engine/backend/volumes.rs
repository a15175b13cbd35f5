//! The volumes of this host, bound to the API's port.

use super::images::seconds;
use super::{BoundLocal, internal};
use crate::tasks::LocalEngine;
use api::backend::{Answer, Failure, VolumeData, VolumeRecord, Volumes};
use node::error::chain;
use runtime::volumes::VolumeError;
use std::collections::BTreeMap;
use std::sync::Arc;
use swarm_core::model::is_plugin_driver;
use swarm_core::spec::volume_options;
use swarm_core::trash::{Disposal, Entry};

impl Volumes for BoundLocal {
    fn volumes(&self) -> Answer<'_, Vec<VolumeRecord>> {
        Box::pin(async {
            let volumes = self.engine.volumes.list().await.map_err(|error| internal(&error))?;
            let mut used = used_volumes(&self.engine);
            used.sort();
            let held = self.engine.volumes.holders().map_err(|error| internal(&error))?;
            let one = |volume: runtime::volumes::Volume| {
                let users = used[used.partition_point(|path| *path < volume.mountpoint)..]
                    .iter()
                    .take_while(|path| path.starts_with(&volume.mountpoint))
                    .count();
                let holders = held.get(&volume.name).map_or(0, |holders| holders.len());
                volume_record(volume, i64::try_from(users.max(holders)).unwrap_or(0))
            };
            Ok(volumes.into_iter().map(one).collect())
        })
    }

    fn volume<'a>(&'a self, name: &'a str) -> Answer<'a, Option<VolumeRecord>> {
        Box::pin(async move {
            match self.engine.volumes.inspect(name).await {
                Ok(volume) => Ok(Some(volume_record(volume, 0))),
                Err(VolumeError::NotFound(_) | VolumeError::Name(_)) => Ok(None),
                Err(error) => Err(internal(&error)),
            }
        })
    }

    fn create_volume(&self, volume: VolumeRecord) -> Answer<'_, VolumeRecord> {
        Box::pin(async move {
            volume_options(&volume.driver, &volume.options)
                .map_err(|why| Failure::Invalid(format!("create {}: {why}", volume.name)))?;
            let known = self.engine.volumes.inspect(&volume.name).await.is_ok();
            let (volumes, options) =
                (&self.engine.volumes, runtime::volumes::with_driver(&volume.driver, volume.options));
            if is_plugin_driver(&volume.driver) && !volumes.drivers().await.contains(&volume.driver) {
                let driver = &volume.driver;
                return Err(Failure::NotFound(format!(
                    "no plugin for the volume driver \"{driver}\" answers on this host"
                )));
            }
            let made = volumes.create(&volume.name, volume.labels, options).await;
            let made = made.map_err(|error| match error {
                VolumeError::Differs(_) => Failure::Conflict(error.to_string()),
                error => Failure::Invalid(chain(&error)),
            })?;
            if made.plugin().is_some()
                && let Err(error) = volumes.create_in_plugin(&made).await
            {
                if !known {
                    let _ = volumes.remove(&made.name).await;
                }
                return Err(Failure::Invalid(chain(&error)));
            }
            if !known {
                self.engine.events.tell("volume", "create", &made.name, driver());
            }
            Ok(volume_record(made, 0))
        })
    }

    fn remove_volume<'a>(&'a self, name: &'a str, disposal: Disposal) -> Answer<'a, Option<Entry>> {
        Box::pin(remove_unused(&self.engine, name, disposal))
    }

    fn volume_data(&self) -> Result<Arc<dyn VolumeData>, Failure> {
        Ok(self.volume_data.clone())
    }

    fn backups(&self) -> Result<Arc<dyn api::backend::Backups>, Failure> {
        Ok(Arc::new(self.backups.clone()))
    }

    fn standbys(&self) -> Result<Arc<dyn api::backend::Standbys>, Failure> {
        Ok(Arc::new(self.backups.clone()))
    }

    fn trash(&self) -> Result<Arc<dyn api::backend::Trash>, Failure> {
        Ok(Arc::new(self.backups.clone()))
    }

    fn volume_drivers(&self) -> Answer<'_, Vec<String>> {
        Box::pin(async { Ok(self.engine.volumes.drivers().await) })
    }

    fn is_volume_reserved(&self, name: &str) -> bool {
        self.volume_data.transfers.is_reserved(name)
    }

    fn is_project_data(&self, volume: &VolumeRecord) -> bool {
        self.volume_data.transfers.is_project_data(&volume.name, &volume.labels)
    }
}

pub(super) async fn remove_unused(
    engine: &LocalEngine,
    name: &str,
    disposal: Disposal,
) -> Result<Option<Entry>, Failure> {
    let volume = engine.volumes.inspect(name).await;
    let volume = volume.map_err(|error| match error {
        VolumeError::NotFound(_) | VolumeError::Name(_) => Failure::NotFound(chain(&error)),
        error => internal(&error),
    })?;
    let users = engine.containers.binding(&volume.mountpoint).map_err(|error| internal(&error))?;
    // Of one that is mounted for a task whose container is still being made no container tells.
    let held = engine.volumes.holders().map_err(|error| internal(&error))?;
    if held.contains_key(name) || !users.is_empty() {
        return Err(Failure::Conflict(format!("volume {name} is in use by a container")));
    }
    let trashed = engine.volumes.dispose(name, disposal).await.map_err(|error| internal(&error))?;
    engine.events.tell("volume", "destroy", name, driver());
    Ok(trashed)
}

/// Paths of the host that readable containers have mounted. It is for listings, and must not decide a removal.
fn used_volumes(engine: &LocalEngine) -> Vec<std::path::PathBuf> {
    let ids = engine.containers.list().unwrap_or_default();
    ids.iter().flat_map(|id| engine.containers.mount_sources(id).unwrap_or_default()).collect()
}

fn volume_record(volume: runtime::volumes::Volume, users: i64) -> VolumeRecord {
    VolumeRecord {
        driver: volume.plugin().unwrap_or("local").to_owned(),
        options: volume.driver_options(),
        name: volume.name,
        mountpoint: volume.mountpoint.display().to_string(),
        labels: volume.labels,
        created_s: seconds(Some(&volume.created_at)),
        users,
    }
}

pub(super) fn driver() -> BTreeMap<String, String> {
    [("driver".to_owned(), "local".to_owned())].into()
}
