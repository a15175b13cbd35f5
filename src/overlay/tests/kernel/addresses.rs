//! IPv6 beside IPv4, more subnets, macvlans; and that no network sees another.

use crate::lab::*;
use std::net::{IpAddr, Ipv6Addr, UdpSocket};
use swarm_model::TaskId;
use swarm_model::model::{EndpointMode, PortConfig, Protocol, PublishMode};

const VIP: [u8; 4] = [10, 0, 1, 2];
const OUTSIDE: [u8; 4] = [192, 0, 2, 100];

#[tokio::test(flavor = "multi_thread")]
async fn ipv6_goes_between_hosts_to_a_virtual_address_and_out() {
    let mut lab = Lab::new(2).await;
    lab.network(1, false);
    lab.add_subnet(1, "fd0a:1::/64");
    lab.service(1, "web", EndpointMode::Vip, &[(1, VIP)], Vec::new());
    let (near, far) = (lab.task(1, 1, &[(1, NEAR)]).await, lab.task(2, 2, &[(1, FAR)]).await);
    lab.apply().await;
    let (stream, name, seen) = call(&near, (six(FAR), 80));
    assert_eq!((name.as_str(), seen), ("t2", six(NEAR)));
    echo(&stream, 4 << 20);
    assert_eq!(ask_udp(&far, (six(NEAR), 80).into(), &[b'x'; 3000]).expect("in fragments"), ("t1".into(), six(FAR)));
    let fabric = lab.host(1).fabric();
    assert_eq!(fabric.resolve(TaskId(1).to_string(), "web".into()).await.expect("attached"), [VIP.into(), six(VIP)]);
    assert_eq!([(); 2].map(|()| call(&near, (six(VIP), 80)).1), ["t1", "t2"]);
    for addr in [six(VIP), six(FAR), FAR.into()] {
        fabric.probe(Some(TaskId(1).to_string()), addr, None).await.expect("attached").expect("a ping is answered");
    }
    serve(&lab.outside, 80, "outside");
    assert_eq!(call(&near, (six(OUTSIDE), 80)).2, six([192, 0, 2, 1]));
    assert_eq!(
        run_in(&lab.host(1).netns, "sysctl -n net.ipv6.conf.eth0.accept_ra"),
        "2\n",
        "it still hears its router"
    );
    assert_eq!(fabric.status().await.expect("status").drops.by_reason().find(|(why, _)| *why != "foreign"), None);
    lab.restart(2).await;
    echo(&stream, 1 << 16);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_cannot_send_under_anothers_address_of_ipv6() {
    let mut lab = Lab::new(1).await;
    lab.network(1, false);
    lab.add_subnet(1, "fd0a:1::/64");
    let (liar, victim) = (lab.task(1, 1, &[(1, NEAR)]).await, lab.task(2, 1, &[(1, FAR)]).await);
    lab.task(3, 1, &[(1, [10, 0, 1, 7])]).await;
    lab.apply().await;
    let ear = inside(&victim, || UdpSocket::bind("[::]:9")).expect("bound");
    ear.set_read_timeout(Some(PATIENCE)).expect("set");
    for source in [[10, 0, 1, 7], [10, 0, 1, 99], [10, 0, 1, 1], OUTSIDE, NEAR].map(six) {
        run_in(&liar, &format!("ip addr replace {source}/128 dev eth0 nodad noprefixroute"));
        inside(&liar, || UdpSocket::bind((source, 0))?.send_to(b"x", (six(FAR), 9))).expect("sent");
    }
    assert_eq!(ear.recv_from(&mut [0]).expect("the honest one").1.ip(), six(NEAR));
}

#[tokio::test(flavor = "multi_thread")]
async fn published_ports_keep_the_address_of_a_client_of_ipv6() {
    let mut lab = Lab::new(3).await;
    lab.network(INGRESS, false);
    lab.add_subnet(INGRESS, "fd0a:9::/64");
    let mut ports = [Protocol::Tcp, Protocol::Udp].map(|protocol| port(8080, protocol, PublishMode::Ingress)).to_vec();
    ports.push(PortConfig { published_port: 8081, host_ip: Some(Ipv6Addr::LOCALHOST.into()), ..ports[0].clone() });
    lab.service(1, "web", EndpointMode::Vip, &[], ports);
    let task = lab.task(1, 3, &[(INGRESS, [10, 0, 9, 5])]).await;
    lab.apply().await;
    // So that checksums are computed and checked.
    run_in(&lab.host(1).netns, "ethtool -K eth0 tx off");
    for host in 1..=3 {
        let at = (six([192, 0, 2, host]), 8080);
        let (stream, _, seen) = call(&lab.outside, at);
        echo(&stream, 1 << 20);
        assert_eq!([seen, ask_udp(&lab.outside, at.into(), &[b'x'; 1000]).expect("answered").1], [six(OUTSIDE); 2]);
        assert_eq!(call(&lab.outside, ([192, 0, 2, host], 8080)).2, IpAddr::from(OUTSIDE));
        assert_eq!([call(&lab.host(host).netns, at).1, call(&task, at).1], ["t1"; 2]);
    }
    let at_loopback = open::<IpAddr>(&lab.host(1).netns, (Ipv6Addr::LOCALHOST, 8080).into(), CONNECT);
    assert_eq!(at_loopback.expect_err("on to 127.0.0.1").kind(), std::io::ErrorKind::ConnectionRefused);
    assert_eq!(call(&lab.host(1).netns, (Ipv6Addr::LOCALHOST, 8081)).1, "t1");
    assert!(is_shut(&lab.outside, (six([192, 0, 2, 1]), 8081)));
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_reach_each_other_by_ipv6() {
    let mut lab = Lab::new(2).await;
    for host in [1, 2] {
        lab.hosts[usize::from(host) - 1].options.listen.set_ip(Ipv6Addr::UNSPECIFIED.into());
        lab.restart(host).await;
        let node = lab.host(host).node();
        lab.state.peers[&node].endpoint.set_ip(six([192, 0, 2, host]));
    }
    let (near, _) = lab.two_tasks().await;
    echo(&connect(&near, FAR), 1 << 20);
    lab.status_when(1, |status| status.peers.values().all(|peer| peer.path_mtu == Some(1400))).await;
    lab.network(INGRESS, false);
    lab.service(1, "web", EndpointMode::Vip, &[], vec![port(8080, Protocol::Tcp, PublishMode::Ingress)]);
    lab.task(3, 2, &[(INGRESS, [10, 0, 9, 5])]).await;
    lab.apply().await;
    let [first, second] = [1, 2].map(|host| call(&lab.host(host).netns, ([127, 0, 0, 1], 8080)).2);
    assert_ne!(first, second, "a task could not tell their connections apart");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_network_grows_under_its_containers() {
    let mut lab = Lab::new(2).await;
    // Internal, so that no default route stands in for a missing one.
    lab.network(1, true);
    let (near, far) = (lab.task(1, 1, &[(1, NEAR)]).await, lab.task(2, 2, &[(1, FAR)]).await);
    lab.apply().await;
    let stream = connect(&near, FAR);
    lab.add_subnet(1, "10.0.2.0/23");
    lab.service(1, "web", EndpointMode::Vip, &[(1, [10, 0, 3, 9])], Vec::new());
    let new = lab.task(3, 2, &[(1, [10, 0, 2, 5])]).await;
    lab.apply().await;
    for from in [&near, &far, &new] {
        assert_eq!([(); 3].map(|()| call(from, ([10, 0, 3, 9], 80)).1), ["t1", "t2", "t3"]);
    }
    echo(&stream, 1 << 16);
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_of_a_macvlan_are_stations_on_the_wire_of_their_hosts() {
    let mut lab = Lab::new(2).await;
    lab.network(1, false);
    lab.add_subnet(1, "fdc0:2::/64");
    let network = &mut lab.state.networks[&network_id(1)];
    (network.subnet, network.gateway) = ("192.0.2.0/24".parse().expect("subnet"), OUTSIDE.into());
    network.parent = Some("eth7".into());
    let at = |last| [192, 0, 2, last];
    let refused = lab.host(1).fabric().attach("a", lab.spec(&[(1, at(201))])).await.expect_err("no such link");
    assert!(refused.to_string().contains("eth7, which this host does not have"), "{refused}");
    lab.state.networks[&network_id(1)].parent = Some("eth0".into());
    let first = lab.task(1, 1, &[(1, at(201))]).await;
    lab.task(2, 1, &[(1, at(202))]).await;
    lab.task(3, 2, &[(1, at(203))]).await;
    lab.apply().await;
    serve(&lab.outside, 80, "outside");
    run_in(&lab.outside, "ip addr add 198.51.100.1/32 dev lo");
    for to in [at(202), at(203), OUTSIDE, [198, 51, 100, 1]] {
        assert_eq!(call(&first, (to, 80)).2, IpAddr::from(at(201)));
    }
    assert_eq!(call(&lab.outside, (six(at(203)), 80)).1, "t3");
    lab.host(2).fabric().detach(TaskId(3)).await.expect("detached");
    assert!(is_shut(&lab.outside, (at(203), 80)));
}

#[tokio::test(flavor = "multi_thread")]
async fn of_all_pairs_of_containers_those_of_one_network_reach_each_other_and_no_others() {
    let mut lab = Lab::new(2).await;
    let mut all = Vec::new();
    // Two usual ones, one with the subnet of the first, an internal one, and that of published ports.
    for (id, subnet, internal) in [(1, 1, false), (2, 2, false), (3, 1, false), (4, 4, true), (INGRESS, INGRESS, false)]
    {
        lab.network_at(id, subnet, internal);
        lab.add_subnet(id, &format!("fd0a:{subnet}::/64"));
        for (number, host) in [(1, 1), (2, 1), (3, 2)] {
            let addr = [10, 0, subnet, 10 * id + number];
            all.push((id, addr, lab.task(addr[3].into(), host, &[(id, addr)]).await));
        }
    }
    lab.apply().await;
    // Datagrams, so that a way there without a way back shows too.
    let sockets: Vec<_> =
        all.iter().map(|(.., netns)| inside(netns, || UdpSocket::bind("[::]:9")).expect("bound")).collect();
    let ways = |addr: [u8; 4]| [IpAddr::from(addr), six(addr)];
    for ((network, own, netns), socket) in all.iter().zip(&sockets) {
        // Whoever may change its own routes tries that.
        run_in(netns, &format!("ip route replace default via 10.0.{}.1", own[2]));
        run_in(netns, "ip -6 route replace default via fe80::1 dev eth0");
        for (other, addr, _) in all.iter().filter(|(_, addr, _)| addr != own) {
            for to in ways(*addr) {
                if other == network && *network != INGRESS {
                    call(netns, (to, 80));
                }
                socket.send_to(&[*network], (to, 9)).expect("sent");
            }
        }
    }
    // Behind all of them, through the same tunnel.
    call(&all[2].2, (all[0].1, 80));
    for ((network, addr, _), socket) in all.iter().zip(&sockets) {
        socket.set_nonblocking(true).expect("set");
        let mut byte = [0];
        let heard: Vec<u8> = std::iter::from_fn(|| socket.recv(&mut byte).ok().map(|_| byte[0])).collect();
        assert_eq!(heard, vec![*network; if *network == INGRESS { 0 } else { 4 }], "at {addr:?}");
    }
}
