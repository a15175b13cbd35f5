//! A shard whose peer is a plain WireGuard, played by the test; its device is one end of a pair of sockets.

use super::*;
use crate::shard::lanes::Lanes;
use crate::shard::offload::VNET_BYTES;
use crate::shard::packet::{HEADER_BYTES, Header};
use crate::shard::peer::kind;
use crate::shard::socket;
use crate::tun::Tun;
use boringtun::noise::{Tunn, TunnResult};
use nix::sys::eventfd::EfdFlags;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;
use swarm_model::fabric::{FabricPeer, PeerStatus};
use swarm_model::model::Subnet;
use x25519_dalek::{PublicKey, StaticSecret};

/// Less than boringtun's own 5 s between two initiations.
const WAIT: Duration = Duration::from_secs(4);
const NETWORK: u32 = 7;
/// The last bytes of the addresses of a task here, of one at the peer and of one at a third host.
const OURS: u8 = 2;
const THEIRS: u8 = 3;
const OTHERS: u8 = 4;

struct Stage {
    paths: Paths,
    at: SocketAddr,
    peer: Tunn,
    wire: UdpSocket,
    device: UnixDatagram,
}

fn wire() -> UdpSocket {
    socket::bind(SocketAddr::from(([127, 0, 0, 1], 0))).expect("bound")
}

fn packet(src: u8, dst: u8) -> [u8; 29] {
    [0x45, 0, 0, 29, 0, 0, 0x40, 0, 64, 17, 0, 0, 10, 0, 0, src, 10, 0, 0, dst, 0, 1, 0, 2, 0, 9, 0, 0, 42]
}

fn sent(result: TunnResult<'_>) -> Vec<u8> {
    let TunnResult::WriteToNetwork(datagram) = result else { panic!("nothing to send: {result:?}") };
    datagram.to_vec()
}

fn initiation(peer: &mut Tunn) -> Vec<u8> {
    sent(peer.format_handshake_initiation(&mut [0; 148], true))
}

fn until<T>(paths: &mut Paths, mut done: impl FnMut(&Paths) -> Option<T>) -> T {
    let end = Instant::now() + WAIT;
    loop {
        if let Some(done) = done(paths) {
            return done;
        }
        assert!(Instant::now() < end, "in vain: {:?}", paths.counters());
        paths.turn().expect("epoll");
    }
}

fn heard(paths: &mut Paths, at: &UdpSocket) -> Vec<u8> {
    let mut buffer = [0; 2048];
    let bytes = until(paths, |_| at.recv(&mut buffer).ok());
    buffer[..bytes].to_vec()
}

impl Stage {
    fn new() -> Self {
        let wake = Arc::new(EventFd::from_value_and_flags(0, EfdFlags::EFD_NONBLOCK).expect("eventfd"));
        let (ours, wire) = (wire(), wire());
        let [at, endpoint] = [&ours, &wire].map(|socket| socket.local_addr().expect("address"));
        let (key, peer_key) = ([1; 32], StaticSecret::from([2; 32]));
        let role = Role::First(Lanes::new(UnixDatagram::unbound().expect("a socket")));
        let mut paths = Paths::new(ours, Identity::new(key, 0), role, Offloads::ALL, wake).expect("a shard");
        let wireguard_key = PublicKey::from(&peer_key).to_bytes();
        let peer = FabricPeer { name: "peer".into(), endpoint, wireguard_key, aes_gcm: false, location: None };
        paths.command(Command::Peer { slot: 0, node: swarm_model::NodeId(0), peer });
        let (device, other_end) = UnixDatagram::pair().expect("sockets");
        device.set_nonblocking(true).and(other_end.set_nonblocking(true)).expect("set");
        let tun = Tun { file: OwnedFd::from(other_end).into(), detached: None, offloads: Offloads::ALL };
        let subnet = "10.0.0.0/24".parse().expect("a subnet");
        paths.command(Command::Network { overlay_id: NETWORK, tun, subnets: vec![Subnet::of(subnet)], flows: None });
        let changes = vec![([10, 0, 0, THEIRS].into(), Some(0)), ([10, 0, 0, OTHERS].into(), Some(1))];
        paths.command(Command::Routes { overlay_id: NETWORK, changes });
        let peer = Tunn::new(peer_key, PublicKey::from(&StaticSecret::from(key)), None, None, 1, None);
        Self { paths, at, peer, wire, device }
    }

