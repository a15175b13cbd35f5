//! Volumes: services that keep data, the data on each host's disk, and users who move and release it.
//!
//! The model does not use the product's placement rules. It numbers the writes to each volume, and a container that
//! starts must find the newest one on its own host.

use crate::check::{Checks, DATA_FOLLOWS, ONE_WRITER};
use crate::net::HostId;
use crate::world::World;
use rand::RngExt;
use rand::seq::IteratorRandom;
use std::collections::{BTreeMap, BTreeSet};
use swarm_core::control::{self, Refusal};
use swarm_core::model::*;
use swarm_core::store::{Change, Event, Object, Txn, View};
use swarm_core::{NodeId, TaskId, WallTime};

/// Where the services of this model mount their volume.
const TARGET: &str = "/state";
const SLOT: &str = "{{.Task.Slot}}";

/// A mount of the named volume that this model watches.
pub fn mount(name: &str) -> Mount {
    let source = MountSource::volume(name);
    Mount { target: TARGET.to_owned(), source, read_only: false }
}

/// A mount of the one host path that services share.
pub fn host_directory(read_only: bool) -> Mount {
    let source = MountSource::Bind { path: "/srv/media".to_owned(), propagation: String::new(), create: true };
    Mount { target: "/media".to_owned(), source, read_only }
}

/// Gives some of the service names a volume: one of their own, one that two share, or one for each slot. Some services
/// of the project share a host directory.
pub fn add_volume(spec: &mut ServiceSpec) {
    let name = match spec.name.as_str() {
        "s6" | "s8" | "s10" if spec.compose.is_some() && matches!(spec.mode, ServiceMode::Replicated { .. }) => {
            spec.task.container.keep_data = true;
            return spec.task.container.mounts.push(host_directory(spec.name != "s6"));
        }
        "s0" | "s1" => format!("{}-data", spec.name),
        "s2" | "s3" => "shared".to_owned(),
        "s4" | "s5" => format!("{}-{SLOT}", spec.name),
        _stateless => return,
    };
    if matches!(spec.mode, ServiceMode::Replicated { .. }) {
        spec.task.container.mounts.push(mount(&name));
    }
}

fn source(container: &ContainerSpec) -> Option<&str> {
    container.mounts.iter().find_map(|mount| match &mount.source {
        MountSource::Volume { name, .. } if mount.target == TARGET => Some(name.as_str()),
        MountSource::Volume { .. } | MountSource::Bind { .. } | MountSource::Tmpfs { .. } => None,
    })
}

/// Whether all tasks of the service would mount the same watched volume, so that it must not be scaled up.
pub fn is_database(spec: &ServiceSpec) -> bool {
    source(&spec.task.container).is_some_and(|name| !name.contains(SLOT))
        || spec.task.container.mounts.contains(&host_directory(false))
}

fn volume_of(task: &Task) -> Option<String> {
    Some(source(&task.spec.container)?.replace(SLOT, &task.slot.to_string()))
}

fn lineage(volume: &Volume) -> Option<u64> {
    volume.current.as_ref().map(|current| current.lineage)
}

/// A copy, for the log.
pub fn brief(copy: &HeldCopy) -> String {
    let HeldCopy { stamp, disowned, .. } = copy;
    let (sealed, disowned) =
        (if stamp.handover.is_some() { "/sealed" } else { "" }, if *disowned { "/disowned" } else { "" });
    format!(
        "{:04x}/{}/{:?}/{:?}{sealed}{disowned}",
        stamp.lineage & 0xffff,
        stamp.generation,
        stamp.origin,
        copy.content
    )
}

/// What is known of one volume.
#[derive(Debug, Default)]
struct Data {
    /// The number of the newest write, and of the newest one that each host has. 0: none.
    newest: u64,
    on_disk: BTreeMap<HostId, u64>,
    /// The store has shown a task that started with it.
    is_known: bool,
    /// The lineages of the recorded copies that the store has shown with data.
    reported: BTreeSet<u64>,
    /// Tasks that were given a node, with its host.
    assigned: BTreeMap<TaskId, Option<HostId>>,
    /// Containers that were started with it: their host and slot.
    started: BTreeMap<TaskId, (HostId, String, u64)>,
}

impl Data {
    fn write(&mut self, host: HostId) {
        self.newest += 1;
        self.on_disk.insert(host, self.newest);
    }
}

/// All watched volumes.
#[derive(Debug, Default)]
pub struct Volumes {
    data: BTreeMap<String, Data>,
    /// Tasks from before a release. What they still write has been given up.
    given_up: BTreeSet<TaskId>,
    /// Volumes of which a recovered store knows no copy. Nothing can protect them.
    forgotten: BTreeSet<String>,
    /// Names of the services whose user has asked for start-first at any time.
    start_first: BTreeSet<String>,
}

