//! Builds the first state of a restored cluster from a backup and from what the surviving nodes run.
//!
//! A backup is older than the cluster it was taken of, so nodes may run tasks that it does not know. Such a task is
//! adopted if the backup would have created an identical one. Every other one is reported, because its node stops it
//! on rejoining.

mod volumes;

pub use swarm_model::restore::*;

use crate::model::*;
use crate::plan::is_current;
use crate::store::{Change, Conflict, Object, ObjectRef, Store, Txn, View};
use crate::trust::begin_gossip_rotation;
use crate::{NetworkId, NodeId, Sensitive, ServiceId, TaskId, WallTime};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

pub use crate::store::INDEX_GAP;

/// A node that outlived the managers, as it describes itself.
#[derive(Clone, Debug)]
pub struct Survivor {
    pub node: NodeId,
    pub hostname: String,
    /// Every task it has a record of.
    pub tasks: Vec<Arc<Task>>,
}

/// The result of [`restore()`].
#[derive(Debug)]
pub struct Restored {
    pub store: Store,
    /// Running tasks that are newer than the backup and keep running.
    pub adopted: usize,
    pub displaced: Vec<Displaced>,
}

/// The state of the cluster in `backup` with `manager`, a new node, as its only manager. The former managers become
/// workers, and since they know the gossip key, a rotation to the random `gossip_key` begins.
pub fn restore(
    backup: &View,
    manager: Node,
    survivors: &[Survivor],
    gossip_key: Sensitive<[u8; 32]>,
    now: WallTime,
) -> Result<Restored, Conflict> {
    // The lost nodes will never be upgraded, so the level must not wait for them.
    let backup = &Store::migrate(backup, now)?;
    let base = without_maintenance(backup, now)?;
    let mut changes: Vec<Change> = base.nodes().filter_map(|node| demoted(node)).collect();
    let spec = NodeSpec { manager_eligible: crate::managers::policy(backup).is_on(), ..manager.spec };
    changes.push(Change::Create(Node { spec, ..manager }.into()));
    let cluster = match begin_gossip_rotation(backup, gossip_key) {
        Some((_, Change::Replace(Object::Cluster(rotating)))) => Some(rotating),
        _ => backup.cluster().cloned(),
    };
    changes.extend(cluster.map(|mut cluster| {
        // They may have been used since the backup.
        Arc::make_mut(&mut cluster).single_use_tokens.clear();
        // Their moves are dropped, and their snapshots may not be the ones that are wanted now.
        Arc::make_mut(&mut cluster).restores.clear();
        Arc::make_mut(&mut cluster).held.clear();
        crate::control::backup::begin_epoch(Arc::make_mut(&mut cluster), now);
        Change::Replace(Object::Cluster(cluster))
    }));

    let mut tasks = Tasks::new(&base, survivors);
    let mut displaced = Vec::new();
    for (survivor, task) in newer_tasks(backup, survivors) {
        if let Err(reason) = tasks.adopt(survivor.node, task, now) {
            displaced.push(Displaced { task: task.name(), hostname: survivor.hostname.clone(), reason });
        }
    }
    displaced.extend(interrupted(backup, survivors, now));
    let adopted = tasks.adopted.len();
    changes.extend(tasks.obsolete.iter().filter_map(|id| backup.task(*id)).flat_map(|task| ended(task, now)));
    for task in tasks.adopted {
        // The backup may have it as a task that still waits for a node.
        changes.extend([Change::Delete(ObjectRef::Task(task.id)), Change::Create(Object::Task(task))]);
    }
    changes.extend(volumes::update_records(backup, survivors));
    changes.extend(backup.monitor().map(|record| Change::Replace(record.after_recovery(now).into())));
    changes.extend(crate::control::backup::pause_targets(backup));
    changes.extend(backup.services().filter_map(|service| crate::schedule::restored(service, now)));

    let mut store = Store::from_view(base.clone());
    let index = backup.index().checked_add(INDEX_GAP);
    let index = index.ok_or_else(|| Conflict::Refused(crate::spec::Refusal::Invalid("log index overflow".into())))?;
    store.apply(index, 0, &Txn { wall: now, changes, ..Txn::default() })?;
    Ok(Restored { store, adopted, displaced })
}

/// The backup with its maintenance run cancelled, and the node that the run had drained in service again.
fn without_maintenance(backup: &View, now: WallTime) -> Result<View, Conflict> {
    let mut store = Store::from_view(backup.clone());
    let cancel = crate::control::maintenance::abandon(backup, "the cluster was restored from a backup", now);
    if let Some((txn, index)) = cancel.zip(backup.index().checked_add(1)) {
        store.apply(index, 0, &txn)?;
    }
    Ok(store.view())
}

