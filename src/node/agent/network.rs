//! Brings the network to the managers' newest state, less the hosts that gossip has given up; what fails is tried again.

use super::engine::Fabric;
use crate::gossip_view::GossipView;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::NodeId;
use swarm_core::fabric::{FabricState, avoiding};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// After a failed attempt, the next one.
const RETRY: Duration = Duration::from_secs(2);

pub(super) async fn run(
    fabric: Arc<dyn Fabric>,
    mut states: watch::Receiver<Option<Arc<FabricState>>>,
    mut gossip: watch::Receiver<GossipView>,
    stop: CancellationToken,
) {
    let (mut retry, mut avoided) = (false, BTreeSet::new());
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            changed = states.changed() => if changed.is_err() { return },
            true = async { gossip.wait_for(|view| unheard(view) != avoided).await.is_ok() } => {}
            () = tokio::time::sleep(RETRY), if retry => {}
        }
        avoided = unheard(&gossip.borrow());
        let Some(state) = states.borrow_and_update().clone() else { continue };
        let result = fabric.apply(avoiding(state, &avoided)).await;
        retry = result.is_err();
        if let Err(error) = result {
            tracing::warn!(%error, "the network is not as it should be; trying again");
        }
    }
}

fn unheard(view: &GossipView) -> BTreeSet<NodeId> {
    view.members.iter().filter(|(_, member)| !member.alive).map(|(node, _)| *node).collect()
}
