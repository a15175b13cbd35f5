//! What the leader keeps between steps: what is free, who waits, and which services are to be looked at.
//!
//! All of it but when nodes are evened out (`evening`) and what is too large (`oversize`) follows from the view it was brought to, so nothing in it can
//! drift or get lost: it is brought to the next view by what differs between the two, whatever became of the
//! transactions of the last step.
//! A service is looked at until there is nothing to do about it, and then not before something it depends
//! on differs from what was looked at, or a time it named has come.

use super::affected::{affected, affected_records};
use super::draft::Draft;
use super::evening::Evening;
use super::oversize::Oversize;
use super::{ROUNDS_MAX, Step, TXN_CHANGES_MAX};
use crate::allocator::{self, Books};
use crate::model::ContentId;
use crate::plan::{self, Memo, Phase, ROUND_MOVES_MAX};
use crate::scheduler::{self, Board};
use crate::store::{Change, Delta, View};
use crate::{NetworkId, ServiceId, VolumeId, WallTime, feature};
use rand::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// Tasks of the services that one call of [`Ledger::look`] adds, about: some milliseconds of work.
const LOOK_TASKS: usize = 2000;

/// Owned by the leader's shell for one term.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    /// Where all of the below is at.
    view: View,
    board: Board,
    books: Books,
    /// Services that are gone and have tasks.
    strays: BTreeSet<ServiceId>,
    /// Networks that are being removed.
    leaving: BTreeSet<NetworkId>,
    /// Secrets and configs with earlier contents that something may have needed last.
    contents: BTreeSet<ContentId>,
    /// Names of stacks of which something went.
    stacks: BTreeSet<String>,
    /// Volumes whose record may differ from the disks.
    volumes: BTreeSet<VolumeId>,
    /// Services to look at.
    dirty: BTreeSet<ServiceId>,
    wakes: Wakes,
    evening: Evening,
    oversize: Oversize,
    /// A lower limit than [`TXN_CHANGES_MAX`], set by the driver after a transaction was too large.
    pub(super) batch_changes: Option<usize>,
    /// For dry runs, which show what a change does and not the runs that would follow anyway.
    pub(crate) ignores_schedules: bool,
    /// A factor on the size of a step; 0 counts as 1. Each step reads all tasks of a service, so a dry run, which has
    /// nothing else to attend to, takes larger steps for larger services.
    pub(crate) scale: usize,
    /// The last service that was looked at where not all were.
    reconciled: Option<ServiceId>,
    /// Where the next look over all services goes on.
    looked: Option<ServiceId>,
}

/// When something is to be done though nothing changes; `None` stands for the tasks without a service.
#[derive(Clone, Debug, Default)]
struct Wakes {
    by_service: BTreeMap<Option<ServiceId>, WallTime>,
    by_time: BTreeSet<(WallTime, Option<ServiceId>)>,
}

impl Wakes {
    fn set(&mut self, service: Option<ServiceId>, at: Option<WallTime>) {
        if let Some(old) = self.by_service.remove(&service) {
            self.by_time.remove(&(old, service));
        }
        if let Some(at) = at {
            self.by_service.insert(service, at);
            self.by_time.insert((at, service));
        }
    }

    fn next(&self) -> Option<WallTime> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Those whose time has come.
    fn due(&self, now: WallTime) -> impl Iterator<Item = ServiceId> {
        self.by_time.iter().take_while(move |(at, _)| *at <= now).filter_map(|(_, service)| *service)
    }
}

impl Ledger {
    /// At `view`; only `services` are to be looked at, and what changes from here on.
    pub fn at(view: &View, services: BTreeSet<ServiceId>) -> Self {
        let mut ledger = Self::default();
        ledger.follow(view);
        Self { dirty: services, ..ledger }
    }

    /// What is to be done about `view` at `now`, the leaders' time; `rng` is used for ids only. The
    /// first step looks at everything, each one after it at what changed.
    pub fn step<R: Rng>(&mut self, view: &View, now: WallTime, rng: &mut R) -> Step {
        self.follow(view);
        self.dirty.extend(self.wakes.due(now));
        self.evening.note(now);
        let mut draft = Draft::new(view, now, self.oversize.clone(), self.batch_changes.unwrap_or(TXN_CHANGES_MAX));
        draft.limit *= self.scale.max(1);
        let mut is_evened = false;
        for _ in 0..ROUNDS_MAX {
            let before = draft.changes;
            if self.round(&mut draft, now, rng) {
                return Step { txns: draft.txns, wake_at: None };
            }
            // Once, when the rest is done.
            if draft.changes == before && !is_evened {
                is_evened = true;
                self.even_out(&mut draft, now, rng);
            }
            if draft.changes == before || draft.room() == 0 {
                break;
            }
        }
        self.evening.note(now);
        let evening = self.evening.wake_at().filter(|_| evens_out(view));
        Step { txns: draft.txns, wake_at: self.wakes.next().into_iter().chain(evening).min() }
    }

