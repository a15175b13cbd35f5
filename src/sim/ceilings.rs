//! How often each exemption may be needed. One that a series of seeds needs much more often hides a new fault, and one that
//! it no longer needs checks nothing.

use std::collections::BTreeMap;

/// Each exemption, with the runs of 1,000 that need it. To renew a figure, halve that of `sim --seeds 0..2000`.
const EXPECTED: &[(&str, u32)] = &[
    ("a demoted manager is needed for the quorum", 0),
    ("a disk was lost before its new volume was reported", 0),
    ("a new volume's node must suit several services", 0),
    ("a pod's data is on several nodes", 1),
    ("a record has left a copy that is not sealed", 1),
    ("a recovery has forgotten a restore that was being installed", 0),
    ("a recovery has forgotten a volume", 110),
    ("a recovery has forgotten that a move was cancelled", 0),
    ("a recovery has left no quorum", 1),
    ("a recovery has rewound the task", 35),
    ("a release has fallen back on a copy that was pruned", 0),
    ("a replaceable volume was given up", 114),
    ("a restore that has lost a node or failed holds a service", 2),
    ("a task waits for a copy that is in doubt", 0),
    ("a task waits for a cutover", 3),
    ("a task waits for a user to choose a copy", 4),
    ("a task's volumes are on several nodes", 9),
    ("a user has to adopt a delivered copy", 1),
    ("a user's promotion gave up writes", 69),
    ("an earlier version has used up its attempts", 1),
    ("an external scheduler has not proposed a node", 39),
    ("an unattended promotion gave up writes", 87),
    ("an update cannot replace a task where its node or volume is", 21),
    ("an update has new tasks that fail or wait", 217),
    ("an update waits for a dependency", 17),
    ("an update waits for its pod", 1),
    ("an update waits for its promotion", 30),
    ("project files were given up before a write to them was reported", 8),
    ("the newest data is on a host that is down or no member", 12),
    ("the node of a host directory has no room", 5),
    ("the node of a sidecar's volume has no room", 2),
    ("the node of a task's group has no room", 1),
    ("the release of a replaceable volume waits for its next poll", 20),
    ("the store has tasks from before and after a recovery", 1),
    ("two volumes of a task were apart during their backups", 5),
    ("unwritten project files were given up", 63),
];

/// With this many uses expected, chance yields none in fewer than one of 2,000 series.
const EXPECTED_FOR_CERTAIN: f64 = 8.0;

pub fn is_known(name: &str) -> bool {
    EXPECTED.iter().any(|(known, _)| *known == name)
}

/// Any change of the code changes the course of all runs, so a count varies like a Poisson variable. This allows four standard
/// deviations, and a quarter for the error of the expected figure itself.
fn ceiling(expected: f64) -> u64 {
    (1.25 * expected + 4.0 * expected.sqrt() + 2.0) as u64
}

/// What is wrong with a series of `runs`, of which `needed` counts those that needed each exemption.
pub fn check(runs: u64, needed: &BTreeMap<&str, u64>) -> Vec<String> {
    let mut faults = Vec::new();
    for (name, per_thousand) in EXPECTED {
        let expected = f64::from(*per_thousand) * runs as f64 / 1000.0;
        let count = needed.get(name).copied().unwrap_or(0);
        if count > ceiling(expected) {
            faults.push(format!(
                "{count} of {runs} runs needed an exemption with a ceiling of {}: {name}",
                ceiling(expected)
            ));
        } else if count == 0 && expected >= EXPECTED_FOR_CERTAIN {
            faults.push(format!("none of {runs} runs needed an exemption, so remove it: {name}"));
        }
    }
    faults
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_fails_if_it_needs_an_exemption_much_more_often_or_not_at_all() {
        let usual: BTreeMap<&str, u64> = EXPECTED.iter().map(|(name, runs)| (*name, u64::from(*runs))).collect();
        assert_eq!(check(1000, &usual), [""; 0]);
        let (name, runs) = *EXPECTED.iter().max_by_key(|(_, runs)| runs).unwrap();
        for (count, fault) in [(2 * u64::from(runs), "with a ceiling of"), (0, "so remove it")] {
            let mut needed = usual.clone();
            needed.insert(name, count);
            let faults = check(1000, &needed);
            assert!(faults.len() == 1 && faults[0].contains(fault) && faults[0].ends_with(name), "{faults:?}");
        }
    }
}
