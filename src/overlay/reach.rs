//! Connections from within the network of a container: they reach what it listens at also when that is its loopback
//! alone, or when it has no network.

use crate::error::chain;
use crate::netns::Netns;
use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use tokio::net::{TcpSocket, TcpStream, UdpSocket};

/// Connects to `addr` as a program in the namespace at `netns` would. Only the socket is made there: it belongs to the
/// namespace for good, wherever it is used.
///
/// # Errors
/// Those of connecting; `Other` when the namespace cannot be entered.
pub async fn connect(netns: &Path, addr: SocketAddr) -> io::Result<TcpStream> {
    connect_from(Netns::At(netns.to_path_buf()), addr).await
}

pub(crate) async fn connect_from(place: Netns, addr: SocketAddr) -> io::Result<TcpStream> {
    let socket = move || match addr {
        SocketAddr::V4(_) => TcpSocket::new_v4(),
        SocketAddr::V6(_) => TcpSocket::new_v6(),
    };
    make(place, socket).await?.connect(addr).await
}

async fn make<T: Send + 'static>(
    place: Netns,
    socket: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    if place == Netns::Own {
        return socket();
    }
    let made = tokio::task::spawn_blocking(move || place.enter(socket)).await.map_err(io::Error::other)?;
    made.map_err(|error| io::Error::other(chain(&error)))?
}

/// Sends one echo request of ICMP and waits for its answer, without end.
pub(crate) async fn ping_from(place: Netns, addr: IpAddr) -> io::Result<()> {
    let v4 = (AddressFamily::Inet, SockProtocol::Icmp, 8);
    let (family, protocol, echo) = if addr.is_ipv4() { v4 } else { (AddressFamily::Inet6, SockProtocol::IcmpV6, 128) };
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    // The kernel fills in identifier and checksum, and hands over answers only (icmp(7)).
    let socket = make(place, move || Ok(socket(family, SockType::Datagram, flags, protocol)?)).await?;
    let socket = UdpSocket::from_std(socket.into())?;
    socket.connect((addr, 0)).await?;
    socket.send(&[echo, 0, 0, 0, 0, 0, 0, 1]).await?;
    socket.recv(&mut [0; 8]).await.map(drop)
}
