//! How connections are balanced, what policies let pass, and what else a published port can be.

use crate::lab::*;
use socket2::{Domain, Socket, Type};
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::Duration;
use swarm_model::fabric::Doubt;
use swarm_model::model::{Balance, EndpointMode, Policy, PolicyRule, PortConfig, Protocol, PublishMode};
use swarm_model::{NodeId, ServiceId, TaskId};

const WEB: ServiceId = ServiceId(1);

/// Three hosts, of which the first `tasks` have one, behind `port`.
async fn behind(port: PortConfig, balance: Balance, tasks: u8) -> (Lab, Vec<PathBuf>) {
    let (mut lab, mut all) = (Lab::new(3).await, Vec::new());
    lab.network(INGRESS, false);
    lab.service(1, "web", EndpointMode::Vip, &[], vec![port]);
    lab.state.services[&WEB].balance = balance;
    for host in 1..=tasks {
        all.push(lab.task(host.into(), host, &[(INGRESS, [10, 0, 9, 10 + host])]).await);
    }
    lab.apply().await;
    (lab, all)
}

fn published(protocol: Protocol) -> PortConfig {
    port(8080, protocol, PublishMode::Ingress)
}

fn at(host: u8) -> SocketAddr {
    ([192, 0, 2, host], 8080).into()
}

