//! Packets inside the tunnel: our 20-byte header, and what the data path must know of the packet behind.
//!
//! The header is an IPv4 header (RFC 791) because the tunnel carries nothing else: its source address
//! field holds the network id, its type of service our flags. Both ends are authenticated by the tunnel.

use std::net::IpAddr;

/// Bytes of our header.
pub(crate) const HEADER_BYTES: usize = 20;
/// Protocol number of a packet in a packet (IP in IP, RFC 2003).
const PROTOCOL_IPIP: u8 = 4;
const PROTOCOL_ICMP: u8 = 1;
pub(super) const PROTOCOL_TCP: u8 = 6;
pub(super) const PROTOCOL_UDP: u8 = 17;
const PROTOCOL_ICMP6: u8 = 58;
const PROTOCOL_SCTP: u8 = 132;
// Headers between that of IPv6 and what it carries (RFC 8200, section 4).
const HOP_OPTIONS: u8 = 0;
const FRAGMENT: u8 = 44;
const DESTINATION_OPTIONS: u8 = 60;
/// Of those that are looked behind: no sender has more.
const EXTENSIONS_MAX: usize = 4;
pub(super) const IPV6_HEADER_BYTES: usize = 40;
/// The two numbers that are free for private use (RFC 3692).
const PROTOCOL_CONTROL: u8 = 253;
const PROTOCOL_RELAY: u8 = 254;

/// What follows our header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Header {
    /// A packet of a network. `partial`: so is its checksum, see `offload`.
    Packet { overlay_id: u32, partial: bool },
    /// A message of one data path to the other.
    Control,
    /// A datagram of one daemon to the other. Feature level 3.
    Daemon,
    /// See [`super::relay`]. Feature level 3.
    Relay { is_forwarded: bool, is_probe: bool },
}

impl Header {
    /// Writes itself over the first 20 bytes of `plain`, for all that follows there.
    pub fn write(self, plain: &mut [u8]) {
        let (flags, protocol, overlay_id) = match self {
            Header::Packet { overlay_id, partial } => (u8::from(partial), PROTOCOL_IPIP, overlay_id),
            Header::Control => (0, PROTOCOL_CONTROL, 0),
            Header::Daemon => (1, PROTOCOL_CONTROL, 0),
            Header::Relay { is_forwarded, is_probe } => {
                (u8::from(is_forwarded) | u8::from(is_probe) << 1, PROTOCOL_RELAY, 0)
            }
        };
        let ([high, low], [a, b, c, d]) = ((plain.len() as u16).to_be_bytes(), overlay_id.to_be_bytes());
        let header = [0x45, flags, high, low, 0, 0, 0, 0, 64, protocol, 0, 0, a, b, c, d, 0, 0, 0, 0];
        plain[..HEADER_BYTES].copy_from_slice(&header);
    }

    /// The header and what is behind it; `None` if this is not ours, or has flags that we cannot honour.
    pub fn split(plain: &[u8]) -> Option<(Self, &[u8])> {
        let (header, rest) = plain.split_first_chunk::<HEADER_BYTES>()?;
        let overlay_id = u32::from_be_bytes(array(header, 12)?);
        match (header[0], header[1], header[9]) {
            (0x45, flags @ (0 | 1), PROTOCOL_IPIP) => Some((Header::Packet { overlay_id, partial: flags == 1 }, rest)),
            (0x45, 0, PROTOCOL_CONTROL) => Some((Header::Control, rest)),
            (0x45, 1, PROTOCOL_CONTROL) => Some((Header::Daemon, rest)),
            (0x45, flags @ 0..4, PROTOCOL_RELAY) => {
                Some((Header::Relay { is_forwarded: flags & 1 != 0, is_probe: flags & 2 != 0 }, rest))
            }
            _ => None,
        }
    }
}

fn be16(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_be_bytes([*bytes.get(at)?, *bytes.get(at + 1)?]))
}

fn array<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

/// One end of a flow and the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct FlowKey {
    pub client: IpAddr,
    pub task: IpAddr,
    pub protocol: u8,
    pub client_port: u16,
    pub task_port: u16,
}

/// What a packet's place in its datagram is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fragment {
    Whole,
    /// The first of several; it has the ports.
    First(u32),
    /// A later one, known by the datagram's identification only.
    Later(u32),
}

impl Fragment {
    fn new(id: u32, offset: u16, more: bool) -> Self {
        match (offset, more) {
            (0, false) => Fragment::Whole,
            (0, true) => Fragment::First(id),
            (1.., _) => Fragment::Later(id),
        }
    }
}

/// An IP packet, looked at.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Inner<'a> {
    pub src: IpAddr,
    pub dst: IpAddr,
    pub fragment: Fragment,
    pub protocol: u8,
    pub hop_limit: u8,
    pub body: &'a [u8],
}

impl<'a> Inner<'a> {
    /// `None` unless `packet` is IP with whole headers.
    pub fn parse(packet: &'a [u8]) -> Option<Self> {
        match *packet.first()? {
            first @ 0x45..=0x4f => Self::v4(packet, usize::from(first & 0x0f) * 4),
            0x60..=0x6f => Self::v6(packet),
            _ => None,
        }
    }

    fn v4(packet: &'a [u8], header: usize) -> Option<Self> {
        let (body, place) = (packet.get(header..)?, be16(packet, 6)?);
        let fragment = Fragment::new(be16(packet, 4)?.into(), place & 0x1fff, place & 0x2000 != 0);
        let (src, dst) = (array::<4>(packet, 12)?.into(), array::<4>(packet, 16)?.into());
        Some(Self { src, dst, fragment, protocol: packet[9], hop_limit: packet[8], body })
    }

