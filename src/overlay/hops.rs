//! Routes to single addresses on other nodes, where the network's route into the tunnel does not fit: the path to that
//! node is narrow, or the network is routed and needs no tunnel there.

use crate::error::Result;
use crate::names::{TUN, UPLINK};
use crate::netlink::Route;
use crate::network::Network;
use crate::uplink::End;
use std::collections::BTreeMap;
use std::net::IpAddr;
use swarm_model::model::Family;

/// Behind the routes to local containers, which may get such an address before the state says so.
pub(crate) const METRIC: u32 = 2000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hop {
    /// Into the tunnel, with this MTU.
    Narrow(u32),
    Uplink,
    /// Left by an earlier daemon.
    Unknown,
}

impl Network {
    /// `narrow`: the path MTU of the peers for which it is below that of the host's link, by slot.
    pub async fn sync_hops(&mut self, narrow: &BTreeMap<u32, u16>) -> Result<()> {
        if narrow.is_empty() && self.routed.is_none() && self.hops.is_empty() {
            return Ok(());
        }
        let hop = |addr: IpAddr, slot: u32| match &self.routed {
            Some(routed) if addr.is_ipv4() && routed.reaches(slot) => Some(Hop::Uplink),
            Some(_) | None => {
                let mtu = self.bounded((*narrow.get(&slot)?).into());
                (mtu < self.mtu.link).then_some(Hop::Narrow(mtu))
            }
        };
        let wanted: BTreeMap<_, _> =
            self.shares.routes().filter_map(|(addr, slot)| Some((addr, hop(addr, slot)?))).collect();
        if wanted == self.hops {
            return Ok(());
        }
        for addr in Vec::from_iter(self.hops.keys().filter(|addr| !wanted.contains_key(addr)).copied()) {
            self.netlink.unroute_marked(addr, libc::RT_TABLE_MAIN.into(), METRIC).await?;
            self.hops.remove(&addr);
        }
        let (tunnel, uplink) = (self.netlink.link(TUN).await?, self.netlink.find(UPLINK).await?);
        for (addr, hop) in wanted {
            let route = match (hop, &uplink) {
                _ if self.hops.get(&addr) == Some(&hop) => continue,
                (Hop::Narrow(mtu), _) => Route { mtu: Some(mtu), ..Route::direct(addr, &tunnel) },
                (Hop::Uplink, Some(uplink)) => Route::via(addr, End::HOST.addr(Family::V4), uplink),
                (Hop::Uplink | Hop::Unknown, _) => continue,
            };
            let source = self.net.subnets.iter().find(|subnet| subnet.net.contains(&addr)).map(|it| it.gateway);
            self.netlink.route(Route { source, metric: Some(METRIC), ..route }).await?;
            self.hops.insert(addr, hop);
        }
        Ok(())
    }
}
