//! Judges the results of the checks that each node runs on its own host.

use super::Observation;
use super::observer::of_node;
use crate::WallTime;
use crate::health::Problem;
use crate::model::*;

const DISK_ROUNDS: usize = 2;
/// The network thread is busy for a while when many containers start.
const NETWORK_ROUNDS: usize = 8;

/// Each with the number of polls in a row in which it must be seen.
pub(super) fn problems(node: &Node, seen: &Observation, now: WallTime) -> Vec<(Problem, usize)> {
    let mut found =
        Vec::from_iter(seen.disks.iter().flat_map(|disk| disk.problems(node, now)).map(|it| (it, DISK_ROUNDS)));
    if seen.is_network_unknown {
        let message = "the state of its network is unknown, because that part of the daemon does not respond";
        let problem = of_node(node, "network", now, message.to_owned(), "see the daemon's log there, and restart it");
        found.push((Problem { severity: Severity::Unknown, ..problem }, NETWORK_ROUNDS));
    }
    found
}
