//! Clients of published ports whose addresses and ports say too little: they are those of others, or of our own networks.

use crate::lab::{self, CONNECT, INGRESS, Lab, call, echo, inside, port, run_in, six};
use socket2::{Domain, Socket, Type};
use std::io::Read;
use std::net::{IpAddr, SocketAddr, TcpStream, UdpSocket};
use std::path::PathBuf;
use swarm_model::model::{EndpointMode, Protocol, PublishMode};
use swarm_model::{NodeId, TaskId};

const CLIENT: [u8; 4] = [192, 0, 2, 100];

/// One task, on host 1 of 3, published at 8080 by both families.
async fn published() -> (Lab, PathBuf) {
    let mut lab = Lab::new(3).await;
    lab.network(1, false);
    lab.network(INGRESS, false);
    lab.add_subnet(INGRESS, "fd0a:9::/64");
    let ports = [Protocol::Tcp, Protocol::Udp].map(|protocol| port(8080, protocol, PublishMode::Ingress)).to_vec();
    lab.service(1, "web", EndpointMode::Vip, &[], ports);
    let task = lab.task(1, 1, &[(1, [10, 0, 1, 11]), (INGRESS, [10, 0, 9, 11])]).await;
    lab.apply().await;
    (lab, task)
}

/// A connection from `from`, which others may have too, after a greeting that names that address.
fn call_from(lab: &Lab, from: SocketAddr, to: IpAddr) -> TcpStream {
    let socket = inside(&lab.outside, || Socket::new(Domain::for_address(from), Type::STREAM, None)).expect("a socket");
    socket.set_reuse_address(true).and(socket.bind(&from.into())).expect("bound");
    socket.connect_timeout(&SocketAddr::new(to, 8080).into(), lab::PATIENCE).expect("connected");
    let (mut stream, expected) = (TcpStream::from(socket), format!("t1 {}\n", from.ip()));
    let mut greeting = vec![0; expected.len()];
    stream.set_read_timeout(Some(lab::PATIENCE)).and(stream.set_write_timeout(Some(lab::PATIENCE))).expect("set");
    stream.read_exact(&mut greeting).expect("greeted");
    assert_eq!(String::from_utf8_lossy(&greeting), expected);
    stream
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_from_one_port_to_several_nodes_stay_apart_at_one_task_also_over_a_restart() {
    let (mut lab, _) = published().await;
    // A peer that comes later and sorts earlier: the next daemon would give the slots in another order.
    let first = lab.state.peers.remove(&NodeId(2)).expect("a peer");
    lab.apply().await;
    lab.state.peers.insert(NodeId(2), first);
    lab.apply().await;
    let mut streams = Vec::new();
    for family in [IpAddr::from, six] {
        let from = SocketAddr::new(family(CLIENT), 40_000);
        streams.extend([2, 1, 3].map(|host| call_from(&lab, from, family([192, 0, 2, host]))));
    }
    streams.iter().for_each(|stream| echo(stream, 200_000));
    lab.restart(1).await;
    streams.iter().for_each(|stream| echo(stream, 200_000));
}

#[tokio::test(flavor = "multi_thread")]
async fn one_socket_that_asks_several_nodes_is_answered_by_each() {
    let (lab, _) = published().await;
    let socket = inside(&lab.outside, || UdpSocket::bind("0.0.0.0:0")).expect("bound");
    socket.set_read_timeout(Some(CONNECT)).expect("set");
    let hosts = [1, 2, 3].map(|host| SocketAddr::from((lab.host(host).addr(), 8080)));
    // The second time in fragments.
    for bytes in [10, 2000] {
        (1..).zip(hosts).for_each(|(mark, host)| _ = socket.send_to(&vec![mark; bytes], host).expect("sent"));
        let mut answers = hosts.map(|_| {
            let mut answer = [0; 4000];
            let (bytes, from) = socket.recv_from(&mut answer).expect("an answer");
            (from, answer[bytes - 1])
        });
        answers.sort();
        assert_eq!(answers, [(hosts[0], 1), (hosts[1], 2), (hosts[2], 3)]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_whose_address_is_in_a_network_of_the_task_is_answered_and_does_not_pass_for_a_neighbour() {
    let (mut lab, _) = published().await;
    lab.add_subnet(1, "10.0.7.0/24");
    lab.network(2, false);
    let host_ports = vec![port(8081, Protocol::Tcp, PublishMode::Host)];
    let spec = overlay::AttachSpec { host_ports, ..lab.spec(&[(2, [10, 0, 2, 12]), (1, [10, 0, 1, 12])]) };
    lab::serve(&lab.host(1).fabric().attach(TaskId(2), spec).await.expect("attached").netns, 80, "t2");
    lab.apply().await;
    let is_uplink = |seen: IpAddr| matches!(seen, IpAddr::V4(seen) if seen.is_link_local());
    for subnet in [1, 7, 9, 3] {
        let client = IpAddr::from([10, 0, subnet, 20]);
        run_in(&lab.outside, &format!("ip address add {client}/32 dev eth0"));
        run_in(&lab.outside, &format!("ip route replace 192.0.2.0/24 dev eth0 src {client}"));
        for host in [1, 2].map(|host| lab.host(host).addr()) {
            let by_tcp = call(&lab.outside, (host, 8080)).2;
            for seen in [by_tcp, lab::ask_udp(&lab.outside, (host, 8080).into(), b"x").expect("answered").1] {
                match subnet {
                    3 => assert_eq!(seen, client),
                    9 => assert_eq!(seen, host),
                    _ => assert!(is_uplink(seen), "{client} is seen as {seen}"),
                }
            }
        }
        let seen = call(&lab.outside, (lab.host(1).addr(), 8081)).2;
        assert!(if matches!(subnet, 1 | 7) { is_uplink(seen) } else { seen == client }, "{client} is seen as {seen}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn so_is_one_that_calls_a_node_whose_own_address_is_in_the_ingress_network() {
    let (mut lab, _) = published().await;
    lab.state.peers[&NodeId(2)].endpoint = ([10, 0, 9, 200], 4789).into();
    run_in(&lab.host(2).netns, "ip address add 10.0.9.200/32 dev eth0");
    lab.apply().await;
    run_in(&lab.outside, "ip address add 10.0.9.20/24 dev eth0");
    assert_eq!(call(&lab.outside, ([10, 0, 9, 200], 8080)).2, IpAddr::from([240, 0, 0, 2]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_of_udp_learns_that_the_way_to_a_client_is_narrow() {
    let (lab, _) = published().await;
    run_in(&lab.host(2).netns, "ip route add 192.0.2.100 dev eth0 mtu 1300");
    // The answer is a little longer than the question, and the first one is lost.
    let ask = || lab::greet_udp(&lab.outside, (lab.host(2).addr(), 8080), &[1; 1350]);
    lab::wait("one comes in fragments", || ask().ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_cannot_pass_for_another_or_for_a_client_or_send_into_a_network_that_it_is_not_on() {
    let (mut lab, task) = published().await;
    lab.network(2, false);
    let victim = lab.task(2, 2, &[(1, [10, 0, 1, 12]), (2, [10, 0, 2, 12]), (INGRESS, [10, 0, 9, 12])]).await;
    // On the forger's host, so that the receiver has no reason to doubt the address.
    lab.endpoint(3, 1, 1, &[(1, [10, 0, 1, 13]), (2, [10, 0, 2, 13]), (INGRESS, [10, 0, 9, 13])]);
    lab.apply().await;
    let heard = inside(&victim, || UdpSocket::bind("0.0.0.0:7")).expect("bound");
    let sent = async || lab.status_when(1, |_| true).await.networks.values().map(|one| one.tx_packets).sum::<u64>();
    let before = sent().await;
    for forged in ["198.51.100.7", "10.0.1.13", "10.0.2.13", "10.0.9.13"] {
        run_in(&task, &format!("ip address add {forged}/32 dev lo"));
        let socket = inside(&task, || UdpSocket::bind((forged, 0))).expect("bound");
        ["10.0.1.12:7", "10.0.9.12:7", "10.0.2.12:7"]
            .iter()
            .for_each(|to| _ = socket.send_to(b"forged", to).expect("sent"));
    }
    let foreign = lab.status_when(2, |_| true).await.drops.foreign;
    // What the tunnel carries for network 2: its header, and a packet of a task there.
    let header = [0x45, 0, 0, 49, 0, 0, 0, 0, 64, 4, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0];
    let packet =
        [0x45, 0, 0, 29, 0, 0, 0, 0, 64, 17, 0x62, 0xb8, 10, 0, 2, 13, 10, 0, 2, 12, 0, 7, 0, 7, 0, 9, 0, 0, 1];
    let socket = inside(&task, || UdpSocket::bind("0.0.0.0:0")).expect("bound");
    socket.send_to(&[&header[..], &packet].concat(), (lab.host(2).addr(), overlay::PORT_DEFAULT)).expect("sent");
    lab.status_when(2, |status| status.drops.foreign > foreign).await;
    socket.send_to(b"true", "10.0.1.12:7").expect("sent");
    assert_eq!(heard.set_read_timeout(Some(CONNECT)).and(heard.recv(&mut [0; 8])).expect("heard"), b"true".len());
    assert_eq!(sent().await, before + 1, "more has entered the tunnel");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_connections_of_a_task_that_is_gone_are_forgotten_where_they_came_in() {
    let (mut lab, _) = published().await;
    let _open = call(&lab.outside, (lab.host(2).addr(), 8080));
    let network = lab.host(2).options.run_dir.join(format!("netns/net-{INGRESS}"));
    let tracked = || inside(&network, || std::fs::read_to_string("/proc/sys/net/netfilter/nf_conntrack_count"));
    assert_eq!(tracked().expect("counted").trim(), "1");
    lab.state.endpoints.remove(&TaskId(1));
    lab.apply().await;
    assert_eq!(tracked().expect("counted").trim(), "0");
}
