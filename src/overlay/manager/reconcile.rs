//! One pass over the difference between what is there and what is wanted.
//!
//! The order matters: peers and networks before the rules that send packets to them, rules before what
//! they no longer name is removed.

use super::Manager;
use crate::api::Net;
use crate::balance::Loads;
use crate::bypass::{Bypass, FRAME_BYTES_MAX};
use crate::data_path::{Request, Resource};
use crate::error::{FabricError, Result, chain};
use crate::names::{NETWORK_TABLE, UPLINK};
use crate::netfilter::Netfilter;
use crate::netns::Netns;
use crate::network::Network;
use crate::outbound::Outbound;
use crate::plan::{NetworkPlan, Plan};
use crate::rules::network::{base, elements};
use crate::rules::{Table, broadcast};
use crate::share::Share;
use crate::stale::Stale;
use crate::uplink::End;
use crate::{conntrack, container, nft};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use swarm_model::model::Family;
use tokio::time::Instant;

/// Whether the kernel can copy broadcast and multicast packets. Only success is remembered: a module may be installed later.
fn check_broadcast(place: &Netns, family: Family) -> Result<()> {
    static SUPPORTED: [AtomicBool; 2] = [const { AtomicBool::new(false) }; 2];
    let supported = &SUPPORTED[family.pick(0, 1)];
    if !supported.load(Ordering::Relaxed) {
        nft::check(place, "broadcast and multicast", &broadcast::trial(family))?;
        supported.store(true, Ordering::Relaxed);
    }
    Ok(())
}

fn forget_stale(netfilter: &Netfilter, net: &Net, uplink: Option<End>, stale: &Stale) {
    if let Err(error) = conntrack::forget(netfilter, |connection| stale.ends(connection, uplink)) {
        tracing::warn!(error = %chain(&error), network = net.name, "failed to remove stale conntrack entries");
    }
}

impl Manager {
    /// One pass: from what is there to what is wanted. Where only endpoints have changed it costs their services.
    pub async fn reconcile(&mut self) -> Vec<FabricError> {
        let is_whole = std::mem::take(&mut self.unsettled) || !self.troubles.is_empty();
        let (mut errors, mut minor) = (Vec::new(), Vec::new());
        if is_whole {
            let mut plan = self.new_plan();
            errors.append(&mut plan.errors);
            if !plan.networks.is_empty() {
                errors.extend(self.make_dirs().err());
            }
            errors.extend(self.save_renumbered(&plan).err());
            self.replan(plan);
            errors.extend(self.sync_peers().err());
            if self.mtu_unknown {
                errors.extend(self.sync_mtu().await.err());
            }
        }
        let plan = self.plan.clone();
        for network in plan.networks.values() {
            let errors = if network.net.has_way_out() { &mut errors } else { &mut minor };
            errors.extend(self.sync_network(network).await.err());
        }
        if is_whole {
            self.sync_host(&plan, &mut errors, &mut minor);
            self.sync_delivery(&mut minor);
            let gone: Vec<u32> = self.networks.keys().filter(|id| !plan.networks.contains_key(id)).copied().collect();
            for overlay_id in gone {
                errors.extend(self.remove_network(overlay_id).await.err());
            }
            self.stale.retain(|id, _| self.networks.contains_key(id));
        }
        errors.extend(self.sync_data_path().err());
        self.note_rules(&errors, &minor);
        errors.append(&mut minor);
        self.troubles = errors.iter().map(|error| chain(error)).collect();
        errors
    }

    /// Goes by `plan` from now on, and touches the shares that depend on what is different in it.
    fn replan(&mut self, plan: Plan) {
        for (id, Network { shares, .. }) in &mut self.networks {
            let both = self.plan.networks.get(id).zip(plan.networks.get(id));
            let Some((old, new)) = both.filter(|(old, new)| old.guarded == new.guarded) else {
                shares.table = None;
                continue;
            };
            if old.policy != new.policy {
                shares.touched.extend(self.catalog.services());
            }
            shares.touched.extend(new.published.keys().filter(|id| old.published.get(id) != new.published.get(id)));
        }
        let routed = |plan: &Plan| plan.networks.values().any(|network| network.net.is_routed());
        self.mtu_unknown |= routed(&plan) && !routed(&self.plan);
        self.plan = Arc::new(plan);
    }