    /// Looks again at some services though nothing tells that they changed: those that wait for a time, which
    /// is wrong when the clock is set, and a part of all, another one each time. To be called now and then.
    pub fn look(&mut self) {
        self.dirty.extend(self.wakes.by_service.keys().flatten());
        let mut tasks = 0;
        let after = self.looked.take();
        for service in self.view.services_after(after) {
            self.dirty.insert(service.id);
            tasks += 1 + self.view.count_tasks(service.id);
            if tasks >= LOOK_TASKS {
                self.looked = Some(service.id);
                break;
            }
        }
    }

    /// A change alone did not fit into the log: it is left out from here on, and its service, task or network says so.
    /// False when that was told before.
    pub fn too_large(&mut self, change: &Change, bytes: usize, limit: usize) -> bool {
        self.oversize.note(change, bytes, limit)
    }

    /// The moves of the last step were not written: the next step decides them again, without the usual delay.
    pub(super) fn retry_moves(&mut self) {
        self.evening.look_again();
    }

    /// All that is kept but what to look at is what a new one has.
    #[cfg(test)]
    pub(super) fn assert_follows(&self, view: &View) {
        let (mut kept, fresh) = (self.clone(), Self::at(view, BTreeSet::new()));
        kept.follow(view);
        assert_eq!(kept.board, fresh.board);
        assert_eq!(kept.books, fresh.books);
        assert_eq!((kept.strays, kept.leaving), (fresh.strays, fresh.leaving));
        assert_eq!(kept.evening.moves(), fresh.evening.moves());
    }

    /// For checks that nothing was missed: a new one that is to look at everything in `view`, and knows besides what
    /// does not follow from it.
    pub fn anew(&self, view: &View) -> Self {
        let mut kept = self.clone();
        kept.follow(view);
        let all = view.services().map(|service| service.id).collect();
        Self { evening: kept.evening, oversize: kept.oversize, ..Self::at(view, all) }
    }

    /// Goes on to `view`.
    fn follow(&mut self, view: &View) {
        let delta = Delta::between(&self.view, view);
        self.board.follow(&delta, view);
        self.books.follow(&delta, view);
        self.dirty.extend(affected(&delta, view));
        self.volumes.extend(affected_records(&delta, view));
        self.evening.follow(&delta);
        self.oversize.follow(&delta);
        let services = delta.services.iter().flat_map(|service| service.both().map(|service| service.id));
        let tasks = delta.tasks.iter().flat_map(|task| task.both().map(|task| task.service));
        for service in services.chain(tasks) {
            match view.service(service).is_none() && view.has_tasks(service) {
                true => self.strays.insert(service),
                false => self.strays.remove(&service),
            };
        }
        for network in &delta.networks {
            for id in network.both().map(|network| network.id) {
                match network.new.as_ref().is_some_and(|network| network.removing) {
                    true => self.leaving.insert(id),
                    false => self.leaving.remove(&id),
                };
            }
        }
        self.contents.extend(plan::released_contents(&delta, view));
        self.stacks.extend(plan::bereft_stacks(&delta));
        self.view = view.clone();
    }

    /// The services to look at; those that were left out last go first. Without those in the network of others.
    fn turns(&self) -> Vec<ServiceId> {
        let own = |service: &ServiceId| !is_guest(&self.view, *service);
        let Some(last) = self.reconciled else { return self.dirty.iter().copied().filter(own).collect() };
        let after = self.dirty.range((Bound::Excluded(last), Bound::Unbounded));
        after.chain(self.dirty.range(..=last)).copied().filter(own).collect()
    }

    /// Services whose tasks are in the network of others' come after these: what is decided about one counts for the
    /// other at once, whether all services are looked at or some. True as for `round`.
    fn reconcile_guests<R: Rng>(&mut self, draft: &mut Draft, now: WallTime, rng: &mut R) -> bool {
        let mut last = Bound::Unbounded;
        while draft.may_reconcile() {
            let mut left = self.dirty.range((last, Bound::Unbounded)).copied();
            let Some(next) = left.find(|service| is_guest(&self.view, *service)) else { return false };
            let is_raised = self.reconcile(draft, next, now, rng);
            self.follow(&draft.view);
            if is_raised {
                return true;
            }
            last = Bound::Excluded(next);
        }
        false
    }

