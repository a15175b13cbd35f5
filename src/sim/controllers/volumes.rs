//! The nodes' side of volume moves and reservations (`runtime::volumes::transfer`), and users who prune volumes.

use super::{Executor, Leader, Progress, ResponseOf, send};
use crate::mutate::Mutation;
use crate::net::HostId;
use crate::settings::{MS, SECOND};
use crate::stream::{Frame, Side};
use crate::world::{Wake, World};
use std::collections::{BTreeMap, BTreeSet};
use swarm_core::backup::restore::gate;
use swarm_core::controller::{CallError, CallErrorKind};
use swarm_core::model::{
    Copies, CopyContent, CopyMismatch, CopyOrigin, CopyStamp, HeldCopy, NodeState, Task, VolumeScan,
};
use swarm_core::store::View;
use swarm_core::volume_move::mover::{Mover, Request, Response};
use swarm_core::volume_move::reserver::{Reserver, SendList};
use swarm_core::volume_move::{
    Arrival, Expected, Inventory, Pass, Reservations, TicketError, TicketSlot, VolumeCopy, plan,
};
use swarm_core::{DiskId, NodeId, TaskId};

pub const NEWER_KEPT: &str = "an install never replaces newer data";
pub const LIVE_KEPT: &str = "a volume's live copy is never pruned";

/// Kinds of messages that scripts hold.
pub const LAST_PASS: &str = "a last pass";
pub const LIST: &str = "a list of volumes";

/// The volumes of all hosts. Their content is in [`crate::volumes`].
#[derive(Debug, Default)]
pub struct Disks {
    hosts: BTreeMap<HostId, Disk>,
    /// Volumes that were released, or had no service, at some time. Pruning may rightly remove them.
    abandoned: BTreeSet<String>,
    /// By volume, the index at which a user last adopted a copy.
    adopted_at: BTreeMap<String, u64>,
}

#[derive(Debug, Default)]
struct Disk {
    directories: BTreeMap<String, Directory>,
    reservations: Reservations,
    /// Reading its volumes fails.
    is_unreadable: bool,
}

/// What a host has under one name.
#[derive(Debug, Default)]
struct Directory {
    /// `None`: there is no such directory.
    stamp: Option<CopyStamp>,
    /// Its disk is missing.
    is_hidden: bool,
    /// It was hidden, pruned or replaced at some time.
    was_gone: bool,
    /// It has project files and nothing else.
    is_unwritten: bool,
    /// The ID of a move.
    installed_by: Option<String>,
    was_reserved: bool,
    /// Each container that was ever given the volume.
    users: Vec<TaskId>,
    /// The pass that may write to the staged copy.
    pass: Option<u64>,
    ready: TicketSlot<Staged>,
}

#[derive(Debug)]
struct Staged {
    write: u64,
    is_unwritten: bool,
    /// The length of [`Directory::users`] when the ticket was issued.
    users: usize,
}

impl Disks {
    fn directory(&mut self, host: HostId, name: &str) -> &mut Directory {
        self.hosts.entry(host).or_default().directories.entry(name.to_owned()).or_default()
    }

    /// What the host would report.
    pub fn copies(&self, host: HostId) -> Copies {
        let directories = self.hosts.get(&host).into_iter().flat_map(|disk| &disk.directories);
        let held = |directory: &Directory| {
            let stamp = directory.stamp.clone()?;
            let is_empty = stamp.origin == CopyOrigin::Image || directory.is_unwritten;
            Some(HeldCopy {
                content: if is_empty { CopyContent::Empty } else { CopyContent::Data },
                stamp,
                disowned: false,
            })
        };
        let visible = directories.filter(|(_, directory)| !directory.is_hidden);
        visible.filter_map(|(name, directory)| Some((name.clone(), held(directory)?))).collect()
    }

    pub fn is_unreadable(&self, host: HostId) -> bool {
        self.hosts.get(&host).is_some_and(|disk| disk.is_unreadable)
    }

    pub fn set_unreadable(&mut self, host: HostId, is_unreadable: bool) {
        self.hosts.entry(host).or_default().is_unreadable = is_unreadable;
    }

