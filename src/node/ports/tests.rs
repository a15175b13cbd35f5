use super::*;
use crate::testing::TestCluster;

#[test]
fn only_an_offset_beyond_the_round_trip_is_skew() {
    assert_eq!([900, 1000, 1400, 1500, 4500].map(|peer| skew(peer, 1000, 1500)), [-100, 0, 0, 0, 3000]);
}

#[tokio::test]
async fn the_listener_sees_its_own_probe_at_the_port_it_was_sent_to() {
    for loopback in [IpAddr::from(Ipv4Addr::LOCALHOST), Ipv6Addr::LOCALHOST.into()] {
        if loopback.is_ipv6() && std::net::UdpSocket::bind((loopback, 0)).is_err() {
            continue;
        }
        let sockets = [(); 3].map(|()| std::net::UdpSocket::bind((loopback, 0)).unwrap());
        let own = sockets.each_ref().map(|socket| socket.local_addr().unwrap());
        let probe = new_probe();
        let mut listener = Listener::open(own, probe).expect("this test runs as root");
        let mut similar = probe;
        similar[15] ^= 1;
        for (port, payload) in [(0, new_probe()), (1, probe), (2, similar)] {
            send_probe(loopback, own[port], &payload).await.unwrap();
            sockets[port].set_read_timeout(Some(Duration::from_secs(60))).unwrap();
            // The raw socket gets its copy first.
            sockets[port].recv(&mut [0; 16]).unwrap();
        }
        assert_eq!(listener.poll(), [false, true, false], "{loopback}");
    }
}

#[tokio::test]
async fn a_control_port_answers_a_ping_without_a_certificate() {
    let endpoint = Endpoint::bind("127.0.0.1:0".parse().unwrap(), Some(TestCluster::new(1).manager(10))).unwrap();
    ping(endpoint.local_address().unwrap()).await.unwrap();
}

#[test]
fn a_peer_chooses_neither_the_prefix_nor_a_foreign_target() {
    let allows = |target: &str, remote: &str, is_gossiped: bool| {
        let addresses = [SocketAddr::new(target.parse().unwrap(), 53); 3];
        let hello = Hello { addresses, probe: new_probe() };
        hello.verify(remote.parse().unwrap(), is_gossiped.then_some(addresses)).is_ok()
    };
    assert!(allows("192.0.2.1", "::ffff:192.0.2.1", false) && allows("127.0.0.1", "127.0.0.1", false));
    assert!(allows("192.0.2.2", "192.0.2.1", true) && !allows("192.0.2.2", "192.0.2.1", false));
    for target in ["127.0.0.1", "::ffff:127.0.0.1", "::1", "0.0.0.0", "224.0.0.1", "ff02::1"] {
        assert!(!allows(target, "192.0.2.1", true), "{target}");
    }
    let own: SocketAddr = "192.0.2.1:53".parse().unwrap();
    assert!(Hello { addresses: [own; 3], probe: [0; 16] }.verify(own.ip(), None).is_err());
}

#[test]
fn one_peer_cannot_take_all_permits() {
    let served = Served::default();
    let held: Vec<_> = (0..SERVED_MAX).filter_map(|_| served.admit(NodeId(0))).collect();
    let others: Vec<_> = (1..100).filter_map(|node| served.admit(NodeId(node))).collect();
    assert_eq!((held.len(), others.len()), (SERVED_PER_PEER_MAX, SERVED_MAX - SERVED_PER_PEER_MAX));
    drop(held);
    assert!(served.admit(NodeId(0)).is_some());
}
