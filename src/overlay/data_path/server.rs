//! Executes the daemon's requests on the shards and the resolvers. It decides nothing and changes nothing in the kernel.

use super::channel::{Channel, TIMEOUT};
use super::protocol::{HANDOVER_VERSION, Hello, Request, Resource, Setup, decode, encode};
use crate::error::{FabricError, Result, chain};
use crate::resolver::{Resolver, ResolverOptions, ResolverThread};
use crate::shard::Shards;
use crate::tun;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::ServiceId;
use swarm_model::dns::{Answer, Asker, Names, Question, Zones};
use tokio::sync::watch;

pub(super) struct Server {
    shards: Option<(Shards, Setup)>,
    /// Copies of all descriptors in use, for the next daemon.
    descriptors: BTreeMap<Resource, Vec<OwnedFd>>,
    /// Of the peers that the shards have.
    slots: BTreeSet<u32>,
    resolvers: BTreeMap<String, (Resolver, ResolverOptions)>,
    zones: watch::Sender<Arc<Zones>>,
    /// Those that have been put into the zones and have names.
    services: BTreeSet<ServiceId>,
    resolver_thread: ResolverThread,
}

fn failed(error: FabricError) -> io::Error {
    io::Error::other(chain(&error))
}

impl Server {
    pub fn new() -> io::Result<Self> {
        Ok(Self {
            shards: None,
            descriptors: BTreeMap::new(),
            slots: BTreeSet::new(),
            resolvers: BTreeMap::new(),
            zones: watch::Sender::default(),
            services: BTreeSet::new(),
            resolver_thread: ResolverThread::start().map_err(failed)?,
        })
    }

    /// How long to go on without a daemon: not at all if no container depends on this data path.
    pub fn timeout(&self) -> Duration {
        let is_used = self.descriptors.keys().any(|key| matches!(key, Resource::Network(_) | Resource::Resolver(_)));
        self.shards.as_ref().filter(|_| is_used).map_or(Duration::ZERO, |(_, setup)| setup.timeout)
    }

    /// Gives a daemon that has just connected a copy of every descriptor.
    pub fn hand_over(&self, channel: &Channel, executable: &str) -> io::Result<()> {
        let hello = Hello {
            version: HANDOVER_VERSION,
            executable: executable.to_owned(),
            settings: self.shards.as_ref().map(|(_, setup)| setup.settings.clone()).unwrap_or_default(),
            resources: self.descriptors.len(),
        };
        channel.send(&serde_json::to_vec(&hello)?, &[])?;
        self.descriptors.iter().try_for_each(|(resource, all)| channel.send(&serde_json::to_vec(resource)?, all))
    }

    /// Serves one request, and returns whether the channel is still usable.
    ///
    /// # Errors
    /// The request failed, so the data path is no longer what the daemon wants and must end.
    pub fn serve(&mut self, channel: &Channel) -> io::Result<bool> {
        let Ok((request, descriptors)) = channel.receive() else { return Ok(false) };
        let request: Request = decode(&request)?;
        let copies = descriptors.iter().map(OwnedFd::try_clone).collect::<io::Result<Vec<_>>>()?;
        self.descriptors.extend(request.resource().filter(|_| !copies.is_empty()).map(|resource| (resource, copies)));
        let response = match request {
            Request::Ping => encode(&self.ping().map_err(failed)?)?,
            Request::Counters => encode(&self.shards().and_then(Shards::counters).ok())?,
            Request::NameServers => encode(&self.resolver_thread.name_servers())?,
            Request::Resolve { asker, name } => encode(&self.resolve(&asker, &name))?,
            change => self.change(change, descriptors).map(|()| Vec::new()).map_err(failed)?,
        };
        Ok(channel.send(&response, &[]).is_ok())
    }

    /// Stops reading packets and queries, and closes the descriptors. Queries that were forwarded are still answered while
    /// the result lives.
    pub fn stop(self) -> ResolverThread {
        self.resolver_thread
    }

    fn shards(&self) -> Result<&Shards> {
        self.shards.as_ref().map(|(shards, _)| shards).ok_or(FabricError::Stopped)
    }

    fn ping(&self) -> Result<BTreeMap<u32, u16>> {
        self.resolver_thread.ping(TIMEOUT)?;
        let shards = self.shards()?;
        shards.ping(TIMEOUT)?;
        Ok(shards.narrow.borrow().clone())
    }

