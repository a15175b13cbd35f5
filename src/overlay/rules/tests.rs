//! `nft` and the kernel as the judges of all that is written here.

use super::host::HostContent;
use super::*;
use crate::api::Net;
use crate::balance::Pick;
use crate::error::FabricError;
use crate::netfilter::Netfilter;
use crate::netns::Netns;
use crate::nft;
use crate::share::{Backends, Front, Guard, Share};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use swarm_model::NetworkId;
use swarm_model::model::{Party, PolicyRule, PortSpan, Subnet};

const UPLINK: End = End(Ipv4Addr::new(169, 254, 192, 2));

fn addr(family: Family, last: u8) -> IpAddr {
    family.pick([10, 0, 1, last].into(), [0xfd00, 0, 0, 0, 0, 0, 0, last.into()].into())
}

fn net(ingress: bool) -> Net {
    let subnets = ["10.0.1.0/24", "fd00::/64"].map(|net| Subnet::of(net.parse().expect("a subnet"))).into();
    Net {
        id: NetworkId(1),
        name: "n".into(),
        overlay_id: 1,
        subnets,
        internal: false,
        ingress,
        mtu_max: None,
        parent: None,
        wiring: Default::default(),
    }
}

/// A service with an address and a port of each protocol, in both families.
fn share(tasks: &[u8], pick: &Pick) -> Share {
    let mut share = Share { subnets: net(false).subnets, ..Share::default() };
    for family in Family::BOTH {
        let receiving = tasks.iter().map(|last| addr(family, *last)).collect();
        let backends = Backends { receiving, pick: pick.clone(), ..Backends::default() };
        for protocol in [Protocol::Tcp, Protocol::Udp, Protocol::Sctp] {
            share.fronts.insert(Front::Port((family, protocol, 8080)), Backends { port: Some(80), ..backends.clone() });
        }
        share.local.extend(backends.receiving.first());
        share.fronts.insert(Front::Vip(addr(family, 2)), backends);
    }
    share
}

/// With all else that a share can have, on a network that has grown by a subnet next to its first.
fn crowded() -> Share {
    let mut share = Share { proxy_source: Some(UPLINK), ..share(&[7, 8], &Pick::InTurn) };
    share.subnets.extend(["10.0.2.0/23", "fd00:0:0:1::/64"].map(|net| Subnet::of(net.parse().expect("a subnet"))));
    let nets = ["10.9.0.0/16", "10.8.16.0/20", "10.7.0.1/32", "0.0.0.0/0", "fd01::/64", "fd02::/61", "::/0"];
    let nets = nets.map(|net| net.parse::<ipnet::IpNet>().expect("a subnet"));
    let ports = [(Protocol::Tcp, 80, 80), (Protocol::Udp, 1, 65535), (Protocol::Sctp, 300, 400)];
    let ports = ports.map(|(protocol, first, last)| PortSpan { protocol, first, last }).to_vec();
    let from = nets.map(Party::Subnet).into_iter().chain([Party::Service("web".into())]).collect();
    let some = vec![PolicyRule { from, ports, to: Vec::new() }, PolicyRule::default()];
    for family in Family::BOTH {
        for (last, rules) in [(7, None), (8, Some(Vec::new())), (9, Some(some.clone()))] {
            let at = addr(family, last);
            share.guards.insert(at, Guard { service: "web".into(), rules });
            share.links.insert(at, format!("c{last}"));
            share.proxied.insert(at);
        }
        let others = nets.into_iter().filter(|net| Family::of(net.addr()) == family);
        share.other_subnets.insert(addr(family, 7), others.collect());
    }
    share
}

/// Two namespaces: one gets each batch over netlink, the other as text from `nft`.
struct Twins {
    dir: tempfile::TempDir,
    places: [Netns; 2],
    netfilter: Netfilter,
}

impl Twins {
    const NAMES: [&str; 2] = ["netlink", "text"];

    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let places = Self::NAMES.map(|name| Netns::create(&dir.path().join(name)).expect("these tests need root"));
        Self { netfilter: Netfilter::open(&places[0]).expect("a socket"), dir, places }
    }

    fn prepare(&self, script: &str) {
        for place in &self.places {
            nft::apply(place, "a test", script).unwrap_or_else(|error| panic!("{error}\n{script}"));
        }
    }

    fn assert_same_after(&self, batch: &Batch) {
        self.netfilter.commit("a test", batch).unwrap_or_else(|error| panic!("{error:?}\n{batch}"));
        nft::apply(&self.places[1], "a test", &batch.to_string()).unwrap_or_else(|error| panic!("{error}\n{batch}"));
        let [ours, theirs] = self.places.each_ref().map(ruleset);
        assert!(ours == theirs, "over netlink:\n{ours}\nby nft:\n{theirs}\nafter:\n{batch}");
    }
}

