//! Faults after which the store and the disks disagree: forced recovery, restore, rejoining and lost directories.
//!
//! All invariants stay on. A recovery gives up committed writes, so the checks forget those, and
//! [exempt](crate::exemptions) the tasks that it has changed.

use crate::check::Checks;
use crate::disk::Disk;
use crate::faults::Fault;
use crate::host::address;
use crate::net::HostId;
use crate::record::Records;
use crate::settings::{SECOND, Trouble};
use crate::submit::For;
use crate::table::Source;
use crate::world::World;
use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use swarm_core::consensus::bootstrap_at;
use swarm_core::model::*;
use swarm_core::restore::{Survivor, restore};
use swarm_core::store::{Change, Event, Object, Store, Txn, View};
use swarm_core::{NodeId, Sensitive, control, copies};

pub const RECORD_FOLLOWS: &str = "a volume's record comes to stand for its newest data";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    ForceNewCluster,
    Restore,
}

#[derive(Debug, Default)]
pub struct Recovery {
    /// States that a recovery may go back to. None is from before a user has released or adopted a volume.
    pub checkpoints: Vec<View>,
    /// The new node of each host that is joining again.
    joining: BTreeMap<NodeId, HostId>,
    /// The volumes whose record a recovery has changed or dropped.
    pub rewound: BTreeSet<String>,
    /// Whether there was one of this module's faults.
    pub has_happened: bool,
}

impl Recovery {
    pub fn went_back(&mut self, lost: &View, view: &View) {
        self.checkpoints.clear();
        self.has_happened = true;
        let is_changed =
            |old: &&Arc<Volume>| view.volume(old.id).is_none_or(|new| new.node != old.node) || old.moving.is_some();
        self.rewound.extend(lost.volumes().filter(is_changed).map(|volume| volume.name.clone()));
    }
}

fn new_node(id: NodeId, host: HostId, role: NodeRole) -> Node {
    Node {
        id,
        meta: Meta::default(),
        spec: NodeSpec { role, ..NodeSpec::default() },
        description: None,
        status: NodeStatus { addr: Some(address(host)), ..NodeStatus::default() },
        raft: None,
        certificate_role: role,
    }
}

impl Checks {
    /// Follows an entry that no user has written. If a recovery interrupts a move before its seal, only the store knows
    /// that the source is outdated. So no later recovery goes back to before it found that out.
    pub fn records_followed(&mut self, events: &[Event]) {
        for event in events {
            let Event::Updated { old: Object::Volume(old), new: Object::Volume(new) } = event else { continue };
            let Some(current) = new.current.as_ref().filter(|_| old.node != new.node && old.moving.is_none()) else {
                continue;
            };
            let is_unsealed = |host: &HostId| {
                let copy = self.disks.copies(*host).remove(&new.name).filter(|_| *host != self.hosts[&new.node]);
                copy.is_some_and(|it| it.stamp.lineage == current.lineage && it.stamp.handover.is_none())
            };
            if self
                .exemptions
                .excuse([("a record has left a copy that is not sealed", self.hosts.values().any(is_unsealed))])
            {
                self.recovery.checkpoints.clear();
            }
        }
    }

    pub fn take_checkpoint(&mut self) {
        let view = self.newest().clone();
        self.recovery.checkpoints.push(view);
    }
}

impl World {
    /// Now and then one of this module's faults. Returns whether there was one.
    pub fn disagreement(&mut self) -> bool {
        self.complete_rejoins();
        if self.settings.trouble == Trouble::Data && self.chance(25) && self.miss_a_move() {
            return true;
        }
        let host = self.rng.random_range(0..self.hosts.len());
        let checkpoint = self.check.recovery.checkpoints.choose(&mut self.rng).cloned();
        self.check.take_checkpoint();
        match (self.draw(0, 16), checkpoint) {
            (0..2, Some(view)) => self.recover(&view, Method::ForceNewCluster),
            (2, Some(view)) => self.recover(&view, Method::Restore),
            (3..5, _) => self.begin_rejoin(host),
            (5..7, _) => {
                let lasts = self.draw(SECOND, 15 * SECOND);
                self.begin_fault(Fault::Directories(host), lasts);
            }
            (7, _) => {
                let lasts = self.draw(SECOND, 15 * SECOND);
                self.begin_fault(Fault::Unreadable(host), lasts);
            }
            _ => return false,
        }
        true
    }