/// Who answers.
fn ask(socket: &UdpSocket, host: u8) -> String {
    let mut name = [0; 2];
    socket
        .set_read_timeout(Some(PATIENCE))
        .and(socket.send_to(b"x", at(host)))
        .and(socket.recv(&mut name))
        .expect("answered");
    String::from_utf8_lossy(&name).into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn by_its_address_a_client_has_one_task_on_every_node_and_keeps_it_when_another_goes() {
    let (mut lab, _) = behind(published(Protocol::Udp), Balance::SourceHash, 3).await;
    let clients: Vec<IpAddr> = (120..150).map(|last| [192, 0, 2, last].into()).collect();
    clients.iter().for_each(|client| drop(run_in(&lab.outside, &format!("ip addr add {client}/24 dev eth0"))));
    let tasks = |lab: &Lab, host, port: u16| -> Vec<String> {
        inside(&lab.outside, || {
            clients.iter().map(|at| ask(&UdpSocket::bind((*at, port)).expect("bound"), host)).collect()
        })
    };
    let before = tasks(&lab, 1, 1000);
    assert_eq!(before.iter().collect::<BTreeSet<_>>().len(), 3);
    assert_eq!(tasks(&lab, 2, 1001), before);
    lab.state.endpoints[&TaskId(2)].receives = false;
    lab.apply().await;
    for (before, after) in before.iter().zip(tasks(&lab, 3, 1002)) {
        assert!(after != "t2" && (*before == after || before == "t2"), "from {before} to {after}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn new_connections_go_to_the_task_with_the_fewest() {
    let (lab, _) = behind(published(Protocol::Tcp), Balance::LeastConnections, 3).await;
    let mut open: Vec<_> = (0..18).map(|_| call(&lab.outside, at(1))).collect();
    open.retain(|(_, name, _)| name != "t2");
    // In turn, no two in a row would go to the same.
    wait("four in a row go to the one whose clients have left", || {
        (0..4).all(|_| call(&lab.outside, at(1)).1 == "t2").then_some(())
    });
    let counted = lab.host(1).fabric().connections().await.expect("counted");
    assert!(counted[&WEB] >= 22, "{counted:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn new_flows_avoid_a_host_that_is_suspected_and_those_of_udp_leave_one_that_is_lost() {
    let (mut lab, _) = behind(published(Protocol::Udp), Balance::RoundRobin, 2).await;
    let sockets = [(); 4].map(|()| inside(&lab.outside, || UdpSocket::bind("0.0.0.0:0")).expect("bound"));
    assert_eq!([0, 1].map(|flow| ask(&sockets[flow], 3)), ["t1", "t2"]);
    for (doubt, second) in [(Doubt::Suspected, "t2"), (Doubt::Lost, "t1")] {
        lab.doubts.nodes.insert(NodeId(2), doubt);
        lab.apply().await;
        assert_eq!(sockets.each_ref().map(|socket| ask(socket, 3)), ["t1", second, "t1", "t1"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_is_told_of_its_client_by_the_proxy_protocol() {
    let (mut lab, _) =
        behind(PortConfig { proxy_protocol: true, ..published(Protocol::Tcp) }, Balance::RoundRobin, 1).await;
    let v6 = |last| [0xfd, 0xc0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, last];
    for (to, ends) in [
        (at(2), vec![0x11, 0, 12, 192, 0, 2, 100, 192, 0, 2, 2]),
        ((six([192, 0, 2, 3]), 8080).into(), [&[0x21, 0, 36][..], &v6(100), &v6(3)].concat()),
    ] {
        let (mut stream, ..) = call(&lab.outside, to);
        let ports = [stream.local_addr().expect("address").port(), 8080].map(u16::to_be_bytes);
        let wanted =
            [&[13, 10, 13, 10, 0, 13, 10, 0x51, 0x55, 0x49, 0x54, 10, 0x21], &ends[..], ports.as_flattened()].concat();
        let mut echoed = vec![0; wanted.len()];
        stream.read_exact(&mut echoed).expect("the task echoes what it got");
        assert_eq!(echoed, wanted);
        echo(&stream, 1 << 20);
    }
    lab.state.services[&WEB].ports[0].proxy_protocol = false;
    lab.apply().await;
    echo(&call(&lab.outside, at(2)).0, 100);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_ports_of_one_number_do_not_change_places_at_a_restart() {
    let bound = |addr: [u8; 4]| PortConfig { host_ip: Some(addr.into()), ..published(Protocol::Tcp) };
    let (mut lab, _) = behind(bound([192, 0, 2, 1]), Balance::RoundRobin, 1).await;
    lab.state.services[&WEB].ports.insert(0, bound([127, 0, 0, 1]));
    lab.apply().await;
    for _ in 0..2 {
        lab.restart(1).await;
        let rules = run_in(&lab.host(1).netns, "nft --numeric list maps ip");
        let leads_to = rules.split("127.0.0.1 . 6 . 8080 : ").nth(1).and_then(|rest| rest.split(" . ").nth(1));
        assert!(leads_to.is_some_and(|port| port.starts_with("65535")), "{rules}");
    }
}

/// The holders that this process has started and that still run.
fn holders() -> Vec<String> {
    let own = std::process::id().to_string();
    let found = std::process::Command::new("pgrep").args(["-P", &own, "-x", "swarm-relay"]).output().expect("pgrep");
    String::from_utf8_lossy(&found.stdout).lines().map(Into::into).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_stays_for_its_last_connection_and_one_that_was_killed_is_replaced() {
    let port = PortConfig { host_ip: Some(Ipv6Addr::LOCALHOST.into()), ..published(Protocol::Tcp) };
    let (mut lab, _) = behind(port, Balance::RoundRobin, 1).await;
    let host = lab.host(1).netns.clone();
    let relayed = || call(&host, (Ipv6Addr::LOCALHOST, 8080)).0;
    let old = [relayed(), relayed()];
    lab.restart(1).await;
    let mut new = relayed();
    assert_eq!(holders().len(), 2);
    old.into_iter().for_each(|stream| echo(&stream, 1 << 20));
    let left = wait("the first ends", || Some(holders()).filter(|left| left.len() == 1));
    run(&format!("kill -9 {}", left[0]));
    assert_eq!(new.read(&mut [0]).expect("closed"), 0);
    wait("the second ends", || holders().is_empty().then_some(()));
    echo(&relayed(), 100);
}

/// An INIT or INIT ACK (RFC 9260, sections 3.1 and 3.3.2), by hand: a kernel can pass SCTP on without having sockets for it.
fn sctp(ports: [u16; 2], tag: u8, chunk: u8) -> Vec<u8> {
    let rest = [0, 0, 0, tag, 0, 0, 0, 0, chunk, 0, 0, 20, 0, 0, 0, 7, 0, 1, 0, 0, 0, 1, 0, 1, 0, 0, 0, 1];
    let mut packet = [ports.map(u16::to_be_bytes).as_flattened(), &rest].concat();
    let step = |crc: u32, _| (crc >> 1) ^ ((crc & 1) * 0x82f6_3b78);
    let crc32c = !packet.iter().fold(u32::MAX, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), step));
    packet[8..12].copy_from_slice(&crc32c.to_le_bytes());
    packet
}

#[tokio::test(flavor = "multi_thread")]
async fn sctp_reaches_a_task_on_another_node_from_the_clients_address_and_is_answered() {
    let (lab, tasks) = behind(published(Protocol::Sctp), Balance::RoundRobin, 1).await;
    let socket = |netns| inside(netns, || Socket::new(Domain::IPV4, Type::STREAM, Some(libc::IPPROTO_SCTP.into())));
    match (socket(&lab.outside), socket(&tasks[0])) {
        (Ok(client), Ok(task)) => associate(client, &task),
        _ => begin_by_hand(&lab, &tasks[0]),
    }
}

fn associate(mut client: Socket, task: &Socket) {
    task.bind(&SocketAddr::from(([0; 4], 80)).into()).and(task.listen(1)).expect("it listens");
    client.connect_timeout(&at(2).into(), PATIENCE).expect("associated");
    let (mut server, from) = task.accept().expect("accepted");
    assert_eq!(from.as_socket().map(|from| from.ip()), Some(at(100).ip()));
    let (sent, mut got) = ([7; 1000], [0; 1000]);
    server.write_all(&sent).and(client.set_read_timeout(Some(PATIENCE))).expect("sent");
    client.read_exact(&mut got).expect("it came");
    assert_eq!(got, sent);
    // Of several packets, the first of which is too large for the tunnel.
    client.write_all(&[8; 20_000]).and(server.set_read_timeout(Some(PATIENCE))).expect("sent");
    server.read_exact(&mut [0; 20_000]).expect("it came");
    println!("with the kernel's sockets");
}

fn begin_by_hand(lab: &Lab, task: &Path) {
    let [client, task] = [&lab.outside, task].map(|netns| {
        let raw =
            inside(netns, || Socket::new(Domain::IPV4, Type::from(libc::SOCK_RAW), Some(libc::IPPROTO_SCTP.into())));
        UdpSocket::from(raw.expect("a raw socket"))
    });
    let hear = |socket: &UdpSocket| {
        let mut packet = [0; 52];
        let (_, from) = socket.set_read_timeout(Some(PATIENCE)).and(socket.recv_from(&mut packet)).expect("heard");
        (from.ip(), packet[20..].to_vec())
    };
    client.send_to(&sctp([5000, 8080], 0, 1), at(2)).expect("sent");
    assert_eq!(hear(&task), (at(100).ip(), sctp([5000, 80], 0, 1)));
    task.send_to(&sctp([80, 5000], 7, 2), at(100)).expect("sent");
    assert_eq!(hear(&client), (at(2).ip(), sctp([8080, 5000], 7, 2)));
}

const DB: [u8; 4] = [10, 0, 1, 11];
const DB_VIP: [u8; 4] = [10, 0, 1, 2];

/// `db` on host 1, for `web` at port 80 alone. Gives the tasks: of db, of web on hosts 1 and 2, of `other` likewise.
async fn guarded() -> (Lab, Vec<PathBuf>) {
    let (mut lab, mut all) = (Lab::new(2).await, Vec::new());
    lab.network(1, false);
    lab.add_subnet(1, "fd0a:1::/64");
    for (id, name) in [(1, "db"), (2, "web"), (3, "other")] {
        lab.service(id.into(), name, EndpointMode::Vip, &[(1, [10, 0, 1, 1 + id])], Vec::new());
    }
    for (task, service, host) in [(1, 1, 1), (2, 2, 1), (3, 2, 2), (4, 3, 1), (5, 3, 2)] {
        all.push(lab.task(task.into(), host, &[(1, [10, 0, 1, 10 + task])]).await);
        lab.state.endpoints[&TaskId(task.into())].service = ServiceId(service);
    }
    serve(&all[0], 81, "admin");
    let (from, ports) = (vec!["web".parse().expect("a name")], vec!["80".parse().expect("a port")]);
    lab.state.services[&ServiceId(1)].policy = Some(Policy { allow: vec![PolicyRule { from, ports, to: Vec::new() }] });
    lab.apply().await;
    (lab, all)
}

async fn denied(lab: &Lab, host: u8) -> BTreeSet<String> {
    let denials = lab.host(host).fabric().denials(network_id(1)).await.expect("listed");
    assert_eq!(denials.packets, denials.flows.iter().map(|flow| flow.packets).sum::<u64>());
    denials.flows.iter().map(|flow| format!("{} {} {}", flow.from, flow.to, flow.port)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_lets_pass_what_it_names_and_lists_the_rest() {
    let (lab, tasks) = guarded().await;
    for to in [DB.into(), DB_VIP.into(), six(DB_VIP)] {
        for (web, other) in [(&tasks[1], &tasks[3]), (&tasks[2], &tasks[4])] {
            assert_eq!(call(web, (to, 80)).1, "t1");
            assert!(is_shut(web, (to, 81)) && is_shut(other, (to, 80)), "{to}");
        }
    }
    assert_eq!(call(&tasks[0], (DB_VIP, 81)).1, "admin", "it reaches itself");
    assert_eq!(call(&tasks[0], ([10, 0, 1, 15], 80)).1, "t5", "those without a policy are open");
    lab.host(2)
        .fabric()
        .probe(Some(TaskId(3).to_string()), DB.into(), None)
        .await
        .expect("attached")
        .expect_err("no port");
    let wanted = [
        "10.0.1.13 10.0.1.11 81/tcp",
        "10.0.1.13 10.0.1.11 icmp",
        "10.0.1.15 10.0.1.11 80/tcp",
        "fd0a:1::d fd0a:1::b 81/tcp",
        "fd0a:1::f fd0a:1::b 80/tcp",
    ];
    assert_eq!(denied(&lab, 2).await, wanted.map(String::from).into());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_holds_against_a_host_that_does_not_heed_it() {
    let (lab, tasks) = guarded().await;
    let mut lax = lab.state.clone();
    lax.services[&ServiceId(1)].policy = None;
    assert!(lab.host(2).fabric().apply(lax, Default::default()).await.is_empty());
    call(&tasks[2], (DB, 80));
    assert!(is_shut(&tasks[4], (DB, 80)));
    call(&tasks[2], (DB, 80));
    assert_eq!(denied(&lab, 1).await, ["10.0.1.15 10.0.1.11 80/tcp".to_owned()].into());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_policy_of_a_network_closes_all_else_and_ends_what_is_open() {
    let (mut lab, tasks) = guarded().await;
    let (allowed, mut cut) = (connect(&tasks[2], DB), connect(&tasks[2], [10, 0, 1, 14]));
    let [from, to] = ["10.0.1.15", "web"].map(|party| vec![party.parse().expect("a party")]);
    lab.state.networks[&network_id(1)].policy =
        Some(Policy { allow: vec![PolicyRule { from, to, ports: Vec::new() }] });
    lab.apply().await;
    lab.restart(1).await;
    echo(&allowed, 1 << 20);
    cut.set_read_timeout(Some(Duration::from_millis(300))).and(cut.write_all(b"x")).expect("written");
    cut.read(&mut [0]).expect_err("no echo");
    assert_eq!(call(&tasks[4], ([10, 0, 1, 12], 80)).1, "t2");
    assert!(is_shut(&tasks[3], ([10, 0, 1, 12], 80)) && is_shut(&tasks[4], (six([10, 0, 1, 12]), 80)));
    serve(&lab.outside, 80, "outside");
    assert_eq!(call(&tasks[3], ([192, 0, 2, 100], 80)).1, "outside");
}
