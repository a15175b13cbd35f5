//! Records of attachments: what a later daemon must know to take over a running container.

use crate::api::{AttachSpec, Net};
use crate::error::{FabricError, Result};
use crate::files::save_json;
use crate::names::Names;
use crate::plan::entrances;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs;
use std::net::IpAddr;
use std::path::Path;
use swarm_model::NetworkId;
use swarm_model::model::{Family, HOST_GATEWAY, InterfaceConfig, Wiring, mac_address};

/// Characters of an attachment's id.
const ID_CHARACTERS_MAX: usize = 64;
/// The first number of links that have a name of their own. As with Docker, they leave `eth0` to the others.
const NAMED_LINKS_FROM: usize = 1000;
/// That of a guest's links, which must not collide with the owner's.
const GUEST_LINKS_FROM: usize = 100;
/// Of a default route that yields to that of the namespace's owner, or of a CNI plugin.
const FALLBACK_METRIC: u32 = 2000;

/// One attachment, as kept in a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub id: String,
    pub spec: AttachSpec,
    /// The number of each attachment's link, which it keeps when others come and go; empty: that of its place.
    #[serde(default)]
    pub links: Vec<usize>,
}

/// One link of a container.
#[derive(Clone, Debug)]
pub(crate) struct Leg {
    pub net: Net,
    /// As in `eth0`.
    pub number: usize,
    /// One of each family that the network has.
    pub addrs: Vec<IpAddr>,
    /// The families whose way out leads through it.
    pub default: Vec<Family>,
    /// Of its default routes.
    pub metric: Option<u32>,
    pub interface: InterfaceConfig,
}

impl Leg {
    /// The interface's name in the container.
    pub fn name(&self) -> String {
        self.interface.name().map_or_else(|| format!("eth{}", self.number), str::to_owned)
    }

    pub fn mac(&self) -> Option<[u8; 6]> {
        self.interface.mac().or(self.addrs.first().copied().map(mac_address))
    }

    /// Whether both are the same place on the same network.
    pub fn is(&self, other: &Self) -> bool {
        (self.net.id, &self.addrs) == (other.net.id, &other.addrs)
    }

    pub fn addr(&self, family: Family) -> Option<IpAddr> {
        self.addrs.iter().copied().find(|addr| Family::of(*addr) == family)
    }

    /// Whether the container's way out is through it and through the host.
    pub fn leads_to_host(&self, family: Family) -> bool {
        self.default.contains(&family) && self.net.parent.is_none()
    }
}

