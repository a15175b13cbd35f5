//! The content of one node's volumes: archives, and the passes of a move.

use super::{Answer, Archive, Failure, Upload};
use swarm_core::standby::{Operation, Reply, Transfer};
use swarm_core::trash::{self, Disposal, Entry};
use swarm_core::volume_move::{Arrival, Expected, Inventory, NeededImage, Pass, Seal};

/// The volumes of one node. Only after `Unavailable` can the same request succeed without an operator's help.
pub trait VolumeData: Send + Sync + 'static {
    /// The volume `only`, or all. Computing `sizes` walks the volumes.
    fn inventory<'a>(&'a self, only: Option<&'a str>, sizes: bool) -> Answer<'a, Inventory>;

    /// Replaces what was expected before.
    fn expect(&self, expected: Expected) -> Answer<'_, ()>;

    /// On the target: makes sure that the node has the image, so that it is not pulled while the tasks are stopped.
    fn fetch_image(&self, image: NeededImage) -> Answer<'_, ()>;

    /// The volume as a tar archive.
    fn export<'a>(&'a self, name: &'a str) -> Answer<'a, Archive>;

    /// Creates the volume from a tar archive, or fills an empty one that is not in use. All or nothing.
    fn import<'a>(&'a self, name: &'a str, archive: Upload, import_id: Option<&'a str>) -> Answer<'a, ()>;

    /// Deletes the volume. `Conflict` unless the import with this ID filled it and no container has had it since.
    fn remove_import<'a>(&'a self, name: &'a str, import_id: &'a str) -> Answer<'a, ()>;

    /// On the target: the index of its staged copy. `None` if this move has already installed the volume.
    fn begin_pass<'a>(&'a self, name: &'a str, arrival: &'a Arrival) -> Answer<'a, Option<Archive>>;

    /// On the source: what differs from the index. A `last` pass fails if any container uses the volume during it.
    fn send<'a>(&'a self, name: &'a str, index: Upload, last: bool) -> Answer<'a, Archive>;

    /// On the target: applies the difference to the staged copy.
    fn receive<'a>(&'a self, name: &'a str, stream: Upload) -> Answer<'a, Pass>;

    /// On the target: makes the staged copy the volume. The ticket expires when another pass begins, or when a
    /// container is given the volume that would be replaced.
    fn install<'a>(&'a self, name: &'a str, arrival: &'a Arrival, ticket: &'a str) -> Answer<'a, ()>;

    /// Removes the volume, and the containers of ended tasks that used it. `Conflict` if another container uses it. Returns
    /// the entry of the trash that has its data.
    fn remove<'a>(&'a self, name: &'a str, disposal: Disposal) -> Answer<'a, Option<Entry>>;

    /// On the source: marks its copy as an old one. `Conflict` if a task has used it since the last pass.
    fn seal<'a>(&'a self, name: &'a str, seal: Seal) -> Answer<'a, ()> {
        drop(seal);
        Box::pin(std::future::ready(Err(Failure::Invalid(format!("this node cannot seal volume {name}")))))
    }
}

/// One node's part in standby volumes. Failures are as for [`VolumeData`].
pub trait Standbys: Send + Sync + 'static {
    fn operate(&self, operation: Operation) -> Answer<'_, Reply>;

    /// On the target: the index of the spare generation.
    fn index(&self, transfer: Transfer) -> Answer<'_, Archive>;

    /// On the source: what differs between the round's shadow copy and the index.
    fn changes(&self, name: String, round: u64, index: Upload) -> Answer<'_, Archive>;

    /// On the target: patches the spare generation.
    fn apply(&self, name: String, round: u64, changes: Upload) -> Answer<'_, ()>;
}

/// One node's trash. Failures are as for [`VolumeData`].
pub trait Trash: Send + Sync + 'static {
    fn operate(&self, operation: trash::Operation) -> Answer<'_, trash::Reply>;

    /// A regular file of the entry `id`, or a directory as a tar archive.
    fn read(&self, id: String, path: String) -> Answer<'_, Archive>;
}
