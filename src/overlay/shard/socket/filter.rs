//! What a socket takes during a flood, as a program of classic BPF (`SO_ATTACH_FILTER` in socket(7)). Pure.

use crate::shard::peer::kind;
use libc::{BPF_ABS, BPF_ADD, BPF_ALU, BPF_AND, BPF_B, BPF_H, BPF_JA, BPF_JEQ, BPF_JMP, BPF_JSET, BPF_LD, BPF_MISC};
use libc::{BPF_MUL, BPF_RET, BPF_RSH, BPF_TAX, BPF_W, BPF_X, SKF_AD_OFF, SKF_AD_RANDOM, SKF_NET_OFF, c_int};
use socket2::SockFilter;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::Range;

/// Of all else one in so many is taken. A power of two.
pub(super) const SAMPLE: u32 = 64;
/// What a program answers: the bytes to keep.
const TAKE: u32 = u32::MAX;
const DROP: u32 = 0;
/// A program sees the header of UDP before the datagram.
const DATAGRAM_AT: c_int = 8;

#[derive(PartialEq, Eq)]
pub(super) struct Filter {
    /// All from these is taken, whatever it holds. The kernel asks once for a whole row of datagrams, so a judgment of the
    /// content would let one that is forged take a peer's data with it.
    pub addresses: BTreeSet<IpAddr>,
    /// What names one of these is taken from anywhere: it is of a peer that has moved, or answers from another address.
    pub indexes: Vec<u32>,
    /// Which name nobody.
    pub takes_initiations: bool,
    /// Of the hash of addresses. Odd, and secret, so that nobody knows which others pass for a peer's.
    pub factor: u32,
}

impl Filter {
    pub fn program(&self) -> Vec<SockFilter> {
        let (v4, v6) = (self.hash_of_header(12..16), self.hash_of_header(8..24));
        // By the bit in which the versions 6 and 4 differ.
        let mut program = vec![load(BPF_B, SKF_NET_OFF), branch(BPF_JSET, 0x20, v4.len() as u8 + 1, 0)];
        program.extend(v4.into_iter().chain([skip(v6.len())]).chain(v6));
        program.push(plain(BPF_ALU | BPF_RSH, 1));
        program.extend(take_any(self.addresses.iter().map(|addr| self.hash(*addr))));
        // Before the content: a load beyond the end of a datagram drops it.
        program.extend([load(BPF_W, SKF_AD_OFF + SKF_AD_RANDOM), plain(BPF_ALU | BPF_AND, SAMPLE - 1)]);
        program.extend(take_any([0]));
        // Loads are big-endian, and the words of WireGuard are not.
        let word = |number: c_int| load(BPF_W, DATAGRAM_AT + 4 * number);
        program.push(word(0));
        program.extend(take_any(self.takes_initiations.then_some(kind::INITIATION.swap_bytes())));
        // Where `Peers::sender` finds the index.
        program.extend([branch(BPF_JEQ, kind::RESPONSE.swap_bytes(), 2, 0), word(1), skip(1), word(2)]);
        program.push(plain(BPF_ALU | BPF_AND, (u32::MAX << 8).swap_bytes()));
        program.extend(take_any(self.indexes.iter().map(|index| (index << 8).swap_bytes())));
        program.push(plain(BPF_RET, DROP));
        program
    }

    /// 31 bits: the kernel needs two instructions to compare with more.
    fn hash(&self, addr: IpAddr) -> u32 {
        let add =
            |hash: u32, pair: &[u8; 2]| hash.wrapping_add(u16::from_be_bytes(*pair).into()).wrapping_mul(self.factor);
        let of = |bytes: &[u8]| bytes.as_chunks().0.iter().fold(0, add) >> 1;
        match addr {
            IpAddr::V4(addr) => of(&addr.octets()),
            IpAddr::V6(addr) => of(&addr.octets()),
        }
    }

    /// The same before the shift, of the address in these `bytes` of the IP header. The register X begins as 0.
    fn hash_of_header(&self, bytes: Range<c_int>) -> Vec<SockFilter> {
        let add = |at| {
            let (sum, product) = (plain(BPF_ALU | BPF_ADD | BPF_X, 0), plain(BPF_ALU | BPF_MUL, self.factor));
            [load(BPF_H, SKF_NET_OFF + at), sum, product, plain(BPF_MISC | BPF_TAX, 0)]
        };
        bytes.step_by(2).flat_map(add).collect()
    }
}

/// Takes the datagram if the accumulator has one of `values`, and goes on if not.
fn take_any(values: impl IntoIterator<Item = u32>) -> Vec<SockFilter> {
    let mut program = Vec::new();
    // A branch reaches 255 instructions far.
    for some in Vec::from_iter(values).chunks(u8::MAX.into()) {
        let distances = (1..=some.len() as u8).rev();
        program.extend(some.iter().zip(distances).map(|(value, far)| branch(BPF_JEQ, *value, far, 0)));
        program.extend([skip(1), plain(BPF_RET, TAKE)]);
    }
    program
}

fn plain(code: u32, value: u32) -> SockFilter {
    SockFilter::new(code as u16, 0, 0, value)
}

fn load(size: u32, at: c_int) -> SockFilter {
    plain(BPF_LD | size | BPF_ABS, at.cast_unsigned())
}

fn skip(instructions: usize) -> SockFilter {
    plain(BPF_JMP | BPF_JA, instructions as u32)
}

/// Skips `yes` instructions if the accumulator passes the `test` against `value`, and `no` if not.
fn branch(test: u32, value: u32, yes: u8, no: u8) -> SockFilter {
    SockFilter::new((BPF_JMP | test) as u16, yes, no, value)
}
