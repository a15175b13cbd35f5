//! Makes glibc return freed memory to the kernel.
//!
//! By default, freeing one large block raises both thresholds below, up to 32 and 64 MiB. Each thread's arena then keeps
//! what its largest image pull or API response needed.

/// Larger blocks get their own mapping, which is removed when they are freed.
const MMAP_THRESHOLD: libc::c_int = 1 << 20;
/// Free bytes that an arena keeps at its end.
const TRIM_THRESHOLD: libc::c_int = 256 << 10;

/// Also releases what parsing the command line has left. Call it before any thread is started.
pub(super) fn configure() {
    // SAFETY: these calls take no pointers, and no other thread allocates meanwhile.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, MMAP_THRESHOLD);
        libc::mallopt(libc::M_TRIM_THRESHOLD, TRIM_THRESHOLD);
        libc::malloc_trim(0);
    }
}