impl Volumes {
    /// Follows a committed entry. `by_user`: a user wrote it. Returns whether the user has given data up.
    pub fn applied(&mut self, events: &[Event], by_user: bool, hosts: &BTreeMap<NodeId, HostId>) -> bool {
        let mut has_given_up = false;
        for event in events {
            match (event, event.object()) {
                (Event::Updated { old: Object::Volume(old), .. }, Object::Volume(new))
                    if (by_user || old.restore().is_some() && new.moving.is_none())
                        && new.current.is_some()
                        && lineage(old) != lineage(new) =>
                {
                    self.adopt(&new.name, hosts[&new.node]);
                    has_given_up = true;
                }
                (_, Object::Service(service)) => {
                    let configs = [&service.spec.update, &service.spec.rollback];
                    if configs.into_iter().flatten().any(|config| config.order == UpdateOrder::StartFirst) {
                        self.start_first.insert(service.spec.name.clone());
                    }
                }
                (_, Object::Task(task)) if task.status.state >= TaskState::Assigned => {
                    let Some(name) = volume_of(task).filter(|_| !self.given_up.contains(&task.id)) else { continue };
                    let data = self.data.entry(name).or_default();
                    data.assigned.insert(task.id, task.node.and_then(|node| hosts.get(&node).copied()));
                    data.is_known |= matches!(task.status.state, TaskState::Starting | TaskState::Running);
                }
                (_, Object::Volume(volume))
                    if by_user && (volume.is_released() || matches!(event, Event::Removed(_))) =>
                {
                    self.release(&volume.name);
                    has_given_up = true;
                }
                _other => {}
            }
        }
        has_given_up
    }

    /// What `host` has is the newest data by a user's decision.
    pub fn adopt(&mut self, name: &str, host: HostId) {
        let data = self.data.entry(name.to_owned()).or_default();
        self.given_up.extend(data.assigned.extract_if(.., |_, at| *at != Some(host)).map(|(task, _)| task));
        data.started.retain(|_, (at, ..)| *at == host);
        data.is_known = true;
        data.write(host);
    }

    /// The store has gone back to `view`. Returns whether that has lost all knowledge of a volume.
    pub fn recovered(&mut self, view: &View) -> bool {
        let names = self.data.keys().filter(|name| view.volume_by_name(name).is_none_or(|it| it.current.is_none()));
        let forgotten: Vec<String> = names.cloned().collect();
        let has_forgotten = !forgotten.is_empty();
        self.forgotten.extend(forgotten);
        self.data.values_mut().for_each(|data| data.reported.clear());
        self.reported(view);
        has_forgotten
    }

    /// The tasks that were given the volume on the host.
    pub fn tasks_on(&self, name: &str, host: HostId) -> Vec<TaskId> {
        let assigned = self.data.get(name).into_iter().flat_map(|data| &data.assigned);
        assigned.filter(|(_, at)| **at == Some(host)).map(|(task, _)| *task).collect()
    }

    /// The hosts that have the newest write.
    pub fn newest_holders(&self, name: &str) -> Vec<HostId> {
        let data = self.data.get(name).filter(|data| data.newest != 0 && !self.forgotten.contains(name));
        let copies = data.into_iter().flat_map(|data| data.on_disk.iter().filter(|(_, write)| **write == data.newest));
        copies.map(|(host, _)| *host).collect()
    }

    /// The write that a restored copy gets. No task may start on another copy once that is in place.
    pub fn newest(&self, name: &str) -> u64 {
        self.data.get(name).map_or(0, |data| data.newest)
    }

    /// Notes the volumes whose recorded copy `view` shows as written to.
    pub fn reported(&mut self, view: &View) {
        for record in view.volumes() {
            // The store takes a copy that cannot be read for a written one.
            let disk = view.disk(record.node).filter(|disk| !disk.unreadable.contains(&record.name));
            let copy = disk.and_then(|disk| disk.copies.get(&record.name));
            let has_data = copy
                .is_some_and(|copy| copy.content == CopyContent::Data && Some(copy.stamp.lineage) == lineage(record));
            if let Some(data) = self.data.get_mut(&record.name) {
                data.reported.extend(lineage(record).filter(|_| has_data));
            }
        }
    }

    pub fn was_reported(&self, name: &str, lineage: u64) -> bool {
        self.data.get(name).is_some_and(|data| data.reported.contains(&lineage))
    }

    pub fn is_forgotten(&self, name: &str) -> bool {
        self.forgotten.contains(name)
    }

    /// Sets the write that a host has, and returns the one that it had.
    pub fn replace(&mut self, name: &str, host: HostId, write: u64) -> u64 {
        self.data.get_mut(name).and_then(|data| data.on_disk.insert(host, write)).unwrap_or(0)
    }

