//! Datagrams that are to leave. With `UDP_SEGMENT` (udp(7), Linux 4.18) a row of one size to one peer is one message.

use super::raw::{self, Ancillary, Parts};
use super::{DATAGRAM_BYTES_MAX, SEGMENTS_MAX};
use crate::shard::relay;
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::ops::Range;
use std::os::fd::AsRawFd;
use swarm_model::NodeId;

/// Messages per system call.
const MESSAGES: usize = 32;
/// Bytes of a message that every kernel takes.
const MESSAGE_BYTES_MAX: usize = 65_000;
/// Bytes that wait for one system call: four messages, which are still in the processor's cache when they are copied.
const ARENA_BYTES: usize = 4 * MESSAGE_BYTES_MAX + DATAGRAM_BYTES_MAX;

/// Datagrams of `segment_bytes` each; the last may be shorter.
struct Message {
    bytes: Range<usize>,
    segment_bytes: usize,
    segments: usize,
    to: SocketAddr,
}

impl Message {
    fn takes(&self, bytes: usize, to: SocketAddr) -> bool {
        let is_even = self.bytes.len() == self.segments * self.segment_bytes;
        self.to == to && bytes <= self.segment_bytes && is_even && self.has_room(bytes)
    }

    fn has_room(&self, bytes: usize) -> bool {
        self.segments < SEGMENTS_MAX && self.bytes.len() + bytes <= MESSAGE_BYTES_MAX
    }
}

/// The sending half of the socket.
pub(in crate::shard) struct Outbox {
    socket: UdpSocket,
    v6: bool,
    arena: Vec<u8>,
    messages: Vec<Message>,
    /// The kernel cuts messages into datagrams.
    pub gso: bool,
    /// Datagrams that the kernel did not take.
    pub refused: u64,
    /// What goes inside the session with another peer.
    pub relayed: relay::Queue,
}

impl Outbox {
    /// `gso`: use it, if the kernel has it and for as long as the way out does.
    pub fn new(socket: UdpSocket, gso: bool) -> io::Result<Self> {
        let v6 = socket.local_addr()?.is_ipv6();
        let gso = gso && raw::set(&socket, libc::SOL_UDP, libc::UDP_SEGMENT, 0).is_ok();
        Ok(Self {
            socket,
            v6,
            arena: vec![0; ARENA_BYTES],
            messages: Vec::with_capacity(MESSAGES),
            gso,
            refused: 0,
            relayed: relay::Queue::default(),
        })
    }

    fn used(&self) -> usize {
        self.messages.last().map_or(0, |last| last.bytes.end)
    }

    /// Room for one datagram of the largest size; `queue` takes it.
    pub fn space(&mut self) -> &mut [u8] {
        // Rather with a message that is full: one of a single datagram costs the kernel nearly as much.
        let is_full = |last: &Message| !last.has_room(last.segment_bytes);
        let needed = DATAGRAM_BYTES_MAX + if self.messages.last().is_some_and(is_full) { MESSAGE_BYTES_MAX } else { 0 };
        if self.messages.len() == MESSAGES || self.used() + needed > ARENA_BYTES {
            self.flush();
        }
        let used = self.used();
        &mut self.arena[used..used + DATAGRAM_BYTES_MAX]
    }

    /// Queues the first `bytes` of `space`, at least one, for `to`.
    pub fn queue(&mut self, bytes: usize, to: SocketAddr) {
        let used = self.used();
        match self.messages.last_mut().filter(|last| self.gso && last.takes(bytes, to)) {
            Some(last) => (last.bytes.end, last.segments) = (used + bytes, last.segments + 1),
            None => self.messages.push(Message { bytes: used..used + bytes, segment_bytes: bytes, segments: 1, to }),
        }
    }

    /// The first `bytes` of `space`.
    pub fn written(&self, bytes: usize) -> &[u8] {
        &self.arena[self.used()..][..bytes]
    }

    /// Queues them for `to`, by way of `relay`.
    pub fn relay(&mut self, bytes: usize, relay: NodeId, to: NodeId, is_probe: bool) {
        let used = self.used();
        self.relayed.push(relay, to, &self.arena[used..][..bytes], false, is_probe);
    }

    /// Sends the first `bytes` of `space` at once, in one piece or not at all, whatever the kernel believes of the path.
    pub fn probe(&mut self, bytes: usize, to: SocketAddr) {
        let discover = |v4, v6| {
            raw::set(&self.socket, libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, v4)?;
            if self.v6 { raw::set(&self.socket, libc::IPPROTO_IPV6, libc::IPV6_MTU_DISCOVER, v6) } else { Ok(()) }
        };
        // One that cannot be sent gets no answer, which is all that anybody wants to know of it.
        let _ = discover(libc::IP_PMTUDISC_PROBE, libc::IPV6_PMTUDISC_PROBE)
            .and_then(|()| self.socket.send_to(self.written(bytes), to));
        let _ = discover(libc::IP_PMTUDISC_WANT, libc::IPV6_PMTUDISC_WANT);
    }

    /// Sends what is queued.
    pub fn flush(&mut self) {
        let mut done = 0;
        while done < self.messages.len() {
            done += self.send_from(done).unwrap_or_else(|error| {
                self.salvage(done, &error);
                1
            });
        }
        self.messages.clear();
    }

    /// How many messages from `first` on were sent, at least one; or what is wrong with that one.
    fn send_from(&self, first: usize) -> io::Result<usize> {
        let messages = &self.messages[first..];
        let mut parts = [Parts::<u16>::EMPTY; MESSAGES];
        for (part, message) in parts.iter_mut().zip(messages) {
            let data = &self.arena[message.bytes.clone()];
            part.addr = raw::to_raw(message.to, self.v6);
            part.data = libc::iovec { iov_base: data.as_ptr().cast_mut().cast(), iov_len: data.len() };
            let size = Ancillary::udp(libc::UDP_SEGMENT, message.segment_bytes as u16);
            part.ancillary = (message.segments > 1).then_some(size);
        }
        let headers = &mut parts.each_mut().map(Parts::header)[..messages.len()];
        // SAFETY: the headers point into `parts` and the arena, which outlive the call and are only read by it.
        let sent = unsafe { libc::sendmmsg(self.socket.as_raw_fd(), headers.as_mut_ptr(), headers.len() as _, 0) };
        if sent > 0 { Ok(sent as usize) } else { Err(io::Error::last_os_error()) }
    }

    /// A message that was refused may pass datagram by datagram: in fragments, where the path has become narrower
    /// (EMSGSIZE, or EINVAL of older kernels), or because the card makes no checksums (EIO), which will stay so.
    fn salvage(&mut self, index: usize, error: &io::Error) {
        let message = &self.messages[index];
        let lost = match error.raw_os_error() {
            Some(code @ (libc::EMSGSIZE | libc::EINVAL | libc::EIO)) if message.segments > 1 => {
                self.gso &= code != libc::EIO;
                let datagrams = self.arena[message.bytes.clone()].chunks(message.segment_bytes);
                datagrams.filter(|datagram| self.socket.send_to(datagram, message.to).is_err()).count()
            }
            Some(_) | None => message.segments,
        };
        self.refused += lost as u64;
    }
}
