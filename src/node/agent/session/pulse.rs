//! Decides when a heartbeat is due, and matches the leader's acknowledgements and leases with those that they answer.

use crate::clock::Clock;
use std::collections::VecDeque;
use std::time::Duration;
use swarm_core::Mono;
use wire::pb;

/// Heartbeats that may be answered with a lease still; an answer that is older is worth none.
const BEATS_MAX: usize = 64;
/// The time in a slower acknowledgement is ignored: its delay would look like clock skew.
const CLOCK_ROUND_TRIP_MAX: Duration = Duration::from_secs(2);

/// The heartbeats of a session, and when each was sent.
pub(super) struct Pulse {
    pub clock: Clock,
    pub period: Duration,
    sequence: u64,
    acknowledged: u64,
    /// The node has been given a lease, or a task that needs one.
    pub had_lease: bool,
    /// The interval that the leader knows of, and the periods that have passed without a heartbeat.
    pub interval: Duration,
    skipped: u32,
    sent: VecDeque<(u64, Mono)>,
}

impl Pulse {
    pub fn new(clock: Clock, period: Duration) -> Self {
        Self {
            clock,
            period,
            sequence: 0,
            acknowledged: 0,
            had_lease: false,
            interval: period,
            skipped: 0,
            sent: VecDeque::new(),
        }
    }

    /// Called once in each period: whether it needs no heartbeat. One that has no answer is repeated in each period.
    pub fn skips(&mut self) -> bool {
        self.skipped += 1;
        self.sequence > 0 && self.acknowledged == self.sequence && self.period * self.skipped < self.interval
    }

    /// The next one, which is sent after this.
    pub fn beat(&mut self) -> pb::dispatch::Heartbeat {
        self.sequence += 1;
        self.skipped = 0;
        self.sent.push_back((self.sequence, self.clock.mono()));
        if self.sent.len() > BEATS_MAX {
            self.sent.pop_front();
        }
        pb::dispatch::Heartbeat { sequence: self.sequence }
    }

    /// Counts an acknowledgement. They come in the order of the heartbeats.
    pub fn acknowledged_promptly(&mut self, now: Mono) -> bool {
        self.acknowledged += 1;
        self.sent(self.acknowledged).is_some_and(|sent| now.since(sent) <= CLOCK_ROUND_TRIP_MAX)
    }

    pub fn sent(&self, sequence: u64) -> Option<Mono> {
        self.sent.iter().find(|(number, _)| *number == sequence).map(|(_, at)| *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn heartbeats_are_skipped_only_while_all_are_answered() {
        let mut pulse = Pulse::new(Clock::new(), Duration::from_secs(1));
        pulse.interval = Duration::from_secs(3);
        assert!(!pulse.skips(), "the first one");
        pulse.beat();
        pulse.acknowledged_promptly(Mono(0));
        assert_eq!([(); 3].map(|()| pulse.skips()), [true, true, false]);
        pulse.beat();
        assert!(!pulse.skips());
    }

    #[tokio::test]
    async fn a_late_acknowledgement_is_not_used_to_compare_clocks() {
        let mut pulse = Pulse::new(Clock::new(), Duration::from_secs(1));
        pulse.sent.extend([(1, Mono(0)), (2, Mono(6_000))]);
        assert!(!pulse.acknowledged_promptly(Mono(6_100)));
        assert!(pulse.acknowledged_promptly(Mono(6_100)));
    }
}
