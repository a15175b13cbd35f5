//! Keeps a flood out of a shard's socket, where it would wake the shard for each datagram and take the room of data.
//!
//! While strangers send many, a socket filter (classic BPF, socket(7)) lets in what is from the address of a peer and a sample
//! of the rest, by which a peer that has moved is found. It goes by the address alone: the kernel asks it once for a whole row
//! of datagrams, so a judgment of the content would let one forged datagram take a peer's data with it.

use super::raw;
use libc::{BPF_ABS, BPF_ADD, BPF_ALU, BPF_B, BPF_JA, BPF_JEQ, BPF_JMP, BPF_JSET, BPF_LD, BPF_MISC};
use libc::{BPF_MUL, BPF_RET, BPF_RSH, BPF_TAX, BPF_W, BPF_X};
use socket2::{SockFilter, SockRef};
use std::collections::BTreeSet;
use std::net::{IpAddr, UdpSocket};

/// Datagrams of strangers in one tick that are a flood: about 1,000 a second.
const FLOOD: u64 = 256;
/// Of which one in so many is let in. A power of two.
const SAMPLE: u32 = 64;
/// What a filter answers: the bytes to keep.
const TAKE: u32 = u32::MAX;
const DROP: u32 = 0;

pub(super) struct Shield {
    /// While there is a flood: whom it lets in, and the socket's count of drops at the last tick.
    raised: Option<(BTreeSet<IpAddr>, u32)>,
    /// Of the hash of addresses. Odd, and secret: nobody can choose an address that passes for a peer's.
    factor: u32,
}

impl Shield {
    pub fn new() -> Self {
        Self { raised: None, factor: rand::random::<u32>() | 1 }
    }

    /// `strays`: datagrams from elsewhere than `peers` that were read since the last tick, and were of nobody. Returns how many
    /// the kernel has dropped since then while the filter was on.
    pub fn tick(&mut self, socket: &UdpSocket, peers: &BTreeSet<IpAddr>, strays: u64) -> u64 {
        let recount = |(_, last): &mut (_, u32)| {
            let before = std::mem::replace(last, raw::drops(socket));
            last.wrapping_sub(before).into()
        };
        let dropped = self.raised.as_mut().map_or(0, recount);
        let wanted = (strays + dropped >= FLOOD).then_some(peers);
        if wanted != self.raised.as_ref().map(|(let_in, _)| let_in) {
            // First, since the kernel allows a socket little memory for filters. It fails where there is none.
            let _ = SockRef::from(socket).detach_filter();
            let count = self.raised.take().map_or_else(|| raw::drops(socket), |(_, count)| count);
            self.raised = wanted.map(|peers| (peers.clone(), count));
            if let Some(Err(error)) = wanted.map(|peers| SockRef::from(socket).attach_filter(&self.filter(peers))) {
                tracing::warn!(%error, "the kernel does not filter a flood at the overlay's port, which slows traffic");
            }
        }
        dropped
    }

    /// 31 bits: the kernel needs two instructions to compare with more.
    fn hash(&self, addr: IpAddr) -> u32 {
        let add = |hash: u32, word: &[u8; 4]| hash.wrapping_add(u32::from_be_bytes(*word)).wrapping_mul(self.factor);
        match addr {
            IpAddr::V4(addr) => add(0, &addr.octets()) >> 1,
            IpAddr::V6(addr) => addr.octets().as_chunks().0.iter().fold(0, add) >> 1,
        }
    }

