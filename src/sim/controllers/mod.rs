//! Runs the product's controllers, as the crate `controller` does in the daemon, against models of their executors.
//!
//! Requests and responses are delayed and lost, and a request may arrive long after it has timed out. A deposed leader's
//! controllers get no more wakeups, but keep acting on their results as if they had not noticed.

pub mod alerts;
pub mod backups;
pub mod canaries;
pub mod certificates;
pub mod checkpoints;
pub mod images;
pub mod releases;
pub mod standbys;
pub mod streams;
pub mod volumes;

use crate::manager::{ManagerWake, Waiter};
use crate::mutate::Mutation;
use crate::net::{HostId, IDLE_US};
use crate::settings::{SECOND, Trouble};
use crate::table::Source;
use crate::world::{Event, World};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use swarm_core::controller::{CallError, CallErrorKind, Controller, Driver, Effect, Input, Now, OpId, WriteOutcome};
use swarm_core::store::{Object, Store, View};
use swarm_core::{Mono, NodeId};

/// Chances in 100 for each message, while faults are injected.
const LOST_PERCENT: u32 = 2;
const LATE_PERCENT: u32 = 3;
const LATE_US: (u64, u64) = (SECOND, 30 * SECOND);
/// For the last pass of a move in a run about data, whose leader is deposed at that moment.
const OVERTAKEN_PERCENT: u32 = 35;
const OVERTAKEN_US: (u64, u64) = (4 * SECOND, 40 * SECOND);

pub type RequestOf<E> = <<E as Executor>::Controller as Controller>::Request;
pub type ResponseOf<E> = <<E as Executor>::Controller as Controller>::Response;
type Callback<T, R = ()> = Box<dyn FnOnce(&mut World, T) -> R>;

/// The model of one controller's executor. There is one for each term.
pub trait Executor: Default + 'static {
    type Controller: Controller + Default;

    fn execute(&mut self, world: &mut World, leader: Leader, request: RequestOf<Self>) -> Progress<ResponseOf<Self>>;

    /// The response when a message is lost.
    fn lost(error: CallError) -> ResponseOf<Self>;

    /// For mutations: the view as the controller gets it.
    fn distort(&mut self, _: Mutation, view: View) -> View {
        view
    }

    /// For mutations: whether a read that follows a response only repeats the result of the previous one.
    fn skips_read(&mut self) -> bool {
        false
    }
}

/// The leadership that a controller belongs to.
#[derive(Clone, Copy, Debug)]
pub struct Leader {
    pub host: HostId,
    pub term: u64,
}

/// How a request goes on.
pub enum Progress<R> {
    Done(R),
    /// With a message of this kind to a node, whose host then runs the function.
    Send(&'static str, NodeId, Callback<HostId, Progress<R>>),
    /// The host's disk hangs for so many microseconds. The leader gives up, and the host runs the function afterwards.
    Hang(u64, Callback<HostId, Progress<R>>),
}

impl<R: 'static> Progress<R> {
    /// The same request, for an executor that has other responses.
    pub fn map<S: 'static>(self, convert: fn(R) -> S) -> Progress<S> {
        let mapped = |next: Callback<HostId, Self>| -> Callback<HostId, Progress<S>> {
            Box::new(move |world, host| next(world, host).map(convert))
        };
        match self {
            Self::Done(response) => Progress::Done(convert(response)),
            Self::Send(kind, node, next) => Progress::Send(kind, node, mapped(next)),
            Self::Hang(time, next) => Progress::Hang(time, mapped(next)),
        }
    }
}

/// A request of one message.
pub fn send<R>(
    kind: &'static str,
    node: NodeId,
    handle: impl FnOnce(&mut World, HostId) -> R + 'static,
) -> Progress<R> {
    Progress::Send(kind, node, Box::new(|world, host| Progress::Done(handle(world, host))))
}

/// Work for a host's daemon.
pub struct Deferred(pub Box<dyn FnOnce(&mut World)>);

impl std::fmt::Debug for Deferred {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Deferred")
    }
}

/// The operations that controllers wait for.
#[derive(Default)]
pub struct Pending {
    reads: BTreeMap<u64, Callback<Option<View>>>,
    writes: BTreeMap<u64, Callback<WriteOutcome>>,
    /// A script keeps messages of this kind from arriving.
    pub holding: Option<&'static str>,
    pub held: Vec<Event>,
}

/// Tells one controller that the store has changed.
pub type Watcher = Rc<dyn Fn(&mut World)>;

struct Instance<E: Executor> {
    leader: Leader,
    /// Of the manager, which takes its controllers with it when it stops.
    epoch: u64,
    state: RefCell<State<E>>,
}

struct State<E: Executor> {
    driver: Driver<E::Controller>,
    executor: E,
    /// It stays as it is when the term ends.
    replica: View,
    last_read: Option<View>,
    scheduled: Option<Mono>,
}

