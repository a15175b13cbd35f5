//! Node conditions: problems that a node finds on its own host and reports in its description.
//!
//! Every change costs a new session and a write to the store. So a condition's message holds no changing figure,
//! thresholds have hysteresis, and a change is reported only after two consecutive readings agree.

use crate::model::{Labels, Node, NodeDescription, Task, TaskState};
use crate::store::View;

/// A condition travels as an engine label with this prefix before its type, because managers of earlier releases keep
/// labels and would drop a new field.
pub const LABEL_PREFIX: &str = "swarm.condition.";

pub(crate) const DISK_PRESSURE: &str = "DiskPressure";
const CLOCK_SKEW: &str = "ClockSkew";
const NETWORK_RULES: &str = "NetworkRules";
const HTTP_PROXY: &str = "HttpProxy";
const LOG_LOSS: &str = "LogLoss";
const BACKGROUND_TASK: &str = "BackgroundTask";

/// A file system is under pressure below a tenth of its size, but not while it has this much left.
const DISK_BYTES_ENOUGH: u64 = 5 << 30;
/// Log timestamps and certificate lifetimes start to mislead; far above the delay of any link.
const SKEW_MS_MAX: u64 = 5_000;

/// The conditions in a node's description, as type and message.
pub fn of(description: &NodeDescription) -> impl Iterator<Item = (&str, &str)> {
    let labels = description.engine_labels.iter();
    labels.filter_map(|(key, message)| Some((key.strip_prefix(LABEL_PREFIX)?, message.as_str())))
}

/// Whether requests fail on a node with a condition of this type.
pub fn stops_traffic(kind: &str) -> bool {
    [NETWORK_RULES, HTTP_PROXY].contains(&kind)
}

/// Why a running task has no egress and no published ports on its node. This only informs: it never stops or moves a task.
pub fn network_fault(view: &View, task: &Task) -> Option<String> {
    let node = view.node(task.node?)?;
    let (_, message) = of(node.description.as_ref()?).find(|(kind, _)| *kind == NETWORK_RULES)?;
    let is_affected = task.status.state == TaskState::Running && !task.attachments.is_empty();
    is_affected.then(|| format!("published ports and egress fail on node {}: {message}", node.display_name()))
}

/// Whether the task publishes ports that do not work on its node. Such a task does not count as a running replica.
pub fn has_dead_ports(view: &View, task: &Task) -> bool {
    let publishes = || view.service(task.service).is_some_and(|service| !service.spec.endpoint.ports.is_empty());
    network_fault(view, task).is_some() && publishes()
}

/// Why the node does not serve HTTP routes on both of their ports.
pub fn proxy_fault(node: &Node) -> Option<&str> {
    of(node.description.as_ref()?).find(|(kind, _)| *kind == HTTP_PROXY).map(|(_, message)| message)
}

/// Replaces the conditions in a description. Returns whether they differed.
pub fn set(description: &mut NodeDescription, conditions: &Labels) -> bool {
    let changed = !of(description).eq(conditions.iter().map(|(kind, message)| (kind.as_str(), message.as_str())));
    description.engine_labels.retain(|key, _| !key.starts_with(LABEL_PREFIX));
    description
        .engine_labels
        .extend(conditions.iter().map(|(kind, message)| (format!("{LABEL_PREFIX}{kind}"), message.clone())));
    changed
}

/// Free and total amount of something; a total of zero means that there is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Capacity {
    pub free: u64,
    pub total: u64,
}

/// What a file system is low on. `margin` may raise each limit.
pub(crate) fn scarcity(bytes: Capacity, inodes: Capacity, margin: impl Fn(u64) -> u64) -> Option<&'static str> {
    if bytes.free < margin((bytes.total / 10).min(DISK_BYTES_ENOUGH)) {
        Some("space")
    } else {
        (inodes.free < margin(inodes.total / 20)).then_some("inodes")
    }
}

/// One look at the host. What could not be measured is left at its default.
#[derive(Clone, Debug, Default)]
pub struct Reading {
    /// Of the data directory's file system.
    pub bytes: Capacity,
    pub inodes: Capacity,
    /// This host's clock minus the leader's.
    pub clock_offset_ms: i64,
    /// The clock is before the node's own certificate, which shows even a leader that it is wrong.
    pub is_before_certificate: bool,
    /// Why the node's packet filter rules are not in force.
    pub network_fault: Option<String>,
    /// Why the node does not serve HTTP routes.
    pub proxy_fault: Option<String>,
    /// Why containers' log lines may be lost.
    pub log_fault: Option<String>,
    /// The daemon's background tasks that have failed recently.
    pub failing_tasks: Vec<&'static str>,
}

/// Turns readings into the conditions to report.
#[derive(Debug, Default)]
pub struct Conditions {
    reported: Labels,
    previous: Labels,
}

impl Conditions {
    /// Takes the next reading. Returns the conditions, as messages by type.
    pub fn update(&mut self, reading: &Reading) -> &Labels {
        let found = self.judge(reading);
        if found == self.previous {
            self.reported.clone_from(&found);
        }
        self.previous = found;
        &self.reported
    }

