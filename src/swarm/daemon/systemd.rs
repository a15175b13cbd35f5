//! Running as a systemd service: readiness and watchdog notifications (sd_notify(3)), and the cgroup that
//! swarm-containers.service delegates. Without systemd none of this has any effect.

use runtime::cgroup::Hierarchy;
use std::ffi::OsString;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::process::Stdio;
use std::time::Duration;

pub(crate) const DAEMON_UNIT: &str = "swarm.service";
const CONTAINERS_UNIT: &str = "swarm-containers.service";
/// The same as `TimeoutStopSec` of swarm-containers.service.
const STOP_CONTAINERS_TIMEOUT: Duration = Duration::from_secs(600);
/// The same as `TimeoutStartSec` of swarm.service.
const START_TIMEOUT: Duration = Duration::from_secs(300);
const SYSTEMCTL_TIMEOUT: Duration = Duration::from_secs(10);

/// Sends state changes to the service manager, if there is one.
#[derive(Clone, Debug)]
pub(super) struct Notifier {
    socket: Option<OsString>,
    watchdog: Option<Duration>,
}

impl Notifier {
    /// Removes the variables too, so that child processes do not notify in the daemon's name.
    ///
    /// # Safety
    /// No other thread may be running.
    pub(super) unsafe fn take_from_environment() -> Self {
        let [socket, watchdog, pid] = ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"].map(|name| {
            let value = std::env::var_os(name);
            // SAFETY: the caller guarantees that this is the only thread.
            unsafe { std::env::remove_var(name) };
            value
        });
        let number = |text: OsString| text.to_str()?.parse::<u64>().ok();
        let is_ours = pid.and_then(number).is_none_or(|pid| pid == u64::from(std::process::id()));
        let watchdog = watchdog.and_then(number).filter(|micros| is_ours && *micros > 0);
        Self { socket, watchdog: watchdog.map(Duration::from_micros) }
    }

    /// Reports that the API is served, and feeds the watchdog for as long as the async runtime schedules tasks.
    pub(super) fn ready(&self) {
        self.send("READY=1");
        let Some(timeout) = self.watchdog else { return };
        let notifier = self.clone();
        tokio::spawn(async move {
            loop {
                notifier.feed_watchdog();
                tokio::time::sleep(timeout / 4).await;
            }
        });
    }

    pub(super) fn feed_watchdog(&self) {
        self.send("WATCHDOG=1");
    }

    /// Holds off the watchdog while the binary that this process executes next is starting.
    pub(super) fn allow_time_to_start(&self) {
        self.send(&format!("EXTEND_TIMEOUT_USEC={}", START_TIMEOUT.as_micros()));
    }

    /// The variables with which that binary takes over the notifications.
    pub(super) fn environment(&self) -> impl Iterator<Item = (&'static str, OsString)> {
        let watchdog = self.watchdog.map(|timeout| ("WATCHDOG_USEC", timeout.as_micros().to_string().into()));
        self.socket.clone().map(|socket| ("NOTIFY_SOCKET", socket)).into_iter().chain(watchdog)
    }

    pub(super) fn stopping(&self) {
        self.send("STOPPING=1");
    }

    pub(super) fn allow_time_to_stop_containers(&self) {
        self.send(&format!("EXTEND_TIMEOUT_USEC={}", STOP_CONTAINERS_TIMEOUT.as_micros()));
    }

    /// Whether this service is being stopped for a reboot or power-off. `false` if systemd does not answer.
    pub(super) async fn host_is_shutting_down(&self) -> bool {
        if self.socket.is_none() {
            return false;
        }
        let mut systemctl = tokio::process::Command::new("systemctl");
        let state = systemctl.arg("is-system-running").stdin(Stdio::null()).kill_on_drop(true).output();
        let state = tokio::time::timeout(SYSTEMCTL_TIMEOUT, state).await;
        matches!(state, Ok(Ok(output)) if output.stdout.trim_ascii() == b"stopping")
    }

    fn send(&self, message: &str) {
        let Some(path) = &self.socket else { return };
        let address = match path.as_encoded_bytes().strip_prefix(b"@") {
            Some(name) => SocketAddr::from_abstract_name(name),
            None => SocketAddr::from_pathname(path),
        };
        let sent = address.and_then(|address| UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &address));
        if let Err(error) = sent {
            tracing::warn!(%error, state = message, "failed to notify systemd");
        }
    }
}

/// The cgroup of swarm-containers.service, if that unit is active and this process is swarm.service.
pub(super) fn containers_cgroup() -> Option<String> {
    let path = containers_cgroup_of(&std::fs::read_to_string("/proc/self/cgroup").ok()?)?;
    let roots = match Hierarchy::detect().ok()? {
        Hierarchy::V1 { others, .. } => others,
        Hierarchy::V2 { root } => vec![root],
    };
    roots.iter().any(|root| root.join(path.trim_start_matches('/')).is_dir()).then_some(path)
}

/// `memberships` is in the format of proc_pid_cgroup(5).
fn containers_cgroup_of(memberships: &str) -> Option<String> {
    memberships.lines().find_map(|line| {
        let (slice, unit) = line.splitn(3, ':').nth(2)?.rsplit_once('/')?;
        (unit == DAEMON_UNIT).then(|| format!("{slice}/{CONTAINERS_UNIT}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_daemons_own_unit_uses_the_containers_unit() {
        let unit = Some("/system.slice/swarm-containers.service".to_owned());
        assert_eq!(containers_cgroup_of("0::/system.slice/swarm.service\n"), unit);
        assert_eq!(containers_cgroup_of("5:cpuset:/\n1:name=systemd:/system.slice/swarm.service\n"), unit);
        assert_eq!(containers_cgroup_of("0::/user.slice/user-0.slice/session-1.scope\n"), None);
        assert_eq!(containers_cgroup_of("0::/system.slice/my-swarm.service\n"), None);
    }
}
