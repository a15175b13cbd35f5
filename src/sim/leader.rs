//! A leadership: the loops that only a leader runs (`node::manager::leader`, `orchestrate`), begun and ended as one.

use crate::agent::micros;
use crate::controllers::{Leader, Watcher, rewritten};
use crate::manager::{ManagerWake, Waiter};
use crate::mutate::Mutation;
use crate::net::HostId;
use crate::scaling::Scaling;
use crate::sessions::Sessions;
use crate::settings::SECOND;
use crate::table::{Entry, Source};
use crate::world::World;
use rand::rngs::StdRng;
use std::sync::Arc;
use swarm_core::leader::{Action, Clock, Driver, Ledger, Membership, Scope, Step, WriteOutcome, step};
use swarm_core::model::{LABEL_PLACEMENT, Mount, MountSource, PLACEMENT_ANY, ServiceSpec, UpdateConfig};
use swarm_core::store::{Change, Object, Txn, View};
use swarm_core::{TaskId, WallTime};

/// After its clock was set, the ledger looks at the times it waits for again, and at a part of the rest at a time.
const CLOCK_NOTICED_US: u64 = 60 * SECOND;
/// From the end of one write to the leader's next action.
const WRITE_GAP_US: u64 = 20;

/// What wakes a leader's loops.
#[derive(Debug)]
pub enum TermWake {
    /// Something was committed.
    Views,
    /// The orchestration was to look again.
    Orchestrate {
        token: u64,
    },
    /// The dispatch asked for a tick.
    Dispatch {
        token: u64,
    },
    Members,
    /// The autoscaler is to look.
    Scale,
}

/// A leadership of one manager.
pub struct Term {
    pub number: u64,
    driver: Driver,
    /// The driver waits for the store to change.
    is_idle: bool,
    token: u64,
    told: bool,
    clock: Clock,
    pub sessions: Sessions,
    pub members: Membership,
    pub scaling: Scaling,
    pub controllers: Vec<Watcher>,
}

impl World {
    /// The term of a host, if it is the one meant.
    pub fn term(&mut self, host: HostId, number: u64) -> Option<&mut Term> {
        self.manager(host)?.term.as_mut().filter(|term| term.number == number)
    }

    /// What time it is for a leader; that of its host for others.
    pub fn leader_wall(&mut self, host: HostId) -> WallTime {
        let (now, wall) = (self.mono(host), self.wall(host));
        let term = self.manager(host).and_then(|manager| manager.term.as_mut());
        term.map_or(wall, |term| term.clock.now(now, wall))
    }

    pub fn begin_term(&mut self, host: HostId, number: u64) {
        let (now, wall) = (self.mono(host), self.wall(host));
        let Some((view, mut clock)) = self.manager(host).map(|manager| (manager.store.view(), manager.clock)) else {
            return;
        };
        clock.begin(now, wall, &view);
        let term = Term {
            number,
            driver: Driver::new(number, now),
            is_idle: false,
            token: 0,
            told: false,
            clock,
            sessions: Sessions::new(now, view, self.settings.pacing),
            members: Membership::default(),
            scaling: Scaling::default(),
            controllers: Vec::new(),
        };
        if let Some(manager) = self.manager(host) {
            manager.term = Some(term);
        }
        self.orchestrate_after(host, number, 10);
        self.sessions_begin(host, number);
        self.scaling_begins(host, number);
        self.start_controllers(Leader { host, term: number });
        self.wake_manager(host, 20, ManagerWake::Term { term: number, wake: TermWake::Members });
    }

    pub fn end_term(&mut self, host: HostId) {
        let Some(term) = self.manager(host).and_then(|manager| manager.term.take()) else { return };
        // Dropping the streams ends them for the nodes.
        for stream in term.sessions.streams() {
            self.stream_close(stream, crate::stream::Side::Leader);
        }
    }

    /// Loops that watch the state are told, once for all that changed meanwhile.
    pub fn views_changed(&mut self, host: HostId) {
        let lag = self.settings.lag_us;
        let Some(term) = self.manager(host).and_then(|manager| manager.term.as_mut()) else { return };
        if std::mem::replace(&mut term.told, true) {
            return;
        }
        let number = term.number;
        let after = self.draw(10, lag);
        self.wake_manager(host, after, ManagerWake::Term { term: number, wake: TermWake::Views });
    }

    pub fn term_wakes(&mut self, host: HostId, number: u64, wake: TermWake) {
        let Some(term) = self.term(host, number) else { return };
        match wake {
            TermWake::Views => {
                term.told = false;
                let idle = term.is_idle;
                term.controllers.clone().iter().for_each(|store_changed| store_changed(self));
                self.sessions_committed(host, number);
                if idle {
                    self.orchestrate(host, number);
                }
            }
            TermWake::Orchestrate { token } => {
                if term.token == token {
                    self.orchestrate(host, number);
                }
            }
            TermWake::Dispatch { token } => self.sessions_tick(host, number, token),
            TermWake::Scale => self.scale(host, number),
            TermWake::Members => self.look_at_members(host, number),
        }
    }

    fn orchestrate_after(&mut self, host: HostId, number: u64, after: u64) {
        let Some(term) = self.term(host, number) else { return };
        term.token += 1;
        let wake = TermWake::Orchestrate { token: term.token };
        self.wake_manager(host, after, ManagerWake::Term { term: number, wake });
    }

