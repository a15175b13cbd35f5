//! Fills an archive with 30 days of a busy stack named `bench`, for `make bench-history`.

use history::{Archive, Contribution, Figures, Limits, Load, MINUTES_PER_HOUR, RouteKey, SlowRequests, Traffic};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::path::PathBuf;
use std::time::SystemTime;

/// Each has one route and one volume.
const SERVICES: usize = 100;
/// The requests of each route in each minute fall into this many latency buckets, from 1 ms to 1 s.
const BUCKETS: u32 = 40;
const SLOW_PATHS: usize = 5;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = PathBuf::from(std::env::args_os().nth(1).ok_or("usage: month DIRECTORY")?);
    let limits = Limits::default();
    let mut archive = Archive::open(&dir, limits)?;
    let mut rng = StdRng::seed_from_u64(1);
    // The present hour and the next are full too, so that the daemon rewrites the largest possible file each minute.
    let end = i64::try_from(SystemTime::UNIX_EPOCH.elapsed()?.as_secs() / 3600)? + 2;
    for hour in end - i64::try_from(limits.hours)?..end {
        let contribution = |step: u32| Contribution {
            node: 0,
            minute: hour * MINUTES_PER_HOUR + i64::from(step),
            stacks: [("bench".to_owned(), figures(step, &mut rng))].into(),
        };
        archive.add((0..60).map(contribution).collect())?;
    }
    Ok(())
}

/// Every value is random, which is the worst case for compression.
fn figures(step: u32, rng: &mut StdRng) -> Figures {
    let mut figures = Figures::default();
    for index in 0..SERVICES {
        let service = format!("app{index}");
        let latency =
            (0..BUCKETS).map(|bucket| ((128 << (bucket / 4)) * (9 + 2 * (bucket % 4)), rng.random_range(1..200)));
        let traffic = Traffic { latency: latency.collect(), errors: rng.random_range(0..5) };
        let key = RouteKey { route: format!("{service}.test"), service: service.clone() };
        figures.routes.insert(key, [(step, traffic)].into());
        let load = Load { minutes: 1, cpu: rng.random_range(0..2_000_000), memory_kib: rng.random_range(0..1_000_000) };
        figures.services.insert(service, [(step, load)].into());
        figures.volumes.insert(format!("data{index}"), [(step, rng.random_range(0..100_000_000))].into());
    }
    for _ in 0..SLOW_PATHS {
        let path = format!("app{}.test/orders/*/items", rng.random_range(0..SERVICES));
        let slow = SlowRequests { count: 100, total_ms: rng.random_range(10_000..100_000), longest_ms: 1000 };
        figures.paths.entry(step).or_default().insert(path, slow);
    }
    figures
}
