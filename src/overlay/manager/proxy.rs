//! What the HTTP proxy needs to know of the ingress network.

use super::Manager;
use crate::error::FabricError;
use crate::netns::Netns;
use crate::network::Network;
use crate::nft;
use crate::proxy::{ConnectionQuery, delivery, source};
use std::path::PathBuf;

impl Manager {
    fn ingress(&self) -> Option<&Network> {
        self.networks.values().find(|network| network.net.ingress)
    }

    pub fn ingress_netns(&self) -> Option<PathBuf> {
        self.ingress().map(|network| self.names.network_netns(network.net.overlay_id))
    }

    /// Gives each local task of a service with routes its [`delivery`] rules.
    pub(super) fn sync_delivery(&mut self, errors: &mut Vec<FabricError>) {
        let state = self.catalog.state();
        for (id, attachment) in self.attachments.iter_mut().filter(|(_, attachment)| !attachment.has_delivery) {
            let service = id
                .parse::<swarm_model::TaskId>()
                .ok()
                .and_then(|task| state.services.get(&state.endpoints.get(&task)?.service));
            let path = self.names.task_netns(id);
            let spec = &attachment.record.spec;
            let with_clients = spec.publishes_hostname && spec.networks.values().any(|network| network.ingress);
            if (with_clients || service.is_some_and(|service| !service.routing.is_empty())) && Netns::exists(&path) {
                let legs = attachment.record.legs();
                let applied = legs.and_then(|legs| {
                    nft::apply(&Netns::At(path), "the routes of a task", &delivery(&legs, with_clients))
                });
                attachment.has_delivery = applied.is_ok();
                errors.extend(applied.err());
            }
        }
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
