//! Lists the sockets that clients can reach in a container's network namespace (sock_diag(7)).

use crate::error::{FabricError, Result};
use crate::netns::Netns;
use crate::nfnetlink::{exchange, find, message};
use rtnetlink::sys::{Socket, SocketAddr};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;
use swarm_model::connections::{Connection, Sockets};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
/// The attribute that holds `tcp_info`.
const INET_DIAG_INFO: u16 = 2;

// The kernel's TCP states. An unconnected UDP socket is in `CLOSE`.
const ESTABLISHED: u8 = 1;
const SYN_RECV: u8 = 3;
const FIN_WAIT1: u8 = 4;
const CLOSE: u8 = 7;
const CLOSE_WAIT: u8 = 8;
const LAST_ACK: u8 = 9;
const LISTEN: u8 = 10;
const CLOSING: u8 = 11;
/// The task has closed its end, and the kernel may still be delivering the response.
const CLOSED_BY_TASK: [u8; 3] = [FIN_WAIT1, LAST_ACK, CLOSING];

// Offsets in `inet_diag_msg`, counted from its `id`.
const LOCAL_ADDR: usize = 4;
const PEER_ADDR: usize = 20;
const RQUEUE: usize = 52;
const WQUEUE: usize = 56;
const ATTRIBUTES: usize = 68;
// Offsets in `tcp_info`.
const LAST_DATA_SENT: usize = 44;
const LAST_DATA_RECV: usize = 52;
const DATA_SEGS_OUT: usize = 156;

/// A socket that is not bound to a loopback address.
struct Entry {
    port: u16,
    /// Both ends have one address, as with a probe.
    is_internal: bool,
    /// `None` for a TCP listener, and for a connection that the task is done with.
    connection: Option<Connection>,
    listens: bool,
    /// Of a listener: more connections wait to be accepted than its backlog allows.
    is_full: bool,
}

fn bytes<const N: usize>(from: &[u8], at: usize) -> Option<[u8; N]> {
    from.get(at..at + N)?.try_into().ok()
}

fn entry(family: libc::c_int, body: &[u8]) -> Option<Entry> {
    let addr = |at| match family {
        libc::AF_INET => bytes::<4>(body, at).map(IpAddr::from),
        _ => bytes::<16>(body, at).map(|addr| IpAddr::from(addr).to_canonical()),
    };
    let (local, peer) = (addr(LOCAL_ADDR).filter(|addr| !addr.is_loopback())?, addr(PEER_ADDR)?);
    // A connection has no `tcp_info` until its handshake is complete.
    let info = find(body.get(ATTRIBUTES..)?, INET_DIAG_INFO).unwrap_or(&[SYN_RECV]);
    let number = |at| bytes(info, at).map_or(0, u32::from_ne_bytes);
    let (state, queued) = (*info.first()?, u32::from_ne_bytes(bytes(body, WQUEUE)?));
    let is_closed = CLOSED_BY_TASK.contains(&state);
    // The FIN counts as one byte.
    let is_sending = queued > u32::from(is_closed);
    let connection = (state != LISTEN && (is_sending || !is_closed)).then(|| Connection {
        since_received: Duration::from_millis(number(LAST_DATA_RECV).into()),
        since_sent: Duration::from_millis(number(LAST_DATA_SENT).into()),
        has_sent: number(DATA_SEGS_OUT) > 0,
        is_sending,
    });
    let port = u16::from_be_bytes(bytes(body, 0)?);
    let is_full = u32::from_ne_bytes(bytes(body, RQUEUE)?) > queued;
    Some(Entry { port, is_internal: local == peer, connection, listens: state == LISTEN, is_full })
}

fn dump(socket: &Socket, protocol: libc::c_int, states: &[u8]) -> io::Result<Vec<Entry>> {
    let states = states.iter().fold(0u32, |mask, state| mask | 1 << state);
    let mut entries = Vec::new();
    for family in [libc::AF_INET, libc::AF_INET6] {
        // `inet_diag_req_v2`: family, protocol, wanted attributes, padding, states, and an empty socket ID.
        let rest = [&states.to_ne_bytes()[..], &[0; 48]].concat();
        let mut request = message(SOCK_DIAG_BY_FAMILY, libc::NLM_F_DUMP, family, &rest);
        let at = size_of::<libc::nlmsghdr>() + 1;
        request[at..at + 2].copy_from_slice(&[protocol as u8, 1 << (INET_DIAG_INFO - 1)]);
        exchange(socket, &request, |_, body| entries.extend(entry(family, body)))?;
    }
    Ok(entries)
}

fn open() -> io::Result<Socket> {
    let socket = Socket::new(libc::NETLINK_SOCK_DIAG)?;
    socket.bind_auto()?;
    socket.connect(&SocketAddr::new(0, 0))?;
    Ok(socket)
}

