//! One packet of the device into those that fit the wire (TSO, USO), without a copy of the payload: the headers of each
//! segment are written over the end of the one before, which has been sealed by then.

use super::{CWR, FIN, GSO_ECN, GSO_NONE, Layout, NEEDS_CHECKSUM, PSH, TCP_FLAGS, TCP_SEQUENCE, VNET_BYTES, Vnet};
use super::{PACKET_BYTES_MAX, checksum, get16, put16};
use crate::shard::packet::{HEADER_BYTES, Header};

/// Where in a buffer the device's frame is read to, so that its packet lies just behind the place of our header.
pub(in crate::shard) const FRAME_AT: usize = HEADER_BYTES - VNET_BYTES;
/// Bytes of the headers of a packet that is cut: twice what IPv4 and TCP have with all options.
const HEADERS_BYTES_MAX: usize = 240;
/// Segments of one packet. TCP at its smallest segment size makes 1,365 of 64 KiB; a container that writes its own
/// frames could ask for 65,000, and keep the shard from everybody else.
pub(crate) const FRAME_SEGMENTS_MAX: usize = 2048;

/// Calls `send` for each packet of the frame in `buffer[FRAME_AT..]`, with our header for network `overlay_id` before it.
/// Returns their number; `None`, and nothing was sent, when the frame's header is not true of its packet.
pub(in crate::shard) fn segment(buffer: &mut [u8], overlay_id: u32, mut send: impl FnMut(&[u8])) -> Option<usize> {
    let vnet = Vnet::read(buffer.get(FRAME_AT..)?.first_chunk()?);
    let packet = &mut buffer[HEADER_BYTES..];
    let needs_checksum = vnet.flags & NEEDS_CHECKSUM != 0;
    let place = |vnet: Vnet| (vnet.checksum_start, vnet.checksum_offset);
    let layout = Layout::of(packet).filter(|layout| needs_checksum && place(layout.vnet()) == place(vnet));
    let header = Header::Packet { overlay_id, partial: layout.is_some() };
    let mut send = |plain: &mut [u8]| {
        header.write(plain);
        send(plain);
    };
    if vnet.gso != GSO_NONE {
        let layout = layout.filter(|layout| layout.gso() == vnet.gso & !GSO_ECN)?;
        return cut(buffer, layout, vnet, 1, send);
    }
    if needs_checksum && layout.is_none() {
        // Of a packet inside this one, say: the other end could not tell where it is.
        checksum::complete(packet.get_mut(vnet.checksum_start.into()..)?, vnet.checksum_offset.into())?;
    }
    send(buffer);
    Some(1)
}

/// Calls `take` with the frame in `buffer[FRAME_AT..]`, or if it is a big one with frames of at most 64 KiB in its place,
/// each behind as much room. The kernel needs long runs of free pages for a big frame, and any pages for those.
pub(in crate::shard) fn split(buffer: &mut [u8], mut take: impl FnMut(&mut [u8])) -> Option<()> {
    if buffer.len() <= HEADER_BYTES + PACKET_BYTES_MAX {
        take(buffer);
        return Some(());
    }
    let (vnet, layout) = (Vnet::read(buffer[FRAME_AT..].first_chunk()?), Layout::of(&buffer[HEADER_BYTES..])?);
    let segments = PACKET_BYTES_MAX.checked_sub(layout.payload)?.checked_div(vnet.segment_bytes.into())?;
    let pieces = cut(buffer, layout, vnet, segments, |piece| {
        vnet.write(&mut piece[FRAME_AT..]);
        take(piece);
    });
    pieces.map(drop)
}

/// The packet in `buffer[HEADER_BYTES..]` into those of so many `segments`, each behind as much room.
fn cut(
    buffer: &mut [u8],
    layout: Layout,
    vnet: Vnet,
    segments: usize,
    mut send: impl FnMut(&mut [u8]),
) -> Option<usize> {
    let before_payload = HEADER_BYTES + layout.payload;
    let payload = buffer.len() - before_payload;
    let size = segments * usize::from(vnet.segment_bytes);
    let is_fair = size > 0 && (1..=FRAME_SEGMENTS_MAX).contains(&payload.div_ceil(vnet.segment_bytes.into()));
    let count = is_fair.then(|| payload.div_ceil(size))?;
    let mut headers = [0; HEADERS_BYTES_MAX];
    let headers = headers.get_mut(..layout.payload)?;
    headers.copy_from_slice(&buffer[HEADER_BYTES..before_payload]);
    for index in 0..count {
        let at = index * size;
        let plain = &mut buffer[at..before_payload + payload.min(at + size)];
        let packet = &mut plain[HEADER_BYTES..];
        packet[..layout.payload].copy_from_slice(headers);
        if !layout.v6 {
            put16(packet, 4, get16(headers, 4).wrapping_add((index * segments) as u16));
        }
        if layout.tcp {
            let tcp = &mut packet[layout.transport..];
            let sequence = layout.sequence(headers).wrapping_add(at as u32);
            tcp[TCP_SEQUENCE..][..4].copy_from_slice(&sequence.to_be_bytes());
            // Otherwise the bit is part of a counter (accurate ECN).
            if index > 0 && vnet.gso & GSO_ECN != 0 {
                tcp[TCP_FLAGS] &= !CWR;
            }
            if index + 1 < count {
                tcp[TCP_FLAGS] &= !(FIN | PSH);
            }
        }
        layout.resize(packet);
        send(plain);
    }
    Some(count)
}
