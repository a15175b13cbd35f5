use super::*;
use crate::shard::arrivals::{Arrivals, Way};
use crate::shard::packet::Header;
use proptest::prelude::*;
use swarm_model::fabric::Offloads;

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
    let ecn = if flags.is_some_and(|flags| flags & CWR != 0) { GSO_ECN } else { 0 };
    Vnet { gso: layout.gso() | ecn, segment_bytes: size, ..layout.vnet() }.write(&mut frame);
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

fn partial(packet: &[u8]) -> Arrived<'_> {
    Arrived::new(packet, true)
}

fn begun(first: Arrived<'_>, device: Offloads) -> Coalescer {
    let mut coalescer = Coalescer::new();
    coalescer.begin(first, device);
    coalescer
}

/// With as many of them as it takes.
fn joined(packets: &[Vec<u8>], device: Offloads) -> Coalescer {
    let mut coalescer = begun(partial(&packets[0]), device);
    let _ = packets[1..].iter().all(|next| coalescer.append(partial(next)));
    coalescer
}

fn joins(first: &[u8], next: &[u8]) -> bool {
    begun(partial(first), Offloads::ALL).append(partial(next))
}

/// What a device gets that takes packets of so many bytes, and how many are counted as taken and as lost.
fn written(coalescer: &mut Coalescer, bytes_max: usize) -> (Vec<Vec<u8>>, (usize, usize)) {
    let mut frames = Vec::new();
    let counts = coalescer.finish(|frame| {
        let fits = frame.len() <= VNET_BYTES + bytes_max;
        frames.extend(fits.then(|| frame.to_vec()));
        fits
    });
    (frames, counts)
}

/// So many segments of 1,000 bytes from `port`, with a push at every fortieth.
fn stream(v6: bool, port: u16, count: u32) -> Vec<Vec<u8>> {
    let one = |number: u32| {
        let flags = if number % 40 == 39 { ACK | PSH } else { ACK };
        let mut packet = frame_of(v6, Some(flags), 1000, 0).split_off(VNET_BYTES);
        let layout = Layout::of(&packet).expect("a good packet");
        put16(&mut packet, layout.transport, port);
        packet[layout.transport + TCP_SEQUENCE..][..4].copy_from_slice(&(number * 1000).to_be_bytes());
        packet[layout.payload..].fill(number as u8);
        packet
    };
    (0..count).map(one).collect()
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
fn the_counter_of_accurate_ecn_is_in_every_segment() {
    let mut frame = frame(Some(ACK | CWR), 2000, 1000);
    frame[1] &= !GSO_ECN;
    assert_eq!(cut(&frame)[1][33], ACK | CWR);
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
    let (first, later) = (ack(u32::MAX, ACK, timestamp), ack(9, ACK, timestamp));
    let (frames, _) = written(&mut joined(&[first.clone(), later.clone()], Offloads::ALL), PACKET_BYTES_MAX);
    assert_eq!(cut(&frames[0]), std::slice::from_ref(&later));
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
    let (whole, long, short) = (Arrived::new(long, false), partial(long), partial(short));
    let mut coalescer = begun(long, Offloads::ALL);
    assert!(coalescer.append(short) && !coalescer.append(short));
    assert!(!begun(long, Offloads::default()).append(long), "the device does not take them as one");
    assert!(!begun(whole, Offloads::ALL).append(long), "its checksum is for the kernel to verify");
    assert!(!begun(long, Offloads::ALL).append(whole));
    coalescer.begin(long, Offloads::ALL);
    assert_eq!((0..100).filter(|_| coalescer.append(long)).count(), 63);
}

#[test]
fn packets_that_may_be_fragmented_join_only_if_they_keep_their_identification() {
    let mut frame = frame(None, 400, 100);
    frame[VNET_BYTES + 6] = 0;
    let sent = cut(&frame);
    let (frames, _) = written(&mut joined(&sent, Offloads::ALL), PACKET_BYTES_MAX);
    assert_eq!(cut(&frames[0]), sent);
    assert!(!joins(&sent[0], &sent[2]) && !joins(&sent[0], &sent[0]));
}

#[test]
fn only_tcp_over_ipv4_goes_past_64_kib_and_only_to_a_device_that_takes_it() {
    for (v6, big_tcp, segments) in [(false, true, 448), (false, false, 40), (true, true, 40)] {
        let mut coalescer = joined(&stream(v6, 9, 500), Offloads { big_tcp, ..Offloads::ALL });
        let (frames, counts) = written(&mut coalescer, BIG_BYTES_MAX);
        assert_eq!((frames.len(), counts), (1, (segments, 0)));
        assert_eq!(get16(&frames[0], VNET_BYTES + 2) == 0, segments > 64);
    }
}

#[test]
fn a_big_frame_that_the_kernel_refuses_goes_in_pieces() {
    let sent = stream(false, 9, 150);
    let (frames, counts) = written(&mut joined(&sent, Offloads::ALL), PACKET_BYTES_MAX);
    assert_eq!((frames.len(), counts), (3, (150, 0)));
    let content = |packet: Vec<u8>| (get32(&packet, 24), packet[44..].to_vec());
    assert!(frames.iter().flat_map(|frame| cut(frame)).map(content).eq(sent.iter().cloned().map(content)));
    assert_eq!(written(&mut joined(&sent, Offloads::ALL), 30_000).1, (20, 130));
}

#[test]
fn a_big_frame_is_cut_into_the_same_segments_whether_it_was_split_or_not() {
    let big = frame(Some(ACK | CWR | PSH), 400_500, 1000);
    let mut pieces = Vec::new();
    split(&mut [&[0; FRAME_AT], &big[..]].concat(), |piece| pieces.push(cut(&piece[FRAME_AT..])))
        .expect("a good frame");
    assert_eq!(pieces.iter().map(Vec::len).collect::<Vec<_>>(), [65, 65, 65, 65, 65, 65, 11]);
    assert!(pieces.concat() == cut(&big));
    for size in [0, 40, u16::MAX] {
        assert_eq!(
            split(&mut [vec![0; FRAME_AT], frame(Some(ACK), 100_000, size)].concat(), |_| panic!("a piece")),
            None
        );
    }
}

/// The source port, the first sequence number and the number of packets of each frame that one batch becomes.
fn batch<'a>(packets: impl Iterator<Item = Arrived<'a>>) -> Vec<(u16, u32, usize)> {
    let (mut arrivals, way, mut all) = (Arrivals::new(), Way { slot: 1, overlay_id: 7 }, Vec::new());
    let mut done = |_, frame: &mut Coalescer| {
        let (frames, (count, _)) = written(frame, BIG_BYTES_MAX);
        all.push((get16(&frames[0], VNET_BYTES + 20), get32(&frames[0], VNET_BYTES + 24), count));
    };
    for packet in packets {
        if !arrivals.join(way, packet, &mut done) {
            arrivals.begin(way, packet, Offloads::ALL, &mut done);
        }
    }
    arrivals.end_all(done);
    all
}

