//! What comes by the bypass, read by a packet socket (packet(7)).

use super::{enlarge, raw};
use crate::shard::offload::{VNET_BYTES, skip_link_header};
use socket2::{Domain, Socket, Type};
use std::io::{self, IoSliceMut, Read};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// The two addresses and the type.
const ETHERNET_BYTES: usize = 14;
/// linux/if_packet.h
const PACKET_VNET_HDR: libc::c_int = 15;
/// One group, whose members get flows by a hash.
const FANOUT: libc::c_int = 1 | (libc::PACKET_FANOUT_HASH as libc::c_int) << 16;

/// Gets its part of the IPv4 that comes to any link of its namespace. It does not block.
pub(crate) struct PacketSocket(Socket);

impl PacketSocket {
    /// The address of the link that a network sends from. The kernel writes it into each frame, so no container can choose it.
    pub fn mac_of(overlay_id: u32) -> [u8; 6] {
        let [a, b, c, d] = overlay_id.to_be_bytes();
        [2, 0, a, b, c, d]
    }

    /// Must run in the namespace that it is for.
    pub fn open() -> io::Result<Self> {
        let protocol = libc::c_int::from((libc::ETH_P_IP as u16).to_be());
        let socket = Socket::new(Domain::from(libc::AF_PACKET), Type::from(libc::SOCK_RAW), Some(protocol.into()))?;
        raw::set(&socket, libc::SOL_PACKET, libc::PACKET_FANOUT, FANOUT)?;
        raw::set(&socket, libc::SOL_PACKET, PACKET_VNET_HDR, 1)?;
        socket.set_nonblocking(true)?;
        enlarge(&socket)?;
        Ok(Self(socket))
    }

    /// Frames that have found its buffer full since this was last asked.
    pub fn take_drops(&self) -> u32 {
        let [_taken, drops] = raw::get(&self.0, libc::SOL_PACKET, libc::PACKET_STATISTICS);
        drops
    }

    /// Reads one frame as a TUN device would give it. Returns the id of its network and its length.
    ///
    /// # Errors
    /// `WouldBlock`; with any other, one that cannot be described is lost.
    pub fn read(&self, frame: &mut [u8]) -> io::Result<(u32, usize)> {
        let (vnet, packet) = frame.split_first_chunk_mut::<VNET_BYTES>().ok_or(io::ErrorKind::InvalidInput)?;
        let mut link = [0; ETHERNET_BYTES];
        let bytes = (&self.0).read_vectored(&mut [&mut vnet[..], &mut link, packet].map(IoSliceMut::new))?;
        skip_link_header(vnet, ETHERNET_BYTES as u16);
        let [.., a, b, c, d, _, _] = link;
        Ok((u32::from_be_bytes([a, b, c, d]), bytes.saturating_sub(ETHERNET_BYTES)))
    }
}

impl From<OwnedFd> for PacketSocket {
    fn from(descriptor: OwnedFd) -> Self {
        Self(descriptor.into())
    }
}

impl From<PacketSocket> for OwnedFd {
    fn from(socket: PacketSocket) -> Self {
        socket.0.into()
    }
}

impl AsFd for PacketSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::socket::tests::in_namespace;

    #[test]
    fn each_frame_is_read_or_counted() {
        in_namespace(|| {
            let (socket, sender) =
                (PacketSocket::open().expect("opened"), std::net::UdpSocket::bind("127.0.0.1:9").expect("bound"));
            let mut frame = vec![0; 60_000];
            (0..500).for_each(|_| _ = sender.send_to(&frame[..50_000], "127.0.0.1:9").expect("sent"));
            let read: Vec<_> = std::iter::from_fn(|| socket.read(&mut frame).ok()).collect();
            assert!(read.len() < 500 && read[0] == (0, VNET_BYTES + 28 + 50_000));
            assert_eq!([socket.take_drops(), socket.take_drops()], [500 - read.len() as u32, 0]);
        });
    }
}
