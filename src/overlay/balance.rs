//! Which task a new connection goes to. The kernel draws a number and looks it up in a list; this makes the lists. Pure.

use crate::conntrack::Tracked;
use crate::names::fnv;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::net::IpAddr;
use swarm_model::model::Balance;

/// What clients are hashed into, the same for any number of tasks so that a client keeps its bucket. With 10 tasks each
/// gets its part to within a tenth or so; with hundreds, roughly.
const BUCKETS: u64 = 1024;
/// Connections that are steered between two counts: a task that is new to a busy service is not given all at once.
const STEERED_MAX: usize = 256;

/// How the number is drawn.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Pick {
    #[default]
    InTurn,
    BySource,
    /// The next connections go to these tasks, which evens out those that are open; after them, in turn. `stamp` is
    /// another when connections have come or gone, and then the list counts anew even if it is the same.
    Steered {
        first: Vec<usize>,
        stamp: u32,
    },
}

impl Pick {
    pub fn new(balance: Balance, tasks: &[IpAddr], loads: &Loads) -> Self {
        match balance {
            Balance::SourceHash if tasks.len() > 1 => Pick::BySource,
            Balance::RoundRobin | Balance::SourceHash | Balance::Nearest => Pick::InTurn,
            Balance::LeastConnections => loads.steer(tasks),
        }
    }

    /// The task of each number that can be drawn.
    pub fn list(&self, tasks: &[IpAddr]) -> Vec<IpAddr> {
        match self {
            Pick::InTurn | Pick::Steered { .. } => tasks.to_vec(),
            // Rendezvous hashing (Thaler and Ravishankar, 1998): a bucket moves only to a task that comes, or from
            // one that goes.
            Pick::BySource => {
                let hashed: Vec<_> = tasks.iter().map(|task| (fnv(task.to_string().as_bytes()), *task)).collect();
                let best =
                    |bucket| hashed.iter().max_by_key(|(hash, _)| mix(hash ^ mix(bucket))).map(|(_, task)| *task);
                (0..BUCKETS).filter_map(best).collect()
            }
        }
    }
}

/// Every bit of the result depends on every bit of `value`; the constants are those of SplitMix64.
fn mix(value: u64) -> u64 {
    let steps = [(30, 0xbf58_476d_1ce4_e5b9), (27, 0x94d0_49bb_1331_11eb), (31, 1)];
    steps.into_iter().fold(value, |value, (shift, factor)| (value ^ value >> shift).wrapping_mul(factor))
}

/// Of the connections that this node has balanced, by task: how many are open, and the sum of the ids of all.
#[derive(Debug, Default)]
pub(crate) struct Loads(BTreeMap<IpAddr, (u32, u32)>);

impl Loads {
    pub fn count(&mut self, connection: &Tracked) {
        if connection.asked.ip() != connection.answers.ip() {
            let (open, ids) = self.0.entry(connection.answers.ip()).or_default();
            (*open, *ids) = (*open + u32::from(connection.is_open()), ids.wrapping_add(connection.id));
        }
    }

    fn steer(&self, tasks: &[IpAddr]) -> Pick {
        let loads = || tasks.iter().map(|task| self.0.get(task).copied().unwrap_or_default());
        let most = loads().map(|(open, _)| open).max().unwrap_or(0);
        let mut least: BinaryHeap<_> = loads().zip(0..).map(|((open, _), task)| Reverse((open, task))).collect();
        let next = || {
            let Reverse((open, task)) = least.pop().filter(|Reverse((open, _))| *open < most)?;
            least.push(Reverse((open + 1, task)));
            Some(task)
        };
        let first: Vec<usize> = std::iter::from_fn(next).take(STEERED_MAX).collect();
        let stamp = loads().map(|(_, ids)| ids).fold(0, u32::wrapping_add);
        if first.is_empty() { Pick::InTurn } else { Pick::Steered { first, stamp } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tasks(count: u8) -> Vec<IpAddr> {
        (0..count).map(|last| [10, 0, 0, last].into()).collect()
    }

    #[test]
    fn buckets_are_spread_and_move_only_to_a_task_that_comes() {
        let (before, after) = (Pick::BySource.list(&tasks(9)), Pick::BySource.list(&tasks(10)));
        assert!(before.iter().zip(&after).all(|(before, after)| before == after || *after == tasks(10)[9]));
        for task in tasks(10) {
            let buckets = after.iter().filter(|owner| **owner == task).count();
            assert!((75..130).contains(&buckets), "{task} has {buckets}");
        }
    }

    #[test]
    fn the_next_connections_even_out_those_that_are_open() {
        let steer =
            |open: [u32; 3]| Loads(tasks(3).into_iter().zip(open.map(|open| (open, 0))).collect()).steer(&tasks(3));
        assert_eq!(steer([4, 1, 3]), Pick::Steered { first: vec![1, 1, 1, 2], stamp: 0 });
        assert_eq!(steer([2, 2, 2]), Pick::InTurn);
        assert_eq!(steer([0, 9000, 9000]), Pick::Steered { first: vec![0; STEERED_MAX], stamp: 0 });
    }
}
