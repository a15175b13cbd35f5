//! Datagrams that have come. With `UDP_GRO` (udp(7), Linux 5.0) the kernel hands over a row of one sender as one message.

use super::raw::{self, Ancillary, Parts};
use std::net::{SocketAddr, UdpSocket};
use std::os::fd::AsRawFd;

/// Messages per system call.
const MESSAGES: usize = 16;
/// No message of UDP is longer.
const MESSAGE_BYTES: usize = 1 << 16;

/// The receiving half of the socket.
pub(in crate::shard) struct Inbox {
    socket: UdpSocket,
    buffer: Vec<u8>,
    /// The kernel puts datagrams together.
    pub gro: bool,
}

impl Inbox {
    /// `gro`: use it, if the kernel has it.
    pub fn new(socket: UdpSocket, gro: bool) -> Self {
        let gro = gro && raw::set(&socket, libc::SOL_UDP, libc::UDP_GRO, 1).is_ok();
        Self { socket, buffer: vec![0; MESSAGES * MESSAGE_BYTES], gro }
    }

    /// Calls `take` with each datagram of one batch and its sender, in the order in which they came.
    pub fn receive(&mut self, mut take: impl FnMut(&[u8], SocketAddr)) {
        let mut parts = [Parts::<libc::c_int>::EMPTY; MESSAGES];
        for (part, buffer) in parts.iter_mut().zip(self.buffer.chunks_exact_mut(MESSAGE_BYTES)) {
            part.data = libc::iovec { iov_base: buffer.as_mut_ptr().cast(), iov_len: buffer.len() };
            part.ancillary = Some(Ancillary::default());
        }
        let mut headers = parts.each_mut().map(Parts::header);
        let (socket, no_timeout) = (self.socket.as_raw_fd(), std::ptr::null_mut());
        // SAFETY: the headers point into `parts` and the buffer, which outlive the call and are not touched during it.
        let count = unsafe { libc::recvmmsg(socket, headers.as_mut_ptr(), MESSAGES as _, 0, no_timeout) };
        for index in 0..usize::try_from(count).unwrap_or(0) {
            let Some(from) = raw::from_raw(&parts[index].addr.0) else { continue };
            let message = &self.buffer[index * MESSAGE_BYTES..][..headers[index].msg_len as usize];
            match parts[index].ancillary.and_then(|ancillary| ancillary.value_of_udp(libc::UDP_GRO)) {
                Some(size @ 1..) => message.chunks(size as usize).for_each(|datagram| take(datagram, from)),
                Some(_) | None => take(message, from),
            }
        }
    }
}