    /// IPv4 first.
    fn resolve(&self, asker: &Asker, name: &str) -> Vec<IpAddr> {
        let ask = |question| match self.zones.borrow().answer_to(asker, name, question, 0) {
            Answer::Addresses { addresses, .. } => addresses,
            Answer::Name { .. } | Answer::NoData | Answer::NoName | Answer::Forward => Vec::new(),
        };
        [Question::A, Question::Aaaa].map(ask).concat()
    }

    /// `new`: the descriptors of the request's resource, or none if they are the same as before.
    fn change(&mut self, request: Request, new: Vec<OwnedFd>) -> Result<()> {
        match request {
            Request::Shards(setup) => self.set_up(setup, new)?,
            Request::Retain { resources, slots, services } => {
                let gone: Vec<_> = self.descriptors.keys().filter(|key| !resources.contains(key)).cloned().collect();
                gone.iter().try_for_each(|resource| self.remove(resource))?;
                self.change(Request::Peers(self.slots.difference(&slots).map(|slot| (*slot, None)).collect()), new)?;
                self.put_names(self.services.difference(&services).map(|id| (*id, Names::default())).collect());
            }
            Request::Remove(resource) => self.remove(&resource)?,
            Request::Peers(peers) => {
                for (slot, peer) in peers {
                    match peer {
                        Some(_) => self.slots.insert(slot),
                        None => self.slots.remove(&slot),
                    };
                    self.shards()?.set_peer(slot, peer)?;
                }
            }
            Request::Daemon => new.into_iter().try_for_each(|socket| self.shards()?.set_daemon(socket))?,
            Request::LinkMtu(bytes) => self.shards()?.set_link_mtu(bytes)?,
            Request::Bypass => self.shards()?.read_bypass(new)?,
            Request::Network { overlay_id, subnets, ingress, offloads, routes } => {
                let shards = self.shards()?;
                shards.add_network(
                    overlay_id,
                    ingress,
                    tun::from_descriptors(new, shards.count(), offloads),
                    &subnets,
                )?;
                shards.update_network(overlay_id, &subnets, &routes)?;
            }
            Request::Routes { overlay_id, changes } => self.shards()?.route(overlay_id, &changes)?,
            Request::ServiceNames(names) => self.put_names(names),
            Request::OtherNames { containers, subnets, networks } => self.edit_zones(|zones| {
                zones.put(None, containers);
                zones.subnets = subnets.into_iter().collect();
                zones.network_names = networks.into_iter().collect();
            }),
            Request::Resolver { id, options } => {
                if !new.is_empty() || self.resolvers.get(&id).is_none_or(|(_, old)| *old != options) {
                    let sockets = self.descriptors.get(&Resource::Resolver(id.clone())).map_or(&[][..], Vec::as_slice);
                    let zones = self.zones.subscribe();
                    let resolver = Resolver::start(sockets, &self.resolver_thread, options.clone(), zones)?;
                    self.resolvers.insert(id, (resolver, options));
                }
            }
            Request::Ping | Request::Counters | Request::NameServers | Request::Resolve { .. } => {}
        }
        Ok(())
    }

    fn set_up(&mut self, setup: Setup, sockets: Vec<OwnedFd>) -> Result<()> {
        let sockets = sockets.into_iter().map(Into::into).collect();
        let Some((shards, old)) = &mut self.shards else {
            self.shards = Some((Shards::start(sockets, &setup.key, setup.offloads)?, setup));
            return Ok(());
        };
        // Even the same key would cost a handshake with every peer.
        if old.key != setup.key {
            shards.set_key(&setup.key)?;
        }
        *old = setup;
        shards.move_lanes(sockets)
    }

    fn remove(&mut self, resource: &Resource) -> Result<()> {
        self.descriptors.remove(resource);
        match resource {
            Resource::Network(overlay_id) => self.shards()?.remove_network(*overlay_id)?,
            Resource::Resolver(id) => drop(self.resolvers.remove(id)),
            // The shards keep theirs until they are given others.
            Resource::Sockets | Resource::Bypass => {}
        }
        Ok(())
    }

    fn put_names(&mut self, names: Vec<(ServiceId, Names)>) {
        for (id, names) in &names {
            match names.is_empty() {
                true => self.services.remove(id),
                false => self.services.insert(*id),
            };
        }
        self.edit_zones(|zones| names.into_iter().for_each(|(id, names)| zones.put(Some(id), names)));
    }

    /// On a copy: resolvers answer from the old zones meanwhile.
    fn edit_zones(&self, edit: impl FnOnce(&mut Zones)) {
        let mut zones = Zones::clone(&self.zones.borrow());
        edit(&mut zones);
        self.zones.send_replace(Arc::new(zones));
    }
}
