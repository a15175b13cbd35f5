//! A port of the host whose connections the daemon takes, for what the kernel cannot do: to put a header of the PROXY
//! protocol before them, or to answer at `::1`. They go on to a port of an uplink, where they are balanced as all others.
//!
//! Once both ends are connected they are passed to the [`holder`], so that they do not end with the daemon.

pub mod holder;

use crate::netns::Netns;
use crate::reach;
use holder::Holder;
use nix::sys::socket::{Shutdown, shutdown};
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

/// For connections that are not passed on yet, of all ports; more wait in the kernel's queue.
static PLACES: LazyLock<Semaphore> = LazyLock::new(holder::places);
/// Of silence, before an end is asked whether it is there: a host that vanishes must not keep its place for ever.
const IDLE: Duration = Duration::from_secs(60);
/// To reach a task: TCP has tried four times by then. As long again for a place with the holder.
const CONNECT: Duration = Duration::from_secs(10);
/// After a connection could not be taken, mostly for want of descriptors.
const PAUSE: Duration = Duration::from_millis(100);

/// Where connections go, and whether they are told who called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    pub to: SocketAddr,
    pub header: bool,
}

/// What the relays of one fabric share.
#[derive(Clone)]
pub(crate) struct Relays {
    pub runtime: Handle,
    pub holder: Arc<Holder>,
}

/// Dropping it frees the port; connections that are open go on.
#[derive(Debug)]
pub(crate) struct Relay {
    socket: OwnedFd,
    accepting: JoinHandle<()>,
}

impl Relay {
    /// `socket` listens and does not block.
    pub fn start(socket: OwnedFd, target: Target, host: Netns, relays: &Relays) -> io::Result<Self> {
        let Relays { runtime, holder } = relays.clone();
        let _inside = runtime.enter();
        let listener = TcpListener::from_std(socket.try_clone()?.into())?;
        Ok(Self { socket, accepting: runtime.spawn(accept(listener, target, host, holder)) })
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.accepting.abort();
        // At once, not when the task has ended.
        let _ = shutdown(self.socket.as_raw_fd(), Shutdown::Read);
    }
}

async fn accept(listener: TcpListener, target: Target, host: Netns, holder: Arc<Holder>) {
    loop {
        let Ok((client, _)) = listener.accept().await else {
            tokio::time::sleep(PAUSE).await;
            continue;
        };
        let (host, holder, place) = (host.clone(), holder.clone(), PLACES.acquire().await);
        tokio::spawn(async move {
            if let Err(error) = pass(client, target, host, &holder).await {
                tracing::debug!(%error, "failed to relay a connection");
            }
            drop(place);
        });
    }
}

async fn pass(client: TcpStream, target: Target, host: Netns, holder: &Holder) -> io::Result<()> {
    let mut task = tokio::time::timeout(CONNECT, reach::connect_from(host, target.to)).await??;
    for stream in [&client, &task] {
        stream.set_nodelay(true)?;
        SockRef::from(stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(IDLE))?;
    }
    if target.header {
        task.write_all(&header(client.peer_addr()?, client.local_addr()?)).await?;
    }
    tokio::time::timeout(CONNECT, holder.take([client.into_std()?, task.into_std()?])).await?
}

/// "The PROXY protocol, versions 1 & 2" (HAProxy), section 2.2.
fn header(from: SocketAddr, to: SocketAddr) -> Vec<u8> {
    const SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
    const VERSION_2_PROXY: u8 = 0x21;
    let octets = |end: SocketAddr| match end.ip() {
        IpAddr::V4(addr) => addr.octets().to_vec(),
        IpAddr::V6(addr) => addr.octets().to_vec(),
    };
    let ends = [octets(from), octets(to), from.port().to_be_bytes().into(), to.port().to_be_bytes().into()].concat();
    let tcp = if from.is_ipv4() { 0x11 } else { 0x21 };
    [SIGNATURE, &[VERSION_2_PROXY, tcp, 0, ends.len() as u8], &ends].concat()
}
