//! Matches the leader's acknowledgements and leases with the heartbeats that they answer.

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
    pub had_lease: bool,
    sent: VecDeque<(u64, Mono)>,
}

impl Pulse {
    pub fn new(clock: Clock, period: Duration) -> Self {
        Self { clock, period, sequence: 0, acknowledged: 0, had_lease: false, sent: VecDeque::new() }
    }

    /// The next one, which is sent after this.
    pub fn beat(&mut self) -> pb::dispatch::Heartbeat {
        self.sequence += 1;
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
    async fn a_late_acknowledgement_is_not_used_to_compare_clocks() {
        let mut pulse = Pulse::new(Clock::new(), Duration::from_secs(1));
        pulse.sent.extend([(1, Mono(0)), (2, Mono(6_000))]);
        assert!(!pulse.acknowledged_promptly(Mono(6_100)));
        assert!(pulse.acknowledged_promptly(Mono(6_100)));
    }
}
