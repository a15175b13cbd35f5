//! How far apart two cores are. The host of a virtual machine moves them about, and both ends of a tunnel share their memory here.

use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

const PASSES: u32 = 40_000;
/// For a cache line: between the 30 ns of cores that share a cache and the 160 or more of those on different dies.
const NEAR: Duration = Duration::from_nanos(100);

/// Of the first two that we may use; `None` where there is one.
pub fn are_near() -> Option<bool> {
    let this_thread = Pid::from_raw(0);
    let allowed = sched_getaffinity(this_thread).expect("affinity");
    let mut cores = (0..CpuSet::count()).filter(|core| allowed.is_set(*core) == Ok(true));
    let (cores, turn) = ([cores.next()?, cores.next()?], AtomicU32::new(0));
    let play = |side: u32| {
        let mut only = CpuSet::new();
        only.set(cores[side as usize]).and_then(|()| sched_setaffinity(this_thread, &only)).expect("pinned");
        let pass = |own| {
            // Without a pause, which takes as long as what is measured.
            while turn.load(Ordering::Acquire) != own {
                std::hint::spin_loop()
            }
            turn.store(own + 1, Ordering::Release);
        };
        // Until both are there.
        [side, side + 2].into_iter().for_each(pass);
        let began = Instant::now();
        (side + 4..PASSES).step_by(2).for_each(pass);
        began.elapsed() / PASSES
    };
    std::thread::scope(|scope| {
        scope.spawn(|| play(1));
        Some(scope.spawn(|| play(0)).join().expect("timed") < NEAR)
    })
}
