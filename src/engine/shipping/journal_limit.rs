//! Detects that journald rate-limits the daemon's unit.
//!
//! journald drops excess lines without notifying the sender, so they cannot be counted. The packaged unit raises the
//! limit, but `swarm upgrade` does not replace units, and an operator may have written their own.

use std::fmt;
use std::path::Path;
use std::sync::OnceLock;

/// journald's sockets. `/dev/log` is usually a link to one of them.
const SOCKET_DIR: &str = "/run/systemd/journal";
/// Where systemd publishes the limits of running units for journald, as the targets of symbolic links.
const UNITS_DIR: &str = "/run/systemd/units";
/// A limit of this many lines per second is more than journald can write.
const SUFFICIENT_RATE: u64 = 1_000_000;

/// A unit's limit changes only when it is restarted.
static DETECTED: OnceLock<Option<JournalLimit>> = OnceLock::new();

/// Containers' logs are sent to journald from a unit that does not lift its rate limit.
#[derive(Debug)]
pub struct JournalLimit {
    unit: String,
}

impl JournalLimit {
    /// `None` also if no container has logged to journald since the daemon started.
    pub fn detected() -> Option<&'static Self> {
        DETECTED.get()?.as_ref()
    }

    pub fn remedy(&self) -> String {
        let unit = &self.unit;
        if unit.ends_with(".scope") {
            return "run the daemon as swarm.service".to_owned();
        }
        format!(
            "run \"systemctl edit {unit}\", set LogRateLimitIntervalSec=1s and LogRateLimitBurst={SUFFICIENT_RATE} under \
             [Service], and restart the unit"
        )
    }

    /// `cgroups` is in the format of `/proc/self/cgroup`.
    fn of(cgroups: &str, units_dir: &Path) -> Option<Self> {
        let unit = cgroups.split(['/', '\n']).find(|name| name.ends_with(".service") || name.ends_with(".scope"))?;
        let setting = |name: &str| -> Option<u64> {
            units_dir.join(format!("log-rate-limit-{name}:{unit}")).read_link().ok()?.to_str()?.parse().ok()
        };
        let is_lifted = match (setting("interval"), setting("burst")) {
            // For journald, 0 turns the limit off. Not every version of systemd passes it on.
            (Some(0), _) | (_, Some(0)) => true,
            (Some(micros), Some(burst)) => burst.saturating_mul(1_000_000) / micros >= SUFFICIENT_RATE,
            _ => false,
        };
        (!is_lifted).then(|| Self { unit: unit.to_owned() })
    }
}

impl fmt::Display for JournalLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} does not lift journald's rate limit, so container log lines may be dropped uncounted", self.unit)
    }
}

/// Warns once if `socket` is journald's and a limit applies. Call it before sending: the limit also drops the warning.
pub(super) fn check(socket: &Path) {
    if DETECTED.get().is_none() && socket.canonicalize().is_ok_and(|path| path.starts_with(SOCKET_DIR)) {
        DETECTED.get_or_init(|| {
            let limit = JournalLimit::of(&std::fs::read_to_string("/proc/self/cgroup").ok()?, Path::new(UNITS_DIR))?;
            tracing::warn!(remedy = limit.remedy(), "{limit}");
            Some(limit)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_is_reported_unless_its_limit_is_lifted() {
        for (settings, is_reported) in [
            (&[][..], true),
            (&[("interval", "30000000"), ("burst", "1000000")], true),
            (&[("interval", "1000000")], true),
            (&[("interval", "1000000"), ("burst", "1000000")], false),
            (&[("interval", "0")], false),
        ] {
            let dir = tempfile::tempdir().unwrap();
            for (name, value) in settings {
                let link = dir.path().join(format!("log-rate-limit-{name}:own.service"));
                std::os::unix::fs::symlink(value, link).unwrap();
            }
            let limit = JournalLimit::of("2:cpu:/\n0::/system.slice/own.service\n", dir.path());
            assert_eq!(limit.is_some(), is_reported, "{settings:?}");
            assert!(JournalLimit::of("0::/\n", dir.path()).is_none(), "only units are limited");
        }
    }

    #[test]
    fn the_packaged_unit_has_the_settings_of_the_remedy() {
        let remedy = JournalLimit { unit: "swarm.service".to_owned() }.remedy();
        let settings = |text: &str| -> Vec<String> {
            text.split_whitespace().filter(|word| word.starts_with("LogRateLimit")).map(str::to_owned).collect()
        };
        assert_eq!(settings(include_str!("../../../packaging/systemd/swarm.service")), settings(&remedy));
    }
}
