//! What happens to hosts and between them, and a connection that outlives it.

use crate::lab::{self, FAR, Lab, NEAR, connect, echo, greet, inside, run_in, wait};
use overlay::keys;
use rand::{RngExt, SeedableRng};
use std::net::{SocketAddr, UdpSocket};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use swarm_model::model::EndpointMode;
use swarm_model::{NodeId, TaskId};

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_comes_back_with_a_new_key() {
    let mut lab = Lab::new(2).await;
    let stream = connect(&lab.two_tasks().await.0, FAR);
    let key = keys::generate();
    lab.state.peers.get_mut(&NodeId(2)).expect("a peer").wireguard_key = keys::public_key(&key);
    lab.hosts[1].options.wireguard_private_key = key;
    let before = lab.status_when(1, |_| true).await.drops.foreign;
    lab.restart(2).await;
    // It is nobody until the managers tell of the key.
    lab.status_when(1, |status| status.drops.foreign > before).await;
    lab.apply().await;
    echo(&stream, 1 << 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_with_a_new_address_is_followed_before_any_manager_knows() {
    let mut lab = Lab::new(2).await;
    let stream = connect(&lab.two_tasks().await.1, NEAR);
    for (last, aes_gcm) in [(22, false), (23, true)] {
        lab.use_aes_gcm(aes_gcm).await;
        run_in(&lab.host(2).netns, "ip address flush eth0");
        run_in(&lab.host(2).netns, &format!("ip address add 192.0.2.{last}/24 dev eth0"));
        echo(&stream, 1 << 20);
        let peers = lab.status_when(1, |_| true).await.peers;
        assert_eq!(peers[&NodeId(2)].endpoint, SocketAddr::from(([192, 0, 2, last], 4789)));
    }
}

/// Garbage for the data port of host 2.
struct Flood(SyncSender<()>, JoinHandle<u64>);

impl Flood {
    fn begin(lab: &Lab, socket: UdpSocket) -> Self {
        let (garbage, to, (lasts, is_over)) = (lab.garbage(2), (lab.host(2).addr(), 4789), sync_channel(0));
        let flood = move || {
            let mut sent = 0;
            while is_over.recv_timeout(Duration::from_millis(1)) == Err(RecvTimeoutError::Timeout) {
                for datagram in garbage.iter().cycle().take(4 * garbage.len()) {
                    socket.send_to(datagram, to).expect("sent");
                    sent += 1;
                }
            }
            sent
        };
        Self(lasts, std::thread::spawn(flood))
    }

    /// Returns the number of its datagrams.
    fn end(self) -> u64 {
        drop(self.0);
        self.1.join().expect("it has lasted")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_flood_of_a_stranger_ends_in_the_kernel_is_counted_and_hides_no_peer_that_moves() {
    let mut lab = Lab::new(2).await;
    let stream = connect(&lab.two_tasks().await.0, FAR);
    // The last column of the socket's line, whose port is in hexadecimal.
    let kernel_drops = || {
        let sockets = run_in(&lab.host(2).netns, "cat /proc/net/udp");
        let line = sockets.lines().find(|line| line.contains(":12B5 ")).expect("it is bound");
        line.split_whitespace().last().and_then(|drops| drops.parse::<u64>().ok()).expect("a number")
    };
    let flood = Flood::begin(&lab, inside(&lab.outside, || UdpSocket::bind("0.0.0.0:0").expect("bound")));
    wait("the kernel drops it", || (kernel_drops() > 5000).then_some(()));
    echo(&stream, 1 << 20);
    run_in(&lab.host(1).netns, "ip address flush eth0");
    run_in(&lab.host(1).netns, "ip address add 192.0.2.21/24 dev eth0");
    echo(&stream, 1);
    let peers = lab.status_when(2, |_| true).await.peers;
    assert_eq!(peers[&NodeId(1)].endpoint, SocketAddr::from(([192, 0, 2, 21], 4789)));
    let sent = flood.end();
    // Not all: on a slow machine the socket may have run over before it had a filter.
    lab.status_when(2, |status| status.drops.foreign > sent / 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn under_a_flood_of_garbage_and_initiations_data_goes_on_and_a_peer_gets_a_session() {
    let mut lab = Lab::new(2).await;
    let stream = connect(&lab.two_tasks().await.0, FAR);
    // From the address of a peer, as anybody can write it: that of a stranger would get no answer at all.
    let socket = inside(&lab.host(1).netns, || UdpSocket::bind("0.0.0.0:0").expect("bound"));
    socket.connect((lab.host(2).addr(), 4789)).and(socket.set_read_timeout(Some(lab::PATIENCE))).expect("set");
    let flood = Flood::begin(&lab, socket.try_clone().expect("cloned"));
    let mut answer = [0; 148];
    assert_eq!((socket.recv(&mut answer).expect("it is under load"), answer[0]), (64, 3), "a cookie, and nothing else");
    echo(&stream, 4 << 20);
    lab.restart(1).await;
    echo(&stream, 4 << 20);
    flood.end();
    let status = lab.status_when(2, |status| status.drops.foreign > 1000).await;
    assert_eq!(status.peers[&NodeId(1)].endpoint, SocketAddr::from((lab.host(1).addr(), 4789)));
}

/// Passes datagrams between hosts 1 and 2, 50 ms late, and one in twenty not at all.
fn bad_line(lab: &Lab) -> SocketAddr {
    let socket = inside(&lab.outside, || UdpSocket::bind("192.0.2.100:4789").expect("bound"));
    let (at, sender) = (socket.local_addr().expect("address"), socket.try_clone().expect("cloned"));
    let [one, two] = [1, 2].map(|host| SocketAddr::from((lab.host(host).addr(), 4789)));
    let (line, end_of_line) = sync_channel(4096);
    std::thread::spawn(move || {
        let (mut buffer, mut dice) = ([0; 2048], rand::rngs::StdRng::seed_from_u64(1));
        while let Ok((bytes, from)) = socket.recv_from(&mut buffer) {
            if !dice.random_ratio(1, 20) {
                let to = if from == one { two } else { one };
                line.send((Instant::now(), buffer[..bytes].to_vec(), to)).expect("it has an end");
            }
        }
    });
    std::thread::spawn(move || {
        for (came, datagram, to) in end_of_line {
            std::thread::sleep(Duration::from_millis(50).saturating_sub(came.elapsed()));
            // The hosts go before this thread does.
            let _ = sender.send_to(&datagram, to);
        }
    });
    at
}

#[tokio::test(flavor = "multi_thread")]
async fn loss_and_delay_change_no_byte_and_are_no_narrow_path() {
    let mut lab = Lab::new(2).await;
    let line = bad_line(&lab);
    lab.hosts.iter().for_each(|host| lab.state.peers[&host.node()].endpoint = line);
    let stream = connect(&lab.two_tasks().await.0, FAR);
    for aes_gcm in [false, true] {
        lab.use_aes_gcm(aes_gcm).await;
        echo(&stream, 150_000);
    }
    let status = lab.status_when(1, |status| status.peers[&NodeId(2)].path_mtu.is_some()).await;
    assert_eq!((status.peers[&NodeId(2)].path_mtu, status.peers[&NodeId(2)].endpoint), (Some(1420), line));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits for WireGuard's own clock, five minutes: `make soak` runs it"]
async fn keys_are_renewed_under_load_and_a_partition_outlasts_every_session() {
    let mut lab = Lab::new(2).await;
    let stream = connect(&lab.two_tasks().await.0, FAR);
    lab.use_aes_gcm(true).await;
    let session = async || lab.status_when(1, |_| true).await.peers[&NodeId(2)].last_handshake;
    let (begin, pause) = (Instant::now(), Duration::from_millis(20));
    while session().await.expect("no moment without one") + Duration::from_secs(60) > begin.elapsed() {
        echo(&stream, 10_000);
        tokio::time::sleep(pause).await;
    }
    lab.status_when(1, |status| status.peers[&NodeId(2)].aes_gcm == overlay::has_aes()).await;
    run_in(&lab.bridge, "ip link set p2 nomaster");
    // Longer than a key lives, and than boringtun goes on asking.
    tokio::time::sleep(Duration::from_secs(190)).await;
    assert_eq!(session().await, None);
    run_in(&lab.bridge, "ip link set p2 master br0");
    lab.status_when(1, |status| status.peers[&NodeId(2)].last_handshake.is_some()).await;
    echo(&stream, 1 << 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_endpoints_are_replaced_around_a_connection_within_ten_seconds() {
    let mut lab = Lab::new(2).await;
    lab.network(1, false);
    lab.state.networks[&lab::network_id(1)].subnet = "10.0.0.0/16".parse().expect("a subnet");
    let near = lab.task(1, 1, &[(1, NEAR)]).await;
    lab.task(2, 2, &[(1, FAR)]).await;
    // A hundred services of ten tasks; the third byte of an address counts the tasks of one.
    let task = |service: u8, number: u8| u128::from(service) * 100 + u128::from(number);
    let put = |lab: &mut Lab, service: u8, number: u8| {
        lab.endpoint(task(service, number), service.into(), 2, &[(1, [10, 0, number, service])]);
    };
    for service in 100..200 {
        lab.service(service.into(), &format!("s{service}"), EndpointMode::Vip, &[(1, [10, 0, 2, service])], Vec::new());
        (10..20).for_each(|number| put(&mut lab, service, number));
    }
    lab.apply().await;
    let (stream, begin) = (connect(&near, FAR), Instant::now());
    for number in 10..20 {
        for service in 100..200 {
            lab.state.endpoints.remove(&TaskId(task(service, number)));
            put(&mut lab, service, number + 10);
        }
        lab.apply().await;
        echo(&stream, 10_000);
    }
    assert!(begin.elapsed() < Duration::from_secs(10), "{:?}", begin.elapsed());
    for number in 20..30 {
        lab::serve(&lab.attach(2, task(150, number), &[(1, [10, 0, number, 150])]).await.netns, 80, "new");
    }
    assert!((0..10).all(|_| greet(&near, ([10, 0, 2, 150].into(), 80)).expect("a new one answers").0 == "new"));
}
