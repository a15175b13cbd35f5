//! Packets that follow one another in a flow into one frame for the device (GRO).
//!
//! A frame of TCP over IPv4 may be longer than IP can say (BIG TCP, Linux 6.3): its length is then 0. The receiver is woken
//! and acknowledges that much less often.
//!
//! Of bare acknowledgments that come together the last says all, and alone goes on (RFC 3449, section 5.2.1). A stream has
//! some six in a row, each of which would cost a system call and a pass through two namespaces.

use super::segment::{FRAME_AT, split};
use super::{
    ACK, BIG_BYTES_MAX, Layout, PACKET_BYTES_MAX, PSH, TCP_ACKNOWLEDGED, TCP_FLAGS, Vnet, get16, get32, set_hop_limit,
};
use crate::shard::packet::HEADER_BYTES;
use crate::shard::socket::SEGMENTS_MAX;
use swarm_model::fabric::Offloads;

/// In byte 6 of an IPv4 header. The identification of such a packet means nothing (RFC 6864), and may be lost.
const DONT_FRAGMENT: u8 = 0x40;

/// A packet that has come.
#[derive(Clone, Copy)]
pub(in crate::shard) struct Arrived<'a> {
    packet: &'a [u8],
    /// Of one with a partial checksum. Any other stays alone: nobody has verified its checksum yet.
    layout: Option<Layout>,
    /// For the frame that it begins, in place of its own.
    pub hop_limit: Option<u8>,
}

impl<'a> Arrived<'a> {
    pub fn new(packet: &'a [u8], partial: bool) -> Self {
        Self { packet, layout: partial.then_some(packet).and_then(Layout::of), hop_limit: None }
    }

    /// Both, of a packet that may share a frame.
    pub fn ports(self) -> Option<u32> {
        self.layout.map(|layout| get32(self.packet, layout.transport))
    }
}

/// A frame that is being put together.
pub(in crate::shard) struct Coalescer {
    /// The packet begins at `HEADER_BYTES`, as one that is to be cut.
    buffer: Vec<u8>,
    layout: Option<Layout>,
    hop_limit: Option<u8>,
    segment_bytes: usize,
    segments: usize,
    big: bool,
    open: bool,
}

impl Coalescer {
    pub fn new() -> Self {
        let buffer = Vec::with_capacity(HEADER_BYTES + BIG_BYTES_MAX);
        Self { buffer, layout: None, hop_limit: None, segment_bytes: 0, segments: 0, big: false, open: false }
    }

    /// Begins a frame, in place of the last, for a device with these offloads.
    pub fn begin(&mut self, Arrived { packet, layout, hop_limit }: Arrived<'_>, device: Offloads) {
        self.buffer.resize(HEADER_BYTES, 0);
        self.buffer.extend_from_slice(packet);
        (self.layout, self.hop_limit) = (layout, hop_limit);
        self.segment_bytes = layout.map_or(0, |layout| packet.len() - layout.payload);
        self.segments = 1;
        self.big =
            device.big_tcp && layout.is_some_and(|layout| layout.tcp && !layout.v6 && packet[6] == DONT_FRAGMENT);
        self.open = layout
            .is_some_and(|layout| if layout.tcp { packet[layout.transport + TCP_FLAGS] == ACK } else { device.uso });
    }

    /// More may follow.
    pub fn is_open(&self) -> bool {
        self.open
    }

    /// Adds a packet if cutting the frame would give it back or if it supersedes the frame. Says whether it did.
    pub fn append(&mut self, Arrived { packet, layout, .. }: Arrived<'_>) -> bool {
        let Some(layout) = layout.filter(|_| self.open && layout == self.layout) else { return false };
        let (so_far, payload) = (&mut self.buffer[HEADER_BYTES..], &packet[layout.payload..]);
        if layout.tcp && self.segment_bytes == 0 && payload.is_empty() && supersedes(layout, so_far, packet) {
            so_far.copy_from_slice(packet);
            self.segments += 1;
            return true;
        }
        let bytes_max = if self.big { BIG_BYTES_MAX } else { PACKET_BYTES_MAX };
        let fits = (1..=self.segment_bytes).contains(&payload.len()) && so_far.len() + payload.len() <= bytes_max;
        // Cutting counts the identification up. Datagrams that a program has sent in a row (`UDP_SEGMENT`) may be fragmented.
        let keeps_id = layout.v6
            || packet[6] == DONT_FRAGMENT
            || get16(packet, 4) == get16(so_far, 4).wrapping_add(self.segments as u16);
        if !fits || !keeps_id || !follows(layout, so_far, packet) {
            return false;
        }
        let pushes = layout.tcp && packet[layout.transport + TCP_FLAGS] & PSH != 0;
        if pushes {
            so_far[layout.transport + TCP_FLAGS] |= PSH;
        }
        self.buffer.extend_from_slice(payload);
        self.segments += 1;
        // Linux ends each 64 KiB with a push. That marks no record, and several may become one (RFC 9293, section 3.9.1.2).
        self.open = (self.big || !pushes)
            && payload.len() == self.segment_bytes
            && self.segments < bytes_max / PACKET_BYTES_MAX * SEGMENTS_MAX;
        true
    }

    /// Hands the frame that was begun to `write`, which says whether the device took it. Returns how many packets were
    /// taken, and how many were not.
    pub fn finish(&mut self, mut write: impl FnMut(&[u8]) -> bool) -> (usize, usize) {
        self.open = false;
        if let Some(hop_limit) = self.hop_limit {
            set_hop_limit(&mut self.buffer[HEADER_BYTES..], hop_limit);
        }
        let (size, mut vnet) = (self.segment_bytes, self.layout.map_or(Vnet::default(), Layout::vnet));
        if let Some(layout) = self.layout.filter(|_| self.segments > 1 && size > 0) {
            (vnet.gso, vnet.segment_bytes) = (layout.gso(), size as u16);
            layout.resize(&mut self.buffer[HEADER_BYTES..]);
        }
        vnet.write(&mut self.buffer[FRAME_AT..]);
        if write(&self.buffer[FRAME_AT..]) {
            return (self.segments, 0);
        }
        let mut taken = 0;
        if let Some(layout) = self.layout.filter(|_| self.buffer.len() > HEADER_BYTES + PACKET_BYTES_MAX) {
            split(&mut self.buffer, |piece| {
                if write(&piece[FRAME_AT..]) {
                    taken += (piece.len() - HEADER_BYTES - layout.payload).div_ceil(size);
                }
            });
        }
        (taken, self.segments - taken)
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
