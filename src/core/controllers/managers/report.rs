//! Explains elected managers to the operator: what the leader is doing, or why it cannot.

use super::decide::{Decision, Facts, Group, Reason, RoleChange};
use super::policy;
use super::tracker::{involved, is_away};
use crate::NodeId;
use crate::model::{NodeRole, NodeState};
use crate::store::View;
use crate::units::format_duration;
use std::collections::BTreeSet;
use std::time::Duration;

const REMEDY: &str = "join a host with the manager token, or run \"swarm node update --manager-eligible NODE\"";

impl RoleChange {
    /// The reason, for the log.
    pub fn describe(&self, view: &View) -> String {
        match self.reason {
            Reason::TooFew => "there are too few managers".to_owned(),
            Reason::ReplacesLost(lost) => format!("it replaces {}, which is unreachable", view.node_name(lost)),
            Reason::ReplacesIneligible(old) => format!("it replaces {}, which is not eligible", view.node_name(old)),
            Reason::Spreads => "its zone has too few managers".to_owned(),
            Reason::Unreachable => "it is unreachable".to_owned(),
            Reason::Ineligible => "it is not eligible".to_owned(),
            Reason::TooMany => "there are too many managers".to_owned(),
            Reason::Failed => "it went down or did not catch up".to_owned(),
            Reason::NotNeeded => "it is no longer needed".to_owned(),
        }
    }
}

/// Why the managers are not as the policy wants them, if they are not. Only the leader has the timers, so this is what
/// it will decide if nothing changes until they have run out.
pub fn problem(view: &View, replicating: &BTreeSet<NodeId>) -> Option<String> {
    let policy = Some(policy(view)).filter(|policy| policy.is_on())?;
    let nodes: Vec<Facts<'_>> = involved(view)
        .map(|node| {
            let is_healthy = match node.raft {
                Some(_) => replicating.contains(&node.id),
                None => node.spec.role == NodeRole::Worker && node.status.state == NodeState::Ready,
            };
            let is_away = is_away(view, node);
            Facts {
                node,
                member: node.raft,
                is_leader: false,
                is_healthy,
                is_away,
                is_lost: !is_healthy && !is_away && node.raft.is_some_and(|member| member.voter),
                is_stable: is_healthy,
                unchanged_for: Duration::ZERO,
                has_socket_user: node.raft.is_some() && crate::group::has_socket_user(view, node.id),
            }
        })
        .collect();
    let name = |node| view.node_name(node);
    let (lost_after, stable_after) = (format_duration(policy.lost_after()), format_duration(policy.stable_after()));
    let promotion =
        |why: String| format!("{why}: an eligible node is promoted once it is stable (ready for {stable_after})");
    Some(match Group::new(policy.count, &nodes).decide() {
        // A lost quorum is reported by itself, and so is the absence of a node.
        Decision::Settled | Decision::NoQuorum | Decision::Unavailable(_) => return None,
        Decision::Leaving(node) => format!("{} was demoted and is leaving the Raft group", name(node)),
        Decision::Joining(node) => format!("{} was promoted and is catching up", name(node)),
        Decision::NoReplacement(node) => format!("no eligible node is ready to replace {}; {REMEDY}", name(node)),
        Decision::TooFewCandidates { voters, missing } => {
            let nodes = if missing == 1 { "node" } else { "nodes" };
            format!("{voters} of {} managers: waiting for {missing} more eligible {nodes}; {REMEDY}", policy.count)
        }
        Decision::Change(change) => match change.reason {
            Reason::TooFew => promotion(format!("fewer than {} managers", policy.count)),
            Reason::Spreads => promotion("the managers are not spread over the zones".to_owned()),
            Reason::ReplacesIneligible(old) => promotion(format!("{} is not eligible", name(old))),
            Reason::ReplacesLost(lost) => {
                format!("{} is replaced once it has been unreachable for {lost_after}", name(lost))
            }
            Reason::TooMany => format!("more than {} managers: one is being demoted", policy.count),
            Reason::Unreachable | Reason::Ineligible | Reason::Failed | Reason::NotNeeded => {
                format!("{} will be demoted: {}", name(change.node), change.describe(view))
            }
        },
    })
}
