//! Packets that follow one another in a flow into one frame for the device (GRO).
//!
//! One frame is open at a time, so nothing ever overtakes. That loses little: a peer sends the segments of one packet in
//! a row, and the socket hands them over in a row.

use super::{ACK, Layout, PACKET_BYTES_MAX, PSH, TCP_FLAGS, VNET_BYTES, Vnet};

/// Segments of one frame: what every kernel takes of UDP (`UDP_MAX_SEGMENTS`).
const SEGMENTS_MAX: usize = 64;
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
            goes_on && packet[6] == DONT_FRAGMENT
        });
    }

    /// Adds `packet`, whose checksum is partial, if cutting the frame would give it back. Says whether it did.
    pub fn append(&mut self, packet: &[u8]) -> bool {
        let Some(layout) = self.layout.filter(|layout| self.open && Layout::of(packet) == Some(*layout)) else {
            return false;
        };
        let (so_far, payload) = (&mut self.frame[VNET_BYTES..], &packet[layout.payload..]);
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

    /// The frame that was begun, as the device takes it, and the number of packets in it.
    pub fn finish(&mut self) -> (&[u8], usize) {
        let mut vnet = self.layout.map_or(Vnet::default(), Layout::vnet);
        if let Some(layout) = self.layout.filter(|_| self.segments > 1) {
            (vnet.gso, vnet.segment_bytes) = (layout.gso(), self.segment_bytes as u16);
            layout.resize(&mut self.frame[VNET_BYTES..]);
        }
        vnet.write(&mut self.frame);
        self.open = false;
        (&self.frame, self.segments)
    }
}

/// Whether the headers of `next` are those of `so_far`, but for what differs from segment to segment.
fn follows(layout: Layout, so_far: &[u8], next: &[u8]) -> bool {
    let same = |from: usize, to: usize| so_far[from..to] == next[from..to];
    let at = layout.transport;
    // Type of service; flags and time to live; addresses, options and ports.
    if !(same(1, 2) && same(6, 10) && same(12, at + 4)) {
        return false;
    }
    // Acknowledgment; window; urgent pointer and options.
    !layout.tcp
        || (same(at + 8, at + TCP_FLAGS)
            && same(at + 14, at + 16)
            && same(at + 18, layout.payload)
            && next[at + TCP_FLAGS] & !PSH == ACK
            && layout.sequence(next) == layout.sequence(so_far).wrapping_add((so_far.len() - layout.payload) as u32))
}
