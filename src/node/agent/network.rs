//! Brings the network to the managers' newest state, less the hosts that gossip has doubts of; what fails is tried again.

use super::engine::Fabric;
use crate::gossip_view::GossipView;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::fabric::{Doubt, Doubts, FabricState};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// After a failed attempt, the next one.
const RETRY: Duration = Duration::from_secs(2);

pub(super) async fn run(
    fabric: Arc<dyn Fabric>,
    mut states: watch::Receiver<Option<FabricState>>,
    mut gossip: watch::Receiver<GossipView>,
    stop: CancellationToken,
) {
    let (mut retry, mut avoided) = (false, Doubts::new());
    states.mark_changed();
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            changed = states.changed() => if changed.is_err() { return },
            true = async { gossip.wait_for(|view| unheard(view) != avoided).await.is_ok() } => {}
            () = tokio::time::sleep(RETRY), if retry => {}
        }
        avoided = unheard(&gossip.borrow());
        let Some(state) = states.borrow_and_update().clone() else { continue };
        let result = fabric.apply(state, avoided.clone()).await;
        retry = result.is_err();
        if let Err(error) = result {
            tracing::warn!(%error, "the network is not as it should be; trying again");
        }
    }
}

fn unheard(view: &GossipView) -> Doubts {
    let doubted = view.members.iter().filter(|(_, member)| member.suspected || !member.alive);
    doubted.map(|(node, member)| (*node, if member.alive { Doubt::Suspected } else { Doubt::Lost })).collect()
}