    /// Proposes at this manager, as its leader in this term.
    pub fn propose_in_term(&mut self, host: HostId, number: u64, mut txn: Txn, source: Source, waiter: Waiter) {
        let unfenced = self.settings.mutation == Some(Mutation::SkipFence);
        txn.term = if unfenced { None } else { Some(number) };
        let fence = txn.term;
        let entry = Box::new(Entry { txn, source, decided: Some(number) });
        let script = self.script.as_mut().filter(|_| source == Source::Decision);
        let lag = script.map_or(0, |script| std::mem::take(&mut script.decision_delay_us)) + self.command_lag();
        self.wake_manager(host, lag, ManagerWake::Propose { entry, fence, waiter });
    }

    /// Carries out the driver's next action.
    fn orchestrate(&mut self, host: HostId, number: u64) {
        let (now, wall) = (self.mono(host), self.leader_wall(host));
        let Some(view) = self.manager(host).map(|manager| manager.store.view()) else { return };
        let Some(term) = self.term(host, number) else { return };
        term.token += 1;
        let mut driver = std::mem::take(&mut term.driver);
        // The simulated store has no quota.
        let action = driver.next(now, wall, 0, |ledger| self.decide(host, ledger, &view, wall));
        let Some(term) = self.term(host, number) else { return };
        (term.driver, term.is_idle) = (driver, matches!(action, Action::Idle(_)));
        let waiter = Waiter::Decision { term: number };
        match action {
            Action::Barrier(txn) => self.propose_in_term(host, number, txn, Source::Barrier, waiter),
            Action::Write(txn) => match self.settings.entry_changes_max.filter(|limit| txn.changes.len() > *limit) {
                Some(limit) => {
                    self.note(&format!("h{host} transaction of {} changes is too large", txn.changes.len()));
                    self.resume_driver(host, number, WriteOutcome::TooLarge { bytes: txn.changes.len(), limit });
                }
                None => self.propose_in_term(host, number, txn, Source::Decision, waiter),
            },
            Action::Backoff(delay) | Action::Idle(delay) => self.orchestrate_after(host, number, micros(delay)),
        }
    }

    fn decide(&mut self, host: HostId, ledger: &mut Ledger, view: &View, wall: WallTime) -> Step {
        let (now, clock_set_at) = (self.now, self.hosts[host].clock_set_at);
        let mut decided = ledger.step(view, wall, &mut self.rng);
        let rests = decided.txns.is_empty() && now > clock_set_at + CLOCK_NOTICED_US;
        let anew = rests.then(|| ledger.anew(view));
        if let Some(seen) = self.settings.mutation.and_then(|mutation| distorted(view, mutation)) {
            decided = step(&seen, wall, &Scope::All, &mut self.rng);
        } else if let Some(mut anew) = anew {
            // On its own generator: a look for the check must not change the run.
            let rng = &mut <StdRng as rand::SeedableRng>::seed_from_u64(1);
            let missed = anew.step(view, wall, rng);
            self.check.looked(view, &missed.txns, decided.wake_at.is_some());
        }
        match self.settings.mutation {
            Some(Mutation::ReuseAddress) => reuse_addresses(view, &mut decided.txns),
            Some(Mutation::ForgetRuns) => crate::runs::forget_runs(&mut decided.txns),
            Some(Mutation::DropLateRuns) => crate::runs::drop_late_runs(&mut decided.txns),
            Some(Mutation::ForgetRestarts) => forget_restarts(&mut decided.txns),
            Some(_) | None => {}
        }
        self.check.decided(view, &decided.txns);
        decided
    }

    pub fn resume_driver(&mut self, host: HostId, number: u64, outcome: WriteOutcome) {
        let Some(term) = self.term(host, number) else { return };
        term.driver.written(outcome);
        self.orchestrate_after(host, number, WRITE_GAP_US);
    }
}

/// The view as a leader with this mutation sees it; `None` for mutations that leave the view alone.
fn distorted(view: &View, mutation: Mutation) -> Option<View> {
    let wide =
        |config: &Option<UpdateConfig>| Some(UpdateConfig { parallelism: 0, ..config.clone().unwrap_or_default() });
    let distort: &dyn Fn(&mut ServiceSpec) = match mutation {
        Mutation::IgnoreParallelism => {
            &|spec| (spec.update, spec.rollback) = (wide(&spec.update), wide(&spec.rollback))
        }
        Mutation::OneMoreAttempt => {
            &|spec| spec.task.restart.max_attempts += u64::from(spec.task.restart.max_attempts > 0)
        }
        Mutation::IgnoreVolumes => &|spec| spec.task.container.mounts.iter_mut().for_each(opt_out),
        _others => return None,
    };
    Some(rewritten(view, |mut object| {
        if let Object::Service(service) = &mut object {
            distort(Arc::make_mut(&mut Arc::make_mut(service).spec));
        }
        Some(object)
    }))
}

fn opt_out(mount: &mut Mount) {
    if let MountSource::Volume { labels, .. } = &mut mount.source {
        labels.insert(LABEL_PLACEMENT.to_owned(), PLACEMENT_ANY.to_owned());
    }
}

/// Every task gets the address of another one on its network, if there is another.
fn reuse_addresses(view: &View, txns: &mut [Txn]) {
    let taken = |not: TaskId, network| {
        let others = view.tasks().filter(|task| task.id != not && !task.status.state.is_terminal());
        others.flat_map(|task| &task.attachments).find(|a| a.network == network).map(|a| a.addr)
    };
    for change in txns.iter_mut().flat_map(|txn| &mut txn.changes) {
        if let Change::TaskAllocated { task, attachments: Some(attachments), .. } = change {
            for attachment in attachments {
                attachment.addr = taken(*task, attachment.network).unwrap_or(attachment.addr);
            }
        }
    }
}

fn forget_restarts(txns: &mut [Txn]) {
    for change in txns.iter_mut().flat_map(|txn| &mut txn.changes) {
        if let Change::Create(Object::Task(task)) = change {
            Arc::make_mut(task).restarts = Default::default();
        }
    }
}
