//! Picks the next change of role. In order of precedence:
//!
//! 1. Nothing happens without a quorum, or while a demoted manager is being removed from the Raft group.
//! 2. A promotion in progress is completed or cancelled.
//! 3. A manager is demoted if there are too many, and the others keep a quorum.
//! 4. A lost manager gets a replacement; that makes one too many, so rule 3 demotes it once the replacement votes.
//! 5. Only while every manager is available: the group grows, replaces an ineligible manager, or spreads over zones.

use super::ZONE_LABEL;
use crate::NodeId;
use crate::dispatch::conditions;
use crate::model::{Availability, Node, NodeRole, NodeState, RaftMember};
use std::cmp::Reverse;
use std::time::Duration;

/// What is known about a node that is a manager, is in the Raft group, or is eligible.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts<'a> {
    pub node: &'a Node,
    pub member: Option<RaftMember>,
    pub is_leader: bool,
    /// A voter replicates the log, a learner has caught up, and a worker is ready.
    pub is_healthy: bool,
    /// It is away on purpose, or about to be.
    pub is_away: bool,
    /// It has been unhealthy for too long.
    pub is_lost: bool,
    /// It has been healthy for long enough.
    pub is_stable: bool,
    /// How long it has been as healthy or unhealthy as it is.
    pub unchanged_for: Duration,
    /// It is a manager, and runs a service that watches its project through the Docker socket.
    pub has_socket_user: bool,
}

/// Why a node's role changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// Promoted: there are too few managers.
    TooFew,
    /// Promoted in place of this manager, which is lost.
    ReplacesLost(NodeId),
    /// Promoted in place of this manager, which is no longer eligible.
    ReplacesIneligible(NodeId),
    /// Promoted: its zone has fewer managers than another.
    Spreads,
    /// Demoted: it is unreachable, and the others are enough.
    Unreachable,
    /// Demoted: it is no longer eligible.
    Ineligible,
    /// Demoted: there are too many managers.
    TooMany,
    /// Demoted before it had a vote: it went down or did not catch up.
    Failed,
    /// Demoted before it had a vote: the reason for its promotion is gone.
    NotNeeded,
}

/// One promotion or demotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoleChange {
    pub node: NodeId,
    pub reason: Reason,
}

impl RoleChange {
    /// The node's new role.
    pub fn role(&self) -> NodeRole {
        match self.reason {
            Reason::TooFew | Reason::ReplacesLost(_) | Reason::ReplacesIneligible(_) | Reason::Spreads => {
                NodeRole::Manager
            }
            Reason::Unreachable | Reason::Ineligible | Reason::TooMany | Reason::Failed | Reason::NotNeeded => {
                NodeRole::Worker
            }
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Settled,
    Change(RoleChange),
    NoQuorum,
    /// Waiting for this node to leave the Raft group.
    Leaving(NodeId),
    /// Waiting for this node to get its vote.
    Joining(NodeId),
    /// Waiting for this manager to return or to count as lost.
    Unavailable(NodeId),
    /// This manager should be replaced, and no node can take its place.
    NoReplacement(NodeId),
    /// The group would grow with `missing` more candidates.
    TooFewCandidates {
        voters: usize,
        missing: usize,
    },
}

impl Facts<'_> {
    fn is_manager(&self) -> bool {
        self.node.spec.role == NodeRole::Manager
    }

    fn votes(&self) -> bool {
        self.member.is_some_and(|member| member.voter)
    }

    fn is_eligible(&self) -> bool {
        self.node.spec.manager_eligible
    }

    fn is_available(&self) -> bool {
        self.is_healthy && !self.is_away
    }

    fn is_candidate(&self) -> bool {
        let is_worker = !self.is_manager() && self.member.is_none();
        let is_reachable = !crate::location::is_outbound_only(self.node);
        is_worker && is_reachable && self.is_eligible() && self.is_available() && self.is_stable
    }

    fn zone(&self) -> Option<&String> {
        self.node.spec.labels.get(ZONE_LABEL)
    }

    fn change(&self, reason: Reason) -> Decision {
        Decision::Change(RoleChange { node: self.node.id, reason })
    }
}

/// The nodes by their place in the Raft group.
pub(super) struct Group<'a> {
    wanted: usize,
    /// Managers with a vote.
    voters: Vec<Facts<'a>>,
    /// Managers without one yet.
    joining: Vec<Facts<'a>>,
    /// Workers that are still in the Raft group.
    leaving: Vec<Facts<'a>>,
    candidates: Vec<Facts<'a>>,
}