    /// Takes the host's volumes away, or gives back those that were not created anew.
    pub fn hide(&mut self, host: HostId, is_hidden: bool) {
        let directories = self.hosts.entry(host).or_default().directories.values_mut();
        for directory in directories {
            directory.is_hidden = is_hidden && directory.stamp.is_some();
            directory.was_gone |= is_hidden;
        }
    }

    /// Whether the host has had the volume since a task there first used it.
    pub fn has_always_had(&self, host: HostId, name: &str) -> bool {
        let directory = self.hosts.get(&host).and_then(|disk| disk.directories.get(name));
        directory.is_some_and(|it| it.stamp.is_some() && !it.was_gone && !it.users.is_empty())
    }

    /// Follows a committed entry.
    pub fn applied(&mut self, before: &View, after: &View) {
        let volumes = before.volumes().chain(after.volumes());
        let abandoned =
            volumes.filter(|it| after.volume(it.id).is_none() || after.service_by_name(&it.owner).is_none());
        self.abandoned.extend(abandoned.map(|volume| volume.name.clone()));
        // A released copy that a user adopts is unprotected until its node gets the next list.
        let adopted =
            |view: &View, id| Some(view.volume(id)?.current.as_ref()?.adopted).filter(|lineage| *lineage != 0);
        for volume in
            after.volumes().filter(|it| adopted(after, it.id).is_some_and(|new| adopted(before, it.id) != Some(new)))
        {
            self.adopted_at.insert(volume.name.clone(), after.index());
            for disk in self.hosts.values_mut().filter(|disk| !disk.reservations.names.contains(&volume.name)) {
                if let Some(directory) = disk.directories.get_mut(&volume.name) {
                    (directory.was_reserved, directory.installed_by) = (false, None);
                }
            }
        }
    }
}

#[derive(Default)]
pub struct Moves {
    skips_next_read: bool,
}

impl Executor for Moves {
    type Controller = Mover;

    fn execute(&mut self, world: &mut World, leader: Leader, request: Request) -> Progress<ResponseOf<Self>> {
        let mutation = world.settings.mutation;
        match request {
            Request::Expect { .. } if mutation == Some(Mutation::SkipReservation) => Progress::Done(Ok(Response::Done)),
            Request::Expect { node, expected } => send("a reservation", node, move |world, host| {
                world.apply_list(host, expected);
                Ok(Response::Done)
            }),
            Request::Standby(request) => {
                super::standbys::Rounds.execute(world, leader, request).map(|reply| reply.map(Response::Standby))
            }
            Request::FetchImage { node, .. } => send("an image to fetch", node, |_, _| Ok(Response::Done)),
            Request::Inspect { node, name } => send("an inspection", node, |world, host| {
                Ok(Response::Inspected { name, inventory: world.inventory(host) })
            }),
            Request::Pass { from, to, name, arrival, last } => {
                self.skips_next_read = last && mutation == Some(Mutation::SkipReadAfterTickets);
                let pass = PassInFlight { id: world.number(), from, to, name, last };
                let kind = if last { LAST_PASS } else { "a live pass" };
                Progress::Send(kind, to, Box::new(move |world, host| pass.begin(world, host, &arrival)))
            }
            Request::Restore { node, stage } => send("a restore", node, move |world, host| {
                // Without backups, a restore stands for one of the newest data.
                let write = match stage.snapshot.as_str() {
                    "" => Some(world.check.volumes.newest(&stage.name)),
                    id => world.check.target.write_of(&stage.location, id),
                };
                world.stage(host, stage.name, &stage.move_id, write)
            }),
            Request::Promote { node, name, move_id, promotion } => send("a promotion", node, move |world, host| {
                let write = world.stage_standby(host, &name, &move_id, &promotion);
                world.stage(host, name, &move_id, write)
            }),
            Request::Convert { .. } => unreachable!("no simulated user upgrades a database"),
            Request::Undelete { node, name, move_id, id } => send("an undelete", node, move |world, host| {
                let write = world.check.trash.stage(host, &name, &id);
                world.stage(host, name, &move_id, write)
            }),
            Request::Seal { .. } if mutation == Some(Mutation::SkipSeal) => Progress::Done(Ok(Response::Done)),
            Request::Seal { node, name, seal } => send("a seal", node, move |world, host| {
                if !world.check.disks.copies(host).get(&name).is_some_and(|copy| seal.applies_to(&copy.stamp)) {
                    return failure(node, CallErrorKind::Conflict);
                }
                world.set_stamp(host, &name, seal.stamp);
                Ok(Response::Done)
            }),
            Request::Install { node, name, mut arrival, ticket } => send("an install", node, move |world, host| {
                let is_late = world.check.newest().volume_by_name(&name).is_some_and(|record| record.moving.is_none());
                arrival.stamp.take_if(|_| is_late && mutation == Some(Mutation::SkipReadAfterTickets));
                world
                    .install(host, &name, arrival, &ticket)
                    .map_or_else(|kind| failure(node, kind), |()| Ok(Response::Done))
            }),
        }
    }

