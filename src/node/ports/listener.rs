//! Observes probe datagrams on their way to ports that other sockets own.
//!
//! A raw socket gets a copy of each UDP packet after the host's firewall has accepted it (raw(7)). It opens no port and
//! never replies. A socket filter discards everything but the probes of one check.

use libc::{BPF_B, BPF_IMM, BPF_IND, BPF_JEQ, BPF_JMP, BPF_LD, BPF_LDX, BPF_MSH, BPF_RET, BPF_W};
use socket2::{Domain, Protocol, SockFilter, Socket, Type};
use std::io::{self, Read as _};
use std::net::SocketAddr;

/// The payload of a probe: a fixed prefix, then random bytes. It is too short to draw a QUIC stateless reset.
pub(super) type Probe = [u8; 16];

pub(super) const PREFIX: &[u8] = b"port";
const UDP_HEADER_BYTES: usize = 8;
/// Packets read per poll. More than a check's probes are queued only before the filter is attached.
const PACKETS_MAX: usize = 1024;

pub(super) fn new_probe() -> Probe {
    let mut probe: Probe = rand::random();
    probe[..4].copy_from_slice(PREFIX);
    probe
}

pub(super) struct Listener {
    /// One per address family in use, and whether that is IPv4.
    sockets: Vec<(Socket, bool)>,
    probe: Probe,
    own: [SocketAddr; 3],
    arrived: [bool; 3],
}

impl Listener {
    /// Watches for `probe` at the ports of `own`. Needs `CAP_NET_RAW`.
    pub fn open(own: [SocketAddr; 3], probe: Probe) -> io::Result<Self> {
        let families = [true, false].into_iter().filter(|v4| own.iter().any(|address| address.is_ipv4() == *v4));
        let sockets = families.map(|v4| Ok((raw_socket(v4, &probe)?, v4))).collect::<io::Result<_>>()?;
        Ok(Self { sockets, probe, own, arrived: [false; 3] })
    }

    /// For each port, whether a probe has arrived so far.
    pub fn poll(&mut self) -> [bool; 3] {
        let mut packet = [0; 128];
        for (socket, v4) in &mut self.sockets {
            for _ in 0..PACKETS_MAX {
                let Ok(length) = socket.read(&mut packet) else { break };
                let port = destination_port(&packet[..length], *v4, &self.probe);
                for (own, arrived) in self.own.iter().zip(&mut self.arrived) {
                    *arrived |= own.is_ipv4() == *v4 && port == Some(own.port());
                }
            }
        }
        self.arrived
    }
}

/// IPv4 packets come with their IP header, IPv6 packets without.
fn raw_socket(v4: bool, probe: &Probe) -> io::Result<Socket> {
    let domain = if v4 { Domain::IPV4 } else { Domain::IPV6 };
    let socket = Socket::new(domain, Type::RAW.nonblocking(), Some(Protocol::UDP))?;
    let instruction = |code: u32, skip, value| SockFilter::new(code as u16, 0, skip, value);
    let header_length = if v4 { BPF_LDX | BPF_B | BPF_MSH } else { BPF_LDX | BPF_IMM };
    socket.attach_filter(&[
        instruction(header_length, 0, 0),
        instruction(BPF_LD | BPF_W | BPF_IND, 0, UDP_HEADER_BYTES as u32 + 4),
        instruction(BPF_JMP | BPF_JEQ, 1, u32::from_be_bytes([probe[4], probe[5], probe[6], probe[7]])),
        instruction(BPF_RET, 0, u32::MAX),
        instruction(BPF_RET, 0, 0),
    ])?;
    Ok(socket)
}

/// `None` unless the packet carries `probe`.
fn destination_port(packet: &[u8], v4: bool, probe: &Probe) -> Option<u16> {
    let udp = packet.get(if v4 { usize::from(packet.first()? & 0xf) * 4 } else { 0 }..)?;
    udp.get(UDP_HEADER_BYTES..)?.starts_with(probe).then(|| u16::from_be_bytes([udp[2], udp[3]]))
}
