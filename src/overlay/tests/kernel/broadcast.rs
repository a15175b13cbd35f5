//! Subnet prefixes on interfaces, and broadcast and multicast between the containers of one host.

use crate::lab::{INGRESS, Lab, PATIENCE, call, inside, run, run_in, six, wait};
use socket2::SockRef;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use swarm_model::model::{EndpointMode, Policy, PolicyRule};
use swarm_model::{ServiceId, TaskId};

const GROUP: Ipv4Addr = Ipv4Addr::new(239, 1, 2, 3);
const GROUP6: Ipv6Addr = Ipv6Addr::new(0xff05, 0, 0, 0, 0, 0, 0, 7);
const IPV4: [&str; 3] = ["239.1.2.3", "255.255.255.255", "10.0.1.255"];
const ALL: [&str; 5] = ["239.1.2.3", "255.255.255.255", "10.0.1.255", "ff05::7", "ff02::1"];
const NONE: [&str; 0] = [];

fn at(last: u8) -> [u8; 4] {
    [10, 0, 1, last]
}

async fn dual_stack() -> Lab {
    let mut lab = Lab::new(1).await;
    lab.network(1, false);
    lab.add_subnet(1, "fd0a:1::/64");
    lab
}

/// The kernel adds it a moment after an interface comes up.
fn await_link_local(netns: &Path) {
    wait("a link-local address", || run_in(netns, "ip -6 address show dev eth0 -tentative").find("fe80::"));
}

/// A dual-stack socket that has joined the groups on `eth0`.
fn listen(netns: &Path, port: u16) -> UdpSocket {
    await_link_local(netns);
    inside(netns, || {
        let socket = UdpSocket::bind(("::", port)).expect("bound");
        let index = nix::net::if_::if_nametoindex("eth0").expect("an interface");
        let interface = socket2::InterfaceIndexOrAddress::Index(index);
        SockRef::from(&socket).join_multicast_v4_n(&GROUP, &interface).expect("joined");
        socket.join_multicast_v6(&GROUP6, index).expect("joined");
        socket.set_read_timeout(Some(PATIENCE)).expect("set");
        socket
    })
}

/// Sends each destination its own address as text, padded to `bytes`, with the default TTL: 1 for multicast.
fn send(netns: &Path, from: &str, destinations: &[&str], port: u16, bytes: usize) {
    if destinations.iter().any(|to| to.contains(':')) {
        await_link_local(netns);
    }
    inside(netns, || {
        for to in destinations {
            let socket = UdpSocket::bind((if to.contains(':') { "::" } else { from }, 0)).expect("bound");
            socket.set_broadcast(true).expect("set");
            socket.send_to(format!("{to:bytes$}").as_bytes(), (*to, port)).expect(to);
        }
    });
}

