//! The controller that streams PostgreSQL's log to the standby's node, so that a promotion loses no acknowledged commit.
//!
//! # Why "in sync" is true
//! - It is stored only after the standby has a copy from after the stream began, the server has begun to wait for the receiver,
//!   and the receiver has all that was committed until then.
//! - The server stops waiting only for a request with a later epoch, and that epoch exists only once the store has left the
//!   state. So a late request is harmless, and so is one from a leader that has been deposed.
//! - The setting is in the volume, so it also holds after a restart, a move or a promotion.
//!
//! Only the server's own report detaches a receiver. Its silence never does, because that is when the stream is needed.

use super::{Group, update};
use crate::backup::{Database, Operation, Receive, Reply, Stream, running_postgresql};
use crate::controller::{CallError, Controller, Effects, Input, Now, OpId};
use crate::database::log::{StreamName, StreamStatus, Support};
use crate::image::copies::is_ready;
use crate::model::{LogStream, Service, Standby, StreamState, Task, TaskStatus, Volume};
use crate::store::View;
use crate::units::rough_duration;
use crate::{Mono, NodeId, TaskId, WallTime};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Each poll runs `psql` in the database's container.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// For how long commits wait for a receiver that has stalled. It needs a moment to connect again after a restart.
const STALL_MAX: Duration = Duration::from_secs(5);
/// For a new receiver, whose node may have to fetch the image first.
const CONNECT_MAX: Duration = Duration::from_secs(60);
/// Before the next stream, after one has failed.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// The server's processes read a new setting one by one. The first poll sees that it has begun, the second notes how far the
/// log is by then, and the third sees that the receiver has that.
const CONFIRMATIONS: u32 = 3;
/// Without a failure, a stream is reported only after this long. A switch-over takes less.
const LATENESS_MAX: Duration = Duration::from_secs(600);

type Request = (NodeId, Operation);

#[derive(Debug, Default)]
pub struct Streamer {
    /// By volume.
    jobs: BTreeMap<String, Job>,
}

#[derive(Debug, Default)]
struct Job {
    /// The epoch in the store that `watch` is about; 0 without a stream.
    epoch: u64,
    task: Option<TaskId>,
    watch: Watch,
    poll: Option<(OpId, Mono)>,
    poll_due: Mono,
    receive: Option<OpId>,
    write: Option<OpId>,
    /// With the epoch that is to be ended if the store still has no stream.
    read: Option<(OpId, u64)>,
    attach_due: Mono,
}

/// What this leader has seen of one epoch and one task.
#[derive(Debug, Default)]
struct Watch {
    /// The server has confirmed that it has no stream.
    has_ended: bool,
    failures: u32,
    /// How far the server had written at the last poll.
    written: u64,
    is_streaming: bool,
    stalled_since: Option<Mono>,
    confirmations: u32,
    /// The receiver's offset at a time. A copy from a later time has the log up to there.
    mark: Option<(WallTime, u64)>,
    copied_offset: u64,
    /// Why the receiver does not run.
    error: String,
    /// Why the stream is to be detached.
    verdict: Option<String>,
}

impl Controller for Streamer {
    const NAME: &'static str = "log-streams";
    const INTERVAL: Duration = Duration::from_millis(250);
    /// Commits may be waiting for a poll.
    const CALLS_MAX: usize = 1024;
    type Request = Request;
    type Response = Result<Reply, CallError>;

    fn input(&mut self, now: Now, view: &View, input: Input<Self::Response>, effects: &mut Effects<Request>) {
        if let Some(op) = input.op() {
            effects.wake_at(now.mono + Self::INTERVAL);
            if let Some((name, job)) = self.jobs.iter_mut().find(|(_, job)| job.awaits(op)) {
                job.accept(now, view, name, input, effects);
            }
            return;
        }
        let running = running_postgresql(view);
        let streamed = view.volumes().filter(|record| record.stream().is_some()).map(|record| &record.name);
        let names: BTreeSet<&String> = running.keys().chain(streamed).collect();
        self.jobs.retain(|name, _| names.contains(name));
        for record in names.into_iter().filter_map(|name| view.volume_by_name(name)) {
            let server = running.get(&record.name).map(|(service, _, task)| (*service, *task));
            self.jobs.entry(record.name.clone()).or_default().wake(now, view, record, server, effects);
        }
    }
}

