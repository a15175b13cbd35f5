//! Runs on every manager, and announces a lost quorum, which no leader can. It keeps its record in memory.

use super::sender::Sender;
use super::{Message, notice_of, queue};
use crate::controller::{Controller, Effects, Input, Now};
use crate::health::no_quorum;
use crate::model::{Incident, MonitorRecord, NoticeEvent};
use crate::store::View;
use crate::{Mono, WallTime};
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// Longer than an election takes.
const ANNOUNCE_AFTER: Duration = Duration::from_secs(12);
const NOTICES_MAX: usize = 8;

#[derive(Debug, Default)]
pub struct Watchdog {
    record: MonitorRecord,
    sender: Sender,
    check_at: Mono,
    is_reading: bool,
    /// The start of the first read after the last one that succeeded.
    unconfirmed: Option<(Mono, WallTime)>,
}

impl Controller for Watchdog {
    const NAME: &'static str = "quorum-watchdog";
    const INTERVAL: Duration = CHECK_INTERVAL;
    type Request = Message;
    type Response = Result<(), String>;

    fn input(&mut self, now: Now, view: &View, input: Input<Self::Response>, effects: &mut Effects<Message>) {
        let Some(cluster) = view.cluster().filter(|cluster| !cluster.alerting.channels.is_empty()) else {
            return *self = Self::default();
        };
        match input {
            Input::Response(op, result) => self.sender.responded(now, op, result),
            Input::Read(_, Some(_)) => {
                (self.is_reading, self.unconfirmed) = (false, None);
                if let Some(incident) = self.record.incidents.pop() {
                    queue(&mut self.record, notice_of(&incident, NoticeEvent::Resolved, now.host));
                }
            }
            Input::Read(_, None) => {
                self.is_reading = false;
                let lost = self.unconfirmed.filter(|(since, _)| now.mono.since(*since) >= ANNOUNCE_AFTER);
                let lost = lost.map(|(_, since)| no_quorum(since)).filter(|_| self.record.incidents.is_empty());
                if let Some(first) = lost.filter(|problem| cluster.alerting.muted_until(problem, now.leader).is_none())
                {
                    // Leaders count their incidents from 1, so a time is not among them.
                    let (number, problems) = (now.host.0.unsigned_abs(), vec![first.clone()]);
                    let incident = Incident { number, opened: now.host, first, problems, is_announced: true };
                    queue(&mut self.record, notice_of(&incident, NoticeEvent::Opened, now.host));
                    self.record.incidents.push(incident);
                }
            }
            Input::Wake | Input::Written(..) => {}
        }
        self.record.notices.drain(..self.record.notices.len().saturating_sub(NOTICES_MAX));
        self.sender.send(now, cluster, &self.record, effects);
        if !self.is_reading && effects.is_due(self.check_at, now) {
            (self.is_reading, self.check_at) = (true, now.mono + CHECK_INTERVAL);
            self.unconfirmed.get_or_insert((now.mono, now.host));
            effects.read();
        }
    }
}
