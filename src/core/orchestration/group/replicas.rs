//! Keeps the replicas of a project's service on the node of a volume that they share, as Compose's single host does.
//!
//! Earlier releases let such replicas spread, each node with a copy of its own. Gathering those would hide data, so they
//! stay unbound until all of them are on one node. From then on [`Volume::binds_replicas`] holds, whatever the tasks do.

use crate::model::{Service, Task, TaskState, Volume};
use crate::spec::{expect_one_host, shared_sources};
use crate::store::{ObjectRef, View};
use crate::{NodeId, ServiceId, VolumeId, copies, feature, spec, volume};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Whether the replicas can write to one directory, and so are placed together. That includes a directory with the
/// project's files, since any replica may begin to store uploads there.
pub fn share_directory(view: &View, service: &Service) -> bool {
    let spec = &service.spec;
    let on_host = || expect_one_host(spec) && spec::host_paths(&spec.task.container).any(|(mount, _)| !mount.read_only);
    feature::level(view) >= 5 && !spec.mode.is_job() && (on_host() || shared_sources(spec).next().is_some())
}

/// Whether the volume keeps the service's replicas on its node.
pub fn binds(view: &View, service: &Service, name: &str) -> bool {
    if feature::level(view) < 5 || !shared_sources(&service.spec).any(|shared| shared == name) {
        return false;
    }
    let record = view.volume_by_name(name).map(|record| &**record);
    // Every node can get the project's files, so only what was written beside them is a reason to stay.
    let has_data = !service.spec.task.container.has_files_in(name)
        || record.is_some_and(|record| !copies::is_unwritten(view, record));
    has_data && (record.is_some_and(|record| record.binds_replicas) || !is_split(view, VolumeId::of(name), record))
}

/// Whether the volume keeps the replicas of any service on its node.
pub fn binds_any(view: &View, name: &str) -> bool {
    view.users(ObjectRef::Volume(VolumeId::of(name))).any(|user| binds(view, user, name))
}

/// Whether several replicas have used the volume, and its users are not all on the node of its data.
fn is_split(view: &View, id: VolumeId, record: Option<&Volume>) -> bool {
    let released = view.released_volume(id).map_or(&[][..], |old| &old.released);
    let slots = last_nodes(view.tasks_of_volume(id).filter(|task| !released.contains(&task.id)));
    let services: BTreeSet<_> = slots.keys().map(|(service, _)| service).collect();
    let nodes: BTreeSet<NodeId> = slots.values().copied().chain(record.map(|record| record.node)).collect();
    slots.len() > services.len() && nodes.len() > 1
}

/// The node of each slot's last task, so that an update or a reboot does not look like the end of a split.
pub fn last_nodes<'a>(tasks: impl Iterator<Item = &'a Arc<Task>>) -> BTreeMap<(ServiceId, u64), NodeId> {
    let mut tasks: Vec<_> =
        tasks.filter(|task| task.slot != 0 && (volume::is_live(task) || volume::has_started(task))).collect();
    tasks.retain(|task| task.job_iteration.is_none() && task.desired < TaskState::Remove);
    tasks.sort_by_key(|task| task.meta.created.index);
    tasks.iter().filter_map(|task| Some(((task.service, task.slot), task.node?))).collect()
}
