//! Restores what others undo on the host (our uplinks and tables, forwarding, our rules in their firewalls), and keeps
//! the reason when that fails.

use super::Manager;
use crate::error::{FabricError, Result, chain};
use crate::firewall::probe::{self, Version};
use crate::names::{container_link, is_container_link};
use crate::record::Record;
use crate::{container, forwarding, preflight, rules, uplink};
use std::collections::BTreeSet;
use std::time::Duration;
use swarm_model::model::Family;

/// `sysctl --system` may turn forwarding off in one file and on again in the next. That must not pass for a host that
/// does not route, whose interfaces would then be kept apart.
const FORWARDING_GRACE: Duration = Duration::from_millis(100);

/// What is known of the host. Each fault keeps its first text for as long as it lasts.
#[derive(Default)]
pub(super) struct Health {
    /// Of the host's rules when they were last examined; `None` has them examined again.
    pub version: Option<Version>,
    /// Our own tables cannot be applied.
    rules: Option<String>,
    /// The same for IPv6 alone or for an internal network, which leaves the other published ports working.
    minor_rules: Option<String>,
    /// IPv4 forwarding cannot be turned on.
    forwarding: Option<String>,
    /// The same for IPv6, which is only logged.
    lacks_forwarding6: bool,
    /// A chain of another firewall may drop our packets.
    blocked: Option<String>,
    /// What was last logged about other firewalls.
    warnings: Vec<String>,
    /// Calls of `repair` since all was well. Retries back off: they are made when this is a power of two.
    failing: u32,
}

fn note(fault: &mut Option<String>, now: Option<String>) {
    match (&*fault, now) {
        (None, Some(error)) => {
            tracing::error!(%error, "published ports and egress do not work on this host");
            *fault = Some(error);
        }
        (Some(error), None) => {
            tracing::info!(%error, "a network fault has ended");
            *fault = None;
        }
        (None, None) | (Some(_), Some(_)) => {}
    }
}

impl Manager {
    pub fn fault(&self) -> Option<String> {
        let Health { rules, forwarding, blocked, .. } = &self.health;
        rules
            .as_ref()
            .or(forwarding.as_ref())
            .or(blocked.as_ref())
            .cloned()
            .or_else(|| Some(self.data_path.check().err()?.to_string()))
    }

    fn rules_fault(&self) -> Option<&String> {
        self.health.rules.as_ref().or(self.health.minor_rules.as_ref())
    }

    /// Includes the faults that `fault` does not report.
    pub(super) fn has_fault(&self) -> bool {
        self.fault().is_some() || self.health.minor_rules.is_some()
    }

    pub fn is_firewall_awaited(&self) -> bool {
        self.firewalls.is_awaited()
    }

    /// Whether `id` has an uplink that firewalld is about to admit.
    pub fn awaits_firewall(&self, id: &str) -> bool {
        let legs = || self.attachments.get(id).and_then(|one| one.record.legs().ok()).unwrap_or_default();
        self.is_firewall_awaited() && legs().iter().any(|leg| leg.net.parent.is_none() && leg.net.has_way_out())
    }

    fn has_uplink(&self, family: Family) -> bool {
        self.networks.values().any(|network| network.uplink.is_some() && network.net.has(family))
    }

    fn has_uplinks(&self) -> bool {
        Family::BOTH.into_iter().any(|family| self.has_uplink(family))
    }

    /// Whether `repair` has anything to look after.
    pub fn needs_repairs(&self) -> bool {
        self.host_contents.values().any(|content| !content.is_void()) || self.has_uplinks() || self.has_fault()
    }