    fn lost(error: CallError) -> ResponseOf<Self> {
        Err(error)
    }

    fn distort(&mut self, mutation: Mutation, view: View) -> View {
        super::standbys::distort(mutation, view)
    }

    fn skips_read(&mut self) -> bool {
        std::mem::take(&mut self.skips_next_read)
    }
}

fn failure(node: NodeId, kind: CallErrorKind) -> ResponseOf<Moves> {
    Err(CallError { node, kind, message: format!("{kind:?}") })
}

/// A pass goes to the target, to the source, and to the target again. Anything may happen in between.
struct PassInFlight {
    id: u64,
    from: NodeId,
    to: NodeId,
    name: String,
    last: bool,
}

impl PassInFlight {
    fn begin(self, world: &mut World, target: HostId, arrival: &Arrival) -> Progress<ResponseOf<Moves>> {
        let is_replaceable = world.is_replaceable(target, &self.name, arrival);
        let directory = world.check.disks.directory(target, &self.name);
        if !directory.is_hidden && directory.installed_by.as_ref() == Some(&arrival.move_id) {
            return Progress::Done(Ok(Response::Done));
        }
        if !is_replaceable {
            return Progress::Done(failure(self.to, CallErrorKind::Conflict));
        }
        directory.ready.begin_pass();
        directory.pass = Some(self.id);
        Progress::Send("an index", self.from, Box::new(|world, source| self.read(world, source)))
    }

    fn read(self, world: &mut World, source: HostId) -> Progress<ResponseOf<Moves>> {
        match world.inventory(source).copies.get(&self.name) {
            _ if world.check.disks.is_unreadable(source) => Progress::Done(failure(self.from, CallErrorKind::Failed)),
            None => Progress::Done(failure(self.from, CallErrorKind::NotFound)),
            Some(copy) if copy.in_use && self.last => Progress::Done(failure(self.from, CallErrorKind::Conflict)),
            Some(_) => {
                let is_unwritten = world.check.disks.directory(source, &self.name).is_unwritten;
                let content = (world.check.read_volume(&self.name, source), is_unwritten);
                send("volume data", self.to, move |world, target| self.receive(world, target, content))
            }
        }
    }

    fn receive(self, world: &mut World, target: HostId, (write, is_unwritten): (u64, bool)) -> ResponseOf<Moves> {
        // Large enough that some moves need several live passes.
        let mut pass = Pass { data_bytes: world.draw(0, 24 << 20), ..Pass::default() };
        let directory = world.check.disks.directory(target, &self.name);
        if directory.pass.take_if(|current| *current == self.id).is_none() {
            return failure(self.to, CallErrorKind::Unavailable);
        }
        if self.last {
            directory.ready.issue(self.id.into(), Staged { write, is_unwritten, users: directory.users.len() });
            pass.ticket = self.id.to_string();
        }
        Ok(Response::Copied { name: self.name, pass })
    }
}

#[derive(Default)]
pub struct Lists;

impl Executor for Lists {
    type Controller = Reserver;

