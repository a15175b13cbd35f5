//! Relays, paths of different MTUs, routed networks and ipvlan.

use crate::lab::*;
use std::net::IpAddr;
use std::process::Command;
use swarm_model::NodeId;
use swarm_model::model::Wiring;

#[tokio::test(flavor = "multi_thread")]
async fn a_relay_forwards_for_members_only_and_the_direct_path_returns() {
    let mut lab = Lab::new(3).await;
    lab.locate();
    lab.separate(1, 2);
    let (near, _) = lab.two_tasks().await;
    let relay_is = async |lab: &Lab, relay: Option<u128>| {
        let is_chosen = |status: &swarm_model::fabric::FabricStatus| {
            let peer = &status.peers[&NodeId(2)];
            peer.relay == relay.map(NodeId) && peer.round_trip.is_some()
        };
        lab.status_when(1, is_chosen).await;
    };
    relay_is(&lab, Some(3)).await;
    echo(&connect(&near, FAR), 4 << 20);
    let status = lab.status_when(3, |status| status.peers[&NodeId(1)].relayed_bytes > 4 << 20).await;
    assert_eq!(status.peers[&NodeId(1)].rx_bytes, 0, "the relay has opened no container's packet");

    lab.state.index += 1;
    let mut without = lab.state.clone();
    without.peers.remove(&NodeId(1));
    without.endpoints.remove(&swarm_model::TaskId(1));
    assert!(lab.host(3).fabric().apply(without, lab.doubts.clone()).await.is_empty());
    assert!(is_shut(&near, (FAR, 80)), "a node that the relay does not know is served");

    lab.apply().await;
    relay_is(&lab, Some(3)).await;
    run_in(&lab.host(1).netns, "nft delete table ip apart");
    relay_is(&lab, None).await;
    echo(&connect(&near, FAR), 1 << 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_small_mtu_affects_only_its_own_path() {
    let mut lab = Lab::new(3).await;
    lab.locate();
    // Or batches of datagrams would cross the switch as one, whatever their size.
    lab.hosts.iter().for_each(|host| drop(run_in(&host.netns, "ethtool -K eth0 tx-udp-segmentation off")));
    run_in(&lab.bridge, "ip link set p3 mtu 1200");
    let (near, _) = lab.two_tasks().await;
    let narrow = [10, 0, 1, 7];
    lab.task(3, 3, &[(1, narrow)]).await;
    lab.apply().await;
    lab.status_when(1, |status| status.peers[&NodeId(3)].path_mtu.is_some_and(|mtu| mtu < 1200)).await;
    echo(&connect(&near, narrow), 1 << 20);
    let sends_whole = |to: [u8; 4]| {
        let mut ping = Command::new("ping");
        ping.args(["-Mdo", "-c1", "-W2", "-s1350", &IpAddr::from(to).to_string()]);
        inside(&near, || ping.output()).expect("ping runs").status.success()
    };
    assert!(sends_whole(FAR) && !sends_whole(narrow));
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_of_an_ipvlan_reach_each_other_and_the_wire() {
    let mut lab = Lab::new(2).await;
    let probe = || Command::new("ip").args("link add probe link eth0 type ipvlan".split(' ')).output();
    if !inside(&lab.outside, probe).expect("ip runs").status.success() {
        return prereq::unsupported_kernel("ipvlan");
    }
    run_in(&lab.outside, "ip link del probe");
    serve(&lab.outside, 80, "outside");
    let outside = [192, 0, 2, 100];
    // In L3 mode the hosts are routers, for a subnet that is not the wire's.
    run_in(&lab.outside, "ip route add 198.51.100.0/24 via 192.0.2.2");
    for (id, wiring, [a, b, c]) in [(1, Wiring::IpvlanL2, [192, 0, 2]), (2, Wiring::IpvlanL3, [198, 51, 100])] {
        lab.network(id, false);
        let network = &mut lab.state.networks[&network_id(id)];
        network.subnet = format!("{a}.{b}.{c}.0/24").parse().expect("subnet");
        (network.gateway, network.parent, network.wiring) = ([a, b, c, 100].into(), Some("eth0".into()), wiring);
        let (own, other) = ([a, b, c, 201], [a, b, c, 202]);
        let first = lab.task(u128::from(id) * 10, id, &[(id, own)]).await;
        lab.task(u128::from(id) * 10 + 1, id, &[(id, other)]).await;
        lab.apply().await;
        for to in [other, outside] {
            assert_eq!(call(&first, (to, 80)).2, IpAddr::from(own), "{wiring:?}");
        }
        assert_eq!(call(&lab.outside, (own, 80)).1, format!("t{id}0"));
    }
}
