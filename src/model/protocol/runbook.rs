//! The codes of all problems. A test of the CLI compares them with the sections of `docs/runbook.md`.

use crate::model::{Problem, ProblemKind as Kind};

/// In the runbook's order.
pub const CODES: &[(Kind, &[&str])] = &[
    (Kind::Quorum, &["leader"]),
    (Kind::Manager, &["raft", "store", "unreachable-port", "elected"]),
    (Kind::Maintenance, &["run"]),
    (
        Kind::Node,
        &[
            "state",
            "silent",
            "gossip",
            "tunnel",
            "network",
            "entry",
            "default-route",
            "dns",
            "disk",
            "disk-space",
            "DiskPressure",
            "ClockSkew",
            "NetworkRules",
            "HttpProxy",
            "LogLoss",
            "BackgroundTask",
            "shim",
            "drain",
            "volumes",
            "logs",
            "memory-limits",
            "daemon",
            "audit-log",
            "route-certificates",
            "given-up",
            "trash",
            "api-certificate",
            "configuration",
        ],
    ),
    (Kind::Volume, &["copy", "separate", "shrunk", "move", "standby", "promoted"]),
    (Kind::Image, &["copies"]),
    (Kind::Backup, &["backup", "uncovered", "passphrase", "restore", "slow-restore"]),
    (
        Kind::Service,
        &[
            "tasks",
            "job",
            "update",
            "rollback",
            "canary",
            "paused",
            "stopped",
            "restore",
            "oom",
            "port",
            "floating-address",
            "shim",
            "endpoint",
            "files",
            "directory",
            "socket",
            "sidecar",
            "volumes_from",
            "plugin",
            "private-image",
            "hidden-data",
            "second-server",
            "data-shared",
            "port-exposed",
            "route-open",
        ],
    ),
    (Kind::Route, &["errors", "task", "check", "auth", "nodes"]),
    (Kind::Stack, &["network-open", "quota"]),
    (Kind::Certificate, &["expiry", "route"]),
    (Kind::Store, &["quota", "level"]),
    (Kind::Notification, &["delivery"]),
];

/// Makes every test that finds a problem fail if that has no section, or names a command only in its text.
pub fn debug_check(problem: &Problem) {
    let has_code = |(kind, codes): &(Kind, &[&str])| *kind == problem.kind && codes.contains(&problem.code.as_str());
    debug_assert!(CODES.iter().any(has_code), "not in the runbook: {problem:?}");
    // A node of an earlier release sends its own text.
    let is_reported = problem.kind == Kind::Node && problem.is_observed;
    debug_assert!(
        is_reported || problem.remedy.matches("\"swarm ").count() <= problem.commands.len(),
        "use Advice: {problem:?}"
    );
}
