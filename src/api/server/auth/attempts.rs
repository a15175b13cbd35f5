//! The rate limit on failed dashboard logins, by client address.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Failed logins that one address may have in [`WINDOW`].
const FAILURES_MAX: u32 = 10;
const WINDOW: Duration = Duration::from_secs(60);
/// Addresses that are remembered. The one with the oldest window makes room.
const ADDRESSES_MAX: usize = 1024;

/// For each address: when its window began, and its attempts since. Clones share them.
#[derive(Clone, Default)]
pub struct Attempts(Arc<Mutex<BTreeMap<IpAddr, (Instant, u32)>>>);

/// One IPv6 client usually has a whole /64.
fn client(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => IpAddr::V6((address.to_bits() >> 64 << 64).into()),
        address => address,
    }
}

impl Attempts {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<IpAddr, (Instant, u32)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts an attempt as failed in advance, so that concurrent ones cannot exceed the limit. The error is the time to
    /// wait.
    pub fn begin(&self, address: IpAddr, now: Instant) -> Result<(), Duration> {
        let (mut all, address) = (self.lock(), client(address));
        all.retain(|_, (since, _)| now < *since + WINDOW);
        if all.len() >= ADDRESSES_MAX
            && !all.contains_key(&address)
            && let Some((&oldest, _)) = all.iter().min_by_key(|(_, (since, _))| *since)
        {
            all.remove(&oldest);
        }
        let (since, count) = all.entry(address).or_insert((now, 0));
        if *count >= FAILURES_MAX {
            return Err(*since + WINDOW - now);
        }
        *count += 1;
        Ok(())
    }

    /// Takes back an attempt whose token was not rejected.
    pub fn forgive(&self, address: IpAddr) {
        if let Some((_, count)) = self.lock().get_mut(&client(address)) {
            *count = count.saturating_sub(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_applies_to_one_network_for_one_window() {
        let (attempts, now) = (Attempts::default(), Instant::now());
        let begin = |address: &str, now| attempts.begin(address.parse().unwrap(), now);
        for host in 0..FAILURES_MAX {
            begin(&format!("2001:db8::{host}"), now).unwrap();
        }
        assert_eq!(begin("2001:db8::ff", now + WINDOW / 4), Err(WINDOW * 3 / 4));
        assert_eq!(begin("2001:db8:0:1::1", now), Ok(()));
        assert_eq!(begin("2001:db8::ff", now + WINDOW), Ok(()));
        for address in 0..2 * ADDRESSES_MAX as u32 {
            attempts.begin(IpAddr::V4(address.into()), now).unwrap();
        }
        assert_eq!(attempts.lock().len(), ADDRESSES_MAX);
    }
}
