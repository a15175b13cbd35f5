//! The largest packet that reaches a peer, found by probes (RFC 8899): routers that say so by ICMP cannot be relied on,
//! and a switch says nothing. Pure.
//!
//! A search tries what our own link takes, which mostly ends it. Otherwise it narrows down with ladders of sizes. A tiny
//! probe goes with every round, and only rounds in which that one was answered count: a peer that is away is no narrow path.

use crate::shard::MTU_MIN;
use std::time::{Duration, Instant};

/// Bytes of the tiny probe.
const WITNESS: u16 = 1;
/// Sizes of one ladder: four ladders tell jumbo frames to the byte.
const RUNGS: u16 = 10;
/// Rounds after which a size does not fit. With 5 % loss each way, one search in 100,000 errs, until the next.
const ROUNDS: u8 = 5;
/// Rounds without any answer after which a search is given up.
const SILENT_ROUNDS_MAX: u8 = 12;
/// Between searches: how long a path that became narrower in silence may lose large packets.
const PAUSE: Duration = Duration::from_secs(30);

#[derive(Clone, Copy)]
struct Search {
    /// The largest size that arrived, or the least there is.
    fits: u16,
    /// The ladder: `top`, and from there down by `step`.
    top: u16,
    step: u16,
    answered_rounds: u8,
    silent_rounds: u8,
}

impl Search {
    fn new(fits: u16, top: u16, rungs: u16) -> Self {
        Self { fits, top, step: top.saturating_sub(fits).div_ceil(rungs).max(1), answered_rounds: 0, silent_rounds: 0 }
    }

    /// Those that have not arrived, the largest first.
    fn rungs(self) -> impl Iterator<Item = u16> {
        (self.fits + 1..=self.top).rev().step_by(self.step.into())
    }
}

/// What is known of the path to one peer. Sizes are bytes of a packet inside the tunnel.
pub(in crate::shard) struct PathMtu {
    ceiling: u16,
    /// Bytes that the route takes from each packet.
    overhead: u16,
    search: Option<Search>,
    next_search: Instant,
    /// By the last search that came to its end.
    pub found: Option<u16>,
}

impl PathMtu {
    /// `ceiling`: what this host's own link takes.
    pub fn new(ceiling: u16, now: Instant) -> Self {
        Self { ceiling, overhead: 0, search: None, next_search: now, found: None }
    }

    /// For another route.
    pub fn anew(&self, overhead: u16) -> Self {
        Self { overhead, ..Self::new(self.ceiling, Instant::now()) }
    }

    /// For another link.
    pub fn below(&self, ceiling: u16) -> Self {
        Self { ceiling, ..self.anew(self.overhead) }
    }

    fn top(&self) -> u16 {
        self.ceiling.saturating_sub(self.overhead).max(MTU_MIN)
    }

    /// What is known or expected of the path, if it is narrower than this host's own link.
    pub fn narrow(&self) -> Option<u16> {
        Some(self.found.unwrap_or(self.top())).filter(|mtu| *mtu < self.ceiling)
    }

    pub fn searches(&self) -> bool {
        self.search.is_some()
    }

    /// Since when a search is due, if one is.
    pub fn due(&self, now: Instant) -> Option<Instant> {
        Some(self.next_search).filter(|due| *due <= now && !self.searches())
    }

    pub fn begin(&mut self) {
        self.search = Some(Search::new(MTU_MIN, self.top(), 1));
    }

    /// The peer is gone.
    pub fn forget(&mut self) {
        (self.search, self.found) = (None, None);
    }

    /// What to say of the peer's probe: what does not fit the links of our containers has not arrived.
    pub fn answer(&self, bytes: u16) -> u16 {
        bytes.min(self.ceiling)
    }

    /// One round: the sizes to probe with now.
    pub fn round(&mut self, now: Instant) -> Vec<u16> {
        let Some(mut search) = self.search.take() else { return Vec::new() };
        self.next_search = now + PAUSE;
        if let Some(too_large) = search.rungs().last().filter(|_| search.answered_rounds >= ROUNDS) {
            search = Search::new(search.fits, too_large - 1, RUNGS);
        }
        if search.fits >= search.top {
            self.found = Some(search.fits);
        } else if search.silent_rounds < SILENT_ROUNDS_MAX {
            search.silent_rounds += 1;
            self.search = Some(search);
        }
        self.search.into_iter().flat_map(|search| search.rungs().chain([WITNESS])).collect()
    }

    /// The peer says that a probe of `bytes` has come.
    pub fn arrived(&mut self, bytes: u16) {
        let Some(search) = &mut self.search else { return };
        search.fits = search.fits.max(bytes.min(self.ceiling));
        if bytes == WITNESS && std::mem::take(&mut search.silent_rounds) > 0 {
            search.answered_rounds += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs one search to its end; says how many probes it took.
    fn search(mtu: &mut PathMtu, mut arrives: impl FnMut(u16) -> bool) -> usize {
        let now = mtu.next_search;
        mtu.begin();
        let mut probes = 0;
        for _ in 0..40 {
            let sizes = mtu.round(now);
            probes += sizes.len();
            sizes.into_iter().filter(|size| arrives(*size)).for_each(|size| mtu.arrived(size));
        }
        assert!(mtu.search.is_none(), "it goes on");
        probes
    }

    #[test]
    fn every_width_is_found_to_the_byte_and_the_usual_one_with_two_probes() {
        let mut mtu = PathMtu::new(8920, Instant::now());
        for width in (500..8920).step_by(7) {
            search(&mut mtu, |size| size <= width);
            assert_eq!(mtu.found, Some(width.max(MTU_MIN)));
        }
        assert_eq!((search(&mut mtu, |_| true), mtu.found), (2, Some(8920)));
    }

    #[test]
    fn neither_loss_nor_silence_is_a_narrow_path() {
        let mut mtu = PathMtu::new(1420, Instant::now());
        let mut losses = 1..ROUNDS;
        search(&mut mtu, |size| size == WITNESS || losses.next().is_none());
        assert_eq!(mtu.found, Some(1420));
        search(&mut mtu, |_| false);
        assert_eq!(mtu.found, Some(1420));
    }
}
