//! The other hosts, and the size of packets that reach them.

use super::Manager;
use crate::bypass::FRAME_BYTES_USUAL;
use crate::data_path::Request;
use crate::error::Result;
use crate::network::Mtu;
use crate::shard::{MTU_MAX, MTU_MIN, OVERHEAD_V4, OVERHEAD_V6};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::Poll;
use swarm_model::{NodeId, Sensitive};

impl Manager {
    pub fn set_key(&mut self, private: Sensitive<[u8; 32]>) {
        self.data_path.set_key(private);
    }

    pub(super) fn sync_peers(&mut self) -> Result<()> {
        let wanted: BTreeMap<_, _> = self.catalog.state().peers.without(&self.options.node).into_iter().collect();
        let slots = self.slots.next(wanted.keys().copied());
        let before = std::mem::replace(&mut self.slots, slots);
        // Those that go first: a host that joins again brings the key of its former self.
        let gone = self.peers.keys().filter(|id| !wanted.contains_key(*id));
        let other = wanted.keys().filter(|id| self.peers.get(id) != wanted.get(*id));
        let mut changes = Vec::new();
        for id in gone.chain(other).copied().collect::<Vec<NodeId>>() {
            let Some(slot) = self.slots.of(id).or(before.of(id)) else { continue };
            changes.push((slot, wanted.get(&id).map(|peer| (id, peer.clone()))));
            self.touch_shares(&self.catalog.on_node(id).map(|endpoint| endpoint.service).collect());
            self.mtu_unknown = true;
        }
        if !changes.is_empty() {
            self.data_path.send(Request::Peers(changes));
        }
        self.peers = wanted;
        self.save_changed(&self.names.slots(), &before, &self.slots)
    }

    /// What fits one packet to the peer with the narrowest first link.
    pub(super) async fn sync_mtu(&mut self) -> Result<()> {
        self.find_neighbours().await?;
        let addrs = self.peers.values().map(|peer| peer.endpoint.ip());
        let overhead = if addrs.clone().any(|addr| addr.is_ipv6()) { OVERHEAD_V6 } else { OVERHEAD_V4 };
        let links = self.host_netlink.links_towards(addrs).await?;
        // Without a way to any peer nothing is known: stay.
        let Some(mtu) = links.iter().map(|link| link.mtu).min() else { return Ok(()) };
        self.link_gso_max = links.iter().filter_map(|link| link.gso_max).min().unwrap_or(FRAME_BYTES_USUAL);
        self.link_mtu = u16::try_from(mtu).unwrap_or(u16::MAX).saturating_sub(overhead).clamp(MTU_MIN, MTU_MAX);
        self.data_path.send(Request::LinkMtu(self.link_mtu));
        self.mtu_unknown = false;
        Ok(())
    }

    pub(super) fn mtu(&self) -> Mtu {
        let narrowest = self.data_path.narrow.values().copied().min().unwrap_or(u16::MAX);
        Mtu { link: self.link_mtu.into(), tunnel: narrowest.min(self.link_mtu).into(), frame: self.link_gso_max }
    }

    /// Waits until the data path has crashed, and restarts it; or until a container has sent BIG TCP packets to an external
    /// address, which the next `settle` follows. May be cancelled.
    pub async fn handle_event(&mut self) {
        let reported = poll_fn(|context| {
            for network in self.networks.values_mut() {
                if network.outbound.as_mut().is_some_and(|links| links.poll_news(context).is_ready()) {
                    network.is_followed = false;
                    return Poll::Ready(());
                }
            }
            Poll::Pending
        });
        tokio::select! {
            () = self.data_path.crashed() => self.supervise(),
            () = reported => self.unsettled = true,
        }
    }
}
