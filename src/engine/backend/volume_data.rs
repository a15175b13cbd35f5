//! Binds the API's port for the content of volumes to this host's transfers.

use super::images::reader;
use super::{internal, on_own_thread, usage};
use crate::tasks::{LocalEngine, name_of, task_of};
use api::backend::{Answer, Archive, Failure, Upload, VolumeData};
use runtime::Containers;
use runtime::container::{Error, Status};
use runtime::volumes::VolumeError;
use runtime::volumes::transfer::{TransferError, Transfers};
use std::path::Path;
use std::sync::Arc;
use swarm_core::distribution::Need;
use swarm_core::model::{CopyContent, PullPolicy};
use swarm_core::trash::{Disposal, Entry};
use swarm_core::volume_move::{Arrival, Expected, ExpiredCopy, Inventory, NeededImage, Pass, Seal, VolumeCopy};
use tokio::runtime::Handle;

/// The content of this host's volumes.
pub struct BoundVolumeData {
    engine: LocalEngine,
    pub(super) transfers: Arc<Transfers>,
}

impl BoundVolumeData {
    /// Must be called inside the daemon's runtime.
    pub fn new(engine: LocalEngine) -> Self {
        let (containers, runtime) = (engine.containers.clone(), Handle::current());
        let in_use =
            move |path: &Path| !runtime.block_on(live_users(&containers, path)).is_ok_and(|ids| ids.is_empty());
        Self { transfers: Arc::new(Transfers::new(engine.volumes.clone(), Box::new(in_use))), engine }
    }

    fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Arc<Transfers>) -> Result<T, TransferError> + Send + 'static,
    ) -> Answer<'static, T> {
        let transfers = Arc::clone(&self.transfers);
        Box::pin(on_own_thread("volume-transfer", move || work(&transfers).map_err(failure)))
    }

    async fn remove_expired(&self, name: &str, expired: ExpiredCopy) -> Result<(), Failure> {
        let held = self.engine.volumes.copy(name).await.map_err(|error| internal(&error))?;
        if held.is_some_and(|held| held.content != CopyContent::Removed && expired.applies_to(&held.stamp)) {
            self.remove(name, expired.disposal).await?;
            tracing::info!(volume = name, "removed a volume of an expired preview or a renamed stack");
        }
        Ok(())
    }

    async fn copy(&self, volume: runtime::Volume, sizes: bool, is_one_of_all: bool) -> Result<VolumeCopy, Failure> {
        let containers = &self.engine.containers;
        let users = live_users(containers, &volume.mountpoint).await.map_err(|error| internal(&error))?;
        let standalone = |id: &String| containers.spec(id).ok().filter(|spec| task_of(id, spec).is_none());
        let plain = volume.options.is_empty();
        let is_project_data = self.transfers.is_project_data(&volume.name, &volume.labels);
        let held = match self.engine.volumes.copy(&volume.name).await {
            // It must not hide the other volumes. A copy without a stamp is taken to have data.
            Err(_) if is_one_of_all => None,
            held => held.map_err(|error| internal(&error))?,
        };
        let name = volume.name.clone();
        let volumes = self.engine.volumes.clone();
        let unused_import = self.run(move |_| Ok(volumes.unused_import(&name))).await?;
        let size = match sizes && plain {
            true => self.run(move |_| Ok(usage::bytes(&volume.mountpoint))).await?,
            false => 0,
        };
        Ok(VolumeCopy {
            plain,
            held,
            is_project_data,
            unused_import,
            size_bytes: size.unsigned_abs(),
            in_use: !users.is_empty(),
            standalone_users: users.iter().filter_map(standalone).map(|spec| name_of(&spec)).collect(),
        })
    }
}

/// The containers that mount something at or below `path` and are not known to have ended.
pub(super) async fn live_users(containers: &Containers, path: &Path) -> Result<Vec<String>, Error> {
    let mut users = Vec::new();
    for id in containers.binding(path)? {
        if !matches!(containers.status(&id).await, Ok(Status::Exited(_)) | Err(Error::NotFound(_))) {
            users.push(id);
        }
    }
    Ok(users)
}

pub(super) fn failure(error: TransferError) -> Failure {
    let message = node::error::chain(&error);
    match error {
        TransferError::Volume(VolumeError::NotFound(_) | VolumeError::NotInTrash(_))
        | TransferError::NoSuchFile { .. }
        | TransferError::NoStandby { .. } => Failure::NotFound(message),
        TransferError::Volume(VolumeError::Name(_)) | TransferError::Archive { .. } => Failure::Invalid(message),
        TransferError::Volume(VolumeError::UsedMeanwhile(_) | VolumeError::BeingRestored(_))
        | TransferError::Mounted { .. }
        | TransferError::InUse { .. }
        | TransferError::Exists { .. }
        | TransferError::NotEmpty { .. } => Failure::Conflict(message),
        TransferError::Superseded | TransferError::Interrupted(_) => Failure::Unavailable(message),
        TransferError::Volume(_)
        | TransferError::Malformed { .. }
        | TransferError::NoRoom { .. }
        | TransferError::Source { .. }
        | TransferError::File { .. } => Failure::Internal(message),
    }
}

