//! What garbage at the data port costs good traffic.
//!
//! A real flood is made on other machines, this one on the same cores. So its frames are made once and put on the host's wire
//! as they are: from there on each costs what it would. How much of that is not the overlay's shows when they are for a port
//! that nobody reads.

use crate::Figure;
use crate::lab::{Lab, inside};
use crate::traffic::{TCP_SECONDS, Way};
use nix::sys::socket::{LinkAddr, bind};
use socket2::{Domain, Socket, Type};
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::time::{Duration, Instant};

const PER_SECOND: u32 = 50_000;
/// Several, so that some are in the shard that is flooded.
const STREAMS: u8 = 8;
const UNREAD_PORT: u16 = 9;
const STRANGER: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 100);

/// `way` must end on host 2. The figure without a flood is the mean of one before and one after.
pub async fn measure(way: &Way, lab: &Lab) -> [Figure; 4] {
    let host = lab.host(2);
    let _unread = inside(&host.netns, || UdpSocket::bind(("0.0.0.0", UNREAD_PORT)).expect("bound"));
    let wire = inside(&lab.bridge, || Socket::new(Domain::from(libc::AF_PACKET), Type::from(libc::SOCK_RAW), None));
    let wire = wire.expect("a packet socket");
    bind(wire.as_raw_fd(), &link(&lab.bridge, "p2")).expect("bound");
    let macs = [&host.netns, &lab.outside].map(|netns| link(netns, "eth0").addr().expect("of Ethernet")).concat();
    let beside_flood = |port| {
        let frames: Vec<_> = lab.garbage(2).iter().map(|garbage| frame(&macs, (host.addr(), port), garbage)).collect();
        std::thread::scope(|scope| {
            let (stream, begin) = (scope.spawn(|| way.gigabits(STREAMS)), Instant::now());
            let due = |sent| Duration::from_secs(1) * sent / PER_SECOND;
            for (sent, frame) in (0..).zip(frames.iter().cycle()).take_while(|_| !stream.is_finished()) {
                if due(sent) > begin.elapsed() {
                    std::thread::sleep(Duration::from_millis(1));
                }
                wire.send(frame).expect("sent");
            }
            stream.join().expect("measured")
        })
    };
    let foreign = async || lab.status_when(2, |_| true).await.drops.foreign;
    let (counted, unread, before) = (foreign().await, beside_flood(UNREAD_PORT), way.gigabits(STREAMS));
    let flooded = beside_flood(overlay::PORT_DEFAULT);
    let arrived = foreign().await - counted;
    assert!(
        arrived >= u64::from(PER_SECOND) * TCP_SECONDS * 9 / 10,
        "only {arrived} of the flood have reached the shard"
    );
    let calm = (before + way.gigabits(STREAMS)) / 2.0;
    [
        ("8 streams without a flood, Gbit/s", calm),
        ("with 50,000 invalid datagrams/s to an unused port, Gbit/s", unread),
        ("with the same flood to the data port, Gbit/s", flooded),
        ("throughput lost to that flood, %", 100.0 * (1.0 - flooded / calm)),
    ]
}

fn link(netns: &Path, name: &str) -> LinkAddr {
    inside(netns, || {
        let mut named = nix::ifaddrs::getifaddrs().expect("listed").filter(|link| link.interface_name == name);
        named.find_map(|link| link.address?.as_link_addr().copied()).expect("it is there")
    })
}

/// Ethernet, IPv4 (RFC 791) and UDP without a checksum (RFC 768) around `payload`.
fn frame(macs: &[u8], (to, port): (Ipv4Addr, u16), payload: &[u8]) -> Vec<u8> {
    let ([a, b], [c, d]) = [STRANGER, to].map(|addr| [(addr.to_bits() >> 16) as u16, addr.to_bits() as u16]).into();
    let udp = [port, port, 8 + payload.len() as u16, 0];
    let mut ip = [0x4500, 20 + udp[2], 0, 0x4000, 0x4011, 0, a, b, c, d];
    ip[5] = !((ip.iter().copied().map(u32::from).sum::<u32>() % 0xffff) as u16);
    let headers = [0x0800].into_iter().chain(ip).chain(udp).flat_map(u16::to_be_bytes);
    macs.iter().copied().chain(headers).chain(payload.iter().copied()).collect()
}