impl<'a> Group<'a> {
    pub fn new(wanted: u32, nodes: &[Facts<'a>]) -> Self {
        let those = |is: fn(&Facts<'a>) -> bool| nodes.iter().copied().filter(is).collect();
        Self {
            wanted: wanted as usize,
            voters: those(|node| node.is_manager() && node.votes()),
            joining: those(|node| node.is_manager() && !node.votes()),
            leaving: those(|node| !node.is_manager() && node.member.is_some()),
            candidates: those(Facts::is_candidate),
        }
    }

    /// Two voters fail when either does. So a single manager gives no vote until two learners have caught up, and the
    /// group has two voters only for the time of one commit.
    pub fn withholds_votes(&self) -> bool {
        self.grows_from_one() && self.joining.iter().filter(|node| node.is_healthy).count() < 2
    }

    fn grows_from_one(&self) -> bool {
        self.wanted > 1 && self.all_voters().count() == 1
    }

    fn all_voters(&self) -> impl Iterator<Item = &Facts<'a>> {
        self.voters.iter().chain(&self.leaving).filter(|node| node.votes())
    }

    pub fn decide(&self) -> Decision {
        if !has_quorum(self.all_voters(), |node| node.is_healthy) {
            return Decision::NoQuorum;
        }
        // A removal that would cost the quorum must not block the repair that makes it possible.
        let can_leave = |node: &&Facts<'_>| {
            has_quorum(self.all_voters().filter(|other| other.node.id != node.node.id), |other| other.is_healthy)
        };
        if let Some(node) = self.leaving.iter().find(can_leave) {
            return Decision::Leaving(node.node.id);
        }
        if let Some(first) = self.joining.first() {
            return self.continue_promotion(first);
        }
        self.demotion().unwrap_or_else(|| self.promotion())
    }

    fn continue_promotion(&self, first: &Facts<'a>) -> Decision {
        for node in &self.joining {
            if !node.is_eligible() {
                return node.change(Reason::Ineligible);
            }
            if node.is_lost || node.node.status.state == NodeState::Down {
                return node.change(Reason::Failed);
            }
        }
        let pool = [&self.joining[..], &self.candidates[..]].concat();
        if self.voters.iter().all(Facts::is_available) && self.reason_to_add(&pool).is_none() {
            return first.change(Reason::NotNeeded);
        }
        match self.best(self.candidates.iter()) {
            Some(second) if self.grows_from_one() && self.joining.len() == 1 => second.change(Reason::TooFew),
            Some(_) | None => Decision::Joining(first.node.id),
        }
    }

    fn demotion(&self) -> Option<Decision> {
        let worst = self.voters.iter().max_by_key(|node| {
            let trouble = (node.is_lost, !node.is_healthy, node.is_away, !node.is_eligible());
            (
                trouble,
                self.in_zone_of(node),
                !node.has_socket_user,
                !node.is_leader,
                Reverse(node.unchanged_for),
                node.node.id,
            )
        })?;
        let voters = self.voters.len();
        // Four voters tolerate no more failures than three, so one that has to go needs no replacement.
        let is_spare = voters > 2 && voters.is_multiple_of(2) && (worst.is_lost || !worst.is_eligible());
        let others = self.voters.iter().filter(|node| node.node.id != worst.node.id);
        let reason = match (worst.is_healthy, worst.is_eligible()) {
            (false, _) => Reason::Unreachable,
            (true, false) => Reason::Ineligible,
            (true, true) => Reason::TooMany,
        };
        ((voters > self.wanted || is_spare) && has_quorum(others, Facts::is_available)).then(|| worst.change(reason))
    }

