//! The streamer against a model of PostgreSQL, whose requests may be lost, or arrive again much later.

use super::super::stream::{Streamer, loses_nothing};
use super::*;
use crate::backup::{Operation, Reply, Stream};
use crate::controller::Driver;
use crate::database::log::{StreamStatus, Support};
use rand::{RngExt as _, SeedableRng as _};

/// Offsets count commits.
#[derive(Default)]
struct Server {
    written: u64,
    acknowledged: u64,
    /// The epochs that commits wait for, and that the node serves.
    awaited: Option<u64>,
    offered: Option<u64>,
    /// The receiver's epoch, and the commits that it has.
    receiver: Option<(u64, std::ops::Range<u64>)>,
    is_cut_off: bool,
    /// The mutation: a late request takes effect.
    ignores_epochs: bool,
}

impl Server {
    fn streaming(&self) -> Option<u64> {
        self.receiver.as_ref().map(|(epoch, _)| *epoch).filter(|epoch| self.offered == Some(*epoch) && !self.is_cut_off)
    }

    fn commit(&mut self) {
        self.written += 1;
        let streaming = self.streaming();
        if let Some((_, received)) = self.receiver.as_mut().filter(|_| streaming.is_some()) {
            *received = if received.is_empty() { self.written - 1 } else { received.start }..self.written;
        }
        if self.awaited.is_none() || self.awaited == streaming {
            self.acknowledged = self.written;
        }
    }

    fn handle(&mut self, operation: &Operation) -> Option<Reply> {
        let Stream { name, receiver, waits, .. } = match operation {
            Operation::Stream(stream) => &**stream,
            Operation::Receive(receive) => {
                if self.receiver.as_ref().is_none_or(|(epoch, _)| *epoch < receive.name.epoch) {
                    self.receiver = Some((receive.name.epoch, 0..0));
                }
                return Some(Reply::Done);
            }
            other => panic!("the streamer does not ask for {other:?}"),
        };
        if self.awaited > Some(name.epoch) && !self.ignores_epochs {
            return None;
        }
        self.awaited.take_if(|epoch| *epoch != name.epoch);
        self.offered = receiver.map(|_| name.epoch);
        if receiver.is_none() {
            return Some(Reply::Done);
        }
        let received = self.streaming().and(self.receiver.as_ref()).map(|(_, range)| range.end).filter(|end| *end > 0);
        if *waits && received.is_some() {
            self.awaited = Some(name.epoch);
        }
        let is_awaited = received.is_some() && self.awaited.is_some();
        Some(Reply::Streamed(Support::Supported(StreamStatus { written: self.written, received, is_awaited })))
    }
}

struct Pair {
    harness: Harness<Streamer>,
    server: Server,
    /// The commits that the standby's copy has.
    copied: u64,
    sent: Vec<Operation>,
    is_silent: bool,
}

impl Pair {
    fn new() -> Self {
        let mount =
            Mount { target: "/var/lib/postgresql/data".into(), source: MountSource::volume("data"), read_only: false };
        let container = ContainerSpec { image: "postgres:17".into(), mounts: vec![mount], ..ContainerSpec::default() };
        let mut spec = ServiceSpec::new("db", ServiceMode::Replicated { replicas: 1 }, container);
        spec.task.standby = Some(StandbyPolicy { lossless: true, ..StandbyPolicy::default() });
        let mut task = Task::new(TaskId(1), ServiceId(1), 1, spec.task.clone().into());
        (task.node, task.status.state, task.desired) = (Some(NodeId(1)), TaskState::Running, TaskState::Running);
        let current = Some(CurrentCopy::of(&CopyStamp::new(7, CopyOrigin::Local)));
        let objects = [
            Volume { current, owner: "db".into(), ..Volume::new("data", NodeId(1)) }.into(),
            Object::Service(Service::new(ServiceId(1), spec).into()),
            Object::Task(task.into()),
        ];
        let harness = Harness::new(Streamer::default(), objects);
        let mut pair = Self { harness, server: Server::default(), copied: 0, sent: Vec::new(), is_silent: false };
        pair.round();
        pair
    }

    fn in_sync() -> Self {
        let mut pair = Self::new();
        pair.run(10);
        assert_eq!(pair.state(), Some(StreamState::CatchingUp), "the copy is older than the stream");
        pair.round();
        pair.run(4);
        assert_eq!(pair.state(), Some(StreamState::InSync));
        pair
    }

    fn record(&self) -> Volume {
        Volume::clone(self.harness.store.view().volume_by_name("data").unwrap())
    }

    fn state(&self) -> Option<StreamState> {
        self.record().stream().map(|stream| stream.state)
    }

