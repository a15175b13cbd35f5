//! This member's part in gossip.

use super::MemberError;
use super::entry::{BIND_LOOK, BIND_WAIT};
use crate::clock::Clock;
use crate::disk::{DataDir, MemberState};
use crate::gossip::{GOSSIP_PORT, GossipConfig, GossipError, GossipHandle, Snapshot, next_generation, start};
use crate::gossip_view::{GossipMember, GossipView};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use swarm_core::NodeId;
use swarm_core::membership::{MemberInfo, MemberState as Liveness, Members, changed_members};
use swarm_core::model::{GossipKey, NodeDescription, NodeRole};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// Longest name in gossip: a label of a host name.
const NAME_BYTES_MAX: usize = 63;

/// Gossip of one member.
pub(super) struct Gossip {
    handle: GossipHandle,
    info: MemberInfo,
    snapshot: watch::Receiver<Snapshot>,
    /// The members as of the last [`Gossip::update`].
    seen: Members,
    /// The control addresses of the managers among them.
    pub managers: BTreeMap<NodeId, SocketAddr>,
}

impl Gossip {
    /// Starts with the keys and addresses of `state`, and tells the managers known.
    pub async fn start(
        node: NodeId,
        role: NodeRole,
        description: &NodeDescription,
        state: &MemberState,
        dir: &DataDir,
        clock: &Clock,
    ) -> Result<Self, MemberError> {
        let generation = next_generation(&dir.generation(), clock.wall())?;
        let info = MemberInfo {
            gossip: SocketAddr::new(state.advertise, GOSSIP_PORT),
            control_port: state.listen.port(),
            overlay: SocketAddr::new(state.data_path, description.wireguard_port),
            wireguard_key: description.wireguard_key,
            role,
            name: cut(&description.hostname),
        };
        let config = GossipConfig {
            bind: SocketAddr::new(state.listen.ip(), GOSSIP_PORT),
            node,
            generation,
            info: info.clone(),
            keys: state.gossip_keys.clone(),
        };
        let handle = start_soon(config, clock).await?;
        let seeds = state.managers.iter().filter(|(manager, _)| *manager != node);
        handle.join(seeds.map(|(_, at)| SocketAddr::new(at.ip(), GOSSIP_PORT)).collect()).await;
        let snapshot = handle.members();
        Ok(Self { handle, info, snapshot, seen: Members::new(), managers: BTreeMap::new() })
    }

    /// Resolves at the next change of the members.
    pub async fn changed(&mut self) {
        if self.snapshot.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Applies the changes since the last call to `view`.
    pub fn update(&mut self, view: &mut GossipView) {
        let now = self.snapshot.borrow_and_update().members.clone();
        for (node, member) in changed_members(&self.seen, &now) {
            self.managers.remove(&node);
            let Some(member) = member else {
                view.members.remove(&node);
                continue;
            };
            let info = &member.identity.info;
            let seen = GossipMember {
                alive: member.state != Liveness::Down,
                manager: info.role == NodeRole::Manager,
                control: info.control(),
                absence: member.absence,
                allowance: member.allowance,
            };
            self.managers.extend(seen.manager.then_some((node, seen.control)));
            view.members.insert(node, seen);
        }
        self.seen = now;
    }

    /// Uses these keys from now on.
    pub async fn set_keys(&self, keys: &[GossipKey]) -> Result<(), MemberError> {
        Ok(self.handle.set_keys(keys).await?)
    }

    /// Tells the others what has changed of this node.
    pub async fn tell(&mut self, change: impl FnOnce(&mut MemberInfo)) -> Result<(), MemberError> {
        change(&mut self.info);
        self.handle.update_self(self.info.clone()).await.map_err(|error| MemberError::Gossip(error.into()))
    }

    /// Client of the gossip task.
    pub fn handle(&self) -> &GossipHandle {
        &self.handle
    }

    /// Says goodbye, so that nobody waits for this node.
    pub async fn leave(&self) {
        self.handle.leave().await;
    }
}

/// Starts; the socket of a daemon just before may be closing still.
async fn start_soon(config: GossipConfig, clock: &Clock) -> Result<GossipHandle, GossipError> {
    let deadline = Instant::now() + BIND_WAIT;
    loop {
        match start(config.clone(), clock.clone()) {
            Err(GossipError::Bind { source, .. })
                if source.kind() == std::io::ErrorKind::AddrInUse && Instant::now() < deadline =>
            {
                sleep(BIND_LOOK).await;
            }
            result => return result,
        }
    }
}

fn cut(name: &str) -> String {
    let mut end = name.len().min(NAME_BYTES_MAX);
    while !name.is_char_boundary(end) {
        end -= 1;
    }
    name[..end].to_owned()
}
