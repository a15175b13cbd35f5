//! A daemon whose identity is in use on another host: how it finds out at startup, and how it gives the identity up.

use super::{MemberError, moving};
use crate::agent::engine::FabricMember;
use crate::clock::Clock;
use crate::disk::{DataDir, MemberState};
use crate::gossip::{GOSSIP_PORT, GossipError, find_duplicate};
use crate::node::NodeOptions;
use std::net::{IpAddr, SocketAddr};
use swarm_core::NodeId;
use swarm_core::membership::DuplicateCheck;

/// Another running daemon has this node's identity. This one takes no part in the cluster until it is restarted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "node {node} is already running at {original}, so this daemon stays out of the swarm: one of the two data \
     directories is a copy (a cloned VM?). Run \"swarm leave --force\" on the copy and join it again, or stop the \
     other daemon and restart this one"
)]
pub struct Duplicate {
    pub node: NodeId,
    pub original: IpAddr,
}

/// Fails with [`MemberError::Duplicate`] if another daemon replies as `node`. `recorded` is the advertised address
/// as stored on disk; `state` is already adapted to this host's addresses.
pub(super) async fn check(
    node: NodeId,
    recorded: IpAddr,
    state: &MemberState,
    clock: &Clock,
) -> Result<(), MemberError> {
    let gossip = |ip| SocketAddr::new(ip, GOSSIP_PORT);
    let local = moving::host_addresses().into_iter().map(|(address, _)| address).chain([state.listen.ip()]);
    let managers = state.managers.iter().filter(|(manager, _)| *manager != node).map(|(_, at)| gossip(at.ip()));
    let check = DuplicateCheck::new(clock.mono(), node, local.collect(), gossip(recorded), managers.collect());
    match find_duplicate(check, gossip(state.listen.ip()), &state.gossip_keys, clock).await {
        Ok(Some(original)) => Err(Duplicate { node, original: original.ip().to_canonical() }.into()),
        // The previous daemon may still be closing the port. Gossip waits for that, and reports it if it lasts.
        Ok(None) | Err(GossipError::Bind { .. }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

impl Duplicate {
    /// Removes the copied membership, tasks and overlay key from this host. The cluster is not told: it would take
    /// that for the original leaving. After an error it can be repeated.
    pub async fn leave(self, options: &NodeOptions, dir: &DataDir) -> Result<(), MemberError> {
        // First, so that peers never see the original's key come from this host.
        options.fabric.replace_key()?;
        if let Some(state) = dir.load_state()? {
            let listen =
                SocketAddr::new(moving::moved(&state, &moving::host_addresses()).listen.ip(), state.data_path_port);
            // Only an open overlay can remove what an earlier daemon left of it.
            options.fabric.open(FabricMember { node: self.node, listen, advertise: state.advertise }).await?;
            for task in options.engine.tasks().await {
                options.engine.clean(task).await;
            }
            options.fabric.close().await?;
        }
        options.engine.close().await;
        options.engine.set_image_policy(Default::default());
        Ok(dir.forget_cluster()?)
    }
}
