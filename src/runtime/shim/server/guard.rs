//! The lease guard: a child of the shim that kills a container with a lease if the shim dies.
//!
//! Only the shim enforces a lease while the daemon is down, and the leader starts another writer once the lease has
//! passed. A parent-death signal in the container would not do: the kernel clears it when the program changes its user,
//! as the entrypoints of databases do. The guard has a name and a command line of its own, so that a kill by name which
//! hits the daemon and its shims does not hit it.

use super::Shim;
use crate::cgroup::Cgroup;
use nix::sys::prctl;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::wait::waitpid;
use nix::unistd::{ForkResult, Pid, fork, getpid, getppid, setsid};
use std::ffi::CStr;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::time::Duration;

const NAME: &CStr = c"lease-guard";
const KILL_INTERVAL: Duration = Duration::from_millis(50);
/// After that, what is left has a SIGKILL pending and runs none of its own code.
const KILLS_MAX: usize = 200;

/// A running guard. The shim must drop it as soon as it has reaped that process.
pub(super) struct Guard(Pid);

impl Shim {
    pub(super) fn ensure_guard(&mut self) -> io::Result<()> {
        if self.guard.is_none() && self.exit.is_none() {
            self.guard = Some(Guard::spawn(&self.cgroup)?);
        }
        Ok(())
    }
}

impl Guard {
    fn spawn(cgroup: &Cgroup) -> io::Result<Self> {
        let shim = getpid();
        // SAFETY: the shim has one thread, so the child may do anything.
        match unsafe { fork() }? {
            ForkResult::Parent { child } => Ok(Self(child)),
            ForkResult::Child => {
                // A guard that cannot wait ends the container at once, because nothing would later.
                let _ = wait_for_death(shim);
                end_container(cgroup);
                // SAFETY: ends the guard without the exit handlers of the shim that it was forked from.
                unsafe { libc::_exit(0) }
            }
        }
    }

    pub fn pid(&self) -> i32 {
        self.0.as_raw()
    }

    pub fn dismiss(self) {
        let _ = kill(self.0, Signal::SIGKILL).and_then(|()| waitpid(self.0, None));
    }
}

fn wait_for_death(shim: Pid) -> io::Result<()> {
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
    while getppid() == shim {
        signals.wait()?;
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
