//! UDP and Unix datagram sockets to a collector.

use super::resolve::resolve;
use super::sink::queued;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;
use tokio::net::{UdpSocket, UnixDatagram};
use tokio::time::sleep;

/// UDP has no flow control, and a default receive buffer holds about 200 KiB. So the sender pauses after each burst.
const BURST_BYTES: usize = 64 << 10;
const BURST_PAUSE: Duration = Duration::from_millis(5);
/// What the receiver's kernel charges for a datagram beside its payload.
const OVERHEAD_BYTES: usize = 1 << 10;
/// How long an ICMP error may take to arrive.
const ICMP_WAIT: Duration = Duration::from_millis(100);
/// The kernel does not signal that a queue is empty.
const QUEUE_POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(super) enum Datagrams {
    Udp { socket: UdpSocket, burst_bytes: usize },
    Unix { socket: UnixDatagram, path: String, file: FileId },
}

/// Inode and change time.
type FileId = (u64, i64, i64);

impl Datagrams {
    pub async fn udp(host: &str, port: u16) -> io::Result<Self> {
        // Nothing shows which address is served, so prefer IPv4, as Docker does.
        let peer = resolve(host, port).await?.into_iter().min_by_key(SocketAddr::is_ipv6);
        let peer = peer.ok_or(io::ErrorKind::AddrNotAvailable)?;
        let any = if peer.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let socket = UdpSocket::bind(SocketAddr::new(any, 0)).await?;
        socket.connect(peer).await?;
        Ok(Self::Udp { socket, burst_bytes: 0 })
    }

    pub fn unix(path: &str) -> io::Result<Self> {
        let (socket, file) = connect_unix(path)?;
        super::journal_limit::check(path.as_ref());
        Ok(Self::Unix { socket, path: path.to_owned(), file })
    }

    pub async fn send(&mut self, datagrams: &[Vec<u8>]) -> io::Result<()> {
        for datagram in datagrams {
            match self {
                Self::Unix { socket, .. } => drop(socket.send(datagram).await?),
                Self::Udp { socket, burst_bytes } => {
                    *burst_bytes += socket.send(datagram).await? + OVERHEAD_BYTES;
                    if *burst_bytes >= BURST_BYTES {
                        *burst_bytes = 0;
                        sleep(BURST_PAUSE).await;
                    }
                }
            }
        }
        Ok(())
    }

    /// Over UDP this only rules out a closed port.
    pub async fn confirm(self) -> io::Result<()> {
        match self {
            Self::Udp { socket, .. } => {
                sleep(ICMP_WAIT).await;
                socket.take_error()?.map_or(Ok(()), Err)
            }
            Self::Unix { socket, path, file } => {
                while queued(socket.as_fd())? > 0 {
                    sleep(QUEUE_POLL_INTERVAL).await;
                }
                // The queue is also emptied when its socket is closed, so the same socket must still be there.
                if connect_unix(&path)?.1 == file { Ok(()) } else { Err(io::Error::other("the collector restarted")) }
            }
        }
    }
}

fn connect_unix(path: &str) -> io::Result<(UnixDatagram, FileId)> {
    let socket = UnixDatagram::unbound()?;
    socket.connect(path)?;
    let file = std::fs::metadata(path)?;
    Ok((socket, (file.ino(), file.ctime(), file.ctime_nsec())))
}