impl VolumeData for BoundVolumeData {
    fn inventory<'a>(&'a self, only: Option<&'a str>, sizes: bool) -> Answer<'a, Inventory> {
        Box::pin(async move {
            let (staged, free_bytes) = self.run(|transfers| Ok((transfers.staged(), transfers.free_bytes()?))).await?;
            let mut inventory = Inventory { staged, free_bytes, ..Inventory::default() };
            for volume in self.engine.volumes.list().await.map_err(|error| internal(&error))? {
                if volume.owner.is_none() && only.is_none_or(|name| name == volume.name) {
                    inventory.copies.insert(volume.name.clone(), self.copy(volume, sizes, only.is_none()).await?);
                }
            }
            Ok(inventory)
        })
    }

    fn expect(&self, expected: Expected) -> Answer<'_, ()> {
        Box::pin(async move {
            let expired = expected.expired.clone();
            self.run(move |transfers| transfers.apply_list(expected)).await?;
            for (name, copy) in expired {
                // The leader sends the list again for as long as the volume is there.
                if let Err(error) = self.remove_expired(&name, copy).await {
                    tracing::warn!(volume = name, %error, "failed to remove a volume of an expired preview or a renamed stack");
                }
            }
            Ok(())
        })
    }

    fn fetch_image(&self, image: NeededImage) -> Answer<'_, ()> {
        Box::pin(async move {
            let NeededImage { name, pull, auth, stack, restricted } = image;
            let policy = if pull { PullPolicy::Missing } else { PullPolicy::Never };
            let fetched =
                self.engine.distribution.ensure(Need { image: name.clone(), stack, restricted }, policy, auth);
            fetched.await.map_err(|error| Failure::Invalid(format!("image {name} is unavailable: {error}")))
        })
    }

    fn export<'a>(&'a self, name: &'a str) -> Answer<'a, Archive> {
        let name = name.to_owned();
        self.run(move |transfers| transfers.export(&name))
    }

    fn import<'a>(&'a self, name: &'a str, archive: Upload, import_id: Option<&'a str>) -> Answer<'a, ()> {
        Box::pin(async move {
            let (owned, archive) = (name.to_owned(), reader(archive));
            let import_id = import_id.map(str::to_owned);
            if self.run(move |transfers| transfers.import(&owned, archive, import_id.as_deref())).await? {
                self.engine.events.tell("volume", "create", name, super::volumes::driver());
            }
            Ok(())
        })
    }

    fn remove_import<'a>(&'a self, name: &'a str, import_id: &'a str) -> Answer<'a, ()> {
        Box::pin(async move {
            self.engine.volumes.remove_import(name, import_id).await.map_err(|error| failure(error.into()))?;
            self.engine.events.tell("volume", "destroy", name, super::volumes::driver());
            Ok(())
        })
    }

    fn begin_pass<'a>(&'a self, name: &'a str, arrival: &'a Arrival) -> Answer<'a, Option<Archive>> {
        let (name, arrival) = (name.to_owned(), arrival.clone());
        self.run(move |transfers| transfers.begin_pass(&name, &arrival.move_id, arrival.replace))
    }

    fn send<'a>(&'a self, name: &'a str, index: Upload, last: bool) -> Answer<'a, Archive> {
        let (name, index) = (name.to_owned(), reader(index));
        self.run(move |transfers| transfers.send(&name, index, last))
    }

    fn receive<'a>(&'a self, name: &'a str, stream: Upload) -> Answer<'a, Pass> {
        let (name, stream) = (name.to_owned(), reader(stream));
        self.run(move |transfers| {
            let received = transfers.receive(&name, stream)?;
            let ticket = received.ticket.map(|ticket| ticket.to_string()).unwrap_or_default();
            Ok(Pass { data_bytes: received.data_bytes, changes: received.changes, ticket })
        })
    }

    fn install<'a>(&'a self, name: &'a str, arrival: &'a Arrival, ticket: &'a str) -> Answer<'a, ()> {
        let (name, arrival, ticket) = (name.to_owned(), arrival.clone(), ticket.parse());
        self.run(move |transfers| {
            transfers.install_arrival(&name, &arrival, ticket.map_err(|_| TransferError::Superseded)?)
        })
    }

    fn remove<'a>(&'a self, name: &'a str, disposal: Disposal) -> Answer<'a, Option<Entry>> {
        Box::pin(async move {
            let containers = &self.engine.containers;
            let volume = self.engine.volumes.inspect(name).await.map_err(|error| failure(error.into()))?;
            let live = live_users(containers, &volume.mountpoint).await.map_err(|error| internal(&error))?;
            let users = containers.binding(&volume.mountpoint).map_err(|error| internal(&error))?;
            let may_go = |id: &String| match containers.spec(id) {
                Ok(spec) => task_of(id, &spec).is_some(),
                Err(error) => matches!(error, Error::NotFound(_)),
            };
            if live.is_empty() && users.iter().all(may_go) {
                for id in &users {
                    self.engine.remove_container(id).await.map_err(Failure::Internal)?;
                }
            }
            super::volumes::remove_unused(&self.engine, name, disposal).await
        })
    }

    fn seal<'a>(&'a self, name: &'a str, seal: Seal) -> Answer<'a, ()> {
        Box::pin(async move { self.engine.volumes.seal(name, seal).await.map_err(|error| failure(error.into())) })
    }
}