fn demoted(node: &Node) -> Option<Change> {
    let spec = NodeSpec { role: NodeRole::Worker, ..node.spec.clone() };
    let worker = Node { spec, raft: None, ..node.clone() };
    (worker != *node).then(|| Change::Replace(worker.into()))
}

/// Ended and not deleted: a task's history tells where its volumes are.
fn ended(task: &Task, now: WallTime) -> [Change; 2] {
    let message = "ended after the backup was taken".to_owned();
    let status = TaskStatus { state: TaskState::Shutdown, timestamp: now, message, ..task.status.clone() };
    [Change::TaskDesired { task: task.id, desired: TaskState::Shutdown }, Change::TaskStatus { task: task.id, status }]
}

fn is_running(task: &Task) -> bool {
    task.is_wanted() && matches!(task.status.state, TaskState::Starting | TaskState::Running)
}

/// Whether the task was created or placed after the backup.
fn is_newer(backup: &View, task: &Task) -> bool {
    match backup.task(task.id) {
        Some(known) => known.status.state < TaskState::Assigned,
        // An older one was given up before the backup, while its node was cut off.
        None => task.meta.created.index > backup.index(),
    }
}

/// The running tasks that were created or placed after the backup, newest first.
fn newer_tasks<'a>(backup: &View, survivors: &'a [Survivor]) -> Vec<(&'a Survivor, &'a Task)> {
    let all = survivors.iter().flat_map(|survivor| survivor.tasks.iter().map(move |task| (survivor, &**task)));
    let mut newer: Vec<_> = all.filter(|(_, task)| is_running(task) && is_newer(backup, task)).collect();
    newer.sort_by_key(|(_, task)| std::cmp::Reverse(task.meta.created.index));
    newer
}

/// Tasks of later specs whose container was lost, as in a power cut. The lost cluster would have started them again.
fn interrupted(backup: &View, survivors: &[Survivor], now: WallTime) -> Vec<Displaced> {
    let all = survivors.iter().flat_map(|survivor| survivor.tasks.iter().map(move |task| (survivor, &**task)));
    let mut all: Vec<_> = all.collect();
    all.sort_by_key(|(_, task)| task.meta.created.index);
    let newest: BTreeMap<_, _> = all.into_iter().map(|one| ((one.1.service, slot_of(one.1)), one)).collect();
    let is_interrupted = |task: &Task| task.is_wanted() && !is_running(task) && is_newer(backup, task);
    let displaced = |(survivor, task): (&Survivor, &Task)| {
        let reason = as_in_backup(backup, survivor.node, task, now).err()?;
        let is_lost = matches!(reason, Mismatch::UnknownNode | Mismatch::UnknownService | Mismatch::OtherSpec);
        (is_lost && task.job_iteration.is_none()).then(|| Displaced {
            task: task.name(),
            hostname: survivor.hostname.clone(),
            reason,
        })
    };
    newest.into_values().filter(|(_, task)| is_interrupted(task)).filter_map(displaced).collect()
}

/// A replica: a numbered slot, or the node of a global task.
type Slot = (u64, Option<NodeId>);
type Address = (NetworkId, IpAddr);

fn slot_of(task: &Task) -> Slot {
    (task.slot, task.node.filter(|_| task.slot == 0))
}

fn addresses(attachments: &[TaskAttachment]) -> impl Iterator<Item = Address> {
    attachments.iter().flat_map(|attachment| attachment.addrs().map(|addr| (attachment.network, addr)))
}

/// The backup's unfinished tasks while newer ones take their slots and addresses.
struct Tasks<'a> {
    backup: &'a View,
    /// Tasks that a survivor runs. They are never displaced.
    running: BTreeSet<TaskId>,
    slots: BTreeMap<ServiceId, BTreeMap<Slot, Vec<TaskId>>>,
    /// `None`: held by something other than a task.
    holders: BTreeMap<Address, Option<TaskId>>,
    obsolete: BTreeSet<TaskId>,
    adopted: Vec<Arc<Task>>,
}

