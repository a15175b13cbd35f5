//! What the cluster has of a stack before a deploy.

use super::super::{of_stack, path};
use crate::client::{Client, decode, filter};
use crate::commands::image::cluster;
use crate::commands::service;
use crate::error::{CliError, Result};
use crate::json::{int, text, texts};
use api_types::backups::StackBackup;
use api_types::json::{Object, read_project_mount};
use api_types::services::{Files, Mount, Service};
use api_types::stacks::StackVolume;
use api_types::summary::Existing;
use compose::Stack;
use std::collections::BTreeMap;
use swarm_model::model::{LABEL_IGNORED_FILES, ProjectMount, clean_path};

#[derive(Debug, Default)]
pub struct Deployed {
    /// Without one-off jobs.
    pub services: Vec<Service>,
    /// Also those that no service mounts any more. True if one has data, which nodes report with a delay.
    pub volumes: BTreeMap<String, bool>,
    /// The diff IDs of the cluster images that a ready node has, by reference. Empty until all nodes mount two layers of files.
    pub layers: BTreeMap<String, Vec<String>>,
    /// Of a preview.
    pub expires: Option<time::OffsetDateTime>,
    /// Of the stack, read before the rest; 0 if it has no record. A deploy that comes in between makes this one conflict.
    pub version: u64,
    /// A target backs up the stack's volumes that have no policy.
    pub has_default_target: bool,
    /// The stack whose data it has a copy of.
    pub data_from: Option<String>,
}

impl Deployed {
    pub async fn fetch(client: &Client, stack: &str) -> Result<Self> {
        client.require_progress()?;
        let record = super::super::record(client, stack).await?;
        let volumes_path = path(stack, "/volumes");
        let backup_path = path(stack, "/backup");
        let filters = filter::with(&[], &[("label", &of_stack(stack))])?;
        let (services, volumes, backup, images) = tokio::try_join!(
            service::list::fetch(client, filters.as_deref()),
            client.get(&volumes_path),
            client.get(&backup_path),
            client.list("/cluster-images", &[])
        )?;
        let mut services: Vec<Service> = decode(services.into())?;
        services.retain(|service| !service.is_one_off());
        let volumes: Vec<StackVolume> = decode(volumes)?;
        let StackBackup { has_default_target, data_from } = decode(backup)?;
        let available = images.iter().filter(|image| int(image, "/Copies") > 0);
        let layers = available.map(|image| (cluster::reference(image), texts(image, "/Layers"))).collect();
        Ok(Self {
            services,
            layers,
            volumes: volumes.into_iter().map(|volume| (volume.name, volume.has_data)).collect(),
            expires: record.as_ref().and_then(|record| crate::units::parse_time(record.expires_at.as_ref()?)),
            version: record.map_or(0, |record| record.version.index),
            has_default_target,
            data_from,
        })
    }

    pub fn existing(&self) -> Existing<'_> {
        let Self { services, volumes, has_default_target, data_from, .. } = self;
        Existing { services, volumes, has_default_target: *has_default_target, data_from: data_from.as_deref() }
    }

    pub fn orphans(&self, stack: &Stack, untouched: &[String]) -> Vec<&Service> {
        self.existing().orphans(stack, untouched)
    }

    pub fn service(&self, name: &str) -> Option<&Service> {
        self.existing().service(name)
    }

    pub fn has_data(&self, volume: &str) -> bool {
        self.volumes.get(volume) == Some(&true)
    }

    pub fn mounts(&self) -> impl Iterator<Item = &Mount> {
        self.existing().mounts()
    }

    /// The record of this path of the project. Releases before feature level 4 wrote none.
    pub fn record(&self, name: &str) -> Result<Option<ProjectMount>> {
        let mut all = self.services.iter().flat_map(|service| &service.spec.swarm.compose.mounts);
        let read =
            all.find(|it| text(it, "/Source") == name).map(|it| Object::root(it.clone()).and_then(read_project_mount));
        read.transpose().map_err(|error| {
            CliError::hinted(format!("cannot read how {name} is deployed: {}", error.message), "upgrade this client")
        })
    }

    /// The files that were uploaded for this path of the project.
    pub fn files(&self, name: &str) -> Option<&Files> {
        self.services.iter().flat_map(|service| &service.spec.swarm.files).find(|files| files.source == name)
    }

    /// Whether the service mounts something at `target`. `None` if it does not exist.
    pub fn has_target(&self, service: &str, target: &str) -> Option<bool> {
        let service = self.service(service)?;
        let mounts = service.container().mounts.iter().map(|mount| &mount.target);
        let mut targets = mounts.chain(service.spec.swarm.files.iter().map(|files| &files.target));
        Some(targets.any(|other| clean_path(other) == clean_path(target)))
    }

    /// See [`LABEL_IGNORED_FILES`].
    pub fn ignored_files(&self) -> impl Iterator<Item = String> {
        let labels = self.services.iter().filter_map(|service| service.label(LABEL_IGNORED_FILES));
        labels.flat_map(|label| serde_json::from_str::<Vec<String>>(label).unwrap_or_default())
    }
}