    pub fn release(&mut self, name: &str) {
        self.given_up.extend(self.data.remove(name).into_iter().flat_map(|data| data.assigned.into_keys()));
    }

    /// The first writes to a volume are not protected if the host fails before it has reported the start.
    pub fn host_crashed(&mut self, host: HostId) {
        for data in self.data.values_mut().filter(|data| !data.is_known && data.on_disk.contains_key(&host)) {
            (data.newest, data.on_disk) = (0, BTreeMap::new());
        }
    }
}

impl Checks {
    /// A container starts on `host` and writes to its volume.
    pub fn starts_with_volume(&mut self, host: HostId, task: &Task) {
        let is_watched = |name: &String| !self.volumes.given_up.contains(&task.id) && !self.volumes.is_forgotten(name);
        let Some(name) = volume_of(task).filter(is_watched) else { return };
        self.check_promise(host, task, &name);
        let mut data = self.volumes.data.remove(&name).unwrap_or_default();
        let found = data.on_disk.get(&host).copied().unwrap_or(0);
        // The host has lost power and its disk just after the first start, and nobody knows that there was a write.
        let is_unreported = self.newest().volume_by_name(&name).is_none_or(|record| record.current.is_none());
        let is_repeated = data.started.len() == 1 && data.started.contains_key(&task.id);
        let cases = [("a disk was lost before its new volume was reported", is_unreported && is_repeated)];
        if data.newest != 0 && found != data.newest && !self.exemptions.excuse(cases) {
            let detail = format!("task {} on h{host} finds write {found} of {} in {name}", task.id, data.newest);
            self.fail(DATA_FOLLOWS, detail);
        }
        let slot = (host, task.service_name.clone(), task.slot);
        // A pod overlaps as its main service asks, unless that would give data of a sidecar's own two writers.
        let main = &task.spec.network_of;
        let is_shared = data.started.values().any(|(_, service, _)| service == main);
        let follows_main = self.volumes.start_first.contains(main) && (is_shared || !crate::data::writes(task));
        let may_overlap = follows_main || self.volumes.start_first.contains(&task.service_name);
        let conflicts = |other: &(HostId, String, u64)| other.0 != host || *other == slot && !may_overlap;
        if let Some((other, _)) = data.started.iter().find(|(id, other)| self.runs(**id) && conflicts(other)) {
            self.fail(ONE_WRITER, format!("task {} starts on h{host} while {other} uses {name}", task.id));
        }
        data.started.insert(task.id, slot);
        if crate::data::writes(task) {
            data.write(host);
        }
        self.volumes.data.insert(name, data);
    }

    /// The write that a copy from this host gets. A container that still runs there writes again, which outdates it.
    pub fn read_volume(&mut self, name: &str, from: HostId) -> u64 {
        let Some(mut data) = self.volumes.data.remove(name) else { return 0 };
        let found = data.on_disk.get(&from).copied().unwrap_or(0);
        if found > 0 && data.started.iter().any(|(task, (host, ..))| *host == from && self.runs(*task)) {
            data.write(from);
        }
        self.volumes.data.insert(name.to_owned(), data);
        found
    }
}

/// Starts a restore, and creates the backup target if need be.
pub fn restore(view: &View, name: &str, to: NodeId, now: WallTime) -> Result<Txn, Refusal> {
    let target = BackupTarget::new("target", TargetAccess::default());
    let source = RestoreSource { target: target.name.clone(), volume: name.to_owned(), ..RestoreSource::default() };
    let mut txn = control::backup::start_restore(view, &[(name.to_owned(), source)], to, now)?;
    txn.changes.extend(view.backup_target(target.id).is_none().then(|| Change::Create(target.into())));
    Ok(txn)
}

impl World {
    /// A user begins to move a volume, or now and then cancels a move, restores, adopts or releases a volume.
    pub fn word_volume(&mut self, host: HostId, view: &View) -> Option<Result<Txn, Refusal>> {
        let (now, rng) = (self.wall(host), &mut self.rng);
        let name = &view.volumes().choose(rng)?.name;
        Some(match rng.random_range(0..12) {
            11 => restore(view, name, view.nodes().choose(rng)?.id, now),
            10 => {
                let (node, copy) = view.copies(name).choose(rng)?;
                // The API asks the node for its stamp.
                let on_disk = self.check.disks.copies(*self.nodes.get(&node)?).remove(name)?;
                (on_disk.stamp == copy.stamp).then(|| control::volume::adopt(view, name, node, &copy.stamp, now))?
            }
            0 => control::volume::release(view, name, now),
            1 => control::volume::cancel_move(view, name, "cancelled", now),
            _ => control::volume::start_move(view, name, view.nodes().choose(rng)?.id, now),
        })
    }
}
