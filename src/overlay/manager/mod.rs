//! Brings the kernel and the data path to what is wanted: one pass over the difference, errors
//! collected, everything else built.
//!
//! Owned by the fabric's thread.

mod count;
mod data_path;
mod host;
mod peers;
mod proxy;
mod purge;
mod reconcile;
mod repair;
mod routed;
mod tasks;

pub(crate) use purge::purge;

use crate::api::FabricOptions;
use crate::bypass::{self, Bypass, FRAME_BYTES_USUAL};
use crate::data_path::DataPath;
use crate::error::{FabricError, Result};
use crate::files::{load_json, save_json};
use crate::firewall::Firewalls;
use crate::journal::Journal;
use crate::names::Names;
use crate::netfilter::Netfilter;
use crate::netlink::Netlink;
use crate::netns::Netns;
use crate::network::{Host, Network};
use crate::nft;
use crate::plan::{Plan, networks_of};
use crate::ports::Ports;
use crate::record::Record;
use crate::relay::Relays;
use crate::relay::holder::Holder;
use crate::resolver::ResolverOptions;
use crate::rules::host::HostContent;
use crate::shard::MTU_DEFAULT;
use crate::slots::Slots;
use crate::stale::Stale;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::fabric::{Catalog, Doubts, FabricPeer, FabricState};
use swarm_model::model::Family;
use swarm_model::{NodeId, ServiceId};

/// One attachment: its record, and its name server.
struct Attachment {
    record: Record,
    resolver: Option<ResolverOptions>,
    /// Its namespace has the rules of [`crate::proxy::delivery`].
    has_delivery: bool,
}

/// All state of the fabric.
pub(crate) struct Manager {
    options: FabricOptions,
    names: Names,
    host: Netns,
    host_netlink: Netlink,
    host_netfilter: Netfilter,
    /// Dropped before the data path: once its port is free, so are the logs that these listen to.
    networks: BTreeMap<u32, Network>,
    data_path: DataPath,
    /// What an earlier daemon left is being restored, and the data path is left alone until that is complete.
    is_adopting: bool,
    /// From the first network on that has one.
    bypass: Option<Bypass>,
    catalog: Catalog,
    journal: Journal,
    plan: Arc<Plan>,
    attachments: BTreeMap<String, Attachment>,
    /// As the shards were told.
    peers: BTreeMap<NodeId, FabricPeer>,
    slots: Slots,
    /// The peers on a link of this host, by slot, while there is a routed network.
    neighbours: BTreeMap<u32, crate::routed::Neighbour>,
    ports: Ports,
    relays: Relays,
    /// What the host's tables hold, where that is known.
    host_contents: BTreeMap<Family, HostContent>,
    /// The families whose UDP ports have changed since the last tick.
    moved_udp_ports: BTreeSet<Family>,
    firewalls: Firewalls,
    health: repair::Health,
    /// Bytes of the largest packet that fits this host's own links to its peers.
    link_mtu: u16,
    /// And of the largest frame that they take.
    link_gso_max: u32,
    /// The way to the peers is to be looked at (again).
    mtu_unknown: bool,
    /// More than endpoints of other nodes has changed since the last pass.
    unsettled: bool,
    /// What the last pass left undone.
    troubles: Vec<String>,
    /// By network, until its rules are those of the plan.
    stale: BTreeMap<u32, Stale>,
}

impl Manager {
    /// Takes over what an earlier daemon of this instance left, with the last state it knew. For `timeout` see
    /// [`DataPath::open`].
    pub async fn start(
        mut options: FabricOptions,
        timeout: Option<Duration>,
        runtime: tokio::runtime::Handle,
    ) -> Result<Self> {
        options.offloads.big_tso &= bypass::is_possible();
        let names = Names::new(&options.instance, &options.run_dir);
        let host = options.host_netns.clone().map_or(Netns::Own, Netns::At);
        let host_netlink = Netlink::open(&host)?;
        // Found missing now, not with the first task.
        nft::list(&host, &["list", "tables"])?;
        let data_path = DataPath::open(&host, &options, timeout)?;
        let mut manager = Self {
            firewalls: Firewalls::new(&host, names.link_prefix()),
            names,
            host_netfilter: Netfilter::open(&host)?,
            host,
            host_netlink,
            data_path,
            is_adopting: true,
            relays: Relays { runtime, holder: Arc::new(Holder::new(options.holder.clone())) },
            catalog: Catalog::default(),
            journal: Journal::new(&options.state_dir),
            plan: Arc::default(),
            slots: Slots::default(),
            neighbours: BTreeMap::new(),
            attachments: BTreeMap::new(),
            networks: BTreeMap::new(),
            peers: BTreeMap::new(),
            ports: Ports::default(),
            host_contents: BTreeMap::new(),
            moved_udp_ports: BTreeSet::new(),
            health: repair::Health::default(),
            link_mtu: MTU_DEFAULT,
            link_gso_max: FRAME_BYTES_USUAL,
            bypass: None,
            mtu_unknown: true,
            unsettled: true,
            troubles: Vec::new(),
            stale: BTreeMap::new(),
            options,
        };
        manager.make_dirs()?;
        manager.adopt().await?;
        manager.is_adopting = false;
        // A failure has been logged, and is retried.
        manager.unsettled |= manager.sync_data_path().is_err();
        Ok(manager)
    }

