//! PostgreSQL's side of a lossless standby (`postgresql-log.sh`), and what must hold while the store says "in sync".
//!
//! An offset in the log counts commits. A server commits whenever something looks at it, so also between any two changes
//! of its settings.

use super::{Executor, Leader, Progress, ResponseOf, send};
use crate::mutate::Mutation;
use crate::net::HostId;
use crate::world::World;
use std::collections::BTreeMap;
use std::ops::Range;
use swarm_core::NodeId;
use swarm_core::backup::{Operation, Receive, Reply, Stream};
use swarm_core::controller::{CallError, CallErrorKind};
use swarm_core::database::log::{StreamStatus, Support};
use swarm_core::standby::stream::Streamer;

pub const NO_COMMIT_LOST: &str = "a standby that is in sync has every acknowledged commit";

pub const END: &str = "the end of a stream";
pub const RECEIVE: &str = "the request for a receiver";

#[derive(Debug, Default)]
pub struct Streams {
    /// By volume and lineage.
    servers: BTreeMap<(String, u64), Server>,
    /// By volume and epoch.
    receivers: BTreeMap<(String, u64), Receiver>,
}

#[derive(Debug, Default)]
struct Server {
    written: u64,
    acknowledged: u64,
    /// The epoch that commits wait for.
    awaited: Option<u64>,
    /// The epoch that its node serves, and the life of the daemon that does.
    offer: Option<(u64, HostId, u64)>,
}

#[derive(Debug)]
struct Receiver {
    host: HostId,
    /// Of the daemon that runs it. `None` once a promotion has stopped it.
    life: Option<u64>,
    /// It is on disk, and so outlasts a crash.
    received: Range<u64>,
}

#[derive(Default)]
pub struct Polls;

impl Executor for Polls {
    type Controller = Streamer;

    fn execute(
        &mut self,
        _: &mut World,
        _: Leader,
        (node, operation): (NodeId, Operation),
    ) -> Progress<ResponseOf<Self>> {
        let refused = move || CallError { node, kind: CallErrorKind::Conflict, message: "refused".to_owned() };
        match operation {
            Operation::Stream(stream) => {
                let kind = if stream.receiver.is_some() { "a poll of a stream" } else { END };
                send(kind, node, move |world, host| world.tend_stream(host, &stream).ok_or_else(refused))
            }
            Operation::Receive(receive) => {
                send(RECEIVE, node, move |world, host| world.receive_log(host, &receive).ok_or_else(refused))
            }
            _ => Progress::Done(Err(refused())),
        }
    }

    fn lost(error: CallError) -> ResponseOf<Self> {
        Err(error)
    }
}

impl World {
    fn life_of(&self, host: HostId) -> Option<u64> {
        self.hosts[host].daemon.as_ref().map(|daemon| daemon.life)
    }

    fn server(&mut self, volume: &str, lineage: u64) -> &mut Server {
        self.check.streams.servers.entry((volume.to_owned(), lineage)).or_default()
    }

    /// The epoch whose receiver is connected to the server.
    fn streaming(&self, volume: &str, lineage: u64) -> Option<u64> {
        let (epoch, source, life) = self.check.streams.servers.get(&(volume.to_owned(), lineage))?.offer?;
        let receiver = self.check.streams.receivers.get(&(volume.to_owned(), epoch))?;
        let is_up = self.life_of(source) == Some(life)
            && receiver.life.is_some()
            && receiver.life == self.life_of(receiver.host);
        (is_up && self.net.is_linked(source, receiver.host)).then_some(epoch)
    }

    /// Has the server commit once more, and returns how far it has written.
    pub fn commit(&mut self, volume: &str, lineage: u64) -> u64 {
        let streaming = self.streaming(volume, lineage);
        let server = self.server(volume, lineage);
        server.written += 1;
        if server.awaited.is_none() || server.awaited == streaming {
            server.acknowledged = server.written;
        }
        let written = server.written;
        if let Some(receiver) =
            streaming.and_then(|epoch| self.check.streams.receivers.get_mut(&(volume.to_owned(), epoch)))
        {
            let start = if receiver.received.is_empty() { written - 1 } else { receiver.received.start };
            receiver.received = start..written;
        }
        self.check_stream(volume);
        written
    }

    fn tend_stream(&mut self, host: HostId, stream: &Stream) -> Option<Reply> {
        let Stream { database, name, receiver, waits } = stream;
        let (volume, lineage, life) = (&database.volume, name.lineage, self.life_of(host)?);
        database.current.check(self.check.disks.copies(host).get(volume).map(|copy| &copy.stamp)).ok()?;
        database.task.filter(|task| self.check.runs(*task))?;
        self.commit(volume, lineage);

        let obeys_late_requests = self.settings.mutation == Some(Mutation::IgnoreEpoch);
        let server = self.server(volume, lineage);
        server.offer.take_if(|_| receiver.is_none());
        if server.awaited > Some(name.epoch) && !obeys_late_requests {
            return None;
        }
        server.awaited.take_if(|epoch| *epoch != name.epoch);
        server.offer = receiver.map(|_| (name.epoch, host, life));
        let written = self.commit(volume, lineage);
        if receiver.is_none() {
            return Some(Reply::Done);
        }
        let received = self.streaming(volume, lineage).map(|_| written);
        let server = self.server(volume, lineage);
        if *waits && received.is_some() {
            server.awaited = Some(name.epoch);
        }
        let is_awaited = received.is_some() && server.awaited.is_some();
        Some(Reply::Streamed(Support::Supported(StreamStatus { written, received, is_awaited })))
    }

    fn receive_log(&mut self, host: HostId, receive: &Receive) -> Option<Reply> {
        let (life, key) = (self.life_of(host), (receive.volume.clone(), receive.name.epoch));
        let receiver = self.check.streams.receivers.entry(key).or_insert(Receiver { host, life, received: 0..0 });
        receiver.life = receiver.life.and(life);
        receiver.life.map(|_| Reply::Done)
    }

    /// A promotion takes the stream `epoch`.
    pub fn close_stream(&mut self, volume: &str, epoch: u64) {
        if let Some(receiver) = self.check.streams.receivers.get_mut(&(volume.to_owned(), epoch)) {
            receiver.life = None;
        }
        self.check_stream(volume);
    }

    fn check_stream(&mut self, volume: &str) {
        let record = self.check.newest().volume_by_name(volume);
        let Some(stream) = record.and_then(|record| record.synchronous_stream()).cloned() else { return };
        let copied = self.check.standbys.commits(self.check.hosts[&stream.node], volume);
        let received =
            self.check.streams.receivers.get(&(volume.to_owned(), stream.epoch)).map(|it| it.received.clone());
        let kept =
            received.filter(|received| received.start <= copied).map_or(copied, |received| received.end.max(copied));
        let acknowledged = self.server(volume, stream.lineage).acknowledged;
        if kept < acknowledged {
            self.check.fail(NO_COMMIT_LOST, format!("the standby of {volume} has {kept} of {acknowledged} commits"));
        }
    }
}