/// Asserts that exactly these datagrams arrive.
#[track_caller]
fn assert_receives(socket: &UdpSocket, expected: &[&str]) {
    let mut buffer = [0; 8000];
    let mut next = || socket.recv(&mut buffer).map(|bytes| String::from_utf8_lossy(&buffer[..bytes]).trim().to_owned());
    let mut got: Vec<_> = expected.iter().map_while(|_| next().ok()).collect();
    socket.set_nonblocking(true).expect("set");
    got.extend(std::iter::from_fn(|| next().ok()));
    socket.set_nonblocking(false).expect("set");
    let mut expected = expected.to_vec();
    got.sort();
    expected.sort_unstable();
    assert_eq!(got, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interface_shows_its_prefix_and_peers_are_still_routed() {
    let mut lab = dual_stack().await;
    lab.network(INGRESS, false);
    let a = lab.attach(1, 1, &[(INGRESS, [10, 0, INGRESS, 5]), (1, at(5))]).await;
    let b = lab.task(2, 1, &[(1, at(6))]).await;
    lab.apply().await;
    let shown = run_in(&a.netns, "ip -o address");
    for expected in ["10.0.9.5/24 brd 10.0.9.255", "10.0.1.5/24 brd 10.0.1.255", "fd0a:1::5/64"] {
        assert!(shown.contains(expected), "{shown}");
    }
    assert_eq!(call(&a.netns, (at(6), 80)).2, IpAddr::from(at(5)));
    assert_eq!(call(&a.netns, (six(at(6)), 80)).2, six(at(5)));
    assert!(a.hosts.contains("10.0.1.5\tbox") && !a.hosts.contains("10.0.9.5"), "{}", a.hosts);
    // The default route leads to the ingress network, where nobody would receive these.
    let socket = listen(&b, 4000);
    send(&a.netns, "0.0.0.0", &IPV4, 4000, 0);
    assert_receives(&socket, &IPV4);
}

#[tokio::test(flavor = "multi_thread")]
async fn broadcast_and_multicast_reach_each_container_of_the_network_once_and_no_other() {
    let mut lab = dual_stack().await;
    lab.network_at(2, 1, false);
    lab.add_subnet(2, "fd0a:1::/64");
    let mut all: Vec<PathBuf> = Vec::new();
    for (network, last) in [(1, 5), (1, 6), (1, 7), (2, 8)] {
        all.push(lab.attach(1, last.into(), &[(network, at(last))]).await.netns);
    }
    lab.apply().await;
    let sockets: Vec<_> = all.iter().map(|netns| listen(netns, 4000)).collect();
    let host = listen(&lab.host(1).netns, 4000);
    // The second size is sent in fragments.
    for bytes in [0, 5000] {
        send(&all[0], "0.0.0.0", &ALL, 4000, bytes);
        // The sender's own come from its kernel.
        sockets[..3].iter().for_each(|socket| assert_receives(socket, &ALL));
        [&sockets[3], &host].into_iter().for_each(|socket| assert_receives(socket, &NONE));
    }

    // A container goes, another takes its address, and the daemon restarts.
    lab.host(1).fabric().detach(TaskId(6)).await.expect("detached");
    let successor = listen(&lab.attach(1, 16, &[(1, at(6))]).await.netns, 4000);
    for restarts in [false, true] {
        if restarts {
            lab.restart(1).await;
        }
        lab.apply().await;
        send(&all[0], "0.0.0.0", &ALL, 4000, 0);
        [&successor, &sockets[2]].into_iter().for_each(|socket| assert_receives(socket, &ALL));
        assert_receives(&sockets[1], &NONE);
    }

    run_in(&all[0], "ip address add 10.0.1.99/32 dev eth0");
    send(&all[0], "10.0.1.99", &IPV4, 4000, 0);
    send(&all[0], "10.0.1.5", &IPV4[..1], 4000, 0);
    assert_receives(&successor, &IPV4[..1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_receiver_gets_only_what_its_policy_allows() {
    let mut lab = dual_stack().await;
    let mut all = Vec::new();
    for (id, name) in [(1, "db"), (2, "web"), (3, "other"), (4, "open")] {
        lab.service(id.into(), name, EndpointMode::Vip, &[], Vec::new());
        lab.endpoint(id.into(), id.into(), 1, &[(1, at(10 + id))]);
        all.push(lab.attach(1, id.into(), &[(1, at(10 + id))]).await.netns);
    }
    let (from, ports) = (vec!["web".parse().expect("a name")], vec!["4000/udp".parse().expect("a port")]);
    lab.state.services[&ServiceId(1)].policy = Some(Policy { allow: vec![PolicyRule { from, ports, to: Vec::new() }] });
    lab.apply().await;
    // Not ff02::1: it is sent from a link-local address, which belongs to no service.
    for (sender, port, allowed) in [(2, 4000, &NONE[..]), (1, 4001, &NONE[..]), (1, 4000, &ALL[..4])] {
        let (db, open) = (listen(&all[0], port), listen(&all[3], port));
        send(&all[sender], "0.0.0.0", &ALL, port, 0);
        assert_receives(&open, &ALL);
        assert_receives(&db, allowed);
    }
}

/// Runs itself again with an `nft` that rejects `dup`, as a kernel without the module does.
#[tokio::test(flavor = "multi_thread")]
async fn a_kernel_without_dup_loses_nothing_else() {
    const INNER: &str = "OVERLAY_TEST_WITHOUT_DUP";
    if std::env::var_os(INNER).is_none() {
        let (dir, real) = (tempfile::tempdir().expect("a directory"), run("which nft"));
        let script = format!("#!/bin/sh\nsed 's/ dup to / unsupported /' | {} \"$@\"\n", real.trim());
        let nft = dir.path().join("nft");
        std::fs::write(&nft, script).expect("written");
        std::fs::set_permissions(&nft, std::fs::Permissions::from_mode(0o755)).expect("set");
        let path = format!("{}:{}", dir.path().display(), std::env::var("PATH").expect("a PATH"));
        let mut test = std::process::Command::new(std::env::current_exe().expect("a path"));
        let output = test.arg("a_kernel_without_dup").env(INNER, "1").env("PATH", path).output().expect("started");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && text.contains("1 passed"), "{text}");
        return;
    }
    let mut lab = dual_stack().await;
    lab.service(1, "web", EndpointMode::Vip, &[(1, at(2))], Vec::new());
    let (a, b) = (lab.attach(1, 1, &[(1, at(5))]).await.netns, lab.task(2, 1, &[(1, at(6))]).await);
    lab.apply().await;
    let socket = listen(&b, 4000);
    send(&a, "0.0.0.0", &ALL, 4000, 0);
    assert_eq!(call(&a, (at(2), 80)).1, "t2");
    assert_receives(&socket, &NONE);
}