    /// Goes back to before a volume's move, while the host that has its data is down. Returns whether there was one.
    fn miss_a_move(&mut self) -> bool {
        let now = self.check.newest();
        let moved = |old: &View| {
            old.volumes().find_map(|it| now.volume(it.id).map(|new| new.node).filter(|new| *new != it.node))
        };
        let missed = self
            .check
            .recovery
            .checkpoints
            .iter()
            .filter_map(|old| Some((old.clone(), *self.nodes.get(&moved(old)?)?)));
        let Some((old, holder)) = missed.choose(&mut self.rng) else { return false };
        self.recover(&old, Method::ForceNewCluster);
        let lasts = self.draw(10 * SECOND, 40 * SECOND);
        self.begin_fault(Fault::Host(holder), lasts);
        true
    }

    /// The host restarts without the disk that has its volumes.
    pub fn lose_directories(&mut self, host: HostId) {
        self.check.recovery.has_happened = true;
        self.note(&format!("h{host} loses its volumes"));
        self.crash_host(host);
        self.check.disks.hide(host, true);
        self.start_host(host);
    }

    pub fn return_directories(&mut self, host: HostId) {
        self.check.disks.hide(host, false);
        self.check.disks.set_unreadable(host, false);
        self.volumes_changed(host);
    }

    /// Asks for a new node for a host that is no manager.
    pub fn begin_rejoin(&mut self, host: HostId) {
        let Some(leader) = self.leader().filter(|_| self.hosts[host].certificate == NodeRole::Worker) else { return };
        let id = NodeId::random(&mut self.rng);
        self.check.recovery.has_happened = true;
        self.check.recovery.joining.insert(id, host);
        self.check.knows(id, host);
        let changes = vec![Change::Create(new_node(id, host, NodeRole::Worker).into())];
        let txn = Txn { wall: self.wall(leader), changes, ..Txn::default() };
        self.submit(leader, txn, Source::User, For::Nobody, 6 * SECOND);
    }

    /// The hosts whose new node is committed leave and join as that node. Returns whether none is left.
    pub fn complete_rejoins(&mut self) -> bool {
        for (id, host) in self.check.recovery.joining.clone() {
            if self.check.newest().node(id).is_some() {
                self.check.recovery.joining.remove(&id);
                if self.hosts[host].certificate == NodeRole::Worker && !self.hosts[host].stays_down {
                    self.change_node(host, id);
                    self.start_host(host);
                }
            }
        }
        self.check.recovery.joining.is_empty()
    }

    /// Stops the host, which keeps nothing of its node but its volumes.
    fn change_node(&mut self, host: HostId, id: NodeId) {
        self.note(&format!("h{host} becomes node {id:.8}"));
        self.crash_host(host);
        self.nodes.remove(&std::mem::replace(&mut self.hosts[host].node, id));
        self.nodes.insert(id, host);
        self.check.knows(id, host);
        self.hosts[host].records = Records::default();
    }

    /// All managers lose their state. One of them makes a new cluster of `old`.
    pub fn recover(&mut self, old: &View, method: Method) {
        let managers = old.nodes().filter(|node| node.raft.is_some()).filter_map(|node| self.nodes.get(&node.id));
        let Some(host) = managers.copied().choose(&mut self.rng) else { return };
        self.note(&format!("h{host} recovers the cluster as of {} by {method:?}", old.index()));
        let lost: Vec<HostId> = (0..self.hosts.len()).filter(|it| self.hosts[*it].raft_id.is_some()).collect();
        for manager in lost.iter().copied().chain([host]) {
            self.crash_daemon(manager);
            self.forget_manager(manager);
        }
        let store = self.recovered_store(old, host, method);
        let (view, node, raft_id) = (store.view(), self.hosts[host].node, self.number() << 8 | 1);
        self.check.go_back_to(&view, crate::manager::state_hash(&store));
        let state = self.tables.pack(&store);
        let here = &mut self.hosts[host];
        (here.raft_id, here.joined, here.certificate) = (Some(raft_id), true, NodeRole::Manager);
        here.disk = Disk::holding(bootstrap_at(view.index(), raft_id, node, state));
        self.recall(node);
        self.start_host(host);
        lost.into_iter().for_each(|manager| self.start_daemon(manager));
    }

    /// Tells all hosts of the new manager. The daemon repeats that until each has a session.
    fn recall(&mut self, manager: NodeId) {
        for host in &mut self.hosts {
            host.known.insert(manager);
            host.daemon.iter_mut().for_each(|daemon| daemon.book.set_leader(manager));
        }
    }

