//! Runs on every manager, and announces a lost quorum, which no leader can. It keeps its record in memory.

use super::Message;
use super::alarm::Alarm;
use crate::controller::{Controller, Effects, Input, Now};
use crate::health::no_quorum;
use crate::model::Problem;
use crate::store::View;
use crate::{Mono, WallTime};
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// Longer than an election takes.
const ANNOUNCE_AFTER: Duration = Duration::from_secs(12);

#[derive(Debug, Default)]
pub struct Watchdog {
    alarm: Alarm,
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
            Input::Response(op, result) => self.alarm.sender.responded(now, op, result),
            Input::Read(_, Some(_)) => {
                (self.is_reading, self.unconfirmed) = (false, None);
                self.alarm.resolve(now);
            }
            Input::Read(_, None) => {
                self.is_reading = false;
                let lost = self.unconfirmed.filter(|(since, _)| now.mono.since(*since) >= ANNOUNCE_AFTER);
                if let Some((_, since)) = lost {
                    // It cannot tell whether the others still have one.
                    let message = "the manager that sends this reaches no leader; unless it is the only one that is cut \
                                   off, nothing can be changed or rescheduled";
                    self.alarm.raise(now, cluster, Problem { message: message.to_owned(), ..no_quorum(since) });
                }
            }
            Input::Wake | Input::Written(..) => {}
        }
        self.alarm.send(now, cluster, effects);
        if !self.is_reading && effects.is_due(self.check_at, now) {
            (self.is_reading, self.check_at) = (true, now.mono + CHECK_INTERVAL);
            self.unconfirmed.get_or_insert((now.mono, now.host));
            effects.read();
        }
    }
}