    /// Builds `net` unless it is there as it should be.
    pub(super) async fn build_network(&mut self, net: &Net) -> Result<()> {
        let overlay_id = net.overlay_id;
        if net.parent.is_some() || self.networks.get(&overlay_id).is_some_and(|there| there.net.continues(net)) {
            return Ok(());
        }
        match self.networks.remove(&overlay_id) {
            Some(mut there) if net.continues(&there.net) => {
                let grown = there.grow(&self.host(), net.clone()).await;
                self.data_path.send(there.request());
                self.networks.insert(overlay_id, there);
                return grown;
            }
            Some(_) => self.remove_network(overlay_id).await?,
            None => {}
        }
        let inherited = self.data_path.descriptors(&Resource::Network(overlay_id));
        let (mut network, queues) = Network::build(&self.host(), net.clone(), self.mtu(), inherited).await?;
        // Not the network of published ports: its frames go on to clients, by the cards of hosts.
        if self.options.offloads.big_tso
            && !net.ingress
            && let Err(error) = self.connect_bypass(&mut network).await
        {
            tracing::info!(
                error = %chain(&error),
                "BIG TCP is unavailable; GSO packets are limited to 64 KiB, which is slower"
            );
            // Or each network would wait for the same refusal.
            self.options.offloads.big_tso = false;
        }
        if let Some(queues) = queues {
            self.data_path.hold(Resource::Network(overlay_id), queues);
        }
        self.data_path.send(network.request());
        self.networks.insert(overlay_id, network);
        if net.has_way_out() {
            self.open_firewalls();
        }
        Ok(())
    }

    async fn connect_bypass(&mut self, network: &mut Network) -> Result<()> {
        let bypass = match &mut self.bypass {
            Some(bypass) => bypass,
            none => none.insert(Bypass::open(&self.names, &mut self.data_path)?),
        };
        bypass.connect(network.net.overlay_id, &network.place, &network.netlink).await?;
        if network.uplink.is_some() {
            network.netlink.set_gso_ipv4_max(&network.netlink.link(UPLINK).await?, FRAME_BYTES_MAX).await?;
            // The kernel has passed the trial, so this says nothing of other networks.
            let refused = |error: &FabricError| {
                tracing::info!(
                    error = %chain(error),
                    network = network.net.name,
                    "BIG TCP is unavailable on this network"
                );
            };
            network.outbound = Outbound::watch(&network.place).inspect_err(refused).ok();
        }
        network.has_bypass = network.uplink.is_none() || network.outbound.is_some();
        Ok(())
    }

    async fn remove_network(&mut self, overlay_id: u32) -> Result<()> {
        self.data_path.remove(Resource::Network(overlay_id));
        if self.networks.remove(&overlay_id).is_some_and(|network| network.routed.is_some()) {
            crate::routed::purge(&self.host_netlink, &[overlay_id]).await?;
        }
        Network::remove(&self.host(), overlay_id).await
    }

    async fn sync_network(&mut self, plan: &NetworkPlan) -> Result<()> {
        self.build_network(&plan.net).await?;
        let mtu = self.mtu();
        let Some(network) = self.networks.get_mut(&plan.net.overlay_id) else { return Ok(()) };
        network.set_mtu(mtu).await?;
        if !std::mem::replace(&mut network.is_followed, true) {
            for (id, attachment) in &self.attachments {
                if let Err(error) = container::follow(&self.names, &attachment.record, network).await {
                    tracing::warn!(%id, error = %chain(&error), "failed to update the container's routes and MTU");
                    network.is_followed = false;
                }
            }
        }
        self.sync_shares(plan)?;
        self.sync_routes(plan).await
    }