impl<E: Executor> Instance<E> {
    fn input(self: &Rc<Self>, world: &mut World, mut input: Input<ResponseOf<E>>) {
        let Leader { host, term } = self.leader;
        let now = Now { mono: world.mono(host), leader: world.leader_wall(host), host: world.wall(host) };
        let (leads, mutation) = (world.term(host, term).is_some(), world.settings.mutation);
        let Some(manager) = world.manager(host).filter(|manager| manager.epoch == self.epoch) else { return };
        let state = &mut *self.state.borrow_mut();
        let mut distort = |view: View| mutation.into_iter().fold(view, |view, by| state.executor.distort(by, view));
        if leads {
            state.replica = distort(manager.store.view());
        }
        if let Input::Read(_, view) = &mut input {
            *view = view.take().map(distort);
            state.last_read.clone_from(view);
        }
        let is_response = matches!(input, Input::Response(..));
        for effect in state.driver.input(now, &state.replica, input) {
            let (this, id) = (Rc::clone(self), world.number());
            match effect {
                Effect::Read(op) if state.executor.skips_read() && is_response => {
                    this.deliver(world, 0, Input::Read(op, state.last_read.clone()));
                }
                Effect::Read(op) => {
                    world
                        .pending
                        .reads
                        .insert(id, Box::new(move |world, view| this.input(world, Input::Read(op, view))));
                    let lag = world.command_lag();
                    world.wake_manager(host, lag, ManagerWake::ControllerRead(id));
                }
                Effect::Write(op, txn) => {
                    let written = move |world: &mut World, outcome| this.input(world, Input::Written(op, outcome));
                    world.pending.writes.insert(id, Box::new(written));
                    world.propose_in_term(host, term, txn, Source::Controller, Waiter::Controller(id));
                }
                Effect::Call(op, request) => {
                    let progress = state.executor.execute(world, self.leader, request);
                    this.advance(world, op, host, progress);
                }
                // What was sent cannot be recalled.
                Effect::Cancel(_) | Effect::Succeeded => {}
            }
        }
        self.schedule(world, state);
    }

    fn schedule(self: &Rc<Self>, world: &mut World, state: &mut State<E>) {
        let Some(at) = state.driver.wake_at().filter(|at| state.scheduled != Some(*at)) else { return };
        state.scheduled = Some(at);
        let (this, Leader { host, term }) = (Rc::clone(self), self.leader);
        let wake = deferred(host, move |world| {
            let is_current = this.state.borrow_mut().scheduled.take_if(|scheduled| *scheduled == at).is_some();
            if is_current && world.term(host, term).is_some() {
                this.input(world, Input::Wake);
            }
        });
        world.push(world.until(host, at).min(u64::MAX / 4), wake);
    }

    fn deliver(self: Rc<Self>, world: &mut World, after: u64, input: Input<ResponseOf<E>>) {
        world.push(after, deferred(self.leader.host, move |world| self.input(world, input)));
    }

    fn time_out(self: Rc<Self>, world: &mut World, op: OpId, host: HostId) {
        let error =
            CallError { node: world.hosts[host].node, kind: CallErrorKind::Unavailable, message: "lost".into() };
        self.deliver(world, IDLE_US, Input::Response(op, E::lost(error)));
    }

    /// Sends the next message of a request that has reached the host `from`, or its response.
    fn advance(self: Rc<Self>, world: &mut World, op: OpId, from: HostId, progress: Progress<ResponseOf<E>>) {
        let leader = self.leader.host;
        let (kind, node, handle) = match progress {
            Progress::Done(response) => {
                let after = world.net.segment(&mut world.rng, from, leader);
                return self.deliver(world, after, Input::Response(op, response));
            }
            Progress::Send(kind, node, handle) => (kind, node, handle),
            Progress::Hang(duration, resume) => {
                Rc::clone(&self).time_out(world, op, from);
                let resumed = deferred(from, move |world| {
                    if world.hosts[from].daemon.is_some() {
                        let progress = resume(world, from);
                        self.advance(world, op, from, progress);
                    }
                });
                return world.push(duration, resumed);
            }
        };
        let to = world.check.hosts[&node];
        if world.loses(leader, to) {
            return self.time_out(world, op, to);
        }
        let mut after = world.net.segment(&mut world.rng, leader, to);
        let late_percent = match world.settings.trouble {
            // Its volume must get through many moves.
            _ if world.settings.asks.shuttle => 0,
            // A round has many messages, and most rounds must finish.
            _ if world.settings.asks.standbys => 1,
            Trouble::Data => 3 * LATE_PERCENT,
            _ => LATE_PERCENT,
        };
        if world.injects(late_percent) {
            after += world.draw(LATE_US.0, LATE_US.1);
            if world.chance(50) {
                Rc::clone(&self).time_out(world, op, to);
            }
        }
        // Long enough for the next leader to finish this move and further ones.
        if world.settings.trouble == Trouble::Data && kind == volumes::LAST_PASS && world.injects(OVERTAKEN_PERCENT) {
            after += world.draw(OVERTAKEN_US.0, OVERTAKEN_US.1);
            world.hand_over();
        }
        let life = |world: &World, host: HostId| world.hosts[host].daemon.as_ref().map(|daemon| daemon.life);
        let lives = [leader, to].map(|host| (host, life(world, host)));
        let arrival = deferred(to, move |world| {
            // A late message is in the sender's memory or in the receiver's, so it cannot outlive both.
            let is_forgotten = lives.iter().all(|(host, then)| life(world, *host) != *then);
            if is_forgotten || world.hosts[to].daemon.is_none() || world.hosts[to].node != node {
                return self.time_out(world, op, to);
            }
            world.note(&format!("h{to} gets {kind} from {} of term {}", E::Controller::NAME, self.leader.term));
            let progress = handle(world, to);
            if world.loses(leader, to) { self.time_out(world, op, to) } else { self.advance(world, op, to, progress) }
        });
        if world.pending.holding == Some(kind) { world.pending.held.push(arrival) } else { world.push(after, arrival) }
    }
}