    fn round(&mut self) {
        let time = self.harness.now.leader;
        let copy = Some(StandbyCopy { node: NodeId(2), lineage: 7, time, cost: RoundCost::default() });
        self.harness.commit(&update([&self.record()], time, |_, old| Some(Standby { copy, ..old })));
        self.copied = self.server.written;
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.harness.now.leader = self.harness.now.leader + SECOND;
            self.harness.run(1, |(node, operation)| {
                let reply = if self.is_silent { None } else { self.server.handle(&operation) };
                self.sent.push(operation);
                reply.ok_or(CallError { node, kind: CallErrorKind::Unavailable, message: "no response".into() })
            });
            self.server.commit();
        }
    }

    /// Whether the product says that nothing would be lost, although something would.
    fn misleads(&self) -> bool {
        let record = self.record();
        let Some(stream) = record.stream().filter(|_| loses_nothing(&self.harness.store.view(), &record)) else {
            return false;
        };
        let log =
            self.server.receiver.as_ref().filter(|(epoch, log)| *epoch == stream.epoch && log.start <= self.copied);
        log.map_or(0, |(_, log)| log.end).max(self.copied) < self.server.acknowledged
    }
}

/// Returns whether the product has misled at some moment.
fn play(seed: u64, ignores_epochs: bool) -> bool {
    let (mut rng, mut pair) = (rand::rngs::StdRng::seed_from_u64(seed), Pair::in_sync());
    pair.server.ignores_epochs = ignores_epochs;
    for _ in 0..400 {
        match rng.random_range(0..40) {
            0 => pair.server.is_cut_off = true,
            1..=3 => pair.server.is_cut_off = false,
            4 => pair.is_silent = true,
            5..=8 => pair.is_silent = false,
            9 => pair.harness.driver = Driver::new(Streamer::default(), Some(1)),
            10..=13 => pair.round(),
            14..=17 => {
                let late = pair.sent[rng.random_range(0..pair.sent.len())].clone();
                pair.server.handle(&late);
                pair.server.commit();
            }
            _ => {}
        }
        let has_misled = pair.misleads();
        pair.run(1);
        if has_misled || pair.misleads() {
            return true;
        }
    }
    (pair.server.is_cut_off, pair.is_silent) = (false, false);
    for _ in 0..8 {
        pair.round();
        pair.run(10);
    }
    assert_eq!((pair.state(), pair.server.acknowledged), (Some(StreamState::InSync), pair.server.written), "{seed}");
    false
}

#[test]
fn in_sync_is_true_whatever_is_lost_or_late() {
    assert_eq!((0..20).find(|seed| play(*seed, false)), None);
    assert!((0..20).any(|seed| play(seed, true)), "the check must notice a server that obeys late requests");
}

#[test]
fn commits_wait_for_a_lost_receiver_until_the_store_says_so_and_then_go_on() {
    let mut pair = Pair::in_sync();
    let before = pair.server.acknowledged;
    pair.server.is_cut_off = true;
    while pair.state() == Some(StreamState::InSync) {
        assert!(pair.server.acknowledged == before && pair.server.written < before + 10);
        pair.run(1);
    }
    pair.run(1);
    assert_eq!(pair.server.acknowledged, pair.server.written);
    let view = pair.harness.store.view();
    let problem = status::problem(&view, &groups(&view)[0], pair.harness.now.leader).unwrap();
    assert!(problem.message.starts_with("a failover would lose the last writes to data"), "{}", problem.message);
}

#[test]
fn a_silent_server_stays_in_sync_and_its_promotion_takes_the_stream() {
    let mut pair = Pair::in_sync();
    (pair.is_silent, pair.server.is_cut_off) = (true, true);
    pair.run(120);
    let (view, now) = (pair.harness.store.view(), pair.harness.now.leader);
    let group = groups(&view).remove(0);
    pair.harness.commit(&promotion::start(&view, &group, group.copy(&view).unwrap(), true, now));
    pair.is_silent = false;
    pair.run(60);
    let promoted = pair.record().promotion().cloned().unwrap();
    assert_eq!(promoted.stream, pair.server.awaited);
    assert_eq!(status::given_up(&promoted), "no acknowledged write was given up");
}

#[test]
fn a_recovery_does_not_trust_the_stored_state() {
    let mut pair = Pair::in_sync();
    pair.harness.commit(&crate::control::only_manager(&pair.harness.store.view(), NodeId(1), None, WallTime(0)));
    assert!(!loses_nothing(&pair.harness.store.view(), &pair.record()));
}

#[test]
fn commits_stop_waiting_when_the_standby_is_removed() {
    let mut pair = Pair::in_sync();
    pair.harness.commit(&update([&pair.record()], WallTime(0), |_, _| None));
    pair.run(2);
    assert_eq!((pair.state(), pair.server.awaited), (None, None));
}