    fn heard(&mut self) -> Vec<u8> {
        heard(&mut self.paths, &self.wire)
    }

    fn send(&self, datagram: &[u8]) {
        self.wire.send_to(datagram, self.at).expect("sent");
    }

    /// The peer's answer to what it hears next.
    fn answer(&mut self) -> Vec<u8> {
        let datagram = self.heard();
        sent(self.peer.decapsulate(None, &datagram, &mut [0; 2048]))
    }

    fn shake_hands(&mut self) {
        let response = self.answer();
        self.send(&response);
        // On a slow machine it has called again meanwhile.
        let keepalive = (0..3).map(|_| self.heard()).find(|heard| kind::of(heard) == kind::DATA).expect("a session");
        assert!(matches!(self.peer.decapsulate(None, &keepalive, &mut [0; 2048]), TunnResult::Done));
    }

    fn sealed(&mut self, overlay_id: u32, src: u8) -> Vec<u8> {
        let mut plain = [&[0; HEADER_BYTES][..], &packet(src, OURS)].concat();
        Header::Packet { overlay_id, partial: true }.write(&mut plain);
        sent(self.peer.encapsulate(&plain, &mut [0; 2048]))
    }

    /// More initiations of a stranger than the shard looks at in a second. Without a turn, whose tick would end the load.
    fn flood(&mut self, from: &UdpSocket) {
        let datagram =
            initiation(&mut Tunn::new([7; 32].into(), Identity::new([1; 32], 0).public, None, None, 1, None));
        for _ in 0..3 * Identity::HANDSHAKES_PER_SECOND {
            self.paths.router.receive(&mut datagram.to_vec(), from.local_addr().expect("address"));
        }
    }

    fn peer_when(&mut self, done: impl Fn(&PeerStatus) -> bool) -> PeerStatus {
        until(&mut self.paths, |paths| paths.counters().peers.remove(&0).filter(&done))
    }
}

#[test]
fn an_answer_that_is_proven_moves_the_endpoint_and_a_flood_of_replays_does_not() {
    let mut stage = Stage::new();
    let response = stage.answer();
    let (moved, thief) = (wire(), wire());
    let address = moved.local_addr().expect("address");
    moved.send_to(&response, stage.at).expect("sent");
    stage.peer_when(|peer| peer.endpoint == address);
    for _ in 0..3 * Identity::HANDSHAKES_PER_SECOND {
        thief.send_to(&response, stage.at).expect("sent");
    }
    // It was asked for a cookie: the shard is under load, and has looked at what it sent.
    assert_eq!(kind::of(&heard(&mut stage.paths, &thief)), kind::COOKIE);
    assert_eq!(stage.paths.counters().peers[&0].endpoint, address);
}

#[test]
fn under_load_an_initiation_is_answered_with_a_cookie_and_taken_with_it() {
    let mut stage = Stage::new();
    stage.shake_hands();
    let flood = wire();
    stage.flood(&flood);
    stage.paths.router.outbox.flush();
    assert_eq!(kind::of(&heard(&mut stage.paths, &flood)), kind::COOKIE);
    // From elsewhere than the session's own datagrams go.
    let caller = wire();
    for expected in [kind::COOKIE, kind::RESPONSE] {
        stage.paths.router.receive(&mut initiation(&mut stage.peer), caller.local_addr().expect("address"));
        stage.paths.router.outbox.flush();
        let answer = heard(&mut stage.paths, &caller);
        assert_eq!(kind::of(&answer), expected);
        stage.peer.decapsulate(None, &answer, &mut [0; 2048]);
    }
}

