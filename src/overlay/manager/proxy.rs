//! What the HTTP proxy needs to know of the ingress network.

use super::Manager;
use crate::network::Network;
use crate::proxy::{ConnectionQuery, source};
use std::path::PathBuf;

impl Manager {
    fn ingress(&self) -> Option<&Network> {
        self.networks.values().find(|network| network.net.ingress)
    }

    pub fn ingress_netns(&self) -> Option<PathBuf> {
        self.ingress().map(|network| self.names.network_netns(network.net.overlay_id))
    }

    /// `None` if `id` is not attached to the ingress network.
    pub fn proxy_connections(&self, id: &str) -> Option<ConnectionQuery> {
        let network = self.ingress()?;
        let leg = self.attachments.get(id)?.record.legs().ok()?.into_iter().find(|leg| leg.net.ingress)?;
        let local = network.net.subnets.iter().map(|subnet| (subnet.gateway, self.options.node));
        let remote =
            self.peers.keys().flat_map(|node| network.net.families().map(|of| (source(*node).addr(of), *node)));
        Some(ConnectionQuery {
            ingress: network.place.clone(),
            task: leg.addrs,
            proxies: local.chain(remote).collect(),
        })
    }
}
