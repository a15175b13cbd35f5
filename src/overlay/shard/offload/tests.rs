use super::*;
use crate::shard::packet::Header;
use proptest::prelude::*;

/// A frame as the kernel hands it over; of TCP with these flags and a sequence number about to wrap, or of UDP.
fn frame(flags: Option<u8>, payload: usize, size: u16) -> Vec<u8> {
    frame_of(false, flags, payload, size)
}

fn frame_of(v6: bool, flags: Option<u8>, payload: usize, size: u16) -> Vec<u8> {
    let protocol = if flags.is_some() { PROTOCOL_TCP } else { PROTOCOL_UDP };
    let mut packet =
        vec![0x45, 0, 0, 0, 0xff, 0xfe, 0x40, 0, 64, protocol, 0, 0, 10, 0, 0, 1, 10, 0, 0, 2, 0, 9, 0, 80];
    if v6 {
        // With a header of options.
        packet
            .splice(..20, [&[0x60, 0, 0, 1, 0, 0, 60, 64][..], &[0xfd; 32], &[protocol, 0, 1, 4, 0, 0, 0, 0]].concat());
    }
    let transport = packet.len() - 4;
    match flags {
        Some(flags) => packet.extend([0xff, 0xff, 0xff, 0, 0, 0, 0, 7, 0x60, flags, 1, 0, 0, 0, 0, 0, 1, 1, 1, 1]),
        None => packet.extend([0; 4]),
    }
    let layout = Layout { v6, tcp: flags.is_some(), transport, payload: packet.len() };
    packet.extend((0..payload).map(|at| (at % 251) as u8));
    layout.resize(&mut packet);
    let mut frame = [&[0; VNET_BYTES][..], &packet].concat();
    Vnet { gso: layout.gso(), segment_bytes: size, ..layout.vnet() }.write(&mut frame);
    frame
}

/// The packets of a frame, and whether the checksum of each is partial.
fn packets(frame: &[u8]) -> Option<Vec<(Vec<u8>, bool)>> {
    let mut all = Vec::new();
    segment(&mut [&[0; FRAME_AT], frame].concat(), 7, |plain| match Header::split(plain) {
        Some((Header::Packet { overlay_id: 7, partial }, packet)) => all.push((packet.to_vec(), partial)),
        other => panic!("{other:?}"),
    })?;
    Some(all)
}

fn cut(frame: &[u8]) -> Vec<Vec<u8>> {
    packets(frame).expect("a good frame").into_iter().map(|(packet, _)| packet).collect()
}

fn joins(first: &[u8], next: &[u8]) -> bool {
    let mut coalescer = Coalescer::new();
    coalescer.begin(first, true, true);
    coalescer.append(next)
}

#[test]
fn the_sum_is_that_of_the_rfcs_example() {
    assert_eq!(checksum::sum(&[0x00, 0x01, 0xf2, 0x03, 0xf4, 0xf5, 0xf6, 0xf7], 0), 0xddf2);
    assert_eq!(checksum::sum(&[0xff, 0xff, 0x01], 0), 0x0100);
}

#[test]
fn the_first_segment_alone_reduces_the_window_and_the_last_alone_ends() {
    let segments = cut(&frame(Some(ACK | CWR | PSH | FIN), 2500, 1000));
    let told: Vec<_> = segments.iter().map(|one| (one.len(), get16(one, 4), get16(one, 26), one[33])).collect();
    assert_eq!(told, [(1044, 0xfffe, 0xff00, ACK | CWR), (1044, 0xffff, 744, ACK), (544, 0, 1744, ACK | PSH | FIN)]);
}

#[test]
fn any_difference_that_cutting_would_lose_keeps_packets_apart() {
    let segments = cut(&frame(Some(ACK), 3000, 1000));
    assert!(joins(&segments[0], &segments[1]));
    assert!(!joins(&segments[0], &segments[2]), "one is missing between them");
    // All but the identification and the two checksums.
    for at in (0..44).filter(|at| ![4, 5, 10, 11, 36, 37].contains(at)) {
        let mut other = segments[1].clone();
        other[at] ^= 1;
        assert!(!joins(&segments[0], &other), "byte {at}");
    }
}

