//! Rate limits for each route and client, by the generic cell rate algorithm, in bounded memory.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::protocol::RateLimit;

/// Clients in each of two generations. A client is forgotten only after this many others have been seen since.
const CLIENTS: usize = 28_000;

/// The route's serial number and the client's network.
type Key = (u64, [u8; 16]);

pub(crate) struct Rates {
    start: Instant,
    /// When each client's allowance is whole again, in nanoseconds since `start`. The newer generation is first.
    generations: Mutex<[HashMap<Key, u64>; 2]>,
}

impl Rates {
    pub fn new() -> Self {
        Self { start: Instant::now(), generations: Mutex::default() }
    }

    /// Counts a request, or returns how long the client has to wait.
    pub fn take(&self, route: u64, client: IpAddr, limit: RateLimit) -> Result<(), Duration> {
        self.take_at(self.start.elapsed(), (route, network(client)), limit)
    }

    fn take_at(&self, now: Duration, key: Key, limit: RateLimit) -> Result<(), Duration> {
        let (now, period) = (now.as_nanos() as u64, limit.period_ms.saturating_mul(1_000_000));
        let [newer, older] = &mut *self.generations.lock().unwrap_or_else(PoisonError::into_inner);
        if newer.len() >= CLIENTS && !newer.contains_key(&key) {
            std::mem::swap(newer, older);
            newer.clear();
        }
        let whole_at = newer.entry(key).or_insert_with(|| older.get(&key).copied().unwrap_or(0));
        let next = now.max(*whole_at).saturating_add(period / u64::from(limit.requests.max(1)));
        match (next - now).checked_sub(period) {
            Some(wait @ 1..) => return Err(Duration::from_nanos(wait)),
            Some(0) | None => *whole_at = next,
        }
        Ok(())
    }
}

/// An IPv6 client has a whole /64.
fn network(address: IpAddr) -> [u8; 16] {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped().octets(),
        IpAddr::V6(address) => (address.to_bits() & u128::MAX << 64).to_be_bytes(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: RateLimit = RateLimit { requests: 4, period_ms: 1000 };

    #[test]
    fn a_burst_is_allowed_and_then_the_rate() {
        let rates = Rates::new();
        let take = |ms, route| rates.take_at(Duration::from_millis(ms), (route, [0; 16]), LIMIT);
        assert_eq!([0; 4].map(|ms| take(ms, 1)), [Ok(()); 4]);
        assert_eq!((take(50, 1), take(50, 2)), (Err(Duration::from_millis(200)), Ok(())));
        assert_eq!([250, 250].map(|ms| take(ms, 1).is_ok()), [true, false]);
        assert_eq!((0..9).filter(|_| take(60_000, 1).is_ok()).count(), 4);
        assert_eq!(network("2001:db8::1".parse().unwrap()), network("2001:db8::2:3".parse().unwrap()));
    }

    #[test]
    fn a_flood_of_addresses_neither_grows_the_state_nor_frees_a_busy_client() {
        let rates = Rates::new();
        let take = |client: u128| rates.take_at(Duration::ZERO, (1, client.to_be_bytes()), LIMIT).is_ok();
        let admitted = (1..5 * CLIENTS as u128).filter(|client| take(*client) && client % 10_000 == 0 && take(0));
        assert_eq!(admitted.count(), 4);
        assert!(rates.generations.lock().unwrap().iter().all(|clients| clients.len() <= CLIENTS));
    }
}