    /// Costs a few system calls unless the host's rules have changed or a retry is due.
    pub async fn repair(&mut self) {
        if !self.needs_repairs() {
            return;
        }
        let is_failing = self.has_fault() || self.firewalls.is_pending();
        self.health.failing = if is_failing { self.health.failing.saturating_add(1) } else { 0 };
        let retries = self.health.failing.is_power_of_two();
        self.unsettled |= retries && self.rules_fault().is_some();
        self.repair_forwarding().await;
        // Read first, so that a change during the repair is seen by the next call.
        let version = self.host.enter(|| probe::version(&self.host_netfilter)).ok();
        let examines = retries || self.is_firewall_awaited() || version != self.health.version;
        self.health.version = version;
        if examines {
            self.forget_damaged_tables();
        }
        self.settle().await;
        if examines {
            self.open_firewalls();
        }
    }

    /// The kernel drops a link's routes when it goes down, as in a restart of the host's networking. Returns what could
    /// not be restored.
    pub(super) async fn repair_uplinks(&mut self) -> Vec<String> {
        let mut troubles = Vec::new();
        for overlay_id in Vec::from_iter(self.networks.keys().copied()) {
            troubles.extend(self.repair_uplink(overlay_id).await.unwrap_or_else(|error| Some(chain(&error))));
        }
        troubles
    }

    async fn repair_uplink(&mut self, overlay_id: u32) -> Result<Option<String>> {
        let Some((network, end)) = self.networks.get(&overlay_id).and_then(|it| Some((it, it.uplink?))) else {
            return Ok(None);
        };
        let (link, net) = (self.names.uplink(overlay_id), &network.net);
        let Some(outer) = self.host_netlink.find(&link).await? else {
            tracing::warn!(link, network = net.name, "another program deleted an interface of ours; restoring it");
            // Rules and sockets refer to the link. The next pass adopts the network as after a restart, which renews them.
            self.networks.remove(&overlay_id);
            return Ok(None);
        };
        if uplink::is_routed(&self.host_netlink, net, end, &outer).await? {
            return Ok(None);
        }
        uplink::build(&self.host(), net, &network.place, &network.netlink).await?;
        if !uplink::is_routed(&self.host_netlink, net, end, &outer).await? {
            return Ok(Some(format!(
                "a routing rule of the host diverts the traffic of network {} from {link}",
                net.name
            )));
        }
        tracing::warn!(link, network = net.name, "restored the address and routes of an interface of ours");
        Ok(None)
    }

    /// Restores the links that tasks have lost, and removes those of tasks that went while something held their namespace.
    pub(super) async fn repair_task_links(&mut self) -> Result<()> {
        let mut expected = BTreeSet::new();
        for (id, attachment) in &self.attachments {
            expected.extend(attachment.record.legs()?.iter().map(|leg| container_link(id, leg.number)));
        }
        let mut found = BTreeSet::new();
        for network in self.networks.values() {
            for link in network.netlink.links().await?.into_iter().filter(|link| is_container_link(&link.name)) {
                if expected.contains(&link.name) {
                    found.insert(link.name);
                } else {
                    network.netlink.remove(&link.name).await?;
                }
            }
        }
        let mut troubles = Vec::new();
        for (id, attachment) in &self.attachments {
            match container::restore_links(&self.host(), &attachment.record, &self.networks, &found).await {
                Ok(links) if links.is_empty() => {}
                Ok(links) => {
                    tracing::warn!(%id, links = links.join(" "), "restored the deleted interfaces of a container")
                }
                Err(error) => troubles.push(format!("container {id:.12} has lost an interface: {}", chain(&error))),
            }
        }
        self.troubles.extend(troubles);
        Ok(())
    }