#[test]
fn flows_that_take_turns_have_a_frame_each() {
    let (one, other) = (stream(false, 1, 100), stream(false, 2, 100));
    let by_turns = one.iter().zip(&other).flat_map(|(one, other)| [partial(one), partial(other)]);
    assert_eq!(batch(by_turns), [(1, 0, 100), (2, 0, 100)]);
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
        prop_assert!(v6 || segments.iter().all(|one| checksum::sum(&one[..20], 0) == 0xffff));
        prop_assert_eq!(written(&mut joined(&segments, Offloads::ALL), BIG_BYTES_MAX), (vec![frame], (whole + 1, 0)));
    }

    #[test]
    fn each_flow_arrives_whole_and_in_order(turns in prop::collection::vec((0..24u16, prop::bool::weighted(0.97)), 0..150)) {
        let count = |port| turns.iter().filter(|turn| turn.0 == port).count() as u32;
        let streams: Vec<_> = (0..24).map(|port| stream(false, port, count(port))).collect();
        let mut rest: Vec<_> = streams.iter().map(|stream| stream.iter()).collect();
        let packets = turns.iter().filter_map(|(port, partial)| Some(Arrived::new(rest[usize::from(*port)].next()?, *partial)));
        let mut arrived = [0; 24];
        for (port, sequence, packets) in batch(packets) {
            prop_assert_eq!(sequence, arrived[usize::from(port)] * 1000);
            arrived[usize::from(port)] += packets as u32;
        }
        prop_assert!((0..24).map(count).eq(arrived));
    }

    #[test]
    fn no_frame_panics(v6: bool, tcp: bool, changes in prop::collection::vec((0..82usize, any::<u8>()), 0..4), keep in 0..900usize) {
        let mut frame = frame_of(v6, tcp.then_some(ACK), 100, 30);
        changes.into_iter().for_each(|(at, byte)| frame[at] = byte);
        frame.truncate(keep);
        packets(&frame);
        let packet = frame.get(VNET_BYTES..).unwrap_or_default();
        joined(&[packet.to_vec(), packet.to_vec()], Offloads::ALL).finish(|_| false);
    }
}
