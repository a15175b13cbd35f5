//! What the simulator has found: each bug of the product with its story and a script that shows it, so that it stays
//! mended. A story says what a user would have seen.

mod canaries;
pub(crate) mod controllers;
pub(crate) mod disks;
pub(crate) mod failover;
pub(crate) mod maintenance;
mod managers;
mod moves;
mod pods;
pub(crate) mod releases;
pub(crate) mod schedules;
pub(crate) mod secrets;
pub(crate) mod streams;
mod updates;

use crate::script::Step;
use std::fmt;

/// One bug.
pub struct Scenario {
    /// As it is given on the command line.
    pub name: &'static str,
    /// What happened, and what it was mended with.
    pub story: &'static str,
    pub managers: usize,
    pub workers: usize,
    pub(crate) script: fn() -> Vec<Step>,
}

impl fmt::Debug for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl PartialEq for Scenario {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

/// All of them, oldest first.
pub const ALL: &[Scenario] = &[
    moves::FULL_NETWORK,
    canaries::LOST_NODE,
    updates::OVERTAKEN,
    updates::EXCLUDED_NODE,
    moves::NO_LONGER_FITS,
    canaries::EXCLUDED_NODE,
    managers::PROMOTED_AGAIN,
    updates::PAIR_OUTLIVES_SETTINGS,
    updates::STALE_DECISION,
    updates::ROLLBACK_STARTS_FIRST,
    schedules::FAILOVER,
    schedules::CLOCK_JUMPS,
    schedules::DAYLIGHT_SAVING,
    maintenance::LEADER_LOST,
    secrets::RECONNECT_DURING_PAUSE,
    controllers::LATE_PASS,
    controllers::LATE_LIST,
    controllers::LOST_HOLDER,
    controllers::OPEN_ORDER,
    controllers::ANALYSED_RELEASES,
    managers::LEARNER_PROMOTED_AGAIN,
    updates::GLOBAL_PAIR,
    disks::MISSED_MOVE,
    disks::PRUNE_AFTER_RESTORE,
    disks::LOST_DIRECTORY,
    disks::REJOINED_HOST,
    disks::EXISTING_DATA,
    disks::RESTORED_ELSEWHERE,
    pods::ROOM_FOR_SIDECARS,
    pods::GROUP_OUTLASTS_LEADER,
    pods::POD_IS_UPDATED_WHOLE,
    pods::GROUP_WAITS_FOR_ITS_HOST,
    releases::LEADER_LOST,
    failover::SWITCH_OVER,
    failover::SWITCH_OVER_TARGET,
    failover::MOVE,
    failover::RESTORE,
    failover::UNDO,
    streams::LOSSES,
    disks::UNREADABLE_DISK,
];
