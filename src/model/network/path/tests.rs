use super::*;

const RELAY: NodeId = NodeId(7);

fn at(last: u8) -> SocketAddr {
    ([192, 0, 2, last], 4789).into()
}

/// Runs `path` for `seconds` while only the routes in `open` reply. Returns the number of probes.
fn run(path: &mut Path, now: &mut Mono, seconds: u32, open: &[Route]) -> usize {
    let mut count = 0;
    for _ in 0..seconds * 4 {
        *now = *now + Duration::from_millis(250);
        for probe in path.probes(*now, &|| vec![RELAY]) {
            count += 1;
            if open.contains(&probe.route) {
                path.reply(*now, probe.id);
            }
        }
    }
    count
}

#[test]
fn a_reachable_peer_costs_two_probes_a_minute_and_needs_no_tunnel() {
    let (mut path, mut now) = (Path::new(at(1), Location::default(), 0), Mono(0));
    assert_eq!(path.handshake_routes(now, &|| vec![RELAY]), [Route::Direct(at(1))]);
    assert_eq!(run(&mut path, &mut now, 60, &[Route::Direct(at(1))]), 2);
    assert!(!path.needs_tunnel() && path.can_relay(now));
}

#[test]
fn the_best_route_that_replies_is_used() {
    let location = Location { local: vec![at(2).ip()], ..Location::default() };
    let (mut path, mut now) = (Path::new(at(1), location, 0), Mono(0));
    let routes = [Route::Relay(RELAY), Route::Direct(at(1)), Route::Direct(at(2))];
    for count in [1, 2, 3, 2, 1] {
        run(&mut path, &mut now, 40, &routes[..count]);
        assert_eq!(path.route(), routes[count - 1]);
    }
}

#[test]
fn a_packet_from_elsewhere_changes_nothing_without_a_reply_from_there() {
    let (mut path, mut now) = (Path::new(at(1), Location::default(), 0), Mono(0));
    path.learn(now, Route::Direct(at(66)));
    path.reply(now, 12345);
    run(&mut path, &mut now, 60, &[]);
    assert_eq!((path.route(), path.round_trip(now)), (Route::Direct(at(1)), None));
    run(&mut path, &mut now, 6, &[Route::Direct(at(66))]);
    assert_eq!(path.route(), Route::Direct(at(66)));
}

#[test]
fn only_a_tunnel_address_names_a_node() {
    let node = NodeId(0xfe80 << 112 | 1);
    assert_eq!(tunnel_node(tunnel_address(node)), Some(node));
    assert_eq!(tunnel_node("[fe80::1%2]:1".parse().unwrap()), None);
    for message in [TunnelMessage::Datagram(node, b"abc"), TunnelMessage::Peers(vec![node, RELAY])] {
        assert_eq!(TunnelMessage::decode(&message.encode()), Some(message));
    }
}
