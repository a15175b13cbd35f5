//! What interrupt moderation is to a network card. A container that sends datagram after datagram would wake its shard for
//! each, which costs both more than the datagram does; the shard then lets some gather. Pure.
//!
//! Only while this shard receives nothing and is not behind. Whoever waits for each answer is too slow to begin it.

use std::time::Duration;

/// How long they gather, beside the 50 µs that the kernel adds to any timer. A quarter of it carries 7 % less, longer no more.
const GATHER: Duration = Duration::from_micros(200);
/// Between two turns of a stream.
const GAP_MAX: Duration = Duration::from_micros(50);
/// Turns in a row that make a stream: more than a request has that is written in pieces.
const TURNS: u8 = 16;
/// Packets that make a turn worth its waking, as one frame of TCP does; and that show a shard to be behind once they gather.
const PACKETS_ENOUGH: usize = 32;
const PACKETS_BEHIND: usize = 256;

#[derive(Default)]
pub(super) struct Moderation {
    small_turns: u8,
}

impl Moderation {
    /// After so long a wait a device had so many packets.
    pub fn sent(&mut self, waited: Duration, packets: usize) {
        let is_small = packets < if self.pause().is_some() { PACKETS_BEHIND } else { PACKETS_ENOUGH };
        self.small_turns = if waited < GAP_MAX && is_small { self.small_turns.saturating_add(1) } else { 0 };
    }

    pub fn received(&mut self) {
        self.small_turns = 0;
    }

    /// For how long the devices are not to be looked at now.
    pub fn pause(&self) -> Option<Duration> {
        (self.small_turns >= TURNS).then_some(GATHER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_fast_stream_of_small_turns_without_answers_is_left_to_gather() {
        let ends: [fn(&mut Moderation); 3] =
            [Moderation::received, |it| it.sent(GAP_MAX, 1), |it| it.sent(Duration::ZERO, PACKETS_BEHIND)];
        let mut moderation = Moderation::default();
        (0..1000).for_each(|_| moderation.sent(Duration::ZERO, 47));
        assert_eq!(moderation.pause(), None);
        for end in ends {
            (0..1000).for_each(|_| moderation.sent(Duration::ZERO, 1));
            assert_eq!(moderation.pause(), Some(GATHER));
            end(&mut moderation);
            moderation.sent(Duration::ZERO, 1);
            assert_eq!(moderation.pause(), None);
        }
    }
}
