//! The other hosts, and the size of packets that reach them.

use super::Manager;
use crate::bypass::FRAME_BYTES_USUAL;
use crate::error::Result;
use crate::network::Mtu;
use crate::shard::{MTU_MAX, MTU_MIN, OVERHEAD_V4, OVERHEAD_V6, SLOT_BITS};
use swarm_core::{NodeId, Sensitive};

impl Manager {
    pub fn set_key(&self, private: &Sensitive<[u8; 32]>) -> Result<()> {
        self.shards.set_key(private)
    }

    pub(super) fn sync_peers(&mut self) -> Result<()> {
        let wanted = self.catalog.state().peers.without(&self.options.node);
        // Those that go first: a host that joins again brings the key of its former self.
        let gone = self.peers.keys().filter(|id| !wanted.contains_key(*id));
        let other = wanted.keys().filter(|id| self.peers.get(id).map(|(_, known)| known) != wanted.get(*id));
        for id in gone.chain(other).copied().collect::<Vec<NodeId>>() {
            let slot = self.peers.remove(&id).map_or_else(|| self.next_slot(), |(slot, _)| slot);
            self.shards.set_peer(slot, wanted.get(&id).cloned())?;
            self.peers.extend(wanted.get(&id).map(|peer| (id, (slot, peer.clone()))));
            self.touch_shares(&self.catalog.on_node(id).map(|endpoint| endpoint.service).collect());
            self.mtu_unknown = true;
        }
        Ok(())
    }

    /// The one that has been free for longest: routes and flows may still lead to that of a peer that just went.
    fn next_slot(&mut self) -> u32 {
        let mut slots = (self.last_slot + 1..1 << SLOT_BITS).chain(0..self.last_slot);
        self.last_slot = slots.find(|slot| self.peers.values().all(|(used, _)| used != slot)).unwrap_or(0);
        self.last_slot
    }

    /// What fits one packet to the peer with the narrowest first link.
    pub(super) async fn sync_mtu(&mut self) -> Result<()> {
        let mut links = Vec::new();
        let mut overhead = OVERHEAD_V4;
        for addr in self.peers.values().map(|(_, peer)| peer.endpoint.ip()) {
            if addr.is_ipv6() {
                overhead = OVERHEAD_V6;
            }
            links.extend(self.host_netlink.link_towards(addr).await?);
        }
        // Without a way to any peer nothing is known: stay.
        let Some(mtu) = links.iter().map(|link| link.mtu).min() else { return Ok(()) };
        self.link_gso_max = links.iter().filter_map(|link| link.gso_max).min().unwrap_or(FRAME_BYTES_USUAL);
        self.link_mtu = u16::try_from(mtu).unwrap_or(u16::MAX).saturating_sub(overhead).clamp(MTU_MIN, MTU_MAX);
        self.shards.set_link_mtu(self.link_mtu)?;
        self.mtu_unknown = false;
        Ok(())
    }

    pub(super) fn mtu(&self) -> Mtu {
        let narrowest = self.shards.narrowest.borrow().unwrap_or(u16::MAX);
        Mtu { link: self.link_mtu.into(), tunnel: narrowest.min(self.link_mtu).into(), frame: self.link_gso_max }
    }

    /// Waits until probes have found the paths to be narrower or wider; the next `settle` follows them. May be cancelled.
    pub async fn paths_changed(&mut self) {
        if self.shards.narrowest.changed().await.is_err() {
            // The data path has ended, and has said why.
            std::future::pending::<()>().await;
        }
        tracing::info!(bytes = self.mtu().tunnel, "the largest packet that reaches all peers");
        self.unsettled = true;
    }
}