    fn promotion(&self) -> Decision {
        if let Some(lost) = self.voters.iter().find(|node| node.is_lost) {
            return match self.best(self.candidates.iter()) {
                Some(node) => node.change(Reason::ReplacesLost(lost.node.id)),
                None => Decision::NoReplacement(lost.node.id),
            };
        }
        if let Some(node) = self.voters.iter().find(|node| !node.is_available()) {
            return Decision::Unavailable(node.node.id);
        }
        if let Some(reason) = self.reason_to_add(&self.candidates) {
            let is_useful = |node: &&Facts<'_>| reason != Reason::Spreads || self.spreads(node);
            if let Some(node) = self.best(self.candidates.iter().filter(is_useful)) {
                return node.change(reason);
            }
        }
        let voters = self.voters.len();
        if voters < self.wanted {
            return Decision::TooFewCandidates { voters, missing: self.growth() - self.candidates.len() };
        }
        self.ineligible().map_or(Decision::Settled, Decision::NoReplacement)
    }

    /// Why a group whose managers are all available should take a node from `pool`.
    fn reason_to_add(&self, pool: &[Facts<'_>]) -> Option<Reason> {
        let voters = self.voters.len();
        if voters < self.wanted && pool.len() >= self.growth() {
            return Some(Reason::TooFew);
        }
        if voters > self.wanted || pool.is_empty() || self.grows_from_one() {
            return None;
        }
        let spreads = voters == self.wanted && pool.iter().any(|node| self.spreads(node));
        self.ineligible().map(Reason::ReplacesIneligible).or(spreads.then_some(Reason::Spreads))
    }

    /// Voters to add for the next odd number.
    fn growth(&self) -> usize {
        1 + self.voters.len() % 2
    }

    fn ineligible(&self) -> Option<NodeId> {
        self.voters.iter().find(|node| !node.is_eligible()).map(|node| node.node.id)
    }

    /// Whether `node` in place of a manager of the fullest zone evens the zones out. Each such swap lowers the sum of
    /// the squares of the zones' sizes, so swaps end.
    fn spreads(&self, node: &Facts<'_>) -> bool {
        let is_known =
            node.zone().is_some() && self.voters.iter().all(|voter| voter.zone().is_some() && voter.is_stable);
        is_known && self.voters.iter().any(|voter| self.in_zone_of(voter) > self.in_zone_of(node) + 1)
    }

    /// How many of the managers that stay are in the zone of `node`. Nodes without the label form one zone.
    fn in_zone_of(&self, node: &Facts<'_>) -> usize {
        let stays = |other: &&Facts<'_>| !other.is_lost && other.is_eligible() && other.zone() == node.zone();
        let other_joining = self.joining.iter().filter(|other| other.node.id != node.node.id);
        self.voters.iter().chain(other_joining.filter(|_| self.grows_from_one())).filter(stays).count()
    }

    fn best<'b>(&self, candidates: impl Iterator<Item = &'b Facts<'a>>) -> Option<&'b Facts<'a>> {
        candidates.min_by_key(|facts| {
            let node = facts.node;
            let has_conditions = node.description.iter().flat_map(conditions::of).next().is_some();
            let is_drained = node.spec.availability == Availability::Drain;
            (has_conditions, self.in_zone_of(facts), is_drained, Reverse(facts.unchanged_for), node.id)
        })
    }
}

fn has_quorum<'a: 'b, 'b>(voters: impl Iterator<Item = &'b Facts<'a>>, counts: impl Fn(&Facts<'a>) -> bool) -> bool {
    let (all, counted) = voters.fold((0, 0), |(all, counted), node| (all + 1, counted + usize::from(counts(node))));
    counted > all / 2
}
