//! What the data path and the rules have counted.

use super::Manager;
use crate::data_path::Request;
use crate::error::{FabricError, Result};
use crate::names::NETWORK_TABLE;
use crate::network::Network;
use crate::nfnetlink::{self, attribute};
use crate::nft;
use crate::rules::network::COUNTED;
use crate::rules::policy::{DENIED, DENIED_FLOWS, REMEMBERED};
use crate::rules::{numbered, words};
use crate::shard::Counters;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;
use swarm_model::fabric::{Denial, Denials, FabricStatus, NameServers, NetworkStatus, Offloads};
use swarm_model::model::{Family, Protocol};
use swarm_model::{NetworkId, ServiceId};

/// From include/uapi/linux/netfilter/nf_tables.h.
const GET_OBJECT: u16 = (libc::NFNL_SUBSYS_NFTABLES as u16) << 8 | 19;
const NFTA_OBJ_TABLE: u16 = 1;
const NFTA_OBJ_NAME: u16 = 2;
const NFTA_OBJ_TYPE: u16 = 3;
const NFTA_OBJ_DATA: u16 = 4;
const NFT_OBJECT_COUNTER: u32 = 1;
const NFTA_COUNTER_PACKETS: u16 = 2;

impl Manager {
    /// Counters, with the names people know.
    pub fn status(&mut self) -> Result<FabricStatus> {
        let mut counters = match self.data_path.query::<Option<Counters>>(Request::Counters) {
            Some(counters) => counters.ok_or(FabricError::Stopped)?,
            // None is needed, or the troubles say why none runs.
            None => Counters { offloads: self.options.offloads, ..Counters::default() },
        };
        let peers = self.peers.keys().filter_map(|id| Some((*id, counters.peers.remove(&self.slots.of(*id)?)?)));
        // A node without networks needs no resolver.
        let without_resolver = if self.networks.is_empty() { NameServers::Working } else { NameServers::Unknown };
        let mut status = FabricStatus {
            applied_index: self.catalog.state().index,
            troubles: self.troubles.clone(),
            name_servers: self.data_path.query(Request::NameServers).unwrap_or(without_resolver),
            shards: self.data_path.shards(),
            peers: peers.collect(),
            networks: BTreeMap::new(),
            offloads: Offloads { big_tso: self.options.offloads.big_tso, ..counters.offloads },
            drops: counters.drops,
        };
        for (overlay_id, (rx_packets, tx_packets)) in counters.networks {
            let Some(network) = self.networks.get(&overlay_id) else { continue };
            let name = network.net.name.clone();
            let is_routed =
                |node: &_| self.slots.of(*node).zip(network.routed.as_ref()).is_some_and(|(slot, it)| it.reaches(slot));
            let routed_peers = self.peers.keys().copied().filter(is_routed).collect();
            let entry =
                NetworkStatus { name, overlay_id, mtu: network.mtu.tunnel, routed_peers, rx_packets, tx_packets };
            status.networks.insert(network.net.id, entry);
        }
        Ok(status)
    }

    /// Connections that came in by this node since the ports were published here.
    pub fn connections(&self) -> Result<BTreeMap<ServiceId, u64>> {
        let plan = self.plan.networks.values().find(|plan| !plan.published.is_empty());
        let network = plan.and_then(|plan| self.networks.get(&plan.net.overlay_id));
        let Some((plan, network)) = plan.zip(network) else { return Ok(BTreeMap::new()) };
        let mut counted = BTreeMap::new();
        for family in network.net.families() {
            counted.extend(elements(&listed(network, family, "set", COUNTED)?).filter_map(|(key, element)| {
                let port = (family, protocol(&key[0])?, u16::try_from(key[1].as_u64()?).ok()?);
                Some((port, element["counter"]["packets"].as_u64()?))
            }));
        }
        let sum = |ports: &BTreeMap<_, _>| ports.keys().filter_map(|port| counted.get(port)).sum();
        Ok(plan.published.iter().map(|(service, ports)| (*service, sum(ports))).collect())
    }

