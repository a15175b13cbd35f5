//! The nodes' trash, and users who take checkpoints of the stack `shop`, give it new code and undo that.
//!
//! The model notes with each copy which image ran on it. It does not read the revision that the product records.

use crate::check::Checks;
use crate::net::HostId;
use crate::world::World;
use rand::RngExt as _;
use rand::seq::IteratorRandom as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use swarm_core::backup::checkpoint;
use swarm_core::backup::restore;
use swarm_core::control::{self, Refusal};
use swarm_core::model::*;
use swarm_core::store::{Event, Object, Txn, View};
use swarm_core::trash::{Captured, Entry, Reason};
use swarm_core::{StackId, WallTime};

pub const UNDONE_WHOLE: &str =
    "once an undo replaces data, the next task has the checkpoint's code and the checkpoint's data";

pub const STACK: &str = "shop";

#[derive(Debug, Default)]
pub struct Trash {
    /// The write that each entry has, by host and ID.
    writes: BTreeMap<(HostId, String), u64>,
    /// By the ID of an entry: the image of the service whose volume it was. It outlives the entry.
    images: BTreeMap<String, String>,
    /// By host and volume: the entry that was staged last, and the one that the copy was last restored from.
    staged: BTreeMap<(HostId, String), String>,
    installed: BTreeMap<(HostId, String), String>,
    /// By a standby's freeze and volume: the entry that its source was last restored from.
    in_standby: BTreeMap<(u64, String), String>,
    /// By volume: what its next task must find.
    promised: BTreeMap<String, Promise>,
}

#[derive(Debug)]
struct Promise {
    /// The store's index when the undo began to replace data.
    since: u64,
    image: String,
    entry: String,
    /// The image that ran on the data from before the undo.
    earlier_image: Option<String>,
    /// A standby has taken the volume's place since, and may have that data.
    is_promoted: bool,
}

impl Trash {
    /// The entry's write. `None` once it has been evicted.
    pub fn stage(&mut self, host: HostId, volume: &str, id: &str) -> Option<u64> {
        let write = *self.writes.get(&(host, id.to_owned()))?;
        self.staged.insert((host, volume.to_owned()), id.to_owned());
        Some(write)
    }

    /// A standby's round has read the volume on `source`.
    pub fn capture_standby(&mut self, source: HostId, volume: &str, freeze: u64) {
        if let Some(entry) = self.installed.get(&(source, volume.to_owned())) {
            self.in_standby.insert((freeze, volume.to_owned()), entry.clone());
        }
    }

    /// A standby has the data of the entry that its source had.
    pub fn stage_standby(&mut self, host: HostId, volume: &str, freeze: u64) {
        let key = (host, volume.to_owned());
        match self.in_standby.get(&(freeze, volume.to_owned())) {
            Some(entry) => self.staged.insert(key, entry.clone()),
            None => self.staged.remove(&key),
        };
    }

    /// A staged copy has taken the place of one with the write `replaced`.
    pub fn install(&mut self, host: HostId, volume: &str, keep_as: Option<&String>, replaced: u64) {
        let key = (host, volume.to_owned());
        self.installed.remove(&key);
        self.installed.extend(self.staged.remove_entry(&key));
        self.writes.extend(keep_as.map(|id| ((host, id.clone()), replaced)));
    }

    pub fn promoted(&mut self, volume: &str) {
        self.promised.get_mut(volume).into_iter().for_each(|promise| promise.is_promoted = true);
    }

    /// A recovery may have taken an undo back.
    pub fn recovered(&mut self) {
        self.promised.clear();
    }
}

/// The image of the service that mounts the volume.
fn image_of(view: &View, volume: &str) -> Option<String> {
    let mounts = |service: &&Arc<Service>| {
        !service.removing && service.spec.task.container.mounts.iter().any(|it| it.source.volume_name() == Some(volume))
    };
    view.services().find(mounts).map(|service| service.spec.task.container.image.clone())
}

impl World {
    /// A user takes a checkpoint, changes the stack's code or undoes. Now and then a node evicts an entry instead.
    pub fn word_checkpoint(&mut self, host: HostId, view: &View) -> Option<Result<Txn, Refusal>> {
        let now = self.wall(host);
        match self.rng.random_range(0..16) {
            0 => {
                let evicted = self.check.trash.writes.keys().choose(&mut self.rng)?.clone();
                self.check.trash.writes.remove(&evicted);
                None
            }
            1..6 => self.take_checkpoint(host, view),
            6..11 => self.release_after_checkpoint(host, view),
            _ => self.start_undo(view, now),
        }
    }

