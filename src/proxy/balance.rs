//! Weighted round robin.
//!
//! The weights divide a circle of positions among the backends. Requests step around it with a stride that is coprime
//! to its length and near the golden ratio of it. So each round gives every backend exactly its weight, and any run of
//! requests is close to that.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use crate::options::sticky::Affinity;
use crate::outcomes::Outcome;
use crate::state::{Task, milliseconds};

pub(crate) struct Backend {
    pub task: Arc<Task>,
    pub weight: u64,
    pub local: bool,
}

pub(crate) struct Balancer {
    backends: Vec<Backend>,
    /// Where each backend's positions end.
    ends: Vec<u64>,
    stride: u64,
    turns: Arc<Turns>,
}

/// Outlives the table, so that frequent updates do not favour the first positions.
#[derive(Default)]
struct Turns {
    regular: AtomicU64,
    substitute: AtomicU64,
}

impl Balancer {
    pub fn new(mut backends: Vec<Backend>, previous: Option<&Balancer>) -> Self {
        match backends.iter().fold(0, |divisor, backend| gcd(divisor, backend.weight)) {
            0 => backends.iter_mut().for_each(|backend| backend.weight = 1),
            divisor => backends.iter_mut().for_each(|backend| backend.weight /= divisor),
        }
        backends.retain(|backend| backend.weight > 0);
        let ends = ends(backends.iter());
        let stride = ends.last().map_or(1, |length| stride(*length));
        Self { backends, ends, stride, turns: previous.map(|previous| previous.turns.clone()).unwrap_or_default() }
    }

    /// The next backend. One that is avoided, ejected, or remote despite `prefer_local`, passes its turn to better ones.
    pub fn next(&self, prefer_local: bool) -> Option<&Arc<Task>> {
        if self.backends.len() < 2 {
            return self.backends.first().map(|backend| &backend.task);
        }
        let penalty = |backend: &Backend| {
            (backend.task.is_avoided(), backend.task.history.is_ejected(), prefer_local && !backend.local)
        };
        let regular = &self.backends[position(&self.ends, self.stride, &self.turns.regular)];
        if let (false, is_ejected, false) = penalty(regular)
            && (!is_ejected || regular.task.history.take_trial(milliseconds()))
        {
            return Some(&regular.task);
        }
        self.substitute(self.backends.iter(), penalty)
    }

    pub fn is_empty(&self) -> bool {
        self.backends.is_empty()
    }

    pub fn task(&self, id: &str) -> Option<&Arc<Task>> {
        self.backends.iter().map(|backend| &backend.task).find(|task| task.id == id)
    }

    /// Notes how a request to `task` has ended.
    pub fn count(&self, task: &Arc<Task>, outcome: Outcome) {
        let tasks = self.backends.iter().map(|backend| &backend.task);
        let siblings = tasks.filter(|other| !Arc::ptr_eq(other, task) && other.canary() == task.canary());
        match outcome {
            Outcome::Served => task.history.succeeded(milliseconds()),
            Outcome::Failed | Outcome::Unanswered => {
                task.history.failed(milliseconds(), siblings.map(|it| &it.history))
            }
            Outcome::Rejected => {}
        }
    }

    /// The backend of a client with a session. If its own is gone, it gets another on the same side of a canary.
    /// An ejected task keeps its clients, or one client with a failing page could end the sessions of all others.
    pub fn sticky(&self, affinity: Affinity) -> Option<&Arc<Task>> {
        let usable = || self.backends.iter().filter(|backend| !backend.task.is_avoided());
        let side = |canary| usable().filter(move |backend| backend.task.canary() == canary);
        match affinity {
            Affinity::Cookie { task, canary } => match usable().find(|backend| backend.task.key == task) {
                Some(own) => Some(&own.task),
                None => self.substitute(side(canary), |backend| backend.task.history.is_ejected()),
            },
            Affinity::Address(hash) => {
                // The canaries have the lowest hashes, so a growing weight moves clients only towards them.
                let version = usable().map(|backend| backend.task.canary()).max()?;
                let share: u64 = side(version).map(|backend| backend.weight).sum();
                let point = (u128::from(hash) * u128::from(*self.ends.last()?)) >> u64::BITS;
                let is_canary = point < share.into() || side(0).next().is_none();
                let chosen = side(if is_canary { version } else { 0 }).max_by_key(|it| mix(hash ^ it.task.key));
                chosen.map(|backend| &backend.task)
            }
        }
    }

