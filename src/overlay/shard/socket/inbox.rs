//! Datagrams that have come. With `UDP_GRO` (udp(7), Linux 5.0) the kernel hands over a row of one sender as one message.

use super::raw::{self, Ancillary, Parts};
use nix::poll::{PollFd, PollFlags, ppoll};
use std::net::{SocketAddr, UdpSocket};
use std::os::fd::{AsFd, AsRawFd};
use std::time::Duration;

/// Messages per system call.
const MESSAGES: usize = 16;
/// No message of UDP is longer.
const MESSAGE_BYTES: usize = 1 << 16;

/// The allocator would begin a buffer 16 bytes into a page, and the kernel's pieces often begin with one: processors of AMD copy
/// across such a distance at a tenth of their speed.
const ALIGNMENT: usize = 4096;

/// The receiving half of the socket.
pub(in crate::shard) struct Inbox {
    pub socket: UdpSocket,
    /// Aligned by hand: zeroed bytes take no memory until they are used, but an aligned allocation is filled at once.
    memory: Vec<u8>,
    /// The kernel puts datagrams together.
    pub gro: bool,
}

impl Inbox {
    /// `gro`: use it, if the kernel has it.
    pub fn new(socket: UdpSocket, gro: bool) -> Self {
        let gro = gro && raw::set(&socket, libc::SOL_UDP, libc::UDP_GRO, 1).is_ok();
        Self { socket, memory: vec![0; MESSAGES * MESSAGE_BYTES + ALIGNMENT], gro }
    }

    /// Until there is a datagram, for so long at most; less if a signal comes.
    pub fn wait(&self, limit: Duration) {
        let _ = ppoll(&mut [PollFd::new(self.socket.as_fd(), PollFlags::POLLIN)], Some(limit.into()), None);
    }

    /// Calls `take` with each datagram of one batch and its sender, in the order in which they came.
    pub fn receive(&mut self, mut take: impl FnMut(&mut [u8], SocketAddr)) {
        let mut parts = [Parts::<libc::c_int>::EMPTY; MESSAGES];
        let padding = self.memory.as_ptr().align_offset(ALIGNMENT);
        let (buffers, _) = self.memory[padding..].as_chunks_mut::<MESSAGE_BYTES>();
        for (part, buffer) in parts.iter_mut().zip(&mut *buffers) {
            part.data = libc::iovec { iov_base: buffer.as_mut_ptr().cast(), iov_len: buffer.len() };
            part.ancillary = Some(Ancillary::default());
        }
        let mut headers = parts.each_mut().map(Parts::header);
        let (socket, no_timeout) = (self.socket.as_raw_fd(), std::ptr::null_mut());
        // SAFETY: the headers point into `parts` and the buffer, which outlive the call and are not touched during it.
        let count = unsafe { libc::recvmmsg(socket, headers.as_mut_ptr(), MESSAGES as _, 0, no_timeout) };
        for index in 0..usize::try_from(count).unwrap_or(0) {
            let Some(from) = raw::from_raw(&parts[index].addr.0) else { continue };
            let message = &mut buffers[index][..headers[index].msg_len as usize];
            match parts[index].ancillary.and_then(|ancillary| ancillary.value_of_udp(libc::UDP_GRO)) {
                Some(size @ 1..) => message.chunks_mut(size as usize).for_each(|datagram| take(datagram, from)),
                Some(_) | None => take(message, from),
            }
        }
    }
}