    fn v6(packet: &'a [u8]) -> Option<Self> {
        let (mut body, mut protocol, mut fragment) = (packet.get(IPV6_HEADER_BYTES..)?, packet[6], Fragment::Whole);
        for _ in 0..EXTENSIONS_MAX {
            let bytes = match protocol {
                _ if matches!(fragment, Fragment::Later(_)) => break,
                HOP_OPTIONS | DESTINATION_OPTIONS => (usize::from(*body.get(1)?) + 1) * 8,
                FRAGMENT => {
                    let place = be16(body, 2)?;
                    fragment = Fragment::new(u32::from_be_bytes(array(body, 4)?), place >> 3, place & 1 != 0);
                    8
                }
                _ => break,
            };
            (protocol, body) = (body[0], body.get(bytes..)?);
        }
        let (src, dst) = (array::<16>(packet, 8)?.into(), array::<16>(packet, 24)?.into());
        Some(Self { src, dst, fragment, protocol, hop_limit: packet[7], body })
    }

    /// Of an ICMP error (RFC 792, RFC 4443): the packet it complains about.
    pub fn complaint(&self) -> Option<Self> {
        let is_error =
            matches!((self.protocol, self.body.first()?), (PROTOCOL_ICMP, 3 | 11 | 12) | (PROTOCOL_ICMP6, 1..=4));
        Inner::parse(self.body.get(8..).filter(|_| is_error && self.fragment == Fragment::Whole)?)
    }

    /// The flow of a packet from a client to a task. `None` without ports.
    pub fn request(&self) -> Option<FlowKey> {
        let (client_port, task_port) = self.ports()?;
        Some(FlowKey { client: self.src, task: self.dst, protocol: self.protocol, client_port, task_port })
    }

    /// The flow a packet from a task to a client answers; for an ICMP error (RFC 792) the flow of the
    /// packet it complains about.
    pub fn reply(&self) -> Option<FlowKey> {
        if let Some(about) = self.complaint() {
            return about.request();
        }
        let (task_port, client_port) = self.ports()?;
        Some(FlowKey { client: self.dst, task: self.src, protocol: self.protocol, client_port, task_port })
    }

    fn ports(&self) -> Option<(u16, u16)> {
        if !matches!(self.protocol, PROTOCOL_TCP | PROTOCOL_UDP | PROTOCOL_SCTP)
            || matches!(self.fragment, Fragment::Later(_))
        {
            return None;
        }
        Some((be16(self.body, 0)?, be16(self.body, 2)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(crate) fn udp(src: [u8; 4], dst: [u8; 4], ports: (u16, u16), fragment: u16) -> Vec<u8> {
        let mut p = vec![0x45, 0, 0, 28, 0, 9, 0, 0, 64, 17, 0, 0];
        p[6..8].copy_from_slice(&fragment.to_be_bytes());
        p.extend(src);
        p.extend(dst);
        p.extend(ports.0.to_be_bytes());
        p.extend(ports.1.to_be_bytes());
        p.extend([0, 8, 0, 0]);
        p
    }

    #[test]
    fn a_header_gives_back_its_network_and_packet() {
        let inner = udp([10, 0, 0, 1], [10, 0, 0, 2], (1, 2), 0);
        let mut packet = vec![0; HEADER_BYTES];
        packet.extend(&inner);
        let header = Header::Packet { overlay_id: 0x00fe_0102, partial: true };
        header.write(&mut packet);
        assert_eq!(Header::split(&packet), Some((header, inner.as_slice())));
    }

    #[test]
    fn a_header_with_unknown_flags_or_cut_short_is_refused() {
        let mut packet = vec![0; HEADER_BYTES];
        Header::Packet { overlay_id: 1, partial: false }.write(&mut packet);
        assert!(Header::split(&packet[..19]).is_none());
        packet[1] = 2;
        assert!(Header::split(&packet).is_none());
    }

    #[test]
    fn a_reply_names_the_flow_of_its_request() {
        let there = udp([192, 0, 2, 1], [10, 0, 0, 2], (5000, 80), 0);
        let back = udp([10, 0, 0, 2], [192, 0, 2, 1], (80, 5000), 0);
        let request = Inner::parse(&there).and_then(|p| p.request());
        assert!(request.is_some());
        assert_eq!(Inner::parse(&back).and_then(|p| p.reply()), request);
    }

    #[test]
    fn an_icmp_error_names_the_flow_it_complains_about() {
        let there = udp([192, 0, 2, 1], [10, 0, 0, 2], (5000, 80), 0);
        let mut error = vec![0x45, 0, 0, 56, 0, 0, 0, 0, 64, 1, 0, 0, 10, 0, 0, 2, 192, 0, 2, 1];
        error.extend([3, 3, 0, 0, 0, 0, 0, 0]);
        error.extend(&there);
        assert_eq!(Inner::parse(&error).and_then(|p| p.reply()), Inner::parse(&there).and_then(|p| p.request()));
    }

    #[test]
    fn a_later_fragment_has_no_ports() {
        let later = udp([10, 0, 0, 2], [192, 0, 2, 1], (80, 5000), 100);
        let later = Inner::parse(&later).expect("IPv4");
        assert_eq!(later.fragment, Fragment::Later(9));
        assert!(later.reply().is_none());
    }

    #[test]
    fn rubbish_is_refused_without_panic() {
        for length in 0..64 {
            for first in [0x00, 0x45, 0x46, 0x4f, 0x60] {
                let mut packet = vec![0xff; length];
                if let Some(byte) = packet.first_mut() {
                    *byte = first;
                }
                if let Some(inner) = Inner::parse(&packet) {
                    let _ = (inner.request(), inner.reply());
                }
                let _ = Header::split(&packet);
            }
        }
    }
}
