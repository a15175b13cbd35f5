//! Queries to the host's systemd that both the daemon and the client make.
#![forbid(unsafe_code)]

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// `systemctl reboot` may return a moment before systemd reports that it is stopping.
const SHUTDOWN_NOTICE: Duration = Duration::from_secs(1);
const SYSTEMCTL_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether systemd is shutting this host down, or has scheduled that. Under systemd, this takes about a second.
pub async fn is_shutdown_pending() -> bool {
    if !Path::new("/run/systemd/system").exists() {
        return false;
    }
    sleep(SHUTDOWN_NOTICE).await;
    let mut systemctl = tokio::process::Command::new("systemctl");
    let state = systemctl.arg("is-system-running").stdin(Stdio::null()).kill_on_drop(true).output();
    Path::new("/run/systemd/shutdown/scheduled").exists()
        || matches!(timeout(SYSTEMCTL_TIMEOUT, state).await, Ok(Ok(output)) if output.stdout.trim_ascii() == b"stopping")
}
