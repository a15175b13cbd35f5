//! Which counters have been seen: a ring of bits behind the highest (RFC 6479).

/// Words of the ring. One is kept free, so 8,128 packets may overtake another: as in Linux's WireGuard.
const WORDS: u64 = 128;

pub(super) struct Window {
    highest: u64,
    seen: [u64; WORDS as usize],
}

impl Window {
    pub fn new() -> Self {
        Self { highest: 0, seen: [0; WORDS as usize] }
    }

    /// Neither seen, nor too old to tell.
    pub fn is_new(&self, counter: u64) -> bool {
        let Some(behind) = self.highest.checked_sub(counter) else { return true };
        behind <= (WORDS - 1) * 64 && self.seen[(counter / 64 % WORDS) as usize] & 1 << (counter % 64) == 0
    }

    /// Of a packet that is new and has been authenticated.
    pub fn mark(&mut self, counter: u64) {
        for word in (self.highest / 64 + 1..=counter / 64).take(WORDS as usize) {
            self.seen[(word % WORDS) as usize] = 0;
        }
        self.highest = self.highest.max(counter);
        self.seen[(counter / 64 % WORDS) as usize] |= 1 << (counter % 64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn it_says_what_a_set_of_all_counters_would(
            steps in prop::collection::vec(prop_oneof![-3..4i64, -8200..-8120i64, 8120..8200i64, 0..30_000i64], 0..300)
        ) {
            let (mut window, mut all, mut counter) = (Window::new(), std::collections::BTreeSet::new(), 0u64);
            for step in steps {
                counter = counter.saturating_add_signed(step);
                let is_new = all.last().is_none_or(|highest| counter + 8128 >= *highest) && all.insert(counter);
                prop_assert_eq!(window.is_new(counter), is_new);
                if is_new {
                    window.mark(counter);
                }
            }
        }
    }
}
