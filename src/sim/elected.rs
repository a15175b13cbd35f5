//! Elected managers: how a run sets them up, what users change, and the invariants.

use crate::check::Checks;
use crate::mutate::Mutation;
use crate::net::HostId;
use crate::settings::Settings;
use crate::table::Source;
use crate::world::World;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use std::time::Duration;
use swarm_core::WallTime;
use swarm_core::control::{self, KeyRotation, Refusal};
use swarm_core::managers::{self, Reason, RoleChange, ZONE_LABEL};
use swarm_core::model::*;
use swarm_core::store::{Change, Txn, View};

pub const ELIGIBLE: &str = "the leader promotes only nodes that an operator has made eligible";
pub const ONE_AT_A_TIME: &str = "the leader promotes one node at a time, or two beside a single voter";
pub const REPLACED_FIRST: &str = "the leader demotes a voter only when the others are enough";
pub const NO_FLAPPING: &str = "a demoted node is not promoted again before it has been stable";

/// The waits are short, so that many faults outlast them and many end halfway through a replacement.
pub fn policy(settings: &Settings) -> ManagerPolicy {
    let seconds = |choices: u64| Some(Duration::from_secs(3 + settings.seed % choices));
    match settings.asks.elected {
        true => ManagerPolicy { count: settings.managers as u32, lost_after: seconds(5), stable_after: seconds(3) },
        false => ManagerPolicy::default(),
    }
}

/// Half of the runs with elected managers grow from one.
pub fn first_managers(settings: &Settings) -> usize {
    if settings.asks.elected && settings.seed.is_multiple_of(2) { 1 } else { settings.managers }
}

pub fn is_eligible(settings: &Settings, host: HostId) -> bool {
    settings.asks.elected && (host < settings.managers || (host - settings.managers) % 3 != 1)
}

/// A user changes the number of managers, or whether a node is eligible.
pub fn wish(rng: &mut StdRng, view: &View, now: WallTime) -> Option<Result<Txn, Refusal>> {
    if rng.random_bool(0.4) {
        let cluster = view.cluster()?;
        let mut spec = cluster.spec.clone();
        spec.managers.count = [0, 1, 3, 3, 3, 5, 5, 7][rng.random_range(0..8)];
        return Some(control::update_cluster(view, cluster.meta.version, spec, KeyRotation::default(), now));
    }
    let node = view.nodes().choose(rng)?;
    let spec = NodeSpec { manager_eligible: !node.spec.manager_eligible, ..node.spec.clone() };
    Some(control::update_node(view, node.id, node.meta.version, spec, now))
}

/// Alters the leader's `change` on its way to the log.
pub fn mutate(mutation: Option<Mutation>, view: &View, change: RoleChange, txn: &mut Txn) {
    let (node, role) = match (mutation, change.reason) {
        (Some(Mutation::ElectAnyone), Reason::TooFew | Reason::ReplacesLost(_)) => {
            (view.nodes().find(|node| !is_manager(node) && !node.spec.manager_eligible), NodeRole::Manager)
        }
        (Some(Mutation::DemoteFirst), Reason::ReplacesLost(lost)) => (view.node(lost), NodeRole::Worker),
        _other => return,
    };
    if let Some(node) = node {
        let spec = NodeSpec { role, ..node.spec.clone() };
        txn.changes = vec![Change::Replace(Node { spec, ..Node::clone(node) }.into())];
    }
}

fn is_manager(node: &Node) -> bool {
    node.spec.role == NodeRole::Manager
}

fn votes(node: &Node) -> bool {
    node.raft.is_some_and(|raft| raft.voter)
}

impl Checks {
    /// `source` wrote a node, on the state `before`.
    pub fn role_changed(&mut self, source: Source, before: &View, old: &Node, new: &Node) {
        let (name, policy) = (new.display_name(), managers::policy(before));
        if is_manager(old) && !is_manager(new) {
            self.demoted.insert(new.id, self.now);
        }
        if source == Source::User {
            return;
        }
        if old.spec.manager_eligible != new.spec.manager_eligible {
            self.fail(ELIGIBLE, format!("{source:?} changed whether {name} is eligible"));
        }
        let count = |is: fn(&Node) -> bool| before.nodes().filter(|node| is(node)).count();
        let joining = count(|node| is_manager(node) && !votes(node));
        if !is_manager(old) && is_manager(new) {
            if !policy.is_on() || !old.spec.manager_eligible {
                self.fail(ELIGIBLE, format!("{name} was promoted"));
            }
            if joining > usize::from(count(votes) == 1) {
                self.fail(ONE_AT_A_TIME, format!("{name} was promoted while {joining} had no vote yet"));
            }
            // A host's clock may be half a percent fast.
            let waited = self.demoted.get(&new.id).map(|at| Duration::from_micros(self.now - at));
            if let Some(waited) = waited.filter(|waited| *waited < policy.stable_after() * 99 / 100) {
                self.fail(NO_FLAPPING, format!("{name} was promoted {waited:?} after its demotion"));
            }
        } else if is_manager(old) && !is_manager(new) && votes(old) {
            // An odd number tolerates as many failures as the even number above it.
            let left = count(|node| is_manager(node) && votes(node)) - 1;
            let are_enough = left >= policy.count as usize || left >= 3 && !left.is_multiple_of(2);
            if !policy.is_on() || !are_enough || joining > 0 {
                self.fail(REPLACED_FIRST, format!("{name} left {left} of {} voters, {joining} joining", policy.count));
            }
        }
    }
}

impl World {
    /// The managers are as many, as alive and as well spread as the living, eligible nodes allow.
    pub fn election_settled(&self, view: &View, found: &mut Vec<String>) {
        let wanted = managers::policy(view).count as usize;
        if wanted == 0 {
            return;
        }
        let lives = |node: &Node| self.nodes.get(&node.id).is_some_and(|host| self.hosts[*host].daemon.is_some());
        let (managers, mut spare): (Vec<&Node>, Vec<&Node>) =
            view.nodes().map(|node| &**node).partition(|node| is_manager(node));
        spare.retain(|node| node.spec.manager_eligible && node.raft.is_none() && lives(node));
        let in_zone = |node: &Node| {
            let zone = node.spec.labels.get(ZONE_LABEL);
            managers.iter().filter(|other| other.spec.labels.get(ZONE_LABEL) == zone).count()
        };
        let count = managers.len();
        let fault = if count > wanted || !managers.iter().all(|node| votes(node)) {
            Some("too many, or one has no vote")
        } else if !managers.iter().all(|node| lives(node)) {
            (!spare.is_empty()).then_some("one is dead")
        } else if count < wanted && count + spare.len() >= (count + 1) | 1 {
            Some("too few")
        } else if !managers.iter().all(|node| node.spec.manager_eligible) {
            (!spare.is_empty() && (count > 1 || wanted == 1)).then_some("one is not eligible")
        } else {
            let fullest = managers.iter().map(|node| in_zone(node)).max().unwrap_or(0);
            (count == wanted && spare.iter().any(|node| in_zone(node) + 1 < fullest)).then_some("a zone has too few")
        };
        found.extend(fault.map(|fault| format!("{count} of {wanted} managers, {} spare: {fault}", spare.len())));
    }
}