    /// Gives one of the stack's services a new image.
    pub fn release_after_checkpoint(&mut self, host: HostId, view: &View) -> Option<Result<Txn, Refusal>> {
        let service = *restore::members(view).get(STACK)?.iter().choose(&mut self.rng)?;
        let mut spec = ServiceSpec::clone(&service.spec);
        spec.task.container.image = format!("runs:{}", self.number());
        Some(control::update_service(view, service.id, service.meta.version, spec, self.wall(host)))
    }

    pub fn start_undo(&self, view: &View, now: WallTime) -> Option<Result<Txn, Refusal>> {
        let checkpoint = Some(checkpoint::last(view, STACK).ok()?);
        self.start_restore(view, RestoreOrder { stack: STACK.to_owned(), checkpoint, ..RestoreOrder::default() }, now)
    }

    /// The copies are made at once. The transaction that records them may be delayed or lost like any other.
    pub fn take_checkpoint(&mut self, host: HostId, view: &View) -> Option<Result<Txn, Refusal>> {
        let now = self.wall(host);
        let plan = checkpoint::plan(view, STACK, &[]).ok()??;
        let mut captured = BTreeMap::new();
        for (node, capture) in &plan.captures {
            let holder = *self.nodes.get(node)?;
            let copies = self.check.disks.copies(holder);
            let mut entries = Vec::new();
            for (name, current) in &capture.volumes {
                current.check(copies.get(name).map(|copy| &copy.stamp)).ok()?;
                let id = format!("copy{}", self.number());
                let write = self.check.read_volume(name, holder);
                self.check.trash.writes.insert((holder, id.clone()), write);
                self.check.trash.images.insert(id.clone(), image_of(view, name)?);
                entries.push(Entry {
                    id,
                    volume: name.clone(),
                    reason: Reason::Checkpoint,
                    time: now,
                    size_bytes: None,
                });
            }
            captured.insert(*node, Captured { entries, frozen: std::time::Duration::ZERO });
        }
        let taken = plan.checkpoint(CheckpointReason::Request, &captured);
        let id = StackId(self.number().into());
        Some(checkpoint::record(view, STACK, &taken, now, id).map_err(|refused| refused.refusal))
    }
}

impl Checks {
    /// A restore has left the step `Stopping`. `before` still has the code that ran on the data which it replaces.
    pub fn promise_undo(&mut self, before: &View, stack: &StackRestore) {
        for volume in &stack.volumes {
            let trash = &mut self.trash;
            trash.images.extend(image_of(before, &volume.name).map(|image| (volume.kept_as.clone(), image)));
            trash.promised.remove(&volume.name);

            let entry = &volume.source.snapshot;
            if let Some(image) = trash.images.get(entry).filter(|_| volume.source.is_in_trash) {
                let promise = Promise {
                    since: before.index(),
                    image: image.clone(),
                    entry: entry.clone(),
                    earlier_image: image_of(before, &volume.name),
                    is_promoted: false,
                };
                trash.promised.insert(volume.name.clone(), promise);
            }
        }
    }

    /// Follows a user's entry. Whoever changes code or data, or cancels a restore, gets what they have asked for.
    pub fn void_promises(&mut self, events: &[Event]) {
        let overrides = |event: &Event| match (event, event.object()) {
            (Event::Updated { old: Object::Service(old), .. }, Object::Service(new)) => {
                old.spec.task.container.image != new.spec.task.container.image
            }
            (Event::Updated { old: Object::Cluster(old), .. }, Object::Cluster(new)) => old.held != new.held,
            (_, object) => matches!(object, Object::Service(_) | Object::Volume(_)),
        };
        if events.iter().any(overrides) {
            self.trash.promised.clear();
        }
    }

    /// A container starts on `host` with the volume.
    pub fn check_promise(&mut self, host: HostId, task: &Task, volume: &str) {
        let is_later = |promise: &Promise| task.meta.created.index > promise.since;
        if !self.trash.promised.get(volume).is_some_and(is_later) {
            return;
        }
        let Some(Promise { image, entry, earlier_image, is_promoted, .. }) = self.trash.promised.remove(volume) else {
            return;
        };
        let running = &task.spec.container.image;
        let found = self.trash.installed.get(&(host, volume.to_owned()));
        let is_undone = *running == image && found == Some(&entry);
        let is_taken_back = is_promoted && earlier_image.as_ref() == Some(running) && found != Some(&entry);
        if !is_undone && !is_taken_back {
            let detail = format!("task {} runs {running} on {found:?} of {volume}, not {image} on {entry}", task.id);
            self.fail(UNDONE_WHOLE, detail);
        }
    }
}
