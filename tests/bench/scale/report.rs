//! The table of results, and the goals that they are checked against.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::round::TASKS_PER_NODE;

/// Each round's value, by number of nodes and key.
pub type Results = BTreeMap<usize, BTreeMap<String, Vec<f64>>>;

const MANAGER_MB_MAX: f64 = 500.0;
/// Ten times the nodes may cost twelve times as much.
const GROWTH_MAX: f64 = 1.2;

#[derive(Clone, Copy, PartialEq)]
enum Goal {
    None,
    Linear,
    Zero,
}

const ROWS: [(&str, &str, &str, Goal); 22] = [
    ("join", "All nodes joined and ready", "s", Goal::Linear),
    ("gossip", "Every node knows every other by gossip", "s", Goal::None),
    ("deploy", "Deploy, all tasks running", "s", Goal::Linear),
    ("update", "Rolling update of every service", "s", Goal::Linear),
    ("failover", "Node killed, its tasks running elsewhere", "s", Goal::Linear),
    ("leader_change", "Leader killed, all nodes reconnected", "s", Goal::Linear),
    ("leader_change_down", "Healthy nodes declared down by the leader change", "", Goal::Zero),
    ("down", "Healthy nodes declared down in the whole round", "", Goal::Zero),
    ("new_manager", "New manager joined, voting and caught up", "s", Goal::Linear),
    ("join_cpu", "Leader's CPU time: join", "s", Goal::None),
    ("deploy_cpu", "Leader's CPU time: deploy", "s", Goal::None),
    ("update_cpu", "Leader's CPU time: update", "s", Goal::None),
    ("failover_cpu", "Leader's CPU time: node killed", "s", Goal::None),
    ("leader_change_cpu", "Leader's CPU time: change of leader", "s", Goal::None),
    ("new_manager_cpu", "Leader's CPU time: new manager", "s", Goal::None),
    ("manager_peak", "Largest peak RSS of a manager", "MB", Goal::Linear),
    ("leader_memory", "Idle leader, RSS", "MB", Goal::Linear),
    ("leader_cpu", "Idle leader, CPU", "% of a core", Goal::None),
    ("leader_traffic", "Idle leader, traffic", "kB/s", Goal::None),
    ("node_memory", "Idle node, heap and stacks", "MB", Goal::None),
    ("node_cpu", "Idle node, CPU", "% of a core", Goal::None),
    ("node_traffic", "Idle node, traffic", "kB/s", Goal::None),
];

/// The median, or for a count that must be zero the worst round. `None` if no round got that far.
fn value(results: &Results, nodes: usize, key: &str, goal: Goal) -> Option<f64> {
    let mut values = results.get(&nodes)?.get(key)?.clone();
    values.sort_by(f64::total_cmp);
    values.get(if goal == Goal::Zero { values.len() - 1 } else { values.len() / 2 }).copied()
}

pub fn table(results: &Results) -> String {
    let mut table = "| Measurement |".to_owned();
    for nodes in results.keys() {
        let _ = write!(table, " {nodes} nodes, {} tasks |", nodes * TASKS_PER_NODE);
    }
    table += &format!("\n|---|{}\n", "---|".repeat(results.len()));
    for (key, label, unit, goal) in ROWS {
        let _ = write!(table, "| {label}{}{unit} |", if unit.is_empty() { "" } else { ", " });
        for nodes in results.keys() {
            let _ = match value(results, *nodes, key, goal) {
                Some(value) if goal == Goal::Zero || value >= 100.0 => write!(table, " {value:.0} |"),
                Some(value) => write!(table, " {value:.2} |"),
                None => write!(table, " not reached |"),
            };
        }
        table.push('\n');
    }
    table
}

pub fn missed_goals(results: &Results) -> Vec<String> {
    let (mut missed, sizes) = (Vec::new(), Vec::from_iter(results.keys().copied()));
    for (key, label, _, goal) in ROWS {
        for (position, nodes) in sizes.iter().copied().enumerate() {
            let Some(now) = value(results, nodes, key, goal) else { continue };
            if goal == Goal::Zero && now > 0.0 {
                missed.push(format!("{label}: {now} at {nodes} nodes; the goal is none"));
            }
            if key == "manager_peak" && now >= MANAGER_MB_MAX {
                missed.push(format!("{label}: {now:.0} MB at {nodes} nodes; the goal is under {MANAGER_MB_MAX} MB"));
            }
            let Some(fewer) = sizes[..position].last().copied().filter(|_| goal == Goal::Linear) else { continue };
            let limit = GROWTH_MAX * nodes as f64 / fewer as f64;
            if let Some(growth) = value(results, fewer, key, goal).map(|before| now / before).filter(|it| *it > limit) {
                missed.push(format!(
                    "{label}: {growth:.1} times from {fewer} to {nodes} nodes; the goal is at most {limit:.1}"
                ));
            }
        }
    }
    missed
}