fn deferred(host: HostId, work: impl FnOnce(&mut World) + 'static) -> Event {
    Event::Deferred { host, work: Deferred(Box::new(work)) }
}

/// For mutations: the view with some objects changed or left out.
pub fn rewritten(view: &View, rewrite: impl FnMut(Object) -> Option<Object>) -> View {
    Store::restore(view.index(), Store::from_view(view.clone()).objects().into_iter().filter_map(rewrite)).view()
}

impl World {
    /// Starts the controllers that have work in this run.
    pub fn start_controllers(&mut self, leader: Leader) {
        let asks = self.settings.asks;
        if asks.maintenance {
            self.start_controller::<crate::maintenance::Runs>(leader);
            self.start_controller::<crate::maintenance::Binaries>(leader);
        }
        if asks.volumes {
            self.start_controller::<volumes::Moves>(leader);
            self.start_controller::<volumes::Lists>(leader);
        }
        if asks.standbys {
            self.start_controller::<standbys::Rounds>(leader);
        }
        if asks.streams {
            self.start_controller::<streams::Polls>(leader);
        }
        if asks.backups {
            self.start_controller::<backups::Backups>(leader);
            self.start_controller::<backups::Restores>(leader);
        }
        if asks.alerts {
            self.start_controller::<alerts::Polls>(leader);
            self.start_controller::<alerts::Deliveries>(leader);
        }
        // An undo writes a revision too.
        if asks.releases || asks.backups {
            self.start_controller::<releases::Verdicts>(leader);
        }
        if asks.images {
            self.start_controller::<images::Copies>(leader);
            self.start_controller::<images::Collection>(leader);
        }
        if asks.certificates {
            self.start_controller::<certificates::Jobs>(leader);
            self.start_controller::<canaries::Proxies>(leader);
        }
    }

    fn start_controller<E: Executor>(&mut self, leader: Leader) {
        let Some(epoch) = self.manager(leader.host).map(|manager| manager.epoch) else { return };
        let driver = Driver::new(E::Controller::default(), Some(leader.term));
        let state =
            State { driver, executor: E::default(), replica: View::default(), last_read: None, scheduled: None };
        let instance = Rc::new(Instance { leader, epoch, state: RefCell::new(state) });
        let watcher: Watcher = Rc::new(move |world| {
            let state = &mut *instance.state.borrow_mut();
            state.driver.store_changed();
            instance.schedule(world, state);
        });
        watcher(self);
        if let Some(term) = self.term(leader.host, leader.term) {
            term.controllers.push(watcher);
        }
    }

    pub fn controller_read(&mut self, host: HostId, id: u64, is_confirmed: bool) {
        let view = self.manager(host).filter(|_| is_confirmed).map(|manager| manager.store.view());
        if let Some(then) = self.pending.reads.remove(&id) {
            self.push(0, deferred(host, move |world| then(world, view)));
        }
    }

    pub fn controller_written(&mut self, host: HostId, id: u64, outcome: WriteOutcome) {
        if let Some(then) = self.pending.writes.remove(&id) {
            self.push(0, deferred(host, move |world| then(world, outcome)));
        }
    }

    fn injects(&mut self, percent: u32) -> bool {
        !self.calm && self.settings.scenario.is_none() && self.chance(percent)
    }

    fn loses(&mut self, leader: HostId, node: HostId) -> bool {
        !self.net.is_linked(leader, node) || self.injects(LOST_PERCENT)
    }
}