    /// Routes, then the rules that lead there, then an end to the connections that the old rules have misled.
    fn sync_shares(&mut self, plan: &NetworkPlan) -> Result<()> {
        let net = &plan.net;
        let Some(Network { shares, place, netfilter, uplink, has_bypass, broadcasts, .. }) =
            self.networks.get_mut(&net.overlay_id)
        else {
            return Ok(());
        };
        let (old, new) = shares.renew(&self.catalog, plan, |node| self.slots.of(node));
        // Until the kernel has taken the change. After a failure, as at first, all is replaced in one step.
        let table = shares.table.take();
        let stale = self.stale.entry(net.overlay_id).or_default();
        stale.note(&old, &new);
        let moved = old.routes.keys().chain(new.routes.keys()).filter(|at| old.routes.get(at) != new.routes.get(at));
        let moved: Vec<_> = moved.map(|addr| (*addr, new.routes.get(addr).copied())).collect();
        if !moved.is_empty() {
            self.data_path.send(Request::Routes { overlay_id: net.overlay_id, changes: moved });
        }
        let mut unsupported = Vec::new();
        let what = format!("network {}", net.name);
        let change = |table: &mut Table, old: &Share, broadcasts: &[Family]| {
            let [before, after] = [old, &new].map(|share| elements(net, *uplink, share, table));
            let mut batch = table.change(NETWORK_TABLE, &before, &after);
            broadcasts.iter().for_each(|family| broadcast::change(&mut batch, *family, old, &new));
            batch
        };
        let table = match table {
            Some(mut table) => {
                netfilter.commit(&what, &change(&mut table, &old, broadcasts))?;
                table
            }
            None => {
                let (mut script, mut table) = (base(net, *uplink, plan.guarded, *has_bypass), Table::default());
                broadcasts.clear();
                // Tasks on the ingress network do not reach each other.
                for family in net.families().filter(|_| !net.ingress) {
                    if let Err(error) = check_broadcast(place, family) {
                        unsupported.push((family, error));
                        continue;
                    }
                    broadcasts.push(family);
                    script += &broadcast::base(family, plan.guarded);
                }
                script += &change(&mut table, &Share::default(), broadcasts).to_string();
                nft::apply(place, &what, &script)?;
                table
            }
        };
        // Only now: if `nft` does not work at all, no module is to blame.
        for (family, error) in unsupported {
            tracing::warn!(
                error = %chain(&error),
                network = net.name,
                "{} broadcast and multicast do not work; install the kernel module {} and restart the daemon",
                family.name(),
                family.pick("nft_dup_ipv4", "nft_dup_ipv6")
            );
        }
        shares.table = Some(table);
        if stale.is_due() {
            forget_stale(netfilter, net, *uplink, stale);
            stale.checked();
        }
        Ok(())
    }

    /// The second check of [`crate::stale`].
    fn recheck_connections(&mut self) {
        for (id, network) in self.networks.iter().filter(|(_, network)| network.shares.table.is_some()) {
            if let Some(stale) = self.stale.get_mut(id).and_then(Stale::take_checked) {
                forget_stale(&network.netfilter, &network.net, network.uplink, &stale);
            }
        }
        self.recheck_host_connections();
    }

    /// Whether any service here is balanced by its open connections.
    pub fn weighs(&self) -> bool {
        self.networks.values().any(|network| !network.shares.weighed.is_empty())
    }

    /// Counts those, and steers the next.
    pub fn weigh(&mut self) {
        for plan in self.plan.clone().networks.values() {
            let network = self.networks.get_mut(&plan.net.overlay_id);
            let Some(Network { shares, netfilter, .. }) = network.filter(|one| !one.shares.weighed.is_empty()) else {
                continue;
            };
            shares.loads = Loads::default();
            shares.touched.extend(&shares.weighed);
            let counted = conntrack::list(netfilter, |connection| shares.loads.count(connection));
            if let Err(error) = counted.and(self.sync_shares(plan)) {
                tracing::debug!(
                    error = %chain(&error),
                    network = plan.net.name,
                    "failed to update least-connections load balancing"
                );
            }
        }
    }

    /// What must be looked at from time to time: others' firewalls are reloaded, routes change, a
    /// port in use becomes free.
    pub async fn tick(&mut self) {
        self.recheck_connections();
        (self.mtu_unknown, self.unsettled) = (true, true);
        for network in self.networks.values_mut() {
            network.routed.iter_mut().for_each(crate::routed::Routed::distrust_routes);
            network.is_followed &= !network.outbound.as_mut().is_some_and(|links| links.release(Instant::now()));
        }
        let unrepaired = self.repair_uplinks().await;
        let mut errors = self.reconcile().await;
        self.troubles.extend(unrepaired);
        self.stop_unused_data_path();
        // The version of iptables-legacy misses a change that keeps the table's size.
        self.health.version = None;
        errors.extend(self.repair_task_links().await.err());
        for error in errors {
            tracing::debug!(error = %chain(&error), "failed to configure the network");
        }
    }
}
