//! Keeps the routes of narrow paths and of routed networks in step with the endpoints and the probes.

use super::Manager;
use crate::error::Result;
use crate::plan::NetworkPlan;
use crate::routed::{PEER_TABLE, TASK_TABLE};
use crate::uplink::UPLINK_MTU;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Instant;

impl Manager {
    /// Finds the peers that are on a link of this host. Others are reached by the host's own routes, if at all.
    pub(super) async fn find_neighbours(&mut self) -> Result<()> {
        self.neighbours.clear();
        if !self.plan.networks.values().any(|plan| plan.net.is_routed()) {
            return Ok(());
        }
        for (node, peer) in &self.peers {
            let local = peer.location.iter().flat_map(|location| location.local.iter().copied());
            for addr in [peer.endpoint.ip()].into_iter().chain(local).filter(IpAddr::is_ipv4) {
                if let Some((slot, link)) = self.slots.of(*node).zip(self.host_netlink.link_of_neighbour(addr).await?) {
                    self.neighbours.entry(slot).or_insert((addr, link));
                }
            }
        }
        Ok(())
    }

    pub(super) async fn sync_routes(&mut self, plan: &NetworkPlan) -> Result<()> {
        let overlay_id = plan.net.overlay_id;
        let Some(network) = self.networks.get_mut(&overlay_id) else { return Ok(()) };
        if let Some((routed, end)) = network.routed.as_mut().zip(network.uplink) {
            let inward = (end.0.into(), self.host_netlink.link(&self.names.uplink(overlay_id)).await?);
            let local = plan.local.iter().map(|addr| ((TASK_TABLE, *addr), &inward));
            let remote = network
                .shares
                .routes()
                .filter_map(|(addr, slot)| Some(((PEER_TABLE, addr), self.neighbours.get(&slot)?)));
            // A node may have joined from the network's subnet, and such a route would cut it off.
            let is_node = |addr: &IpAddr| self.peers.values().any(|peer| peer.endpoint.ip() == *addr);
            let wanted = local.chain(remote).filter(|((_, addr), _)| addr.is_ipv4() && !is_node(addr)).collect();
            routed.sync(&self.host_netlink, overlay_id, wanted).await?;
        }
        network.sync_hops(&self.data_path.narrow).await
    }

    /// To be called every second.
    pub(super) fn probe_direct_paths(&mut self) {
        for network in self.networks.values_mut() {
            let Some(routed) = &mut network.routed else { continue };
            let remote: BTreeMap<IpAddr, u32> = network.shares.routes().collect();
            self.unsettled |= routed.probe(Instant::now(), &remote, network.mtu.link.min(UPLINK_MTU) as usize);
        }
    }
}
