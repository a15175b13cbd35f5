//! The guard: the old binary, in the daemon's process, while the new one is on trial as its child.
//!
//! The installed file changes only after the trial has passed. So whatever ends a trial early, be it a crash, a hang,
//! the death of the guard or a power failure, the next daemon is the old binary.

use super::TRIAL_PASSED;
use super::files::{Files, Rollback};
use super::handover::{Launcher, Plan, Role};
use crate::daemon::{DaemonArgs, log};
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
const WATCHDOG_INTERVAL: Duration = Duration::from_secs(1);
/// From SIGTERM to SIGKILL.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// How a trial ended.
#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Passed,
    Failed(String),
    /// The guard was told to stop.
    Stopped,
}

/// Runs the trial, then becomes the daemon. Returns only on an error or a stop signal. No other thread may be running.
pub(in crate::daemon) fn run(
    args: &DaemonArgs,
    plan: Plan,
    unlock_key: Option<String>,
    launcher: &Launcher,
) -> Result<(), String> {
    let mask = SigSet::from_iter([Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP]);
    let signals =
        mask.thread_block().and_then(|()| SignalFd::with_flags(&mask, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC));
    let (_, flush) = log::start(args)?;
    let files = Files::new(super::installed_path()?, &args.data_dir);
    tracing::info!(sha256 = plan.sha256, "starting the new binary on trial");
    let trial = || {
        let role = Role::Trial { step: plan.step, feature_level: swarm_core::feature::LEVEL };
        let command = launcher.command(&files.staged(&plan.sha256), role, unlock_key.clone())?;
        supervise(command, plan.timeout, &signals?, launcher)
    };
    let failure = match trial().unwrap_or_else(|error| Outcome::Failed(format!("cannot run the new binary: {error}"))) {
        Outcome::Passed => files.install(&plan.sha256).err().map(|error| error.to_string()),
        Outcome::Failed(reason) => Some(reason),
        Outcome::Stopped => return Ok(()),
    };
    if let Some(reason) = failure {
        tracing::error!(reason, "the upgrade failed; returning to the old binary");
        files.discard(&plan.sha256);
        if let Err(error) = files.record(&Rollback { step: plan.step, reason }) {
            tracing::warn!(%error, "failed to record the reason");
        }
    } else {
        tracing::info!("the new binary passed its trial and is installed as {}", files.installed.display());
    }
    drop(flush);
    Err(launcher.exec(&files.installed, Role::Daemon, unlock_key))
}

/// Returns once the child has exited, since until then it may hold the data directory.
fn supervise(mut command: Command, timeout: Duration, signals: &SignalFd, launcher: &Launcher) -> io::Result<Outcome> {
    // SAFETY: the closure makes one system call. With it, the trial ends when the guard is killed.
    unsafe { command.pre_exec(|| Ok(nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?)) };
    let child = Pid::from_raw(command.spawn()?.id().cast_signed());
    let (mut deadline, mut watchdog) = (Instant::now() + timeout, Instant::now());
    // Why the child is being stopped.
    let mut stopping = None;
    loop {
        // This also collects the children that the daemon left.
        match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::Exited(pid, code)) if pid == child => {
                return Ok(stopping.unwrap_or_else(|| match code == i32::from(TRIAL_PASSED) {
                    true => Outcome::Passed,
                    false => Outcome::Failed(format!("the new binary exited with status {code}")),
                }));
            }
            Ok(WaitStatus::Signaled(pid, signal, _)) if pid == child => {
                return Ok(stopping.unwrap_or(Outcome::Failed(format!("the new binary was killed by {signal}"))));
            }
            Err(nix::Error::ECHILD) => return Err(nix::Error::ECHILD.into()),
            // EINVAL stands for a child that a real-time signal killed.
            Ok(_) | Err(_) => {}
        }
        let now = Instant::now();
        let received = signals.read_signal().ok().flatten().map(|info| info.ssi_signo.cast_signed());
        let signal = match received {
            // The next daemon reads the configuration anyway.
            Some(libc::SIGHUP) => None,
            Some(_) => {
                launcher.notifier.stopping();
                (stopping, deadline) = (Some(Outcome::Stopped), deadline.min(now + STOP_TIMEOUT));
                Some(Signal::SIGTERM)
            }
            None if now < deadline => None,
            None if stopping.is_some() => Some(Signal::SIGKILL),
            None => {
                let reason = format!("the new binary was not ready within {} s", timeout.as_secs());
                (stopping, deadline) = (Some(Outcome::Failed(reason)), now + STOP_TIMEOUT);
                Some(Signal::SIGTERM)
            }
        };
        if let Some(signal) = signal {
            // The child has not been collected, so the ID is still its own.
            let _ = kill(child, signal);
        }
        if now >= watchdog {
            launcher.notifier.feed_watchdog();
            watchdog = now + WATCHDOG_INTERVAL;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}
