//! The controller that carries out every move that the store lists.
//!
//! All that must survive a crash is in the store (the phase) or on the target's disk (the staged copy). Every attempt
//! starts by reading the store, so a new leader simply makes the next one.
//!
//! Late requests are harmless. A pass writes to a staging directory only. An install needs the
//! [ticket](super::TicketSlot) of a last pass, and the store is read *after* the tickets were issued. If it still lists
//! the move, the target's copy was not live at that moment, and whatever could make it live later expires the tickets.
//! A late [seal](super::Seal) applies only to a source that no task has used since, and a cancellation voids it.
//!
//! A restore is a move whose passes read a snapshot, a standby or the trash. It needs nothing of the volume's node, which may be lost.
//!
//! A [switch-over](crate::standby::switch_over) is a move whose passes are the standby's rounds. Its last round runs while
//! no container uses the source, and the target then gives a ticket for what that round has published.

use super::plan::{self, Move, RetryBudget};
use super::{Arrival, Expected, Inventory, NeededImage, Pass, Seal};
use crate::backup::{Stage, restore};
use crate::control::{Refusal, volume as control};
use crate::controller::{CallError, CallErrorKind, Controller, Effects, Input, Now, OpId, WriteOutcome};
use crate::model::{Availability, MovePhase, NodeState, Promotion, RestoreSource, StandbyCopy};
use crate::standby::round::{End, Purpose, Round};
use crate::standby::{self, Group, switch_over};
use crate::store::{Txn, View};
use crate::{Mono, NodeId, volume};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// While tasks are stopping, when every wait adds to their downtime.
const CUTOVER_POLL_INTERVAL: Duration = Duration::from_millis(20);
const GATE_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// For how long the source may go on using a volume whose tasks have all ended. The service is down meanwhile.
const SOURCE_USE_MAX: Duration = Duration::from_secs(60);
/// Live rounds of a switch-over whose freeze may fail before it goes on without one.
const DISTURBED_ROUNDS_MAX: u32 = 2;
const REPORT_POLLS_MAX: u32 = 500;
const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub enum Request {
    Expect {
        node: NodeId,
        expected: Expected,
    },
    FetchImage {
        node: NodeId,
        image: NeededImage,
    },
    Inspect {
        node: NodeId,
        name: String,
    },
    /// Bring the target's staged copy up to date. A `last` pass fails if a container uses the source during it.
    Pass {
        from: NodeId,
        to: NodeId,
        name: String,
        arrival: Arrival,
        last: bool,
    },
    /// The pass of a restore. The first call downloads the snapshot, and each returns a new ticket.
    Restore {
        node: NodeId,
        stage: Box<Stage>,
    },
    /// The pass of a promotion, whose data is on the node already.
    Promote {
        node: NodeId,
        name: String,
        move_id: String,
        promotion: Promotion,
    },
    /// The pass of a restore from the node's trash.
    Undelete {
        node: NodeId,
        name: String,
        move_id: String,
        id: String,
    },
    /// The pass of a database's upgrade.
    Convert {
        node: NodeId,
        convert: Box<crate::backup::Convert>,
    },
    Install {
        node: NodeId,
        name: String,
        arrival: Arrival,
        ticket: String,
    },
    Seal {
        node: NodeId,
        name: String,
        seal: Seal,
    },
    /// A part of a switch-over.
    Standby(standby::Request),
}

impl From<standby::Request> for Request {
    fn from(request: standby::Request) -> Self {
        Self::Standby(request)
    }
}

#[derive(Debug)]
pub enum Response {
    /// Also to a pass, if this move has already installed the volume.
    Done,
    Inspected {
        name: String,
        inventory: Inventory,
    },
    Copied {
        name: String,
        pass: Pass,
    },
    Standby(standby::Reply),
}

#[derive(Debug, Default)]
pub struct Mover {
    jobs: BTreeMap<Move, Job>,
}

impl Controller for Mover {
    const NAME: &'static str = "volume-moves";
    const INTERVAL: Duration = Duration::from_millis(500);
    /// A move has one call at a time, and a cutover must not queue behind the long passes of other moves.
    const CALLS_MAX: usize = 1024;
    type Request = Request;
    type Response = Result<Response, CallError>;