    fn judge(&self, reading: &Reading) -> Labels {
        let mut found = Labels::new();
        let margin = |limit: u64| if self.reported.contains_key(DISK_PRESSURE) { limit + limit / 5 } else { limit };
        if let Some(what) = scarcity(reading.bytes, reading.inodes, margin) {
            let message = format!("the data directory's file system is low on {what} (see \"swarm system df\" there)");
            found.insert(DISK_PRESSURE.to_owned(), message);
        }
        let limit = if self.reported.contains_key(CLOCK_SKEW) { SKEW_MS_MAX / 2 } else { SKEW_MS_MAX };
        if reading.is_before_certificate {
            let message = "the clock is before the time at which this node's certificate was issued (check NTP there)";
            found.insert(CLOCK_SKEW.to_owned(), message.to_owned());
        } else if reading.clock_offset_ms.unsigned_abs() > limit {
            let side = if reading.clock_offset_ms > 0 { "ahead of" } else { "behind" };
            found.insert(CLOCK_SKEW.to_owned(), format!("the clock is {side} the leader's (check NTP on both hosts)"));
        }
        found.extend(reading.network_fault.clone().map(|message| (NETWORK_RULES.to_owned(), message)));
        found.extend(reading.proxy_fault.clone().map(|message| (HTTP_PROXY.to_owned(), message)));
        found.extend(reading.log_fault.clone().map(|message| (LOG_LOSS.to_owned(), message)));
        if !reading.failing_tasks.is_empty() {
            let names = reading.failing_tasks.join(", ");
            let message = format!("restarted after an internal error: {names} (see the daemon's log there)");
            found.insert(BACKGROUND_TASK.to_owned(), message);
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    fn disk(free: u64, total: u64) -> Reading {
        Reading { bytes: Capacity { free: free * GIB / 10, total: total * GIB }, ..Reading::default() }
    }

    fn clock(clock_offset_ms: i64) -> Reading {
        Reading { clock_offset_ms, ..Reading::default() }
    }

    /// The types that are reported once the reading has lasted.
    fn settle(conditions: &mut Conditions, reading: &Reading) -> Vec<String> {
        conditions.update(reading);
        conditions.update(reading).keys().cloned().collect()
    }

    #[test]
    fn each_problem_has_its_condition() {
        for (reading, wanted) in [
            (Reading::default(), &[][..]),
            (Reading { is_before_certificate: true, ..Reading::default() }, &[CLOCK_SKEW]),
            (disk(60, 1000), &[]),
            (disk(40, 1000), &[DISK_PRESSURE]),
            (disk(11, 10), &[]),
            (disk(9, 10), &[DISK_PRESSURE]),
            (Reading { inodes: Capacity { free: 4, total: 100 }, ..Reading::default() }, &[DISK_PRESSURE]),
            (Reading { proxy_fault: Some("port 80 is in use".to_owned()), ..Reading::default() }, &[HTTP_PROXY]),
            (Reading { log_fault: Some("rate limit".to_owned()), ..Reading::default() }, &[LOG_LOSS]),
            (clock(4_000), &[]),
            (clock(6_000), &[CLOCK_SKEW]),
            (clock(i64::MIN), &[CLOCK_SKEW]),
            (Reading { network_fault: Some("no nft".to_owned()), ..clock(6_000) }, &[CLOCK_SKEW, NETWORK_RULES]),
        ] {
            assert_eq!(settle(&mut Conditions::default(), &reading), wanted, "{reading:?}");
        }
    }

    #[test]
    fn conditions_come_and_go_without_touching_other_labels() {
        let plain =
            NodeDescription { engine_labels: Labels::from([("disk".into(), "ssd".into())]), ..Default::default() };
        let (mut description, skew) = (plain.clone(), Labels::from([(CLOCK_SKEW.into(), "ahead".into())]));
        assert_eq!([set(&mut description, &skew), set(&mut description, &skew)], [true, false]);
        assert_eq!(of(&description).collect::<Vec<_>>(), [(CLOCK_SKEW, "ahead")]);
        assert!(set(&mut description, &Labels::new()));
        assert_eq!(description, plain);
    }

    #[test]
    fn a_single_reading_changes_nothing() {
        let mut conditions = Conditions::default();
        for offset in [0, 9_000, 0, 9_000] {
            assert!(conditions.update(&clock(offset)).is_empty());
        }
    }

    #[test]
    fn a_condition_ends_only_well_clear_of_its_threshold() {
        for [bad, near, good] in [[disk(9, 10), disk(11, 10), disk(13, 10)], [clock(6_000), clock(4_000), clock(2_000)]]
        {
            let mut conditions = Conditions::default();
            let counts = [bad, near, good].map(|reading| settle(&mut conditions, &reading).len());
            assert_eq!(counts, [1, 1, 0]);
        }
    }
}