    fn execute(&mut self, world: &mut World, _: Leader, mut list: SendList) -> Progress<ResponseOf<Self>> {
        list.expected.version.take_if(|_| world.settings.mutation == Some(Mutation::DropListVersion));
        if world.settings.mutation == Some(Mutation::ReserveRecordedOnly) {
            let view = world.check.newest();
            list.expected.reserved.retain(|name| {
                view.volume_by_name(name).is_some_and(|record| record.node == list.node || record.moving.is_some())
            });
        }
        send(LIST, list.node, move |world, host| {
            world.apply_list(host, list.expected);
            Ok(list.inventory.then(|| world.inventory(host)))
        })
    }

    fn lost(error: CallError) -> ResponseOf<Self> {
        Err(error)
    }
}

impl World {
    /// The pass of a restore or a promotion, which has found this write.
    fn stage(&mut self, host: HostId, name: String, move_id: &str, write: Option<u64>) -> ResponseOf<Moves> {
        let (ticket, Some(write)) = (self.number(), write) else {
            return failure(self.hosts[host].node, CallErrorKind::NotFound);
        };
        let directory = self.check.disks.directory(host, &name);
        if !directory.is_hidden && directory.installed_by.as_deref() == Some(move_id) {
            return Ok(Response::Done);
        }
        directory.ready.begin_pass();
        directory.ready.issue(ticket.into(), Staged { write, is_unwritten: false, users: directory.users.len() });
        Ok(Response::Copied { name, pass: Pass { ticket: ticket.to_string(), ..Pass::default() } })
    }

    fn inventory(&self, host: HostId) -> Inventory {
        let copies = self.check.disks.copies(host).into_iter().map(|(name, held)| {
            let users = &self.check.disks.hosts[&host].directories[&name].users;
            let in_use = users.iter().any(|task| self.hosts[host].engine.running(*task))
                || self.hosts[host].engine.is_prepared_with(&name);
            (name, VolumeCopy { plain: true, in_use, held: Some(held), ..VolumeCopy::default() })
        });
        Inventory { copies: copies.collect(), ..Inventory::default() }
    }

    fn is_replaceable(&self, host: HostId, name: &str, arrival: &Arrival) -> bool {
        self.inventory(host).copies.get(name).is_none_or(|copy| arrival.may_replace(copy.held.as_ref()) && !copy.in_use)
    }

    fn set_stamp(&mut self, host: HostId, name: &str, stamp: CopyStamp) {
        let directory = self.check.disks.directory(host, name);
        directory.stamp = Some(stamp);
        // The directory on the missing disk is gone for good.
        if std::mem::take(&mut directory.is_hidden) {
            directory.installed_by = None;
            self.check.volumes.replace(name, host, 0);
        }
        self.volumes_changed(host);
    }

    /// The copy that the switch-over `move_id` has sealed becomes a generation of the standby, and is no volume any more.
    pub fn take_old_copy(&mut self, host: HostId, name: &str, move_id: &str) {
        let copy = self.inventory(host).copies.remove(name).filter(|copy| !copy.in_use).and_then(|copy| copy.held);
        if copy.and_then(|copy| copy.stamp.handover).is_some_and(|handover| handover.move_id == move_id) {
            let directory = self.check.disks.directory(host, name);
            directory.stamp = None;
            directory.installed_by = None;
            directory.was_gone = true;
            self.check.volumes.replace(name, host, 0);
            self.volumes_changed(host);
        }
    }

    /// A user puts data into a new volume.
    pub fn fill_volume(&mut self, host: HostId, name: &str) {
        let stamp = CopyStamp::new(self.number(), CopyOrigin::Local);
        self.set_stamp(host, name, stamp);
        self.check.disks.directory(host, name).is_unwritten = false;
        self.check.volumes.adopt(name, host);
    }

    /// Checks a task's volumes, and creates those that are missing.
    pub fn mount_volumes(&mut self, host: HostId, task: &Task) -> Result<(), CopyMismatch> {
        self.check_volumes(host, task)?;
        for volume in swarm_core::spec::local_volumes(task) {
            if !self.check.disks.copies(host).contains_key(&volume.name) {
                let stamp = CopyStamp::new(self.number(), CopyOrigin::Image);
                self.set_stamp(host, &volume.name, stamp);
                self.check.disks.directory(host, &volume.name).is_unwritten = !task.spec.container.files.is_empty();
            }
        }
        Ok(())
    }