impl<'a> Tasks<'a> {
    fn new(backup: &'a View, survivors: &[Survivor]) -> Self {
        let (mut running, mut obsolete) = (BTreeSet::new(), BTreeSet::new());
        for survivor in survivors {
            let records: BTreeMap<_, _> = survivor.tasks.iter().map(|task| (task.id, task)).collect();
            for task in backup.tasks_of_node(survivor.node).filter(|task| !task.status.state.is_terminal()) {
                match records.get(&task.id) {
                    _ if task.status.state < TaskState::Assigned => {}
                    Some(record) if is_running(record) => drop(running.insert(task.id)),
                    Some(_) => {}
                    // It ended and was cleaned up since. Left running, it would be reported lost, as a failure.
                    None => drop(obsolete.insert(task.id)),
                }
            }
        }
        let mut tasks =
            Self { backup, running, slots: BTreeMap::new(), holders: BTreeMap::new(), obsolete, adopted: Vec::new() };
        for task in backup.tasks().filter(|task| !task.status.state.is_terminal()) {
            if !tasks.obsolete.contains(&task.id) {
                tasks.occupy(task);
            }
        }
        let vips = backup.services().flat_map(|service| service.endpoint.all_vips());
        let vips = vips.flat_map(|vip| vip.addrs().map(|addr| (vip.network, addr)));
        let containers = backup.attachments().flat_map(|container| addresses(&container.addresses));
        tasks.holders.extend(vips.chain(containers).map(|address| (address, None)));
        tasks
    }

    fn occupy(&mut self, task: &Task) {
        self.holders.extend(addresses(&task.attachments).map(|address| (address, Some(task.id))));
        if task.is_wanted() {
            self.slots.entry(task.service).or_default().entry(slot_of(task)).or_default().push(task.id);
        }
    }

    fn adopt(&mut self, node: NodeId, reported: &Task, now: WallTime) -> Result<(), Mismatch> {
        let (service, task) = as_in_backup(self.backup, node, reported, now)?;
        let slots = self.slots.entry(service.id).or_default();
        let mut rivals = slots.get(&slot_of(&task)).cloned().unwrap_or_default();
        let counted = self.backup.main_of(service).map_or(service, |main| main);
        let is_full = counted.wanted_replicas().is_some_and(|replicas| slots.len() as u64 >= replicas);
        let is_taken = rivals.iter().any(|id| self.running.contains(id)) || self.running.contains(&task.id);
        if is_taken || (rivals.is_empty() && is_full) {
            return Err(Mismatch::NoSlot);
        }
        for address @ (network, addr) in addresses(&task.attachments) {
            let mut subnets = self.backup.network(network).into_iter().flat_map(|network| network.subnets());
            if !subnets.any(|subnet| subnet.net.contains(&addr) && subnet.gateway != addr) {
                return Err(Mismatch::Address);
            }
            match self.holders.get(&address) {
                Some(Some(holder)) if !self.running.contains(holder) => rivals.push(*holder),
                Some(_) => return Err(Mismatch::Address),
                None => {}
            }
        }
        // The lost cluster gave their slot or address to this task, so they had ended by then.
        self.obsolete.extend(rivals);
        self.running.insert(task.id);
        self.occupy(&task);
        self.adopted.push(Arc::new(task));
        Ok(())
    }
}

/// The task that the backup's service would have in place of `reported`. Its spec comes from the backup, so that a
/// node cannot obtain secrets by reporting a spec of its own.
fn as_in_backup<'a>(
    backup: &'a View,
    node: NodeId,
    reported: &Task,
    now: WallTime,
) -> Result<(&'a Service, Task), Mismatch> {
    let host = backup.node(node).ok_or(Mismatch::UnknownNode)?;
    let service = backup.service(reported.service).filter(|service| !service.removing);
    let service = service.ok_or(Mismatch::UnknownService)?;
    if service.spec.mode.is_job() {
        return Err(Mismatch::Job);
    }
    // Equal version numbers would be taken as proof of equal specs.
    let compared = Task { node: Some(node), spec_version: !service.spec_version, ..reported.clone() };
    if !is_current(backup, service, &compared) || service.spec.mode.is_global() != (reported.slot == 0) {
        return Err(Mismatch::OtherSpec);
    }
    if host.spec.availability == Availability::Drain || !crate::constraint::fits(&service.spec.task.placement, host) {
        return Err(Mismatch::Placement);
    }
    let mut task = Task {
        node: Some(node),
        spec_version: service.spec_version,
        service_name: service.spec.name.clone(),
        service_labels: service.spec.labels.clone(),
        status: reported.status.clone(),
        attachments: reported.attachments.clone(),
        on_host_network: reported.on_host_network,
        network_of: reported.network_of,
        restricted_image: reported.restricted_image,
        compose: service.spec.compose.clone(),
        paused: service.paused.is_some(),
        host_ports: reported.host_ports.clone(),
        assigned_resources: reported.assigned_resources.clone(),
        up_since: reported.is_container_up().then_some(now),
        ..Task::new(reported.id, service.id, reported.slot, Arc::new(service.spec.task.clone()))
    };
    task.status.bound();
    Ok((service, task))
}

#[cfg(test)]
mod tests;