/// Whether a service asks for a stream of the volume's log.
fn is_wanted(view: &View, record: &Volume) -> bool {
    let asks = |service: &Service| service.spec.task.standby.is_some_and(|policy| policy.lossless);
    let mut services = crate::unit::services(view, record).into_iter();
    services.any(|service| asks(service) && crate::backup::has_data_on(view, service, &record.name))
}

fn next_epoch(old: Option<&LogStream>, now: WallTime) -> u64 {
    // The time orders the epochs of records that a recovery or a deploy has dropped.
    now.0.unsigned_abs().max(old.map_or(0, |old| old.epoch + 1))
}

/// The record after `old` has been given up. `error` is empty unless something has failed.
fn detached(old: Option<&LogStream>, error: &str, now: WallTime) -> LogStream {
    let since = old.filter(|old| old.state != StreamState::InSync).map_or(now, |old| old.since);
    let mut error = error.to_owned();
    TaskStatus::cut(&mut error);
    LogStream {
        epoch: next_epoch(old, now),
        state: StreamState::Detached,
        source: NodeId(0),
        node: NodeId(0),
        lineage: 0,
        began: None,
        since,
        error,
    }
}

impl Job {
    fn awaits(&self, op: OpId) -> bool {
        [self.poll.map(|(op, _)| op), self.receive, self.write, self.read.map(|(op, _)| op)].contains(&Some(op))
    }

    fn wake(
        &mut self,
        now: Now,
        view: &View,
        record: &Volume,
        server: Option<(&Service, &Task)>,
        effects: &mut Effects<Request>,
    ) {
        let epoch = record.stream().map_or(0, |stream| stream.epoch);
        let task = server.map(|(_, task)| task.id);
        if (epoch, task) != (self.epoch, self.task) {
            let calls = [self.poll.map(|(op, _)| op), self.receive, self.read.map(|(op, _)| op)];
            calls.into_iter().flatten().for_each(|op| effects.cancel(op));
            *self = Self { epoch, task, write: self.write, attach_due: self.attach_due, ..Self::default() };
        }
        // The promotion has relied on the state, and its old server may still run.
        if record.promotion().is_some() || self.write.is_some() {
            return;
        }
        let stream = self.decide(now, view, record, effects);
        if stream.as_ref() != record.stream() {
            return self.store(now, record, stream, effects);
        }
        let Some((service, _)) = server.filter(|_| is_ready(view, record.node)) else { return };
        let is_busy = self.poll.is_some() || self.read.is_some();
        if self.watch.has_ended || is_busy || !effects.is_due(self.poll_due, now) {
            return;
        }
        let Some(database) = Database::of(view, service, record) else { return };
        match record.stream() {
            // A replica that is behind may not know of the stream yet.
            None => self.read = Some((effects.read(), next_epoch(None, now.leader))),
            Some(stream) => self.call(now, record, database, stream, effects),
        }
    }

    /// What the record should say.
    fn decide(&mut self, now: Now, view: &View, record: &Volume, effects: &mut Effects<Request>) -> Option<LogStream> {
        let is_wanted = record.standby.is_some() && is_wanted(view, record);
        let Some(old) = record.stream() else { return is_wanted.then(|| detached(None, "", now.leader)) };
        let takes_log = |node| is_ready(view, node) && !view.node(node).is_some_and(|node| node.is_shutting_down());
        if old.state == StreamState::Detached {
            if !self.watch.has_ended {
                return Some(old.clone());
            }
            if !is_wanted {
                return None;
            }
            let copy = record.standby_copy().filter(|copy| takes_log(copy.node) && record.allows_rounds());
            let attached = copy.filter(|_| effects.is_due(self.attach_due, now)).map(|copy| LogStream {
                state: StreamState::CatchingUp,
                epoch: next_epoch(Some(old), now.leader),
                source: record.node,
                node: copy.node,
                lineage: copy.lineage,
                ..old.clone()
            });
            return attached.or_else(|| Some(old.clone()));
        }
        if !is_wanted || record.attached_stream().is_none() {
            return Some(detached(Some(old), "", now.leader));
        }
        if let Some(why) = &self.watch.verdict {
            self.attach_due = now.mono + RETRY_DELAY;
            let is_planned = crate::maintenance::is_away(view, old.node)
                || view.node(old.node).is_some_and(|node| node.is_shutting_down());
            return Some(detached(Some(old), if is_planned { "" } else { why }, now.leader));
        }
        if self.watch.confirmations >= CONFIRMATIONS && old.state == StreamState::CatchingUp {
            return Some(LogStream { state: StreamState::InSync, error: String::new(), ..old.clone() });
        }
        Some(LogStream { began: old.began.or(self.watch.is_streaming.then_some(now.leader)), ..old.clone() })
    }