    fn check_volumes(&mut self, host: HostId, task: &Task) -> Result<(), CopyMismatch> {
        let copies = self.check.disks.copies(host);
        if self.check.disks.is_unreadable(host)
            && swarm_core::spec::local_volumes(task).iter().any(|it| copies.contains_key(&it.name))
        {
            return Err(CopyMismatch::Missing);
        }
        let mut expected = task.volumes.iter().filter(|_| self.settings.mutation != Some(Mutation::SkipCopyCheck));
        expected.try_for_each(|(name, current)| current.check(copies.get(name).map(|copy| &copy.stamp)).map(drop))
    }

    /// Raises the generations of a task's volumes.
    pub fn begin_volume_use(&mut self, host: HostId, task: &Task) -> Result<(), CopyMismatch> {
        self.mount_volumes(host, task)?;
        for (name, current) in swarm_core::spec::stamped_volumes(task) {
            let found = self.check.disks.copies(host).remove(&name).map(|copy| copy.stamp);
            if let Ok(Some(stamp)) = CopyStamp::at_start(found.as_ref(), current.as_ref()) {
                self.set_stamp(host, &name, stamp);
            }
            self.check.disks.directory(host, &name).users.push(task.id);
            if crate::data::writes(task) && std::mem::take(&mut self.check.disks.directory(host, &name).is_unwritten) {
                self.volumes_changed(host);
            }
        }
        Ok(())
    }

    /// The report follows after the next scan.
    pub fn volumes_changed(&mut self, host: HostId) {
        let is_late = self.settings.mutation == Some(Mutation::SkipCopyCheck) && self.check.recovery.has_happened;
        let after = if is_late { 20 * SECOND } else { self.draw(100, 100 * MS) };
        self.wake(host, after, Wake::Volumes);
    }

    pub fn report_volumes(&mut self, host: HostId) {
        let mut copies = self.check.disks.copies(host);
        copies.retain(|_, _| self.settings.mutation != Some(Mutation::HideCopies));
        if let Some(copy) =
            copies.get_mut("site-data").filter(|_| self.settings.mutation == Some(Mutation::ForgetWrites))
            && self.check.volumes.was_reported("site-data", copy.stamp.lineage)
        {
            copy.content = CopyContent::Empty;
        }
        let mut scan = VolumeScan { disk: Some(DiskId(host as u128 + 1)), ..copies.into() };
        if self.check.disks.is_unreadable(host) {
            scan.unreadable = std::mem::take(&mut scan.copies).into_keys().collect();
            scan.unreadable.retain(|_| self.settings.mutation != Some(Mutation::UnreadableIsAbsent));
        }
        if let Some(stream) = self.session(host).and_then(|session| session.stream()) {
            self.stream_send(stream, Side::Leader, Frame::Volumes(scan));
        }
    }

    fn apply_list(&mut self, host: HostId, list: Expected) {
        let disks = &mut self.check.disks;
        let disk = disks.hosts.entry(host).or_default();
        for (name, directory) in &mut disk.directories {
            // The list that released the copy may arrive only after its adoption.
            let adoption = list.version.zip(disks.adopted_at.get(name));
            if adoption.is_some_and(|(version, adopted)| version.index < *adopted)
                && !disk.reservations.is_outdated(&list)
            {
                directory.was_reserved = false;
            }
            directory.was_reserved |= list.reserved.contains(name);
            if !disk.reservations.is_outdated(&list) && !list.incoming.contains(name) {
                (directory.pass, directory.ready) = Default::default();
            }
        }
        disk.reservations.update(list, |name| disk.directories.get(name).is_none_or(|it| !it.is_hidden));
        let line = format!("h{host} keeps {:?}", disk.reservations.names);
        self.note(&line);
    }

