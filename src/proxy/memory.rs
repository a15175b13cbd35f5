//! Returns memory to the kernel after a peak of connections.
//!
//! glibc keeps freed pages. Later connections would get them for buffers of which they use only the start, so the
//! resident size would grow from peak to peak.

use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);
/// Fewer connections do not free enough to matter.
const PEAK_MIN: usize = 100;

/// Trims the heap whenever the number of connections has fallen to half of its peak.
pub(crate) async fn trim_after_peaks(connections: impl Fn() -> usize) {
    let mut peak = 0;
    loop {
        tokio::time::sleep(INTERVAL).await;
        let now = connections();
        if peak >= PEAK_MIN && now <= peak / 2 {
            peak = 0;
            // SAFETY: it takes no pointer and may be called from any thread.
            #[cfg(target_env = "gnu")]
            #[allow(unsafe_code)]
            unsafe {
                nix::libc::malloc_trim(0)
            };
        }
        peak = peak.max(now);
    }
}