#[test]
fn a_flood_from_where_no_peer_is_makes_no_load_and_a_peer_may_call_from_there_once_it_is_over() {
    let mut stage = Stage::new();
    let far = socket::bind(SocketAddr::from(([127, 0, 0, 2], 0))).expect("bound");
    stage.flood(&far);
    for caller in [&wire(), &far] {
        stage.paths.router.receive(&mut initiation(&mut stage.peer), caller.local_addr().expect("address"));
        stage.paths.router.tick(Instant::now());
        stage.paths.router.outbox.flush();
        assert_eq!(kind::of(&heard(&mut stage.paths, caller)), kind::RESPONSE);
    }
}

#[test]
fn a_session_outlives_the_news_of_another_port_only_if_it_was_made_from_there() {
    let mut stage = Stage::new();
    let (response, moved) = (stage.answer(), wire());
    moved.send_to(&response, stage.at).expect("sent");
    stage.peer_when(|peer| peer.last_handshake.is_some());
    let known = stage.paths.router.peers.by_slot[&0].known.clone();
    for (socket, stays) in [(&moved, true), (&wire(), false)] {
        let peer = FabricPeer { endpoint: socket.local_addr().expect("address"), ..known.clone() };
        stage.paths.command(Command::Peer { slot: 0, node: swarm_model::NodeId(0), peer });
        assert_eq!(stage.paths.counters().peers[&0].last_handshake.is_some(), stays);
    }
}

#[test]
fn an_initiation_from_elsewhere_is_answered_and_moves_nothing() {
    let mut stage = Stage::new();
    stage.shake_hands();
    let thief = wire();
    thief.send_to(&initiation(&mut stage.peer), stage.at).expect("sent");
    assert_eq!(kind::of(&heard(&mut stage.paths, &thief)), kind::RESPONSE);
    assert_eq!(stage.paths.counters().peers[&0].endpoint, stage.wire.local_addr().expect("address"));
}

#[test]
fn a_lost_initiation_is_repeated_soon_and_what_has_waited_follows() {
    let mut stage = Stage::new();
    stage.device.send(&[&[0; VNET_BYTES][..], &packet(OURS, THEIRS)].concat()).expect("sent");
    assert_eq!(kind::of(&stage.heard()), kind::INITIATION);
    stage.shake_hands();
    let (datagram, mut plain) = (stage.heard(), [0; 2048]);
    let opened = stage.peer.decapsulate(None, &datagram, &mut plain);
    assert!(matches!(opened, TunnResult::WriteToTunnelV4(plain, _) if plain.ends_with(&packet(OURS, THEIRS))));
}

#[test]
fn of_all_that_follows_a_good_packet_and_is_none_nothing_is_delivered_and_each_is_counted() {
    let mut stage = Stage::new();
    stage.shake_hands();
    let good = stage.sealed(NETWORK, THEIRS);
    let mut changed = stage.sealed(NETWORK, THEIRS);
    changed[40] ^= 1;
    let too_long = [changed.clone(), vec![0; 20_000]].concat();
    let lies = [(NETWORK + 1, THEIRS), (NETWORK, OTHERS), (NETWORK, 99)].map(|(id, src)| stage.sealed(id, src));
    for datagram in [good.clone(), good, changed, too_long, Vec::new(), vec![4; 100]].iter().chain(&lies) {
        stage.send(datagram);
    }
    let drops = stage.peer_when(|peer| peer.drops.spoofed == 2).drops;
    assert_eq!(drops, Drops { replayed: 1, undecryptable: 1, unknown_network: 1, spoofed: 2, ..Drops::default() });
    assert_eq!(stage.paths.counters().drops, Drops { foreign: 3, ..Drops::default() });
    let mut frame = [0; 2048];
    let bytes = stage.device.recv(&mut frame).expect("the good one");
    assert_eq!(frame[VNET_BYTES..bytes], packet(THEIRS, OURS));
    assert!(stage.device.recv(&mut frame).is_err());
}
