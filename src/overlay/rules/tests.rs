//! `nft` and the kernel as the judges of all that is written here.

use super::host::HostContent;
use super::*;
use crate::api::Net;
use crate::balance::Pick;
use crate::netns::Netns;
use crate::nft;
use crate::share::{Backends, Front, Share};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use swarm_core::NetworkId;
use swarm_core::model::Subnet;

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

/// One after the other, in a namespace of their own.
fn assert_taken(scripts: &[String]) {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("ns");
    let place = Netns::create(&path).expect("a namespace: these tests need root");
    let refused = scripts.iter().find_map(|script| Some((nft::apply(&place, "a test", script).err()?, script)));
    Netns::remove(&path).expect("removed");
    if let Some((error, script)) = refused {
        panic!("{error}\n{script}");
    }
}

#[test]
fn nft_takes_the_tables_of_every_kind_of_network_and_every_change_of_them() {
    let steps = [
        share(&[], &Pick::InTurn),
        share(&[7], &Pick::InTurn),
        share(&[7, 8, 9], &Pick::InTurn),
        share(&[8, 9], &Pick::BySource),
        share(&[7, 9], &Pick::Steered { first: vec![1, 1, 0], stamp: 1 }),
        Share::default(),
    ];
    let mut scripts = Vec::new();
    for (ingress, uplink, guarded) in [(true, Some(UPLINK), false), (false, Some(UPLINK), true), (false, None, false)] {
        let (net, mut table, mut old) = (net(ingress), Table::default(), Elements::default());
        scripts.push(network::base(&net, uplink, guarded, !ingress));
        let proxied = Family::BOTH.map(|family| addr(family, 7)).into();
        let routed = Share { proxy_source: Some(UPLINK), proxied, ..steps[1].clone() };
        for share in ingress.then_some(&routed).into_iter().chain(&steps) {
            let new = network::elements(&net, uplink, share, &table);
            scripts.push(table.change(NETWORK_TABLE, &old, &new));
            old = new;
        }
    }
    assert_taken(&scripts);
}

#[test]
fn nft_takes_the_tables_of_a_host_whether_its_address_is_known_or_not() {
    let mut scripts = Vec::new();
    for family in Family::BOTH {
        let link = UPLINK.addr(family);
        let ports =
            [family.unspecified(), addr(family, 1)].map(|at| ((at, Protocol::Udp, 53), SocketAddr::new(link, 53)));
        for own in [None, Some(addr(family, 1))] {
            let apart = ["eth0".to_owned(), "eth1.5@x".to_owned()].into();
            let inside =
                net(true).subnets.iter().filter(|one| one.family() == family).map(|one| (link, one.net)).collect();
            let all = HostContent { own, ports: ports.into(), links: [link].into(), inside, apart }.elements(family);
            let (mut table, none) = (Table::default(), Elements::default());
            scripts.extend([
                host::base(family, "t", "swt-", own),
                table.change("t", &none, &all),
                table.change("t", &all, &none),
            ]);
        }
    }
    assert_taken(&scripts);
}
