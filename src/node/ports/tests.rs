use super::*;
use crate::trust::testing::TestCluster;

#[test]
fn only_an_offset_beyond_the_round_trip_is_skew() {
    assert_eq!([900, 1000, 1400, 1500, 4500].map(|peer| skew(peer, 1000, 1500)), [-100, 0, 0, 0, 3000]);
}

#[tokio::test]
async fn the_listener_sees_its_own_probe_at_the_port_it_was_sent_to() {
    for loopback in [IpAddr::from(Ipv4Addr::LOCALHOST), Ipv6Addr::LOCALHOST.into()] {
        let sockets = [(); 3].map(|()| std::net::UdpSocket::bind((loopback, 0)).unwrap());
        let own = sockets.each_ref().map(|socket| socket.local_addr().unwrap());
        let probe = new_probe();
        let mut listener = Listener::open(own, probe).expect("this test runs as root");
        let mut similar = probe;
        similar[15] ^= 1;
        for (port, payload) in [(0, new_probe()), (1, probe), (2, similar)] {
            send_probe(loopback, own[port], &payload).await.unwrap();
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