    fn recovered_store(&mut self, old: &View, host: HostId, method: Method) -> Store {
        let now = self.wall(host);
        if method == Method::ForceNewCluster {
            let mut store = Store::from_view(old.clone());
            let applied =
                store.apply(old.index() + 1, 1, &control::only_manager(old, self.hosts[host].node, None, now));
            assert!(applied.is_ok(), "a forced recovery: {applied:?}");
            return store;
        }
        let id = NodeId::random(&mut self.rng);
        self.change_node(host, id);
        let responds = |other: &HostId| self.hosts[*other].daemon.is_some() && self.net.is_linked(host, *other);
        let survivor = |other: HostId| {
            let there = &self.hosts[other];
            Survivor { node: there.node, hostname: format!("host{other}"), tasks: there.records.tasks() }
        };
        let survivors: Vec<Survivor> = (0..self.hosts.len()).filter(responds).map(survivor).collect();
        match restore(old, new_node(id, host, NodeRole::Manager), &survivors, Sensitive::new([9; 32]), now) {
            Ok(restored) => restored.store,
            Err(conflict) => panic!("a restore: {conflict}"),
        }
    }

    /// Whether a recovery has brought back voters that no longer exist, or too few are left of those that it has.
    pub fn has_lost_quorum(&self) -> bool {
        let view = self.check.newest();
        let voters = view.nodes().filter(|node| node.raft.is_some_and(|raft| raft.voter));
        let is_up = |node: &&Arc<Node>| self.nodes.get(&node.id).is_some_and(|host| self.hosts[*host].daemon.is_some());
        let (up, down): (Vec<_>, Vec<_>) = voters.partition(is_up);
        self.check.recovery.has_happened && up.len() <= down.len()
    }

    /// Why the cluster has not come to terms with its disks yet.
    pub fn disagreements(&mut self) -> Vec<String> {
        self.complete_rejoins();
        if let Some(leader) = self.leader() {
            self.recall(self.hosts[leader].node);
        }
        let view = self.check.newest().clone();
        let is_member =
            |host: &HostId| self.hosts[*host].daemon.is_some() && view.node(self.hosts[*host].node).is_some();
        let mut found: Vec<String> = Vec::new();
        found.extend(copies::awaited(&view).map(|node| format!("node {node:.8} has not reported")));
        for record in view.volumes().filter(|record| record.moving.is_none()) {
            let holders = self.check.volumes.newest_holders(&record.name);
            let is_right = self.nodes.get(&record.node).is_some_and(|host| holders.contains(host));
            let problem = copies::problem(&view, record);
            let is_delivered = |host: &HostId| {
                self.check.disks.copies(*host).get(&record.name).is_some_and(|it| it.stamp.origin == CopyOrigin::Move)
            };
            // With its source gone or unreachable, a delivered copy looks like that of a cancelled move.
            let is_offered = problem.as_ref().is_some_and(|it| it.contains("a copy from a move"));
            let is_sealed = |host: &HostId| {
                self.check.disks.copies(*host).get(&record.name).is_some_and(|it| it.stamp.handover.is_some())
            };
            // The recorded node's host may have joined again as another node.
            let is_at_home = self.check.hosts.get(&record.node).is_some_and(|host| holders.contains(host));
            let cases = [
                // Only the lost writes to the store said that the move was cancelled, and its target's copy is gone.
                ("a recovery has forgotten that a move was cancelled", is_at_home && holders.iter().all(is_sealed)),
                ("a user has to adopt a delivered copy", is_offered && holders.iter().all(is_delivered)),
                ("the newest data is on a host that is down or no member", !holders.iter().all(is_member)),
            ];
            if !holders.is_empty() && (!is_right || problem.is_some()) && !self.check.exemptions.excuse(cases) {
                found.push(format!(
                    "{} is recorded on {:.8}, and on {holders:?}: {problem:?}",
                    record.name, record.node
                ));
            }
        }
        found
    }
}

impl Checks {
    /// Follows a committed entry in which a record takes the restored copy that it finds on its own node.
    ///
    /// A restore on another host counts only once it has finished. But a recovery may forget both the restore and the move
    /// that had taken the volume away from its target. The copy then looks like one that was restored in place.
    pub fn restores_found(&mut self, events: &[Event]) {
        for event in events {
            let Event::Updated { old: Object::Volume(old), new: Object::Volume(new) } = event else { continue };
            let Some((before, after)) = old.current.as_ref().zip(new.current.as_ref()) else { continue };
            let is_replaced = old.node == new.node && old.moving.is_none() && after.parent == before.lineage;
            if !self.recovery.has_happened || !is_replaced {
                continue;
            }
            let host = self.hosts[&new.node];
            let is_restored = |copy: &HeldCopy| copy.stamp.is_restored && copy.stamp.lineage == after.lineage;
            let has_older_data = self.disks.copies(host).get(&new.name).is_some_and(is_restored)
                && !self.volumes.newest_holders(&new.name).contains(&host);
            if self.exemptions.excuse([("a recovery has forgotten a restore that was being installed", has_older_data)])
            {
                self.volumes.adopt(&new.name, host);
                self.recovery.checkpoints.clear();
            }
        }
    }
}
