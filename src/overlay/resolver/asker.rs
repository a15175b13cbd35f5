//! What the resolver needs to know about the container that it serves.

use crate::record::Record;
use swarm_model::dns::{Asker, Link};
use swarm_model::model::parse_link;

impl Record {
    /// The container as a client of its resolver.
    pub fn asker(&self) -> Asker {
        let addresses = self.spec.attachments.iter().flat_map(|at| at.addrs().map(move |addr| (at.network, addr)));
        // Docker's order: networks with external access first, then dual-stack ones, then by name.
        let mut networks = self.networks();
        networks.sort_by_key(|id| {
            let network = self.spec.networks.get(id)?;
            Some((network.internal, network.subnets().all(|subnet| subnet.gateway.is_ipv4()), &network.name))
        });
        let links = self.spec.interfaces.iter().flat_map(|(network, interface)| {
            let links = interface.links.iter().filter_map(|text| parse_link(text).ok());
            links.map(|(target, alias)| Link { network: *network, alias: alias.to_owned(), target: target.to_owned() })
        });
        Asker { networks, addresses: addresses.collect(), links: links.collect() }
    }
}