    /// Nothing for a network that is not here, or has no policies.
    pub fn denials(&self, id: NetworkId) -> Result<Denials> {
        let mut denials = Denials::default();
        let plan = self.plan.networks.values().find(|plan| plan.net.id == id && plan.guarded);
        let Some(network) = plan.and_then(|plan| self.networks.get(&plan.net.overlay_id)) else { return Ok(denials) };
        for family in network.net.families() {
            denials.packets += listed(network, family, "counter", DENIED)?["packets"].as_u64().unwrap_or(0);
            for set in DENIED_FLOWS {
                denials.flows.extend(elements(&listed(network, family, "set", set)?).filter_map(denial));
            }
        }
        Ok(denials)
    }

    /// Packets that policies have dropped, by the name of each network that has policies.
    pub fn denied_packets(&self) -> Result<BTreeMap<String, u64>> {
        let mut packets = BTreeMap::new();
        let guarded = self.plan.networks.values().filter(|plan| plan.guarded);
        for network in guarded.filter_map(|plan| self.networks.get(&plan.net.overlay_id)) {
            let read = network.net.families().map(|family| denied_counter(network, family)).sum::<io::Result<u64>>();
            let failed = |source| FabricError::Socket { what: "read the counter of denied packets".into(), source };
            packets.insert(network.net.name.clone(), read.map_err(failed)?);
        }
        Ok(packets)
    }
}

/// Reads the counter over netlink, because starting `nft` for each network would dominate the time of a scrape.
fn denied_counter(network: &Network, family: Family) -> io::Result<u64> {
    let text = |kind, text: &str| attribute(kind, &[text.as_bytes(), &[0]].concat());
    let kind = attribute(NFTA_OBJ_TYPE, &NFT_OBJECT_COUNTER.to_be_bytes());
    let body = [text(NFTA_OBJ_TABLE, NETWORK_TABLE), text(NFTA_OBJ_NAME, DENIED), kind].concat();
    let family = if family == Family::V4 { libc::NFPROTO_IPV4 } else { libc::NFPROTO_IPV6 };
    let request = nfnetlink::message(GET_OBJECT, libc::NLM_F_ACK, family, &body);
    let mut packets = None;
    network.netfilter.exchange(&request, |_, object| {
        packets = nfnetlink::nested(object, &[NFTA_OBJ_DATA, NFTA_COUNTER_PACKETS]).map(u64::from_be_bytes);
    })?;
    packets.ok_or_else(|| io::ErrorKind::InvalidData.into())
}

/// One object of a network's table as libnftables-json(5) has it, with protocols by their numbers.
fn listed(network: &Network, family: Family, kind: &str, name: &str) -> Result<Value> {
    let all = nft::list(&network.place, &["-p", "list", kind, words(family).0, NETWORK_TABLE, name])?;
    Ok(nft::objects(&all, kind).next().cloned().unwrap_or_default())
}

/// Of a set: the parts of each key, and the whole element.
fn elements(set: &Value) -> impl Iterator<Item = (&Value, &Value)> {
    set["elem"].as_array().into_iter().flatten().map(|one| (&one["elem"]["val"]["concat"], &one["elem"]))
}

fn protocol(listed: &Value) -> Option<Protocol> {
    numbered(listed.as_i64()?.try_into().ok()?)
}

fn denial((key, element): (&Value, &Value)) -> Option<Denial> {
    let port = match (protocol(&key[2]), key[3].as_u64()) {
        (Some(protocol), Some(port)) => format!("{port}/{protocol}"),
        (Some(protocol), None) => protocol.to_string(),
        (None, _) if key[2] == libc::IPPROTO_ICMP || key[2] == libc::IPPROTO_ICMPV6 => "icmp".to_owned(),
        (None, _) => format!("protocol {}", key[2]),
    };
    let addr = |at: usize| key[at].as_str()?.parse().ok();
    let age = REMEMBERED.saturating_sub(Duration::from_secs(element["expires"].as_u64()?));
    Some(Denial { from: addr(0)?, to: addr(1)?, port, packets: element["counter"]["packets"].as_u64()?, age })
}