impl Drop for Twins {
    fn drop(&mut self) {
        Self::NAMES.iter().for_each(|name| drop(Netns::remove(&self.dir.path().join(name))));
    }
}

fn ruleset(place: &Netns) -> String {
    nft::print(place, &["list", "ruleset"]).expect("listed")
}

#[test]
fn netlink_and_nft_agree_on_every_change_of_every_kind_of_network() {
    let twins = Twins::new();
    for (ingress, uplink, guarded) in [(true, Some(UPLINK), false), (false, Some(UPLINK), true), (false, None, false)] {
        let mut crowded = crowded();
        crowded.guards.retain(|_, _| guarded);
        crowded.proxied.retain(|_| ingress);
        crowded.proxy_source = crowded.proxy_source.filter(|_| ingress);
        let mut steps = vec![share(&[], &Pick::InTurn), share(&[7], &Pick::InTurn), crowded];
        if ingress {
            // The largest batch: it exceeds the default send buffer, and its elements do not fit one message.
            steps.push(share(&[8, 9], &Pick::BySource));
            steps.push(share(&[7, 9], &Pick::Steered { first: vec![1, 1, 0], stamp: 1 }));
        }
        steps.push(Share::default());
        let (net, mut table, mut old) = (net(ingress), Table::default(), Share::default());
        let broadcasts = Family::BOTH.map(|family| broadcast::base(family, guarded)).concat();
        twins.prepare(&(network::base(&net, uplink, guarded, !ingress) + &broadcasts));
        for new in steps {
            let [before, after] = [&old, &new].map(|share| network::elements(&net, uplink, share, &table));
            let mut batch = table.change(NETWORK_TABLE, &before, &after);
            Family::BOTH.into_iter().for_each(|family| broadcast::change(&mut batch, family, &old, &new));
            twins.assert_same_after(&batch);
            old = new;
        }
    }
}

#[test]
fn netlink_and_nft_agree_on_the_tables_of_a_host_whether_its_address_is_known_or_not() {
    let twins = Twins::new();
    for family in Family::BOTH {
        let link = UPLINK.addr(family);
        let ports =
            [family.unspecified(), addr(family, 1)].map(|at| ((at, Protocol::Udp, 53), SocketAddr::new(link, 53)));
        for own in [None, Some(addr(family, 1))] {
            let apart = ["eth0".to_owned(), "eth1.5@x".to_owned()].into();
            let inside =
                net(true).subnets.iter().filter(|one| one.family() == family).map(|one| (link, one.net)).collect();
            let all = HostContent {
                own,
                ports: ports.into(),
                links: [link].into(),
                inside,
                apart,
                routed: Default::default(),
                isolated: ["swt-7".to_owned()].into(),
            }
            .elements(family);
            let (mut table, none) = (Table::default(), Elements::default());
            twins.prepare(&host::base(family, "t", "swt-", own));
            twins.assert_same_after(&table.change("t", &none, &all));
            twins.assert_same_after(&table.change("t", &all, &none));
        }
    }
}

#[test]
fn netlink_and_nft_agree_on_the_table_of_a_resolver() {
    let (twins, ports) = (Twins::new(), [(Protocol::Udp, 40_001), (Protocol::Tcp, 40_002)]);
    for (by_nat, replaces) in [(false, false), (true, true)] {
        assert_eq!(twins.netfilter.has_table(Family::V4, crate::names::CONTAINER_TABLE).expect("looked up"), replaces);
        twins.assert_same_after(&resolver(
            crate::names::CONTAINER_TABLE,
            [127, 0, 0, 11].into(),
            ports,
            by_nat,
            replaces,
        ));
    }
}

#[test]
fn a_rejected_batch_changes_nothing_names_its_first_error_and_leaves_the_socket_usable() {
    let twins = Twins::new();
    twins.prepare("add table ip t");
    let batch = |commands: Vec<Command>| {
        let mut batch = Batch::new("t");
        commands.into_iter().for_each(|command| batch.push(Family::V4, command));
        batch
    };
    let add = |name: &str| Command::AddChain(name.into());
    // More errors than the receive buffer holds lose the name of the first.
    for (failures, expected) in [(2, Some("delete chain ip t missing0")), (5000, None)] {
        let failing = (0..failures).map(|number| Command::DeleteChain(format!("missing{number}")));
        let commands = [add("first")].into_iter().chain(failing).chain([add("last")]).collect();
        let result = twins.netfilter.commit("a test", &batch(commands));
        let Err(FabricError::Transaction { command, .. }) = result else { panic!("{result:?}") };
        assert!(expected.is_none() || command.as_deref() == expected, "{command:?}");
        twins.assert_same_after(&batch(vec![add(&format!("after{failures}"))]));
    }
}
