//! What the cluster has of a stack before a deploy.

use super::super::{images, path};
use crate::client::{Client, decode};
use crate::error::{CliError, Result};
use crate::json::{int, list, text};
use api_types::backups::StackBackup;
use api_types::json::{Object, read_project_mount};
use api_types::stacks::StackVolume;
use compose::Stack;
use serde_json::Value;
use std::collections::BTreeMap;
use swarm_model::model::{LABEL_IGNORED_FILES, LABEL_ONE_OFF, PortConfig, ProjectMount, clean_path};

#[derive(Debug, Default)]
pub struct Deployed {
    /// API `Service`s, without one-off jobs.
    pub services: Vec<Value>,
    /// Also those that no service mounts any more. True if one has data, which nodes report with a delay.
    pub volumes: BTreeMap<String, bool>,
    /// Of a preview.
    pub expires: Option<time::OffsetDateTime>,
    /// Of the stack, read before the rest; 0 if it has no record. A deploy that comes in between makes this one conflict.
    pub version: u64,
    /// A target backs up the stack's volumes that have no policy.
    pub has_default_target: bool,
}

const MOUNTS: &str = "/Spec/TaskTemplate/ContainerSpec/Mounts";
const FILES: &str = "/Spec/Swarm/Files";

impl Deployed {
    pub async fn fetch(client: &Client, stack: &str) -> Result<Self> {
        client.require_progress()?;
        let record = super::super::record(client, stack).await?;
        let volumes_path = path(stack, "/volumes");
        let backup_path = path(stack, "/backup");
        let (mut services, volumes, backup) =
            tokio::try_join!(images::services(client, stack), client.get(&volumes_path), client.get(&backup_path))?;
        services.retain(|service| service["Spec"]["Labels"][LABEL_ONE_OFF].is_null());
        let volumes: Vec<StackVolume> = decode(volumes)?;
        Ok(Self {
            services,
            volumes: volumes.into_iter().map(|volume| (volume.name, volume.has_data)).collect(),
            expires: record.as_ref().and_then(|record| crate::units::parse_time(record.expires_at.as_ref()?)),
            version: record.map_or(0, |record| record.version.index),
            has_default_target: decode::<StackBackup>(backup)?.has_default_target,
        })
    }

    /// The services that are no longer in the files.
    pub fn orphans(&self, stack: &Stack, untouched: &[String]) -> Vec<&Value> {
        let names = || stack.services.iter().map(|service| &service.spec.name).chain(untouched);
        self.services.iter().filter(|service| names().all(|name| name != text(service, "/Spec/Name"))).collect()
    }

    pub fn service(&self, name: &str) -> Option<&Value> {
        self.services.iter().find(|it| text(it, "/Spec/Name") == name)
    }

    /// Whether the service publishes this port without an address.
    pub fn is_open(&self, service: &str, port: &PortConfig) -> bool {
        let numbers = [port.target_port, port.published_port].map(i64::from);
        let mut ports = self.service(service).into_iter().flat_map(|service| list(service, "/Spec/EndpointSpec/Ports"));
        ports.any(|other| {
            [int(other, "/TargetPort"), int(other, "/PublishedPort")] == numbers && text(other, "/HostIP").is_empty()
        })
    }

    pub fn has_data(&self, volume: &str) -> bool {
        self.volumes.get(volume) == Some(&true)
    }

    pub fn mounts(&self) -> impl Iterator<Item = &Value> {
        self.services.iter().flat_map(|service| list(service, MOUNTS))
    }

    /// The record of this path of the project. Releases before feature level 4 wrote none.
    pub fn record(&self, name: &str) -> Result<Option<ProjectMount>> {
        let mut all = self.services.iter().flat_map(|service| list(service, "/Spec/Swarm/Compose/Mounts"));
        let read =
            all.find(|it| text(it, "/Source") == name).map(|it| Object::root(it.clone()).and_then(read_project_mount));
        read.transpose().map_err(|error| {
            CliError::hinted(format!("cannot read how {name} is deployed: {}", error.message), "upgrade this client")
        })
    }

    /// The files that were uploaded for this path of the project.
    pub fn files(&self, name: &str) -> Option<&Value> {
        self.services.iter().flat_map(|service| list(service, FILES)).find(|files| text(files, "/Source") == name)
    }

    /// Whether the service mounts something at `target`. `None` if it does not exist.
    pub fn has_target(&self, service: &str, target: &str) -> Option<bool> {
        let service = self.service(service)?;
        let mut all = list(service, MOUNTS).iter().chain(list(service, FILES));
        Some(all.any(|mount| clean_path(text(mount, "/Target")) == clean_path(target)))
    }

    /// See [`LABEL_IGNORED_FILES`].
    pub fn ignored_files(&self) -> impl Iterator<Item = String> {
        let labels = self.services.iter().filter_map(|service| service["Spec"]["Labels"][LABEL_IGNORED_FILES].as_str());
        labels.flat_map(|label| serde_json::from_str::<Vec<String>>(label).unwrap_or_default())
    }
}