    /// One pass, each decision on the result of the last. True when the step is to end: a service takes new contents.
    ///
    /// Which contents, and as which version, is known only when that is written: users may write the service or the
    /// contents before. A task decided on what they are here could have the number of another version.
    fn round<R: Rng>(&mut self, draft: &mut Draft, now: WallTime, rng: &mut R) -> bool {
        // Alone in its step: a node may join before it is applied, and then nothing of the new level may follow it.
        if let Some(raise) = feature::raise(&draft.view) {
            draft.take(vec![vec![raise]]);
            return true;
        }
        if feature::is_paused(&draft.view) {
            return true;
        }
        let followed = plan::follow_disks(&draft.view, &mut self.volumes);
        if !followed.is_empty() {
            draft.take(followed.groups);
            self.follow(&draft.view);
        }
        let mut is_raised = false;
        for service in self.turns() {
            if !draft.may_reconcile() {
                break;
            }
            is_raised |= self.reconcile(draft, service, now, rng);
            self.reconciled = Some(service);
        }
        self.follow(&draft.view);
        if !is_raised {
            is_raised = self.reconcile_guests(draft, now, rng);
        }
        if is_raised {
            return true;
        }
        if draft.may_reconcile() {
            self.reconciled = None;
        }
        let strays = plan::reap_strays(&draft.view, self.strays.iter().copied(), now);
        self.wakes.set(None, strays.wake_at);
        draft.take(strays.groups);
        draft.take(plan::reap_networks(&draft.view, self.leaving.iter().copied()).groups);
        let contents = plan::reap_contents(&draft.view, &mut self.contents);
        draft.take(contents.groups);
        draft.take(plan::reap_stacks(&draft.view, &mut self.stacks, now).groups);
        draft.take(plan::reap_attachments(&draft.view).groups);
        draft.take(plan::reap_volumes(&draft.view).groups);
        for allocate in [
            allocator::allocate_networks,
            allocator::allocate_services,
            allocator::allocate_attachments,
            allocator::allocate_tasks,
        ] {
            self.follow(&draft.view);
            // The rest is for nodes.
            let changes = allocate(&draft.view, &self.books, draft.room().div_ceil(2));
            draft.take(each(changes));
        }
        self.follow(&draft.view);
        let mut evictions = Vec::new();
        let changes = scheduler::place(&draft.view, &mut self.board, now, draft.room(), &mut evictions);
        draft.take(by_proposal(&draft.view, changes));
        for eviction in evictions {
            let changes = plan::evict(&draft.view, &eviction, rng);
            draft.take(vec![changes]);
        }
        self.follow(&draft.view);
        false
    }

    fn even_out<R: Rng>(&mut self, draft: &mut Draft, now: WallTime, rng: &mut R) {
        if !evens_out(&draft.view) || !self.evening.is_due(now) {
            return;
        }
        let budget = self.evening.budget(&draft.view, now);
        if budget.is_used_up() {
            return;
        }
        let moves = plan::even_out(&draft.view, &self.board, &budget, now, rng);
        self.evening.looked(now, moves.len() >= ROUND_MOVES_MAX, self.board.nodes().forgiven_at(now));
        draft.take(each(moves));
        self.follow(&draft.view);
        // What they leave.
        self.evening.budget(&draft.view, now);
    }

    /// All phases of one service, or the first alone when it takes new contents: true then. It need not be looked at
    /// again when none of them wanted anything.
    fn reconcile<R: Rng>(&mut self, draft: &mut Draft, service: ServiceId, now: WallTime, rng: &mut R) -> bool {
        let mut wake_at: Option<WallTime> = None;
        let mut is_settled = true;
        let mut memo = Memo::scaled(self.scale);
        for phase in Phase::ALL {
            if phase == Phase::Schedule && self.ignores_schedules {
                continue;
            }
            if draft.room() == 0 {
                return false;
            }
            let plan = plan::reconcile(&draft.view, service, phase, now, rng, &mut memo);
            wake_at = wake_at.into_iter().chain(plan.wake_at).min();
            is_settled &= plan.is_empty();
            draft.take(plan.groups);
            if phase == Phase::Contents && !is_settled {
                return true;
            }
        }
        self.wakes.set(Some(service), wake_at);
        if is_settled {
            self.dirty.remove(&service);
        }
        false
    }
}

/// Its tasks are in the network of another service.
fn is_guest(view: &View, service: ServiceId) -> bool {
    view.service(service).is_some_and(|service| !service.spec.task.network_of.is_empty())
}

/// Nodes are evened out though nobody asks for it.
fn evens_out(view: &View) -> bool {
    view.cluster().is_some_and(|cluster| cluster.spec.rebalance_moves_per_minute > 0)
}

/// Keeps the verdict on an external scheduler's group together.
fn by_proposal(view: &View, changes: Vec<Change>) -> Vec<Vec<Change>> {
    let group = |change: &Change| match change {
        Change::TaskAssigned { task, .. } => Some(view.task(*task)?.proposal?.group),
        _other => None,
    };
    changes.chunk_by(|one, next| group(one).is_some() && group(one) == group(next)).map(<[Change]>::to_vec).collect()
}

fn each(changes: Vec<Change>) -> Vec<Vec<Change>> {
    changes.into_iter().map(|change| vec![change]).collect()
}