    fn input(&mut self, now: Now, view: &View, input: Input<Self::Response>, effects: &mut Effects<Request>) {
        if let Some(op) = input.op() {
            if let Some(job) = self.jobs.values_mut().find(|job| job.state.op() == Some(op)) {
                job.input(now, view, input, effects);
            }
        } else {
            let moves = plan::moves(view);
            // A job that is writing may have ended its move itself.
            let is_over = |key: &Move, job: &mut Job| !moves.contains(key) && !matches!(job.state, State::Writing(_));
            self.jobs.extract_if(.., is_over).filter_map(|(_, job)| job.state.op()).for_each(|op| effects.cancel(op));
            for key in moves {
                self.jobs.entry(key).or_insert_with_key(|key| Job::new(key.clone(), now.mono));
            }
            self.jobs.values_mut().for_each(|job| job.input(now, view, Input::Wake, effects));
        }
        self.jobs.retain(|_, job| job.state != State::Ended);
    }
}

/// The progress of one move.
#[derive(Debug)]
struct Job {
    plan: Move,
    state: State,
    attempt: Attempt,
    budget: RetryBudget,
    /// Once this is set, each attempt only tries to cancel the move.
    cancellation: Option<Cancellation>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The next step is due at this time.
    Ready(Mono),
    Waiting(OpId),
    Writing(OpId),
    Ended,
}

impl State {
    fn op(self) -> Option<OpId> {
        match self {
            Self::Waiting(op) | Self::Writing(op) => Some(op),
            Self::Ready(_) | Self::Ended => None,
        }
    }
}

#[derive(Debug, Default)]
struct Attempt {
    began: Mono,
    steps: VecDeque<Step>,
    /// From the last [`Step::Read`].
    view: View,
    /// Of each round of live passes.
    costs: Vec<u64>,
    source_in_use: bool,
    /// Since when the store shows that the tasks have ended.
    idle_since: Option<Mono>,
    /// By volume.
    tickets: BTreeMap<String, String>,
    /// By volume, from the last inspection.
    seals: BTreeMap<String, Seal>,
    /// The round of a switch-over that is under way.
    round: Option<(Group, Round)>,
    /// By volume, what the last round has published.
    copies: BTreeMap<String, StandbyCopy>,
    /// The volume whose old copy the source is making the standby.
    reversing: Option<String>,
    disturbed_rounds: u32,
}

impl Attempt {
    fn new(began: Mono) -> Self {
        Self { began, steps: [Step::Read, Step::Begin].into(), ..Self::default() }
    }
}

/// The first four are operations. The others are an attempt's stages in order, each of which queues what follows it.
#[derive(Debug)]
enum Step {
    /// Get a linearizable view in which the move is still under way.
    Read,
    Call(Request),
    /// Run a round of the volumes that are switched over, and record its copy.
    Round(Purpose),
    /// Make the source's copy of this volume its standby.
    Reverse(String),
    Begin,
    /// Copy while the tasks run, until another pass would not shorten the last one.
    CopyLive,
    StopTasks,
    /// Until a restore of a stack has downloaded its other volumes and stopped its tasks.
    AwaitGate,
    AwaitStop,
    CopyLast,
    /// Get the tickets for what the last round has published.
    StageStandbys,
    Install,
    /// Until the target has reported its copy, the volume would be shown as missing there.
    AwaitReport {
        polls: u32,
    },
    Finish,
}

#[derive(Debug)]
struct Cancellation {
    reason: String,
    /// The target has a volume of this name that must not be replaced.
    is_occupied: bool,
}

/// Why an attempt ended early.
enum Interruption {
    /// Somebody else has finished or cancelled the move.
    Over,
    Retry(String),
    GiveUp(Cancellation),
}

fn give_up(reason: String) -> Interruption {
    Interruption::GiveUp(Cancellation { reason, is_occupied: false })
}

fn interruption(plan: &Move, view: &View, error: &CallError) -> Interruption {
    let reason = format!("{}: {error}", view.node_name(error.node));
    let is_occupied = error.kind == CallErrorKind::Conflict && error.node == plan.to;
    match error.kind {
        CallErrorKind::Unavailable => Interruption::Retry(reason),
        _ => Interruption::GiveUp(Cancellation { reason, is_occupied }),
    }
}

