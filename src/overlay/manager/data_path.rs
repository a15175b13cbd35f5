//! Keeps a data path running while one is needed, and sends it the whole state after each start or adoption.

use super::Manager;
use crate::data_path::{Request, Resource};
use crate::error::Result;
use crate::network::Network;
use std::collections::BTreeSet;
use swarm_model::{ServiceId, dns};

impl Network {
    /// All that the data path needs to know of it.
    pub(super) fn request(&self) -> Request {
        Request::Network {
            overlay_id: self.net.overlay_id,
            subnets: self.net.subnets.clone(),
            ingress: self.net.ingress,
            offloads: self.offloads,
            routes: self.shares.routes().collect(),
        }
    }
}

impl Manager {
    fn needs_data_path(&self) -> bool {
        let has_resolvers = self.attachments.values().any(|attachment| attachment.resolver.is_some());
        !self.data_path.is_process() || !self.peers.is_empty() || !self.networks.is_empty() || has_resolvers
    }

    fn resources(&self) -> BTreeSet<Resource> {
        let resolvers = self.attachments.iter().filter(|(_, attachment)| attachment.resolver.is_some());
        let resolvers = resolvers.map(|(id, _)| Resource::Resolver(id.clone()));
        let networks = self.networks.keys().copied().map(Resource::Network);
        let bypass = self.bypass.as_ref().map(|_| Resource::Bypass);
        resolvers.chain(networks).chain(bypass).chain([Resource::Sockets]).collect()
    }

    /// Costs nothing while the data path is connected.
    pub(super) fn sync_data_path(&mut self) -> Result<()> {
        // An earlier daemon's process must not lose what has not been restored yet.
        if self.is_adopting || self.data_path.is_connected() {
            return Ok(());
        }
        let resources = self.resources();
        self.data_path.retain(&resources);
        if !self.needs_data_path() {
            self.data_path.stop();
            return Ok(());
        }
        // Prepared first: connecting may end a process that carries traffic.
        let (services, peers) = (self.catalog.services(), self.peers.iter());
        let peers: Vec<_> =
            peers.filter_map(|(id, peer)| Some((self.slots.of(*id)?, Some((*id, peer.clone()))))).collect();
        let names = [self.service_names(&services), self.other_names()];
        let retain = Request::Retain { resources, slots: peers.iter().map(|(slot, _)| *slot).collect(), services };
        let mut requests = vec![retain, Request::LinkMtu(self.link_mtu), Request::Peers(peers)];
        requests.extend(self.networks.values().map(Network::request));
        requests.extend(self.bypass.as_ref().map(|_| Request::Bypass));
        // Before the resolvers, which must not deny a name that exists.
        requests.extend(names);
        for (id, attachment) in &self.attachments {
            requests.extend(attachment.resolver.clone().map(|options| Request::Resolver { id: id.clone(), options }));
        }
        self.data_path.connect();
        requests.into_iter().for_each(|request| self.data_path.send(request));
        self.data_path.check()
    }

    /// Checks that the data path responds, restarts it if not, and follows the path MTU that it has found.
    pub fn supervise(&mut self) {
        if let Some(narrow) = self.data_path.query(Request::Ping)
            && self.data_path.narrow != narrow
        {
            self.data_path.narrow = narrow;
            tracing::info!(narrow = self.data_path.narrow.len(), smallest = self.mtu().tunnel, "path MTUs changed");
            self.unsettled = true;
        }
        self.probe_direct_paths();
        self.journal.sync();
        if self.data_path.check().is_err() {
            // Whatever the outcome, the next pass brings the troubles up to date.
            self.unsettled |= self.sync_data_path().is_ok() != self.troubles.is_empty();
        }
    }

    pub fn control_socket(&mut self) -> std::io::Result<std::os::unix::net::UnixDatagram> {
        self.data_path.control_socket()
    }

    pub(super) fn stop_unused_data_path(&mut self) {
        if self.data_path.is_connected() && !self.needs_data_path() {
            self.data_path.stop();
        }
    }

    pub(super) fn service_names(&self, services: &BTreeSet<ServiceId>) -> Request {
        Request::ServiceNames(services.iter().map(|id| (*id, dns::Names::of(&self.catalog, *id))).collect())
    }

    /// Containers find each other by what the state says, and by what was said of those that are attached here.
    pub(super) fn other_names(&self) -> Request {
        let specs = || self.attachments.values().map(|attachment| &attachment.record.spec);
        let mut containers = dns::Names::default();
        for spec in specs() {
            for at in &spec.attachments {
                containers.add(at, spec.names.get(&at.network).into_iter().flatten());
            }
        }
        let all = specs().flat_map(|spec| &spec.networks).chain(&self.catalog.state().networks);
        let networks = all.clone().map(|(id, network)| (*id, network.name.clone())).collect();
        // The subnet of a macvlan is that of other machines too.
        let ours = all.filter(|(_, network)| network.parent.is_none());
        let subnets = ours.map(|(id, network)| (*id, network.subnets().map(|subnet| subnet.net).collect()));
        Request::OtherNames { containers, subnets: subnets.collect(), networks }
    }
}
