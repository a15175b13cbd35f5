//! What a network card does for its kernel, done here for the TUN device: large packets are cut on the way out and put
//! together on the way in, so that the kernel's stack runs once for some forty packets. Pure.
//!
//! Checksums of TCP and UDP stay *partial* from one task to the other (the field holds the sum of the pseudo header, and
//! the kernel is told so): between the hosts the cipher's tag protects the bytes, and better.

mod checksum;
mod coalesce;
mod segment;
#[cfg(test)]
mod tests;

pub(super) use coalesce::{Arrived, Coalescer};
pub(crate) use segment::FRAME_SEGMENTS_MAX;
pub(super) use segment::{FRAME_AT, segment, split};

use super::packet::{Fragment, IPV6_HEADER_BYTES, Inner, PROTOCOL_TCP, PROTOCOL_UDP};

/// Bytes of the header before each packet of the device.
pub(super) const VNET_BYTES: usize = 10;
/// Bytes of the largest packet that IP can say the length of.
pub(super) const PACKET_BYTES_MAX: usize = 65_535;
/// And of the largest with BIG TCP. The kernel's limit is 512 KiB.
pub(crate) const BIG_BYTES_MAX: usize = 7 * PACKET_BYTES_MAX;

const NEEDS_CHECKSUM: u8 = 1;
const GSO_NONE: u8 = 0;
const GSO_TCP: u8 = 1;
const GSO_TCP6: u8 = 4;
const GSO_UDP: u8 = 5;
/// Beside `GSO_TCP`: the packet has CWR set.
const GSO_ECN: u8 = 0x80;

// Places in a TCP header, and its flags (RFC 9293, section 3.1).
const TCP_SEQUENCE: usize = 4;
const TCP_ACKNOWLEDGED: usize = 8;
const TCP_FLAGS: usize = 13;
const FIN: u8 = 0x01;
const PSH: u8 = 0x08;
const ACK: u8 = 0x10;
const CWR: u8 = 0x80;

/// `virtio_net_hdr` (Virtio 1.2, section 5.1.6), in the byte order of the host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Vnet {
    flags: u8,
    gso: u8,
    /// A hint only: of a forwarded packet it may count payload too.
    header_bytes: u16,
    /// Of payload in each segment but the last.
    segment_bytes: u16,
    checksum_start: u16,
    /// Of the field, from `checksum_start`.
    checksum_offset: u16,
}

impl Vnet {
    fn read(bytes: &[u8; VNET_BYTES]) -> Self {
        let word = |at: usize| u16::from_ne_bytes([bytes[at], bytes[at + 1]]);
        let [header_bytes, segment_bytes, checksum_start, checksum_offset] = [2, 4, 6, 8].map(word);
        Self { flags: bytes[0], gso: bytes[1], header_bytes, segment_bytes, checksum_start, checksum_offset }
    }

    fn write(self, out: &mut [u8]) {
        let words = [self.header_bytes, self.segment_bytes, self.checksum_start, self.checksum_offset];
        (out[0], out[1]) = (self.flags, self.gso);
        out[2..VNET_BYTES].copy_from_slice(words.map(u16::to_ne_bytes).as_flattened());
    }
}

/// Makes the header of a frame true of its packet without the first `bytes`.
pub(super) fn skip_link_header(header: &mut [u8; VNET_BYTES], bytes: u16) {
    let vnet = Vnet::read(header);
    Vnet { checksum_start: vnet.checksum_start.saturating_sub(bytes), ..vnet }.write(header);
}

/// Of a packet that `Inner` has parsed. The checksum of its header need not have been right.
pub(super) fn set_hop_limit(packet: &mut [u8], hop_limit: u8) {
    if packet[0] >> 4 == 6 {
        packet[7] = hop_limit;
    } else {
        packet[8] = hop_limit;
        sum_header(packet);
    }
}

/// Writes the checksum of an IPv4 header.
fn sum_header(packet: &mut [u8]) {
    put16(packet, 10, 0);
    put16(packet, 10, !checksum::sum(&packet[..usize::from(packet[0] & 0x0f) * 4], 0));
}

/// Where the parts of a whole packet of TCP or UDP are. The packet it was made of has all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Layout {
    v6: bool,
    tcp: bool,
    transport: usize,
    payload: usize,
}

impl Layout {
    /// `None` for other protocols, for fragments, and where a length in the packet is not true.
    fn of(packet: &[u8]) -> Option<Self> {
        let inner = Inner::parse(packet).filter(|inner| inner.fragment == Fragment::Whole)?;
        let body = inner.body;
        let header = match inner.protocol {
            PROTOCOL_TCP => Some(usize::from(body.get(12)? >> 4) * 4).filter(|bytes| *bytes >= 20)?,
            PROTOCOL_UDP if body.len() >= 8 && usize::from(get16(body, 4)) == body.len() => 8,
            _ => return None,
        };
        let transport = packet.len() - body.len();
        let v6 = inner.src.is_ipv6();
        let length = if v6 { usize::from(get16(packet, 4)) + IPV6_HEADER_BYTES } else { get16(packet, 2).into() };
        let is_big = !v6 && length == 0 && packet.len() > PACKET_BYTES_MAX;
        let is_whole = header <= body.len() && (length == packet.len() || is_big);
        is_whole.then_some(Self { v6, tcp: inner.protocol == PROTOCOL_TCP, transport, payload: transport + header })
    }

    /// What the kernel is told of such a packet with a partial checksum.
    fn vnet(self) -> Vnet {
        let (header_bytes, checksum_start) = (self.payload as u16, self.transport as u16);
        let checksum_offset = if self.tcp { 16 } else { 6 };
        Vnet { flags: NEEDS_CHECKSUM, header_bytes, checksum_start, checksum_offset, ..Vnet::default() }
    }

    fn gso(self) -> u8 {
        match (self.tcp, self.v6) {
            (true, false) => GSO_TCP,
            (true, true) => GSO_TCP6,
            (false, _) => GSO_UDP,
        }
    }

    fn sequence(self, packet: &[u8]) -> u32 {
        get32(packet, self.transport + TCP_SEQUENCE)
    }

    /// Makes lengths and checksums true of a packet that has become shorter or longer.
    fn resize(self, packet: &mut [u8]) {
        let body = (packet.len() - self.transport) as u32;
        if self.v6 {
            put16(packet, 4, (packet.len() - IPV6_HEADER_BYTES) as u16);
        } else {
            put16(packet, 2, packet.len().try_into().unwrap_or(0));
            sum_header(packet);
        }
        if !self.tcp {
            put16(packet, self.transport + 4, body as u16);
        }
        let addresses = if self.v6 { 8..IPV6_HEADER_BYTES } else { 12..20 };
        let protocol = if self.tcp { PROTOCOL_TCP } else { PROTOCOL_UDP };
        let pseudo = checksum::sum(&packet[addresses], u32::from(protocol) + body);
        put16(packet, self.transport + usize::from(self.vnet().checksum_offset), pseudo);
    }
}

fn get16(bytes: &[u8], at: usize) -> u16 {
    u16::from_be_bytes([bytes[at], bytes[at + 1]])
}

fn get32(bytes: &[u8], at: usize) -> u32 {
    u32::from(get16(bytes, at)) << 16 | u32::from(get16(bytes, at + 2))
}

fn put16(bytes: &mut [u8], at: usize, value: u16) {
    bytes[at..at + 2].copy_from_slice(&value.to_be_bytes());
}
