//! Offloads, ciphers and packet sizes between two hosts, with the kernel as the judge of every packet.

use crate::lab::{self, FAR, Lab, connect, echo, greet_udp, inside, run_in};
use nix::sys::socket::{getsockopt, setsockopt, sockopt};
use std::io::{self, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use swarm_model::fabric::Offloads;

/// One write that the kernel is to cut into datagrams; they must arrive as those.
fn row_of_datagrams(from: &Path, to: &Path) {
    let [sender, receiver] = [from, to].map(|netns| inside(netns, || UdpSocket::bind("0.0.0.0:7000").expect("bound")));
    receiver.set_read_timeout(Some(lab::CONNECT)).expect("set");
    setsockopt(&sender, sockopt::UdpGsoSegment, &1001).expect("set");
    let row: Vec<u8> = (0..20_500).map(|at| (at % 251) as u8).collect();
    sender.send_to(&row, SocketAddr::from((FAR, 7000))).expect("sent");
    for datagram in row.chunks(1001) {
        let mut got = [0; 4096];
        let bytes = receiver.recv(&mut got).expect("it came");
        assert_eq!(&got[..bytes], datagram);
    }
}

/// The namespace of network 1 on a host, and the names of the links to its containers.
fn network_of(lab: &Lab, host: u8) -> (std::path::PathBuf, Vec<String>) {
    let netns = lab.host(host).options.run_dir.join("netns/net-1");
    let links = run_in(&netns, "ip -brief link");
    (netns, links.lines().filter(|line| line.starts_with('c')).map(|line| line[..13].to_owned()).collect())
}

/// How many the tunnel's device of network 1 has had on a host; `way` is `rx` or `tx`.
fn frames(lab: &Lab, host: u8, way: &str) -> u64 {
    let shown = run_in(&network_of(lab, host).0, "ip -json -stats link show ovl0");
    let shown: serde_json::Value = serde_json::from_str(&shown).expect("JSON");
    shown[0]["stats64"][way]["packets"].as_u64().expect("a counter")
}

#[tokio::test(flavor = "multi_thread")]
async fn checksums_are_right_whichever_offloads_a_host_has() {
    let mut lab = Lab::new(2).await;
    let (near, far) = lab.two_tasks().await;
    // A partial checksum is believed. These links complete it, as a card would, and the containers verify it.
    for (host, task) in [(1, &near), (2, &far)] {
        let (network, links) = network_of(&lab, host);
        run_in(&network, &format!("ethtool -K {} tx off", links[0]));
        run_in(task, "ethtool -K eth0 rx off");
    }
    let (all, none) = (Offloads::ALL, Offloads::default());
    for offloads in [all, none, Offloads { tso: true, gro: true, ..none }, Offloads { tso: false, gro: false, ..all }] {
        lab.hosts[0].options.offloads = offloads;
        lab.restart(1).await;
        echo(&connect(&near, FAR), 2 << 20);
        row_of_datagrams(&near, &far);
        greet_udp(&near, (FAR.into(), 80), &[7; 1900]).expect("fragments pass");
        let told = lab.status_when(1, |_| true).await.offloads;
        // Older kernels lack these.
        let (uso, big_tcp) = (told.uso && offloads.uso, told.big_tcp && offloads.big_tcp);
        assert_eq!(told, Offloads { uso, big_tcp, big_tso: told.big_tso && offloads.big_tso, ..offloads });
    }
    for task in [&near, &far] {
        let counted = run_in(task, "nstat -as *CsumErrors IpInHdrErrors");
        assert_eq!(counted.trim(), "#kernel", "TCP has hidden it by sending again");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_kernel_handles_many_packets_of_a_stream_as_one() {
    let mut lab = Lab::new(2).await;
    // Or they would pass the device by.
    lab.hosts[0].options.offloads.big_tso = false;
    lab.restart(1).await;
    let (near, far) = lab.two_tasks().await;
    // In one direction only, so that no acknowledgments are counted.
    let listener = inside(&far, || TcpListener::bind("0.0.0.0:7000").expect("bound"));
    let mut stream = inside(&near, || TcpStream::connect(SocketAddr::from((FAR, 7000))).expect("connected"));
    std::thread::spawn(move || stream.write_all(&vec![0; 8 << 20]));
    assert_eq!(io::copy(&mut listener.accept().expect("called").0, &mut io::sink()).expect("read"), 8 << 20);
    for (host, way) in [(1, "tx"), (2, "rx")] {
        let frames = frames(&lab, host, way);
        assert!((8 << 20) / frames > 3 * 1420, "{way}: {frames} frames");
    }
    assert!(run_in(&network_of(&lab, 2).0, "ip link show ovl0").contains("noqueue"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_of_datagrams_stays_one_frame_where_the_kernel_has_uso() {
    let mut lab = Lab::new(2).await;
    let (near, far) = lab.two_tasks().await;
    lab.lanes(1).await;
    let before = frames(&lab, 2, "rx");
    row_of_datagrams(&near, &far);
    let has_uso = lab.status_when(2, |_| true).await.offloads.uso;
    assert_eq!(frames(&lab, 2, "rx") - before, if has_uso { 1 } else { 21 });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_goes_on_when_the_cipher_changes_and_when_a_daemon_has_lost_its_keys() {
    let mut lab = Lab::new(2).await;
    let stream = connect(&lab.two_tasks().await.0, FAR);
    lab.use_aes_gcm(true).await;
    echo(&stream, 1 << 20);
    lab.restart(2).await;
    echo(&stream, 1 << 20);
    for wanted in [true, false] {
        lab.use_aes_gcm(wanted).await;
        echo(&stream, 1 << 20);
    }
}

/// Both hosts have links of 9000 bytes; the switch between them takes `switch`, and drops more without a word.
async fn jumbo_frames(switch: u32) -> (Lab, std::path::PathBuf) {
    let mut lab = Lab::new(2).await;
    for host in &lab.hosts {
        run_in(&host.netns, "ip link set eth0 mtu 9000");
        // Or rows of datagrams would cross the switch as one, whatever their size.
        run_in(&host.netns, "ethtool -K eth0 tx-udp-segmentation off");
        run_in(&lab.bridge, &format!("ip link set p{} mtu {switch}", host.index));
    }
    let near = lab.two_tasks().await.0;
    (lab, near)
}

#[tokio::test(flavor = "multi_thread")]
async fn jumbo_frames_are_used_where_the_path_has_them() {
    let (lab, near) = jumbo_frames(9000).await;
    lab.status_when(1, |status| status.peers.values().all(|peer| peer.path_mtu == Some(8920))).await;
    let stream = connect(&near, FAR);
    echo(&stream, 1 << 20);
    assert!(getsockopt(&stream, sockopt::TcpMaxSeg).expect("told") > 8800);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_path_that_is_narrower_in_silence_is_found_and_tcp_is_told() {
    let (lab, near) = jumbo_frames(1400).await;
    let before = connect(&near, FAR);
    for host in [1, 2] {
        // A bridge leaves 4 bytes for the tag of a VLAN.
        lab.status_when(host, |status| status.networks.values().all(|net| (1320..=1324).contains(&net.mtu))).await;
    }
    let after = connect(&near, FAR);
    assert!(getsockopt(&after, sockopt::TcpMaxSeg).expect("told") <= 1324 - 40);
    echo(&after, 1 << 20);
    echo(&before, 1 << 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_of_the_other_hosts_gateway_reaches_the_sender() {
    let mut lab = Lab::new(2).await;
    let socket = inside(&lab.two_tasks().await.0, || UdpSocket::bind("0.0.0.0:0")).expect("bound");
    setsockopt(&socket, sockopt::Ipv4RecvErr, &true).expect("set");
    socket.connect(SocketAddr::from((FAR, 80))).and(socket.set_read_timeout(Some(lab::PATIENCE))).expect("set");
    // Each host is one hop.
    for (hops, error) in [(3, None), (2, Some(std::io::ErrorKind::HostUnreachable))] {
        socket.set_ttl(hops).and(socket.send(b"x")).expect("sent");
        assert_eq!(socket.recv(&mut [0; 64]).err().map(|error| error.kind()), error);
    }
}