impl Job {
    fn new(plan: Move, now: Mono) -> Self {
        let (state, attempt) = (State::Ready(now), Attempt::new(now));
        Self { plan, state, attempt, budget: RetryBudget::default(), cancellation: None }
    }

    fn input(
        &mut self,
        now: Now,
        replica: &View,
        input: Input<Result<Response, CallError>>,
        effects: &mut Effects<Request>,
    ) {
        if self.attempt.round.is_some() {
            let next = self.follow_round(now, replica, input, effects);
            self.state = next.unwrap_or_else(|why| self.restart(why, now.mono, replica));
        } else if input.op().is_some() {
            let next = self.accept(input).map(|()| State::Ready(now.mono));
            self.state = next.unwrap_or_else(|why| self.restart(why, now.mono, replica));
        }
        while matches!(self.state, State::Ready(at) if effects.is_due(at, now)) {
            self.state = self.step(now, replica, effects).unwrap_or_else(|why| self.restart(why, now.mono, replica));
        }
    }

    /// Passes an input on to the round of a switch-over.
    fn follow_round(
        &mut self,
        now: Now,
        replica: &View,
        input: Input<Result<Response, CallError>>,
        effects: &mut Effects<Request>,
    ) -> Result<State, Interruption> {
        let attempt = &mut self.attempt;
        let Some((group, mut round)) = attempt.round.take() else { return Ok(self.state) };
        let input = input.map(|response| {
            response.map(|response| if let Response::Standby(reply) = response { reply } else { standby::Reply::Done })
        });
        if let Err(why) = check_nodes(&self.plan, replica) {
            effects.cancel(round.op);
            return Err(why);
        }
        match round.input(now, &group, input, effects) {
            None => Ok(State::Waiting(attempt.round.insert((group, round)).1.op)),
            Some(End::Published) if round.is_current(replica, &group) => {
                let copy_of = |record: &crate::model::Volume| Some((record.name.clone(), round.copy_of(record)?));
                attempt.copies = group.unit.records(replica).filter_map(copy_of).collect();
                if let Some(cost) = attempt.costs.last_mut() {
                    *cost = cost.saturating_add(round.sent_bytes());
                }
                // If the source is lost from here on, a promotion knows how little is missing.
                Ok(State::Writing(effects.write(round.record(replica, &group, None, now.leader))))
            }
            Some(End::Published | End::Overtaken) => Err(Interruption::Retry("its volumes have changed".to_owned())),
            // A container has started or stopped during the freeze.
            Some(End::Failed(error))
                if error.kind == CallErrorKind::Conflict && round.purpose == Purpose::SwitchOver =>
            {
                attempt.costs.pop();
                attempt.disturbed_rounds += 1;
                if attempt.disturbed_rounds < DISTURBED_ROUNDS_MAX {
                    return Ok(State::Ready(now.mono + RETRY_DELAY));
                }
                // The last round needs no freeze.
                attempt.costs.push(0);
                Ok(State::Ready(now.mono))
            }
            Some(End::Failed(error)) => Err(interruption(&self.plan, replica, &error)),
        }
    }

    /// Takes the result of an operation.
    fn accept(&mut self, input: Input<Result<Response, CallError>>) -> Result<(), Interruption> {
        let attempt = &mut self.attempt;
        let reversing = attempt.reversing.take();
        match input {
            Input::Wake
            | Input::Written(_, WriteOutcome::Applied)
            | Input::Response(_, Ok(Response::Done | Response::Standby(_))) => {}
            // The volume then gets a new standby, which is no reason to keep its tasks down.
            Input::Response(_, Err(error)) if let Some(volume) = reversing => {
                tracing::warn!(volume, %error, "the old copy does not become the standby");
                attempt.copies.remove(&volume);
            }
            Input::Read(_, None) => return Err(Interruption::Retry("the managers have no quorum".to_owned())),
            Input::Read(_, Some(view)) => {
                self.plan.phase(&view).ok_or(Interruption::Over)?;
                attempt.view = view;
            }
            Input::Written(..) => return Err(Interruption::Retry("its progress could not be committed".to_owned())),
            Input::Response(_, Ok(Response::Inspected { name, inventory })) => {
                let source = attempt.view.node_name(self.plan.from);
                let copy = plan::check_source(&name, &source, &inventory).map_err(give_up)?;
                attempt.source_in_use |= copy.in_use;
                let seal = self.plan.seal(&attempt.view, &name, copy).map_err(give_up)?;
                attempt.seals.extend(seal.map(|seal| (name, seal)));
            }
            Input::Response(_, Ok(Response::Copied { name, pass })) => {
                if let Some(cost) = attempt.costs.last_mut() {
                    *cost = cost.saturating_add(plan::cost(&pass));
                }
                attempt.tickets.insert(name, pass.ticket);
            }
            Input::Response(_, Err(error)) => return Err(interruption(&self.plan, &attempt.view, &error)),
        }
        Ok(())
    }

