//! Brings the network to the managers' newest state, less what gossip has doubts of; what fails is tried again. Tells gossip
//! of the tasks here that are down while that state still sends to them.

use super::engine::Fabric;
use crate::clock::Clock;
use crate::gossip::GossipHandle;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use swarm_core::fabric::{Doubt, Doubts, FabricState, Outages};
use swarm_core::membership::{MemberState, Members, Notice, changed_members};
use swarm_core::{NodeId, TaskId};
use tokio::sync::{broadcast::error::RecvError, watch};
use tokio_util::sync::CancellationToken;
use wire::pb::dispatch::NetworkApplied;

/// After a failed attempt, the next one.
const RETRY: Duration = Duration::from_secs(2);

type States = watch::Receiver<Option<FabricState>>;

/// `down`: the tasks of this node that are not up. Runs until the agent or gossip has ended.
pub(super) async fn follow_gossip(
    gossip: GossipHandle,
    clock: Clock,
    mut states: States,
    mut down: watch::Receiver<BTreeSet<TaskId>>,
    doubts: watch::Sender<Doubts>,
) {
    let (mut members, mut notices, mut outages) = (gossip.members(), gossip.notices(), Outages::default());
    let mut unheard = Unheard::default();
    loop {
        let state = states.borrow_and_update().clone().unwrap_or_default();
        crate::oplog::learn_names(&state);
        let hints = outages.step(clock.mono(), &state, &down.borrow_and_update());
        unheard.update(members.borrow_and_update().members.clone());
        let new = Doubts { nodes: unheard.nodes.clone(), tasks: outages.tasks() };
        if *doubts.borrow() != new {
            doubts.send_replace(new);
        }
        for (task, reachable) in hints {
            gossip.hint(task, reachable).await;
        }
        let changed = tokio::select! {
            changed = states.changed() => changed,
            changed = down.changed() => changed,
            changed = members.changed() => changed,
            () = clock.sleep_until(outages.wake_at()) => Ok(()),
            notice = notices.recv() => match notice {
                Ok(Notice::Hint(hint)) => {
                    outages.hear(clock.mono(), &state, (hint.origin, hint.task), hint.reachable);
                    Ok(())
                }
                // Hints that were missed come again.
                Ok(_) | Err(RecvError::Lagged(_)) => Ok(()),
                Err(RecvError::Closed) => return,
            },
        };
        if changed.is_err() {
            return;
        }
    }
}

/// The members that are not alive.
#[derive(Default)]
struct Unheard {
    nodes: BTreeMap<NodeId, Doubt>,
    seen: Members,
}

impl Unheard {
    fn update(&mut self, members: Members) {
        for (node, member) in changed_members(&self.seen, &members) {
            match member.map(|member| member.state) {
                None | Some(MemberState::Alive) => self.nodes.remove(&node),
                Some(MemberState::Suspect) => self.nodes.insert(node, Doubt::Suspected),
                Some(MemberState::Down) => self.nodes.insert(node, Doubt::Lost),
            };
        }
        self.seen = members;
    }
}

pub(super) async fn run(
    fabric: Arc<dyn Fabric>,
    mut states: States,
    mut doubts: watch::Receiver<Doubts>,
    mut resolved: watch::Receiver<crate::transport::PublicAddresses>,
    applied: watch::Sender<NetworkApplied>,
    stop: CancellationToken,
) {
    let mut retry = false;
    states.mark_changed();
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            changed = states.changed() => if changed.is_err() { return },
            Ok(()) = doubts.changed() => {}
            Ok(()) = resolved.changed() => {}
            () = tokio::time::sleep(RETRY), if retry => {}
        }
        let avoided = doubts.borrow_and_update().clone();
        let Some(mut state) = states.borrow_and_update().clone() else { continue };
        // The overlay must follow a manager's DNS name too.
        for (manager, addresses) in resolved.borrow_and_update().iter() {
            if let Some(location) = state.peers.get_mut(manager).and_then(|peer| peer.location.as_mut()) {
                location.public.retain(|known| !addresses.contains(known));
                location.public.splice(..0, addresses.iter().copied());
            }
        }
        let index = state.index;
        let result = fabric.apply(state, avoided).await;
        retry = result.is_err();
        applied.send_replace(NetworkApplied { index, complete: result.is_ok() });
        if let Err(error) = result {
            tracing::warn!(%error, "failed to configure the network; retrying");
        }
    }
}

/// Answers the leader's question whether a state is in effect. Separate from [`run`], which a proxy that hangs must not
/// hold up.
pub(super) async fn acknowledge(
    fabric: Arc<dyn Fabric>,
    mut asked: watch::Receiver<u64>,
    mut applied: watch::Receiver<NetworkApplied>,
    answers: watch::Sender<NetworkApplied>,
) -> Option<()> {
    asked.changed().await.ok()?;
    loop {
        let index = *asked.borrow_and_update();
        let answer = async {
            let complete = applied.wait_for(|applied| applied.index >= index).await.ok()?.complete;
            answers.send_replace(NetworkApplied { index, complete: fabric.proxy_is_current().await && complete });
            std::future::pending().await
        };
        // A new session's question replaces one that is still open.
        tokio::select! {
            ended = answer => return ended,
            changed = asked.changed() => changed.ok()?,
        }
    }
}
