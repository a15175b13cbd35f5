//! The leader's controller that delivers the queued notices and the heartbeats, and stores how far each channel is.

use super::Message;
use super::sender::Sender;
use crate::controller::{Controller, Effects, Input, Now};
use crate::model::{MonitorRecord, NodeState};
use crate::store::View;
use crate::{Mono, monitor};
use std::time::Duration;

#[derive(Debug, Default)]
pub struct Notifier {
    sender: Sender,
    is_reading: bool,
    is_writing: bool,
    /// After a read or a write, which may have failed.
    store_at: Mono,
}

impl Controller for Notifier {
    const NAME: &'static str = "notifications";
    const INTERVAL: Duration = Duration::from_millis(500);
    type Request = Message;
    /// The error names no address.
    type Response = Result<(), String>;

    fn input(&mut self, now: Now, view: &View, input: Input<Self::Response>, effects: &mut Effects<Message>) {
        let Some(cluster) = view.cluster() else { return };
        let managers = view.nodes().filter(|node| node.raft.is_some() && node.status.state == NodeState::Ready);
        self.sender.relays = managers.map(|node| node.id).collect();
        match input {
            Input::Response(op, result) => {
                if result.is_ok() {
                    effects.succeeded();
                }
                self.sender.responded(now, op, result);
            }
            // A heartbeat says that the cluster has a quorum, so a deposed leader must not send one.
            Input::Read(_, confirmed) => {
                (self.is_reading, self.store_at) = (false, now.mono + Self::INTERVAL);
                confirmed.into_iter().for_each(|_| self.sender.beat(now, cluster, effects));
            }
            Input::Written(..) => (self.is_writing, self.store_at) = (false, now.mono + Self::INTERVAL),
            Input::Wake => {}
        }
        let none = MonitorRecord::default();
        let record = view.monitor().map_or(&none, |record| &**record);
        let is_beat_due = self.sender.send(now, cluster, record, effects);
        if is_beat_due && !self.is_reading && effects.is_due(self.store_at, now) {
            self.is_reading = true;
            effects.read();
        }
        let deliveries = self.sender.deliveries();
        if deliveries != record.deliveries && !self.is_writing && effects.is_due(self.store_at, now) {
            self.is_writing = true;
            effects.write(monitor::store(view, MonitorRecord { deliveries, ..record.clone() }));
        }
    }
}
