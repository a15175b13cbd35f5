//! The lease guard: a child of the shim that kills a container with a lease if the shim dies, or hangs beyond the lease.
//!
//! Only the shim enforces a lease while the daemon is down, and the leader starts another writer once the lease has
//! passed. A parent-death signal in the container would not do: the kernel clears it when the program changes its user,
//! as the entrypoints of databases do. The guard has a name and a command line of its own, so that a kill by name which
//! hits the daemon and its shims does not hit it.

use super::{Shim, boot_ms};
use crate::cgroup::Cgroup;
use nix::sys::mman::{MapFlags, ProtFlags, mmap_anonymous, munmap};
use nix::sys::prctl;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::wait::waitpid;
use nix::unistd::{ForkResult, Pid, fork, getpid, getppid, setsid};
use std::ffi::CStr;
use std::fs::{self, File};
use std::io;
use std::num::NonZeroUsize;
use std::os::unix::fs::FileExt;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const NAME: &CStr = c"lease-guard";
const POLL_INTERVAL: libc::timespec = libc::timespec { tv_sec: 1, tv_nsec: 0 };
/// The shim gets this long to end the container itself. The leader allows five seconds.
const SHIM_TIME_MS: u64 = 2000;
const DEADLINE_BYTES: NonZeroUsize = NonZeroUsize::new(size_of::<AtomicU64>()).unwrap();
const KILL_INTERVAL: Duration = Duration::from_millis(50);
/// After that, what is left has a SIGKILL pending and runs none of its own code.
const KILLS_MAX: usize = 200;

/// A running guard. The shim must drop it as soon as it has reaped that process.
pub(super) struct Guard {
    pid: Pid,
    /// When the container must have ended, as [`boot_ms`] counts. Both processes share this memory, so a shim that hangs on
    /// its log's disk need not pass anything on.
    deadline: NonNull<AtomicU64>,
}

impl Shim {
    pub(super) fn ensure_guard(&mut self) -> io::Result<()> {
        if self.guard.is_none() && self.exit.is_none() {
            self.guard = Some(Guard::spawn(&self.cgroup)?);
        }
        self.update_guard();
        Ok(())
    }

    pub(super) fn update_guard(&self) {
        if let Some((guard, kill_at)) = self.guard.as_ref().zip(self.lease.kill_at()) {
            // SAFETY: the mapping lasts as long as the guard.
            unsafe { guard.deadline.as_ref() }.store(kill_at.saturating_add(SHIM_TIME_MS), Ordering::Relaxed);
        }
    }
}

impl Guard {
    fn spawn(cgroup: &Cgroup) -> io::Result<Self> {
        let shim = getpid();
        // SAFETY: a new mapping, which is aligned and zeroed.
        let page = unsafe {
            mmap_anonymous(None, DEADLINE_BYTES, ProtFlags::PROT_READ | ProtFlags::PROT_WRITE, MapFlags::MAP_SHARED)
        }?;
        let mut guard = Self { pid: shim, deadline: page.cast() };
        // SAFETY: the mapping lasts as long as `guard`, which the child never drops.
        let deadline = unsafe { guard.deadline.as_ref() };
        deadline.store(u64::MAX, Ordering::Relaxed);
        // SAFETY: the shim has one thread, so the child may do anything.
        match unsafe { fork() }? {
            ForkResult::Parent { child } => {
                guard.pid = child;
                Ok(guard)
            }
            ForkResult::Child => {
                // A guard that cannot wait ends the container at once, because nothing would later.
                let _ = wait_for_failure(shim, deadline);
                end_container(cgroup);
                // SAFETY: ends the guard without the exit handlers of the shim that it was forked from.
                unsafe { libc::_exit(0) }
            }
        }
    }

    pub fn pid(&self) -> i32 {
        self.pid.as_raw()
    }

    pub fn dismiss(self) {
        let _ = kill(self.pid, Signal::SIGKILL).and_then(|()| waitpid(self.pid, None));
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        // SAFETY: nothing in this process refers to the mapping any more.
        let _ = unsafe { munmap(self.deadline.cast(), DEADLINE_BYTES.get()) };
    }
}

/// Returns when the shim has died, or has let the deadline pass.
fn wait_for_failure(shim: Pid, deadline: &AtomicU64) -> io::Result<()> {
    // The daemon learns of the shim's death when its sockets close, and the container of its input's end likewise.
    let open: Vec<i32> =
        fs::read_dir("/proc/self/fd")?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok()).collect();
    for descriptor in open.into_iter().filter(|descriptor| *descriptor > 2) {
        // SAFETY: this process never returns to the code that owns the descriptors.
        unsafe { libc::close(descriptor) };
    }
    setsid()?;
    let signals = SigSet::from(Signal::SIGUSR1);
    signals.thread_block()?;
    prctl::set_pdeathsig(Signal::SIGUSR1)?;
    // It works under the shim's name too.
    let _ = rename();
    while getppid() == shim && boot_ms() < deadline.load(Ordering::Relaxed) {
        // SAFETY: both arguments outlive the call, and no information is asked for. The loop checks why it has returned.
        unsafe { libc::sigtimedwait(signals.as_ref(), std::ptr::null_mut(), &POLL_INTERVAL) };
    }
    Ok(())
}

fn rename() -> io::Result<()> {
    /// The position of `arg_start` among the fields that follow the name, by proc_pid_stat(5).
    const ARG_START: usize = 45;
    let stat = fs::read_to_string("/proc/self/stat")?;
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    let bounds: Vec<u64> = fields.skip(ARG_START).take(2).filter_map(|field| field.parse().ok()).collect();
    prctl::set_name(NAME)?;
    let [start, end] = bounds[..] else { return Err(io::ErrorKind::InvalidData.into()) };
    let mut line = NAME.to_bytes().to_vec();
    line.resize(end.saturating_sub(start + 1) as usize, 0);
    File::options().write(true).open("/proc/self/mem")?.write_all_at(&line, start)
}

fn end_container(cgroup: &Cgroup) {
    for _ in 0..KILLS_MAX {
        let _ = cgroup.kill();
        // On cgroup v1 a frozen process cannot die.
        let _ = cgroup.freeze(false);
        if cgroup.processes().is_empty() {
            return;
        }
        std::thread::sleep(KILL_INTERVAL);
    }
}