    fn store(&mut self, now: Now, record: &Volume, new: Option<LogStream>, effects: &mut Effects<Request>) {
        let state = new.as_ref().map(|stream| stream.state);
        if state != record.stream().map(|stream| stream.state) {
            let error = new.as_ref().map(|stream| stream.error.as_str());
            tracing::info!(volume = record.name, ?state, error, "the stream of a log changes its state");
        }
        if state == Some(StreamState::InSync) {
            effects.succeeded();
        }
        let txn = update([record], now.leader, |_, old| Some(Standby { stream: new.clone(), ..old }));
        self.write = Some(effects.write(txn));
    }

    fn call(
        &mut self,
        now: Now,
        record: &Volume,
        database: Database,
        stream: &LogStream,
        effects: &mut Effects<Request>,
    ) {
        let name = StreamName { lineage: database.current.lineage, epoch: stream.epoch };
        let is_attached = stream.state != StreamState::Detached;
        if is_attached && self.receive.is_none() {
            if let Some((_, offset)) = self.watch.mark.take_if(|(time, _)| is_copied_after(record, *time)) {
                self.watch.copied_offset = offset;
            }
            let receive = Receive {
                volume: record.name.clone(),
                name,
                image: database.server.image.clone(),
                from: record.node,
                addresses: Vec::new(),
                is_new: stream.began.is_none(),
                copied_offset: self.watch.copied_offset,
            };
            self.receive = Some(effects.call((stream.node, Operation::Receive(Box::new(receive)))));
        }
        let waits =
            stream.state == StreamState::InSync || stream.began.is_some_and(|began| is_copied_after(record, began));
        let request = Stream { database, name, receiver: is_attached.then_some(stream.node), waits };
        self.poll = Some((effects.call((record.node, Operation::Stream(Box::new(request)))), now.mono));
        let is_steady = stream.state == StreamState::InSync && self.watch.is_streaming;
        self.poll_due = now.mono + if is_steady { POLL_INTERVAL } else { CATCH_UP_POLL_INTERVAL };
    }

    fn accept(
        &mut self,
        now: Now,
        view: &View,
        name: &str,
        input: Input<Result<Reply, CallError>>,
        effects: &mut Effects<Request>,
    ) {
        match input {
            Input::Wake => {}
            Input::Written(..) => self.write = None,
            Input::Read(_, read) => {
                let epoch = self.read.take().map(|(_, epoch)| epoch);
                self.poll_due = now.mono + POLL_INTERVAL;
                let ending = read.zip(epoch).and_then(|(read, epoch)| ending(&read, name, epoch));
                self.poll = ending.map(|request| (effects.call(request), now.mono));
            }
            Input::Response(op, response) if self.receive == Some(op) => {
                self.receive = None;
                self.watch.error = response.err().map(|error| error.message).unwrap_or_default();
            }
            Input::Response(_, response) => {
                let Some((_, asked)) = self.poll.take() else { return };
                let stream = view.volume_by_name(name).and_then(|record| record.stream());
                match (response, stream) {
                    (Ok(Reply::Streamed(Support::Supported(status))), Some(stream)) => {
                        self.watch.observe(now, asked, view, stream, status);
                    }
                    (Ok(Reply::Streamed(Support::Unsupported(why))), _) => self.watch.verdict = Some(why),
                    (Ok(Reply::Done), _) => self.watch.has_ended = true,
                    (_, _) => {
                        self.watch.stalled_since = None;
                        self.watch.failures += 1;
                        // An image without a shell fails for ever, but a database with a stream may be waiting.
                        let longest = if stream.is_some() { POLL_INTERVAL } else { RETRY_DELAY };
                        self.poll_due =
                            now.mono + CATCH_UP_POLL_INTERVAL.saturating_mul(self.watch.failures).min(longest);
                    }
                }
            }
        }
    }
}

