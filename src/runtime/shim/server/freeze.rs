//! Freezes the container for one client. The shim thaws it when the client goes or its time is up, so no fault of the
//! daemon can leave it frozen. A user's pause removes the marker, and then the container stays frozen.

use super::Shim;
use super::requests::refuse;
use crate::cgroup::{Cgroup, CgroupError};
use crate::shim::client::Role;
use crate::shim::protocol::{HELD_FILE, Response};
use crate::shim::setup;
use std::time::{Duration, Instant};

/// Doubles with each attempt.
const FIRST_ATTEMPT: Duration = Duration::from_millis(200);

/// Returns whether it has succeeded. On cgroup v1, a process that waits for a frozen one keeps the cgroup from freezing
/// until both have run again.
fn freeze(cgroup: &Cgroup, deadline: Instant) -> Result<bool, CgroupError> {
    let mut attempt = FIRST_ATTEMPT;
    while let Some(left) = deadline.checked_duration_since(Instant::now()) {
        cgroup.freeze_within(true, attempt.min(left))?;
        if cgroup.is_frozen() {
            return Ok(true);
        }
        cgroup.freeze(false)?;
        std::thread::sleep(Duration::from_millis(5));
        attempt *= 2;
    }
    Ok(false)
}

impl Shim {
    pub(super) fn freeze(&mut self, index: usize, limit: Duration) {
        let (client, marker) = (&mut self.clients[index], self.arguments.run_dir.join(HELD_FILE));
        if !self.started || self.frozen.is_some() || self.cgroup.is_frozen() {
            return refuse(client, 0, "it is paused or not running");
        }
        if let Err(error) = std::fs::write(marker, b"") {
            return refuse(client, 0, &error.to_string());
        }
        let deadline = Instant::now() + limit;
        self.frozen = Some((client.number, deadline));
        match freeze(&self.cgroup, deadline) {
            Ok(true) => {
                client.answer(&Response::Done);
                client.role = Role::Freezing;
            }
            Ok(false) => refuse(client, 0, "the cgroup freezer timed out; a process may be blocked on I/O"),
            Err(error) => refuse(client, 0, &setup::chain(&error)),
        }
    }

    /// `timeout_ms`, or less if the container must be thawed before. A negative one is infinite.
    pub(super) fn until_thaw(&self, timeout_ms: i32) -> i32 {
        let Some((_, deadline)) = self.frozen else { return timeout_ms };
        let left =
            i32::try_from(deadline.saturating_duration_since(Instant::now()).as_millis() + 1).unwrap_or(i32::MAX);
        if timeout_ms < 0 { left } else { left.min(timeout_ms) }
    }

    pub(super) fn thaw_if_due(&mut self) {
        let is_wanted = |number: u64| self.clients.iter().any(|it| it.number == number && it.role == Role::Freezing);
        let is_due = self.frozen.is_some_and(|(client, deadline)| Instant::now() >= deadline || !is_wanted(client));
        // The marker goes first: while it exists, the container has not run.
        if self.frozen.take_if(|_| is_due).is_some()
            && std::fs::remove_file(self.arguments.run_dir.join(HELD_FILE)).is_ok()
        {
            let _ = self.cgroup.freeze(false);
        }
    }
}