fn list() -> io::Result<Sockets> {
    let socket = open()?;
    let states = [&[LISTEN, SYN_RECV, ESTABLISHED, CLOSE_WAIT][..], &CLOSED_BY_TASK].concat();
    let tcp = dump(&socket, libc::IPPROTO_TCP, &states)?;
    let ports: BTreeSet<u16> = tcp.iter().filter(|entry| entry.listens).map(|entry| entry.port).collect();
    let inbound = tcp.iter().filter(|entry| ports.contains(&entry.port) && !entry.is_internal);
    let has_udp = !dump(&socket, libc::IPPROTO_UDP, &[CLOSE])?.is_empty();
    let has_sctp = std::fs::read_to_string("/proc/thread-self/net/sctp/eps").is_ok_and(|text| text.lines().count() > 1);
    Ok(Sockets {
        listens: !ports.is_empty(),
        is_opaque: has_udp || has_sctp,
        connections: inbound.filter_map(|entry| entry.connection).collect(),
    })
}

/// The listeners and inbound connections of the namespace at `netns`. Blocks while the kernel walks its socket tables.
///
/// # Errors
/// `Netns` if it cannot be entered; `Socket` if the kernel lacks `tcp_diag` or `udp_diag`.
pub fn sockets(netns: &Path) -> Result<Sockets> {
    let listed = Netns::At(netns.to_owned()).enter(list)?;
    listed.map_err(|source| FabricError::Socket { what: "list the container's sockets".into(), source })
}

/// The TCP ports with a listener that is not bound to a loopback address, and whether its queue is full.
/// Unlike [`sockets`], it walks no connections.
pub fn listening_ports(netns: &Path) -> Result<BTreeMap<u16, bool>> {
    let listed = Netns::At(netns.to_owned()).enter(|| dump(&open()?, libc::IPPROTO_TCP, &[LISTEN]))?;
    let mut listed =
        listed.map_err(|source| FabricError::Socket { what: "list the container's listeners".into(), source })?;
    // Of several listeners on one port, a full one counts.
    listed.sort_by_key(|entry| entry.is_full);
    Ok(listed.into_iter().map(|entry| (entry.port, entry.is_full)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream, UdpSocket};

    fn scenario() {
        // Longer than a tick of the kernel's clock.
        let tick = || std::thread::sleep(Duration::from_millis(30));
        let listed = || list().expect("the kernel has sock_diag");
        for command in ["link set lo up", "addr add 192.0.2.1 dev lo", "addr add 192.0.2.2 dev lo"]
            .into_iter()
            .chain(["route replace table local local 192.0.2.1 dev lo src 192.0.2.2"])
        {
            assert!(std::process::Command::new("ip").args(command.split(' ')).status().expect("ip").success());
        }
        let _private = (TcpListener::bind("127.0.0.11:53").unwrap(), UdpSocket::bind("127.0.0.11:53").unwrap());
        assert_eq!(listed(), Sockets::default());

        let listener = TcpListener::bind("[::]:80").unwrap();
        let _probe = (TcpStream::connect("192.0.2.2:80").unwrap(), listener.accept().unwrap());
        assert_eq!(listed(), Sockets { listens: true, ..Sockets::default() });

        let mut client = TcpStream::connect("192.0.2.1:80").unwrap();
        let only = || <[Connection; 1]>::try_from(listed().connections).expect("the inbound end alone")[0];
        assert!(!only().has_sent, "it counts before it is accepted");
        let (mut server, _) = listener.accept().unwrap();
        tick();
        client.write_all(b"?").unwrap();
        server.read_exact(&mut [0]).unwrap();
        let asked = only();
        assert!(asked.since_received < asked.since_sent, "{asked:?}");
        tick();
        server.write_all(b"!").unwrap();
        client.read_exact(&mut [0]).unwrap();
        let answered = only();
        assert!(answered.has_sent && answered.since_sent < answered.since_received, "{answered:?}");

        server.set_nonblocking(true).unwrap();
        while server.write(&[0; 1 << 16]).is_ok() {}
        drop(server);
        assert!(only().is_sending, "the response outlives the task's socket");

        let ports = || listening_ports(Path::new("/proc/thread-self/ns/net")).unwrap();
        socket2::SockRef::from(&listener).listen(0).unwrap();
        assert_eq!(ports(), [(80, false)].into());
        let _waiting = TcpStream::connect("192.0.2.1:80").unwrap();
        tick();
        assert_eq!(ports(), [(80, true)].into());

        let _udp = UdpSocket::bind("0.0.0.0:514").unwrap();
        assert!(listed().is_opaque);
    }

    #[test]
    fn inbound_connections_are_listed_with_the_direction_of_their_last_data() {
        let dir = tempfile::tempdir().expect("directory");
        let path = dir.path().join("ns");
        let result = Netns::create(&path).expect("a namespace: these tests need root").enter(scenario);
        Netns::remove(&path).expect("removed");
        result.expect("the scenario passes");
    }
}
