//! The sockets of a shard: many packets per system call and per pass through the kernel's stack, large buffers.

mod filter;
mod inbox;
mod outbox;
mod packet;
mod raw;
mod shield;
#[cfg(test)]
mod tests;

pub(super) use inbox::Inbox;
pub(super) use outbox::Outbox;
pub(crate) use packet::PacketSocket;
pub(super) use shield::{Shield, Strays};

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::os::fd::AsRawFd;

/// Bytes of the largest datagram taken: an MTU of 9000 and room for headers.
pub(super) const DATAGRAM_BYTES_MAX: usize = 9216;
/// Datagrams that every kernel takes as one (`UDP_MAX_SEGMENTS`).
pub(super) const SEGMENTS_MAX: usize = 64;
/// Bytes of each socket buffer. With the kernel's default of 208 KiB a burst of one TCP flow already
/// loses tens of thousands of packets a second; more than this gains nothing.
const SOCKET_BUFFER_BYTES: libc::c_int = 4 << 20;

/// Binds `listen` with large buffers; must run in the namespace it is for. The socket never waits: a link that is full
/// loses packets, as at any router, and holds up nobody else's.
pub(super) fn bind(listen: SocketAddr) -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind(listen)?;
    socket.set_nonblocking(true)?;
    enlarge(&socket)?;
    Ok(socket)
}

pub(crate) fn enlarge(socket: &impl AsRawFd) -> io::Result<()> {
    let set = |option| raw::set(socket, libc::SOL_SOCKET, option, SOCKET_BUFFER_BYTES);
    for (forced, plain) in [(libc::SO_RCVBUFFORCE, libc::SO_RCVBUF), (libc::SO_SNDBUFFORCE, libc::SO_SNDBUF)] {
        // The forced form passes the host's limit and needs CAP_NET_ADMIN in the first user namespace.
        set(forced).or_else(|_| set(plain))?;
    }
    Ok(())
}
