//! Decides whether a load balancer or a floating address should send clients to this node.
//!
//! A node that hears only a minority cannot tell whether it is cut off or the last one alive. So it steps back only if it
//! has seen a node of the majority serve, or if it has nothing left to serve. The health of applications plays no part.
//! A node whose data fails over cannot wait to find out, and is [fenced](is_fenced) instead.

use crate::NodeId;
use crate::fabric::{Doubts, FabricState};
use crate::model::{NodeState, StepPhase};
use crate::store::View;
use std::time::Duration;

/// How long a node fails its checks before maintenance reboots it: three checks at the usual interval of 5 s.
pub const NOTICE: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Readiness {
    #[default]
    Ready,
    /// It hears only a minority, and knows of no better node.
    LastResort,
    CutOff,
    Leaving,
}

impl Readiness {
    pub fn passes(self) -> bool {
        matches!(self, Self::Ready | Self::LastResort)
    }

    /// The body of the response. Other nodes compare it with that of `Ready`, so that one must not change.
    pub fn text(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::LastResort => "ready, but this node reaches only a minority of the cluster",
            Self::CutOff => "this node is cut off from the cluster",
            Self::Leaving => "this node is in maintenance",
        }
    }
}

/// The node that maintenance has drained and may reboot, if another can take its clients.
pub fn leaving(view: &View) -> Option<NodeId> {
    let settings = &view.cluster()?.spec.proxy;
    let step = crate::maintenance::active(view).filter(|run| run.spec.drain)?.step.as_ref()?;
    let mut others = view.nodes().filter(|node| node.id != step.node && node.status.state == NodeState::Ready);
    let is_drained = (StepPhase::Draining..=StepPhase::Running).contains(&step.phase);
    (!settings.ready_path.is_empty() && is_drained && others.any(|node| settings.runs_on(node))).then_some(step.node)
}

/// Whether the node hears fewer than half of all nodes. Of two equal halves, that without the leader is the minority.
pub fn is_in_minority(state: &FabricState, doubts: &Doubts, has_leader: bool) -> bool {
    let unheard = doubts.nodes.keys().filter(|node| state.peers.contains_key(*node)).count();
    unheard > 0 && 2 * unheard + usize::from(!has_leader) > state.peers.len()
}

/// How long a node that hears only a minority goes on without a leader before it is [fenced](is_fenced). The managers' daemons
/// restart in less.
pub const FENCE_AFTER: Duration = Duration::from_secs(10);

/// Whether other nodes may be about to promote the standbys of this node's volumes, so that a write here would be lost.
/// `leaderless` is for how long it has had no leader.
pub fn is_fenced(state: &FabricState, doubts: &Doubts, leaderless: Option<Duration>, has_witness: bool) -> bool {
    leaderless.is_some_and(|time| has_witness || time >= FENCE_AFTER) && is_in_minority(state, doubts, false)
}

/// `has_witness`: a node that this one does not hear has just responded with [`Readiness::Ready`].
pub fn judge(state: &FabricState, doubts: &Doubts, has_leader: bool, has_witness: bool) -> Readiness {
    if !is_in_minority(state, doubts, has_leader) {
        return if state.proxy.is_leaving { Readiness::Leaving } else { Readiness::Ready };
    }
    let is_public =
        |service| state.services.get(service).is_some_and(|it| !it.routing.is_empty() || !it.ports.is_empty());
    let mut tasks =
        state.endpoints.values().filter(|it| is_public(&it.service) || !it.host_ports.is_empty()).peekable();
    let is_stranded = tasks.peek().is_some() && tasks.all(|task| doubts.nodes.contains_key(&task.node));
    if has_witness || is_stranded { Readiness::CutOff } else { Readiness::LastResort }
}