    async fn repair_forwarding(&mut self) {
        let mut fault = None;
        let lacked_forwarding6 = std::mem::take(&mut self.health.lacks_forwarding6);
        for family in Family::BOTH {
            if !self.has_uplink(family) || forwarding::is_on(&self.host, family) {
                continue;
            }
            if family.pick(self.health.forwarding.is_none(), !lacked_forwarding6) {
                tokio::time::sleep(FORWARDING_GRACE).await;
            }
            match forwarding::turn_on(&self.host, &self.host_netlink, &self.names, family).await {
                Ok(false) => {}
                Ok(true) => {
                    tracing::warn!("{} forwarding was turned off on the host; turned it on again", family.name());
                    let apart = forwarding::apart(&self.names, family);
                    if apart.len() > 1 {
                        tracing::warn!(
                            interfaces = Vec::from_iter(apart).join(" "),
                            "forwarding between these interfaces stays blocked; if this host is a router, delete {}",
                            self.names.forwarding(family).display()
                        );
                    }
                    // The table has the interfaces to keep apart.
                    self.unsettled = true;
                }
                Err(error) if family == Family::V6 => {
                    self.health.lacks_forwarding6 = true;
                    if !lacked_forwarding6 {
                        tracing::warn!(error = %chain(&error), "failed to turn IPv6 forwarding on again");
                    }
                }
                Err(error) => fault = Some(format!("{} forwarding is off: {}", family.name(), chain(&error))),
            }
        }
        note(&mut self.health.forwarding, fault);
    }

    /// The next pass writes them anew.
    fn forget_damaged_tables(&mut self) {
        let (table, prefix) = (self.names.host_table(), self.names.link_prefix());
        self.host_contents.retain(|family, content| {
            let rules = rules::count(&rules::host::base(*family, &table, &prefix, content.own));
            let is_intact = || probe::is_intact(&self.host_netfilter, *family, &table, rules, content.stamp());
            let is_damaged = !content.is_void() && matches!(is_intact(), Ok(false));
            if is_damaged {
                let table = format!("{} {table}", rules::words(*family).0);
                tracing::warn!(table, "another program flushed or replaced an nftables table of ours; restoring it");
                self.unsettled = true;
            }
            !is_damaged
        });
    }

    pub(super) fn open_firewalls(&mut self) {
        let errors = if self.has_uplinks() { self.firewalls.open() } else { Vec::new() };
        // A chain for IPv6 alone is worth a warning: most hosts have no container that uses it.
        let blocks =
            |error: &FabricError| matches!(error, FabricError::Firewall { chain, .. } if !chain.starts_with("ip6"));
        let (blocking, others): (Vec<_>, Vec<_>) = errors.into_iter().partition(blocks);
        note(&mut self.health.blocked, blocking.first().map(|error| chain(error)));
        let warnings: Vec<String> = others.iter().map(|error| chain(error)).collect();
        if warnings != self.health.warnings {
            warnings.iter().for_each(|error| tracing::warn!(%error, "a host firewall may block container traffic"));
            self.health.warnings = warnings;
        }
    }

    /// Takes the errors of a pass. `minor` are those of the host's IPv6 table and of internal networks.
    pub(super) fn note_rules(&mut self, errors: &[FabricError], minor: &[FabricError]) {
        let is_of_nft = |error: &&FabricError| {
            matches!(error, FabricError::Nft { .. } | FabricError::NftMissing(_) | FabricError::Transaction { .. })
        };
        self.health.minor_rules = minor.iter().find(is_of_nft).map(|error| chain(error));
        let mut fault = errors.iter().find(is_of_nft).map(|error| chain(error));
        // With the last rejected task its networks go, and a pass without rules proves nothing.
        if fault.is_none() && self.health.rules.is_some() && !self.has_uplinks() {
            fault = preflight::check_rules_in(&self.host).err().map(|error| chain(&error));
        }
        note(&mut self.health.rules, fault);
    }

    /// Fails if a table that `record` depends on could not be applied.
    pub(super) fn require_rules(&self, record: &Record) -> Result<()> {
        let Some(fault) = self.rules_fault() else { return Ok(()) };
        let legs = record.legs()?;
        let mut networks = legs.iter().filter_map(|leg| self.networks.get(&leg.net.overlay_id));
        let lacks_rules = networks.any(|network| {
            let lacks_host_table = network.net.families().any(|family| !self.host_contents.contains_key(&family));
            network.shares.table.is_none() || (network.uplink.is_some() && lacks_host_table)
        });
        if lacks_rules { Err(FabricError::NoRules(fault.clone())) } else { Ok(()) }
    }
}