impl Record {
    /// Checks what came from outside.
    ///
    /// # Errors
    /// `BadId`, `UnknownNetwork`, `Unpublishable`, `NoWayOut`, `NoHostGateway`, `InterfaceNameTaken`.
    pub fn new(id: &str, spec: AttachSpec) -> Result<Self> {
        let fits = (1..=ID_CHARACTERS_MAX).contains(&id.len())
            && id.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b));
        if !fits {
            return Err(FabricError::BadId(id.chars().take(ID_CHARACTERS_MAX).collect()));
        }
        let record = Self { id: id.into(), spec, links: Vec::new() };
        let legs = record.legs()?;
        let has_way = |family| legs.iter().any(|leg| leg.leads_to_host(family));
        for port in &record.spec.host_ports {
            if !Family::BOTH.into_iter().any(has_way) {
                return Err(FabricError::NoWayOut(id.into()));
            }
            entrances(port, has_way)?;
        }
        let to_host = record.spec.extra_hosts.iter().find_map(|line| line.trim_start().strip_prefix(HOST_GATEWAY));
        if let Some(names) = to_host.filter(|_| !has_way(Family::V4)) {
            return Err(FabricError::NoHostGateway(names.trim().into()));
        }
        record.numbered(&[])
    }

    /// The same container with another spec: what stays keeps its link, and what comes gets the lowest free number.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn changed(&self, spec: AttachSpec) -> Result<Self> {
        Self::new(&self.id, spec)?.numbered(&self.legs()?)
    }

    /// Numbers the links. Those among `old` keep their numbers.
    fn numbered(mut self, old: &[Leg]) -> Result<Self> {
        let kept = |leg: &Leg| old.iter().find(|old| old.is(leg)).map(|old| old.number);
        let legs = self.legs()?;
        let asked = |leg: &Leg| leg.interface.name()?.strip_prefix("eth")?.parse::<usize>().ok();
        let mut used: BTreeSet<usize> = legs.iter().flat_map(|leg| [kept(leg), asked(leg)]).flatten().collect();
        self.links.clear();
        let mut names = BTreeSet::new();
        for mut leg in legs {
            let unnamed = if self.spec.sharing.is_guest() { GUEST_LINKS_FROM } else { 0 };
            let first = if leg.interface.name().is_some() { NAMED_LINKS_FROM } else { unnamed };
            leg.number = kept(&leg).or_else(|| (first..).find(|number| !used.contains(number))).unwrap_or_default();
            used.insert(leg.number);
            self.links.push(leg.number);
            if !names.insert(leg.name()) {
                return Err(FabricError::InterfaceNameTaken(leg.name()));
            }
        }
        Ok(self)
    }

    /// The links, in order. The way out is through the network of published ports if the task is on
    /// it (so that whatever a task sends to a client of a published port leaves by the link it came
    /// in, UDP servers without a bound address included), else through the first network of the
    /// highest gateway priority that is not internal; for the same reason not through a macvlan if it
    /// has ports of the host.
    pub fn legs(&self) -> Result<Vec<Leg>> {
        let mut legs = Vec::new();
        let networks = || self.spec.attachments.iter().filter_map(|place| self.spec.networks.get(&place.network));
        let is_published = !self.spec.host_ports.is_empty() || networks().any(|network| network.ingress);
        let yields = self.spec.sharing.is_guest() || !is_published && networks().any(|it| it.wiring == Wiring::Cni);
        for (place, attachment) in self.spec.attachments.iter().enumerate() {
            let Some(network) = self.spec.networks.get(&attachment.network) else {
                let network = attachment.network.to_string();
                return Err(FabricError::UnknownNetwork { id: self.id.clone(), network });
            };
            let (net, number) =
                (Net::new(attachment.network, network), self.links.get(place).copied().unwrap_or(place));
            let interface = self.spec.interfaces.get(&attachment.network).cloned().unwrap_or_default();
            let metric = yields.then_some(FALLBACK_METRIC);
            legs.push(Leg { net, number, addrs: attachment.addrs().collect(), default: Vec::new(), metric, interface });
        }
        for family in Family::BOTH {
            let ways = legs.iter_mut().filter(|leg| leg.net.has_way_out() && leg.addr(family).is_some());
            let has_ports = !self.spec.host_ports.is_empty();
            if let Some(way) = ways.min_by_key(|leg| {
                (
                    !leg.net.ingress,
                    leg.net.wiring == Wiring::Cni,
                    has_ports && leg.net.parent.is_some(),
                    Reverse(leg.interface.gateway_priority),
                )
            }) {
                way.default.push(family);
            }
        }
        Ok(legs)
    }

    /// The networks whose names the task may ask for.
    pub fn networks(&self) -> Vec<NetworkId> {
        self.spec.attachments.iter().map(|a| a.network).collect()
    }

    pub fn save(&self, names: &Names) -> Result<()> {
        save_json(&names.record(&self.id), self)
    }

    /// All records, and the files that hold none.
    pub fn load_all(names: &Names) -> Result<(Vec<Self>, Vec<FabricError>)> {
        let dir = names.record_dir();
        let err = FabricError::file(&dir, "list it");
        let (mut records, mut bad) = (Vec::new(), Vec::new());
        for entry in fs::read_dir(&dir).map_err(err)? {
            let path = entry.map_err(err)?.path();
            if path.extension().is_some_and(|e| e == "json") {
                match Self::load(&path) {
                    Ok(record) => records.push(record),
                    Err(error) => bad.push(error),
                }
            }
        }
        Ok((records, bad))
    }

    fn load(path: &Path) -> Result<Self> {
        let text = fs::read(path).map_err(FabricError::file(path, "read it"))?;
        serde_json::from_slice(&text).map_err(|e| FabricError::Corrupt {
            path: path.display().to_string(),
            what: format!("invalid attachment record: {e}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::fabric::FabricNetwork;
    use swarm_model::model::TaskAttachment;

    fn spec(networks: &[(u128, bool, bool)]) -> AttachSpec {
        let mut spec = AttachSpec::default();
        for (id, internal, ingress) in networks {
            let subnet: ipnet::IpNet = format!("10.0.{id}.0/24").parse().expect("subnet");
            let network = FabricNetwork {
                name: format!("n{id}"),
                subnet,
                gateway: subnet.hosts().next().expect("hosts"),
                overlay_id: *id as u32,
                internal: *internal,
                ingress: *ingress,
                mtu_max: None,
                further: Vec::new(),
                parent: None,
                policy: None,
                wiring: Default::default(),
            };
            spec.networks.insert(NetworkId(*id), network);
            let addr = subnet.hosts().nth(4).expect("hosts");
            spec.attachments.push(TaskAttachment { network: NetworkId(*id), addr, aliases: Vec::new(), addr6: None });
        }
        spec
    }

    fn way_out(networks: &[(u128, bool, bool)]) -> Option<u32> {
        let record = Record::new("t", spec(networks)).expect("valid");
        record.legs().expect("valid").iter().find(|l| l.leads_to_host(Family::V4)).map(|l| l.net.overlay_id)
    }

    #[test]
    fn the_way_out_is_the_ingress_network_else_the_first_that_is_not_internal() {
        assert_eq!(way_out(&[(1, true, false), (2, false, false), (3, false, false)]), Some(2));
        assert_eq!(way_out(&[(1, false, false), (2, false, true)]), Some(2));
        assert_eq!(way_out(&[(1, true, false)]), None);
        assert_eq!(way_out(&[]), None);
    }

    #[test]
    fn a_link_keeps_its_number_while_others_come_and_go() {
        let record = Record::new("t", spec(&[(1, false, false), (2, false, false)])).expect("valid");
        let numbers = |record: &Record| record.legs().expect("valid").iter().map(|leg| leg.number).collect::<Vec<_>>();
        assert_eq!(numbers(&record), [0, 1]);
        let record = record.changed(spec(&[(2, false, false)])).expect("valid");
        assert_eq!(numbers(&record), [1]);
        let record = record.changed(spec(&[(2, false, false), (3, false, false), (4, true, false)])).expect("valid");
        assert_eq!(numbers(&record), [1, 0, 2]);
    }

    #[test]
    fn interface_names_never_collide_and_the_highest_priority_has_the_default_route() {
        let named = |count: usize, id: u128, name: &str| {
            let options = [(swarm_model::model::IFNAME_OPTION.to_owned(), name.to_owned())].into();
            let interface = InterfaceConfig { gateway_priority: 1, ..InterfaceConfig::of_options(&options) };
            let networks = [(1, false, false), (2, false, false), (3, false, false)];
            AttachSpec { interfaces: [(NetworkId(id), interface)].into(), ..spec(&networks[..count]) }
        };
        let legs = |spec| Record::new("t", spec).expect("valid").legs().expect("valid");
        let names = |spec| legs(spec).iter().map(Leg::name).collect::<Vec<_>>();
        assert_eq!(names(named(3, 1, "lan")), ["lan", "eth0", "eth1"]);
        assert_eq!(names(named(3, 3, "eth0")), ["eth1", "eth2", "eth0"]);
        assert_eq!(legs(named(3, 2, "lan")).iter().position(|leg| !leg.default.is_empty()), Some(1));
        let running = Record::new("t", spec(&[(1, false, false)])).expect("valid");
        assert!(matches!(running.changed(named(2, 2, "eth0")), Err(FabricError::InterfaceNameTaken(_))));
    }

    #[test]
    fn ids_that_are_no_file_names_and_unknown_networks_are_refused() {
        for id in ["", "a/b", "..\0", &"x".repeat(65)] {
            assert!(matches!(Record::new(id, AttachSpec::default()), Err(FabricError::BadId(_))), "{id}");
        }
        let mut spec = spec(&[(1, false, false)]);
        spec.networks.clear();
        assert!(matches!(Record::new("t", spec), Err(FabricError::UnknownNetwork { .. })));
    }

    #[test]
    fn the_node_is_no_extra_host_of_a_task_without_a_way_there() {
        let to_host = |internal| {
            let extra_hosts = vec!["host-gateway node".to_owned()];
            Record::new("t", AttachSpec { extra_hosts, ..spec(&[(1, internal, false)]) }).map(drop)
        };
        assert!(to_host(false).is_ok());
        assert!(matches!(to_host(true), Err(FabricError::NoHostGateway(name)) if name == "node"));
    }
}
