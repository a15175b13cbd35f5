//! Packets that follow one another in a flow into one frame for the device (GRO).
//!
//! One frame with data is open at a time. That loses little: a peer sends the segments of one packet in a row,
//! and the socket hands them over in a row.
//!
//! Of bare acknowledgments that come together the last says all, and alone goes on (RFC 3449, section 5.2.1). A stream has
//! some six in a row, each of which would cost a system call and a pass through two namespaces.

use super::{ACK, Layout, PACKET_BYTES_MAX, PSH, TCP_ACKNOWLEDGED, TCP_FLAGS, VNET_BYTES, Vnet, get16, get32};
use crate::shard::socket::SEGMENTS_MAX;

/// In byte 6 of an IPv4 header. The identification of such a packet means nothing (RFC 6864), and may be lost.
const DONT_FRAGMENT: u8 = 0x40;

/// The frame that is being put together.
pub(in crate::shard) struct Coalescer {
    frame: Vec<u8>,
    /// Of a first packet with a partial checksum. Any other stays alone: nobody has verified its checksum yet.
    layout: Option<Layout>,
    segment_bytes: usize,
    segments: usize,
    /// More may follow.
    open: bool,
}

impl Coalescer {
    pub fn new() -> Self {
        let frame = Vec::with_capacity(VNET_BYTES + PACKET_BYTES_MAX);
        Self { frame, layout: None, segment_bytes: 0, segments: 0, open: false }
    }

    /// Begins a frame with `packet`, in place of the last. `udp`: the device takes several datagrams as one.
    pub fn begin(&mut self, packet: &[u8], partial: bool, udp: bool) {
        self.frame.resize(VNET_BYTES, 0);
        self.frame.extend_from_slice(packet);
        self.layout = Layout::of(packet).filter(|_| partial);
        self.segment_bytes = self.layout.map_or(0, |layout| packet.len() - layout.payload);
        self.segments = 1;
        self.open = self.layout.is_some_and(|layout| {
            let goes_on = if layout.tcp { packet[layout.transport + TCP_FLAGS] == ACK } else { udp };
            goes_on && (layout.v6 || packet[6] == DONT_FRAGMENT)
        });
    }

    /// Adds `packet`, whose checksum is partial, if cutting the frame would give it back or if it supersedes the frame.
    /// Says whether it did.
    pub fn append(&mut self, packet: &[u8]) -> bool {
        let Some(layout) = self.layout.filter(|layout| self.open && Layout::of(packet) == Some(*layout)) else {
            return false;
        };
        let (so_far, payload) = (&mut self.frame[VNET_BYTES..], &packet[layout.payload..]);
        if layout.tcp && self.segment_bytes == 0 && payload.is_empty() && supersedes(layout, so_far, packet) {
            so_far.copy_from_slice(packet);
            self.segments += 1;
            return true;
        }
        let fits =
            (1..=self.segment_bytes).contains(&payload.len()) && so_far.len() + payload.len() <= PACKET_BYTES_MAX;
        if !fits || !follows(layout, so_far, packet) {
            return false;
        }
        let pushes = layout.tcp && packet[layout.transport + TCP_FLAGS] & PSH != 0;
        if pushes {
            so_far[layout.transport + TCP_FLAGS] |= PSH;
        }
        self.frame.extend_from_slice(payload);
        self.segments += 1;
        self.open = !pushes && payload.len() == self.segment_bytes && self.segments < SEGMENTS_MAX;
        true
    }

    /// Whether the frame is a bare acknowledgment that can wait for the next of its flow, which `packet` is not of.
    pub fn waits_beside(&self, packet: &[u8]) -> bool {
        let own = self.layout.filter(|layout| layout.tcp && self.open && self.segment_bytes == 0);
        let own_ports = own.map(|own| get32(&self.frame, VNET_BYTES + own.transport));
        own_ports.is_some_and(|ports| Layout::of(packet).is_some_and(|other| get32(packet, other.transport) != ports))
    }

    /// The frame that was begun, as the device takes it, and the number of packets in it.
    pub fn finish(&mut self) -> (&[u8], usize) {
        let mut vnet = self.layout.map_or(Vnet::default(), Layout::vnet);
        if let Some(layout) = self.layout.filter(|_| self.segments > 1 && self.segment_bytes > 0) {
            (vnet.gso, vnet.segment_bytes) = (layout.gso(), self.segment_bytes as u16);
            layout.resize(&mut self.frame[VNET_BYTES..]);
        }
        vnet.write(&mut self.frame);
        self.open = false;
        (&self.frame, self.segments)
    }
}

/// Whether all is the same up to the ports, but the length, and of IPv4 the identification and the checksum.
fn is_same_flow(layout: Layout, one: &[u8], other: &[u8]) -> bool {
    let (same, end) = (|from: usize, to: usize| one[from..to] == other[from..to], layout.transport + 4);
    if layout.v6 { same(0, 4) && same(6, end) } else { same(1, 2) && same(6, 10) && same(12, end) }
}

/// Whether `next` acknowledges more than `last`, and neither says anything else: no duplicate, which tells of a loss, no
/// flag of ECN, and no option but a timestamp.
fn supersedes(layout: Layout, last: &[u8], next: &[u8]) -> bool {
    let at = layout.transport;
    let is_bare = |packet: &[u8]| matches!(packet[at + 20..], [] | [1, 1, 8, 10, _, _, _, _, _, _, _, _]);
    let gained = get32(next, at + TCP_ACKNOWLEDGED).wrapping_sub(get32(last, at + TCP_ACKNOWLEDGED));
    is_same_flow(layout, last, next)
        && layout.sequence(last) == layout.sequence(next)
        && get16(last, at + TCP_FLAGS - 1) == get16(next, at + TCP_FLAGS - 1)
        && gained.cast_signed() > 0
        && is_bare(last)
        && is_bare(next)
}

/// Whether the headers of `next` are those of `so_far`, but for what differs from segment to segment.
fn follows(layout: Layout, so_far: &[u8], next: &[u8]) -> bool {
    let same = |from: usize, to: usize| so_far[from..to] == next[from..to];
    let at = layout.transport;
    if !is_same_flow(layout, so_far, next) {
        return false;
    }
    // Acknowledgment; window; urgent pointer and options.
    !layout.tcp
        || (same(at + TCP_ACKNOWLEDGED, at + TCP_FLAGS)
            && same(at + 14, at + 16)
            && same(at + 18, layout.payload)
            && next[at + TCP_FLAGS] & !PSH == ACK
            && layout.sequence(next) == layout.sequence(so_far).wrapping_add((so_far.len() - layout.payload) as u32))
}
