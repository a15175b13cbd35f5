//! The built-in process 1 of a container with `init: true`: forwards signals and reaps orphans.
//!
//! Runs inside the container with the program's own user, capabilities and filter, as the parent of the program.
//! It never allocates and never returns; it ends with the program's exit code.

use std::io;

/// Docker's exit code for a failure of the runtime.
const CANNOT_WAIT: i32 = 128;

/// Forks. Returns in the child, which goes on to run the program; the parent becomes the reaper.
pub(crate) fn split() -> io::Result<()> {
    // The program may run before the parent does, so process 1 gets its name, its protection and its signal mask first.
    // The child's exec resets the first two.
    // SAFETY: both sets are initialised before they are read.
    let mut all: libc::sigset_t = unsafe { std::mem::zeroed() };
    let mut inherited = all;
    // SAFETY: plain numbers, a NUL-terminated name, and sets that outlive the calls.
    unsafe {
        // This is a fork of the shim: it maps the host's program and libraries, and its memory can hold the node's log
        // credentials. The price is that the container cannot open /proc/1/fd/1.
        libc::prctl(libc::PR_SET_DUMPABLE, 0, 0, 0, 0);
        libc::prctl(libc::PR_SET_NAME, c"init".as_ptr(), 0, 0, 0);
        libc::sigfillset(&raw mut all);
        libc::sigprocmask(libc::SIG_SETMASK, &raw const all, &raw mut inherited);
    }
    // SAFETY: the process has one thread, so the child may do anything.
    let child = unsafe { libc::fork() };
    match child {
        -1 => Err(io::Error::last_os_error()),
        0 => {
            // SAFETY: plain numbers; a group of its own, in the foreground of its terminal if it has one, so that
            // the terminal's signals reach the program once. SIGTTOU is still blocked, as tcsetpgrp needs.
            unsafe {
                libc::setpgid(0, 0);
                libc::tcsetpgrp(0, libc::getpid());
                libc::sigprocmask(libc::SIG_SETMASK, &raw const inherited, std::ptr::null_mut());
            }
            Ok(())
        }
        program => reap(program, all),
    }
}

/// `all` is the set of blocked signals.
fn reap(program: libc::pid_t, all: libc::sigset_t) -> ! {
    // SAFETY: plain numbers. Descriptors of the shim must not stay open here, above all the report, whose end tells
    // that the program runs.
    unsafe {
        if libc::syscall(libc::SYS_close_range, 3, libc::c_uint::MAX, 0) != 0 {
            // A user's seccomp profile may predate the call. A new shim has only a few descriptors.
            for fd in 3..1024 {
                libc::close(fd);
            }
        }
    }
    loop {
        // SAFETY: waits for a signal of an initialised set; no information is asked for.
        let signal = unsafe { libc::sigwaitinfo(&raw const all, std::ptr::null_mut()) };
        match signal {
            libc::SIGCHLD => reap_all(program),
            libc::SIGTTIN | libc::SIGTTOU => {}
            // SAFETY: kill(2) takes plain numbers; the program is unreaped, so its id is its own.
            signal if signal > 0 => unsafe {
                libc::kill(program, signal);
            },
            _ if io::Error::last_os_error().kind() == io::ErrorKind::Interrupted => {}
            // SAFETY: ends process 1. A seccomp profile denies the call, so no signal would ever be forwarded.
            _ => unsafe { libc::_exit(CANNOT_WAIT) },
        }
    }
}

fn reap_all(program: libc::pid_t) {
    loop {
        let mut status = 0;
        // SAFETY: `status` outlives the call.
        let pid = unsafe { libc::waitpid(-1, &raw mut status, libc::WNOHANG) };
        if pid <= 0 {
            return;
        }
        if pid == program {
            let code = if libc::WIFSIGNALED(status) { 128 + libc::WTERMSIG(status) } else { libc::WEXITSTATUS(status) };
            // SAFETY: ends process 1, and with it the pid namespace.
            unsafe { libc::_exit(code) }
        }
    }
}