    fn filter(&self, peers: &BTreeSet<IpAddr>) -> Vec<SockFilter> {
        let plain = |code: u32, value| SockFilter::new(code as u16, 0, 0, value);
        let branch = |test: u32, value, yes, no| SockFilter::new((BPF_JMP | test) as u16, yes, no, value);
        let load = |size, at: libc::c_int| plain(BPF_LD | size | BPF_ABS, at.cast_unsigned());
        let of_header = |size, at| load(size, libc::SKF_NET_OFF + at);
        // As `hash`, of the source address, which is at these bytes of the IP header. X begins as 0.
        let hash = |words: &[libc::c_int]| {
            let steps = words.iter().flat_map(|at| {
                let add = plain(BPF_ALU | BPF_ADD | BPF_X, 0);
                [of_header(BPF_W, *at), add, plain(BPF_ALU | BPF_MUL, self.factor), plain(BPF_MISC | BPF_TAX, 0)]
            });
            steps.collect::<Vec<_>>()
        };
        let (v4, v6) = (hash(&[12]), hash(&[8, 12, 16, 20]));
        // The bit in which the versions 6 and 4 differ.
        let mut program = vec![of_header(BPF_B, 0), branch(BPF_JSET, 0x20, v4.len() as u8 + 1, 0)];
        program.extend(v4.into_iter().chain([plain(BPF_JMP | BPF_JA, v6.len() as u32)]).chain(v6));
        program.push(plain(BPF_ALU | BPF_RSH, 1));
        // A branch reaches 255 instructions far.
        for some in Vec::from_iter(peers).chunks(u8::MAX.into()) {
            let distances = (1..=some.len() as u8).rev();
            program.extend(some.iter().zip(distances).map(|(addr, far)| branch(BPF_JEQ, self.hash(**addr), far, 0)));
            program.extend([plain(BPF_JMP | BPF_JA, 1), plain(BPF_RET, TAKE)]);
        }
        program.extend([load(BPF_W, libc::SKF_AD_OFF + libc::SKF_AD_RANDOM), branch(BPF_JSET, SAMPLE - 1, 1, 0)]);
        program.extend([plain(BPF_RET, TAKE), plain(BPF_RET, DROP)]);
        program
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::sched::{CloneFlags, unshare};
    use std::net::Ipv4Addr;
    use std::time::{Duration, Instant};

    const SENT: u64 = 640;

    /// How many of `SENT` datagrams from `from` can be read.
    fn passing(from: IpAddr, socket: &UdpSocket) -> u64 {
        let (sender, port) = (UdpSocket::bind((from, 0)).expect("bound"), socket.local_addr().expect("address").port());
        let (before, end, mut read) = (raw::drops(socket), Instant::now() + Duration::from_secs(5), 0);
        (0..SENT).for_each(|_| _ = sender.send_to(b"x", (from, port)).expect("sent"));
        while read + u64::from(raw::drops(socket) - before) < SENT {
            assert!(Instant::now() < end, "some were neither read nor dropped");
            read += u64::from(socket.recv(&mut [0]).is_ok());
        }
        read
    }

    fn flood([peer, stranger]: [IpAddr; 2], listen: &str) {
        let (socket, mut shield) =
            (super::super::bind(listen.parse().expect("an address")).expect("bound"), Shield::new());
        // A thousand, with the one that sends among them.
        let others = (0..999).map(|number| Ipv4Addr::new(100 + (number % 50) as u8, 9, 9, (number / 50) as u8).into());
        let mut peers: BTreeSet<IpAddr> = others.chain([peer]).collect();
        assert_eq!((shield.tick(&socket, &peers, FLOOD - 1), passing(stranger, &socket)), (0, SENT));
        assert_eq!((shield.tick(&socket, &peers, FLOOD), passing(peer, &socket)), (0, SENT));
        // What it drops keeps it up. That no sample of so many passes is as likely as guessing 58 bits.
        let sample = [(); 4].map(|()| {
            let sample = passing(stranger, &socket);
            assert_eq!(shield.tick(&socket, &peers, 0), SENT - sample);
            sample
        });
        assert!((1..SENT / 4).contains(&sample.iter().sum()), "{sample:?}");
        peers.insert(stranger);
        assert_eq!((shield.tick(&socket, &peers, FLOOD), passing(stranger, &socket)), (0, SENT));
        peers.remove(&stranger);
        assert_eq!((shield.tick(&socket, &peers, 0), passing(stranger, &socket)), (0, SENT));
    }

    #[test]
    fn under_a_flood_peers_pass_and_strangers_are_counted_but_for_a_sample() {
        let test = || {
            unshare(CloneFlags::CLONE_NEWNET).expect("a namespace: these tests need root");
            let [v4, v6] = [["127.0.0.2", "127.0.0.3"], ["fd00:1::5", "fd00:2::5"]];
            let script = v6.map(|addr| format!("ip link set lo up && ip address add {addr} dev lo nodad")).join(" && ");
            assert!(std::process::Command::new("sh").args(["-c", &script]).status().expect("sh").success());
            for (senders, listen) in [(v4, "0.0.0.0:0"), (v4, "[::]:0"), (v6, "[::]:0")] {
                flood(senders.map(|addr| addr.parse().expect("an address")), listen);
            }
        };
        std::thread::spawn(test).join().expect("passed");
    }
}
