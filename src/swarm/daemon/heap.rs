//! Makes glibc return freed memory to the kernel.
//!
//! By default, freeing one large block raises both thresholds below, up to 32 and 64 MiB. Each thread's arena then keeps
//! what its largest image pull or API response needed.

use std::time::Duration;

/// Larger blocks get their own mapping, which is removed when they are freed.
const MMAP_THRESHOLD: libc::c_int = 1 << 20;
/// Free bytes that an arena keeps at its end.
const TRIM_THRESHOLD: libc::c_int = 256 << 10;
/// Growth of the resident heap after which free pages inside the arenas are released, and how often it is checked.
const GROWTH_KIB: u64 = 16 << 10;
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Also releases what parsing the command line has left. Call it before any thread is started.
pub(super) fn configure() {
    // SAFETY: these calls take no pointers, and no other thread allocates meanwhile.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, MMAP_THRESHOLD);
        libc::mallopt(libc::M_TRIM_THRESHOLD, TRIM_THRESHOLD);
        libc::malloc_trim(0);
    }
}

/// An arena's free pages are of no use to the threads of other arenas, so without this the daemon's size is the sum of
/// their peaks. A trim locks one arena at a time.
pub(super) async fn trim_after_growth() {
    let mut lowest = u64::MAX;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let Some(resident) = resident_kib() else { continue };
        lowest = lowest.min(resident);
        if resident - lowest >= GROWTH_KIB {
            // SAFETY: it takes no pointer and may be called from any thread.
            let _ = tokio::task::spawn_blocking(|| unsafe { libc::malloc_trim(0) }).await;
            lowest = resident_kib().unwrap_or(resident);
        }
    }
}

fn resident_kib() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    status.split_once("RssAnon:")?.1.split_whitespace().next()?.parse().ok()
}
