//! Gossip and QUIC inside the overlay's tunnel, for peers that their advertised address does not lead to.
//!
//! The data path finds a path to each peer, through NAT or a relay, and names the peers that need it. Their packets go to
//! it over a Unix socket. QUIC uses an endpoint of its own there, with the same certificates.

use std::collections::BTreeSet;
use std::io::{self, IoSliceMut};
use std::net::SocketAddr;
use std::os::unix::net::UnixDatagram;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};
use swarm_core::NodeId;
use swarm_core::path::{TunnelMessage, tunnel_address, tunnel_node};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

/// The first byte of a datagram.
const GOSSIP: u8 = 0;
const QUIC: u8 = 1;
/// Datagrams that wait for each reader. More are lost, as on a network.
const BACKLOG: usize = 1024;
/// The data path repeats its list of peers every second. Without that it is gone, and direct addresses are tried again.
const PEERS_LAST: Duration = Duration::from_secs(5);

type Datagrams = mpsc::Receiver<(NodeId, Bytes)>;

/// The gossip task's end.
#[derive(Debug)]
pub struct GossipTunnel {
    socket: Arc<UnixDatagram>,
    pub received: Datagrams,
    pub peers: watch::Receiver<BTreeSet<NodeId>>,
}

impl GossipTunnel {
    pub fn send(&self, to: NodeId, packet: &[u8]) -> io::Result<usize> {
        send(&self.socket, to, GOSSIP, packet)
    }
}

/// The QUIC endpoint's end.
#[derive(Debug)]
pub(super) struct QuicTunnel {
    socket: Arc<UnixDatagram>,
    received: Mutex<Datagrams>,
}

impl QuicTunnel {
    pub fn check_path(&self, node: NodeId) {
        // Without the message, the data path finds a lost route by itself, some seconds later.
        let _ = self.socket.send(&TunnelMessage::Check(node).encode());
    }
}

fn send(socket: &UnixDatagram, to: NodeId, protocol: u8, packet: &[u8]) -> io::Result<usize> {
    socket.send(&TunnelMessage::Datagram(to, &[&[protocol], packet].concat()).encode())
}

/// Reads the non-blocking `socket` until `stop`, on the thread of gossip.
pub(super) fn open(socket: UnixDatagram, stop: CancellationToken) -> io::Result<(GossipTunnel, QuicTunnel)> {
    let thread = crate::reserved::GOSSIP.thread()?;
    let reader = thread.register(|| tokio::net::UnixDatagram::from_std(socket.try_clone()?))?;
    let ((gossip, received), (quic, for_quic)) = (mpsc::channel(BACKLOG), mpsc::channel(BACKLOG));
    let (named, peers) = watch::channel(BTreeSet::new());
    tokio::spawn(thread.spawn(stop.run_until_cancelled_owned(read(reader, [gossip, quic], named))));
    let socket = Arc::new(socket);
    Ok((
        GossipTunnel { socket: socket.clone(), received, peers },
        QuicTunnel { socket, received: Mutex::new(for_quic) },
    ))
}

async fn read(
    socket: tokio::net::UnixDatagram,
    readers: [mpsc::Sender<(NodeId, Bytes)>; 2],
    peers: watch::Sender<BTreeSet<NodeId>>,
) {
    let (mut buffer, mut expiry) = (vec![0; TunnelMessage::BYTES_MAX], None);
    loop {
        let message = tokio::select! {
            Ok(length) = socket.recv(&mut buffer) => TunnelMessage::decode(&buffer[..length]),
            () = sleep_until(expiry.unwrap_or_else(Instant::now)), if expiry.is_some() => Some(TunnelMessage::Peers(Vec::new())),
            else => None,
        };
        match message {
            Some(TunnelMessage::Datagram(from, [protocol, packet @ ..])) => {
                if let Some(reader) = readers.get(usize::from(*protocol)) {
                    let _ = reader.try_send((from, Bytes::copy_from_slice(packet)));
                }
            }
            Some(TunnelMessage::Peers(nodes)) => {
                expiry = (!nodes.is_empty()).then(|| Instant::now() + PEERS_LAST);
                let nodes = BTreeSet::from_iter(nodes);
                peers.send_if_modified(|known| std::mem::replace(known, nodes) != *known);
            }
            Some(TunnelMessage::Datagram(..) | TunnelMessage::Check(_)) | None => tokio::task::yield_now().await,
        }
    }
}

impl AsyncUdpSocket for QuicTunnel {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(AlwaysWritable)
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        if let Some(to) = tunnel_node(transmit.destination) {
            // QUIC takes a full socket for congestion, and sends again.
            let _ = send(&self.socket, to, QUIC, transmit.contents);
        }
        Ok(())
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let mut received = self.received.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(((from, packet), buffer)) = ready!(received.poll_recv(cx)).zip(buffers.first_mut()) else {
            return Poll::Pending;
        };
        let len = packet.len().min(buffer.len());
        buffer[..len].copy_from_slice(&packet[..len]);
        meta[0] = RecvMeta { addr: tunnel_address(from), len, stride: len.max(1), ..RecvMeta::default() };
        Poll::Ready(Ok(1))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(tunnel_address(NodeId(0)))
    }
}

#[derive(Debug)]
struct AlwaysWritable;

impl UdpPoller for AlwaysWritable {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