    fn make_dirs(&self) -> Result<()> {
        for dir in [self.names.netns_dir(), self.names.record_dir(), self.options.state_dir.clone()] {
            fs::create_dir_all(&dir).map_err(FabricError::file(&dir, "create it"))?;
        }
        Ok(())
    }

    /// Keeps `new` for the next daemon, unless that was done as `old`. One of the troubles may be that it has failed.
    fn save_changed<T: PartialEq + serde::Serialize>(&self, path: &Path, old: &T, new: &T) -> Result<()> {
        if old == new && self.troubles.is_empty() { Ok(()) } else { save_json(path, new) }
    }

    fn host(&self) -> Host<'_> {
        let reaches = self.options.reached_by_host;
        Host {
            place: &self.host,
            netlink: &self.host_netlink,
            names: &self.names,
            reaches,
            offloads: self.options.offloads,
            shards: self.data_path.shards(),
        }
    }

    /// Finds attachments and the last state; removes what belongs to neither.
    async fn adopt(&mut self) -> Result<()> {
        let (records, bad) = Record::load_all(&self.names)?;
        for error in bad {
            tracing::warn!(error = %crate::error::chain(&error), "failed to load a network attachment");
        }
        for record in records {
            if Netns::exists(&self.names.task_netns(&record.id)) {
                self.attachments.insert(record.id.clone(), Attachment { record, resolver: None, has_delivery: false });
            } else {
                self.forget_record(&record.id)?;
            }
        }
        self.plan = Arc::new(self.load_renumbered());
        self.slots = load_json(&self.names.slots());
        self.catalog = Catalog::of(&self.journal.load());
        self.catalog.locate(self.options.node);
        self.remove_strays().await?;
        for error in self.reconcile().await {
            tracing::warn!(error = %crate::error::chain(&error), "failed to restore part of the saved network state");
        }
        for id in self.attachments.keys().cloned().collect::<Vec<_>>() {
            if let Err(error) = self.readmit(&id).await {
                tracing::warn!(
                    %id,
                    error = %crate::error::chain(&error),
                    "failed to restore a network attachment completely"
                );
            }
        }
        Ok(())
    }

    /// Namespaces that no record and no network of the last state explains.
    async fn remove_strays(&self) -> Result<()> {
        let plan = self.new_plan();
        let dir = self.names.netns_dir();
        let err = FabricError::file(&dir, "list it");
        for entry in fs::read_dir(&dir).map_err(err)? {
            let path = entry.map_err(err)?.path();
            let name = path.file_name().map(|n| n.to_string_lossy().into_owned()).unwrap_or_default();
            if let Some(id) = name.strip_prefix("task-") {
                if !self.attachments.contains_key(id) {
                    Netns::remove(&path)?;
                }
            } else if let Some(id) = name.strip_prefix("net-").and_then(|n| n.parse().ok())
                && !plan.networks.contains_key(&id)
            {
                Network::remove(&self.host(), id).await?;
            }
        }
        Ok(())
    }

    /// After a restart: the container's end is as it was; this end is checked, its resolver opened.
    async fn readmit(&mut self, id: &str) -> Result<()> {
        let Some(attachment) = self.attachments.get(id) else { return Ok(()) };
        for leg in attachment.record.legs()? {
            if let Some(network) = self.networks.get(&leg.net.overlay_id) {
                let link = network.netlink.link(&crate::names::container_link(id, leg.number)).await?;
                network.admit(&link, &leg.addrs).await?;
            }
        }
        self.start_resolver(id)
    }

    fn new_plan(&self) -> Plan {
        let plan = self.plan.next(&self.catalog, self.options.node, self.attachments.values().map(|a| &a.record));
        plan.keeping_idle_bridge(&self.plan, std::time::Instant::now())
    }

    /// Takes `state` as what is wanted. What could not be done is returned and tried again by the
    /// next call.
    pub async fn apply(&mut self, state: &FabricState, doubts: Doubts) -> Vec<FabricError> {
        let (node, mut touched) = (self.options.node, BTreeSet::new());
        let (old, was_on) = (self.state(), networks_of(&self.catalog, node));
        self.catalog.locate(node);
        let delta = self.catalog.advance(state, &mut touched);
        self.catalog.doubt(doubts, &mut touched);
        self.touch(&touched);
        if old.networks != state.networks {
            self.tell_names();
        }
        self.unsettled |= !delta.is_of_endpoints()
            || delta.endpoints.values().any(|one| self.plan.fails_to_guard(state, one))
            || was_on != networks_of(&self.catalog, node);
        let is_news = !delta.is_empty() || delta.index != delta.base;
        let saved = if is_news { self.journal.save(state, &delta) } else { Ok(()) };
        saved.err().into_iter().chain(self.reconcile().await).collect()
    }

    /// The state applied last, by this daemon or the one before.
    pub fn state(&self) -> FabricState {
        self.catalog.state().clone()
    }

    /// The names of these services change at once, the rest with the next pass.
    fn touch(&mut self, services: &BTreeSet<ServiceId>) {
        if self.data_path.is_connected() && !services.is_empty() {
            self.data_path.send(self.service_names(services));
        }
        self.touch_shares(services);
    }

    /// The rules and routes of these services are worked out anew with the next pass.
    fn touch_shares(&mut self, services: &BTreeSet<ServiceId>) {
        self.networks.values_mut().for_each(|network| network.shares.touched.extend(services));
    }

    fn tell_names(&mut self) {
        self.data_path.send(self.other_names());
    }
}