/// The request that ends a stream which the store does not know, as in a restored copy.
fn ending(view: &View, name: &str, epoch: u64) -> Option<Request> {
    let (service, record, _) =
        running_postgresql(view).remove(name).filter(|(_, record, _)| record.stream().is_none())?;
    let database = Database::of(view, service, record)?;
    let name = StreamName { lineage: database.current.lineage, epoch };
    Some((record.node, Operation::Stream(Box::new(Stream { database, name, receiver: None, waits: false }))))
}

fn is_copied_after(record: &Volume, time: WallTime) -> bool {
    record.standby_copy().is_some_and(|copy| copy.time > time)
}

impl Watch {
    /// `asked` is when the poll began.
    fn observe(&mut self, now: Now, asked: Mono, view: &View, stream: &LogStream, status: StreamStatus) {
        let keeps_up = status.received.is_some_and(|received| received >= self.written);
        self.written = status.written;
        self.failures = 0;
        self.is_streaming = status.received.is_some();
        self.mark = self.mark.or(status.received.map(|received| (now.leader, received)));
        self.confirmations = if keeps_up && status.is_awaited { self.confirmations + 1 } else { 0 };
        self.stalled_since = if keeps_up { None } else { self.stalled_since.or(Some(now.mono)) };

        let node = view.node_name(stream.node);
        let patience = if stream.began.is_some() { STALL_MAX } else { CONNECT_MAX };
        let is_stalled = self.stalled_since.is_some_and(|since| asked.since(since) >= patience);
        if !keeps_up && !is_ready(view, stream.node)
            || view.node(stream.node).is_some_and(|node| node.is_shutting_down())
        {
            self.verdict = Some(format!("{node} does not respond"));
        } else if is_stalled && self.error.is_empty() {
            self.verdict = Some(format!("{node} has not kept up with the log"));
        } else if is_stalled {
            self.verdict = Some(format!("{node} does not receive the log: {}", self.error));
        } else if stream.state == StreamState::InSync && self.is_streaming && !status.is_awaited {
            self.verdict = Some("its synchronous_standby_names was changed".to_owned());
        }
    }
}

/// Whether the volume's standby has every commit that its database has acknowledged.
pub fn loses_nothing(view: &View, record: &Volume) -> bool {
    record.synchronous_stream().is_some_and(|stream| !view.is_node_lost(stream.node))
}

/// Whether a stream waits for a copy from after its beginning.
pub(super) fn needs_round(view: &View, group: &Group) -> bool {
    group.unit.records(view).any(|record| {
        let stream = record.attached_stream().filter(|stream| stream.state == StreamState::CatchingUp);
        stream.and_then(|stream| stream.began).is_some_and(|began| !is_copied_after(record, began))
    })
}

/// Why a database of the group that asks for a stream would lose commits.
pub(super) fn problem(view: &View, group: &Group, now: WallTime) -> Option<String> {
    group.unit.records(view).filter(|record| !loses_nothing(view, record)).find_map(|record| {
        let stream = record.stream().filter(|_| is_wanted(view, record))?;
        let runs = view.tasks_of_volume(record.id).any(|task| task.is_wanted() && task.is_up());
        let time = now.since(stream.since);
        let why = match stream.error.as_str() {
            "" if runs && time > LATENESS_MAX => format!("its log has not been in sync for {}", rough_duration(time)),
            "" => return None,
            error => error.to_owned(),
        };
        Some(format!("a failover would lose the last writes to {}, because {why}", record.name))
    })
}