    fn install(&mut self, host: HostId, name: &str, arrival: Arrival, ticket: &str) -> Result<(), CallErrorKind> {
        let is_replaceable = self.is_replaceable(host, name, &arrival);
        let directory = self.check.disks.directory(host, name);
        let was_used = |staged: &Staged| staged.users != directory.users.len();
        let Staged { write, is_unwritten, .. } =
            match directory.ready.redeem(ticket.parse().unwrap_or_default(), was_used) {
                Ok(staged) if is_replaceable => staged,
                Ok(_) | Err(TicketError::VolumeUsed) => return Err(CallErrorKind::Conflict),
                Err(TicketError::Superseded) => return Err(CallErrorKind::Unavailable),
            };
        let stamp = arrival.stamp.unwrap_or_else(|| CopyStamp::new(self.number(), CopyOrigin::Local));
        let is_restore = stamp.is_restored;
        self.set_stamp(host, name, stamp);
        self.check.disks.directory(host, name).installed_by = Some(arrival.move_id);
        self.check.disks.directory(host, name).is_unwritten = is_unwritten;
        self.check.disks.directory(host, name).was_gone = true;
        let replaced = self.check.volumes.replace(name, host, write);
        self.check.trash.install(host, name, arrival.keep_as.as_ref(), replaced);
        // On another host than the recorded one, the restore counts only once it has finished.
        let record = self.check.newest().volume_by_name(name);
        let is_in_place = record.is_none_or(|record| self.check.hosts[&record.node] == host);
        if is_restore && is_in_place && replaced > 0 && replaced == self.check.volumes.newest(name) {
            // The user has asked for older data, and the newest is kept under another name.
            self.check.volumes.adopt(name, host);
            self.check.recovery.checkpoints.clear();
        } else if replaced > write && arrival.keep_as.is_none() && !self.check.volumes.is_forgotten(name) {
            self.check.fail(NEWER_KEPT, format!("write {write} of {name} replaces write {replaced} on h{host}"));
        }
        Ok(())
    }

    /// A user removes the stopped containers and the unused volumes of every host.
    pub fn prune_volumes(&mut self) {
        let view = self.check.newest().clone();
        for (node, host) in self.nodes.clone() {
            for (name, _) in self.inventory(host).copies.into_iter().filter(|(_, copy)| !copy.in_use) {
                let disks = &mut self.check.disks;
                let is_kept = disks.hosts[&host].reservations.names.contains(&name) || disks.abandoned.contains(&name);
                let Some(record) = view.volume_by_name(&name).filter(|_| !is_kept) else { continue };
                let directory = disks.directory(host, &name);
                let has_arrived = plan::moves(&view).iter().any(|plan| {
                    plan.names.contains(&name) && directory.installed_by == Some(plan.arrival(&view, &name).move_id)
                });
                let is_only_newest = self.check.volumes.newest_holders(&name) == [host];
                // After a recovery, the record may still name an old copy.
                if record.node == node && !is_only_newest && self.check.recovery.rewound.contains(&name) {
                    continue;
                }
                let directory = self.check.disks.directory(host, &name);
                if record.node != node && !has_arrived && !is_only_newest {
                    (directory.stamp, directory.installed_by, directory.was_gone) = (None, None, true);
                    self.check.volumes.replace(&name, host, 0);
                    self.volumes_changed(host);
                    self.note(&format!("h{host} prunes {name}"));
                // A new volume is protected only by its container until the first list arrives.
                } else if (directory.was_reserved || directory.installed_by.is_some())
                    && !self.check.volumes.is_forgotten(&name)
                {
                    self.check.fail(LIVE_KEPT, format!("{name} on h{host}"));
                }
            }
        }
    }
}

/// The moves that should have ended. One that has lost a node is retried for longer than a run lasts.
pub fn unsettled(view: &View) -> impl Iterator<Item = String> {
    let is_down = |id: NodeId| view.node(id).is_some_and(|node| node.status.state == NodeState::Down);
    let mut moves = plan::moves(view);
    let stuck = moves.extract_if(.., |plan| is_down(plan.from) || is_down(plan.to)).flat_map(|plan| plan.names);
    // The other volumes of their restores wait for them.
    let waiting: BTreeSet<u64> = stuck.filter_map(|name| Some(gate(view, &name)?.id)).collect();
    let is_waiting = move |name: &String| gate(view, name).is_some_and(|run| waiting.contains(&run.id));
    let moves = moves.into_iter().filter(move |plan| !plan.names.iter().any(&is_waiting));
    moves.map(|plan| format!("{:?} are still being moved", plan.names))
}