#[test]
fn an_acknowledgment_stands_for_an_earlier_one_only_if_nothing_is_lost_by_that() {
    let (timestamp, sack, ece) = (8, 5, 0x40);
    let ack = |number: u32, flags, option| {
        let mut packet = frame(Some(flags), 8, 0).split_off(VNET_BYTES);
        packet[28..32].copy_from_slice(&number.to_be_bytes());
        (packet[32], packet[42], packet[43]) = (0x80, option, 10);
        packet
    };
    let (first, later, mut coalescer) = (ack(u32::MAX, ACK, timestamp), ack(9, ACK, timestamp), Coalescer::new());
    coalescer.begin(&first, true, true);
    let other_flow = [&later[..20], &[7], &later[21..]].concat();
    assert!(coalescer.waits_beside(&other_flow) && !coalescer.waits_beside(&first));
    assert!(coalescer.append(&later));
    assert_eq!(cut(coalescer.finish().0), std::slice::from_ref(&later));
    assert!(!joins(&first, &first) && !joins(&later, &first));
    for (flags, option) in [(ACK, sack), (ACK | ece, timestamp), (ACK | FIN, timestamp)] {
        assert!(!joins(&first, &ack(9, flags, option)) && !joins(&ack(1, flags, option), &later));
    }
    for at in 12..28 {
        let mut other = later.clone();
        other[at] ^= 1;
        assert!(!joins(&first, &other), "byte {at}");
    }
}

#[test]
fn datagrams_keep_their_bounds() {
    let segments = cut(&frame(None, 150, 100));
    let (long, short) = (&segments[0], &segments[1]);
    assert!(!joins(short, long));
    let mut coalescer = Coalescer::new();
    coalescer.begin(long, true, true);
    assert!(coalescer.append(short) && !coalescer.append(short));
    coalescer.begin(long, true, false);
    assert!(!coalescer.append(long), "the device does not take them as one");
    coalescer.begin(long, false, true);
    assert!(!coalescer.append(long), "its checksum is for the kernel to verify");
    coalescer.begin(long, true, true);
    assert_eq!((0..100).filter(|_| coalescer.append(long)).count(), 63);
}

#[test]
fn a_checksum_at_an_unusual_place_is_completed_before_it_leaves() {
    let mut frame = frame(None, 101, 0);
    frame[VNET_BYTES + 42..][..2].fill(0);
    Vnet { flags: NEEDS_CHECKSUM, checksum_start: 40, checksum_offset: 2, ..Vnet::default() }.write(&mut frame);
    let (packet, partial) = &packets(&frame).expect("a good frame")[0];
    assert_eq!((checksum::sum(&packet[40..], 0), partial), (0xffff, &false));
}

#[test]
fn a_frame_cannot_ask_for_segments_without_end() {
    assert_eq!(packets(&frame(None, 60_000, 1)), None);
    assert_eq!(packets(&frame(None, 60_000, 0)), None);
}

proptest! {
    #[test]
    fn what_is_cut_and_put_together_is_what_it_was(v6: bool, tcp: bool, size in 1..1400u16, whole in 1..45usize, rest: usize) {
        let payload = whole * usize::from(size) + rest % usize::from(size) + 1;
        let frame = frame_of(v6, tcp.then_some(ACK | PSH), payload, size);
        let segments = cut(&frame);
        let mut coalescer = Coalescer::new();
        coalescer.begin(&segments[0], true, true);
        for next in &segments[1..] {
            prop_assert!(v6 || checksum::sum(&next[..20], 0) == 0xffff);
            prop_assert!(coalescer.append(next));
        }
        prop_assert_eq!(coalescer.finish(), (&frame[..], whole + 1));
    }

    #[test]
    fn no_frame_panics(v6: bool, tcp: bool, changes in prop::collection::vec((0..82usize, any::<u8>()), 0..4), keep in 0..900usize) {
        let mut frame = frame_of(v6, tcp.then_some(ACK), 100, 30);
        changes.into_iter().for_each(|(at, byte)| frame[at] = byte);
        frame.truncate(keep);
        packets(&frame);
        let packet = frame.get(VNET_BYTES..).unwrap_or_default();
        let mut coalescer = Coalescer::new();
        coalescer.begin(packet, true, true);
        coalescer.append(packet);
        coalescer.finish();
    }
}