    /// The next of those `backends` that have the least penalty.
    fn substitute<'a, P: Copy + Ord>(
        &self,
        backends: impl Iterator<Item = &'a Backend>,
        penalty: impl Fn(&Backend) -> P,
    ) -> Option<&'a Arc<Task>> {
        let mut best: Vec<_> = backends.map(|backend| (penalty(backend), backend)).collect();
        let least = best.iter().map(|(penalty, _)| *penalty).min()?;
        best.retain(|(penalty, _)| *penalty == least);
        let ends = ends(best.iter().map(|(_, backend)| *backend));
        Some(&best[position(&ends, stride(*ends.last()?), &self.turns.substitute)].1.task)
    }
}

fn ends<'a>(backends: impl Iterator<Item = &'a Backend>) -> Vec<u64> {
    let mut sum = 0;
    let ends = backends.map(|backend| {
        sum += backend.weight;
        sum
    });
    ends.collect()
}

fn stride(length: u64) -> u64 {
    let golden = (length as f64 * 0.618_033_988_75).round() as u64;
    (golden..length).find(|stride| gcd(*stride, length) == 1).unwrap_or(1)
}

/// Takes a turn and returns the index of the backend that has it.
fn position(ends: &[u64], stride: u64, turn: &AtomicU64) -> usize {
    let length = ends.last().copied().unwrap_or(1);
    let position = (u128::from(turn.fetch_add(1, Relaxed)) * u128::from(stride) % u128::from(length)) as u64;
    ends.partition_point(|end| *end <= position)
}

/// The finalizer of SplitMix64, for rendezvous hashing.
fn mix(value: u64) -> u64 {
    let value = (value ^ value >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ value >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ value >> 31
}

fn gcd(a: u64, b: u64) -> u64 {
    if b == 0 { a } else { gcd(b, a % b) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::state::Registry;

    /// The tasks are named by their index, and the first is local and a canary.
    fn balancer(weights: &[u64], previous: Option<&Balancer>) -> Balancer {
        let backends = weights.iter().enumerate().map(|(index, weight)| {
            let (task, address, canary) = (index.to_string(), ([127, 0, 0, 1], 1).into(), u64::from(index == 0));
            let backend = crate::protocol::Backend { task, address, weight: 0, local: false, canary };
            Backend { task: Registry::default().task(&backend, false), weight: *weight, local: index == 0 }
        });
        Balancer::new(backends.collect(), previous)
    }

    fn shares(balancer: &Balancer, backends: usize, requests: u64, prefer_local: bool) -> Vec<u64> {
        let mut shares = vec![0; backends];
        (0..requests).for_each(|_| shares[balancer.next(prefer_local).unwrap().id.parse::<usize>().unwrap()] += 1);
        shares
    }

    proptest! {
        #[test]
        fn every_round_is_exact(weights in prop::collection::vec(0..100u64, 1..8), earlier in 0..50u64) {
            let balancer = balancer(&weights, None);
            shares(&balancer, weights.len(), earlier, false);
            prop_assert_eq!(shares(&balancer, weights.len(), weights.iter().sum(), false), weights);
        }
    }

    #[test]
    fn a_canary_gets_its_share_of_short_runs_and_across_updates() {
        let weights = [900_001, 100_000];
        let mut current = balancer(&weights, None);
        let mut canary = 0;
        for _ in 0..100 {
            current = balancer(&weights, Some(&current));
            canary += shares(&current, 2, 1, false)[1];
        }
        assert!((9..=11).contains(&canary), "{canary}");
    }

    #[test]
    fn an_address_keeps_its_task_and_moves_only_towards_the_canary() {
        let chosen = |weights: &[u64]| -> Vec<String> {
            let balancer = balancer(weights, None);
            let clients =
                (0..1000u32).map(|client| Affinity::Address(crate::options::sticky::hash(&client.to_be_bytes())));
            clients.map(|client| balancer.sticky(client).unwrap().id.clone()).collect()
        };
        let (tenth, half, one_gone) = (chosen(&[1, 3, 3, 3]), chosen(&[3, 1, 1, 1]), chosen(&[2, 9, 9]));
        let share = |tasks: &[String], id: &str| tasks.iter().filter(|task| *task == id).count();
        assert!((70..130).contains(&share(&tenth, "0")) && (250..350).contains(&share(&tenth, "2")));
        assert!((450..550).contains(&share(&half, "0")));
        assert!(tenth.iter().zip(&half).all(|(before, after)| before == after || after == "0"));
        assert!(tenth.iter().zip(&one_gone).all(|(before, after)| before == after || before == "3" && after != "0"));
    }

    #[test]
    fn better_backends_share_the_turns_of_worse_ones() {
        let balancer = balancer(&[1, 3, 4], None);
        assert_eq!(shares(&balancer, 3, 16, true), [16, 0, 0]);
        balancer.backends[2].task.set_reachable(false);
        assert_eq!(shares(&balancer, 3, 16, false), [4, 12, 0]);
        balancer.backends[0].task.set_reachable(false);
        assert_eq!(shares(&balancer, 3, 16, true), [0, 16, 0]);
    }
}
