//! Named volumes of this host.

use super::{Answer, Failure, VolumeData};
use std::collections::BTreeMap;
use std::sync::Arc;
use swarm_core::trash::{Disposal, Entry};

/// A named volume of this host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeRecord {
    pub name: String,
    pub driver: String,
    pub mountpoint: String,
    pub labels: BTreeMap<String, String>,
    pub options: BTreeMap<String, String>,
    /// Seconds since 1970.
    pub created_s: i64,
    /// Containers of this host that use it.
    pub users: i64,
}

/// The volumes of this host.
pub trait Volumes: Send + Sync + 'static {
    /// All volumes.
    fn volumes(&self) -> Answer<'_, Vec<VolumeRecord>>;

    /// One volume. Its users need not be counted.
    fn volume<'a>(&'a self, name: &'a str) -> Answer<'a, Option<VolumeRecord>> {
        Box::pin(async move { Ok(self.volumes().await?.into_iter().find(|volume| volume.name == name)) })
    }

    /// Makes a volume, or gives back the one of this name when it is alike.
    fn create_volume(&self, volume: VolumeRecord) -> Answer<'_, VolumeRecord>;

    /// `Conflict` while a container uses it. Returns the entry of the trash that has its data.
    fn remove_volume<'a>(&'a self, name: &'a str, disposal: Disposal) -> Answer<'a, Option<Entry>>;

    /// The content of the volumes.
    fn volume_data(&self) -> Result<Arc<dyn VolumeData>, Failure>;

    /// Runs restic on this host.
    fn backups(&self) -> Result<Arc<dyn super::Backups>, Failure> {
        Err(Failure::NotImplemented("running backups"))
    }

    /// This host's part in standby volumes.
    fn standbys(&self) -> Result<Arc<dyn super::Standbys>, Failure> {
        Err(Failure::NotImplemented("standby volumes"))
    }

    /// The copies of volumes that this host has set aside.
    fn trash(&self) -> Result<Arc<dyn super::Trash>, Failure> {
        Err(Failure::NotImplemented("a trash"))
    }
    /// The volume plugins that answer now. One that hangs delays the answer.
    fn volume_drivers(&self) -> Answer<'_, Vec<String>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    /// Whether the leader last said that this volume must not be pruned.
    fn is_volume_reserved(&self, name: &str) -> bool;

    /// Whether the volume is [protected](swarm_core::volume_move::project_data) because it stands for a path of a project, such as `./data`.
    fn is_project_data(&self, volume: &VolumeRecord) -> bool {
        volume.labels.contains_key(swarm_core::model::LABEL_PROJECT_PATH)
    }
}