    fn step(&mut self, now: Now, replica: &View, effects: &mut Effects<Request>) -> Result<State, Interruption> {
        let Attempt { steps, view, costs, source_in_use, idle_since, tickets, seals, round, copies, reversing, .. } =
            &mut self.attempt;
        let (plan, view) = (&self.plan, &*view);
        let &Move { from, to, ref names, .. } = plan;
        // The source also knows the containers that the store does not.
        let is_restore = plan.is_restore(view);
        let inspections = names
            .iter()
            .filter(|_| !is_restore)
            .map(|name| Step::Call(Request::Inspect { node: from, name: name.clone() }));
        let switched = plan.switched(view);
        let passes = |last: bool| {
            let source = |name: &str| view.volume_by_name(name)?.restore().cloned();
            let pass = |name: &String| match source(name) {
                Some(RestoreSource { standby: Some(promotion), .. }) => {
                    Ok(Request::Promote { node: to, name: name.clone(), move_id: plan.tag(), promotion })
                }
                Some(RestoreSource { is_in_trash: true, snapshot, .. }) => {
                    Ok(Request::Undelete { node: to, name: name.clone(), move_id: plan.tag(), id: snapshot })
                }
                Some(RestoreSource { is_upgrade: true, .. }) => {
                    let convert = crate::backup::restore::upgrade::conversion(view, name, plan.tag())?;
                    Ok(Request::Convert { node: to, convert: Box::new(convert) })
                }
                _ if is_restore => Ok(Request::Restore { node: to, stage: Box::new(plan.stage(view, name)?) }),
                _ => Ok(Request::Pass { from, to, name: name.clone(), arrival: plan.arrival(view, name), last }),
            };
            let copied = names.iter().filter(|name| !switched.contains(name));
            let purpose = if last { Purpose::Cutover } else { Purpose::SwitchOver };
            let round = (!switched.is_empty()).then_some(Ok(Step::Round(purpose)));
            let passes: Result<Vec<Step>, Refusal> =
                copied.map(|name| pass(name).map(Step::Call)).chain(round).collect();
            passes.map(Vec::into_iter).map_err(|refusal| give_up(refusal.to_string()))
        };
        let delivered = |name: &str| match is_restore {
            true => Some(plan.restored(view, name)),
            false => seals.get(name).map(|seal| seal.stamp.delivered()),
        };
        let Some(step) = steps.pop_front() else {
            if self.cancellation.is_none() {
                tracing::info!(volumes = names.join(", "), %to, "moved volumes");
                effects.succeeded();
            }
            return Ok(State::Ended);
        };
        match step {
            Step::Read => return Ok(State::Waiting(effects.read())),
            Step::Call(request) => return Ok(State::Waiting(effects.call(request))),
            Step::Round(purpose) => {
                let group = switch_over::group(view, from, switched);
                let opened = Round::open(view, &group, to, purpose, now, effects);
                return Ok(State::Waiting(round.insert((group, opened)).1.op));
            }
            Step::Reverse(name) => {
                let Some(&StandbyCopy { lineage, time, .. }) = copies.get(&name) else {
                    return Ok(State::Ready(now.mono));
                };
                *reversing = Some(name.clone());
                let reverse = standby::Operation::Reverse { name, move_id: plan.tag(), lineage, time };
                return Ok(State::Waiting(effects.call(standby::Request::Node(from, reverse).into())));
            }
            Step::Begin => {
                if let Some(Cancellation { reason, is_occupied }) = &self.cancellation {
                    return commit(plan, effects, |name| {
                        let txn = control::fail_move(view, name, reason, now.leader)?;
                        Ok(if *is_occupied { plan::without_stale(txn, to) } else { txn })
                    });
                }
                check_nodes(plan, view)?;
                // From its installation on, the copy must be safe from a prune on the target.
                let expected = plan::expected(view).remove(&to).unwrap_or_default().read_for(view, to);
                steps.push_back(Step::Call(Request::Expect { node: to, expected }));
                if plan.phase(view) == Some(MovePhase::Copy) {
                    // A restore must not depend on a registry.
                    let images = plan::images(view, names).into_iter().filter(|_| !is_restore);
                    steps.extend(images.map(|image| Step::Call(Request::FetchImage { node: to, image })));
                    steps.push_back(Step::CopyLive);
                } else {
                    steps.push_back(Step::AwaitStop);
                }
            }
            // Nothing is stopped for a move that is already known to fail.
            Step::CopyLive if plan::has_converged(costs) => {
                steps.extend(inspections.chain([Step::Read, Step::StopTasks]));
            }
            Step::CopyLive => {
                costs.push(0);
                steps.extend(passes(false)?.chain([Step::CopyLive]));
            }
            // The write of an earlier attempt timed out and was applied after all.
            Step::StopTasks if plan.phase(view) == Some(MovePhase::Cutover) => steps.push_back(Step::AwaitStop),
            Step::StopTasks if names.iter().any(|name| restore::gate(view, name).is_some()) => {
                steps.push_back(Step::AwaitGate);
                if let Some(txn) = restore::downloaded(view, names, now.leader) {
                    return Ok(State::Writing(effects.write(txn)));
                }
            }
            Step::AwaitGate => {
                check_nodes(plan, replica)?;
                if names.iter().any(|name| restore::gate(replica, name).is_some()) {
                    steps.push_back(Step::AwaitGate);
                    return Ok(State::Ready(now.mono + GATE_POLL_INTERVAL));
                }
                steps.extend([Step::Read, Step::StopTasks]);
            }
            Step::StopTasks => {
                check_nodes(plan, view)?;
                if !is_restore {
                    plan::check_target(view, names, to).map_err(give_up)?;
                }
                // Without a current copy in the record, the source would not be sealed.
                let is_unreported = |name: &String| view.volume_by_name(name).is_some_and(|it| it.current.is_none());
                let reports = view.disk(from).is_some();
                if reports && !is_restore && names.iter().any(is_unreported) {
                    return Err(Interruption::Retry("the source has not reported its copy yet".to_owned()));
                }
                steps.push_back(Step::AwaitStop);
                return commit(plan, effects, |name| control::begin_cutover(view, name, now.leader));
            }
            Step::AwaitStop => {
                check_nodes(plan, replica)?;
                *source_in_use = plan.phase(replica).ok_or(Interruption::Over)? != MovePhase::Cutover
                    || !names.iter().all(|name| volume::is_ready_for_cutover(replica, name));
                *idle_since = idle_since.or(Some(now.mono)).filter(|_| !*source_in_use);
                if !*source_in_use {
                    steps.extend(inspections);
                }
                steps.push_back(Step::CopyLast);
            }
            Step::CopyLast if *source_in_use => {
                if idle_since.is_some_and(|since| now.mono.since(since) >= SOURCE_USE_MAX) {
                    let source = view.node_name(from);
                    return Err(give_up(format!(
                        "a container on {source} still mounts it although its tasks have ended; see \"swarm ps --all\" there"
                    )));
                }
                steps.push_back(Step::AwaitStop);
                return Ok(State::Ready(now.mono + CUTOVER_POLL_INTERVAL));
            }
            Step::CopyLast => {
                tickets.clear();
                steps.extend(passes(true)?.chain([Step::StageStandbys]));
            }
            Step::StageStandbys => {
                for (name, copy) in &*copies {
                    let promotion = switch_over::promotion(*copy);
                    steps.push_back(Step::Call(Request::Promote {
                        node: to,
                        name: name.clone(),
                        move_id: plan.tag(),
                        promotion,
                    }));
                }
                steps.extend([Step::Read, Step::Install]);
            }
            Step::Install => {
                // A target that is only restarting is retried; one that was drained would leave the tasks waiting.
                if from != to && view.node(to).is_some_and(|node| node.spec.availability != Availability::Active) {
                    return Err(give_up(format!("{} no longer takes tasks", view.node_name(to))));
                }
                if !is_restore && view.node(to).is_some_and(|node| node.is_shutting_down()) {
                    return Err(give_up(format!("{} is shutting down", view.node_name(to))));
                }
                for (name, ticket) in std::mem::take(tickets) {
                    let arrival = Arrival { stamp: delivered(&name), ..plan.arrival(view, &name) };
                    steps.push_back(Step::Call(Request::Install { node: to, name, arrival, ticket }));
                }
                for (name, seal) in seals.clone() {
                    steps.push_back(Step::Call(Request::Seal { node: from, name, seal }));
                }
                steps.extend(switched.into_iter().map(Step::Reverse));
                steps.extend([Step::AwaitReport { polls: REPORT_POLLS_MAX }, Step::Read, Step::Finish]);
            }
            Step::AwaitReport { polls } => {
                let reported = |name: &str| Some(replica.disk(to)?.copies.get(name)?.stamp.clone());
                if polls > 0 && names.iter().any(|name| delivered(name).is_some_and(|it| reported(name) != Some(it))) {
                    steps.push_front(Step::AwaitReport { polls: polls - 1 });
                    return Ok(State::Ready(now.mono + CUTOVER_POLL_INTERVAL));
                }
            }
            Step::Finish => {
                let finish = |name: &str| {
                    let txn = control::finish_move(view, name, delivered(name).as_ref(), now.leader)?;
                    Ok(switch_over::with_standby(txn, copies.get(name).map(|copy| StandbyCopy { node: from, ..*copy })))
                };
                let txn = plan::for_each(names, finish).and_then(|txn| restore::take_back::add(view, names, txn));
                return Ok(State::Writing(effects.write(txn.map_err(|refusal| give_up(refusal.to_string()))?)));
            }
        }
        Ok(State::Ready(now.mono))
    }

    /// Prepares the next attempt, if there is to be one.
    fn restart(&mut self, why: Interruption, now: Mono, replica: &View) -> State {
        let volumes = self.plan.names.join(", ");
        let lost = now.since(self.attempt.began) + RETRY_DELAY;
        let at = match why {
            Interruption::Over => return State::Ended,
            _ if self.cancellation.is_some() => now + RETRY_DELAY,
            Interruption::Retry(reason) => {
                if self.budget.is_exhausted(replica, &self.plan, lost) {
                    return self.restart(give_up(reason), now, replica);
                }
                tracing::info!(volumes, reason, "a volume move was interrupted; retrying");
                now + RETRY_DELAY
            }
            Interruption::GiveUp(cancellation) => {
                tracing::warn!(volumes, reason = cancellation.reason, "cancelling a volume move");
                self.cancellation = Some(cancellation);
                now
            }
        };
        self.attempt = Attempt::new(at);
        State::Ready(at)
    }
}

/// Makes one change to all volumes of the move, in one transaction.
fn commit(
    plan: &Move,
    effects: &mut Effects<Request>,
    change: impl Fn(&str) -> Result<Txn, Refusal>,
) -> Result<State, Interruption> {
    let txn = plan::for_each(&plan.names, change).map_err(|refusal| give_up(refusal.to_string()))?;
    Ok(State::Writing(effects.write(txn)))
}

fn check_nodes(plan: &Move, view: &View) -> Result<(), Interruption> {
    for id in [plan.from, plan.to].into_iter().skip(usize::from(plan.is_restore(view))) {
        let node = view.node(id).ok_or_else(|| give_up(format!("node {id} was removed")))?;
        if node.status.state != NodeState::Ready {
            let obstacle = volume::obstacle(view, id).unwrap_or_default();
            let reason = format!("{} {obstacle}", view.node_name(id));
            // Requests may be held that the source can serve, and the volumes need a new standby.
            let is_hopeless = !plan.switched(view).is_empty() && id == plan.to && view.is_node_down(id);
            return Err(if is_hopeless { give_up(reason) } else { Interruption::Retry(reason) });
        }
    }
    Ok(())
}
